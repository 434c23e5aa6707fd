//! Configuration of a node and its validation.
//!
//! There are three kinds of settings:
//!
//! * Settings on which all initial members of a cluster must agree: the cluster's name and the members.
//!   A digest of them is part of the handshake between peers ([`Config::agreement`]), so that a node
//!   with a different view of the cluster is rejected instead of being counted in its quorum. It matters
//!   only while the cluster forms; afterwards the member list is part of the replicated log.
//! * Settings that may differ between nodes: addresses, directories, the log filter, and [`Limits`].
//! * Everything else is a constant next to the code that uses it.
//!
//! Flags override environment variables, which override the configuration file, which overrides the
//! defaults. This module sees flags and variables only as pairs of a path and a value:
//! [`Config::load`] applies them to the parsed file and validates the result. It also translates the spellings of
//! release 0.1 (`two_ports`).
//!
//! Invariants:
//! * a [`Config`] returned by [`Config::load`] is valid;
//! * every error names the field, its value and the remedy ([`ConfigError`]).
//!
//! Left out: reading files, the environment and the host name, which `cli/` does; and reloading at run
//! time, because a restart takes a second and never leaves a partly applied configuration.

mod address;
mod auth;
mod backup;
mod check;
mod duration;
mod error;
mod history;
mod limits;
mod memory;
mod server;
mod small_disk;
#[cfg(test)]
mod tests;
mod tls;
mod toml_errors;
mod two_ports;
mod typed;

// The names by which the files of this crate import other layers.
use sisyphus_base::{rng, types};

pub use address::{ADDRESS_BYTES_MAX, NAME_BYTES_MAX};
pub use auth::{Auth, BCRYPT_COSTS, JwtOptions};
pub use backup::BackupSchedule;
#[doc(hidden)]
pub use duration::go_duration_ns;
pub use error::ConfigError;
pub use history::HistoryLimit;
pub use limits::{KEY_BYTES_MAX, Limits, VALUE_BYTES_MAX};
pub use server::{Advertise, Config, InitialMember, Listen};
pub use tls::{Tls, TlsFiles};
