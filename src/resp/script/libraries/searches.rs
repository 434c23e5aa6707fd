//! The functions of the library `string` that search for a pattern.

use std::ops::Range;

use mlua::{MultiValue, Value};

use super::{LibraryCall, buffer::OutputBuffer};
use crate::script::patterns::{PatternCapture, PatternSearch};

/// Implements `string.find`.
pub(super) fn find(call: &LibraryCall) -> mlua::Result<MultiValue> {
    with_search(call, true, |search| {
        let from = start_offset(call, search)?;
        let is_plain = !matches!(call.value(3), Value::Nil | Value::Boolean(false));
        let found = if is_plain || search.is_literal() {
            search.find_bytes(from)?
        } else {
            search.find(from)?
        };
        let Some(found) = found else {
            return call.results(Value::Nil);
        };
        let captures = captures(call, search, &found, search.capture_count())?;
        call.results((found.start + 1, found.end, captures))
    })
}

/// Implements `string.match`.
pub(super) fn first_match(call: &LibraryCall) -> mlua::Result<MultiValue> {
    with_search(call, true, |search| {
        match search.find(start_offset(call, search)?)? {
            Some(found) => captures(call, search, &found, search.capture_count().max(1)),
            None => call.results(Value::Nil),
        }
    })
}

/// Returns the two offsets and the captures of the first match from an offset on; nothing without one.
///
/// The arguments are the text, the pattern, the offset, and true if `^` is an anchor.
pub(super) fn next_match(call: &LibraryCall) -> mlua::Result<MultiValue> {
    with_search(call, call.value(3) == &Value::Boolean(true), |search| {
        let Some(found) = search.find(call.number(2)? as usize)? else {
            return call.results(());
        };
        let captures = captures(call, search, &found, search.capture_count().max(1))?;
        call.results((found.start, found.end, captures))
    })
}

/// Implements `string.gsub` for a replacement that is a string.
pub(super) fn gsub(call: &LibraryCall) -> mlua::Result<MultiValue> {
    with_search(call, true, |search| {
        if !matches!(
            call.value(2),
            Value::String(_) | Value::Integer(_) | Value::Number(_)
        ) {
            return Err(call.bad_argument(3, "string/function/table expected"));
        }
        let replacement = call.text(2)?.as_bytes();
        let most = call.integer_or(3, i64::MAX)?;
        let text = search.text;
        call.charge_copy(text.len())?;
        let mut output = OutputBuffer::new(call.lua)?;
        let mut count = 0;
        let mut copied = 0;
        let mut from = 0;
        while count < most
            && let Some(found) = search.find(from)?
        {
            count += 1;
            output.push(&text[copied..found.start])?;
            expand(call, search, &found, &replacement, &mut output)?;
            copied = found.end;
            from = found.end.max(found.start + 1);
            if search.is_anchored {
                break;
            }
        }
        output.push(&text[copied..])?;
        call.results((output.finish(call.lua)?, count))
    })
}

/// Runs a function with the search for the second argument in the first one.
fn with_search(
    call: &LibraryCall,
    has_anchors: bool,
    run: impl FnOnce(&mut PatternSearch) -> mlua::Result<MultiValue>,
) -> mlua::Result<MultiValue> {
    let text = call.text(0)?.as_bytes();
    let pattern = call.text(1)?.as_bytes();
    call.charge_value(pattern.len())?;
    let charge = |instructions| call.meter.charge(instructions);
    run(&mut PatternSearch::new(
        &text,
        &pattern,
        has_anchors,
        &charge,
    ))
}

/// Returns the offset for the place in the third argument. A negative place counts from the end.
fn start_offset(call: &LibraryCall, search: &PatternSearch) -> mlua::Result<usize> {
    let length = search.text.len() as i64;
    let place = call.integer_or(2, 1)?;
    let offset = if place < 0 { place + length } else { place - 1 };
    Ok(offset.clamp(0, length) as usize)
}

fn captures(
    call: &LibraryCall,
    search: &PatternSearch,
    found: &Range<usize>,
    count: usize,
) -> mlua::Result<MultiValue> {
    let values = (0..count).map(|index| match search.capture(index, found)? {
        PatternCapture::Place(place) => call.lua.pack(place),
        PatternCapture::Text(text) => {
            call.charge_copy(text.len())?;
            call.lua.create_string(text).map(Value::String)
        }
    });
    values.collect()
}

/// Appends the replacement of a match, in which `%0` is the match and `%1` its first capture.
fn expand(
    call: &LibraryCall,
    search: &PatternSearch,
    found: &Range<usize>,
    mut replacement: &[u8],
    output: &mut OutputBuffer,
) -> mlua::Result<()> {
    call.charge_value(replacement.len())?;
    while let Some(escape) = replacement.iter().position(|byte| *byte == b'%') {
        output.push(&replacement[..escape])?;
        // After a last `%`, Lua reads the zero that ends its strings.
        let escaped = [*replacement.get(escape + 1).unwrap_or(&0)];
        let capture = match escaped[0] {
            b'0' => PatternCapture::Text(&search.text[found.clone()]),
            digit @ b'1'..=b'9' => search.capture(usize::from(digit - b'1'), found)?,
            _ => PatternCapture::Text(&escaped),
        };
        match capture {
            PatternCapture::Place(place) => {
                call.charge_value(0)?;
                output.push_number(place as f64)?;
            }
            PatternCapture::Text(text) => {
                call.charge_copy(text.len())?;
                output.push(text)?;
            }
        }
        replacement = replacement.get(escape + 2..).unwrap_or_default();
    }
    output.push(replacement)
}
