//! Compares a server with the `etcd` and `etcdctl` on the PATH (Debian: `etcd-server` and `etcd-client`). Without them
//! the tests are skipped, or fail in CI.
//!
//! * `random_requests`: random requests of every kind, `odd` ones too, are answered alike;
//! * `large_ranges`: so are ranges beyond each internal bound;
//! * `command_lines`: `etcdctl` prints the same and exits with the same code.
//!
//! * `migration`: its data can be moved to this server, and back.
//!
//! `differences` lists the requests with other answers. Further intended differences stand beside the tests.

mod command_lines;
pub mod differences;
pub mod generate;
mod large_ranges;
pub mod migration;
mod odd;
pub mod process;
mod random_requests;
pub mod store;
