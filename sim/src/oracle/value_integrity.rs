//! VAL, value integrity: no client reads a value that was never written. This is what remains of
//! linearizability (Herlihy and Wing 1990) when faults exceed the fault budget: the cluster may lose
//! acknowledged writes and may refuse to answer, but it must not return damaged data.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use sisyphus_checker::history::{Call, Event, EventKind, Outcome};

use sisyphus_sim_core::oracle::{OracleResult, Violation};

/// Checks that each value that was read had been sent by a client, for that key, before the reply.
pub(super) fn check_values(events: &[Event]) -> OracleResult {
    let mut written: BTreeSet<(Bytes, Bytes)> = BTreeSet::new();
    let mut keys = BTreeMap::new();
    for event in events {
        match &event.kind {
            EventKind::Invoke(call) => {
                if let Call::Put { key, value }
                | Call::CompareAndSet {
                    key, new: value, ..
                } = call
                {
                    written.insert((key.clone(), value.clone()));
                }
                keys.insert(event.op, call.key().clone());
            }
            EventKind::Ok(Outcome::Get {
                seen: Some(seen), ..
            }) => {
                let key = keys.get(&event.op).cloned().unwrap_or_default();
                let read = (key, seen.value.clone());
                if !written.contains(&read) {
                    let what = format!(
                        "\"{}\" was read as \"{}\", which no client had written",
                        read.0.escape_ascii(),
                        read.1.escape_ascii()
                    );
                    return Err(Violation::new("VAL", what));
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Checks that no read returns a value which an acknowledged put had replaced before, if that put began after `since_us`. So the
/// history that has lost after a rollback at that time is never served.
pub(super) fn check_reads_since(events: &[Event], since_us: u64) -> OracleResult {
    let mut calls = BTreeMap::<_, (&Call, usize, Option<usize>)>::new();
    // The places in `events` at which each value was acknowledged, and at which the latest acknowledged put of each key began.
    let mut acknowledged = BTreeMap::new();
    let mut replaced = BTreeMap::<&Bytes, usize>::new();
    for (place, event) in events.iter().enumerate() {
        match (&event.kind, calls.get(&event.op).copied()) {
            (EventKind::Invoke(call), _) => {
                calls.insert(event.op, (call, place, replaced.get(call.key()).copied()));
            }
            (EventKind::Ok(_), Some((Call::Put { key, value }, began, _))) => {
                acknowledged.insert((key, value), place);
                if events[began].time_us > since_us {
                    replaced.insert(key, began);
                }
            }
            (
                EventKind::Ok(Outcome::Get {
                    seen: Some(seen), ..
                }),
                Some((call, _, Some(floor))),
            ) if acknowledged
                .get(&(call.key(), &seen.value))
                .is_some_and(|place| *place < floor) =>
            {
                let what = format!(
                    "after a rollback, key \"{}\" is read as \"{}\", which a later put had replaced",
                    call.key().escape_ascii(),
                    seen.value.escape_ascii()
                );
                return Err(Violation::new("LINE", what));
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use sisyphus_checker::history::{Recorder, Seen};

    use super::*;

    #[test]
    fn a_value_that_was_never_written_to_its_key_is_a_violation() {
        for (key, value, is_well) in [("k", "v", true), ("k", "w", false), ("l", "v", false)] {
            let recorder = Recorder::in_memory();
            let put = Call::Put {
                key: Bytes::from("k"),
                value: Bytes::from("v"),
            };
            let op = recorder.invoke(1, 0, put);
            recorder.unknown(1, op, 1, "no answer");
            let op = recorder.invoke(2, 2, Call::Get { key: key.into() });
            let seen = Some(Seen {
                value: value.into(),
                mod_revision: Some(2),
            });
            recorder.ok(
                2,
                op,
                3,
                Outcome::Get {
                    seen,
                    revision: Some(2),
                },
            );
            assert_eq!(
                check_values(&recorder.events()).is_ok(),
                is_well,
                "{key}={value}"
            );
        }
    }

    #[test]
    fn a_replaced_value_may_be_read_only_if_its_successor_is_from_before_the_rollback() {
        let recorder = Recorder::in_memory();
        let (key, revision) = (Bytes::from("k"), None);
        for (time_us, value) in [(1, "old"), (5, "new")] {
            let op = recorder.invoke(
                1,
                time_us,
                Call::Put {
                    key: key.clone(),
                    value: value.into(),
                },
            );
            recorder.ok(1, op, time_us + 1, Outcome::Put { revision });
        }
        let op = recorder.invoke(2, 7, Call::Get { key });
        let seen = Some(Seen {
            value: "old".into(),
            mod_revision: None,
        });
        recorder.ok(2, op, 8, Outcome::Get { seen, revision });
        assert!(check_reads_since(&recorder.events(), 4).is_err());
        assert_eq!(check_reads_since(&recorder.events(), 6), Ok(()));
    }
}
