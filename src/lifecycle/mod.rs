//! The start and the stop of a node, and its background jobs.
//!
//! The program, an embedded server and the simulation all give [`settings`] and a [`Platform`] to a [`Supervisor`].
//!
//! | module | purpose |
//! |---|---|
//! | `supervisor` | the memory budget, and the restart after a repair |
//! | `start`, `assembly` | the order in which the parts of a node start, and stop |
//! | `bootstrap`, `join` | determine which member a node is |
//! | `etcd_directory` | the start from a directory that etcd's restore has written |
//! | `membership_sync` | keeps the members up to date |
//! | `identity_watch` | stops a node whose place something else has |
//! | `corruption_alarms` | raises the alarm `CORRUPT` |
//! | `scheduled_backups`, `log_archiver` | regular backups, and the archive of the changes between them |
//! | `mirror` | the following of another cluster, and the promotion |
//! | [`stateful_set`] | scaling and rollouts in Kubernetes |
//!
//! Disks, peers, ports and Kubernetes come from the platform. A node calls the others through the client, which
//! uses tonic. So the simulation compiles this folder again, against madsim's (`sim/product`).

mod assembly;
mod backup_observer;
mod bootstrap;
mod corruption_alarms;
mod etcd_directory;
mod identity_watch;
mod join;
mod log_archiver;
mod membership_sync;
mod mirror;
mod own_entry;
mod peer_url_source;
mod platform;
mod scheduled_backups;
pub mod settings;
mod start;
mod start_error;
pub mod stateful_set;
mod supervisor;

pub use self::{
    assembly::{AssembledNode, BackupTarget},
    backup_observer::BackupObserver,
    bootstrap::{
        DISCOVERY_TIMEOUT, Dialer, LocalMember, bootstrap, founding_member, has_client_address,
        known_members, others,
    },
    etcd_directory::DirectoryAccess,
    join::REQUEST_TIMEOUT,
    membership_sync::{MembershipSync, cluster_view, is_stranded, load_members, node_config},
    mirror::Mirror,
    platform::{Attachments, PeerPorts, Platform},
    start::{remove_other_members, start},
    start_error::StartError,
    stateful_set::{KubernetesServer, PeerSecrets, PlannedRollout, PrepareError, StatefulSet},
    supervisor::{NodeEnd, Supervisor},
};
