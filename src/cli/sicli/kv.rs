//! `sicli put`, `get`, `delete` and `scan`.

use bytes::Bytes;
use serde_json::{Value, json};
use sisyphus_input::count_of;

use super::{
    CommandError, CommandResult, NO,
    args::{CompactArgs, DeleteArgs, GetArgs, KeptRevision, PutArgs, ScanArgs, bytes},
    input, lease,
    output::{Output, format_bytes, json_bytes},
    requests::transaction_of,
};
use crate::{
    client::{Client, ClientError, ScanRequest},
    proto::{
        etcdserverpb::{DeleteRangeRequest, request_op::Request, response_op::Response},
        mvccpb::KeyValue,
    },
    types::{key_after, prefix_end},
};

/// Number of keys that a scan requests at a time.
const PAGE_KEYS: u64 = 1_000;

/// Maximum size of a value read from standard input; larger than any server accepts.
const INPUT_BYTES_MAX: u64 = 256 << 20;

pub(super) async fn put(mut client: Client, args: PutArgs, output: &Output) -> CommandResult {
    let value = match args.value {
        Some(value) => bytes(value),
        None => input::bytes(INPUT_BYTES_MAX)?.into(),
    };
    let granted = match args.ttl {
        Some(seconds) => Some(client.grant_lease(seconds, 0).await?),
        None => None,
    };
    let lease = granted.map(|(id, _)| id).or(args.lease).unwrap_or(0);
    let stored = client.put_leased(bytes(args.key), value, lease).await;
    if granted.is_some() && matches!(stored, Err(ClientError::Refused { .. })) {
        // Otherwise it ends by itself.
        let _ = client.revoke_lease(lease).await;
    }
    let revision = stored?.revision;
    let mut text = format!("stored at revision {revision}");
    let mut value = json!({ "revision": revision });
    if let Some((id, seconds)) = granted {
        let name = lease::name(id);
        text += &format!(
            " for {}, with the lease {name}",
            count_of(seconds, "second")
        );
        value = json!({ "revision": revision, "lease": name, "seconds": seconds });
    }
    output.success(&text, &value)
}

pub(super) async fn compact(
    mut client: Client,
    args: &CompactArgs,
    output: &Output,
) -> CommandResult {
    let revision = match args.revision {
        KeptRevision::Number(revision) => revision,
        // Any read returns the revision of the store.
        KeptRevision::Latest => client.get("compact".into(), false).await?.revision,
    };
    client.compact(revision, args.physical).await?;
    let text = format!("compacted revision {revision}");
    output.success(&text, &json!({ "compacted": revision }))
}

pub(super) async fn get(mut client: Client, args: GetArgs, output: &Output) -> CommandResult {
    let key = bytes(args.key);
    let mut scan = ScanRequest {
        start: key.clone(),
        revision: args.revision.unwrap_or(0),
        min_revision: args.min_revision.unwrap_or(0),
        stale: args.stale,
        skip_count: true,
        ..ScanRequest::default()
    };
    if args.prefix {
        (scan.start, scan.end) = prefix_range(key.clone());
        return match write_pages(client, scan, u64::MAX, output).await? {
            0 => Err(prefix_not_found(&key)),
            _ => Ok(0),
        };
    }
    let mut got = client.scan(&scan).await?;
    let Some(kv) = got.kvs.pop() else {
        output.negative(&json!({ "found": false, "revision": got.revision }))?;
        return Err(key_not_found(&key));
    };
    let mut value = json_kv(&kv);
    value["found"] = true.into();
    value["revision"] = got.revision.into();
    output.value(&kv.value, &value)?;
    Ok(0)
}

pub(super) async fn delete(mut client: Client, args: DeleteArgs, output: &Output) -> CommandResult {
    let key = bytes(args.key);
    if args.prefix {
        return delete_prefix(client, key, output).await;
    }
    let deleted = client.delete(key.clone()).await?;
    let value = json!({ "deleted": deleted.deleted, "revision": deleted.revision });
    if deleted.deleted == 0 {
        output.negative(&value)?;
        return Err(key_not_found(&key));
    }
    let text = format!("deleted at revision {}", deleted.revision);
    output.success(&text, &value)
}

async fn delete_prefix(mut client: Client, prefix: Bytes, output: &Output) -> CommandResult {
    // An unset variable of a script must not empty the store.
    if prefix.is_empty() {
        return Err(CommandError::usage(
            "the prefix is empty; to delete all keys, use `del \"\" --prefix` in `sicli txn`",
        ));
    }
    let (key, range_end) = prefix_range(prefix.clone());
    let delete = Request::RequestDeleteRange(DeleteRangeRequest {
        key,
        range_end,
        prev_kv: false,
    });
    let mut response = client.txn(transaction_of([delete])).await?;
    let Some(Response::ResponseDeleteRange(delete)) =
        response.responses.pop().and_then(|op| op.response)
    else {
        return Err(CommandError::unknown(
            "the response has no result of the deletion",
        ));
    };
    let (deleted, revision) = (
        delete.deleted,
        response.header.map_or(0, |header| header.revision),
    );
    let value = json!({ "deleted": deleted, "revision": revision });
    if deleted == 0 {
        output.negative(&value)?;
        return Err(prefix_not_found(&prefix));
    }
    output.success(&format!("deleted {deleted} at revision {revision}"), &value)
}

pub(super) fn prefix_not_found(prefix: &[u8]) -> CommandError {
    CommandError::new(
        NO,
        format!("no key has the prefix {}", format_bytes(prefix)),
    )
}

fn key_not_found(key: &[u8]) -> CommandError {
    CommandError::new(NO, format!("key not found: {}", format_bytes(key)))
}

pub(super) async fn scan(client: Client, args: ScanArgs, output: &Output) -> CommandResult {
    let (start, end) = bounds(&args);
    let scan = ScanRequest {
        start,
        end,
        revision: args.revision.unwrap_or(0),
        keys_only: args.keys_only,
        stale: args.stale,
        ..ScanRequest::default()
    };
    write_pages(client, scan, args.limit.unwrap_or(u64::MAX), output).await?;
    Ok(0)
}

/// Prints up to `limit` keys of a range. Returns their number.
async fn write_pages(
    mut client: Client,
    scan: ScanRequest,
    limit: u64,
    output: &Output,
) -> Result<u64, CommandError> {
    let keys_only = scan.keys_only;
    let mut pages = ScanPages::new(scan, limit);
    while let Some(kvs) = pages.next(&mut client).await? {
        for kv in &kvs {
            write_row(kv, keys_only, output)?;
        }
    }
    Ok(pages.count)
}

/// The keys of a range, page by page.
pub(super) struct ScanPages {
    /// The request for the next page.
    scan: ScanRequest,
    limit: u64,
    is_complete: bool,
    /// The number of keys so far.
    pub count: u64,
}

impl ScanPages {
    /// Begins to read up to `limit` keys. The server does not count those that follow a page.
    pub fn new(mut scan: ScanRequest, limit: u64) -> ScanPages {
        scan.skip_count = true;
        ScanPages {
            scan,
            limit,
            is_complete: false,
            count: 0,
        }
    }

    /// Returns the revision at which the pages are read, once there is one; 0 for a stale scan.
    pub fn revision(&self) -> u64 {
        self.scan.revision
    }

    /// Returns the next page; `None` after the last one.
    pub async fn next(
        &mut self,
        client: &mut Client,
    ) -> Result<Option<Vec<KeyValue>>, ClientError> {
        if self.is_complete {
            return Ok(None);
        }
        let scan = &mut self.scan;
        scan.limit = (self.limit - self.count).min(PAGE_KEYS);
        let page = client.scan(scan).await?;
        self.count += page.kvs.len() as u64;
        // All pages are read at the revision of the first. A stale scan names none, because it may continue on a node that has
        // not reached that revision yet.
        if scan.revision == 0 && !scan.stale && scan.min_revision == 0 {
            scan.revision = page.revision;
        }
        let has_more = page.more && self.count < self.limit;
        match page.kvs.last().filter(|_| has_more) {
            Some(last) => scan.start = key_after(&last.key).into(),
            None => self.is_complete = true,
        }
        Ok(Some(page.kvs))
    }
}

fn write_row(kv: &KeyValue, keys_only: bool, output: &Output) -> std::io::Result<()> {
    let text = match keys_only {
        true => format_bytes(&kv.key),
        false => format!("{}\t{}", format_bytes(&kv.key), format_bytes(&kv.value)),
    };
    let mut value = json_kv(kv);
    if keys_only && let Some(fields) = value.as_object_mut() {
        fields.remove("value");
    }
    output.answer(&text, &value)
}

pub(super) fn json_kv(kv: &KeyValue) -> Value {
    let mut value = json!({
        "key": json_bytes(&kv.key),
        "value": json_bytes(&kv.value),
        "create_revision": kv.create_revision,
        "mod_revision": kv.mod_revision,
        "version": kv.version,
    });
    if kv.lease != 0 {
        value["lease"] = lease::name(kv.lease).into();
    }
    value
}

/// The start and end of the requested range, as etcd encodes them. A single zero byte is the smallest
/// possible key; as the end it means "no upper bound".
fn bounds(args: &ScanArgs) -> (Bytes, Bytes) {
    let all = Bytes::from_static(b"\0");
    let or_all = |key: Bytes| if key.is_empty() { all.clone() } else { key };
    match &args.prefix {
        Some(prefix) => prefix_range(bytes(prefix.clone())),
        None => {
            let [from, to] = [&args.from, &args.to]
                .map(|key| or_all(key.clone().map(bytes).unwrap_or_default()));
            (from, to)
        }
    }
}

/// The start and end of the keys with a prefix, encoded in the same way.
pub(super) fn prefix_range(prefix: Bytes) -> (Bytes, Bytes) {
    let all = Bytes::from_static(b"\0");
    let end = prefix_end(&prefix).map_or_else(|| all.clone(), Bytes::from);
    (if prefix.is_empty() { all } else { prefix }, end)
}

/// Returns the request for all keys with a prefix.
pub(super) fn prefix_scan(prefix: Bytes) -> ScanRequest {
    let (start, end) = prefix_range(prefix);
    ScanRequest {
        start,
        end,
        ..ScanRequest::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scan_args(prefix: Option<&str>, from: Option<&str>, to: Option<&str>) -> ScanArgs {
        ScanArgs {
            prefix: prefix.map(Into::into),
            from: from.map(Into::into),
            to: to.map(Into::into),
            limit: None,
            revision: None,
            keys_only: false,
            stale: false,
        }
    }

    #[test]
    fn ranges_are_encoded_as_in_etcd() {
        let bounds_of = |prefix, from, to| bounds(&scan_args(prefix, from, to));
        assert_eq!(bounds_of(None, None, None), ("\0".into(), "\0".into()));
        assert_eq!(bounds_of(Some(""), None, None), ("\0".into(), "\0".into()));
        assert_eq!(
            bounds_of(Some("ab"), None, None),
            ("ab".into(), "ac".into())
        );
        assert_eq!(bounds_of(None, Some("b"), None), ("b".into(), "\0".into()));
        assert_eq!(bounds_of(None, None, Some("b")), ("\0".into(), "b".into()));
    }
}
