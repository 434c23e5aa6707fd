use std::sync::Arc;

use super::*;
use crate::env::{Disk, File, MemDisk};

/// The size of a page in bytes.
const PAGE_BYTES: usize = 1_024;

/// Keys with their values, ascending.
type BucketContents = Vec<(Vec<u8>, Vec<u8>)>;

/// Returns a database with these buckets. Its pages have few elements, so that small buckets have several.
pub(crate) fn database(buckets: &[(&'static str, BucketContents)]) -> Vec<u8> {
    let mut writer = BboltWriter::new(BboltShape {
        page_bytes: PAGE_BYTES,
        node_bytes: 216,
    });
    for (name, contents) in buckets {
        for (key, value) in contents.clone() {
            writer.add(key.into(), value.into());
        }
        writer.end_bucket(name);
    }
    [writer.finish(), writer.take()].concat()
}

/// Returns a file with these contents.
async fn file(bytes: &[u8]) -> Arc<dyn File> {
    let file = MemDisk::new().create("db").await.unwrap();
    file.append(bytes).await.unwrap();
    file
}

/// Returns the contents of a bucket; `None` if it does not exist.
async fn read(bytes: &[u8], name: &str) -> Result<Option<BucketContents>, BboltError> {
    let store = BboltFile::open(file(bytes).await, bytes.len() as u64).await?;
    let Some(mut entries) = store.bucket(name).await? else {
        return Ok(None);
    };
    let mut contents = Vec::new();
    while let Some(entry) = entries.next().await? {
        contents.push((entry.key.to_vec(), entry.value.to_vec()));
    }
    Ok(Some(contents))
}

fn numbered(count: u32, value_bytes: usize) -> BucketContents {
    let entry = |n: u32| (n.to_be_bytes().to_vec(), vec![n as u8; value_bytes]);
    (0..count).map(entry).collect()
}

fn example() -> Vec<u8> {
    database(&[
        ("empty", vec![]),
        ("inline", numbered(2, 9)),
        ("large", numbered(3, 2 * PAGE_BYTES)),
        ("tree", numbered(60, 20)),
    ])
}

#[tokio::test]
async fn buckets_are_read_in_every_form() {
    let bytes = example();
    for (name, contents) in [
        ("empty", Some(vec![])),
        ("inline", Some(numbered(2, 9))),
        ("large", Some(numbered(3, 2 * PAGE_BYTES))),
        ("tree", Some(numbered(60, 20))),
        ("unknown", None),
    ] {
        assert_eq!(read(&bytes, name).await.unwrap(), contents, "{name}");
    }
}

#[tokio::test]
async fn trees_of_every_size_are_read_back_and_no_branch_has_an_only_child() {
    for count in 0..400 {
        let bytes = database(&[("tree", numbered(count, 60))]);
        let found = read(&bytes, "tree").await.unwrap();
        assert_eq!(found, Some(numbered(count, 60)));
        let mut branches = bytes.chunks(PAGE_BYTES).filter(|page| page[8] == 1);
        assert!(branches.all(|page| page[10] >= 2), "{count}");
    }
}

#[tokio::test]
async fn either_meta_page_suffices() {
    for meta in [0, PAGE_BYTES] {
        let mut bytes = example();
        bytes[meta + 40] ^= 1;
        assert_eq!(read(&bytes, "tree").await.unwrap(), Some(numbered(60, 20)));
    }
    let mut bytes = example();
    (bytes[40], bytes[PAGE_BYTES + 40]) = (0xff, 0xff);
    assert!(matches!(
        read(&bytes, "tree").await,
        Err(BboltError::NoMeta)
    ));
    assert!(matches!(
        read(b"text", "tree").await,
        Err(BboltError::NoMeta)
    ));
}

#[tokio::test]
async fn damage_is_an_error_or_other_contents_but_never_a_panic() {
    let good = database(&[("inline", numbered(2, 9)), ("tree", numbered(30, 9))]);
    for at in 0..good.len() {
        for flip in [1, 0x80, 0xff] {
            let mut bad = good.clone();
            bad[at] ^= flip;
            for name in ["inline", "tree"] {
                if let Ok(Some(contents)) = read(&bad, name).await {
                    assert!(contents.len() <= 5 * good.len() / PAGE_BYTES);
                }
            }
        }
    }
    for length in (0..good.len()).step_by(37) {
        assert!(read(&good[..length], "tree").await.is_err(), "{length}");
    }
}

#[tokio::test]
async fn a_circle_of_pages_ends_in_an_error() {
    let mut bytes = database(&[("tree", numbered(60, 20))]);
    let pages = bytes.len() / PAGE_BYTES;
    // The first element of every branch leads to the last branch, which is the root of the bucket.
    let branches: Vec<usize> = (2..pages)
        .filter(|id| bytes[id * PAGE_BYTES + 8] == 1)
        .collect();
    let root = *branches.last().unwrap() as u64;
    for branch in branches {
        let child = branch * PAGE_BYTES + 16 + 8;
        bytes[child..child + 8].copy_from_slice(&root.to_le_bytes());
    }
    let error = read(&bytes, "tree").await.unwrap_err().to_string();
    assert!(error.contains("in a circle"), "{error}");
}
