//! The comparison of all keys of a mirror with those of its source, page by page at one revision.

use std::collections::BTreeMap;

use bytes::Bytes;
use tonic::Code;

use super::{Mirror, calls::ALL, messages::key_value, refusal, setback, source_in};
use crate::{
    env::rare,
    gateway::GatewayResult,
    machine::{KeyRange, KeyValue, MirrorPhase, Query, QueryError, RangeEnd},
    proto::{
        etcdserverpb::RangeRequest,
        mirror::{Difference, VerifyRequest, VerifyResponse},
    },
    rpc::etcd::signed,
    types::key_after,
};

/// The most keys of the mirror in a page.
const PAGE_KEYS_MAX: usize = 2_000;

/// The number of further keys that the source is asked for, in case the mirror lacks some.
const FURTHER_KEYS: usize = 16;

impl Mirror {
    /// Compares the next page of keys.
    pub async fn verify(&self, request: VerifyRequest) -> GatewayResult<VerifyResponse> {
        let reader = self.reader().await?;
        let source = source_in(reader.mirror())?;
        let is_first = request.revision == 0;
        let revision = if is_first {
            reader.revision()
        } else {
            request.revision
        };
        let unreadable = |side: &str| {
            let advice = match source.phase {
                MirrorPhase::Stopped => {
                    "at which the mirror has stopped: see `sicli mirror status`"
                }
                _ => "which may be compacted by now: verify again",
            };
            refusal(format!("{side} cannot read revision {revision}, {advice}"))
        };
        let start = request.start.max(ALL);
        let query = Query {
            revision,
            limit: rare::bound("verified keys", PAGE_KEYS_MAX, 1) as u64,
            skip_count: !is_first,
            ..Query::of(KeyRange {
                start: start.clone(),
                end: RangeEnd::Unbounded,
            })
        };
        let (_, own) = reader.query(&query).await.map_err(|error| match error {
            QueryError::Refused(_) => unreadable("the mirror"),
            error => setback(error),
        })?;
        let after = |kv: &KeyValue| Bytes::from(key_after(&kv.key));
        let mut next = own.kvs.last().filter(|_| own.more).map(after);

        let range = RangeRequest {
            key: start,
            range_end: next.clone().unwrap_or(ALL),
            limit: signed((own.kvs.len() + FURTHER_KEYS) as u64),
            revision: signed(revision),
            ..RangeRequest::default()
        };
        let theirs = match self.link.member().await?.range(range).await {
            Err(error) if error.code() == Some(Code::OutOfRange) => {
                return Err(unreadable("the source"));
            }
            theirs => theirs?,
        };
        let their_kvs = Vec::from_iter(theirs.kvs.into_iter().map(key_value));
        if theirs.more {
            next = their_kvs.last().map(after);
        }
        let is_in_page = |kv: &KeyValue| next.as_ref().is_none_or(|next| kv.key < next);
        let own_kvs = Vec::from_iter(own.kvs.into_iter().filter(is_in_page));
        Ok(VerifyResponse {
            revision,
            keys: if is_first { own.count } else { 0 },
            compared: own_kvs.len() as u64,
            differences: differences(own_kvs, their_kvs),
            next: next.unwrap_or_default(),
        })
    }
}

/// Returns the keys that differ between two pages of the same range, ascending.
fn differences(own: Vec<KeyValue>, theirs: Vec<KeyValue>) -> Vec<Difference> {
    let mut pairs = BTreeMap::<Bytes, [Option<KeyValue>; 2]>::new();
    for (side, kvs) in [own, theirs].into_iter().enumerate() {
        for kv in kvs {
            let pair = pairs.entry(kv.key.clone()).or_default();
            pair[side] = Some(kv);
        }
    }
    let difference = |(key, pair): (Bytes, [Option<KeyValue>; 2])| {
        let what = match pair {
            [own, theirs] if own == theirs => return None,
            [None, _] => "is missing in the mirror",
            [_, None] => "is missing in the source",
            [Some(own), Some(theirs)] if own.value != theirs.value => "has another value",
            [Some(own), Some(theirs)] if own.lease != theirs.lease => "has another lease",
            _ => "has other revisions",
        };
        let what = what.to_owned();
        Some(Difference { key, what })
    };
    pairs.into_iter().filter_map(difference).collect()
}
