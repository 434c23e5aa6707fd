//! The inflation of a message, within a limit and in steps. Tonic would inflate it in one go.

use std::io::{self, Write};

use bytes::Bytes;
use flate2::write::MultiGzDecoder;
use sisyphus_env::Pace;

/// The maximum input of one step, in bytes. The decoder limits its output to 32 KiB, but each of its blocks, of two bytes
/// or more, costs microseconds.
const STEP_BYTES: usize = 512;

/// An inflated message that cannot grow beyond a limit.
struct BoundedMessage {
    data: Vec<u8>,
    /// The number of bytes that still fit.
    room: usize,
}

/// Returns the size that the trailer states. It is only that of the last member, and may be false (RFC 1952, section
/// 2.3.1).
pub(super) fn stated_bytes(gzip: &[u8]) -> usize {
    let size = gzip.last_chunk();
    size.map_or(0, |size| u32::from_le_bytes(*size) as usize)
}

/// Returns the plain message. Errors: it is damaged, or exceeds `room` (`FileTooLarge`).
pub(super) async fn inflate(mut gzip: &[u8], room: usize, pace: &mut Pace) -> io::Result<Bytes> {
    if gzip.is_empty() {
        return Ok(Bytes::new());
    }
    let data = Vec::with_capacity(room);
    let mut decoder = MultiGzDecoder::new(BoundedMessage { data, room });
    while !gzip.is_empty() {
        pace.step().await;
        match decoder.write(&gzip[..gzip.len().min(STEP_BYTES)])? {
            0 => return Err(io::ErrorKind::InvalidData.into()),
            taken => gzip = &gzip[taken..],
        }
    }
    let mut data = decoder.finish()?.data;
    data.shrink_to_fit();
    Ok(data.into())
}

impl Write for BoundedMessage {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let room = self.room.checked_sub(bytes.len());
        self.room = room.ok_or(io::ErrorKind::FileTooLarge)?;
        self.data.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
