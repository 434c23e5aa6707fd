//! Command-line arguments.

use std::{
    ffi::OsString, num::ParseIntError, os::unix::ffi::OsStringExt, path::PathBuf, time::Duration,
};

use bytes::Bytes;
use clap::{Args as ClapArgs, Parser, Subcommand, ValueEnum};

use super::{
    alarm::AlarmCommand,
    backup::BackupCommand,
    bundle::DebugCommand,
    cert::CertArgs,
    chaos::ChaosArgs,
    check::CheckCommand,
    common::Common,
    completions::CompletionsArgs,
    contexts::ConfigCommand,
    edit::EditArgs,
    elect::ElectArgs,
    events::EventsArgs,
    export::ExportArgs,
    inspect::MetricsArgs,
    key_lines::ImportArgs,
    lease::{LeaseCommand, lease_id},
    lock::LockArgs,
    record::RecordArgs,
    roles::RoleCommand,
    users::{AuthCommand, UserCommand},
};
use crate::types::Endpoint;
use sisyphus_checker::command::duration;

/// The end of the help of `txn`.
const TXN_EXAMPLE: &str = "\
Empty lines separate the conditions, the operations if all hold, and the operations if one does not:

  value(\"greeting\") = \"hello\"

  put greeting bye

  get greeting";

/// Command-line client for SisyphusDB
#[derive(Debug, Parser)]
#[command(name = "sicli", version, after_help = EXIT_CODES)]
pub(super) struct ClientArguments {
    #[command(flatten)]
    pub common: Common,
    #[command(subcommand)]
    pub command: ClientCommand,
}

const EXIT_CODES: &str = "Exit codes: 0 success, 1 negative result (key not found, history not linearizable, a finding about health), \
2 usage error, 3 undecided or server unreachable.";

/// Output formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// Human-readable text
    #[value(aliases = ["simple", "table"])]
    Text,
    /// One JSON value per line
    Json,
}

#[derive(Debug, Subcommand)]
pub(super) enum ClientCommand {
    /// Store a value
    Put(PutArgs),
    /// Print the value of a key
    Get(GetArgs),
    /// Delete a key, or all keys with a prefix
    #[command(visible_alias = "del")]
    Delete(DeleteArgs),
    /// Print keys and values in key order
    Scan(ScanArgs),
    /// Change a value in $EDITOR; a concurrent change is never overwritten
    Edit(EditArgs),
    /// Print changes as they happen
    Watch(WatchArgs),
    /// Execute a transaction from standard input, in the format of `etcdctl txn`
    #[command(after_help = TXN_EXAMPLE)]
    Txn,
    /// Discard the history before a revision
    Compact(CompactArgs),
    /// Create, renew, end and list leases
    #[command(subcommand)]
    Lease(LeaseCommand),
    /// Hold a lock while a command runs, or until this one is stopped
    Lock(LockArgs),
    /// Take part in an election, or print its leaders
    Elect(ElectArgs),
    /// Add, change and list users
    #[command(subcommand)]
    User(UserCommand),
    /// Add, change and list roles, which hold the permissions of users
    #[command(subcommand)]
    Role(RoleCommand),
    /// Require users, or serve all clients again
    #[command(subcommand)]
    Auth(AuthCommand),
    /// Save, list, verify and restore backups
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Print the keys with a prefix as JSON Lines, or copy all keys and leases into an etcd
    Export(ExportArgs),
    /// Store the keys of a file of JSON Lines
    Import(ImportArgs),
    /// Show the cluster's state, change its members, transfer leadership
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// List and end the alarms NOSPACE and CORRUPT
    #[command(subcommand)]
    Alarm(AlarmCommand),
    /// Print the latest elections, changes of members, moves, repairs, alarms and backups
    Events(EventsArgs),
    /// List the shards, or split the cluster into several
    #[command(subcommand)]
    Shard(super::shard::ShardAction),
    /// Show, verify and promote a cluster that follows an etcd or another SisyphusDB
    #[command(subcommand)]
    Mirror(super::mirror::MirrorAction),
    /// Print the size and the write, read and space amplification of every endpoint's storage
    Stats,
    /// Print the metrics of an endpoint
    Metrics(MetricsArgs),
    /// Save the endpoints of clusters as contexts; print the configuration of a node
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Check the cluster's health, and whether clocks, network, disk and limits fit its timeouts
    Doctor(DoctorArgs),
    /// Collect what a bug report needs
    #[command(subcommand)]
    Debug(DebugCommand),
    /// Check a recorded history for linearizability
    Check(CheckCommand),
    /// Record the clients of an etcd or Redis server: a proxy that writes a history file
    Record(RecordArgs),
    /// Test a local cluster
    #[command(subcommand)]
    Test(TestCommand),
    /// Run a load test and print throughput and latencies
    Workload(WorkloadArgs),
    /// Create a CA and certificates for TLS
    Cert(CertArgs),
    /// Execute commands line by line, from a terminal or a pipe
    Repl,
    /// Print a script that completes commands in a shell
    Completions(CompletionsArgs),
    /// Create the cluster secret and check an upgrade, in a Job of the Helm chart
    #[command(hide = true)]
    PrepareRollout(super::rollout::RolloutArgs),
}

#[derive(Debug, ClapArgs)]
pub(super) struct PutArgs {
    /// The key
    pub key: OsString,
    /// The value; read from standard input if omitted
    pub value: Option<OsString>,
    /// Lease to attach the key to, which is deleted with it
    #[arg(long, value_name = "ID", value_parser = lease_id)]
    pub lease: Option<i64>,
    /// Delete the key after this time, such as 30s or 1h, by a new lease
    #[arg(long, value_name = "DURATION", value_parser = sisyphus_input::seconds, conflicts_with = "lease")]
    pub ttl: Option<i64>,
}

#[derive(Debug, ClapArgs)]
pub(super) struct CompactArgs {
    /// The oldest revision that stays readable, or `latest`
    #[arg(value_parser = kept_revision)]
    pub revision: KeptRevision,
    /// Wait until the endpoint has removed the older versions from its files
    #[arg(long)]
    pub physical: bool,
}

/// The revision from which on a compaction keeps the history.
#[derive(Clone, Copy, Debug)]
pub(super) enum KeptRevision {
    Number(u64),
    Latest,
}

fn kept_revision(word: &str) -> Result<KeptRevision, ParseIntError> {
    match word {
        "latest" => Ok(KeptRevision::Latest),
        _ => word.parse().map(KeptRevision::Number),
    }
}

#[derive(Debug, ClapArgs)]
pub(super) struct GetArgs {
    /// The key
    pub key: OsString,
    /// Read the endpoint's own state, which may be stale, without contacting the leader
    #[arg(long)]
    pub stale: bool,
    /// Read from the endpoint as soon as it has reached this revision
    #[arg(long, value_name = "REVISION", conflicts_with = "stale")]
    pub min_revision: Option<u64>,
    /// Read the store as it was at this revision
    #[arg(long, visible_alias = "rev", value_parser = clap::value_parser!(u64).range(1..))]
    pub revision: Option<u64>,
    /// Print all keys that begin with it, and their values
    #[arg(long)]
    pub prefix: bool,
}

#[derive(Debug, ClapArgs)]
pub(super) struct DeleteArgs {
    /// The key
    pub key: OsString,
    /// Delete all keys that begin with it, in one transaction
    #[arg(long)]
    pub prefix: bool,
}

#[derive(Debug, ClapArgs)]
pub(super) struct ScanArgs {
    /// Print only keys with this prefix
    pub prefix: Option<OsString>,
    /// First key of the range
    #[arg(long, value_name = "KEY", conflicts_with = "prefix")]
    pub from: Option<OsString>,
    /// End of the range (exclusive)
    #[arg(long, value_name = "KEY", conflicts_with = "prefix")]
    pub to: Option<OsString>,
    /// Maximum number of keys
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Read the store as it was at this revision
    #[arg(long, visible_alias = "rev", value_parser = clap::value_parser!(u64).range(1..))]
    pub revision: Option<u64>,
    /// Print keys without values
    #[arg(long)]
    pub keys_only: bool,
    /// Read the endpoint's own state, which may be stale, without contacting the leader
    #[arg(long)]
    pub stale: bool,
}

#[derive(Debug, ClapArgs)]
pub(super) struct WatchArgs {
    /// The key
    pub key: OsString,
    /// Watch all keys that begin with it
    #[arg(long)]
    pub prefix: bool,
    /// Begin with this revision instead of the next one
    #[arg(long, value_name = "REVISION")]
    pub from: Option<u64>,
}

#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// Print what is wrong with the cluster, since when, and what to do; exits with 1 if anything is
    Health,
    /// Print role, term and indexes of every endpoint; exits with 1 if a finding about health is critical
    Status,
    /// List the members
    Members,
    /// Add a node as a learner, promoted to voter once it has caught up
    Add(AddArgs),
    /// Remove a member permanently; its id is never reused
    Remove(MemberArgs),
    /// Promote a learner that has caught up to voter
    Promote(MemberArgs),
    /// Replace a member by a new node; the old one is removed once the new one has caught up
    Replace(ReplaceArgs),
    /// Transfer leadership and wait until the new leader is elected
    TransferLeader(TransferArgs),
    /// Choose the right replica of a shard whose replicas differ without a majority; those that differ from it are replaced
    KeepReplica(KeepArgs),
}

#[derive(Debug, ClapArgs)]
pub(super) struct AddArgs {
    /// Name of the new node
    pub name: String,
    /// Peer address of the new node
    #[arg(value_name = "HOST:PORT", value_parser = address)]
    pub peer: String,
    /// Keep it a learner: do not promote it automatically
    #[arg(long)]
    pub learner: bool,
}

#[derive(Debug, ClapArgs)]
pub(super) struct MemberArgs {
    /// Name or id of the member
    pub member: String,
}

#[derive(Debug, ClapArgs)]
pub(super) struct ReplaceArgs {
    /// Name or id of the member to replace
    pub old: String,
    /// Name of the new node; may equal the old one's
    pub name: String,
    /// Peer address of the new node; may equal the old one's
    #[arg(value_name = "HOST:PORT", value_parser = address)]
    pub peer: String,
}

#[derive(Debug, ClapArgs)]
pub(super) struct TransferArgs {
    /// Name or id of the new leader; the most up-to-date voter if omitted
    pub to: Option<String>,
}

#[derive(Debug, ClapArgs)]
pub(super) struct KeepArgs {
    /// Name or id of the member whose data is right; it must be among the endpoints
    pub member: String,
    /// Number of the shard
    #[arg(long, default_value_t = 0)]
    pub shard: u32,
}

#[derive(Debug, Subcommand)]
pub(super) enum TestCommand {
    /// Start three nodes, kill, pause and restart them under load, and judge the clients' history
    Chaos(ChaosArgs),
}

#[derive(Debug, ClapArgs)]
pub(super) struct DoctorArgs {
    /// Check this machine as well: the disk of a node's data directory, open files, memory
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// The servers' `limits.tick_ms`
    #[arg(long, default_value_t = 25, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub tick_ms: u64,
    /// Check these files with certificates or private keys (PEM) instead of a cluster, before a migration from etcd
    #[arg(long, value_name = "FILE", num_args = 1..)]
    pub certificates: Vec<PathBuf>,
}

/// The server behind the endpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Api {
    /// SisyphusDB: writes of unknown outcome are retried, exactly once
    Sisyphus,
    /// etcd: writes of unknown outcome are not retried
    Etcd,
    /// SisyphusDB or etcd with the least CPU time: puts and gets, without retries, encryption and users
    Bare,
    /// Redis, without encryption and passwords: writes of unknown outcome are not retried
    Redis,
}

#[derive(Clone, Debug, ClapArgs)]
pub(super) struct WorkloadArgs {
    /// Requests of the clients
    #[arg(long, value_enum, default_value_t)]
    pub workload: super::workload::LoadKind,
    /// Number of concurrent clients, each with one request in flight
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub clients: u64,
    /// Duration of the test, for example 500ms, 5s or 1m
    #[arg(long, default_value = "10s", value_parser = duration)]
    pub duration: Duration,
    /// Number of distinct keys
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    pub keys: u64,
    /// Value size in bytes; at least as long as needed to make every value unique
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=8 << 20))]
    pub value_bytes: u64,
    /// Fraction of reads among all operations, 0 to 1
    #[arg(long, default_value_t = 0.5, value_parser = fraction)]
    pub reads: f64,
    /// Fraction of deletes among the writes, 0 to 1
    #[arg(long, default_value_t = 0.0, value_parser = fraction)]
    pub deletes: f64,
    /// Fraction of compare-and-sets among the writes, 0 to 1
    #[arg(long, default_value_t = 0.0, value_parser = fraction)]
    pub compares: f64,
    /// Record the clients' history in this file, for `sicli check`
    #[arg(long, value_name = "FILE")]
    pub record: Option<PathBuf>,
    /// Key prefix; unique per run if omitted
    #[arg(long)]
    pub prefix: Option<String>,
    /// Write every key once before the test begins
    #[arg(long, requires = "prefix", conflicts_with = "record")]
    pub fill: bool,
    /// API of the endpoints
    #[arg(long, value_enum, default_value_t = Api::Sisyphus)]
    pub api: Api,
}

/// The raw bytes of an argument, which need not be UTF-8.
pub(super) fn bytes(argument: OsString) -> Bytes {
    Bytes::from(argument.into_vec())
}

fn address(text: &str) -> Result<String, String> {
    match text.parse::<Endpoint>() {
        Ok(endpoint) if endpoint.port > 0 => Ok(text.to_owned()),
        _ => Err("expected host:port, for example db4.internal:2380".to_owned()),
    }
}

fn fraction(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(fraction) if (0.0..=1.0).contains(&fraction) => Ok(fraction),
        _ => Err("expected a number from 0 to 1".to_owned()),
    }
}

#[cfg(test)]
mod tests;
