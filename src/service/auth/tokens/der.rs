//! The part of DER (X.690) that converts keys from one form into another.
//!
//! ```text
//! element   tag u8 | length | content
//! length    below 128: u8      otherwise: 0x81 | u8, or 0x82 | u16 big-endian
//! ```

/// The tag of an integer.
pub(super) const INTEGER: u8 = 0x02;
/// The tag of a string of bits, whose first byte is the number of unused ones.
pub(super) const BIT_STRING: u8 = 0x03;
/// The tag of a string of bytes.
pub(super) const OCTET_STRING: u8 = 0x04;
/// The tag of an object identifier.
pub(super) const OID: u8 = 0x06;
/// The tag of a sequence of elements.
pub(super) const SEQUENCE: u8 = 0x30;
/// The tag of the public key within the private key of a curve.
pub(super) const PUBLIC_KEY: u8 = 0xa1;

/// Returns the tag and the content of each element in `data`. `None` if it is invalid.
pub(super) fn elements(mut data: &[u8]) -> Option<Vec<(u8, &[u8])>> {
    let mut found = Vec::new();
    while let [tag, rest @ ..] = data {
        let (length, rest) = match rest {
            [length @ ..=0x7f, rest @ ..] | [0x81, length, rest @ ..] => (u16::from(*length), rest),
            [0x82, high, low, rest @ ..] => (u16::from_be_bytes([*high, *low]), rest),
            _ => return None,
        };
        let (content, rest) = rest.split_at_checked(length.into())?;
        found.push((*tag, content));
        data = rest;
    }
    Some(found)
}

/// Returns the elements of the sequence that `data` is. `None` if it is anything else.
pub(super) fn sequence(data: &[u8]) -> Option<Vec<(u8, &[u8])>> {
    match elements(data)?[..] {
        [(SEQUENCE, content)] => elements(content),
        _ => None,
    }
}

/// Returns the element whose content is `parts`. It is invalid if they have 64 KiB or more, which no key has.
pub(super) fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let head = match (content.len() as u16).to_be_bytes() {
        [0, length @ ..=0x7f] => vec![tag, length],
        [0, length] => vec![tag, 0x81, length],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [head, content].concat()
}
