//! The input in blocks of whole lines, so that several threads can parse it.

use std::io::{self, BufRead, Read};

use flate2::bufread::MultiGzDecoder;

use super::{ReadError, layout::Layout};

/// The size of a block. A longer line makes it longer.
const BLOCK_BYTES: usize = 1 << 20;

/// The longest valid line. The largest value fits twice, in base64.
const LINE_BYTES_MAX: usize = 64 << 20;

/// The first bytes of a file that is compressed with gzip.
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// A part of the input.
pub(super) struct TextBlock {
    pub text: String,
    /// The number of lines before it.
    pub lines_before: usize,
    pub is_last: bool,
}

/// The input of a history.
pub(super) struct Source<'a> {
    input: Box<dyn Read + 'a>,
    /// The bytes that were read but not returned.
    rest: Vec<u8>,
    lines: usize,
    is_over: bool,
    /// The most bytes of a block.
    bytes_max: usize,
    layout: Option<Layout>,
}

impl<'a> Source<'a> {
    /// Opens an input, and decompresses it if necessary. Returns its first block.
    pub fn open(
        mut input: impl BufRead + 'a,
        bytes_max: usize,
    ) -> Result<(Source<'a>, Layout, TextBlock), ReadError> {
        let start = input.fill_buf().map_err(ReadError::Input)?;
        let input: Box<dyn Read> = match start.starts_with(&GZIP) {
            true => Box::new(MultiGzDecoder::new(input)),
            false => Box::new(input),
        };
        let mut source = Source {
            input,
            rest: Vec::new(),
            lines: 0,
            is_over: false,
            bytes_max,
            layout: None,
        };
        source.fill(BLOCK_BYTES)?;
        let layout = source.detect()?;
        source.layout = Some(layout);
        let first = source.next()?.unwrap_or(TextBlock {
            text: String::new(),
            lines_before: 0,
            is_last: true,
        });
        Ok((source, layout, first))
    }

    fn detect(&self) -> Result<Layout, ReadError> {
        let start = match std::str::from_utf8(&self.rest) {
            Ok(start) => start,
            // A character may be cut at the end of the block.
            Err(error) => std::str::from_utf8(&self.rest[..error.valid_up_to()]).unwrap_or(""),
        };
        let start = start.strip_prefix('\u{feff}').unwrap_or(start);
        Layout::detect(start).ok_or_else(|| ReadError::UnknownFormat {
            start: self.rest[..self.rest.len().min(30)]
                .escape_ascii()
                .to_string(),
        })
    }

    /// Reads until `rest` has `length` bytes or the input ends.
    fn fill(&mut self, length: usize) -> Result<(), ReadError> {
        let missing = length.saturating_sub(self.rest.len()) as u64;
        let read = self
            .input
            .by_ref()
            .take(missing)
            .read_to_end(&mut self.rest);
        match read {
            Ok(_) => self.is_over = self.rest.len() < length,
            // A recorder that is killed leaves an incomplete compressed file.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => self.is_over = true,
            Err(error) => return Err(ReadError::Input(error)),
        }
        self.unify_line_ends();
        Ok(())
    }

    /// Turns each carriage return that ends a line by itself into a line feed.
    fn unify_line_ends(&mut self) {
        if !self.rest.contains(&b'\r') {
            return;
        }
        for at in 0..self.rest.len() {
            let is_alone = self
                .rest
                .get(at + 1)
                .map_or(self.is_over, |next| *next != b'\n');
            if self.rest[at] == b'\r' && is_alone {
                self.rest[at] = b'\n';
            }
        }
    }

    /// Returns the next block; `None` at the end.
    pub fn next(&mut self) -> Result<Option<TextBlock>, ReadError> {
        let is_whole = self.layout.is_some_and(Layout::is_whole);
        let mut length = if is_whole {
            self.bytes_max
        } else {
            BLOCK_BYTES
        };
        self.fill(length)?;
        let end = loop {
            if self.is_over {
                break self.rest.len();
            }
            if is_whole {
                return Err(ReadError::TooLarge);
            }
            if let Some(end) = self.rest.iter().rposition(|byte| *byte == b'\n') {
                break end + 1;
            }
            if length > LINE_BYTES_MAX {
                let line = self.lines + 1;
                return Err(ReadError::TooLong { line });
            }
            length *= 2;
            self.fill(length)?;
        };
        if end == 0 {
            return Ok(None);
        }
        let rest = self.rest.split_off(end);
        let bytes = std::mem::replace(&mut self.rest, rest);
        let lines_before = self.lines;
        let text = String::from_utf8(bytes).map_err(|error| {
            let at = error.utf8_error().valid_up_to();
            let position = position(error.as_bytes(), lines_before, at);
            let problem = "is not UTF-8; other bytes are written as {\"base64\":\"…\"}".to_owned();
            ReadError::syntax(position, problem)
        })?;
        self.lines += text.matches('\n').count();
        let text = match text.strip_prefix('\u{feff}') {
            Some(text) if lines_before == 0 => text.to_owned(),
            _ => text,
        };
        Ok(Some(TextBlock {
            text,
            lines_before,
            is_last: self.is_over && self.rest.is_empty(),
        }))
    }
}

/// Returns the line and the column of a byte, from 1.
pub(super) fn position(text: &[u8], lines_before: usize, at: usize) -> (usize, usize) {
    let before = &text[..at.min(text.len())];
    let lines = before.iter().filter(|byte| **byte == b'\n').count();
    let line_start = before
        .iter()
        .rposition(|byte| *byte == b'\n')
        .map_or(0, |at| at + 1);
    let column = String::from_utf8_lossy(&before[line_start..])
        .chars()
        .count();
    (lines_before + lines + 1, column + 1)
}
