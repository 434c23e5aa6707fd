//! Data from elsewhere: the migration of a directory of release 0.1, and the adoption of one that etcd's restore has written.
//!
//! Both convert files on a disk that fails and loses power, and are repeated until they succeed ([`attempt`]). The result is
//! then compared with the known contents, and must survive further writes and a power loss of all machines.
//!
//! * [`migration`] with [`samples`], which release 0.1 wrote.
//! * [`adoption`] with [`restored_files`], which are written from the seed.

mod adoption;
mod attempt;
mod migration;
mod restored_files;
mod samples;

use bytes::Bytes;
use sisyphus::{gateway::SHARD, machine::KeyRange, types::Revision};

pub(super) use self::{
    adoption::{AdoptionPlan, adopt},
    migration::{MigrationPlan, migrate},
};
use super::site::{MachineFault, ServiceManager, ServingNode, Supervisor, audit, start_writer};
use crate::{
    disk::Drive,
    oracle::{OracleResult, Violation},
};

/// The change of a key: its revision, the key, and the value unless it was deleted.
type KnownChange = (Revision, Bytes, Option<Bytes>);

/// Creates files on a drive without faults and without a process, durably.
async fn write_files<'a>(drive: &Drive, files: impl IntoIterator<Item = (&'a str, &'a Bytes)>) {
    let disk = drive.boot();
    for (path, content) in files {
        let written = async {
            let dirs = path.match_indices('/').map(|(at, _)| &path[..at]);
            for dir in dirs.clone() {
                disk.create_dir(dir).await?;
            }
            let file = disk.create(path).await?;
            file.append(content).await?;
            file.sync().await?;
            for dir in dirs {
                disk.sync_dir(dir).await?;
            }
            disk.sync_dir("").await
        };
        written.await.expect("the drive works");
    }
}

/// Checks that the history on a node begins with the known changes.
async fn check_history(node: &ServingNode, known: &[KnownChange]) -> OracleResult {
    let wrong = |what: String| {
        Violation::new(
            "MIGR",
            format!("the history on {} {what}", node.member.node),
        )
    };
    let reader = node
        .host
        .stale(SHARD)
        .map_err(|error| wrong(format!("cannot be read: {error}")))?;
    let (mut found, mut next) = (Vec::new(), 2);
    let last = known.last().map_or(1, |(revision, ..)| *revision);
    while next <= last.min(reader.revision()) {
        let page = reader.events(&KeyRange::all(), next, 1 << 20).await;
        let page = page.map_err(|error| wrong(format!("cannot be read: {error}")))?;
        let events = page
            .events
            .into_iter()
            .filter(|event| event.revision <= last);
        found.extend(events.map(|event| (event.revision, event.key, event.kv.map(|kv| kv.value))));
        next = page.through + 1;
    }
    match (0..known.len().max(found.len())).find(|at| found.get(*at) != known.get(*at)) {
        None => Ok(()),
        Some(at) => Err(wrong(format!(
            "has {:?} in the place of {:?}",
            found.get(at),
            known.get(at)
        ))),
    }
}

/// Runs the enabled servers as a cluster that takes writes, loses power, and must then have all of them.
async fn serve_through_power_loss(services: &mut ServiceManager) -> OracleResult {
    let (site, machines) = (
        services.site().clone(),
        Vec::from_iter(services.enabled.keys().copied()),
    );
    start_writer(&site);
    audit(services, []).await?;
    for &machine in &machines {
        site.inject(&MachineFault::Crash {
            machine,
            loses_power: true,
            ms: 0,
        });
    }
    services.settle().await?;
    audit(services, machines).await
}
