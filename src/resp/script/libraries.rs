//! The functions behind the libraries that Redis gives its scripts: `cjson`, `cmsgpack`, `bit`, digests and random numbers.

use std::cell::RefCell;

use mlua::{Error, Lua, LuaString, MultiValue, Table, Value};
use rmpv::Value as Packed;
use serde_json::Value as Json;

use super::{
    InstructionMeter,
    cache::digest_of,
    convert::{ValueBudget, argument},
    patterns::{self, SearchMode},
};
use crate::rng::Rng;

/// The longest text that is decoded, in bytes. Its tree takes many times as much memory.
const DECODED_BYTES_MAX: usize = 2 << 20;

/// The most levels of a decoded value.
const DECODED_DEPTH_MAX: usize = 128;

/// The number of steps of a search that count as an instruction.
const INSTRUCTION_STEPS: u64 = 2;

/// A function of one value, which counts the size of what it handles.
type ValueFunction = fn(&Lua, Value, &mut ValueBudget) -> mlua::Result<MultiValue>;

/// Returns the functions from which `sandbox.lua` makes the libraries.
pub(super) fn host_functions(
    lua: &Lua,
    meter: &InstructionMeter,
    seed: u64,
) -> mlua::Result<Table> {
    let host = lua.create_table()?;
    let functions: [(_, ValueFunction); 4] = [
        ("sha1hex", sha1hex),
        ("json_encode", json_encode),
        ("json_decode", json_decode),
        ("pack", pack),
    ];
    for (name, function) in functions {
        let meter = meter.clone();
        let metered = move |lua: &Lua, value: Value| {
            let mut budget = ValueBudget::default();
            let result = function(lua, value, &mut budget);
            meter.charge_call(budget.bytes).and(result)
        };
        host.raw_set(name, lua.create_function(metered)?)?;
    }
    let (counter, rng) = (meter.clone(), RefCell::new(Rng::new(seed)));
    let charge = move |_: &Lua, instructions: f64| {
        (counter.charge((instructions as u32).into())).map(|()| counter.count.get())
    };
    let counter = meter.clone();
    let search = move |_: &Lua, search| charge_search(&counter, search);
    let random = move |_: &Lua, seed: Option<f64>| {
        if let Some(seed) = seed {
            rng.replace(Rng::new(seed.to_bits()));
        }
        Ok(rng.borrow_mut().unit())
    };
    host.raw_set("charge", lua.create_function(charge)?)?;
    let counter = meter.clone();
    let unpack =
        move |lua: &Lua, (text, at): (LuaString, _)| unpack(lua, &counter, &text.as_bytes(), at);
    host.raw_set("unpack", lua.create_function(unpack)?)?;
    host.raw_set("search", lua.create_function(search)?)?;
    host.raw_set("random", lua.create_function(random)?)?;
    host.raw_set("bits", lua.create_function(bits)?)?;
    host.raw_set("null", Value::NULL)?;
    Ok(host)
}

/// Counts the steps of a search by its mode, text, pattern and offset. Returns the number of its matches.
fn charge_search(
    meter: &InstructionMeter,
    (mode, text, pattern, from): (LuaString, LuaString, LuaString, usize),
) -> mlua::Result<u64> {
    let mode = match &*mode.as_bytes() {
        b"plain" => SearchMode::Plain,
        b"gsub" => SearchMode::All,
        b"gmatch" => SearchMode::AllUnanchored,
        _ => SearchMode::First,
    };
    let (text, steps_max) = (text.as_bytes(), (meter.remaining() + 1) * INSTRUCTION_STEPS);
    let from = from.min(text.len());
    let (steps, matches) = patterns::cost(&text, &pattern.as_bytes(), from, mode, steps_max);
    meter.charge(steps / INSTRUCTION_STEPS).map(|()| matches)
}

fn one(text: LuaString) -> MultiValue {
    MultiValue::from_vec(vec![Value::String(text)])
}

fn text_of(value: &Value, budget: &mut ValueBudget) -> mlua::Result<bytes::Bytes> {
    let text =
        argument(value).ok_or_else(|| Error::runtime("wrong number of arguments, or no string"))?;
    budget.bytes += text.len();
    Ok(text)
}

fn check_decodable(text: &[u8]) -> mlua::Result<()> {
    match text.len() <= DECODED_BYTES_MAX {
        true => Ok(()),
        false => Err(Error::runtime(format!(
            "at most {DECODED_BYTES_MAX} bytes are decoded"
        ))),
    }
}

fn sha1hex(lua: &Lua, value: Value, budget: &mut ValueBudget) -> mlua::Result<MultiValue> {
    lua.create_string(digest_of(&text_of(&value, budget)?))
        .map(one)
}

/// Applies an operation of the library `bit`, which works on 32 bits with a sign.
fn bits(_: &Lua, (name, a, b): (LuaString, f64, f64)) -> mlua::Result<i32> {
    let [a, b] = [a, b].map(|it| it.round_ties_even().rem_euclid(4_294_967_296.0) as u32);
    Ok(match &*name.as_bytes() {
        b"band" => a & b,
        b"bor" => a | b,
        b"bxor" => a ^ b,
        b"lshift" => a << (b & 31),
        b"rshift" => a >> (b & 31),
        b"arshift" => (a as i32 >> (b & 31)) as u32,
        b"rol" => a.rotate_left(b),
        b"ror" => a.rotate_right(b),
        _ => a.swap_bytes(),
    } as i32)
}

/// Returns the number of items of a table whose keys are 1, 2, …; `None` for any other.
fn array_length(table: &Table) -> Option<usize> {
    let length = table.sequence_values::<Value>().count();
    (table.pairs::<Value, Value>().take(length + 1).count() == length).then_some(length)
}

fn json_encode(lua: &Lua, value: Value, budget: &mut ValueBudget) -> mlua::Result<MultiValue> {
    lua.create_string(to_json(&value, budget)?.to_string())
        .map(one)
}

fn to_json(value: &Value, budget: &mut ValueBudget) -> mlua::Result<Json> {
    let refusal = |what: &str| Error::runtime(format!("Cannot serialise {what}"));
    let text = |value: &Value| {
        let text = argument(value).and_then(|it| String::from_utf8(it.into()).ok());
        text.ok_or_else(|| {
            refusal("a key that is no string or number, or a string that is not UTF-8")
        })
    };
    budget.within(value, |budget| match value {
        Value::Nil | Value::LightUserData(_) => Ok(Json::Null),
        Value::Boolean(flag) => Ok((*flag).into()),
        Value::Integer(number) => Ok((*number).into()),
        Value::Number(number) if number.is_finite() => Ok((*number).into()),
        Value::String(_) => text(value).map(Json::String),
        Value::Table(table) if array_length(table) > Some(0) => table
            .sequence_values()
            .map(|item| to_json(&item?, budget))
            .collect(),
        Value::Table(table) => (table.pairs())
            .map(|pair| {
                let (key, item): (Value, Value) = pair?;
                Ok((
                    budget.within(&key, |_| text(&key))?,
                    to_json(&item, budget)?,
                ))
            })
            .collect(),
        other => Err(refusal(other.type_name())),
    })
}

fn json_decode(lua: &Lua, value: Value, budget: &mut ValueBudget) -> mlua::Result<MultiValue> {
    let text = text_of(&value, budget)?;
    check_decodable(&text)?;
    let json = serde_json::from_slice(&text);
    lua.pack_multi(from_json(lua, json.map_err(Error::runtime)?)?)
}

fn from_json(lua: &Lua, json: Json) -> mlua::Result<Value> {
    match json {
        Json::Null => Ok(Value::NULL),
        Json::Bool(flag) => lua.pack(flag),
        Json::Number(number) => lua.pack(number.as_f64()),
        Json::String(text) => lua.pack(text),
        Json::Array(items) => table_of(
            lua,
            (1..)
                .zip(items)
                .map(|(place, item)| Ok((Value::Integer(place), from_json(lua, item)?))),
        ),
        Json::Object(fields) => table_of(
            lua,
            fields
                .into_iter()
                .map(|(name, item)| Ok((lua.pack(name)?, from_json(lua, item)?))),
        ),
    }
}

fn table_of(
    lua: &Lua,
    pairs: impl Iterator<Item = mlua::Result<(Value, Value)>>,
) -> mlua::Result<Value> {
    let table = lua.create_table()?;
    for pair in pairs {
        let (key, item) = pair?;
        table.raw_set(key, item)?;
    }
    Ok(Value::Table(table))
}

fn pack(lua: &Lua, value: Value, budget: &mut ValueBudget) -> mlua::Result<MultiValue> {
    let mut bytes = Vec::new();
    rmpv::encode::write_value(&mut bytes, &to_packed(&value, budget)?).map_err(Error::runtime)?;
    lua.create_string(bytes).map(one)
}

fn to_packed(value: &Value, budget: &mut ValueBudget) -> mlua::Result<Packed> {
    budget.within(value, |budget| {
        Ok(match value {
            Value::Boolean(flag) => (*flag).into(),
            Value::Integer(number) => (*number).into(),
            Value::Number(number) if f64::from(*number as f32) == *number => {
                (*number as f32).into()
            }
            Value::Number(number) => (*number).into(),
            Value::String(text) => match String::from_utf8(text.as_bytes().to_vec()) {
                Ok(text) => text.into(),
                Err(other) => Packed::Binary(other.into_bytes()),
            },
            Value::Table(table) if array_length(table).is_some() => {
                let items = table
                    .sequence_values()
                    .map(|item| to_packed(&item?, budget));
                Packed::Array(items.collect::<mlua::Result<_>>()?)
            }
            Value::Table(table) => {
                let pairs = table.pairs().map(|pair| {
                    let (key, item): (Value, Value) = pair?;
                    Ok((to_packed(&key, budget)?, to_packed(&item, budget)?))
                });
                Packed::Map(pairs.collect::<mlua::Result<_>>()?)
            }
            _ => Packed::Nil,
        })
    })
}

/// Decodes the value at an offset of a text. Also returns the offset behind it.
fn unpack(
    lua: &Lua,
    meter: &InstructionMeter,
    text: &[u8],
    at: usize,
) -> mlua::Result<(Value, usize)> {
    check_decodable(text)?;
    let mut rest = text.get(at..).unwrap_or_default();
    let packed = rmpv::decode::read_value_with_max_depth(&mut rest, DECODED_DEPTH_MAX);
    let next = text.len() - rest.len();
    meter.charge_call(next.saturating_sub(at))?;
    Ok((from_packed(lua, packed.map_err(Error::runtime)?)?, next))
}

fn from_packed(lua: &Lua, packed: Packed) -> mlua::Result<Value> {
    match packed {
        Packed::Boolean(flag) => lua.pack(flag),
        Packed::String(text) => lua.create_string(text.as_bytes()).map(Value::String),
        Packed::Binary(bytes) => lua.create_string(bytes).map(Value::String),
        Packed::Array(items) => table_of(
            lua,
            (1..)
                .zip(items)
                .map(|(place, item)| Ok((Value::Integer(place), from_packed(lua, item)?))),
        ),
        Packed::Map(pairs) => table_of(
            lua,
            pairs
                .into_iter()
                .map(|(key, item)| Ok((from_packed(lua, key)?, from_packed(lua, item)?))),
        ),
        number => lua.pack(number.as_f64()),
    }
}
