//! The example in `docs/storage.md` of release 0.2, in a function with the imports that the page names.

use std::{path::Path, sync::Arc};

use sisyphus::{env::OsDisk, store::*};

async fn example() -> Result<(), Box<dyn std::error::Error>> {
// The example begins here.
let disk = Arc::new(OsDisk::open(Path::new("data"))?);
let store = Store::open(disk, "db", StoreOptions::default()).await?;
store.put(b"key", b"value").await?;
let found = store.get(b"key").await?;
// The example ends here.
assert_eq!(found.unwrap(), "value");
Ok(())
}

#[test]
fn runs() {
    super::run_in_empty_directory(module_path!(), || super::block_on(example()));
}
