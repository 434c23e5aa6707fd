//! The example in `src/migration/format1/on_machine.rs` of release 0.3, with its hidden lines.

async fn example() -> Result<(), Box<dyn std::error::Error>> {
use std::{path::Path, sync::Arc};
use sisyphus::{env::OsDisk, migration::migrate, store::{Store, StoreOptions}};

migrate(Path::new("data/db"), Path::new("new-data/db")).await?;
let disk = Arc::new(OsDisk::open(Path::new("new-data"))?);
let store = Store::open(disk, "db", StoreOptions::default()).await?;
Ok(())
}
