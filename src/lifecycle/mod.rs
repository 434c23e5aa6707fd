//! The start and the stop of a node, and its background jobs.
//!
//! | module | purpose |
//! |---|---|
//! | `entry`, `bootstrap`, `join` | determine which member a node is |
//! | `etcd_directory` | the start from a directory that etcd's restore has written |
//! | `assembly` | the order in which the parts of a node start and stop |
//! | `membership_sync` | keeps the members up to date |
//! | `identity_watch` | stops a node whose place something else has |
//! | `corruption_alarms` | raises the alarm `CORRUPT` |
//! | `scheduled_backups`, `log_archiver` | regular backups, and the archive of the changes between them |
//! | [`stateful_set`] | scaling and rollouts in Kubernetes |
//!
//! Disks, peers and Kubernetes come from the caller: the server or the simulation. A node calls the others through the client, which
//! uses tonic. So the simulation compiles this folder again, against madsim's (`sim/product`).

mod assembly;
mod backup_observer;
mod bootstrap;
mod corruption_alarms;
mod entry;
mod etcd_directory;
mod identity_watch;
mod join;
mod log_archiver;
mod membership_sync;
mod own_entry;
mod peer_url_source;
mod scheduled_backups;
mod start_error;
pub mod stateful_set;

pub use self::{
    assembly::{AssembledNode, BackupTarget, NodeAssembly, remove_other_members},
    backup_observer::BackupObserver,
    bootstrap::{
        DISCOVERY_TIMEOUT, Dialer, LocalMember, bootstrap, founding_member, has_client_address,
        known_members, others,
    },
    entry::{InitialCluster, enter},
    etcd_directory::{DirectoryAccess, DirectoryOpening},
    join::REQUEST_TIMEOUT,
    membership_sync::{MembershipSync, cluster_view, is_stranded, load_members, node_config},
    start_error::StartError,
    stateful_set::{
        KubernetesServer, PeerPorts, PeerSecrets, PlannedRollout, PrepareError, StatefulSet,
    },
};
