//! Random requests of every kind, executed by etcd and by this server.
//!
//! `STEPS=100000 SEED=7 cargo test --test it etcd::random` executes more of them, and others.

use sisyphus::rng::Rng;

use crate::{
    etcd::{
        differences::{has_unknown_sort, is_listed},
        generate::request,
        odd::make_odd,
        process::Etcd,
        store::Store,
    },
    support::Cluster,
};

/// The number of requests in the default run.
const STEPS: u64 = 1_200;

/// The number of differences that are reported.
const DIFFERENCES_MAX: usize = 10;

fn setting(name: &str, default: u64) -> u64 {
    let value = std::env::var_os(name).and_then(|text| text.to_str()?.parse().ok());
    value.unwrap_or(default)
}

#[tokio::test(flavor = "multi_thread")]
async fn random_requests_are_answered_as_by_etcd() {
    let Some(etcd) = Etcd::start("etcd-random") else {
        return;
    };
    let cluster = Cluster::start("etcd-random-ours", 1);
    cluster.leader().await;
    let mut theirs = etcd.connect().await;
    let mut ours = Store::connect(cluster.address(0)).await;
    let seed = setting("SEED", 1);
    let mut rng = Rng::new(seed);
    let is_current = Etcd::version() >= [3, 6, 0];
    let mut differences = Vec::new();
    for step in 0..setting("STEPS", STEPS) {
        let mut request = request(&mut rng, theirs.revision);
        if rng.chance(0.5) {
            make_odd(&mut rng, &mut request);
        }
        if is_listed(&request) || (has_unknown_sort(&request) && !is_current) {
            continue;
        }
        let expected = theirs.answer(&request).await;
        let answer = ours.answer(&request).await;
        // Earlier releases check all puts of a transaction before its reads.
        let is_other_fault =
            expected.ends_with(" not found") && answer.contains("required revision");
        if answer != expected && (is_current || !is_other_fault) {
            differences.push(format!(
                "seed {seed}, step {step}: {request:?}\netcd: {expected}\nthis server: {answer}\n"
            ));
            // The stores may differ from now on.
            if differences.len() == DIFFERENCES_MAX {
                break;
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
