//! The ranges of the numbers in a plan of any kind. They follow from the names of the fields, so they cover new fields too.

use std::ops::RangeInclusive;

use serde::Serialize;
use serde_json::{Map, Value};

/// The units of times and sizes in the names of fields.
const UNITS: [&str; 3] = ["ms", "us", "bytes"];

/// The largest time or size. Sums and changes of unit then cannot overflow.
const QUANTITY_MAX: u64 = 1 << 40;

/// The values that fields with one name may have.
pub type FieldRange = (&'static str, RangeInclusive<u64>);

/// Checks that no share exceeds the whole, no `_min` its `_max`, and no number the range of its name. Errors: the field and its
/// range.
pub fn check_ranges(plan: &impl Serialize, ranges: &[FieldRange]) -> Result<(), String> {
    let plan = serde_json::to_value(plan).expect("a plan is plain data");
    check("", &plan, None, ranges)
}

fn check(
    path: &str,
    value: &Value,
    range: Option<&RangeInclusive<u64>>,
    ranges: &[FieldRange],
) -> Result<(), String> {
    match (value, value.as_u64().zip(range)) {
        (Value::Object(fields), _) => fields.iter().try_for_each(|(name, value)| {
            let range = range_of(name, fields, ranges);
            check(&format!("{path}.{name}"), value, range.as_ref(), ranges)
        }),
        (Value::Array(items), _) => (items.iter().enumerate())
            .try_for_each(|(place, item)| check(&format!("{path}[{place}]"), item, range, ranges)),
        (_, Some((number, range))) if !range.contains(&number) => Err(format!(
            "`{}` is {number}: it must be {} to {}",
            path.trim_start_matches('.'),
            range.start(),
            range.end()
        )),
        _ => Ok(()),
    }
}

/// Returns the range of one of these fields.
fn range_of(
    name: &str,
    fields: &Map<String, Value>,
    ranges: &[FieldRange],
) -> Option<RangeInclusive<u64>> {
    if let Some((_, range)) = ranges.iter().find(|(named, _)| *named == name) {
        return Some(range.clone());
    }
    let has_unit = name.split('_').any(|word| UNITS.contains(&word));
    match name.rsplit_once('_').unwrap_or_default() {
        ("drift", _) => None,
        (_, "ppm") => Some(0..=1_000_000),
        (_, "percent") => Some(0..=100),
        (stem, "min") => Some(0..=fields.get(&format!("{stem}_max"))?.as_u64()?),
        _ if has_unit => Some(0..=QUANTITY_MAX),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_number_outside_its_range_is_named_with_its_path() {
        let error = |plan: Value| check_ranges(&plan, &[("nodes", 1..=3)]).err();
        let valid = json!({ "nodes": [1, 3], "loss_ppm": 1_000_000, "drift_ppm": 2_000_000, "us_min": 5, "us_max": 5 });
        assert_eq!(error(valid), None);
        for (plan, expected) in [
            (
                json!({ "faults": [{ "nodes": [1, 0] }] }),
                "`faults[0].nodes[1]` is 0: it must be 1 to 3",
            ),
            (
                json!({ "link": { "us_min": 6, "us_max": 5 } }),
                "`link.us_min` is 6: it must be 0 to 5",
            ),
            (
                json!({ "until": { "ms": u64::MAX } }),
                "`until.ms` is 18446744073709551615: it must be 0 to 1099511627776",
            ),
            (
                json!({ "loss_ppm": 1_000_001 }),
                "`loss_ppm` is 1000001: it must be 0 to 1000000",
            ),
        ] {
            assert_eq!(error(plan).as_deref(), Some(expected));
        }
    }
}
