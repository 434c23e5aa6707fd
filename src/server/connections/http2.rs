//! The HTTP/2 settings of the ports, and their limits against floods.
//!
//! The library closes a connection that exceeds one of its limits, and with it all watches and leases of that client.
//! Its defaults are for browsers. Those below are beyond the reach of a client that keeps to flow control, also after
//! a pause of the server. None is switched off, because each bounds the memory of a connection.

use std::{sync::Arc, time::Duration};

use hyper::rt::Executor;
use hyper_util::{rt::TokioTimer, server::conn::auto::Builder};

use crate::{
    env::task::spawn, framing::PREFIX_BYTES, gateway::admission::ClientAccount, peers::KEEP_ALIVE,
};

/// Maximum number of concurrent requests per connection.
const STREAMS_MAX: u32 = 4_096;

/// Maximum number of requests that their client has cancelled before the server has seen them. During a pause of the
/// server, all calls of a client time out, and so do their repetitions.
const CANCELLED_STREAMS_MAX: usize = 4 * STREAMS_MAX as usize;

/// Maximum number of streams that the library resets during the whole life of a connection. Among them are those whose
/// data arrives long after an early response.
const STREAM_ERRORS_MAX: usize = 1 << 16;

/// Maximum size of the headers of a request in bytes. Tokens of other issuers can have tens of kilobytes.
const HEADER_BYTES_MAX: u32 = 64 << 10;

/// Maximum number of bytes of a response that the connection takes before the client has read them.
const SEND_BUFFER_BYTES: usize = 128 << 10;

/// The number of bytes that the library charges for an unread frame, however small it is.
const FRAME_COST_BYTES: usize = 256;

/// The HTTP/2 settings of a port.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Http2Settings {
    /// Flow-control window of a stream in bytes.
    stream_window: u32,
    /// Flow-control window of a connection in bytes. Half of it is the library's budget for unread small frames, which
    /// has no setting of its own.
    connection_window: u32,
    /// The size of the largest frame that is accepted, in bytes. Each costs its sender a system call.
    frame_bytes: u32,
    /// Interval and timeout of keep-alive pings.
    keep_alive: Duration,
}

// Flow control stops a stream of the smallest messages before it has used up the budget.
const _: () = assert!(Http2Settings::CLIENTS.outlasts_frames_of(PREFIX_BYTES));
const _: () = assert!(Http2Settings::PEERS.outlasts_frames_of(16));

impl Http2Settings {
    /// The settings for clients. With the protocol's window of 64 KiB a large value would need many round trips.
    pub const CLIENTS: Http2Settings = Http2Settings {
        stream_window: 256 << 10,
        connection_window: 32 << 20,
        frame_bytes: 16 << 10,
        keep_alive: Duration::from_secs(30),
    };

    /// The settings for peers, whose connections have one stream each. The pings detect a broken connection before an
    /// election is necessary.
    pub const PEERS: Http2Settings = Http2Settings {
        stream_window: 4 << 20,
        connection_window: 128 << 20,
        frame_bytes: 256 << 10,
        keep_alive: KEEP_ALIVE,
    };

    /// Returns the most bytes of a request that arrive before they are read.
    pub(super) const fn stream_window_bytes(&self) -> usize {
        self.stream_window as usize
    }

    /// Applies the settings to a connection.
    pub(super) fn apply(&self, builder: &mut Builder<StreamExecutor>) {
        builder
            .http2()
            .timer(TokioTimer::new())
            .initial_stream_window_size(self.stream_window)
            .initial_connection_window_size(self.connection_window)
            .max_frame_size(self.frame_bytes)
            .max_concurrent_streams(STREAMS_MAX)
            .max_pending_accept_reset_streams(CANCELLED_STREAMS_MAX)
            .max_local_error_reset_streams(STREAM_ERRORS_MAX)
            .max_header_list_size(HEADER_BYTES_MAX)
            .max_send_buf_size(SEND_BUFFER_BYTES)
            .keep_alive_interval(self.keep_alive)
            .keep_alive_timeout(self.keep_alive);
    }

    /// Returns true if a stream can fill its window with frames of `bytes` each.
    const fn outlasts_frames_of(&self, bytes: usize) -> bool {
        self.stream_window as usize / bytes * FRAME_COST_BYTES
            <= self.connection_window as usize / 2
    }
}

/// Starts the task of a stream, which has the thread and the turns of its connection.
#[derive(Clone)]
pub(super) struct StreamExecutor(pub Arc<ClientAccount>);

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for StreamExecutor {
    fn execute(&self, stream: F) {
        spawn(self.0.clone().request_task(stream));
    }
}
