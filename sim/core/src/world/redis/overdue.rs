//! Several keys that expire at once. No command may see one after its deadline, although their leaders have not deleted them yet.

use std::time::Duration;

use bytes::Bytes;
use sisyphus::{
    gateway::Consistency,
    machine::{Caller, Expiry, KeyRange, Query, RangeEnd},
};
use tokio::time::sleep;

use super::{
    client::{StringClient, is_refusal},
    errands::shown,
    session::RedisReply,
};
use crate::oracle::{OracleResult, Violation};

/// The lifetime of the keys, in milliseconds.
const LIFETIME_MS: u64 = 80;

/// Commands on the keys, with the ends of their replies once all are overdue. `@` stands for their prefix. A page of SCAN that is cut
/// short has a cursor.
const PROBES: [(&str, &str); 6] = [
    ("MGET|@a|@b|@c|@d", "[nil nil nil nil]"),
    ("EXISTS|@a|@b|@c|@d", "0"),
    ("KEYS|@*", "[]"),
    ("SCAN|0|MATCH|@*", " []]"),
    ("EXPIRE|@d|9000", "0"),
    ("RENAMENX|@d|@c", "ERR"),
];

impl StringClient {
    /// Sets the keys, and sends a command once its node has applied an entry with a time after their deadlines.
    pub(super) async fn look_at_overdue(&mut self) -> OracleResult {
        let prefix = self.own_prefix();
        let set = |name| format!("SET|{prefix}{name}|1|PX|{LIFETIME_MS}");
        let replies = self.send(["a", "b", "c", "d"].map(set).into()).await;
        if replies.iter().any(|it| matches!(it, RedisReply::Error(_))) {
            return Ok(());
        }
        let (probe, expected) = *self.rng.pick(&PROBES);
        let commands = [probe.replace('@', &prefix)];
        let query = Query::of(KeyRange {
            start: Bytes::from(prefix.clone()),
            end: RangeEnd::Before(Bytes::from(prefix + "z")),
        });
        let timeout = self.world.plan.redis_timeout();
        let asked = self.connect(|mut session, gateway| async move {
            let context = gateway.context(timeout).for_caller(Caller::Cluster);
            let read = gateway.query_whole(query, Consistency::Linearizable, &context);
            let kvs = read.await.ok()?.page.kvs;
            let Expiry::At(last_ms) = Expiry::of(kvs.iter().map(|kv| kv.lease).max()?)? else {
                return None;
            };
            let left_ms = last_ms.saturating_sub(gateway.log_time_ms());
            sleep(Duration::from_millis(left_ms.min(LIFETIME_MS) + 2)).await;
            session.send(&["SET|%stamp|1".to_owned()]).await;
            if gateway.event_reader(&Caller::Cluster).ok()?.log_time_ms() <= last_ms {
                return None;
            }
            session.send(&commands).await.pop()
        });
        match asked.await {
            Ok(Some(reply))
                if !is_refusal(&reply)
                    && !reply.is_error("UNKNOWN")
                    && !shown(&reply).ends_with(expected) =>
            {
                let what = format!("{probe} sees an overdue key: {reply}");
                Err(Violation::new("EXP", what))
            }
            _ => Ok(()),
        }
    }
}
