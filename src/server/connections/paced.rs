//! The socket of a connection, which is used in its turn.
//!
//! Reading is where the work of a client begins: each request becomes a task. Requests that are not read yet cost the node nothing.
//! Large writes wait too, and with them the encoding of their responses.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use crate::gateway::admission::ClientAccount;

/// The size from which on a write waits for its turn, in bytes.
const LARGE_WRITE_BYTES: usize = 16 << 10;

/// A stream whose reads and large writes count as the work of its client.
pub(super) struct Paced<S> {
    inner: S,
    /// Returns the socket below the stream.
    socket: fn(&S) -> &TcpStream,
    account: Arc<ClientAccount>,
    reading: TurnWait,
    writing: TurnWait,
}

/// The wait for a turn, if there is one.
#[derive(Default)]
struct TurnWait(Option<Pin<Box<dyn Future<Output = ()> + Send>>>);

impl TurnWait {
    /// Waits for the turn of work of at least so many bytes, unless the socket would keep that waiting anyway.
    fn poll(
        &mut self,
        account: &Arc<ClientAccount>,
        bytes: usize,
        cx: &mut Context<'_>,
        is_ready: impl FnOnce(&mut Context<'_>) -> bool,
    ) -> Poll<()> {
        if self.0.is_none() && !account.may_work() && is_ready(cx) {
            let account = account.clone();
            self.0 = Some(Box::pin(async move { account.turn(bytes).await }));
        }
        if let Some(turn) = &mut self.0 {
            ready!(turn.as_mut().poll(cx));
            self.0 = None;
        }
        Poll::Ready(())
    }
}

impl<S: Unpin> Paced<S> {
    pub fn new(inner: S, socket: fn(&S) -> &TcpStream, account: &Arc<ClientAccount>) -> Self {
        Paced {
            inner,
            socket,
            account: account.clone(),
            reading: TurnWait::default(),
            writing: TurnWait::default(),
        }
    }

    /// Writes so many bytes, in their turn if they are many.
    fn poll_paced_write(
        &mut self,
        cx: &mut Context<'_>,
        bytes: usize,
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if bytes < LARGE_WRITE_BYTES {
            return write(Pin::new(&mut self.inner), cx);
        }
        let socket = (self.socket)(&self.inner);
        ready!((self.writing).poll(&self.account, bytes, cx, |cx| {
            socket.poll_write_ready(cx).is_ready()
        }));
        let written = ready!(write(Pin::new(&mut self.inner), cx))?;
        self.account.count_work(written);
        Poll::Ready(Ok(written))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Paced<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let socket = (this.socket)(&this.inner);
        ready!((this.reading).poll(&this.account, 0, cx, |cx| {
            socket.poll_read_ready(cx).is_ready()
        }));
        let before = buffer.filled().len();
        ready!(Pin::new(&mut this.inner).poll_read(cx, buffer))?;
        this.account.count_work(buffer.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Paced<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_paced_write(cx, data.len(), |inner, cx| inner.poll_write(cx, data))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes = data.iter().map(|slice| slice.len()).sum();
        self.poll_paced_write(cx, bytes, |inner, cx| inner.poll_write_vectored(cx, data))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
