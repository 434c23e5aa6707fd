//! The connections of Redis clients, under the limits of all others.
//!
//! [`sisyphus_resp`] reserves their memory from the budget. A connection that holds some without progress is closed when another one
//! needs it.

use std::{io, sync::Arc, time::Duration};

use async_trait::async_trait;
use sisyphus_resp::{
    ConnectionNeed, MemoryGrant, RespConnection, RespOutput, RespServer, SharedBudget,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::{
    ConnectionLimits, OpenConnection, PortProtocol, ServerPort, UNCOUNTED_BYTES,
    unread::UnreadResponse,
};
use crate::{
    env::task::{select, timeout, yield_now},
    gateway::admission::{AdmittedRequest, ClientAccount, ConnectionBudget, UsedMemory},
    machine::{AuthenticatedUser, Caller},
};

/// The time for which the input of a connection that the server closes is still read. Unread bytes would make the system discard the
/// last reply.
const LINGER: Duration = Duration::from_secs(1);

/// The size of a read after which other tasks run, in bytes. A client that sends so much has more.
const FLOOD_BYTES: usize = 4 << 10;

/// The size of the output after which they run, and the progress of its client is recorded, in bytes.
const PIECE_BYTES: usize = 4 * UNCOUNTED_BYTES;

/// The Redis protocol of a port.
#[derive(Clone)]
pub(crate) struct RespPort {
    pub server: Arc<RespServer>,
    /// True if the common name of a client's certificate does not identify a user.
    pub ignores_common_name: bool,
}

/// Memory of a command. A connection has one command at a time, so each has a connection's share.
struct CommandMemory {
    budget: ConnectionBudget,
    used: UsedMemory,
}

impl ConnectionLimits {
    /// Returns the share of one command.
    fn command_budget(&self) -> ConnectionBudget {
        let request = AdmittedRequest::current();
        (self.admission).further_budget(request.as_ref().map(|it| &**it.account()))
    }
}

#[async_trait]
impl SharedBudget for ConnectionLimits {
    fn try_take(&self, bytes: usize) -> Option<Box<dyn MemoryGrant>> {
        let budget = self.command_budget();
        let used = budget.try_take(bytes)?;
        Some(Box::new(CommandMemory { budget, used }))
    }

    async fn take(&self, bytes: usize) -> Box<dyn MemoryGrant> {
        let budget = self.command_budget();
        let used = budget.clone().take(bytes).await;
        let used = self.unread.clone().make_room_for(used).await;
        Box::new(CommandMemory { budget, used })
    }
}

impl MemoryGrant for CommandMemory {
    fn try_grow(&mut self, bytes: usize) -> bool {
        self.budget.try_grow(&mut self.used, bytes)
    }

    fn shrink(&mut self, bytes: usize) {
        self.used.shrink(bytes);
    }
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
        name.inspect(|name| open.account.set_user(&name.0));
        let served = serve(&mut stream, connection, &open);
        // An error means that the client has gone.
        if open.account.begin_all().scope(served).await.is_ok() && stream.shutdown().await.is_ok() {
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
    let mut output = RespOutput::default();
    let mut stopping = open.stopping.clone();
    loop {
        open.activity.begin();
        let need = connection.respond(&mut output).await;
        open.activity.end();
        // From here on the client is awaited.
        let holds_memory = connection.holds_memory() || output.holds_memory();
        let progress = holds_memory.then(|| open.unread.begin(&open.activity));
        if !output.is_empty() {
            send(stream, &mut output, &open.account, progress.as_ref()).await?;
        }
        match need {
            ConnectionNeed::Close => return Ok(()),
            ConnectionNeed::Turn => yield_now().await,
            ConnectionNeed::Input => {
                let read = select! {
                    biased;
                    _ = stopping.wait_for(|stopping| *stopping) => 0,
                    read = stream.read_buf(connection.input()) => read?,
                };
                match read {
                    0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                    FLOOD_BYTES.. => yield_now().await,
                    _ => {}
                }
            }
        }
    }
}

async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    output: &mut RespOutput,
    account: &Arc<ClientAccount>,
    progress: Option<&UnreadResponse>,
) -> io::Result<()> {
    let mut sent = 0;
    while let Some(chunk) = output.take_chunk() {
        for piece in chunk.chunks(PIECE_BYTES) {
            let _unread = account.charge_output(piece.len());
            stream.write_all(piece).await?;
            progress.inspect(|progress| progress.progressed());
            sent += piece.len();
            if sent >= PIECE_BYTES {
                sent = 0;
                yield_now().await;
            }
        }
    }
    stream.flush().await
}
