//! Compares a server with the `etcd` and `etcdctl` on the PATH (Debian: `etcd-server` and `etcd-client`). Without them
//! the tests are skipped, or fail in CI.
//!
//! * `random_requests`: random requests of every kind are answered alike;
//! * `large_ranges`: so are ranges beyond each internal bound;
//! * `command_lines`: `etcdctl` prints the same and exits with the same code.
//!
//! * `migration`: its data can be moved to this server, and back.
//!
//! Differences that are intended stand where the requests are generated, or beside the tests, each with its reason.

mod command_lines;
pub mod generate;
mod large_ranges;
pub mod migration;
pub mod process;
mod random_requests;
pub mod store;
