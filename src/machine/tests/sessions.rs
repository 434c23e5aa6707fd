//! Sessions: a repeated request is applied once.

use super::*;
use crate::{env::task::block_on, state::session};

#[test]
fn a_repeated_request_gets_its_first_answer() {
    block_on(async {
        let mut bench = Bench::new(tiny()).await;
        let request =
            |sequence, value| command(Some((7, sequence)), always(vec![put("k", value)])).encode();
        let first = bench.apply(request(1, "1")).await;
        bench.ops(vec![put("k", "other")]).await;
        bench.crash().await;
        bench.move_by_snapshot(SNAPSHOT_CHUNK_BYTES_MIN).await;
        assert_eq!(bench.apply(request(1, "1")).await, first);
        assert_eq!(bench.get("k", 0).await, Some(kv("k", "other", [2, 3], 2)));
        bench.apply(request(2, "2")).await.expect("not refused");
        let stale = RequestId {
            client: 7,
            sequence: 1,
        };
        assert_eq!(
            bench.apply(request(1, "1")).await,
            Err(Refusal::StaleRequest(stale))
        );
    });
}

#[test]
fn a_refused_request_is_not_done_when_it_comes_again() {
    block_on(async {
        let mut bench = Bench::new(tiny()).await;
        let future = Op::Range(Query {
            revision: 2,
            ..Query::of(single("k"))
        });
        let request = command(Some((7, 1)), always(vec![future, put("k", "1")])).encode();
        let refused = bench.apply(request.clone()).await;
        assert!(refused.is_err());
        // Revision 2 is readable now, but the client was told that nothing is done.
        bench.ops(vec![put("a", "1")]).await;
        assert_eq!(bench.apply(request).await, refused);
        assert_eq!(bench.get("k", 0).await, None);
    });
}

#[test]
fn the_session_that_was_used_longest_ago_is_forgotten() {
    block_on(async {
        let mut bench = Bench::new(tiny()).await;
        let request = |client, sequence| command(Some((client, sequence)), Txn::default()).encode();
        for client in [1, 2, 3, 1, 4] {
            bench.apply(request(client, 1)).await.expect("not refused");
        }
        // Client 1 was heard of once more before the fourth came, so it was client 2 that went.
        let expired = RequestId {
            client: 2,
            sequence: 2,
        };
        assert_eq!(
            bench.apply(request(2, 2)).await,
            Err(Refusal::SessionExpired(expired))
        );
        bench.apply(request(1, 2)).await.expect("not refused");
    });
}

#[test]
fn an_answer_too_large_to_keep_is_not_given_twice_but_known_to_be_done() {
    block_on(async {
        let mut bench = Bench::new(tiny()).await;
        bench
            .ops(vec![put(
                "k",
                "a value that is longer than a session keeps",
            )])
            .await;
        let swap = command(Some((7, 1)), always(vec![put("k", "")])).encode();
        bench.apply(swap.clone()).await.expect("not refused");
        let request = RequestId {
            client: 7,
            sequence: 1,
        };
        let refusal = Refusal::ReplyNotKept {
            request,
            revision: 3,
        };
        assert_eq!(bench.apply(swap).await, Err(refusal));
        assert_eq!(bench.machine.revision(), 3);
    });
}

/// A put of a client whose session began after the entry at `session_start`.
fn put_of(client: u64, session_start: Index, value: &'static str) -> Bytes {
    let command = Command {
        session_start,
        ..command(Some((client, 1)), always(vec![put("x", value)]))
    };
    command.encode()
}

/// A writes, B writes the same key, other clients write once until A's session is evicted, and A repeats its
/// request. Returns the result of that, and the value of the key.
async fn late_retry(session_start: Index) -> (Outcome, Bytes) {
    let mut bench = Bench::new(tiny()).await;
    bench.ops(vec![put("x", "zero")]).await;
    let request = put_of(1, session_start, "one");
    bench.apply(request.clone()).await.expect("new");
    bench.apply(put_of(2, 2, "two")).await.expect("new");
    for client in 3..10 {
        let last = bench.machine.applied().index;
        let other = Command {
            session_start: last,
            ..command(Some((client, 1)), always(vec![put("other", "")]))
        };
        bench.apply(other.encode()).await.expect("new");
    }
    bench.crash().await;
    bench.move_by_snapshot(SNAPSHOT_CHUNK_BYTES_MIN).await;
    let retried = bench.apply(request).await;
    let found = bench.get("x", 0).await.expect("exists");
    (retried, found.value)
}

#[test]
fn a_retry_is_not_applied_again_after_its_session_was_evicted() {
    // Start 0 is that of a client that does not tell it.
    for session_start in [0, 1] {
        let (retried, value) = block_on(late_retry(session_start));
        assert!(
            matches!(retried, Err(Refusal::SessionExpired(_))),
            "{retried:?}"
        );
        assert_eq!(value, "two", "an acknowledged write was lost");
    }
}

#[test]
fn a_start_behind_the_request_is_refused() {
    block_on(async {
        let mut bench = Bench::new(tiny()).await;
        // It would protect no retry of this request.
        let refused = bench.apply(put_of(1, 1, "one")).await;
        assert!(
            matches!(refused, Err(Refusal::SessionExpired(_))),
            "{refused:?}"
        );
        bench.apply(put_of(1, 1, "one")).await.expect("now valid");
    });
}

#[test]
fn sixty_thousand_active_clients_keep_their_sessions() {
    let bounds = Bounds::new();
    let (clients, rounds) = (60_000, 3);
    let mut sessions = session::Sessions::default();
    let mut index = 0;
    for sequence in 1..=rounds {
        for client in 1..=clients {
            index += 1;
            let request = RequestId { client, sequence };
            let admission = sessions.admit(request, 0, index);
            assert_eq!(admission, session::Admission::First, "{request:?}");
            let outcome = encode_outcome(&Err(Refusal::StaleRequest(request)));
            sessions.record(&bounds, request, index, &outcome, 1);
            // A client that writes once.
            index += 1;
            let request = RequestId {
                client: clients + index,
                sequence: 1,
            };
            let start = index - 1;
            let admission = sessions.admit(request, start, index);
            assert_eq!(admission, session::Admission::First, "{request:?}");
            sessions.record(&bounds, request, index, &outcome, 1);
        }
    }
}
