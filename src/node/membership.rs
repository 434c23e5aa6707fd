//! The membership in a replica's log.

use crate::{
    cluster::{Members, Roster},
    machine::{Machine, members_of_command},
    raft::{Entry, Membership, Payload, Restored},
    types::LogPosition,
};

/// Returns the last list of members in `entries` with the position of its entry, or `None` if no entry contains
/// one. A node connects to these members before the entry is applied: one of them may lead, and be the only one
/// that can report what is committed. Raft uses the last membership in the log in the same way (thesis §4.1).
pub(crate) fn last_members(entries: &[Entry]) -> Option<(LogPosition, Members)> {
    entries.iter().rev().find_map(|entry| {
        let list = match &entry.payload {
            Payload::Command { data, .. } => members_of_command(data)?,
            Payload::Membership(new) if !new.context.is_empty() => {
                Members::decode(new.context.clone())
            }
            Payload::Membership(_) | Payload::Noop => return None,
        };
        // An invalid list is reported when it is applied.
        Some((entry.at, list.ok()?))
    })
}

/// Returns the last membership in a log.
pub(crate) fn last_membership(log: &Restored) -> &Membership {
    let mut entries = log.entries.iter().rev();
    let newest = entries.find_map(|entry| entry.payload.membership());
    newest.unwrap_or(&log.base.membership)
}

/// Returns the membership that `machine` has applied. The entry at `since` was the last to change it.
pub(crate) fn applied_roster(machine: &Machine, since: LogPosition) -> Roster {
    Roster {
        since,
        membership: machine.membership().of_full_members(),
        members: machine.members().clone(),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{
        machine::{Command, Request},
        raft::Membership,
    };

    fn list(name: &str) -> Members {
        let mut members = Members::default();
        let peer = format!("{name}:1").parse().unwrap();
        members.add(name, peer).unwrap();
        members
    }

    #[test]
    fn the_last_list_is_found_in_commands_and_membership_entries() {
        let change = |context| Payload::of_membership(Membership::default(), context);
        let payloads = [
            change(list("a").encode()),
            Payload::of_command(1, Command::anonymous(Request::Members(list("b"))).encode()),
            Payload::of_command(1, Bytes::from_static(b"\x01")),
            change(Bytes::new()),
            Payload::Noop,
        ];
        let at = |index| LogPosition { term: 1, index };
        let entries: Vec<Entry> = (1..)
            .zip(payloads)
            .map(|(index, payload)| Entry {
                at: at(index),
                payload,
            })
            .collect();
        assert_eq!(last_members(&entries), Some((at(2), list("b"))));
        assert_eq!(last_members(&entries[..1]), Some((at(1), list("a"))));
        assert_eq!(last_members(&entries[2..]), None);
    }
}
