//! Quarantine of a corrupt state: a file in the data directory records the reason, and prevents the node from
//! serving the state again.
//!
//! The next start rebuilds the state, once. The old files are kept as evidence, by hard links in a separate
//! directory. The state machine begins empty. The log keeps its term and vote, but no entries, and is marked as
//! incomplete. Raft therefore neither lets the node vote nor counts its acknowledgements until the leader has
//! sent it the log, or a snapshot (`raft`: "Promises and the disk"). Nothing of the old state is served.
//!
//! All replicas of the node are rebuilt, whichever was wrong: they have shared its memory and its log.
//!
//! Every step is durable before the next, and the mark is removed last. So after a crash at any point, the next
//! start repeats all steps. If there is evidence of an earlier quarantine, the machine itself is suspect: the
//! node does not start, and must be replaced. That does not follow if the new state came in a snapshot and never agreed with a
//! majority, because its sender may have been wrong. Such a state is rebuilt a few more times, and only its reason is kept.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    LOG_DIR,
    files::{create_mark, files, is_absent, link, read_mark, remove_files},
};
use crate::{
    env::{Disk, DiskResult},
    node::{LogStore, StartError},
    raft::{Membership, Restored},
    types::ShardId,
};

/// The file that marks a quarantined data directory.
pub(crate) const FILE: &str = "FENCED";

/// The directory for the files of the quarantined state.
pub(crate) const EVIDENCE: &str = "evidence";

/// The file in the evidence that exists once the cluster has an alarm for it.
const REPORTED: &str = "REPORTED";

/// The end of the reason for a state that may have been wrong when it arrived.
pub(crate) const INHERITED: &str = "; the state came in a snapshot";

/// The number of such states that are rebuilt after the first quarantine.
const INHERITED_MAX: u32 = 3;

/// Marks the data directory as quarantined, durably.
pub(crate) async fn mark(disk: &Arc<dyn Disk>, reason: &str) -> DiskResult<()> {
    create_mark(disk, FILE, reason).await
}

/// Returns the reason for the quarantine, or `None` if there is none.
pub(crate) async fn reason(disk: &Arc<dyn Disk>) -> DiskResult<Option<String>> {
    read_mark(disk, FILE).await
}

/// Links all files of the log and of the state machines in `machines` to the evidence if the data directory is quarantined.
/// Returns true if it is. Errors: there is evidence of an earlier quarantine.
pub(crate) async fn keep_evidence(
    disk: &Arc<dyn Disk>,
    machines: &[String],
) -> Result<bool, StartError> {
    let Some(reason) = reason(disk).await? else {
        return Ok(false);
    };
    if is_there(disk, &format!("{EVIDENCE}/{FILE}")).await? {
        let mut has_state = false;
        for dir in machines {
            has_state |= !files(disk, dir).await?.is_empty();
        }
        // Without a state it is the evidence of this quarantine, whose last step a crash has interrupted.
        return match has_state && !records_inherited(disk, &reason).await? {
            true => Err(StartError::Fenced(reason)),
            false => Ok(true),
        };
    }
    tracing::error!("{reason}: rebuilding the state; the old files are kept in {EVIDENCE}");
    for dir in machines.iter().map(String::as_str).chain([LOG_DIR]) {
        let kept = format!("{EVIDENCE}/{dir}");
        disk.create_dir(&kept).await?;
        for name in files(disk, dir).await? {
            link(disk, &format!("{dir}/{name}"), &format!("{kept}/{name}")).await?;
        }
        disk.sync_dir(&kept).await?;
    }
    disk.sync_dir(EVIDENCE).await?;
    disk.sync_dir("").await?;
    Ok(true)
}

/// Adds the reason for a further quarantine to the evidence. False unless its state was inherited, and few were before.
async fn records_inherited(disk: &Arc<dyn Disk>, reason: &str) -> DiskResult<bool> {
    for number in (1..=INHERITED_MAX).filter(|_| reason.ends_with(INHERITED)) {
        let path = format!("{EVIDENCE}/{FILE}-{number}");
        // A crash may have interrupted this quarantine.
        if (read_mark(disk, &path).await?).is_none_or(|earlier| earlier == reason) {
            tracing::error!("{reason}: rebuilding the state again");
            link(disk, FILE, &path).await?;
            disk.sync_dir(EVIDENCE).await?;
            return Ok(true);
        }
    }
    Ok(false)
}

/// Discards the entries of the logs, the state machines in `machines`, and then the mark. Replaces the logs in
/// `logs` by what is left of them.
pub(crate) async fn begin_anew(
    disk: &Arc<dyn Disk>,
    store: &mut LogStore,
    logs: &mut BTreeMap<ShardId, Restored>,
    machines: &[String],
) -> Result<(), StartError> {
    for (shard, log) in logs.iter_mut() {
        let mut entries = log.entries.iter().rev();
        let newest = entries.find_map(|entry| entry.payload.membership());
        let membership: Membership = newest.unwrap_or(&log.base.membership).clone();
        *log = store.forget(*shard, membership).await?;
    }
    for dir in machines {
        remove_files(disk, dir).await?;
    }
    link(disk, FILE, &format!("{EVIDENCE}/{FILE}")).await?;
    disk.sync_dir(EVIDENCE).await?;
    disk.remove(FILE).await?;
    Ok(disk.sync_dir("").await?)
}

/// Returns true if there is evidence for which no alarm was raised.
pub(crate) async fn is_unreported(disk: &Arc<dyn Disk>) -> DiskResult<bool> {
    let has_evidence = is_there(disk, &format!("{EVIDENCE}/{FILE}")).await?;
    Ok(has_evidence && !is_there(disk, &format!("{EVIDENCE}/{REPORTED}")).await?)
}

/// Records, durably, that the alarm was raised.
pub(crate) async fn mark_reported(disk: &Arc<dyn Disk>) -> DiskResult<()> {
    link(
        disk,
        &format!("{EVIDENCE}/{FILE}"),
        &format!("{EVIDENCE}/{REPORTED}"),
    )
    .await?;
    disk.sync_dir(EVIDENCE).await
}

async fn is_there(disk: &Arc<dyn Disk>, path: &str) -> DiskResult<bool> {
    match disk.open(path).await {
        Err(error) if is_absent(&error) => Ok(false),
        opened => opened.map(|_| true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::{MemDisk, task::block_on};

    #[test]
    fn only_a_few_inherited_states_are_rebuilt_beside_earlier_evidence() {
        block_on(async {
            let disk: Arc<dyn Disk> = Arc::new(MemDisk::new());
            for dir in [EVIDENCE, "state"] {
                disk.create_dir(dir).await.unwrap();
                disk.create(&format!("{dir}/{FILE}")).await.unwrap();
            }
            let inherited = |number| format!("{number}{INHERITED}");
            let reasons = [1, 1, 2, 3, 4].map(inherited);
            let mut rebuilt = Vec::new();
            for reason in ["own".to_owned()].into_iter().chain(reasons) {
                mark(&disk, &reason).await.unwrap();
                rebuilt.push(keep_evidence(&disk, &["state".to_owned()]).await.is_ok());
                disk.remove(FILE).await.unwrap();
            }
            assert_eq!(rebuilt, [false, true, true, true, true, false]);
        });
    }

    #[test]
    fn a_mark_survives_a_loss_of_power_and_keeps_its_first_reason() {
        block_on(async {
            let memory = MemDisk::new();
            let disk: Arc<dyn Disk> = Arc::new(memory.clone());
            assert_eq!(reason(&disk).await.unwrap(), None);
            mark(&disk, "first").await.unwrap();
            mark(&disk, "second").await.unwrap();
            let disk: Arc<dyn Disk> = Arc::new(memory.restart());
            let kept = reason(&disk).await.unwrap();
            assert_eq!(kept.as_deref(), Some("first"));
        });
    }
}
