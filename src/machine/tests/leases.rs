//! Leases, and the transactions that cluster version 2 introduced.

use super::*;

/// A machine at cluster version 2 with a lease.
async fn with_lease(id: i64) -> Bench {
    let mut bench = Bench::new(tiny()).await;
    bench.machine.state.version = 2;
    assert!(bench.grant(id).await.is_ok());
    bench
}

pub(super) fn leased(key: &'static str, value: Option<&'static str>, lease: Option<i64>) -> Op {
    Op::PutLeased {
        key: bytes(key),
        value: value.map(bytes),
        lease,
        want_previous: false,
    }
}

impl Bench {
    pub(super) async fn request(&mut self, request: Request) -> Outcome {
        self.apply(Command::anonymous(request).encode()).await
    }

    pub(super) async fn grant(&mut self, id: i64) -> Outcome {
        self.request(Request::LeaseGrant { id, ttl_s: 10 }).await
    }

    async fn keys_of(&self, lease: i64) -> Vec<Bytes> {
        self.machine
            .reader()
            .lease_keys(lease, Access::Read)
            .await
            .expect("keys")
    }
}

#[test]
fn the_end_of_a_lease_deletes_its_keys_at_one_revision() {
    crate::env::task::block_on(async {
        let mut bench = with_lease(7).await;
        assert_eq!(bench.grant(7).await, Err(Refusal::LeaseExists(7)));
        bench.ops(vec![put("other", "1")]).await;
        bench.ops(vec![leased("a", Some("1"), Some(7))]).await;
        bench.ops(vec![leased("b", Some("2"), Some(7))]).await;
        assert_eq!(bench.get("a", 0).await.unwrap().lease, 7);
        assert_eq!(bench.keys_of(7).await, ["a", "b"]);
        let before = bench.machine.revision();
        let ended = bench.request(Request::LeaseRevoke(7)).await.unwrap();
        assert_eq!(ended.revision, before + 1);
        assert_eq!(bench.get("a", 0).await, None);
        assert_eq!(bench.get("b", before).await.unwrap().value, "2");
        assert!(bench.get("other", 0).await.is_some());
        let again = bench.request(Request::LeaseRevoke(7)).await;
        assert_eq!(again, Err(Refusal::LeaseNotFound(7)));
        let late = bench
            .txn(always(vec![leased("c", Some("3"), Some(7))]))
            .await;
        assert_eq!(late, Err(Refusal::LeaseNotFound(7)));
    });
}

#[test]
fn a_key_follows_its_last_put() {
    crate::env::task::block_on(async {
        let mut bench = with_lease(-1).await;
        bench.grant(2).await.unwrap();
        bench.ops(vec![leased("a", Some("1"), Some(-1))]).await;
        bench.ops(vec![leased("a", Some("2"), None)]).await;
        assert_eq!(bench.keys_of(-1).await, ["a"], "the lease was kept");
        bench.ops(vec![leased("a", None, Some(2))]).await;
        assert_eq!(
            (bench.keys_of(-1).await.len(), bench.keys_of(2).await.len()),
            (0, 1)
        );
        let kv = bench.get("a", 0).await.unwrap();
        assert_eq!(
            (&kv.value[..], kv.lease),
            (&b"2"[..], 2),
            "the value was kept"
        );
        bench.ops(vec![put("a", "3")]).await;
        assert!(
            bench.keys_of(2).await.is_empty(),
            "a plain put has no lease"
        );
        bench.ops(vec![leased("a", None, Some(2))]).await;
        bench.ops(vec![delete(everything())]).await;
        assert!(bench.keys_of(2).await.is_empty());
        let missing = bench.txn(always(vec![leased("a", None, Some(2))])).await;
        assert_eq!(missing, Err(Refusal::KeyNotFound(bytes("a"))));
    });
}

#[test]
fn leases_survive_crashes_and_snapshots() {
    crate::env::task::block_on(async {
        let mut bench = with_lease(7).await;
        bench.ops(vec![leased("a", Some("1"), Some(7))]).await;
        let remaining = Request::LeaseCheckpoint(vec![(7, 4), (8, 1)]);
        bench.request(remaining).await.unwrap();
        bench.machine.checkpoint().await.unwrap();
        bench.machine.db().flush().await.unwrap();
        bench.crash().await;
        bench.move_by_snapshot(200).await;
        assert_eq!(bench.keys_of(7).await, ["a"]);
        let lease = GrantedLease {
            ttl_s: 10,
            remaining_s: 4,
        };
        let known = bench.machine.take_lease_changes();
        let expected = [LeaseChange::Replaced, LeaseChange::Set(7, lease)];
        assert_eq!(known, expected);
    });
}

#[test]
fn nested_transactions_compare_the_state_before_the_whole_one() {
    crate::env::task::block_on(async {
        let mut bench = with_lease(7).await;
        bench.ops(vec![put("a", "1")]).await;
        let compare = |end, target| Compare {
            key: bytes("a"),
            end,
            target,
            relation: Relation::Equal,
        };
        let inner = Txn {
            compares: vec![
                compare(RangeEnd::Single, Target::Value(bytes("1"))),
                compare(RangeEnd::Unbounded, Target::Lease(0)),
            ],
            success: vec![put("b", "2")],
            failure: vec![put("a", "3")],
        };
        // The branch that is not executed may write the same key as the other one, but not as the outer transaction.
        let twice = bench
            .txn(always(vec![put("a", "2"), Op::Txn(inner.clone())]))
            .await;
        assert_eq!(twice, Err(Refusal::DuplicateKey(bytes("a"))));
        let reply = bench.ops(vec![put("c", "2"), Op::Txn(inner)]).await;
        let OpResult::Txn { succeeded, results } = &reply.results[1] else {
            panic!("{reply:?}");
        };
        assert!(*succeeded && results.len() == 1);
        assert_eq!(
            bench.get("b", 0).await.unwrap().mod_revision,
            reply.revision
        );
        let all = Txn {
            compares: vec![compare(RangeEnd::Unbounded, Target::Version(2))],
            ..Txn::default()
        };
        assert!(!bench.txn(all).await.unwrap().succeeded);
    });
}
