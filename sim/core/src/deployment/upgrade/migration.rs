//! `sisyphus migrate` on the samples of release 0.1.

use std::{ops::Bound, sync::Arc};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sisyphus::{
    config::{Config, Limits},
    env::Disk,
    migration::{MigrateError, OldDirectory},
    node::{StartError, look},
    rng::Rng,
    store::{Store, StoreError, StoreOptions},
    types::{Index, NodeId, Term},
};
use tokio::sync::oneshot;

use super::{
    KnownChange,
    attempt::ConversionAttempt,
    check_history,
    samples::{CLUSTER, STORE, SampleFiles, below},
    serve_through_power_loss, write_files,
};
use crate::{
    deployment::site::{
        ProcessExit, ServerLaunch, ServiceManager, Site, Supervisor, WayIn, address_of, files_of,
        limits,
    },
    disk::{DiskFaults, Drive},
    oracle::{OracleResult, Violation},
    plan::DiskModel,
};

/// The members of the sample, with the term, the last entry in the tables and the last one in the log of each.
const MEMBERS: [(u64, (Term, Index, Index)); 3] =
    [(1, (1, 480, 609)), (3, (1, 0, 608)), (4, (1, 569, 582))];

/// The migration of a sample.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::deployment) struct MigrationPlan {
    /// True for the embedded store, false for the members of the cluster.
    is_store: bool,
    /// The size of the memtables, tables and segments that the migration writes, in bytes.
    file_bytes: usize,
    /// The attempts that have faults.
    pub attempts: Vec<ConversionAttempt>,
}

/// The migration of one directory to the disk of a machine.
struct DirectoryMigration<'a> {
    services: &'a mut ServiceManager,
    plan: &'a MigrationPlan,
    machine: usize,
}

impl MigrationPlan {
    /// Draws a plan.
    pub fn draw(rng: &mut Rng) -> MigrationPlan {
        MigrationPlan {
            is_store: rng.chance(0.4),
            file_bytes: *rng.pick(&[16 << 10, 32 << 10, 128 << 10]),
            attempts: ConversionAttempt::draw_all(rng, 150),
        }
    }
}

/// Runs a plan.
pub(in crate::deployment) async fn migrate(site: &Arc<Site>, plan: &MigrationPlan) -> OracleResult {
    let services = &mut ServiceManager::new(site, "MIGR");
    if plan.is_store {
        let mut migration = DirectoryMigration {
            services,
            plan,
            machine: 0,
        };
        migration.run(&STORE, "embedded/db", 1).await?;
        // The store has been opened, and may have taken writes.
        site.drive(0).lose_power();
        return match migration.is_complete().await? {
            true => Ok(()),
            false => Err(Violation::new(
                "MIGR",
                "a store that was open is unfinished after a power loss",
            )),
        };
    }
    for (machine, (id, _)) in MEMBERS.into_iter().enumerate() {
        DirectoryMigration {
            services,
            plan,
            machine,
        }
        .run(&CLUSTER, &format!("node-{id}"), MEMBERS.len())
        .await?;
    }
    services
        .enabled
        .extend((0..MEMBERS.len()).map(|machine| (machine, launch(machine))));
    serve_through_power_loss(services).await?;
    let known = known_changes();
    let found = site.ledger.lock().found.clone();
    if found != MEMBERS.map(|(id, log)| (NodeId(id), log)).into() {
        let what =
            format!("the terms, applied and last entries are {found:?} instead of {MEMBERS:?}");
        return Err(Violation::new("MIGR", what));
    }
    for machine in 0..MEMBERS.len() {
        check_history(
            &site.serving(machine).expect("it has just answered"),
            &known,
        )
        .await?;
    }
    Ok(())
}

impl DirectoryMigration<'_> {
    /// Repeats the migration of a sample's directory until the target opens.
    async fn run(&mut self, sample: &SampleFiles, dir: &str, members: usize) -> OracleResult {
        let (site, machine) = (self.services.site().clone(), self.machine);
        let source = Drive::new(site.seed, NodeId(0), DiskModel::IDEAL, Arc::new(|_, _| {}));
        write_files(&source, below(sample, dir)).await;
        for attempt in ConversionAttempt::of(&self.plan.attempts, machine, members) {
            self.services
                .until("the machine is up", |_| site.is_up(machine))
                .await?;
            attempt.begin(&site, machine);
            source.set_faults(attempt.read_faults());
            let converting = convert(
                source.boot(),
                site.drive(machine).boot(),
                self.plan.file_bytes,
            );
            let result = self.execute(converting).await?;
            attempt.end(&site, machine);
            let wrong = |what: String| {
                Err(Violation::new(
                    "MIGR",
                    format!("the migration of {dir} {what}"),
                ))
            };
            match (result, self.is_complete().await?) {
                (Some(Ok(())), false) => {
                    return wrong("has succeeded, but nothing opens its target".to_owned());
                }
                (Some(Err(error)), _) if !attempt.has_errors() => {
                    return wrong(format!("fails on a working disk: {error}"));
                }
                (_, true) => break,
                (_, false) => {}
            }
        }
        source.set_faults(DiskFaults::default());
        let files = files_of(&source).await;
        match files
            .iter()
            .map(|(path, content)| (path.as_str(), content))
            .eq(below(sample, dir))
        {
            true => Ok(()),
            false => Err(Violation::new(
                "MIGR",
                format!("the migration has changed its source {dir}"),
            )),
        }
    }

    /// Runs a program on the machine. Returns its result; `None` if the machine has crashed.
    async fn execute<T: Send + 'static>(
        &mut self,
        program: impl Future<Output = T> + Send + 'static,
    ) -> Result<Option<T>, Violation> {
        let (site, machine) = (self.services.site().clone(), self.machine);
        let (sender, mut receiver) = oneshot::channel();
        site.start_program(machine, |_| async move {
            drop(sender.send(program.await));
            ProcessExit::Stopped
        });
        self.services
            .until("the program ends", |_| !site.is_running(machine))
            .await?;
        Ok(receiver.try_recv().ok())
    }

    /// Returns true if the target opens, and false if it is empty or is refused as unfinished. A store that opens must have the
    /// known contents; those of a node are checked when it has started.
    async fn is_complete(&mut self) -> Result<bool, Violation> {
        let disk = self.services.site().drive(self.machine).boot();
        let wrong = |what: String| Err(Violation::new("MIGR", what));
        if disk.list("").await.is_ok_and(|names| names.is_empty()) {
            return Ok(false);
        }
        if !self.plan.is_store {
            return match look(disk.as_ref()).await {
                Ok(Some(_)) => Ok(true),
                Err(StartError::UnfinishedImport) => Ok(false),
                other => wrong(format!(
                    "a node takes an unfinished migration for {other:?}"
                )),
            };
        }
        match self
            .execute(list_store(disk))
            .await?
            .expect("no fault is left")
        {
            Ok(lines) if lines == STORE["store.txt"] => Ok(true),
            Ok(lines) => wrong(format!(
                "the migrated store opens with other contents, of {} keys",
                lines.lines().count()
            )),
            Err(error) if error.to_string().contains("repeat `sisyphus migrate`") => Ok(false),
            Err(error) => wrong(format!("the migrated store does not open: {error}")),
        }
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
    let (mut all, mut lines) = (
        store.range((Bound::Unbounded, Bound::Unbounded)),
        String::new(),
    );
    while let Some((key, found)) = all.next().await? {
        lines += &format!("{} {}\n", key.escape_ascii(), found.value.escape_ascii());
    }
    Ok(lines)
}

/// Returns the command line of the member on a machine: its old one, with an address for clients that others reach.
fn launch(machine: usize) -> ServerLaunch {
    let (own, _) = MEMBERS[machine];
    let addresses = |id: u64| {
        let place = MEMBERS
            .iter()
            .position(|(member, _)| *member == id)
            .unwrap_or(MEMBERS.len());
        format!(
            "peer = \"127.0.0.1:{}\"\nclient = \"{}\"\n",
            61_100 + 10 * id,
            address_of(place)
        )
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
    ServerLaunch::new(Config { limits, ..config }, WayIn::Configured)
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
