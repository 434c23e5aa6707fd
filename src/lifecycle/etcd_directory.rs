//! Data directories that etcd's tools have written.
//!
//! A node *adopts* a directory that `etcdutl snapshot restore` has written: it imports `member/` into files of its own beside it.
//! From then on it starts like any member that has data, so the configured members count as little as they do for etcd.
//!
//! | step | after a crash |
//! |---|---|
//! | 1. check `member/`, without a write | |
//! | 2. create the mark `ADOPTING` | the node's files are deleted, and step 1 follows |
//! | 3. import, durably | the same |
//! | 4. rename `member/` to `member.adopted/` | step 5 follows |
//! | 5. remove the mark, then `member.adopted/` | the same |
//!
//! No node runs while the mark exists. So the node's files are worthless if `member/` and the mark exist. Without the mark, both
//! may be the only copy of some data, and the operator must choose, unless the restored `member/` has replaced our marker. Then a
//! `reset` precedes step 2.

mod reset;

use std::sync::Arc;

use async_trait::async_trait;

use super::{LocalMember, StartError, bootstrap::new_data_dir_id, node_config};
use crate::{
    cluster::{Member, Members},
    config::{Config, ConfigError},
    env::{Disk, DiskResult},
    migration::{RestoredDirectory, RestoredError},
    node::{
        self, ADOPTION_MARK as MARK, MARKER_RECORD, MEMBER_DIR, MemberContents, NodeConfig,
        own_files,
    },
    rng::Rng,
    types::NodeId,
};

/// The name of `member/` after the import.
const ADOPTED: &str = "member.adopted";

/// The id of the first restored member. Members of the lost cluster may still run at the same addresses. They count from 1, so
/// neither side takes the other for one of its own that has lost its disk.
const FIRST_ID: u64 = 1_001;

/// The operations on a data directory that the interface of disks lacks.
#[async_trait]
pub trait DirectoryAccess: Sync {
    /// Shows the directory without creating a file in it.
    fn unlocked(&self) -> Arc<dyn Disk>;

    /// Opens the directory for this process alone. The disk can also rename a directory in its root.
    fn lock(&self) -> DiskResult<Arc<dyn Disk>>;

    /// Removes a directory in the root with all its contents, not durably.
    async fn remove_tree(&self, name: &str) -> DiskResult<()>;
}

/// The opening of a node's data directory.
pub(super) struct DirectoryOpening<'a> {
    /// The configuration of the node.
    pub config: &'a Config,
    /// The directory.
    pub access: &'a dyn DirectoryAccess,
    /// True if etcd's settings describe the members.
    pub has_etcd_settings: bool,
    /// True if the node serves the backup jobs of an etcd.
    pub serves_etcd_jobs: bool,
    /// The source of new ids. It must differ between two starts.
    pub rng: Rng,
}

impl DirectoryOpening<'_> {
    /// Opens the data directory, and adopts it if etcd's restore has written it. Errors: it has other files of an etcd.
    pub async fn open(&self) -> Result<Arc<dyn Disk>, StartError> {
        // Before the lock, which is a file.
        let restored = self.read_restored().await?;
        let disk = self.access.lock()?;
        if contains(&disk.list("").await?, MARK) {
            // An earlier process may have ended between a step and its sync. The next step must not outlast that one.
            disk.sync_dir("").await?;
        }
        Box::pin(self.reset_if_due(&disk)).await?;
        if let Some(restored) = restored {
            Box::pin(self.import(&disk, restored)).await?;
        }
        for leftover in [MARK, ADOPTED] {
            self.remove(disk.as_ref(), leftover).await?;
        }
        // etcd ignores other files, and a job that runs in its pod can save a snapshot nowhere else.
        Ok(match self.has_etcd_settings || self.serves_etcd_jobs {
            true => own_files(disk),
            false => disk,
        })
    }

    /// Checks `member/`; `None` if it has no files of etcd.
    async fn read_restored(&self) -> Result<Option<RestoredDirectory>, StartError> {
        let (config, disk) = (self.config, self.access.unlocked());
        // Opening the directory creates it, or reports why it cannot be read.
        let names = disk.list("").await.unwrap_or_default();
        if !contains(&names, MEMBER_DIR) {
            return Ok(None);
        }
        // The names of directories end with a slash.
        let is_link = names.iter().any(|name| name == MEMBER_DIR);
        match MemberContents::of(disk.as_ref()).await? {
            MemberContents::EtcdFiles => {}
            // A volume that is not mounted must not reset the member.
            MemberContents::Nothing if is_link && contains(&names, MARKER_RECORD) => {
                return Err(refusal(
                    config,
                    "has a link `member` that leads to no files",
                    "mount its target; or remove the link, which resets this member",
                ));
            }
            MemberContents::Nothing | MemberContents::Marker => return Ok(None),
        }
        let may_replace = contains(&names, MARK) || reset::is_possible(&names);
        if names.iter().any(|name| node::is_own_name(name)) && !may_replace {
            return Err(refusal(
                config,
                "has both the data of this node and etcd's directory `member`",
                "to start from a restored `member`, move all other files away; to keep the present data, move `member` away; \
                 for the data of an etcd that has run, use `sisyphus import`",
            ));
        }
        let rng = self.rng.fork("cluster");
        let restored = RestoredDirectory::read(disk.as_ref(), rng).await;
        restored.map(Some).map_err(|error| explain(config, &error))
    }

    /// Replaces `member/` by the files of a node.
    async fn import(
        &self,
        disk: &Arc<dyn Disk>,
        restored: RestoredDirectory,
    ) -> Result<(), StartError> {
        let config = self.config;
        let own = own_files(disk.clone());
        if contains(&disk.list("").await?, MARK) {
            self.remove_own_files(disk).await?;
        } else {
            disk.create(MARK).await?;
            disk.sync_dir("").await?;
        }
        self.remove(disk.as_ref(), ADOPTED).await?;

        tracing::info!("importing the snapshot that etcd's tools have restored");
        let local = restored_member(config, &restored, &self.rng);
        // With etcd's settings, the id would follow from `--initial-cluster`, which differs between the nodes of kubeadm.
        let cluster = match self.has_etcd_settings {
            true => restored.cluster,
            false => config.cluster_id(),
        };
        let node = NodeConfig {
            cluster,
            ..node_config(config, &local)
        };
        let imported = restored.import(node, own).await;
        let summary = imported.map_err(|error| explain(config, &error.into()))?;
        disk.rename(MEMBER_DIR, ADOPTED).await?;
        disk.sync_dir("").await?;

        let members: Vec<&str> = local
            .founders
            .iter()
            .map(|member| &member.name[..])
            .collect();
        let (keys, revision) = (summary.keys, summary.revision);
        tracing::info!(
            keys,
            revision,
            ?members,
            "restored; these members replace the configured ones"
        );
        Ok(())
    }

    /// Removes all that a node has created, durably.
    async fn remove_own_files(&self, disk: &Arc<dyn Disk>) -> DiskResult<()> {
        for name in own_files(disk.clone()).list("").await? {
            self.remove(disk.as_ref(), name.trim_end_matches('/'))
                .await?;
        }
        Ok(())
    }

    /// Removes a file or a directory from the root, durably, if it exists.
    async fn remove(&self, disk: &dyn Disk, name: &str) -> DiskResult<()> {
        let names = disk.list("").await?;
        if names.contains(&format!("{name}/")) {
            self.access.remove_tree(name).await?;
        } else if contains(&names, name) {
            disk.remove(name).await?;
        } else {
            return Ok(());
        }
        disk.sync_dir("").await
    }
}

/// Returns this node as a founder of the restored cluster.
fn restored_member(config: &Config, restored: &RestoredDirectory, rng: &Rng) -> LocalMember {
    let members = (FIRST_ID..).zip(&restored.members);
    let members = members.map(|(id, (name, peer))| Member {
        name: name.clone(),
        peer: Some(peer.clone()),
        ..Member::new(NodeId(id))
    });
    let mut members: Vec<Member> = members.collect();
    // Several founders must begin with the same list, and publish their configuration later. A restore without flags has a
    // single one, `default` at localhost, and a node that joins must not find that.
    if let [only] = &mut members[..] {
        let own = config.member();
        (only.peer, only.client) = config.urls(&own.peer, &own.client).unzip();
        only.name = own.name;
    }
    let founders = Members::founding(members);
    LocalMember {
        node: NodeId(FIRST_ID + restored.own as u64),
        data_dir_id: new_data_dir_id(rng),
        members: founders.clone(),
        founders,
    }
}

/// Returns true if a listing has a file, a link or a directory of this name.
fn contains(names: &[String], wanted: &str) -> bool {
    names
        .iter()
        .any(|name| name.trim_end_matches('/') == wanted)
}

fn explain(config: &Config, error: &RestoredError) -> StartError {
    let import = "`sisyphus import --from SNAPSHOT --data-dir NEW_DIR` with the flags of this node";
    let remedy = match error {
        RestoredError::HasRun => format!(
            "save a snapshot of that etcd and stop all its members; then run {import}, or restore the snapshot into a new \
             directory with etcdutl; with --skip-hash-check, the import also takes member/snap/db of an etcd that was stopped cleanly"
        ),
        RestoredError::Incomplete(_) => {
            format!(
                "repeat the restore into an empty directory, without --wal-dir; or run {import}"
            )
        }
        RestoredError::Members(_) => "repeat the restore with another --initial-cluster".to_owned(),
        RestoredError::Database(_) => {
            "remove the cause and start again, or repeat the restore".to_owned()
        }
    };
    refusal(
        config,
        &format!("is a directory of etcd, and {error}"),
        &remedy,
    )
}

fn refusal(config: &Config, problem: &str, remedy: &str) -> StartError {
    ConfigError::new("data_dir", config.data_dir.display(), problem, remedy).into()
}
