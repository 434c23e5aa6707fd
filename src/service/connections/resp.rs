//! The connections of Redis clients, under the limits of all others.
//!
//! A large command takes its memory when its size is announced, and keeps it until it is executed; so do the commands of a transaction.
//! A connection that holds memory without progress is closed when another one needs it.

use std::{io, sync::Arc, time::Duration};

use sisyphus_resp::{ConnectionNeed, RespConnection, RespOutput, RespServer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::{
    OpenConnection, PortProtocol, ServerPort,
    budget::{UNCOUNTED_BYTES, UsedMemory},
    unread::UnreadResponse,
};
use crate::{
    env::task::{select, timeout, yield_now},
    machine::{AuthenticatedUser, Caller},
};

/// The time for which the input of a connection that the server closes is still read. Unread bytes would make the system discard the
/// last reply.
const LINGER: Duration = Duration::from_secs(1);

/// The Redis protocol of a port.
#[derive(Clone)]
pub(in crate::service) struct RespPort {
    pub server: Arc<RespServer>,
    /// True if the common name of a client's certificate does not identify a user.
    pub ignores_common_name: bool,
}

/// Memory of the budget that a connection holds.
struct HeldMemory {
    bytes: usize,
    _memory: UsedMemory,
    progress: UnreadResponse,
}

impl PortProtocol for RespPort {
    /// Pools open connections before they need them.
    const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(365 * 86_400);

    async fn drive<S>(port: &Arc<ServerPort<Self>>, mut stream: S, open: Arc<OpenConnection>)
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let name = (open.common_name.as_ref()).filter(|_| !port.handler.ignores_common_name);
        let certified = name.map_or(Caller::Anonymous, |name| {
            Caller::User(Arc::new(AuthenticatedUser {
                name: name.0.to_string(),
                as_of: AuthenticatedUser::BY_CERTIFICATE,
            }))
        });
        let connection = RespConnection::new(port.handler.server.clone(), certified);
        // An error means that the client has gone.
        if serve(&mut stream, connection, &open).await.is_ok() && stream.shutdown().await.is_ok() {
            let _ = timeout(LINGER, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await;
        }
    }
}

/// Executes commands until the connection is to be closed.
async fn serve(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    mut connection: RespConnection,
    open: &OpenConnection,
) -> io::Result<()> {
    let (mut output, mut stopping, mut held) = (RespOutput::default(), open.stopping.clone(), None);
    loop {
        open.activity.begin();
        let need = connection.respond(&mut output).await;
        open.activity.end();
        if output.bytes() > 0 {
            hold(&mut held, connection.held_bytes() + output.bytes(), open).await;
            send(stream, &mut output, &held).await?;
        }
        match need {
            ConnectionNeed::Close => return Ok(()),
            ConnectionNeed::Turn => yield_now().await,
            ConnectionNeed::Input => {
                hold(&mut held, connection.held_bytes(), open).await;
                let read = select! {
                    biased;
                    _ = stopping.wait_for(|stopping| *stopping) => 0,
                    read = stream.read_buf(connection.input()) => read?,
                };
                if read == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                // The execution is not the client's delay.
                held.iter().for_each(|held| held.progress.suspend());
            }
        }
    }
}

/// Holds at least so much memory while the client is awaited, or none for a small amount.
async fn hold(held: &mut Option<HeldMemory>, bytes: usize, open: &OpenConnection) {
    // The old memory is returned first. Connections that kept it while they wait for more might wait for each other.
    held.take_if(|held| bytes <= UNCOUNTED_BYTES || held.bytes < bytes);
    match held {
        Some(held) => held.progress.progressed(),
        None if bytes > UNCOUNTED_BYTES => {
            let bytes = bytes + bytes / 4;
            *held = Some(HeldMemory {
                bytes,
                _memory: open.take_memory(bytes).await,
                progress: open.unread.begin(&open.activity),
            });
        }
        None => {}
    }
}

async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    output: &mut RespOutput,
    held: &Option<HeldMemory>,
) -> io::Result<()> {
    while let Some(chunk) = output.take_chunk() {
        for piece in chunk.chunks(4 * UNCOUNTED_BYTES) {
            stream.write_all(piece).await?;
            held.iter().for_each(|held| held.progress.progressed());
        }
    }
    stream.flush().await
}
