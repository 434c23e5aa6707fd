//! A socket that follows its group to another thread.
//!
//! Tokio reports the events of a socket on the thread that has registered it. The first thread would then wait for the sockets of
//! all others, and wake their tasks from afar.

use std::{
    borrow::Borrow,
    io::{self, IoSlice},
    os::fd::AsFd,
    pin::Pin,
    task::{Context, Poll, Waker},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use super::THREAD;

/// A connected socket that is registered with the serving thread that has used it last.
#[derive(Debug)]
pub struct MovableSocket {
    stream: TcpStream,
    thread: usize,
    /// The last task that has waited in each direction. A new registration knows neither.
    waiting: [Waker; 2],
}

#[derive(Clone, Copy)]
enum SocketHalf {
    Read,
    Write,
}

impl MovableSocket {
    /// Takes a socket that the first thread has registered.
    pub fn new(stream: TcpStream) -> MovableSocket {
        MovableSocket {
            stream,
            thread: 0,
            waiting: [Waker::noop().clone(), Waker::noop().clone()],
        }
    }

    fn poll<T>(
        &mut self,
        half: SocketHalf,
        cx: &mut Context<'_>,
        poll: impl FnOnce(Pin<&mut TcpStream>, &mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        if let Some(thread) = THREAD.get().filter(|it| *it != self.thread) {
            self.thread = thread;
            // After a failure, such as a lack of descriptors, the former thread goes on reporting.
            if let Ok(stream) = self.register_here() {
                self.stream = stream;
                self.waiting.iter().for_each(Waker::wake_by_ref);
            }
        }
        let polled = poll(Pin::new(&mut self.stream), cx);
        if polled.is_pending() {
            self.waiting[half as usize].clone_from(cx.waker());
        }
        polled
    }

    fn register_here(&self) -> io::Result<TcpStream> {
        TcpStream::from_std(self.stream.as_fd().try_clone_to_owned()?.into())
    }
}

impl Borrow<TcpStream> for MovableSocket {
    fn borrow(&self) -> &TcpStream {
        &self.stream
    }
}

impl AsyncRead for MovableSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll(SocketHalf::Read, cx, |it, cx| it.poll_read(cx, buffer))
    }
}

impl AsyncWrite for MovableSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll(SocketHalf::Write, cx, |it, cx| it.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll(SocketHalf::Write, cx, |it, cx| {
            it.poll_write_vectored(cx, parts)
        })
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
