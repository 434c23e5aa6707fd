//! The host's part of the library `table`, and the shape of a table for the encoders.

use mlua::{MultiValue, Table, Value};

use super::{
    LibraryCall,
    buffer::OutputBuffer,
    call::{as_number, type_name},
    refusal,
};

/// The highest index of a list. The interpreter holds one in 32 bits.
const INDEX_MAX: f64 = i32::MAX as f64;

/// The number of bytes of a table that are rehashed for an instruction.
const REHASHED_BYTES: usize = 16;

/// The keys of a table.
pub(super) struct TableShape {
    /// The number of keys.
    pub count: usize,
    /// The highest key, or 0 without keys; `None` if a key is not an index.
    pub highest: Option<usize>,
}

impl TableShape {
    /// Visits all keys of a table.
    pub fn of(call: &LibraryCall, table: &Table) -> mlua::Result<TableShape> {
        let mut shape = TableShape {
            count: 0,
            highest: Some(0),
        };
        table.for_each(|key: Value, _: bool| {
            let index =
                as_number(&key).filter(|it| (1.0..=INDEX_MAX).contains(it) && it.fract() == 0.0);
            shape.count += 1;
            shape.highest = shape
                .highest
                .zip(index)
                .map(|(highest, index)| highest.max(index as usize));
            call.meter.charge(1)
        })?;
        Ok(shape)
    }
}

/// Implements `table.concat`.
pub(super) fn concat(call: &LibraryCall) -> mlua::Result<MultiValue> {
    let separator = match call.value(1) {
        Value::Nil => None,
        _ => Some(call.text(1)?.as_bytes()),
    };
    let separator = separator.as_deref().unwrap_or_default();
    let list = call.table(0)?;
    let first = call.integer_or(2, 1)?;
    let last = call.integer_or(3, list.raw_len() as i64)?;
    let mut output = OutputBuffer::new(call.lua)?;
    for index in first..=last {
        let item: Value = list.raw_get(index)?;
        let text = item.as_string().map(|text| text.as_bytes());
        call.charge_copy(separator.len() + text.as_ref().map_or(0, |text| text.len()))?;
        if index > first {
            output.push(separator)?;
        }
        match (text, as_number(&item)) {
            (Some(text), _) => output.push(&text)?,
            (None, Some(number)) => output.push_number(number)?,
            (None, None) => {
                return Err(refusal(format_args!(
                    "invalid value ({}) at index {index} in table for 'concat'",
                    type_name(&item)
                )));
            }
        }
    }
    call.results(output.finish(call.lua)?)
}

/// Charges for moving the items of a list from a place on. Arguments of other types are left for the interpreter to refuse.
pub(super) fn charge_shift(call: &LibraryCall) -> mlua::Result<MultiValue> {
    let (Some(list), Some(place)) = (
        call.value(0).as_table(),
        call.lua.coerce_number(call.value(1).clone())?,
    ) else {
        return call.results(());
    };
    if !(-INDEX_MAX..=INDEX_MAX).contains(&place) {
        return Err(refusal("position out of bounds"));
    }
    let first = place as i64;
    let last = list.raw_len() as i64;
    call.meter.charge((last + 1 - first).max(0) as u64)?;
    // Each write to a missing key can rehash the whole table, even one of nil.
    let rehash_instructions = (call.lua.used_memory() / REHASHED_BYTES) as u64;
    for index in first..=last {
        // The first test is the cheaper one.
        if !list.raw_get::<bool>(index)? && list.raw_get::<Value>(index)?.is_nil() {
            call.meter.charge(rehash_instructions)?;
        }
    }
    call.results(())
}
