//! A directory that `etcdutl snapshot restore` has written.
//!
//! ```text
//! member/snap/db      the database, without its checksum
//! member/wal/*.wal    the members (`log`)
//! ```
//!
//! Its database is complete, because its log has no writes. That of an etcd that has run may lack the last ones, and its members may
//! still run. So only an operator imports that.

mod log;

use std::{io::ErrorKind, sync::Arc};

use self::log::RestoredLog;
use super::{ImportError, ImportSummary, database::EtcdDatabase};
use crate::{
    cluster::MEMBERS_MAX,
    config::{ADDRESS_BYTES_MAX, NAME_BYTES_MAX},
    env::{Disk, DiskError},
    node::NodeConfig,
    rng::Rng,
    types::Endpoint,
};

const DATABASE: &str = "member/snap/db";
const LOG_DIR: &str = "member/wal";

/// The first file of a log.
const FIRST_LOG: &str = "0000000000000000-0000000000000000.wal";

/// The part of that file that is read, in bytes. A restore writes a few hundred for each member.
const LOG_BYTES_MAX: usize = 1 << 20;

/// The reason why no node starts from the directory of an etcd.
#[derive(Debug, thiserror::Error)]
pub enum RestoredError {
    /// An etcd has run on it.
    #[error("an etcd has run on it")]
    HasRun,
    /// A part is missing or damaged.
    #[error("it is not a complete restore: {0}")]
    Incomplete(String),
    /// The members cannot be those of a cluster.
    #[error("{0}")]
    Members(String),
    /// The database cannot be imported.
    #[error(transparent)]
    Database(#[from] ImportError),
}

/// A directory whose files were checked.
pub struct RestoredDirectory {
    /// The names and peer URLs of all members, ascending by name.
    pub members: Vec<(String, Endpoint)>,
    /// The place of the directory's own member among them.
    pub own: usize,
    /// An id for the cluster. Several members have etcd's. A single one draws it, because every restore without flags has the
    /// same, and the members that joined an earlier one may still run.
    pub cluster: u64,
    database: EtcdDatabase,
    /// The same for all members that were restored from one file into one cluster.
    digest: Vec<u8>,
}

impl RestoredDirectory {
    /// Reads and checks everything below `member/`, and writes nothing. `rng` must differ between two calls.
    pub async fn read(disk: &dyn Disk, mut rng: Rng) -> Result<RestoredDirectory, RestoredError> {
        let names = disk.list(LOG_DIR).await?;
        if names
            .iter()
            .any(|name| name.ends_with(".wal") && name != FIRST_LOG)
        {
            return Err(RestoredError::HasRun);
        }
        let log = disk.open(&format!("{LOG_DIR}/{FIRST_LOG}")).await?;
        let mut log = RestoredLog::decode(log.read_at(0, LOG_BYTES_MAX).await?)?;
        log.members.sort_by(|a, b| a.name.cmp(&b.name));
        let members = members(&log).map_err(RestoredError::Members)?;
        let own = log.members.iter().take_while(|member| member.id != log.own);
        let file = disk.open(DATABASE).await?;
        let database = EtcdDatabase::open(file.clone(), file.length().await?).await?;
        let survey = database.survey().await?;
        let cluster = match members.len() {
            1 => rng.between(1, u64::MAX),
            _ => log.cluster,
        };
        Ok(RestoredDirectory {
            members,
            own: own.count(),
            cluster,
            database,
            digest: [survey.digest.as_ref(), &cluster.to_le_bytes()].concat(),
        })
    }

    /// Writes the empty data directory of a founder.
    pub async fn import(
        &self,
        config: NodeConfig,
        disk: Arc<dyn Disk>,
    ) -> Result<ImportSummary, ImportError> {
        self.database
            .import(config, disk, &self.digest, &|_| ())
            .await
    }
}

/// Returns the name and the preferred peer URL of each member.
fn members(log: &RestoredLog) -> Result<Vec<(String, Endpoint)>, String> {
    if log.members.len() > MEMBERS_MAX {
        return Err(format!("it has more than {MEMBERS_MAX} members"));
    }
    let members = log.members.iter().map(|member| {
        let (name, urls) = (&member.name, &member.peer_urls);
        let short = urls.iter().filter(|url| url.len() <= ADDRESS_BYTES_MAX);
        match short.flat_map(|url| url.parse()).min_by_key(Endpoint::preference) {
            Some(url) if name.len() <= NAME_BYTES_MAX => Ok((name.clone(), url)),
            _ => Err(format!(
                "its member {name:?} at {urls:?} needs a name of at most {NAME_BYTES_MAX} bytes and a URL http(s)://HOST:PORT"
            )),
        }
    });
    members.collect()
}

impl From<DiskError> for RestoredError {
    fn from(error: DiskError) -> RestoredError {
        match error.kind {
            ErrorKind::NotFound => RestoredError::Incomplete(error.to_string()),
            _ => RestoredError::Database(error.into()),
        }
    }
}
