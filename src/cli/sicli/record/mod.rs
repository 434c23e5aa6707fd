//! `sicli record`: a proxy in front of a server that records the history of real clients.
//!
//! ```text
//!   clients ──► --listen ──► --to ──► server
//!                  │
//!                  └──► history file
//! ```
//!
//! Every request passes unchanged. Requests to a single key are recorded: reads, writes, deletions, and compare-and-sets, of
//! etcd's protocol (`etcd.rs`, `calls.rs`, `updates.rs`) or of Redis' (`redis.rs`, `redis_keys.rs`, `expiries.rs`). The invocation is
//! written to the file before the request is forwarded, and the completion before the response is. So the history is valid even if
//! the proxy is killed.
//!
//! # Unknown outcomes
//!
//! If the connection to the server breaks, or the client goes away, the outcome of a write cannot be known. The history says
//! so, or it has no completion, which means the same.
//!
//! # Invariant
//!
//! No write passes without a line in the file. The checker's registers cannot express those to several keys, nor the end of a value.
//! So their keys are marked as unrecorded, and all keys if the proxy cannot tell which.

mod calls;
mod etcd;
mod expiries;
mod links;
mod redis;
mod redis_keys;
mod updates;

use std::{
    io::LineWriter,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use clap::{Args, ValueEnum};
use parking_lot::Mutex;
use serde_json::json;
use sisyphus_checker::history::{Call, InitialState, OpId, Outcome, Recorder};
use sisyphus_input::count_of;
use tokio::net::TcpListener;

use self::{etcd::EtcdProxy, expiries::Expiries, links::ProxyLinks};
use super::{
    CommandError, CommandResult, common::Common, files, output::Output, signals::stop_requested,
};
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
    /// Address of the server; with https:// or rediss://, the connection uses --cacert, --cert and --key
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:2379")]
    pub to: String,
    /// Certificate with which the proxy serves its clients over TLS (PEM)
    #[arg(long, value_name = "FILE", requires = "listen_key")]
    pub listen_cert: Option<PathBuf>,
    /// Private key of that certificate
    #[arg(long, value_name = "FILE", requires = "listen_cert")]
    pub listen_key: Option<PathBuf>,
    /// CA certificates by which those of the clients must be signed
    #[arg(long, value_name = "FILE", requires = "listen_cert")]
    pub listen_cacert: Option<PathBuf>,
    /// History file to write; an existing one is replaced
    pub file: PathBuf,
}

/// A protocol that `sicli record` understands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum RecordedProtocol {
    /// etcd's gRPC API, version 3
    Etcd,
    /// Redis' protocol
    Redis,
}

/// The history of all connections.
struct Recording {
    recorder: Recorder,
    clock: Clock,
    expiries: Mutex<Expiries>,
    recorded: AtomicU64,
    /// Requests that may have written and that the history cannot express.
    skipped: AtomicU64,
}

pub(super) async fn run(args: &RecordArgs, common: &Common, output: &Output) -> CommandResult {
    let links = Arc::new(ProxyLinks::load(args, common).await?);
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
        expiries: Mutex::default(),
        recorded: AtomicU64::new(0),
        skipped: AtomicU64::new(0),
    });
    eprintln!(
        "sicli: recording {} on {}; stop with Ctrl-C",
        args.to, args.listen
    );
    select! {
        biased;
        () = stop_requested() => {}
        () = accept(args.protocol, links, &recording, listener) => {}
    }
    let written = recording.recorder.finish();
    written.map_err(|error| CommandError::unknown(format!("{place}: {error}")))?;
    let recorded = recording.recorded.load(Ordering::Relaxed);
    let skipped = recording.skipped.load(Ordering::Relaxed);
    let operations = count_of(recorded, "operation");
    let mut text = format!("{operations} recorded; for the verdict, run: sicli check {place}");
    if skipped > 0 {
        let requests = count_of(skipped, "request");
        text += &format!(
            "\n{requests} could not be recorded: the file marks their keys, and cannot be proved linearizable"
        );
    }
    output.success(&text, &json!({ "recorded": recorded, "skipped": skipped }))
}

/// Serves clients without end.
async fn accept(
    protocol: RecordedProtocol,
    links: Arc<ProxyLinks>,
    recording: &Arc<Recording>,
    listener: TcpListener,
) {
    let etcd = Arc::new(EtcdProxy::new(recording.clone(), links.clone()));
    for client in 0..=u64::MAX {
        // A connection that fails at once concerns its client alone.
        let Ok((stream, _)) = listener.accept().await else {
            continue;
        };
        let links = links.clone();
        let recording = recording.clone();
        let etcd = etcd.clone();
        spawn(async move {
            let stream = match links.accept(stream).await {
                Ok(stream) => stream,
                Err(error) => return eprintln!("sicli: a client was refused: {error}"),
            };
            match protocol {
                RecordedProtocol::Etcd => etcd::serve(etcd, client, stream).await,
                RecordedProtocol::Redis => match links.connect().await {
                    Ok(server) => redis::serve(recording, client, stream, server).await,
                    Err(reason) => eprintln!("sicli: {}: {reason}", links.server.authority()),
                },
            }
        });
    }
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

    /// Marks the keys that a request may change and that the history cannot express. They are ranges as in etcd.
    fn skip(&self, ranges: impl IntoIterator<Item = (Bytes, Bytes)>, reason: &str) {
        for (key, range_end) in ranges {
            (self.recorder).unrecorded(self.clock.now_us(), &key, &range_end, reason);
        }
        if self.skipped.fetch_add(1, Ordering::Relaxed) == 0 {
            let reason = reason.escape_debug();
            eprintln!(
                "sicli: a request cannot be recorded ({reason}): the checker will judge its keys only up to here"
            );
        }
    }

    /// Does the same for one key.
    fn skip_key(&self, key: &Bytes, reason: &str) {
        self.skip([(key.clone(), Bytes::new())], reason);
    }

    /// Does the same for all keys.
    fn skip_all(&self, reason: &str) {
        self.skip([calls::all_keys()], reason);
    }
}
