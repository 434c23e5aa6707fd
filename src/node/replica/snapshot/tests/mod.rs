//! Transfers of snapshots between two replicas over a controlled connection.

use rig::{CHUNK_BYTES, Receiving, Transfer, apply_to, filled};

use crate::{
    env::{Clock, Disk, MemDisk, task::yield_now},
    node::replica::snapshot::window::WINDOW_CHUNKS_MIN,
    rpc::{PeerBody, SnapshotOffer, SnapshotWord},
};

mod rig;

#[tokio::test]
async fn a_snapshot_that_breaks_after_every_chunk_arrives_all_the_same() {
    let mut source = filled().await;
    let (at, hash) = (source.applied(), source.hash());
    let mut receiving = Receiving::new(MemDisk::new()).await;
    let mut whole = Transfer::begin(&source, 1, 1);
    let mut other = Receiving::new(MemDisk::new()).await;
    assert!(whole.run(&mut other, Some).await);
    assert!(whole.sent > 20, "{} chunks", whole.sent);
    // The metadata and the first versions.
    Transfer::begin(&source, 1, 1)
        .break_after(&mut receiving, 2)
        .await;
    let mut transfers = 1;
    while receiving.applier.incoming.is_some() {
        // Meanwhile the sender has applied more entries, in another term.
        let later = source.applied().index + 3;
        apply_to(&mut source, later).await;
        transfers += 1;
        let transfer = Transfer::begin(&source, transfers, transfers);
        transfer.break_after(&mut receiving, 1).await;
    }
    // Every transfer repeats the position where it continues, and a version that was cut off.
    let most = whole.sent as u64 * 3 / 2;
    assert!(transfers > 20 && transfers < most, "{transfers} transfers");
    let machine = &mut receiving.applier.machine;
    assert_eq!((machine.applied(), machine.hash()), (at, hash));
    apply_to(machine, source.applied().index).await;
    assert_eq!(machine.hash(), source.hash());
}

#[tokio::test]
async fn a_receiver_that_restarts_half_way_begins_again_without_leftovers() {
    let source = filled().await;
    let mut receiving = Receiving::new(MemDisk::new()).await;
    let before = receiving.disk.list("m").await.expect("listed").len();
    let transfer = Transfer::begin(&source, 1, 1);
    transfer.break_after(&mut receiving, 20).await;
    let begun = receiving.disk.list("m").await.expect("listed").len();
    assert!(begun > before, "tables are being written");
    let mut receiving = receiving.restart().await;
    let names = receiving.disk.list("m").await.expect("listed");
    assert_eq!(names.len(), before, "{names:?}");
    let mut again = Transfer::begin(&source, 1, 2);
    assert!(again.run(&mut receiving, Some).await);
    assert_eq!(again.resumed, Some(false));
    assert_eq!(receiving.applier.machine.hash(), source.hash());
}

#[tokio::test]
async fn a_transfer_ends_soon_after_its_receiver_has_restarted_even_if_its_offer_arrives_again() {
    let source = filled().await;
    let offer = SnapshotOffer {
        transfer: 1,
        term: 1,
        at: source.applied(),
    };
    for late_offer in [None, Some(offer)] {
        let mut receiving = Receiving::new(MemDisk::new()).await;
        let mut transfer = Transfer::begin(&source, offer.term, offer.transfer);
        transfer.deliver(&mut receiving, 4).await;
        let mut receiving = receiving.restart().await;
        if let Some(offer) = late_offer {
            let ack = receiving.take(PeerBody::SnapshotOffer(offer)).await;
            assert!(matches!(ack.unwrap().word, SnapshotWord::Welcome { .. }));
        }
        assert!(!transfer.run(&mut receiving, Some).await);
        assert!(transfer.sent < 2 * WINDOW_CHUNKS_MIN, "{}", transfer.sent);
    }
}

#[tokio::test]
async fn damaged_and_lost_chunks_are_sent_again() {
    let source = filled().await;
    let mut receiving = Receiving::new(MemDisk::new()).await;
    let mut transfer = Transfer::begin(&source, 1, 1);
    let (mut count, mut spoiled) = (0, 0);
    let ok = transfer.run(&mut receiving, |mut chunk| {
        count += 1;
        match count % 9 {
            3 => {
                spoiled += 1;
                let mut bytes = chunk.bytes.to_vec();
                let middle = bytes.len() / 2;
                bytes[middle] ^= 1;
                chunk.bytes = bytes.into();
                Some(chunk)
            }
            7 => {
                spoiled += 1;
                None
            }
            _ => Some(chunk),
        }
    });
    assert!(ok.await);
    assert!(spoiled > 5, "{spoiled} of {count}");
    assert_eq!(receiving.applier.machine.hash(), source.hash());
}

#[tokio::test]
async fn late_frames_of_an_older_transfer_do_no_harm() {
    let source = filled().await;
    let mut receiving = Receiving::new(MemDisk::new()).await;
    let older = Transfer::begin(&source, 1, 1);
    let mut newer = Transfer::begin(&source, 1, 2);
    let mut late = Vec::new();
    // The older transfer's offer and some of its chunks arrive; the others are in transit.
    while late.len() < 8 {
        for body in older.wire.take() {
            match &body {
                PeerBody::SnapshotChunk(chunk) if chunk.sequence > 6 => late.push(body),
                _ => {
                    if let Some(ack) = receiving.take(body).await {
                        let _ = older.acks.send(ack).await;
                    }
                }
            }
        }
        yield_now().await;
    }
    // The newer offer overtakes them, and they arrive out of order.
    let mut offer = newer.wire.take();
    while offer.is_empty() {
        yield_now().await;
        offer = newer.wire.take();
    }
    for body in offer {
        let ack = receiving.take(body).await.expect("welcome");
        newer.acks.send(ack).await.expect("it listens");
    }
    late.reverse();
    for body in late {
        let ack = receiving.take(body).await.expect("an answer");
        assert_eq!((ack.transfer, ack.word), (1, SnapshotWord::Refused));
    }
    assert!(newer.run(&mut receiving, Some).await);
    assert_eq!(newer.resumed, Some(true));
    assert_eq!(receiving.applier.machine.hash(), source.hash());
}

#[tokio::test]
async fn a_transfer_keeps_to_its_rate_and_its_window() {
    let source = filled().await;
    let mut receiving = Receiving::new(MemDisk::new()).await;
    let clock = Clock::system();
    let mut transfer = Transfer::at_rate(&source, 1, 1, 40 * CHUNK_BYTES as u64);
    let mut bytes = 0;
    let ok = transfer.run(&mut receiving, |chunk| {
        bytes += chunk.bytes.len() as u64;
        Some(chunk)
    });
    assert!(ok.await);
    // A burst of 0.1 seconds is exempt from the rate limit.
    let least_us = bytes * 1_000_000 / (40 * CHUNK_BYTES as u64) - 100_000;
    let took_us = clock.now_us();
    assert!(took_us >= least_us, "{took_us} of {least_us} µs");

    // Without replies the window limits the number of chunks in transit.
    let mut silent = Transfer::begin(&source, 1, 2);
    let mut fresh = Receiving::new(MemDisk::new()).await;
    while silent.sent < WINDOW_CHUNKS_MIN {
        for body in silent.wire.take() {
            match body {
                PeerBody::SnapshotChunk(_) => silent.sent += 1,
                offer => {
                    let ack = fresh.take(offer).await.expect("welcome");
                    silent.acks.send(ack).await.expect("it listens");
                }
            }
        }
        yield_now().await;
    }
    for _ in 0..1_000 {
        for body in silent.wire.take() {
            // After a timeout some chunks are repeated.
            if let PeerBody::SnapshotChunk(chunk) = body {
                assert!((chunk.sequence as usize) < WINDOW_CHUNKS_MIN);
            }
        }
        yield_now().await;
    }
}

#[tokio::test]
async fn a_transfer_gives_way_to_clients_only_while_it_outruns_their_writes() {
    let source = filled().await;
    for (written_bytes, gives_way) in [(0, true), (1 << 20, false)] {
        let mut receiving = Receiving::new(MemDisk::new()).await;
        let transfer = Transfer::begin(&source, 1, 1);
        let (mut sent, mut most_in_a_turn) = (0, 0);
        while sent < WINDOW_CHUNKS_MIN {
            let before = sent;
            for body in transfer.wire.take() {
                if matches!(body, PeerBody::SnapshotChunk(_)) {
                    sent += 1;
                    continue;
                }
                transfer.resources.count_applied(written_bytes);
                let ack = receiving.take(body).await.expect("welcome");
                transfer.acks.send(ack).await.expect("it listens");
            }
            most_in_a_turn = most_in_a_turn.max(sent - before);
            yield_now().await;
        }
        assert_eq!(most_in_a_turn <= 2, gives_way, "{most_in_a_turn} chunks");
    }
}
