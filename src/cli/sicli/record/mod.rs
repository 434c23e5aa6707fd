//! `sicli record`: a proxy in front of a server that records the history of real clients.
//!
//! ```text
//!   clients ──► --listen ──► --to ──► server
//!                  │
//!                  └──► history file
//! ```
//!
//! Every request passes unchanged. Requests to a single key are recorded: reads, writes, deletions, and compare-and-sets, of
//! etcd's protocol (`etcd.rs`, `calls.rs`) or of Redis' (`redis.rs`). The invocation is written to the file before the
//! request is forwarded, and the completion before the response is. So the history is valid even if the proxy is killed.
//!
//! # Unknown outcomes
//!
//! If the connection to the server breaks, or the client goes away, the outcome of a write cannot be known. The history says
//! so, or it has no completion, which means the same.
//!
//! # Left out
//! * Requests to several keys, and values that expire. They are forwarded, but the checker's registers cannot express them.
//!   Writes of that kind change keys unseen, so the proxy reports their number at the end.
//! * Encrypted connections.

mod calls;
mod etcd;
mod redis;

use std::{
    io::LineWriter,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use clap::{Args, ValueEnum};
use serde_json::json;
use sisyphus_checker::history::{Call, InitialState, OpId, Outcome, Recorder};
use tokio::net::TcpListener;

use self::etcd::EtcdProxy;
use super::{CommandError, CommandResult, files, output::Output};
use crate::env::{
    Clock,
    task::{select, spawn},
};

#[derive(Debug, Args)]
pub(super) struct RecordArgs {
    /// Protocol of the server
    #[arg(long, value_enum, default_value_t = RecordedProtocol::Etcd)]
    pub protocol: RecordedProtocol,
    /// Address for the clients
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:2378")]
    pub listen: String,
    /// Address of the server
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:2379")]
    pub to: String,
    /// History file to write; an existing one is replaced
    pub file: PathBuf,
}

/// A protocol that `sicli record` understands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum RecordedProtocol {
    /// etcd's gRPC API, version 3
    Etcd,
    /// Redis' protocol, RESP2
    Redis,
}

/// The history of all connections.
struct Recording {
    recorder: Recorder,
    clock: Clock,
    recorded: AtomicU64,
    /// Requests that may have written and that the history cannot express.
    skipped: AtomicU64,
}

pub(super) async fn run(args: &RecordArgs, output: &Output) -> CommandResult {
    if args.to.starts_with("https://") {
        return Err(CommandError::usage(
            "the proxy has no TLS: give --to a port without it",
        ));
    }
    // Before the file is emptied, which another proxy at this address may be writing.
    let listener = TcpListener::bind(&args.listen)
        .await
        .map_err(|error| CommandError::usage(format!("--listen {}: {error}", args.listen)))?;
    let place = args.file.display();
    let file = files::create_unbuffered(&args.file)
        .map_err(|error| CommandError::usage(format!("{place}: {error}")))?;
    let recording = Arc::new(Recording {
        recorder: Recorder::to_writer(LineWriter::new(file), InitialState::Unknown),
        clock: Clock::system(),
        recorded: AtomicU64::new(0),
        skipped: AtomicU64::new(0),
    });
    eprintln!(
        "sicli: recording {} on {}; stop with Ctrl-C",
        args.to, args.listen
    );
    select! {
        biased;
        _ = tokio::signal::ctrl_c() => {}
        failed = accept(args, &recording, listener) => failed?,
    }
    let written = recording.recorder.finish();
    written.map_err(|error| CommandError::unknown(format!("{place}: {error}")))?;
    let recorded = recording.recorded.load(Ordering::Relaxed);
    let skipped = recording.skipped.load(Ordering::Relaxed);
    let mut text = format!("{recorded} operations recorded; judge them with: sicli check {place}");
    if skipped > 0 {
        text += &format!(
            "\n{skipped} requests could not be recorded: the verdict holds only for keys that they did not change"
        );
    }
    output.answer(&text, &json!({ "recorded": recorded, "skipped": skipped }))?;
    Ok(0)
}

/// Serves clients. Returns only if the server's address is invalid.
async fn accept(
    args: &RecordArgs,
    recording: &Arc<Recording>,
    listener: TcpListener,
) -> Result<(), CommandError> {
    let etcd = EtcdProxy::new(recording.clone(), &args.to)
        .map_err(|error| CommandError::usage(format!("--to {}: {error}", args.to)))?;
    let etcd = Arc::new(etcd);
    for client in 0.. {
        // A connection that fails at once concerns its client alone.
        let Ok((stream, _)) = listener.accept().await else {
            continue;
        };
        match args.protocol {
            RecordedProtocol::Etcd => drop(spawn(etcd::serve(etcd.clone(), client, stream))),
            RecordedProtocol::Redis => {
                let (recording, server) = (recording.clone(), args.to.clone());
                spawn(async move { redis::serve(recording, client, stream, &server).await });
            }
        }
    }
    Ok(())
}

impl Recording {
    /// Records that a request is about to be forwarded.
    fn invoke(&self, client: u64, call: &Call) -> OpId {
        self.recorder
            .invoke(client, self.clock.now_us(), call.clone())
    }

    /// Records a response.
    fn complete(&self, client: u64, op: OpId, outcome: Outcome) {
        self.recorder.ok(client, op, self.clock.now_us(), outcome);
        self.recorded.fetch_add(1, Ordering::Relaxed);
    }

    /// Records that the server rejected a request, which then has no effect.
    fn refuse(&self, client: u64, op: OpId, reason: &str) {
        self.recorder.fail(client, op, self.clock.now_us(), reason);
    }

    /// Records a request without a response. Only a read is certain to have no effect.
    fn lose(&self, client: u64, op: OpId, call: &Call, reason: &str) {
        match call {
            Call::Get { .. } => self.refuse(client, op, reason),
            _ => self
                .recorder
                .unknown(client, op, self.clock.now_us(), reason),
        }
    }

    /// Counts a request that may have written and that the history cannot express.
    fn skip(&self) {
        if self.skipped.fetch_add(1, Ordering::Relaxed) == 0 {
            eprintln!(
                "sicli: a request that may write cannot be recorded: the checker may find its keys not linearizable"
            );
        }
    }
}
