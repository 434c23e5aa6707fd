//! The example in `src/lsm/store/mod.rs` of release 0.1, with its hidden lines.

async fn example() -> Result<(), Box<dyn std::error::Error>> {
use std::{path::Path, sync::Arc};
use sisyphus::{env::OsDisk, lsm::{Store, StoreOptions, WriteBatch}};

let disk = Arc::new(OsDisk::open(Path::new("data"))?);
let store = Store::open(disk, "db", StoreOptions::default()).await?;
store.put(b"key", b"value").await?;
let mut batch = WriteBatch::new();
batch.put(b"other", b"value");
batch.delete(b"key");
store.write(&batch).await?;
assert_eq!(store.get(b"key").await?, None);
Ok(())
}

// The example ends here.

#[test]
fn runs() {
    super::run_in_empty_directory(module_path!(), || super::block_on(example()));
}
