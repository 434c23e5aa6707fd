//! `sisyphus migrate` on the samples of release 0.1.

use std::{ops::Bound, sync::Arc};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sisyphus::{
    config::{Config, Limits},
    env::Disk,
    lifecycle::settings::Settings,
    migration::{MigrateError, OldDirectory},
    node::{StartError, look},
    rng::Rng,
    store::{Store, StoreError, StoreOptions},
    types::{Index, NodeId, Term},
};

use super::{
    attempt::ConversionAttempt,
    cluster::{KnownChange, serve_through_power_loss},
    limits,
    samples::{CLUSTER, STORE, SampleFiles, below},
    write_files,
};
use crate::{
    disk::{DiskFaults, Drive},
    plan::DiskModel,
    stored_state::{files_of, read_log},
    trace::SideTrace,
    workbench::Workbench,
};

/// The members of the sample, with the term, the last entry in the tables and the last one in the log of each.
const MEMBERS: [(u64, (Term, Index, Index)); 3] =
    [(1, (1, 480, 609)), (3, (1, 0, 608)), (4, (1, 569, 582))];

/// The migration of a sample.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Format1Plan {
    /// True for the embedded store, false for the members of the cluster.
    is_store: bool,
    /// The size of the memtables, tables and segments that the migration writes, in bytes.
    file_bytes: usize,
    /// The attempts that have faults.
    pub attempts: Vec<ConversionAttempt>,
}

impl Format1Plan {
    /// Draws a plan.
    pub fn draw(rng: &mut Rng) -> Format1Plan {
        Format1Plan {
            is_store: rng.chance(0.4),
            file_bytes: *rng.pick(&[16 << 10, 32 << 10, 128 << 10]),
            attempts: ConversionAttempt::draw_all(rng, 150),
        }
    }

    /// Runs the plan. Errors: the violation.
    pub async fn run(&self, rng: &mut Rng, trace: &SideTrace) -> Result<(), String> {
        if self.is_store {
            let attempts = ConversionAttempt::of(&self.attempts, 0, 1);
            let bench = self
                .migrate(&STORE, "embedded/db", &attempts, rng, trace)
                .await?;
            // The store has been opened, and may have taken writes.
            bench.drive.lose_power();
            return match self.is_complete(&bench).await? {
                true => Ok(()),
                false => Err("a store that was open is unfinished after a power loss".to_owned()),
            };
        }
        let mut members = Vec::new();
        for (place, (id, known)) in MEMBERS.into_iter().enumerate() {
            let attempts = ConversionAttempt::of(&self.attempts, place, MEMBERS.len());
            let dir = format!("node-{id}");
            let bench = self.migrate(&CLUSTER, &dir, &attempts, rng, trace).await?;
            let line = command_line(place);
            check_log(&bench.drive, &line.config.limits, known).await?;
            members.push((line, bench.drive.clone()));
        }
        serve_through_power_loss(members, |_| (), known_changes(), rng).await
    }

    /// Repeats the migration of a sample's directory until the target opens. Returns the machine of the target.
    async fn migrate(
        &self,
        sample: &SampleFiles,
        dir: &str,
        attempts: &[ConversionAttempt],
        rng: &mut Rng,
        trace: &SideTrace,
    ) -> Result<Arc<Workbench>, String> {
        let wrong = |what: &str| Err(format!("the migration of {dir} {what}"));
        let bench = Workbench::traced(NodeId(1), rng, trace.clone());
        let source = Drive::new(
            rng.next_u64(),
            NodeId(0),
            DiskModel::IDEAL,
            Arc::new(|_, _| {}),
        );
        write_files(&source, below(sample, dir)).await;
        for attempt in attempts {
            source.set_faults(attempt.read_faults());
            let conversion = convert(source.boot(), bench.drive.boot(), self.file_bytes);
            let result = attempt.run(&bench, conversion).await;
            match (result, self.is_complete(&bench).await?) {
                (Some(Ok(())), false) => {
                    return wrong("has succeeded, but nothing opens its target");
                }
                (Some(Err(error)), _) if !attempt.has_errors() => {
                    return wrong(&format!("fails on a working disk: {error}"));
                }
                (_, true) => break,
                (_, false) => {}
            }
        }
        source.set_faults(DiskFaults::default());
        let files = files_of(&source).await;
        let files = files.iter().map(|(path, content)| (path.as_str(), content));
        match files.eq(below(sample, dir)) {
            true => Ok(bench),
            false => wrong("has changed its source"),
        }
    }

    /// Returns true if the target opens, and false if it is empty or is refused as unfinished. A store that opens must have the
    /// known contents; those of a node are checked when it has started.
    async fn is_complete(&self, bench: &Workbench) -> Result<bool, String> {
        let disk = bench.drive.boot();
        if disk.list("").await.is_ok_and(|names| names.is_empty()) {
            return Ok(false);
        }
        if !self.is_store {
            return match look(disk.as_ref()).await {
                Ok(Some(_)) => Ok(true),
                Err(StartError::UnfinishedImport) => Ok(false),
                Ok(None) => {
                    Err("a node takes an unfinished migration for an empty disk".to_owned())
                }
                Err(error) => Err(format!(
                    "a node does not recognise an unfinished migration: {error}"
                )),
            };
        }
        match (bench.execute(list_store(disk)).await).expect("no fault is left") {
            Ok(lines) if lines == STORE["store.txt"] => Ok(true),
            Ok(lines) => Err(format!(
                "the migrated store opens with other contents, of {} keys",
                lines.lines().count()
            )),
            Err(error) if error.to_string().contains("repeat `sisyphus migrate`") => Ok(false),
            Err(error) => Err(format!("the migrated store does not open: {error}")),
        }
    }
}

/// Checks the term, the last applied entry and the last entry of a migrated node.
async fn check_log(
    drive: &Drive,
    limits: &Limits,
    known: (Term, Index, Index),
) -> Result<(), String> {
    let image = drive.image(0);
    let log = Box::pin(read_log(&image, limits)).await?;
    let restored = &log.restored;
    let last = restored
        .entries
        .last()
        .map_or(restored.base.at, |entry| entry.at);
    let found = (restored.hard_state.term, log.applied, last.index);
    let describe = |(term, applied, last)| format!("term {term}, applied {applied}, last {last}");
    match found == known {
        true => Ok(()),
        false => Err(format!(
            "a migrated node has {} instead of {}",
            describe(found),
            describe(known)
        )),
    }
}

/// Does what the command does once it has found and locked both directories.
async fn convert(
    source: Arc<dyn Disk>,
    target: Arc<dyn Disk>,
    file_bytes: usize,
) -> Result<(), MigrateError> {
    let old = OldDirectory::read(source.as_ref()).await?;
    old.check_target(&target.list("").await.map_err(MigrateError::Read)?)?;
    let limits = Limits {
        memtable_bytes: file_bytes,
        table_bytes: file_bytes,
        segment_bytes: file_bytes,
        ..limits()
    };
    Box::pin(old.convert(source.as_ref(), target, &limits, &|_| {}))
        .await
        .map(drop)
}

/// Opens a store, and returns its contents in the form of `store.txt`.
async fn list_store(disk: Arc<dyn Disk>) -> Result<String, StoreError> {
    let mut options = StoreOptions::default();
    options.engine.memtable_bytes = 64 << 10;
    let store = Store::open(disk, "", options).await?;
    let mut all = store.range((Bound::Unbounded, Bound::Unbounded));
    let mut lines = String::new();
    while let Some((key, found)) = all.next().await? {
        lines += &format!("{} {}\n", key.escape_ascii(), found.value.escape_ascii());
    }
    Ok(lines)
}

/// Returns the old command line of the member at this place of [`MEMBERS`].
fn command_line(place: usize) -> Settings {
    let (own, _) = MEMBERS[place];
    let addresses = |id: u64| {
        let port = 61_100 + 10 * id;
        format!("peer = \"127.0.0.1:{port}\"\nclient = \"10.0.0.{id}:2379\"\n")
    };
    let mut text = format!(
        "name = \"node-{own}\"\nhistory = \"forever\"\n[advertise]\n{}",
        addresses(own)
    );
    for id in 1..=3 {
        text += &format!("[[members]]\nid = {id}\n{}", addresses(id));
    }
    let config = Config::load(&text, Vec::new()).expect("a valid configuration");
    // The nodes apply hundreds of old entries, which would fill very small files many times.
    let limits = Limits {
        memtable_bytes: 256 << 10,
        segment_bytes: 32 << 10,
        log_entries_kept: 1_000,
        log_bytes_kept: 1 << 20,
        ..limits()
    };
    Settings::from(Config { limits, ..config })
}

/// Returns the changes that the cluster of the sample has acknowledged.
fn known_changes() -> Vec<KnownChange> {
    let lines = serde_json::Deserializer::from_slice(&CLUSTER["changes.jsonl"]).into_iter();
    let change = |(revision, key, value): (u64, String, Option<String>)| {
        (revision, key.into(), value.map(Bytes::from))
    };
    lines
        .map(|line| change(line.expect("a line of the sample")))
        .collect()
}
