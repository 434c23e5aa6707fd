//! The data of etcd and of release 0.1. [`sisyphus_migration`] documents their design.

pub use sisyphus_migration::{
    BboltError, ImportError, ImportSource, ImportSummary, MigrateError, Migrated, import, migrate,
};
