//! Input whose size is not known ahead.

use std::io::{self, Read};

/// Reads a file or a stream to its end. Errors: it has more than `most` bytes.
pub fn read_at_most(input: impl Read, most: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if input.take(most + 1).read_to_end(&mut bytes)? as u64 > most {
        let problem = format!("at most {most} bytes are allowed");
        return Err(io::Error::other(problem));
    }
    Ok(bytes)
}
