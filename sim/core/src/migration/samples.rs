//! The directories that release 0.1 wrote (`tests/data/0.1.0/keep`), unpacked once per process.

use std::{collections::BTreeMap, sync::LazyLock};

use bytes::Bytes;

/// The files of an archive by path.
pub(super) type SampleFiles = BTreeMap<String, Bytes>;

/// Three members of a cluster, and the changes that it acknowledged.
pub(super) static CLUSTER: LazyLock<SampleFiles> = LazyLock::new(|| {
    unpack(include_bytes!(
        "../../../../tests/data/0.1.0/cluster.tar.gz"
    ))
});

/// An embedded store, and its contents.
pub(super) static STORE: LazyLock<SampleFiles> =
    LazyLock::new(|| unpack(include_bytes!("../../../../tests/data/0.1.0/store.tar.gz")));

/// The length of a gzip header before the name of the file, in bytes.
const GZIP_HEAD_BYTES: usize = 10;

/// The size of a block of a tar archive, in bytes.
const BLOCK_BYTES: usize = 512;

/// Returns the files below a directory, by their paths from there. A lock is no file of a disk.
pub(super) fn below<'a>(
    files: &'a SampleFiles,
    dir: &'a str,
) -> impl Iterator<Item = (&'a str, &'a Bytes)> {
    let inside = files.iter().filter_map(move |(path, content)| {
        Some((path.strip_prefix(dir)?.strip_prefix('/')?, content))
    });
    inside.filter(|(path, _)| *path != "LOCK")
}

/// Returns the regular files of an archive as Python's `tarfile` writes it: its gzip header has a name, and no other option.
fn unpack(archive: &[u8]) -> SampleFiles {
    let stream = archive[GZIP_HEAD_BYTES..]
        .splitn(2, |byte| *byte == 0)
        .nth(1);
    let tar = miniz_oxide::inflate::decompress_to_vec(stream.expect("a name"));
    let (mut rest, mut files) = (
        Bytes::from(tar.expect("an intact archive")),
        SampleFiles::new(),
    );
    while rest.first().is_some_and(|byte| *byte != 0) {
        let head = rest.split_to(BLOCK_BYTES);
        let text = |field: &[u8]| {
            String::from_utf8_lossy(field)
                .trim_matches(['\0', ' '])
                .to_owned()
        };
        let length = usize::from_str_radix(&text(&head[124..136]), 8).expect("a length");
        let content = rest
            .split_to(length.next_multiple_of(BLOCK_BYTES))
            .slice(..length);
        if head[156] == b'0' {
            files.insert(text(&head[..100]), content);
        }
    }
    files
}
