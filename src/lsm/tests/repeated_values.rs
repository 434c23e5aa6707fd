//! Values that differ from the previous version in their first bytes alone.

use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;

use super::model::{Model, assert_agrees, listed, metadata, noise};
use crate::{
    env::{MemDisk, task::block_on},
    lsm::*,
};

async fn open(options: Options, shares: bool) -> Db {
    let db = Db::open(Arc::new(MemDisk::new()), "db", options)
        .await
        .unwrap();
    db.separate_values(20);
    if shares {
        db.share_repeated_values();
    }
    db
}

async fn flush(db: &Db) {
    db.freeze(metadata(0)).await.unwrap();
    db.settle().await.unwrap();
}

#[test]
fn a_repeated_value_takes_its_space_once_unless_the_format_forbids_it() {
    for (shares, copies) in [(true, 1), (false, 100)] {
        block_on(async {
            let db = open(Options::default(), shares).await;
            let tails = Vec::from_iter((0..100).map(|_| Bytes::from(noise(1, 20_000))));
            for (seq, tail) in (1_u64..).zip(&tails) {
                db.write_shared(b"key", seq, seq.to_string().as_bytes(), tail);
            }
            // The first version of the last key is not in the hash index.
            assert!(tails.iter().filter(|it| !it.is_unique()).count() as u64 <= copies + 1);
            flush(&db).await;
            assert_eq!(db.stats().bytes() / 20_000, copies);

            let copy = open(Options::default(), shares).await;
            let mut restore = copy.restore().await;
            for (key, seq, value) in listed(&db.snapshot(metadata(0)).await.unwrap())
                .await
                .unwrap()
            {
                restore.add(&key, seq, value.as_deref()).await.unwrap();
            }
            restore.finish(metadata(0)).await.unwrap();
            assert_eq!(copy.stats().bytes() / 20_000, copies);
        });
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn similar_values_stay_apart_through_flushes_and_compactions(
        length in prop::sample::select(vec![20_usize, 60, 120, 2_000]),
        writes in prop::collection::vec((0_u8..3, 0_usize..40, prop::option::weighted(0.2, 0_usize..2_000), 0..20), 1..150),
    ) {
        block_on(async {
            let db = open(Options::test_min(), true).await;
            let mut model = Model::default();
            let mut watermark = 0;
            for (seq, &(key, head_length, changed, step)) in (1..).zip(&writes) {
                let head = noise(seq, head_length);
                let mut tail = noise(0, length);
                if let Some(place) = changed {
                    tail[place % length] ^= 1;
                }
                model.write(&[key], seq, Some(&[&head[..], &tail].concat()));
                db.write_shared(&[key], seq, &head, &tail.into());
                match step {
                    0 | 1 => flush(&db).await,
                    2 => watermark = seq / 2,
                    _ => db.set_gc_watermark(watermark),
                }
            }
            for at in watermark..=writes.len() as Seq {
                assert_agrees(&db, &model, at).await;
            }
            assert_eq!(db.verify().await.unwrap().findings, []);
        });
    }
}
