//! Clients whose header `:authority` is not a host.
//!
//! etcd's Go client 3.5.0 sends its list of endpoints there, and 3.4 a whole URL. Go's server ignores the value, but the HTTP/2
//! library resets the stream before a service sees it. So the value is overwritten on its way to the library.
//!
//! The substitute has the length of the original, both encoded and decoded. So no frame changes its size, and the tables of
//! HPACK (RFC 7541) evict the same entries on both sides. It names no host that a whitelist would contain.
//!
//! A client has one authority for a connection. If that of the first request is valid, no further byte is looked at.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf, BytesMut};
use httlib_huffman::DecoderSpeed;
use hyper::http::uri::Authority;
use tokio::io::{AsyncRead, ReadBuf};

/// The first bytes of a connection with HTTP/2.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The size of the head of a frame: length u24 | type u8 | flags u8 | stream u32.
const HEAD_BYTES: usize = 9;

/// The type of the frame that begins a request, and its flags that put fields before the headers.
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// The most bytes of such a frame that are held back and searched. The authority is among the first headers.
const SEARCHED_BYTES_MAX: usize = 16 << 10;

/// The index of `:authority` in the static table of HPACK.
const AUTHORITY_INDEX: usize = 1;

/// The incoming bytes of a connection, with valid authorities.
pub(super) struct ValidAuthority<S> {
    stream: S,
    /// `None` once all further bytes pass unseen.
    held: Option<HeldInput>,
}

/// The bytes that were received and not passed on.
struct HeldInput {
    bytes: BytesMut,
    /// The number of next bytes that may pass, of which some may not have arrived; [`ALL`] once the search has ended.
    cleared: usize,
    stage: SearchStage,
}

/// Any number of bytes.
const ALL: usize = usize::MAX;

#[derive(Clone, Copy, PartialEq, Eq)]
enum SearchStage {
    Preface,
    FirstRequest,
    /// The first request had an invalid authority.
    LaterRequests,
}

impl<S> ValidAuthority<S> {
    pub fn new(stream: S) -> Self {
        let held = HeldInput {
            bytes: BytesMut::new(),
            cleared: 0,
            stage: SearchStage::Preface,
        };
        ValidAuthority {
            stream,
            held: Some(held),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ValidAuthority<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let Some(held) = &mut this.held else {
            return Pin::new(&mut this.stream).poll_read(cx, buffer);
        };
        let filled = buffer.filled().len();
        while held.pass(buffer) == 0 {
            ready!(Pin::new(&mut this.stream).poll_read(cx, buffer))?;
            if buffer.filled().len() == filled {
                break;
            }
            held.bytes.extend_from_slice(&buffer.filled()[filled..]);
            buffer.set_filled(filled);
        }
        if held.cleared == ALL && held.bytes.is_empty() {
            this.held = None;
        }
        Poll::Ready(Ok(()))
    }
}

impl HeldInput {
    /// Moves the next bytes that may pass to `buffer`. Returns their number.
    fn pass(&mut self, buffer: &mut ReadBuf<'_>) -> usize {
        if self.cleared == 0 {
            self.cleared = self.inspect().unwrap_or(0);
        }
        let count = self.cleared.min(self.bytes.len()).min(buffer.remaining());
        buffer.put_slice(&self.bytes[..count]);
        self.bytes.advance(count);
        if self.cleared != ALL {
            self.cleared -= count;
        }
        count
    }

    /// Inspects the preface or the next frame. Returns the number of bytes that may pass; `None` until more have arrived.
    fn inspect(&mut self) -> Option<usize> {
        if self.stage == SearchStage::Preface {
            if self.bytes.starts_with(PREFACE) {
                self.stage = SearchStage::FirstRequest;
                return Some(PREFACE.len());
            }
            return (!PREFACE.starts_with(&self.bytes)).then_some(ALL);
        }
        let ([high, middle, low, kind, flags, ..], payload) =
            self.bytes.split_first_chunk_mut::<HEAD_BYTES>()?;
        let length = u32::from_be_bytes([0, *high, *middle, *low]) as usize;
        if *kind == HEADERS {
            let searched = payload.get_mut(..length.min(SEARCHED_BYTES_MAX))?;
            let start = usize::from(*flags & PADDED != 0) + 5 * usize::from(*flags & PRIORITY != 0);
            let authority = searched.get_mut(start..).and_then(find_authority);
            if authority.is_some_and(EncodedText::replace_if_invalid) {
                self.stage = SearchStage::LaterRequests;
            } else if self.stage == SearchStage::FirstRequest {
                return Some(ALL);
            }
        }
        Some(HEAD_BYTES + length)
    }
}

/// Returns the value of `:authority`, if a block of headers has it as a literal (RFC 7541, section 6).
fn find_authority(mut block: &mut [u8]) -> Option<EncodedText<'_>> {
    loop {
        let (index_bits, is_literal) = match block.first()? {
            // An entry of a table.
            0x80.. => (7, false),
            // A literal that enters the table.
            0x40.. => (6, true),
            // A new size of the table.
            0x20.. => (5, false),
            _ => (4, true),
        };
        let index = take_integer(&mut block, index_bits)?;
        if is_literal {
            let is_authority = match index {
                0 => EncodedText::take(&mut block)?.decode()? == b":authority",
                _ => index == AUTHORITY_INDEX,
            };
            let value = EncodedText::take(&mut block)?;
            if is_authority {
                return Some(value);
            }
        }
    }
}

/// Takes an integer that begins in the lowest bits of the first byte (RFC 7541, section 5.1).
fn take_integer(block: &mut &mut [u8], bits: u32) -> Option<usize> {
    let highest = (1 << bits) - 1;
    let mut value = usize::from(*block.split_off_first_mut()?) & highest;
    if value < highest {
        return Some(value);
    }
    for shift in [0, 7, 14, 21] {
        let byte = *block.split_off_first_mut()?;
        value += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// A string literal (RFC 7541, section 5.2).
struct EncodedText<'a> {
    bytes: &'a mut [u8],
    is_huffman: bool,
}

impl<'a> EncodedText<'a> {
    fn take(block: &mut &'a mut [u8]) -> Option<EncodedText<'a>> {
        let is_huffman = *block.first()? >= 0x80;
        let length = take_integer(block, 7)?;
        let bytes = block.split_off_mut(..length)?;
        Some(EncodedText { bytes, is_huffman })
    }

    fn decode(&self) -> Option<Vec<u8>> {
        if !self.is_huffman {
            return Some(self.bytes.to_vec());
        }
        let mut text = Vec::new();
        httlib_huffman::decode(self.bytes, &mut text, DecoderSpeed::FourBits).ok()?;
        Some(text)
    }

    /// Overwrites a text that is not an authority. Returns true if it has.
    fn replace_if_invalid(self) -> bool {
        let invalid = (self.decode()).filter(|text| Authority::try_from(&text[..]).is_err());
        let substitute = invalid.and_then(|text| self.substitute(text.len()));
        substitute.is_some_and(|substitute| {
            self.bytes.copy_from_slice(&substitute);
            true
        })
    }

    /// Returns an encoded name of `length` letters that takes as many bytes as this text. There is one unless the Huffman code
    /// has made the text longer.
    fn substitute(&self, length: usize) -> Option<Vec<u8>> {
        let mut name = vec![b'X'; length];
        if !self.is_huffman {
            return Some(name);
        }
        // `a` has the shortest code, of 5 bits, and `X` has 3 bits more. Up to 7 bits are padding.
        let spare_bits = (8 * self.bytes.len()).checked_sub(5 * length)?;
        name[length.min(spare_bits / 3)..].fill(b'a');
        let mut encoded = Vec::new();
        httlib_huffman::encode(&name, &mut encoded).ok()?;
        (encoded.len() == self.bytes.len()).then_some(encoded)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;
    use crate::env::task::block_on;

    /// Returns what the library reads if `sent` arrives in pieces of at most `piece` bytes.
    fn received(sent: &[u8], piece: usize) -> Vec<u8> {
        let (mut near, far) = duplex(piece);
        let mut far = ValidAuthority::new(far);
        let mut received = Vec::new();
        let write = async move { near.write_all(sent).await.unwrap() };
        block_on(async { tokio::join!(write, far.read_to_end(&mut received)).1 }).unwrap();
        received
    }

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = (payload.len() as u32).to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    /// Returns the headers of a request as Go encodes them.
    fn headers(authority: &str) -> Vec<u8> {
        let mut encoded = Vec::new();
        httlib_huffman::encode(authority.as_bytes(), &mut encoded).unwrap();
        let (flag, bytes) = match encoded.len() < authority.len() {
            true => (0x80, &encoded[..]),
            false => (0, authority.as_bytes()),
        };
        let before = [0x83, 0x86, 0x44, 2, b'/', b'a', 0x41];
        [&before, &[flag | bytes.len() as u8][..], bytes].concat()
    }

    #[test]
    fn other_connections_are_not_changed() {
        let requests = ["node:2379", "http://node"].map(|it| frame(HEADERS, 0, &headers(it)));
        let http2 = [PREFACE, &frame(4, 0, &[]), &requests.concat()].concat();
        for sent in [&http2[..], b"POST / HTTP/1.1\r\n\r\n"] {
            for piece in [1, 1_000] {
                assert_eq!(received(sent, piece), sent);
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn each_invalid_authority_becomes_a_valid_one_of_the_same_length(
            authority in "(#initially=\\[|)(http|unix)://[ -~]{0,90}",
            piece in 1..200_usize,
        ) {
            let block = headers(&authority);
            let before = [0; 6];
            let data = frame(0, 0, &frame(HEADERS, 0, &block));
            let again = frame(HEADERS, PADDED | PRIORITY, &[&before[..], &block].concat());
            let sent = [PREFACE, &frame(HEADERS, 0, &block), &data, &again].concat();
            let mut received = received(&sent, piece);
            prop_assert_eq!(received.len(), sent.len());
            let first = PREFACE.len() + HEAD_BYTES;
            prop_assert!(received[first + block.len()..].starts_with(&data));
            for start in [first, sent.len() - block.len()] {
                let text = find_authority(&mut received[start..]).unwrap().decode().unwrap();
                prop_assert!(text.len() == authority.len() && Authority::try_from(text).is_ok());
            }
        }

        #[test]
        fn any_headers_pass(block in prop::collection::vec(any::<u8>(), 0..40), flags: u8) {
            let sent = [PREFACE, &frame(HEADERS, flags, &block)].concat();
            prop_assert_eq!(received(&sent, 7).len(), sent.len());
        }
    }
}
