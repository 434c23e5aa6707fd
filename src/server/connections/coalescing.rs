//! Coalescing of the writes to a connection.
//!
//! The HTTP/2 library writes and flushes every data frame of more than 256 bytes by itself, and the trailers behind it once
//! more. A system call costs far more than a copy of such a frame. So the flush behind a data frame is put off until the next
//! other one, or until the poll of the connection's task ends. Nothing waits for a timer.
//!
//! Other flushes are not put off: their errors tell the library that a client has gone, before it executes its requests. With
//! HTTP/1 none is: its library would take the response as sent, and close the connection as idle while a slow client reads.
//!
//! The library also reads all requests that have arrived, and makes a task of each. So one poll reads only for a short time.

use std::{
    future::poll_fn,
    io::{self, ErrorKind, IoSlice},
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::env::task::{Instant, now};

/// The time after its first read at which a poll reads no more.
const READING_TIME: Duration = Duration::from_micros(500);

/// The most bytes that wait. A write that would exceed it is sent at once, behind them and without a copy.
const WAITING_BYTES_MAX: usize = 64 << 10;

/// A stream that puts off some flushes, at most until [`Self::drive`] makes them. Clones share it.
pub(super) struct Coalescing<S>(Arc<Mutex<CoalescedStream<S>>>);

struct CoalescedStream<S> {
    stream: S,
    /// The bytes that were accepted and not sent. An idle connection has no memory for them.
    waiting: BytesMut,
    /// True from a write of several parts, which is a header and its data, until the next write or flush.
    is_behind_data: bool,
    /// Whether the first write has begun a response of HTTP/1; `None` before it.
    is_http1: Option<bool>,
    /// The time of the first read of the present poll.
    first_read: Option<Instant>,
}

impl<S> Clone for Coalescing<S> {
    fn clone(&self) -> Self {
        Coalescing(self.0.clone())
    }
}

impl<S: AsyncWrite + Unpin> Coalescing<S> {
    pub fn new(stream: S) -> Self {
        Coalescing(Arc::new(Mutex::new(CoalescedStream {
            stream,
            waiting: BytesMut::new(),
            is_behind_data: false,
            is_http1: None,
            first_read: None,
        })))
    }

    /// Runs the only task that writes, and flushes after each of its polls. Ends early if the stream fails. The last bytes
    /// are certain to be sent only if the task has shut the stream down.
    pub async fn drive(&self, task: impl Future<Output = ()>) {
        let mut task = pin!(task);
        poll_fn(|cx| {
            let polled = task.as_mut().poll(cx);
            let mut shared = self.0.lock();
            shared.first_read = None;
            match shared.poll_send(cx) {
                Poll::Ready(Err(_)) => Poll::Ready(()),
                _ => polled,
            }
        })
        .await;
    }
}

impl<S: AsyncWrite + Unpin> CoalescedStream<S> {
    /// Sends and flushes all that waits.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.waiting.is_empty() {
            ready!(self.poll_write_behind(cx, &[]))?;
        }
        self.waiting = BytesMut::new();
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    /// Writes once: the waiting bytes, and `parts` behind them. Returns the number of bytes of the parts that were taken.
    fn poll_write_behind(
        &mut self,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let stream = Pin::new(&mut self.stream);
        let written = ready!(match parts {
            [] => stream.poll_write(cx, &self.waiting),
            _ => stream.poll_write_vectored(cx, &[&[IoSlice::new(&self.waiting)], parts].concat()),
        })?;
        if written == 0 {
            return Poll::Ready(Err(ErrorKind::WriteZero.into()));
        }
        let earlier = written.min(self.waiting.len());
        self.waiting.advance(earlier);
        Poll::Ready(Ok(written - earlier))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Coalescing<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (mut shared, now) = (self.0.lock(), now());
        if now - *shared.first_read.get_or_insert(now) > READING_TIME {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        Pin::new(&mut shared.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Coalescing<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut shared = self.0.lock();
        let is_http1 = || parts.first().is_some_and(|it| it.starts_with(b"HTTP/1"));
        shared.is_behind_data = !*shared.is_http1.get_or_insert_with(is_http1) && parts.len() > 1;
        let bytes: usize = parts.iter().map(|part| part.len()).sum();
        while shared.waiting.len() + bytes > WAITING_BYTES_MAX {
            if let taken @ 1.. = ready!(shared.poll_write_behind(cx, parts))? {
                return Poll::Ready(Ok(taken));
            }
        }
        shared.waiting.reserve(bytes);
        for part in parts {
            shared.waiting.extend_from_slice(part);
        }
        Poll::Ready(Ok(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut shared = self.0.lock();
        match std::mem::take(&mut shared.is_behind_data) {
            true => Poll::Ready(Ok(())),
            false => shared.poll_send(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut shared = self.0.lock();
        ready!(shared.poll_send(cx))?;
        Pin::new(&mut shared.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use proptest::prelude::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;
    use crate::env::task::block_on;

    /// A stream that takes everything, and records its writes.
    #[derive(Default)]
    struct RecordedWrites(Vec<Vec<u8>>);

    impl AsyncWrite for RecordedWrites {
        fn poll_write(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            self.0.push(bytes.to_vec());
            Poll::Ready(Ok(bytes.len()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[test]
    fn data_frames_are_sent_with_the_next_other_flush_or_when_the_poll_ends() {
        let stream = Coalescing::new(RecordedWrites::default());
        let mut writer = stream.clone();
        let driven = pin!(stream.drive(async move {
            for parts in [&["h", "1"][..], &["h", "2"], &["trailers"], &["h", "3"]] {
                let parts = Vec::from_iter(parts.iter().map(|part| IoSlice::new(part.as_bytes())));
                assert!(writer.write_vectored(&parts).await.unwrap() > 1);
                writer.flush().await.unwrap();
            }
            std::future::pending().await
        }));
        assert!(
            driven
                .poll(&mut Context::from_waker(Waker::noop()))
                .is_pending()
        );
        let shared = stream.0.lock();
        assert_eq!(shared.stream.0, [&b"h1h2trailers"[..], b"h3"]);
        assert_eq!(shared.waiting.capacity(), 0);
    }

    #[test]
    fn the_flush_of_http1_waits_until_all_is_sent() {
        let (near, _far) = duplex(20);
        let mut stream = Coalescing::new(near);
        let parts = [&b"HTTP/1.1 200 OK\r\n\r\n"[..], &[0; 100]].map(IoSlice::new);
        let cx = &mut Context::from_waker(Waker::noop());
        assert!(
            Pin::new(&mut stream)
                .poll_write_vectored(cx, &parts)
                .is_ready()
        );
        assert!(Pin::new(&mut stream).poll_flush(cx).is_pending());
    }

    #[test]
    fn a_stream_that_fails_ends_its_task() {
        let stream = Coalescing::new(duplex(10).0);
        let mut writer = stream.clone();
        let driven = pin!(stream.drive(async move {
            writer.write_all(b"to nobody").await.unwrap();
            std::future::pending().await
        }));
        assert!(
            driven
                .poll(&mut Context::from_waker(Waker::noop()))
                .is_ready()
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn a_slow_reader_gets_all_bytes_in_order(
            lengths in prop::collection::vec(prop_oneof![0..300_usize, 0..2 * WAITING_BYTES_MAX], 0..12),
            socket_bytes in 500..3 * WAITING_BYTES_MAX,
        ) {
            let sent: Vec<u8> = (0..lengths.iter().sum()).map(|at: usize| (at % 251) as u8).collect();
            let (near, mut far) = duplex(socket_bytes);
            let (stream, mut received) = (Coalescing::new(near), Vec::new());
            let (mut writer, mut rest) = (stream.clone(), &sent[..]);
            let write = stream.drive(async {
                for length in lengths {
                    writer.write_all(rest.split_off(..length).unwrap()).await.unwrap();
                    assert!(stream.0.lock().waiting.len() <= WAITING_BYTES_MAX);
                }
                writer.shutdown().await.unwrap();
            });
            block_on(async { tokio::join!(write, far.read_to_end(&mut received)).1 }).unwrap();
            prop_assert!(received == sent);
        }
    }
}
