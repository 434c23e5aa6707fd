use std::{collections::BTreeMap, future::Future, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use sisyphus::{
    env::{Inbound, Lane, Transport},
    node::Event,
    raft::HardState,
    types::NodeId,
};

use super::*;
use crate::plan::{Hold, LinkModel, Release};

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);

const GOOD: LinkModel = LinkModel::reliable(500, 5_000);

/// A receiver that keeps all frames.
#[derive(Default)]
struct Mailbox(Mutex<Vec<(NodeId, u32)>>);

impl Inbound for Mailbox {
    fn deliver(&self, from: NodeId, frame: Bytes) {
        let number = u32::from_be_bytes(frame.as_ref().try_into().unwrap());
        self.0.lock().push((from, number));
    }
}

impl Mailbox {
    fn numbers(&self) -> Vec<u32> {
        self.0.lock().iter().map(|(_, number)| *number).collect()
    }
}

fn run<F: Future>(future: F) -> F::Output {
    crate::runtime::new(1, madsim::Config::default()).block_on(future)
}

fn network(seed: u64, base: LinkModel) -> SimNet {
    let net = SimNet::new(seed, base);
    madsim::task::spawn(net.clone().pump());
    net
}

fn join(net: &SimNet, node: NodeId) -> (Arc<dyn Transport>, Arc<Mailbox>) {
    let mailbox = Arc::new(Mailbox::default());
    let transport = net.boot(node);
    net.attach(node, mailbox.clone());
    (transport, mailbox)
}

fn frame(number: u32) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

async fn pass(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

#[test]
fn a_good_link_delivers_every_frame_once() {
    run(async {
        let net = network(1, GOOD);
        let (a, _) = join(&net, A);
        let (_b, mailbox) = join(&net, B);
        for number in 0..100 {
            a.send(B, Lane::Bulk, frame(number));
        }
        pass(20).await;
        let mut numbers = mailbox.numbers();
        numbers.sort_unstable();
        assert_eq!(numbers, (0..100).collect::<Vec<_>>());
        assert!(mailbox.0.lock().iter().all(|(from, _)| *from == A));
    });
}

#[test]
fn a_bad_link_loses_duplicates_and_reorders_frames() {
    run(async {
        let bad = LinkModel {
            loss_ppm: 200_000,
            duplicate_ppm: 200_000,
            detour_ppm: 200_000,
            detour_us_max: 50_000,
            ..GOOD
        };
        let net = network(1, bad);
        let (a, _) = join(&net, A);
        let (_b, mailbox) = join(&net, B);
        for number in 0..1_000 {
            a.send(B, Lane::Bulk, frame(number));
            pass(1).await;
        }
        pass(200).await;
        let mut copies = BTreeMap::new();
        let numbers = mailbox.numbers();
        numbers
            .iter()
            .for_each(|n| *copies.entry(*n).or_insert(0) += 1);
        assert!((700..900).contains(&copies.len()));
        let doubled = copies.values().filter(|count| **count == 2).count();
        assert!((100..300).contains(&doubled));
        assert!(numbers.windows(2).filter(|pair| pair[0] > pair[1]).count() > 50);
    });
}

#[test]
fn only_the_second_copy_of_a_frame_may_be_very_late() {
    run(async {
        let bad = LinkModel {
            duplicate_ppm: 1_000_000,
            late_us_max: 3_000_000,
            ..GOOD
        };
        let net = network(1, bad);
        let (a, _) = join(&net, A);
        let (_b, mailbox) = join(&net, B);
        for number in 0..100 {
            a.send(B, Lane::Bulk, frame(number));
        }
        pass(10).await;
        let soon = mailbox.numbers();
        assert!((100..120).contains(&soon.len()), "{}", soon.len());
        pass(3_010).await;
        assert_eq!(mailbox.numbers().len(), 200);
    });
}

#[test]
fn a_cut_has_one_direction_and_cuts_are_counted() {
    run(async {
        let net = network(1, GOOD);
        let (a, at_a) = join(&net, A);
        let (b, at_b) = join(&net, B);
        net.cut(A, B);
        net.cut(A, B);
        a.send(B, Lane::Bulk, frame(1));
        b.send(A, Lane::Bulk, frame(2));
        net.mend(A, B);
        a.send(B, Lane::Bulk, frame(3));
        net.mend(A, B);
        a.send(B, Lane::Bulk, frame(4));
        pass(20).await;
        assert_eq!(at_a.numbers(), [2]);
        assert_eq!(at_b.numbers(), [4]);
    });
}

#[test]
fn a_dead_process_neither_sends_nor_receives() {
    run(async {
        let net = network(1, GOOD);
        let (a, _) = join(&net, A);
        let (_b, before) = join(&net, B);
        drop(net.stop(A));
        a.send(B, Lane::Bulk, frame(1));
        let (again, _) = join(&net, A);
        a.send(B, Lane::Bulk, frame(2));
        again.send(B, Lane::Bulk, frame(3));
        pass(20).await;
        assert_eq!(before.numbers(), [3]);

        // A frame that was under way reaches the process that is there when it arrives.
        again.send(B, Lane::Bulk, frame(4));
        drop(net.stop(B));
        again.send(B, Lane::Bulk, frame(5));
        let (_b, after) = join(&net, B);
        pass(20).await;
        assert_eq!(before.numbers(), [3]);
        let mut numbers = after.numbers();
        numbers.sort_unstable();
        assert_eq!(numbers, [4, 5]);
    });
}

#[test]
fn the_treatment_of_a_frame_depends_on_its_link_and_number_alone() {
    let arrivals = |others: u32, cut_first: bool| {
        run(async {
            let lossy = LinkModel {
                loss_ppm: 500_000,
                ..GOOD
            };
            let net = network(9, lossy);
            let (a, at_a) = join(&net, A);
            let (b, at_b) = join(&net, B);
            for number in 0..others {
                b.send(A, Lane::Bulk, frame(number));
            }
            if cut_first {
                net.cut(A, B);
                a.send(B, Lane::Bulk, frame(0));
                net.mend(A, B);
            } else {
                a.send(B, Lane::Bulk, frame(0));
            }
            for number in 1..50 {
                a.send(B, Lane::Bulk, frame(number));
                pass(10).await;
            }
            assert!(at_a.numbers().len() <= others as usize);
            at_b.numbers()
        })
    };
    let base = arrivals(0, false);
    assert_eq!(base, arrivals(17, false));
    let cut = arrivals(0, true);
    assert!(base.iter().filter(|n| **n > 0).eq(cut.iter()));
}

#[test]
fn held_frames_outlast_their_fault_and_arrive_after_their_event() {
    run(async {
        let net = network(1, GOOD);
        let (a, _) = join(&net, A);
        let (_b, mailbox) = join(&net, B);
        for (number, until) in (0..).zip(Release::ALL) {
            let hold = Some(Hold {
                held_ppm: 1_000_000,
                until,
                events: 1,
                spread_us_max: 0,
                only_copies: false,
            });
            net.degrade(A, B, 7, LinkModel { hold, ..GOOD });
            a.send(B, Lane::Bulk, frame(number));
            net.restore(A, B, 7);
        }
        let term = |term| Event::Persisted {
            hard_state: Some(HardState { term, vote: None }),
            reset: None,
            entries: &[],
        };
        let steps: [(&dyn Fn(), &[u32]); 6] = [
            (&|| net.observe(B, &term(0)), &[]),
            (&|| net.observe(A, &term(1)), &[1]),
            (&|| net.observe(B, &term(1)), &[1, 0]),
            (&|| net.observe(A, &Event::Leader { term: 1 }), &[1, 0, 2]),
            (&|| net.attach(B, mailbox.clone()), &[1, 0, 2, 3]),
            (&|| net.release_held(), &[1, 0, 2, 3, 4]),
        ];
        for (step, arrived) in steps {
            step();
            pass(1_000).await;
            assert_eq!(mailbox.numbers(), arrived);
        }
    });
}

#[test]
fn a_restored_link_behaves_as_before() {
    run(async {
        let net = network(1, GOOD);
        let (a, _) = join(&net, A);
        let (_b, mailbox) = join(&net, B);
        let dead = LinkModel {
            loss_ppm: 1_000_000,
            ..GOOD
        };
        net.degrade(A, B, 7, dead);
        a.send(B, Lane::Bulk, frame(1));
        net.restore(A, B, 7);
        a.send(B, Lane::Bulk, frame(2));
        pass(20).await;
        assert_eq!(mailbox.numbers(), [2]);
    });
}

#[test]
fn a_link_flips_bits_only_if_its_model_says_so() {
    run(async {
        for (corrupt_ppm, least) in [(0, 0), (200_000, 100)] {
            let net = network(
                1,
                LinkModel {
                    corrupt_ppm,
                    ..GOOD
                },
            );
            let (a, _) = join(&net, A);
            let (_b, mailbox) = join(&net, B);
            for number in 0..1_000 {
                a.send(B, Lane::Bulk, frame(number));
            }
            pass(20).await;
            let numbers = mailbox.numbers();
            assert_eq!(numbers.len(), 1_000);
            let changed = numbers.iter().filter(|number| **number >= 1_000).count();
            assert!((least..=2 * least + 100).contains(&changed), "{changed}");
            assert!(corrupt_ppm > 0 || changed == 0);
        }
    });
}

#[test]
fn the_faults_of_a_link_lose_and_delay_the_messages_of_clients() {
    run(async {
        let (net, mut rng) = (SimNet::new(1, GOOD), sisyphus::rng::Rng::new(1));
        assert_eq!(net.client_delay(A, B, &mut rng), Some(Duration::ZERO));
        net.degrade(A, B, 1, GOOD);
        assert!(net.client_delay(A, B, &mut rng) >= Some(Duration::from_micros(500)));
        let loss_ppm = 1_000_000;
        net.degrade(A, B, 2, LinkModel { loss_ppm, ..GOOD });
        assert_eq!(net.client_delay(A, B, &mut rng), None);
        assert_eq!(net.client_delay(B, A, &mut rng), Some(Duration::ZERO));
        net.cut(B, A);
        let delay = net.client_delay(B, A, &mut rng);
        assert_eq!(delay, Some(Duration::ZERO), "not every client is cut off");
    });
}

#[test]
fn a_link_with_a_limit_loses_large_frames_alone() {
    run(async {
        let frame_bytes_max = Some(frame(1).len());
        let net = network(
            1,
            LinkModel {
                frame_bytes_max,
                ..GOOD
            },
        );
        let (a, _) = join(&net, A);
        let (_b, mailbox) = join(&net, B);
        a.send(B, Lane::Bulk, [frame(1), frame(1)].concat().into());
        a.send(B, Lane::Bulk, frame(2));
        pass(20).await;
        assert_eq!(mailbox.numbers(), [2]);
    });
}
