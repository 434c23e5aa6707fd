//! Bytes in URLs.

use bytes::Bytes;

/// Decodes percent-encoding to bytes. `plus_is_space` applies to query strings, where forms encode spaces
/// as `+`. `None` if the encoding is invalid.
pub(super) fn percent_decode(text: &str, plus_is_space: bool) -> Option<Bytes> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        out.push(match byte {
            b'%' => hex(rest.next()?)? << 4 | hex(rest.next()?)?,
            b'+' if plus_is_space => b' ',
            byte => byte,
        });
    }
    Some(out.into())
}

fn hex(digit: u8) -> Option<u8> {
    char::from(digit).to_digit(16).map(|value| value as u8)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn percent_encoding_is_decoded_to_bytes() {
        assert_eq!(
            percent_decode("a%2Fb+c%ff", false).unwrap(),
            &b"a/b+c\xff"[..]
        );
        assert_eq!(percent_decode("a+b%2B", true).unwrap(), "a b+");
        for broken in ["%", "%4", "%zz", "a%+1"] {
            assert_eq!(percent_decode(broken, true), None, "{broken}");
        }
    }

    proptest! {
        #[test]
        fn decoding_reverses_encoding(bytes: Vec<u8>, plus_is_space: bool) {
            let encoded: String = bytes.iter().map(|byte| format!("%{byte:02X}")).collect();
            prop_assert_eq!(percent_decode(&encoded, plus_is_space), Some(Bytes::from(bytes)));
        }

        #[test]
        fn decoding_never_panics(text: String) {
            let _ = percent_decode(&text, true);
        }
    }
}
