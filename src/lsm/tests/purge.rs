//! Keys that the owner has given up.

use std::sync::Arc;

use super::model::{listed, metadata, noise, seen_all};
use crate::{
    env::{MemDisk, task::block_on},
    lsm::*,
};

#[test]
fn hidden_keys_stay_in_snapshots_until_they_are_purged() {
    block_on(async {
        let db = Db::open(Arc::new(MemDisk::new()), "db", Options::test_min());
        let db = db.await.unwrap();
        for seq in 1..=400_u64 {
            db.write_joined(&seq.to_be_bytes(), seq, Some([&noise(seq, 40), &[]]));
            if seq % 20 == 0 {
                db.freeze(metadata(seq)).await.unwrap();
            }
        }
        db.flush().await.unwrap();
        let is_even: KeyFilter = Arc::new(|key| key[7] % 2 == 0);
        db.show_only(is_even.clone());
        assert_eq!(seen_all(&db, 400).await.unwrap().len(), 200);
        assert_eq!(listed(&db.pin()).await.unwrap().len(), 400);

        db.keep_only(is_even);
        let mut turns = 0;
        while listed(&db.pin()).await.unwrap().len() > 200 {
            turns += 1;
            assert!(turns < 10_000, "the odd keys stay");
            crate::env::task::yield_now().await;
        }
        assert_eq!(seen_all(&db, 400).await.unwrap().len(), 200);
    });
}
