//! Restores and imports into an empty data directory, repeated after power losses, and the contents that they leave.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use serde_json::json;
use sisyphus::{
    backup::{
        BackupError, BackupReader, RestoreOptions, RestoreTarget, accept, restore, restore_with,
    },
    config::Limits,
    env::{Disk, File, MemDisk},
    lifecycle::{founding_member, node_config},
    machine::{Access, ChangeEvent, Expiry, KeyRange, KeyValue, Machine, Query, Reader},
    migration,
    migration::{ImportError, ImportSource},
    node::{NodeConfig, StartError, look},
    rng::Rng,
    types::{Index, NodeId, Revision},
};

use super::{
    Backups, LoneNode, lone_config,
    object_store::PlaceCopy,
    sources::{RestoreData, RestoreInput},
};
use crate::{
    coverage::StateTransition,
    disk::Drive,
    oracle::{OracleResult, Violation, backups::RestoredImage},
    stored_state::{STORE_DIR, read_log},
    trace::EventSource,
    workbench::{DiskCut, Workbench},
    world::World,
};

/// The number of entries by which the log of a restored cluster is ahead.
const AHEAD: Index = 1_000_000_000;

/// The size of the events that are read at a time, in bytes.
const PAGE_BYTES: usize = 1 << 20;

/// A founder whose data directory was restored and checked.
pub(in crate::world) struct RestoredFounder {
    pub drive: Drive,
    pub image: RestoredImage,
    /// The last entry of the lost cluster in its state.
    pub through: Index,
}

/// The reason why a tool has not restored.
enum RestoreFailure {
    /// The data directory is complete already.
    NotEmpty,
    Other(String),
}

impl From<BackupError> for RestoreFailure {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Node(StartError::NotEmpty) => RestoreFailure::NotEmpty,
            error => RestoreFailure::Other(error.to_string()),
        }
    }
}

impl From<ImportError> for RestoreFailure {
    fn from(error: ImportError) -> Self {
        match error {
            ImportError::Node(StartError::NotEmpty) => RestoreFailure::NotEmpty,
            error => RestoreFailure::Other(error.to_string()),
        }
    }
}

impl RestoreInput {
    /// Returns the number of revisions that a restore with this flag leaves out. An import leaves out none.
    pub fn revisions_ahead(&self, bump: Option<u64>) -> Option<u64> {
        match self.data {
            RestoreData::File {
                is_import: true, ..
            } => Some(0),
            _ => bump,
        }
    }

    /// Restores the data into so many shards, and checks that a node on them has the keys of `image` and continues after it.
    pub(super) async fn start_in_shards(
        &self,
        shards: u32,
        image: &RestoredImage,
        rng: Rng,
    ) -> OracleResult {
        // A file in etcd's format becomes one shard.
        if image.index.is_none() {
            return Ok(());
        }
        let description = &self.wanted.description;
        let wrong =
            |what| Violation::new("REST", format!("{description} in {shards} shards: {what}"));
        let disk = Arc::new(MemDisk::new());
        match run_tool(self.data.clone(), lone_config(), disk.clone(), None, shards).await {
            Ok(_) => {}
            Err(RestoreFailure::NotEmpty) => return Err(wrong("it is not empty".to_owned())),
            Err(RestoreFailure::Other(error)) => return Err(wrong(error)),
        }
        let node = LoneNode::start(disk, rng).await.map_err(wrong)?;
        node.check_continues(image).await.map_err(wrong)
    }

    /// Returns the same data for a restore, if it is that of an import.
    pub fn without_import(mut self) -> RestoreInput {
        if let RestoreData::File { is_import, .. } = &mut self.data {
            *is_import = false;
        }
        self
    }
}

impl Backups {
    /// Restores the data directory of a founder from data of the cluster of `origin`, with the flag `--bump-revision`, and
    /// checks it. `None` if the restore fails, and may.
    pub(in crate::world) async fn restore(
        &self,
        origin: &World,
        input: &RestoreInput,
        (founder, bump): (NodeId, Option<u64>),
        power_losses: u64,
        rng: &Rng,
    ) -> Result<Option<RestoredFounder>, Violation> {
        let world = self.world.get();
        let mut rng = rng.fork(&founder.to_string());
        let description = &input.wanted.description;
        let wrong = |what| Violation::new("REST", format!("restoring {description}: {what}"));
        let (config, bench) = (
            world.founder_config(founder),
            Workbench::new(founder, &mut rng),
        );
        let mut attempt = 0;
        let reported = loop {
            if attempt < power_losses {
                bench.arm(Some(DiskCut::draw_for_recovery(&mut rng)));
            }
            let local = founding_member(&config, &Rng::new(rng.next_u64()));
            let (data, node) = (input.data.clone(), node_config(&config, &local));
            let result = bench.run(|disk| run_tool(data, node, disk, bump, 1)).await;
            let text = || json!({ "text": format!("{founder} restores {description}") });
            world.note(EventSource::World, "data-restored", &[attempt], text);
            let failure = match result {
                Some(Ok(revision)) => break Some(revision),
                Some(Err(RestoreFailure::NotEmpty)) if attempt > 0 => break None,
                Some(Err(RestoreFailure::NotEmpty)) => return Err(wrong("it is not empty".into())),
                Some(Err(RestoreFailure::Other(error))) if !input.may_fail => {
                    return Err(wrong(error));
                }
                failure => failure,
            };
            check_unfinished(&bench.drive.image(attempt), &config.limits)
                .await
                .map_err(wrong)?;
            if failure.is_some() {
                world.saw("a restore was refused");
                return Ok(None);
            }
            world.saw("a restore was repeated after a power loss");
            attempt += 1;
        };
        let ahead = input.revisions_ahead(bump);
        let image = Box::pin(read_image(&bench.drive, &config.limits, ahead, &mut rng)).await;
        let image = image.map_err(wrong)?;
        if let Some(reported) = reported.filter(|reported| *reported != image.revision) {
            let what = format!("it reports revision {reported}, and has {}", image.revision);
            return Err(wrong(what));
        }
        origin.await_oracles().await;
        let through =
            origin.ask_oracles(|oracles| oracles.check_restored(&input.wanted, &image))?;
        let kinds = origin.ask_oracles(|oracles| oracles.state_kinds(through));
        (world.monitor.lock().rare.matrix).record(StateTransition::Restore, kinds);
        world.saw(match (&input.data, image.index) {
            (RestoreData::Stored { until: None, .. }, _) => "a backup was restored",
            (RestoreData::Stored { .. }, _) => "an archived log was replayed",
            (RestoreData::File { .. }, Some(_)) => "a snapshot file was restored",
            (RestoreData::File { .. }, None) => "a snapshot in etcd's format was read",
        });
        Ok(Some(RestoredFounder {
            drive: bench.drive.clone(),
            image,
            through,
        }))
    }
}

/// Runs `sicli backup restore` or `sisyphus import`. Returns the last revision of the data.
async fn run_tool(
    data: RestoreData,
    node: NodeConfig,
    disk: Arc<dyn Disk>,
    bump: Option<u64>,
    shards: u32,
) -> Result<Revision, RestoreFailure> {
    let mut options = RestoreOptions {
        until: None,
        revisions_ahead: bump.unwrap_or(0),
        key_hash: None,
    };
    let target = RestoreTarget {
        revisions_ahead: bump,
        shards,
    };
    let restored = match data {
        RestoreData::Stored {
            place,
            name,
            manifest,
            until,
        } => {
            let store = PlaceCopy::open(place).0;
            let reader = BackupReader::stored(&store, &name, &manifest);
            (options.until, options.key_hash) = (until, Some(manifest.contents.key_hash));
            match bump {
                Some(_) => Box::pin(restore(reader, node, disk, options, |_| ())).await?,
                None => Box::pin(restore_with(reader, node, disk, options, target, |_| ())).await?,
            }
        }
        RestoreData::File { bytes, is_import } => {
            let file = file_of(&bytes).await?;
            let is_etcd = migration::is_etcd_database(file.as_ref()).await;
            if is_import {
                migration::verify(file.clone()).await?;
                let is_copy = false;
                let import = migration::import(ImportSource { file, is_copy }, node, disk, &|_| ());
                return Ok(Box::pin(import).await?.revision);
            } else if is_etcd.map_err(BackupError::from)? {
                let state = Box::pin(migration::import_backup(file, node, disk, &|_| ())).await?;
                Box::pin(accept(state, bump, None)).await?
            } else {
                let reader = BackupReader::file(file, "snapshot.db".to_owned());
                Box::pin(restore_with(reader, node, disk, options, target, |_| ())).await?
            }
        }
    };
    Ok(restored.revision)
}

async fn file_of(bytes: &Bytes) -> Result<Arc<dyn File>, BackupError> {
    let file = MemDisk::default().create("snapshot.db").await?;
    file.append(bytes).await?;
    Ok(file)
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

/// Checks that no node would start on a part of the data. Errors: the part.
async fn check_unfinished(drive: &Drive, limits: &Limits) -> Result<(), String> {
    match look(drive.boot().as_ref()).await {
        Err(StartError::UnfinishedImport) | Ok(None) => return Ok(()),
        Err(error) => return Err(format!("an interrupted attempt leaves this: {error}")),
        Ok(Some(_)) => {}
    }
    let has_state = drive.usage(STORE_DIR).files > 0;
    let log = Box::pin(read_log(drive, limits)).await?;
    let (base, applied) = (log.restored.base.at.index, log.applied);
    match base == applied && has_state == (applied > 0) {
        true => Ok(()),
        false => Err(format!(
            "a node would start on an interrupted attempt, with a log after {base} and a state at {applied}"
        )),
    }
}

/// Reads the data directory of a founder that was restored with this number of revisions left out. Errors: its defect.
async fn read_image(
    drive: &Drive,
    limits: &Limits,
    ahead: Option<u64>,
    rng: &mut Rng,
) -> Result<RestoredImage, String> {
    let drive = drive.image(0);
    let disk = drive.boot();
    if look(disk.as_ref()).await.map_err(text)?.is_none() {
        return Err("the data directory is empty".to_owned());
    }
    let machine = Machine::open(disk, STORE_DIR, limits).await.map_err(text)?;
    let (reader, base) = (machine.reader(), machine.applied().index);
    if reader.is_sealed() != ahead.is_none() {
        return Err(match ahead {
            Some(ahead) => format!("it is sealed, although it begins {ahead} revisions ahead"),
            None => "it is not sealed".to_owned(),
        });
    }
    let (latest, compacted) = (reader.revision(), reader.compacted());
    let past = rng.between(compacted.max(1), latest);
    let history = machine.snapshot().into_history();
    let leases = history.leases.iter();
    let keys = all_keys(&reader, latest).await?;
    let events = all_events(&reader).await?;
    check_attachments(&reader, &keys, &events).await?;
    Ok(RestoredImage {
        index: base.checked_sub(AHEAD).filter(|index| *index > 1),
        base,
        revision: latest.saturating_sub(ahead.unwrap_or(0)),
        compacted,
        keys,
        events,
        past: match past < latest {
            true => Some((past, all_keys(&reader, past).await?)),
            false => None,
        },
        leases: leases.map(|(id, lease)| (*id, lease.ttl_s)).collect(),
        auth: history.settings.auth.clone(),
    })
}

async fn all_keys(reader: &Reader, revision: Revision) -> Result<Vec<KeyValue>, String> {
    let mut query = Query {
        revision,
        skip_count: true,
        ..Query::of(KeyRange::all())
    };
    let mut keys: Vec<KeyValue> = Vec::new();
    loop {
        let (_, page) = reader.query(&query).await.map_err(text)?;
        keys.extend(page.kvs);
        match keys.last().filter(|_| page.more) {
            Some(last) => query.keys.start = [&last.key[..], &[0]].concat().into(),
            None => return Ok(keys),
        }
    }
}

async fn all_events(reader: &Reader) -> Result<Vec<ChangeEvent>, String> {
    let mut events = Vec::new();
    let mut read = reader.compacted();
    while read < reader.revision() {
        let page = reader.events(&KeyRange::all(), read + 1, PAGE_BYTES).await;
        let page = page.map_err(text)?;
        events.extend(page.events);
        read = page.through;
    }
    Ok(events)
}

/// Checks that each lease that a key has or had lists exactly its present keys. Errors: a lease that does not.
async fn check_attachments(
    reader: &Reader,
    keys: &[KeyValue],
    events: &[ChangeEvent],
) -> Result<(), String> {
    let versions = (keys.iter()).chain(events.iter().filter_map(|event| event.kv.as_ref()));
    let leases = versions.map(|kv| kv.lease);
    for id in BTreeSet::from_iter(leases.filter(|id| *id != 0 && Expiry::of(*id).is_none())) {
        let listed = reader.lease_keys(id, Access::Read).await.map_err(text)?;
        let attached = keys.iter().filter(|kv| kv.lease == id);
        if !attached.map(|kv| &kv.key).eq(&listed) {
            return Err(format!(
                "lease {id} lists other keys than those that have it"
            ));
        }
    }
    Ok(())
}
