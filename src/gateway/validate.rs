//! Validation of request sizes. Every error names the limit.
//!
//! The configured limits apply to the keys and values that a request writes. It may read, compare and delete whatever a store can
//! have, since that may stem from a time with higher limits.

use bytes::Bytes;

use crate::{
    GatewayError, GatewayResult,
    cluster::Reason,
    config::{KEY_BYTES_MAX, Limits},
    machine::{KeyRange, Op, Query, RangeEnd, Txn},
};

/// Default maximum number of conditions, and of operations in each branch, of a transaction, as in etcd.
pub(super) const OPERATIONS_MAX: usize = 128;

/// Maximum size in bytes of a command besides its largest value: keys, small values, lengths.
const COMMAND_OVERHEAD: usize = 1 << 20;

/// Validates the numbers of conditions and operations in a transaction and in its nested ones.
pub(super) fn operation_counts(txn: &Txn, most: usize) -> GatewayResult {
    for (name, count) in [
        ("compare", txn.compares.len()),
        ("success", txn.success.len()),
        ("failure", txn.failure.len()),
    ] {
        at_most(
            &format!("operations in `{name}`"),
            count,
            most,
            "`--max-txn-ops`",
        )?;
    }
    for op in txn.success.iter().chain(&txn.failure) {
        if let Op::Txn(nested) = op {
            operation_counts(nested, most)?;
        }
    }
    Ok(())
}

/// Validates the sizes of the parts of a transaction.
pub(super) fn txn(txn: &Txn, limits: &Limits) -> GatewayResult {
    for compare in &txn.compares {
        bounds(&compare.key, &compare.end)?;
    }
    txn.success
        .iter()
        .chain(&txn.failure)
        .try_for_each(|op| operation(op, limits))
}

/// Validates a query.
pub(super) fn query(query: &Query) -> GatewayResult {
    range(&query.keys)
}

/// Validates the size of an encoded command.
pub(super) fn command(command: &Bytes, limits: &Limits) -> GatewayResult {
    let most = limits.value_bytes_max + COMMAND_OVERHEAD;
    at_most("bytes in the transaction", command.len(), most, VALUE_LIMIT)
}

fn operation(op: &Op, limits: &Limits) -> GatewayResult {
    match op {
        Op::Put {
            key: bytes,
            value: content,
            ..
        } => {
            key(bytes, limits.key_bytes_max)?;
            value(content, limits)
        }
        Op::PutLeased {
            key: bytes,
            value: content,
            ..
        } => {
            key(bytes, limits.key_bytes_max)?;
            content
                .iter()
                .try_for_each(|content| value(content, limits))
        }
        Op::Txn(nested) => txn(nested, limits),
        Op::Delete { keys, .. } => range(keys),
        Op::Range(read) | Op::Select(read, _) => query(read),
    }
}

fn range(keys: &KeyRange) -> GatewayResult {
    bounds(&keys.start, &keys.end)
}

fn bounds(start: &Bytes, end: &RangeEnd) -> GatewayResult {
    // Clients continue a range, or end it, at the successor of a key: that key with a zero byte.
    let bound = |what, bound: &Bytes| {
        let bytes = bound.len() - usize::from(bound.ends_with(&[0]));
        at_most(what, bytes, KEY_BYTES_MAX, KEY_LIMIT)
    };
    match end {
        RangeEnd::Before(end) => {
            bound("bytes in the range's end", end)?;
            bound("bytes in the key", start)
        }
        RangeEnd::Unbounded => bound("bytes in the key", start),
        RangeEnd::Single => key(start, KEY_BYTES_MAX),
    }
}

const KEY_LIMIT: &str = "`limits.key_bytes_max`";
const VALUE_LIMIT: &str = "`limits.value_bytes_max`";

fn key(key: &Bytes, most: usize) -> GatewayResult {
    if key.is_empty() {
        return Err(GatewayError::Invalid("key is not provided".into()));
    }
    at_most("bytes in the key", key.len(), most, KEY_LIMIT)
}

fn value(value: &Bytes, limits: &Limits) -> GatewayResult {
    let most = limits.value_bytes_max;
    at_most("bytes in the value", value.len(), most, VALUE_LIMIT)
}

fn at_most(what: &str, found: usize, most: usize, set_by: &str) -> GatewayResult {
    if found <= most {
        return Ok(());
    }
    let text = format!("{found} {what} exceed the maximum of {most} ({set_by})");
    Err(GatewayError::Invalid(match set_by {
        VALUE_LIMIT => Reason::ValueLimit(text),
        _ => Reason::Other(text),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key_bytes: usize, value_bytes: usize) -> Txn {
        let op = Op::put(vec![b'k'; key_bytes].into(), vec![b'v'; value_bytes].into());
        Txn::of(op)
    }

    #[test]
    fn sizes_are_accepted_up_to_their_limit_and_the_error_names_it() {
        let limits = Limits::default();
        let (key_max, value_max) = (limits.key_bytes_max, limits.value_bytes_max);
        assert_eq!(txn(&put(key_max, value_max), &limits), Ok(()));
        assert_eq!(txn(&put(1, 0), &limits), Ok(()), "values may be empty");
        for (bad, field) in [
            (put(key_max + 1, 0), "limits.key_bytes_max"),
            (put(1, value_max + 1), "limits.value_bytes_max"),
            (put(0, 1), "key is not provided"),
        ] {
            let error = txn(&bad, &limits).unwrap_err().to_string();
            assert!(error.contains(field), "{error}");
        }
    }

    #[test]
    fn a_range_may_begin_and_end_right_after_the_longest_key() {
        let longest = vec![b'k'; KEY_BYTES_MAX];
        let after = |last: &[u8]| Bytes::from([&longest, last].concat());
        for (bound, is_valid) in [
            (after(b"\0"), true),
            (after(b"k"), false),
            (after(b"\0\0"), false),
        ] {
            assert_eq!(bounds(&bound, &RangeEnd::Unbounded).is_ok(), is_valid);
            assert_eq!(
                bounds(&"a".into(), &RangeEnd::Before(bound.clone())).is_ok(),
                is_valid
            );
            assert!(bounds(&bound, &RangeEnd::Single).is_err());
        }
    }

    #[test]
    fn too_many_operations_are_rejected() {
        let op = put(1, 1).success.remove(0);
        let many = Txn {
            success: vec![op; OPERATIONS_MAX + 1],
            ..Txn::default()
        };
        assert!(operation_counts(&many, OPERATIONS_MAX).is_err());
        assert_eq!(operation_counts(&many, OPERATIONS_MAX + 1), Ok(()));
    }
}
