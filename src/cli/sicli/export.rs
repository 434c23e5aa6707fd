//! `sicli export --to`: copies all keys and leases into an etcd.
//!
//! It is an ordinary client of both, so everything is written anew: revisions and versions begin from 1 there. All keys are
//! read at one revision. A lease keeps its id and gets its whole duration again, as after the election of a leader, so that
//! it does not end before its owner has found the other store. The deadline of a Redis key becomes a lease with the time that is left,
//! and with an id by which an import makes a deadline of it again.
//!
//! An export that was interrupted is repeated with `--overwrite`.

use std::{collections::BTreeMap, ffi::OsString, path::PathBuf};

use bytes::Bytes;
use clap::{ArgGroup, Args as ClapArgs};
use serde_json::json;
use sisyphus_input::count_of;

use super::{
    CommandError, CommandResult, NO,
    kv::{ScanPages, prefix_scan},
    output::Output,
    put_batch::PutBatch,
};
use crate::{
    client::{Client, Login, ScanRequest},
    machine::{Expiry, exported_lease_id},
    proto::{etcdserverpb::PutRequest, mvccpb::KeyValue},
};

#[derive(Debug, ClapArgs)]
#[command(group = ArgGroup::new("destination").args(["prefix", "to"]).required(true))]
pub(super) struct ExportArgs {
    /// Print the keys with this prefix, one JSON object on each line, for `sicli import`
    #[arg(conflicts_with_all = ["to", "to_cacert", "to_cert", "to_key", "to_user", "overwrite"])]
    pub prefix: Option<OsString>,
    /// Endpoints of the etcd
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT,..")]
    pub to: Vec<String>,
    /// Its CA certificates (PEM)
    #[arg(long, value_name = "FILE")]
    pub to_cacert: Option<PathBuf>,
    /// Certificate for it
    #[arg(long, value_name = "FILE", requires = "to_key")]
    pub to_cert: Option<PathBuf>,
    /// Private key of that certificate
    #[arg(long, value_name = "FILE", requires = "to_cert")]
    pub to_key: Option<PathBuf>,
    /// User of the etcd, if it has any
    #[arg(long, value_name = "NAME:PASSWORD")]
    pub to_user: Option<Login>,
    /// Write into an etcd that has keys already; those that are not exported stay
    #[arg(long)]
    pub overwrite: bool,
}

/// A copy in progress.
struct Export {
    source: Client,
    target: Client,
    /// The leases that were looked up. False for those that have ended.
    leases: BTreeMap<i64, bool>,
    /// The leases that stand for deadlines, by the ids of those.
    deadlines: BTreeMap<i64, i64>,
    batch: PutBatch,
}

pub(super) async fn run(
    source: Client,
    target: Client,
    args: &ExportArgs,
    output: &Output,
) -> CommandResult {
    let mut export = Export {
        source,
        target: target.without_identity(),
        leases: BTreeMap::new(),
        deadlines: BTreeMap::new(),
        batch: PutBatch::default(),
    };
    if !args.overwrite {
        export.check_empty().await?;
    }
    let revision = export.copy().await?;
    let keys = export.batch.written;
    let leases = export.leases.values();
    let leases = leases.filter(|exists| **exists).count();
    let text = format!(
        "copied {} and {} as of revision {revision}; revisions begin anew in etcd, so clients must \
         read their keys before they watch them",
        count_of(keys, "key"),
        count_of(leases, "lease")
    );
    let value = json!({ "keys": keys, "leases": leases, "revision": revision });
    output.success(&text, &value)
}

impl Export {
    async fn check_empty(&mut self) -> Result<(), CommandError> {
        let first = ScanRequest {
            limit: 1,
            keys_only: true,
            ..prefix_scan(Bytes::new())
        };
        match self.target.scan(&first).await?.kvs.is_empty() {
            true => Ok(()),
            false => Err(CommandError::new(
                NO,
                "the etcd has keys already: use --overwrite to write into it anyway",
            )),
        }
    }

    /// Copies everything. Returns the revision that was read.
    async fn copy(&mut self) -> Result<u64, CommandError> {
        for id in self.target.leases().await? {
            self.leases.insert(id, true);
        }
        for id in self.source.leases().await? {
            self.copy_lease(id).await?;
        }
        let mut pages = ScanPages::new(prefix_scan(Bytes::new()), u64::MAX);
        while let Some(kvs) = pages.next(&mut self.source).await? {
            for kv in kvs {
                self.copy_key(kv).await?;
            }
        }
        self.batch.send(&mut self.target).await?;
        Ok(pages.revision())
    }

    async fn copy_key(&mut self, kv: KeyValue) -> Result<(), CommandError> {
        let is_deadline = Expiry::of(kv.lease).is_some() && !self.leases.contains_key(&kv.lease);
        let lease = if is_deadline {
            self.copy_deadline(kv.lease).await?
        } else {
            (kv.lease == 0 || self.copy_lease(kv.lease).await?).then_some(kv.lease)
        };
        let Some(lease) = lease else {
            // The lease has ended since the revision that is read, and the key with it.
            return Ok(());
        };
        let put = PutRequest {
            key: kv.key,
            value: kv.value,
            lease,
            ..PutRequest::default()
        };
        self.batch.add(&mut self.target, put).await
    }

    /// Creates a lease with the time of one in the source, unless it exists. Returns false if that has ended.
    async fn copy_lease(&mut self, id: i64) -> Result<bool, CommandError> {
        if let Some(exists) = self.leases.get(&id) {
            return Ok(*exists);
        }
        let lease = self.source.lease_time(id, false).await?;
        let exists = lease.ttl > 0;
        if exists {
            self.target.grant_lease(lease.granted_ttl, id).await?;
        }
        self.leases.insert(id, exists);
        Ok(exists)
    }

    /// Creates the lease that stands for a deadline, unless it exists, and returns its id. `None` if `deadline` was the id of a
    /// lease that has ended.
    async fn copy_deadline(&mut self, deadline: i64) -> Result<Option<i64>, CommandError> {
        if let Some(id) = self.deadlines.get(&deadline) {
            return Ok(Some(*id));
        }
        let lease = self.source.lease_time(deadline, false).await?;
        if lease.ttl <= 0 {
            return Ok(None);
        }
        let is_taken = |id| self.leases.contains_key(&id);
        let id = exported_lease_id(
            lease.granted_ttl.unsigned_abs(),
            self.leases.len(),
            is_taken,
        );
        self.target.grant_lease(lease.granted_ttl, id).await?;
        self.leases.insert(id, true);
        self.deadlines.insert(deadline, id);
        Ok(Some(id))
    }
}
