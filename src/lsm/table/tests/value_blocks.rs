//! Tables with value blocks.

use super::*;
use crate::lsm::{key_version::VALUE_HEAD_BYTES, yielding::Yielder};

const FILE: &str = "000000000001.table";

/// A table in version 3 of the format, with the versions of [`sample`].
const FROZEN: &[u8] = include_bytes!("../../../../tests/data/table-version-3-grouped.table");

/// The same as releases 0.3 and 0.4 write it, with each data block behind its value blocks.
const INTERLEAVED: &[u8] = include_bytes!("../../../../tests/data/table-version-3.table");

/// Values that share a value block, that fill one, and that stay beside their keys.
fn sample() -> Versions {
    let version = |key: u8| {
        let length = [3, 50, 60, 400][usize::from(key % 4)];
        let value = (key != 9).then(|| (0..length).map(|at: u32| at as u8 ^ key).collect());
        ((vec![b'k', key], Reverse(7)), value)
    };
    (0..12).map(version).collect()
}

async fn findings(table: &Table) -> usize {
    let mut report = VerifyReport::default();
    table.check(&mut report, &mut Yielder::new(None)).await;
    report.findings.len()
}

#[test]
fn the_format_with_value_blocks_is_frozen() {
    let (disk, _) = block_on(build_separating(&sample(), 0, 40));
    assert_eq!(disk.contents(FILE), FROZEN);
}

#[test]
fn a_table_with_data_blocks_between_its_value_blocks_opens_whole() {
    block_on(async {
        let (_, info) = build_separating(&sample(), 0, 40).await;
        let disk = MemDisk::new();
        let file = disk.create(FILE).await.expect("a file");
        file.append(INTERLEAVED).await.expect("a write");
        let table = table(&disk, info);
        assert_eq!(findings(&table).await, 0);
        let first = TableCursor::first(&table, Caching::Pass).await;
        assert_eq!(rest(&table, first.expect("a cursor")).await, sample());
    });
}

#[test]
fn the_data_blocks_of_a_group_are_adjacent() {
    block_on(async {
        let (disk, info) = build_separating(&sample(), 0, 40).await;
        let table = table(&disk, info);
        assert_eq!(findings(&table).await, 0);
        let tail = table.tail().await.expect("an index");
        assert_eq!(tail.version, 3);
        let blocks = Vec::from_iter((0..).map_while(|slot| tail.index.handle(slot)));
        assert!(blocks.len() > 2);
        assert!(blocks.is_sorted_by(|one, next| one.offset + one.length == next.offset));
    });
}

#[test]
fn a_table_without_large_values_keeps_the_version_of_release_0_2() {
    let (plain, _) = block_on(build(&sample(), 0));
    let (separating, _) = block_on(build_separating(&sample(), 0, 401));
    assert_eq!(separating.contents(FILE), plain.contents(FILE));
}

#[test]
fn keys_and_heads_are_read_without_a_value_block() {
    block_on(async {
        let (disk, info) = build_separating(&sample(), 0, 40).await;
        // The first block is a value block.
        disk.flip_bit(FILE, 0);
        let table = table(&disk, info);
        for ((key, _), value) in sample() {
            let found = table.get_part(&key, 9, ValuePart::Head).await;
            let (_, head) = found.expect("a read").expect("a version");
            let expected = value.map(|value| value[..value.len().min(VALUE_HEAD_BYTES)].to_vec());
            assert_eq!(head.map(|head| head.to_vec()), expected);
        }
        assert!(table.get(&[b'k', 1], 9).await.is_err());
    });
}

#[test]
fn a_check_reads_every_byte() {
    block_on(async {
        let (disk, info) = build_separating(&sample(), 0, 40).await;
        assert_eq!(findings(&table(&disk, info.clone())).await, 0);
        for offset in 0..info.bytes as usize {
            let damaged = disk.restart_keeping_unsynced();
            damaged.flip_bit(FILE, offset);
            assert_eq!(
                findings(&table(&damaged, info.clone())).await,
                1,
                "{offset}"
            );
        }
    });
}
