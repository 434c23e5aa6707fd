//! Commands, queries and responses as text.

use bytes::Bytes;
use sisyphus::{
    machine::{
        Command, Compare, Expiry, KeyRange, KeyValue, Op, OpResult, Page, RangeEnd, Relation,
        Reply, Request, Target, Txn,
    },
    types::{RequestId, Revision},
};

/// The maximum number of bytes shown of a key or value.
const BYTES_SHOWN_MAX: usize = 24;

/// The short name of a request: the last digits of its session id, and its number within the session.
pub fn request_name(request: RequestId) -> String {
    let RequestId { client, sequence } = request;
    format!("{:04x}#{sequence}", client & 0xffff)
}

/// Describes the effect of a log entry. Also returns the name of its request, if it has one.
pub(super) fn describe_entry(data: &Bytes) -> (String, Option<String>) {
    if data.is_empty() {
        return ("no-op entry".to_owned(), None);
    }
    match Command::decode(data.clone()) {
        Ok(command) => (
            describe_request(&command.request),
            command.id.map(request_name),
        ),
        Err(_) => (format!("{} bytes", data.len()), None),
    }
}

/// Returns the revision before which an entry compacts the history; `None` for any other entry.
pub(super) fn compaction_in(data: &Bytes) -> Option<Revision> {
    match Command::decode(data.clone()).ok()?.request {
        Request::Compact(revision) => Some(revision),
        _ => None,
    }
}

/// Describes a request.
fn describe_request(request: &Request) -> String {
    match request {
        Request::Txn(txn) => describe_txn(txn),
        Request::Sequence(txn) => format!("step by step: {}", describe_txn(txn)),
        Request::EnableDeadlines => "enable deadlines".to_owned(),
        Request::Members(members) => format!("list {} members", members.len()),
        Request::Compact(revision) => format!("compact before revision {revision}"),
        Request::ClusterVersion(version) => format!("raise the cluster version to {version}"),
        Request::LeaseGrant { id, ttl_s } => format!("grant lease {id} for {ttl_s} s"),
        Request::LeaseRevoke(id) => format!("end lease {id}"),
        Request::LeaseCheckpoint(leases) => {
            format!("record the remaining time of {} leases", leases.len())
        }
        Request::Auth(change) => format!("users: {change}"),
        Request::Unseal(revision) => format!("begin at revision {revision}"),
        Request::Alarm { member, is_active } | Request::CorruptionAlarm { member, is_active } => {
            format!("set the alarm of {member} to {is_active}")
        }
        Request::Test(number) => format!("test request {number}"),
    }
}

/// Describes a transaction: its operations and conditions. The operations of the failure branch are omitted, because
/// the workload only reads there.
pub fn describe_txn(txn: &Txn) -> String {
    let operations = joined(txn.success.iter().map(describe_op), ", ");
    match txn.compares.is_empty() {
        true => operations,
        false => format!(
            "{operations} if {}",
            joined(txn.compares.iter().map(describe_compare), " and ")
        ),
    }
}

/// Describes a condition: `no k1` for a missing key, `k1 at 12` for a key last modified at revision 12, and so on.
fn describe_compare(compare: &Compare) -> String {
    let key = shown(&compare.key);
    let sign = match compare.relation {
        Relation::Equal => "=",
        Relation::Greater => ">",
        Relation::Less => "<",
        Relation::NotEqual => "≠",
    };
    match (&compare.target, compare.relation) {
        (Target::CreateRevision(0) | Target::ModRevision(0), Relation::Equal) => {
            format!("no {key}")
        }
        (Target::ModRevision(revision), Relation::Equal) => format!("{key} at {revision}"),
        (Target::ModRevision(revision), _) => format!("{key} mod revision {sign} {revision}"),
        (Target::CreateRevision(revision), _) => format!("{key} create revision {sign} {revision}"),
        (Target::Version(version), _) => format!("{key} version {sign} {version}"),
        (Target::Value(value), _) => format!("{key} {sign} {}", shown(value)),
        (Target::Lease(id), _) => format!("{key} lease {sign} {id}"),
    }
}

/// Describes one operation of a transaction.
fn describe_op(op: &Op) -> String {
    match op {
        Op::Put { key, value, .. } => format!("put {} = {}", shown(key), shown(value)),
        Op::PutLeased {
            key, value, lease, ..
        } => {
            let value = value.as_ref().map(shown).unwrap_or_default();
            let lease = describe_lease(lease.unwrap_or_default());
            format!("put {} = {value} with {lease}", shown(key))
        }
        Op::Txn(txn) => format!("({})", describe_txn(txn)),
        Op::Delete { keys, .. } => format!("delete {}", describe_keys(keys)),
        Op::Range(query) | Op::Select(query, _) => format!("read {}", describe_keys(&query.keys)),
    }
}

/// Describes the lease of a key, or the deadline that is stored in its place.
fn describe_lease(lease: i64) -> String {
    match Expiry::of(lease) {
        Some(Expiry::At(ms)) => format!("a deadline at {ms} ms"),
        Some(Expiry::After(ms)) => format!("a lifetime of {ms} ms"),
        None => format!("lease {lease}"),
    }
}

/// Describes a key range: `a`, `a..b` without `b`, or `a..` without an end.
pub fn describe_keys(keys: &KeyRange) -> String {
    let start = shown(&keys.start);
    match &keys.end {
        RangeEnd::Single => start,
        RangeEnd::Before(end) => format!("{start}..{}", shown(end)),
        RangeEnd::Unbounded => format!("{start}.."),
    }
}

/// Describes a page of results: the keys with their values, or their number.
pub fn describe_page(page: &Page) -> String {
    let pairs = page
        .kvs
        .iter()
        .map(|kv| format!("{}={}", shown(&kv.key), shown(&kv.value)));
    let more = if page.more { " …" } else { "" };
    match page.kvs.is_empty() && page.count > 0 {
        true => format!("{} keys", page.count),
        false => format!("[{}{more}]", joined(pairs, " ")),
    }
}

/// Describes a key with its value, revisions and version.
pub fn describe_kv(kv: &KeyValue) -> String {
    let KeyValue {
        key,
        create_revision,
        mod_revision,
        version,
        lease: _,
        value,
    } = kv;
    let (key, value) = (shown(key), shown(value));
    format!(
        "{key} = {value} written at revision {mod_revision} (version {version}, first at {create_revision})"
    )
}

/// Describes the result of a transaction.
pub fn describe_reply(reply: &Reply) -> String {
    let Reply {
        revision,
        succeeded,
        results,
    } = reply;
    let results = results.iter().filter_map(describe_result);
    let results = results.map(|result| format!(", {result}"));
    let head = if *succeeded {
        "done"
    } else {
        "condition not met"
    };
    format!("{head}{} at revision {revision}", joined(results, ""))
}

/// Describes the result of one operation. `None` for a put without a previous value.
fn describe_result(result: &OpResult) -> Option<String> {
    match result {
        OpResult::Put(previous) => previous
            .as_ref()
            .map(|kv| format!("previous value {}", describe_kv(kv))),
        OpResult::Delete { deleted, .. } => Some(format!("{deleted} deleted")),
        OpResult::Range(page) => Some(describe_page(page)),
        OpResult::Txn { results, .. } => {
            Some(joined(results.iter().filter_map(describe_result), ", "))
        }
    }
}

fn joined(parts: impl Iterator<Item = String>, between: &str) -> String {
    parts.collect::<Vec<_>>().join(between)
}

/// Bytes as text, without padding and shortened.
fn shown(bytes: &Bytes) -> String {
    let text = bytes.escape_ascii().to_string();
    let short = text.trim_end_matches('.');
    match short.char_indices().nth(BYTES_SHOWN_MAX) {
        Some((end, _)) => format!("{}…", &short[..end]),
        None => short.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &'static str, value: &'static str) -> Op {
        let (key, value) = (key.into(), value.into());
        let want_previous = false;
        Op::Put {
            key,
            value,
            want_previous,
        }
    }

    #[test]
    fn commands_are_described_by_their_effect() {
        let txn = Txn {
            success: vec![put("k", "1.7.......")],
            ..Txn::default()
        };
        let request = Some(RequestId {
            client: 0xabcd_1234,
            sequence: 9,
        });
        let command = Command {
            id: request,
            ..Command::anonymous(Request::Txn(txn))
        };
        let (text, name) = describe_entry(&command.encode());
        assert_eq!(text, "put k = 1.7");
        assert_eq!(name.as_deref(), Some("1234#9"));
        assert_eq!(describe_entry(&Bytes::from_static(b"\xff")).0, "1 bytes");
    }

    #[test]
    fn a_lease_is_spelled_as_in_the_messages_of_the_api() {
        let grant = Request::LeaseGrant { id: 255, ttl_s: 2 };
        assert_eq!(describe_request(&grant), "grant lease 255 for 2 s");
        assert_eq!(
            describe_request(&Request::LeaseRevoke(255)),
            "end lease 255"
        );
    }

    #[test]
    fn conditions_and_results_are_short() {
        let compare = |target| Compare::of("a".into(), Relation::Equal, target);
        let txn = Txn {
            compares: vec![
                compare(Target::ModRevision(7)),
                compare(Target::CreateRevision(0)),
            ],
            success: vec![put("a", "1"), put("b", "2")],
            failure: Vec::new(),
        };
        assert_eq!(
            describe_txn(&txn),
            "put a = 1, put b = 2 if a at 7 and no a"
        );
        let kv = KeyValue {
            key: "a".into(),
            create_revision: 2,
            mod_revision: 7,
            version: 3,
            lease: 0,
            value: "1..".into(),
        };
        let page = Page {
            kvs: vec![kv],
            more: true,
            count: 2,
        };
        let reply = Reply {
            revision: 8,
            succeeded: false,
            results: vec![OpResult::Range(page)],
        };
        assert_eq!(
            describe_reply(&reply),
            "condition not met, [a=1 …] at revision 8"
        );
    }
}
