//! INFO, and the statistics of a node's Redis connections.

use std::{
    fmt::Write,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use bytes::Bytes;

use super::describe::REDIS_VERSION;
use crate::{
    RespServer,
    commands::keyword,
    frame::RespFrame,
    table::{COMMANDS, CommandSpec},
};

/// A function that returns the fields of a section, between spaces.
type InfoSection = fn(&RespServer) -> String;

/// The sections. Each has true if INFO shows it by default.
const SECTIONS: [(&str, bool, InfoSection); 9] = [
    ("Server", true, server),
    ("Clients", true, clients),
    ("Memory", true, memory),
    ("Persistence", true, persistence),
    ("Stats", true, stats),
    ("Replication", true, replication),
    ("Commandstats", false, commands),
    ("Cluster", true, cluster),
    ("Keyspace", true, keyspace),
];

/// The counts since the start of a node.
#[derive(Default)]
pub(crate) struct CommandStatistics {
    /// The connections so far, and those that are open.
    pub accepted: AtomicU64,
    pub open: AtomicU64,
    /// The keys that GET and its variants have found, and those that they have not.
    hits: AtomicU64,
    misses: AtomicU64,
    /// The commands in the order of the table.
    commands: Vec<CommandCounts>,
}

#[derive(Default)]
struct CommandCounts {
    calls: AtomicU64,
    failed: AtomicU64,
    /// The sum of their durations in microseconds.
    us: AtomicU64,
}

impl CommandStatistics {
    pub fn new() -> CommandStatistics {
        CommandStatistics {
            commands: COMMANDS.iter().map(|_| CommandCounts::default()).collect(),
            ..CommandStatistics::default()
        }
    }

    /// Counts a command with its reply, and its duration in microseconds.
    pub fn count(&self, spec: &'static CommandSpec, reply: &RespFrame, us: u64) {
        let counts = &self.commands[spec.place()];
        counts.calls.fetch_add(1, Relaxed);
        counts.us.fetch_add(us, Relaxed);
        let values = match (spec.name, reply) {
            (_, RespFrame::Error(_)) => {
                counts.failed.fetch_add(1, Relaxed);
                return;
            }
            ("mget", RespFrame::Array(values)) => values,
            ("get" | "getex" | "getdel", RespFrame::Bulk(_) | RespFrame::Null) => {
                std::slice::from_ref(reply)
            }
            _ => return,
        };
        let misses = values.iter().filter(|it| **it == RespFrame::Null).count();
        self.hits.fetch_add((values.len() - misses) as u64, Relaxed);
        self.misses.fetch_add(misses as u64, Relaxed);
    }
}

/// Returns true if the words of an INFO ask for a section.
fn asks_for(words: &[Bytes], section: &str, is_default: bool) -> bool {
    let is_named = |word: &Bytes| match keyword(word).as_str() {
        "all" | "everything" => true,
        "default" => is_default,
        name => name.eq_ignore_ascii_case(section),
    };
    words.len() == 1 && is_default || words[1..].iter().any(is_named)
}

/// Returns true if the words of an INFO ask for figures of the census.
pub(super) fn shows_census(words: &[Bytes]) -> bool {
    asks_for(words, "Memory", true) || asks_for(words, "Keyspace", true)
}

pub(super) fn info(server: &RespServer, words: &[Bytes]) -> RespFrame {
    let mut sections = Vec::new();
    for (name, is_default, fields) in SECTIONS {
        if asks_for(words, name, is_default) {
            let mut text = format!("# {name}\r\n");
            for field in fields(server).split_whitespace() {
                write!(text, "{field}\r\n").expect("the text grows");
            }
            sections.push(text);
        }
    }
    RespFrame::text(sections.join("\r\n"))
}

fn server(server: &RespServer) -> String {
    let version = env!("CARGO_PKG_VERSION");
    let uptime_s = server.clock.now_us() / 1_000_000;
    format!(
        "redis_version:{REDIS_VERSION} redis_mode:standalone server_name:sisyphusdb sisyphusdb_version:{version} \
         uptime_in_seconds:{uptime_s} uptime_in_days:{}",
        uptime_s / 86_400
    )
}

fn clients(server: &RespServer) -> String {
    let open = server.statistics.open.load(Relaxed);
    let most = server.gateway.limits().connections_max;
    let slow = server.threads.slow_scripts();
    format!("connected_clients:{open} maxclients:{most} blocked_clients:0 slow_scripts:{slow}")
}

fn memory(server: &RespServer) -> String {
    let resident_bytes = server.census.lock().resident_bytes;
    let used = resident_bytes.map_or(String::new(), |bytes| {
        let mebibytes = bytes as f64 / f64::from(1 << 20);
        format!("used_memory:{bytes} used_memory_human:{mebibytes:.2}M used_memory_rss:{bytes}")
    });
    let scripts = server.scripts.lock().count();
    format!("{used} maxmemory:0 maxmemory_policy:noeviction number_of_cached_scripts:{scripts}")
}

fn persistence(_: &RespServer) -> String {
    "loading:0 rdb_bgsave_in_progress:0 aof_enabled:1 aof_rewrite_in_progress:0".to_owned()
}

fn stats(server: &RespServer) -> String {
    let statistics = &server.statistics;
    let commands = statistics.commands.iter();
    format!(
        "total_connections_received:{} total_commands_processed:{} evicted_keys:0 keyspace_hits:{} keyspace_misses:{}",
        statistics.accepted.load(Relaxed),
        commands.map(|it| it.calls.load(Relaxed)).sum::<u64>(),
        statistics.hits.load(Relaxed),
        statistics.misses.load(Relaxed),
    )
}

/// Every node takes writes, so each is a primary for its clients.
fn replication(_: &RespServer) -> String {
    "role:master connected_slaves:0".to_owned()
}

fn commands(server: &RespServer) -> String {
    let all = COMMANDS.iter().zip(&server.statistics.commands);
    let fields = all.filter_map(|(spec, counts)| {
        let [calls, failed, us] =
            [&counts.calls, &counts.failed, &counts.us].map(|it| it.load(Relaxed));
        let mean_us = us as f64 / calls as f64;
        (calls > 0).then(|| {
            format!(
                "cmdstat_{}:calls={calls},usec={us},usec_per_call={mean_us:.2},rejected_calls=0,failed_calls={failed} ",
                spec.name
            )
        })
    });
    fields.collect()
}

fn cluster(_: &RespServer) -> String {
    "cluster_enabled:0".to_owned()
}

fn keyspace(server: &RespServer) -> String {
    let census = server.census.lock();
    let used = census.databases.iter().enumerate();
    let fields = used.filter(|(_, it)| it.keys > 0).map(|(number, counts)| {
        let mean_ms = counts.remaining_ms / u128::from(counts.expiring.max(1));
        format!(
            "db{number}:keys={},expires={},avg_ttl={mean_ms} ",
            counts.keys, counts.expiring
        )
    });
    fields.collect()
}
