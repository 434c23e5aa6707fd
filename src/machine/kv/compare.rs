//! The conditions of transactions.

use crate::{Compare, KeyValue, Relation, Target};

/// Evaluates a comparison against the stored key.
pub(crate) fn holds(compare: &Compare, kv: Option<&KeyValue>) -> bool {
    let number = |of: fn(&KeyValue) -> u64| kv.map_or(0, of);
    let order = match &compare.target {
        Target::Version(version) => number(|kv| kv.version).cmp(version),
        Target::CreateRevision(revision) => number(|kv| kv.create_revision).cmp(revision),
        Target::ModRevision(revision) => number(|kv| kv.mod_revision).cmp(revision),
        Target::Lease(id) => kv.map_or(0, |kv| kv.lease).cmp(id),
        Target::Value(value) => match kv {
            Some(kv) => kv.value.cmp(value),
            None => return false,
        },
    };
    match compare.relation {
        Relation::Equal => order.is_eq(),
        Relation::Greater => order.is_gt(),
        Relation::Less => order.is_lt(),
        Relation::NotEqual => order.is_ne(),
    }
}
