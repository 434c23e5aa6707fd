//! The space and the memory of puts that keep their values.

use sisyphus_base::rng::Rng;

use super::*;
use crate::env::task::block_on;

const VALUE_BYTES: u64 = 20_000;

async fn at_version(version: u32) -> Bench {
    let mut bench = Bench::new(Limits::default()).await;
    bench.machine.state.version = version;
    bench.machine.rules.switch_to(version);
    bench
}

fn keep(key: &'static str) -> Op {
    leases::leased(key, None, Some(0))
}

#[test]
fn a_snapshot_leaves_one_copy_of_a_repeated_value_whether_it_is_whole_or_has_changes() {
    block_on(async {
        let mut source = at_version(since::REPEATED_VALUES).await;
        let mut rng = Rng::new(1);
        let value = (0..VALUE_BYTES).map(|_| rng.below(256) as u8).collect();
        source.ops(vec![Op::put(bytes("a"), value)]).await;
        let limits = Limits {
            memtable_bytes: 10 * VALUE_BYTES as usize,
            ..Limits::default()
        };
        let mut target = Bench::new(limits).await.machine;
        for copies in [1, 2] {
            for _ in 0..50 {
                source.ops(vec![keep("a")]).await;
            }
            let mut snapshot = source.machine.snapshot();
            let mut install = match target.known_revision() {
                0 => target.install().await.unwrap(),
                known => {
                    assert!(snapshot.skip_known(known));
                    target.install_changes(known).unwrap()
                }
            };
            for chunk in rest(snapshot, 100_000).await {
                target.add_chunk(&mut install, chunk).await.unwrap();
            }
            target.finish_install(install).await.unwrap();
            assert_eq!(target.db().stats().bytes() / VALUE_BYTES, copies);
        }
    });
}

#[test]
fn a_transaction_keeps_only_so_many_bytes_from_cluster_version_5_on() {
    block_on(async {
        for version in [4, 5] {
            let mut bench = at_version(version).await;
            let value = Bytes::from(vec![7; 17 << 20]);
            bench
                .ops(
                    ["a", "b"]
                        .map(|key| Op::put(bytes(key), value.clone()))
                        .into(),
                )
                .await;
            bench.ops(vec![keep("a")]).await;
            let outcome = bench.txn(always(vec![keep("a"), keep("b")])).await;
            let is_refused = outcome.is_err_and(|it| it.to_string().contains("fewer keys"));
            assert_eq!(is_refused, version == 5);
            assert_eq!(bench.machine.revision(), if is_refused { 3 } else { 4 });
        }
    });
}

#[test]
fn a_sequence_has_the_same_bound_and_counts_each_stored_value_once() {
    block_on(async {
        let mut bench = at_version(since::REPEATED_VALUES).await;
        for key in ["a", "b"] {
            let value = Bytes::from(vec![7; 17 << 20]);
            bench.ops(vec![Op::put(bytes(key), value)]).await;
        }
        let sequence = |keys: [_; 2]| Request::Sequence(always(keys.map(keep).into()));
        bench.request(sequence(["a", "a"])).await.unwrap();
        let refusal = bench.request(sequence(["a", "b"])).await.unwrap_err();
        assert!(refusal.to_string().contains("fewer keys"), "{refusal}");
        assert_eq!(bench.machine.revision(), 5);
    });
}
