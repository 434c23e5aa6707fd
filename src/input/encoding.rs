//! Text files as editors and shells of all systems save them.

use std::borrow::Cow;

use super::InvalidInput;

/// The byte order mark in UTF-8.
const MARK: &[u8] = "\u{feff}".as_bytes();

/// Returns true if a file begins with the byte order mark of UTF-16.
pub fn is_utf16(file: &[u8]) -> bool {
    matches!(file, [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

/// Returns true if a file begins with any byte order mark.
pub fn has_byte_order_mark(file: &[u8]) -> bool {
    file.starts_with(MARK) || is_utf16(file)
}

/// Removes a byte order mark, and converts UTF-16. Anything else stays as it is, so the file may be binary.
pub fn to_utf8(file: &[u8]) -> Cow<'_, [u8]> {
    if let (true, (pairs, [])) = (is_utf16(file), file.as_chunks::<2>()) {
        let unit = match file[0] {
            0xff => u16::from_le_bytes,
            _ => u16::from_be_bytes,
        };
        let letters = char::decode_utf16(pairs[1..].iter().copied().map(unit));
        if let Ok(text) = letters.collect::<Result<String, _>>() {
            return text.into_bytes().into();
        }
    }
    file.strip_prefix(MARK).unwrap_or(file).into()
}

/// Returns the text of a file, with line feeds as its line ends. Errors: the line that has another encoding.
pub fn text(file: &[u8]) -> Result<String, InvalidInput> {
    let bytes = to_utf8(file);
    let text = std::str::from_utf8(&bytes).map_err(|error| {
        let before = &bytes[..error.valid_up_to()];
        let line = before.split(|byte| *byte == b'\n').count();
        InvalidInput::new(format!(
            "line {line} is not UTF-8: save the text in that encoding"
        ))
    })?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_and_line_end_gives_the_same_text() {
        for end in ["\n", "\r\n", "\r"] {
            let plain = format!("grüße{end}{end}𝄞{end}");
            let marked = format!("\u{feff}{plain}");
            let little = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for file in [plain.into_bytes(), marked.into_bytes(), little, big] {
                assert_eq!(text(&file).as_deref(), Ok("grüße\n\n𝄞\n"), "{file:?}");
            }
        }
    }

    #[test]
    fn another_encoding_is_named_with_its_line_and_binary_files_stay() {
        let error = text(b"a\ngr\xfc\xdfe").unwrap_err().to_string();
        assert!(error.starts_with("line 2 is not UTF-8"), "{error}");
        for binary in [&b"\x30\x82\r\xff"[..], b"\xff\xfea", b"\xff\xfe\x00\xd8"] {
            assert_eq!(to_utf8(binary), binary);
        }
    }
}
