//! VAL, value integrity: no client reads a value that was never written. This is what remains of
//! linearizability (Herlihy and Wing 1990) when faults exceed the fault budget: the cluster may lose
//! acknowledged writes and may refuse to answer, but it must not return damaged data.

use std::collections::BTreeSet;

use bytes::Bytes;
use sisyphus_checker::history::{Call, Event, EventKind, Outcome};

use sisyphus_sim_core::oracle::{OracleResult, Violation};

/// Checks that each value that was read had been sent by a client, for that key, before the reply.
pub(super) fn check_values(events: &[Event]) -> OracleResult {
    let mut written: BTreeSet<(Bytes, Bytes)> = BTreeSet::new();
    let mut keys = std::collections::BTreeMap::new();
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
}
