//! YAML as etcd reads it, at a bounded cost.
//!
//! Only the first document counts, of a repeated key the last value, and tags have no effect. The library's own tree refuses
//! the first two, and copies the target of each alias without a bound.

use std::{cell::Cell, fmt};

use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, IgnoredAny, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};
use serde_norway::{Mapping, Value};

/// The most opening brackets. The time of the parser is the product of their depth and the length of the text.
const BRACKETS_MAX: usize = 1_000;

/// The largest size of a document with its aliases expanded, in bytes.
const EXPANDED_BYTES_MAX: usize = 4 << 20;

/// Parses the first document of a text, and applies its merge keys. Errors: the problem in words.
pub(super) fn parse(text: &str) -> Result<Value, String> {
    if text.matches(['[', '{']).count() > BRACKETS_MAX {
        return Err(format!("it has more than {BRACKETS_MAX} brackets"));
    }
    let Some(first) = serde_norway::Deserializer::from_str(text).next() else {
        return Ok(Value::Null);
    };
    let left = Cell::new(EXPANDED_BYTES_MAX);
    let document = BoundedValue(&left).deserialize(first);
    let merged = document.and_then(|mut document| document.apply_merge().map(|()| document));
    merged.map_err(|error| error.to_string())
}

/// The reader of a value, with the bytes that the document may still take.
#[derive(Clone, Copy)]
struct BoundedValue<'a>(&'a Cell<usize>);

impl BoundedValue<'_> {
    fn charge<E: Error>(self, bytes: usize) -> Result<(), E> {
        let left = self.0.get().checked_sub(bytes).ok_or_else(|| {
            let most = EXPANDED_BYTES_MAX >> 20;
            E::custom(format!("its values and aliases take more than {most} MiB"))
        })?;
        self.0.set(left);
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for BoundedValue<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        self.charge(size_of::<Value>())?;
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for BoundedValue<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a text, a number of up to 64 bits, a list or keys")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        self.charge(value.len())?;
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut sequence = Vec::new();
        while let Some(item) = items.next_element_seed(self)? {
            sequence.push(item);
        }
        Ok(Value::Sequence(sequence))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut mapping = Mapping::new();
        while let Some((key, value)) = entries.next_entry_seed(self, self)? {
            mapping.insert(key, value);
        }
        Ok(Value::Mapping(mapping))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<Value, A::Error> {
        let (IgnoredAny, value) = tagged.variant()?;
        value.newtype_variant_seed(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forms_that_etcd_accepts_are_read() {
        for text in [
            "name: a\nname: b\n",
            "---\nname: b\n---\n",
            "name: b\n---\nname: c\n",
            "name: b\n...\n",
            "name: !host b\n",
            "name: !!str b\n",
            "base: &base {name: b}\n<<: *base\n",
            "base: &base {name: a}\nname: b\n<<: *base\n",
            r#"{"name": "a", "name": "b"}"#,
        ] {
            assert_eq!(parse(text).unwrap()["name"], "b", "{text}");
        }
        for text in ["", "# nothing\n", "---\n"] {
            assert_eq!(parse(text), Ok(Value::Null), "{text}");
        }
    }

    #[test]
    fn what_grows_without_a_bound_is_refused() {
        let aliases = |target: String| format!("a: &a {target}\nb: [{}]", "*a,".repeat(20_000));
        for (text, problem) in [
            (aliases(format!("[{}]", "x,".repeat(20_000))), "4 MiB"),
            (aliases("x".repeat(20_000)), "4 MiB"),
            ("[".repeat(500_000), "1000 brackets"),
            ("- ".repeat(100_000), "recursion limit"),
            ("a: &a [*a]".to_owned(), "recursion limit"),
        ] {
            let error = parse(&text).unwrap_err();
            assert!(error.contains(problem), "{error}");
        }
    }
}
