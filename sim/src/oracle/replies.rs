//! The checks of the replies that clients receive: XO, SNAP, STALE, and LIN by revision.

use sisyphus::machine::KeyRange;
use sisyphus_sim_core::oracle::{
    OracleResult, Violation,
    exchange::{ClientReply, ClientRequest, Exchange, Freshness, NodeProgress, RedisValue},
};

use super::{
    exactly_once::ExactlyOnce, linearizability, reference::ReferenceStore, snapshot_reads,
    staleness,
};

/// Checks a reply. `now` is the progress of its node when it arrived.
pub(super) fn check_reply(
    reference: &ReferenceStore,
    exchange: &Exchange<'_>,
    now: NodeProgress,
) -> OracleResult {
    let made = match (exchange.request, exchange.reply) {
        (
            ClientRequest::Read {
                query,
                freshness,
                arrangement,
            },
            ClientReply::Read {
                page,
                revision,
                age,
            },
        ) => {
            let asked = (query, arrangement);
            snapshot_reads::check_arranged(reference, exchange.node, asked, *revision, page)?;
            if *freshness != Freshness::Linearizable {
                staleness::check_age(reference, exchange, *freshness, *revision, *age, now)?;
            }
            false
        }
        (ClientRequest::Write(txn), ClientReply::Write(reply)) => {
            ExactlyOnce::check_reply(reference, exchange, txn, reply)?;
            let change = reference.change(reply.revision);
            change.is_some_and(|change| change.is(txn, exchange.id, reply))
        }
        (request, reply) => unreachable!("{request} answered by {reply}"),
    };
    linearizability::check_revision(exchange, made)
}

/// Checks that the key of a Redis command has had its value during the command, and has got it then if the command has written it.
pub(super) fn check_redis_value(reference: &ReferenceStore, seen: &RedisValue) -> OracleResult {
    let from = reference.at(seen.fresh).revision();
    let key = KeyRange::single(seen.key.clone());
    let first = (!seen.is_written).then(|| reference.get(&seen.key, from));
    let later = reference.changes_between(&key, from + 1, reference.latest());
    let mut versions = first.into_iter().chain(later.map(|(_, _, kv)| kv));
    if versions.any(|kv| kv.map(|kv| &kv.value) == seen.value.as_ref()) {
        return Ok(());
    }
    let value = (seen.value.as_ref()).map_or("no value".to_owned(), |it| {
        format!("\"{}\"", it.escape_ascii())
    });
    let what = format!(
        "`{}` shows {value}, which the key has not {} since revision {from}",
        seen.command,
        if seen.is_written { "got" } else { "had" }
    );
    Err(Violation::new("LIN", what))
}
