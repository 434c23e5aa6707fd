//! The sentences that say what is wrong with a response of a watch.

use sisyphus::rpc::proto::{etcdserverpb::WatchResponse, mvccpb::Event};
use sisyphus_sim_core::trace::describe_difference;

/// Returns the change of an event: `the deletion of "m02" at revision 15`.
pub(super) fn describe_event(event: &Event) -> String {
    let (key, revision) = place(event);
    let change = if event.r#type == 0 { "put" } else { "deletion" };
    format!(
        "the {change} of \"{}\" at revision {revision}",
        key.escape_ascii()
    )
}

fn place(event: &Event) -> (&[u8], i64) {
    let kv = event.kv.as_ref();
    kv.map_or((&[], 0), |kv| (&kv.key, kv.mod_revision))
}

/// Returns the first fault of a response that differs from the right one.
pub(super) fn describe_fault(found: &WatchResponse, right: &WatchResponse) -> String {
    let pairs = found.events.iter().zip(&right.events);
    let equal = pairs.take_while(|(found, right)| found == right).count();
    let (later, owed) = (&found.events[equal..], &right.events[equal..]);
    let is_among = |events: &[Event], it: &Event| events.iter().any(|of| place(of) == place(it));
    let (event, fault) = match (later.first(), owed.first()) {
        (Some(sent), Some(due)) if place(sent) == place(due) => (due, wrong_content(sent, due)),
        (Some(sent), _) if is_among(&found.events[..equal], sent) => (sent, "is repeated".into()),
        (Some(sent), _) if !is_among(owed, sent) => (sent, "is sent, and is not due".into()),
        (_, Some(due)) if is_among(later, due) => (due, "is overtaken by a later one".into()),
        (_, Some(due)) => (due, "is missing".into()),
        _ if found.compact_revision != right.compact_revision => {
            let revision = found.compact_revision;
            return format!(
                "it is cancelled for a compaction at revision {revision} that removes nothing it needs"
            );
        }
        _ => return describe_difference(found, right),
    };
    format!("{} {fault}", describe_event(event))
}

fn wrong_content(sent: &Event, due: &Event) -> String {
    match (&sent.prev_kv, &due.prev_kv) {
        (None, Some(_)) => "lacks its previous value".to_owned(),
        _ => format!("is wrong, {}", describe_difference(sent, due)),
    }
}

#[cfg(test)]
mod tests {
    use sisyphus::rpc::proto::mvccpb::KeyValue;

    use super::*;

    fn deletion(mod_revision: i64) -> Event {
        let kv = KeyValue {
            key: "m02".into(),
            mod_revision,
            ..KeyValue::default()
        };
        Event {
            r#type: 1,
            kv: Some(kv),
            prev_kv: None,
        }
    }

    fn fault(found: Vec<Event>, right: Vec<Event>) -> String {
        let response = |events| WatchResponse {
            events,
            ..WatchResponse::default()
        };
        describe_fault(&response(found), &response(right))
    }

    #[test]
    fn a_wrong_event_is_named_with_its_fault() {
        let cases: [(&[i64], &[i64], &str); 5] = [
            (&[14, 16], &[14, 15, 16], "is missing"),
            (&[14], &[14, 15], "is missing"),
            (&[15, 15], &[15], "is repeated"),
            (&[15, 16], &[16], "is sent, and is not due"),
            (&[16, 15], &[15, 16], "is overtaken by a later one"),
        ];
        let deletions = |revisions: &[i64]| revisions.iter().copied().map(deletion).collect();
        for (found, right, end) in cases {
            let sentence = format!("the deletion of \"m02\" at revision 15 {end}");
            assert_eq!(fault(deletions(found), deletions(right)), sentence);
        }
        let whole = Event {
            prev_kv: deletion(3).kv,
            ..deletion(15)
        };
        assert!(fault(vec![deletion(15)], vec![whole]).ends_with("15 lacks its previous value"));
    }
}
