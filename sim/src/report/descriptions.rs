//! Oracles, faults and plans as text, for readers who do not know the code.

use serde_json::Value;
use sisyphus::config::Limits;

use super::{deployments, disasters, trace_event::plain_text};
use crate::plan::Plan;

/// The property that an oracle checks.
pub(super) struct OracleDescription {
    /// The property's name.
    pub title: &'static str,
    /// The property.
    pub property: &'static str,
    /// The publication or document that defines it.
    pub reference: &'static str,
}

/// Returns the description of an oracle, given its short name.
pub(super) fn oracle(name: &str) -> OracleDescription {
    let (title, property, reference) = match name {
        "ELS" => (
            "Election safety",
            "At most one leader can be elected in a given term.",
            "Raft, section 5.2 and figure 3",
        ),
        "LOGM" => (
            "Log matching",
            "If two logs contain an entry with the same index and term, they are identical up to that entry.",
            "Raft, section 5.3 and figure 3",
        ),
        "LC" => (
            "Leader completeness",
            "An entry that was committed in one term is present in the logs of the leaders of all later terms.",
            "Raft, section 5.4 and figure 3",
        ),
        "SMS" => (
            "State machine safety",
            "All replicas apply the same command at each log index, exactly once.",
            "Raft, section 5.4.3 and figure 3",
        ),
        "MONO" => (
            "Monotonicity",
            "A node's term, vote, commit index and durable log never go backwards, even across restarts.",
            "Raft, figure 2 and sections 5.1 to 5.3 and 7",
        ),
        "QRM" => (
            "Quorum durability",
            "A committed entry is durable on a majority of the voters.",
            "Raft, sections 5.3 and 5.4.2",
        ),
        "PROM" => (
            "Persist before reply",
            "A node sends a vote or an acknowledgement only after the state behind it is durable.",
            "Raft, figure 2: \"updated on stable storage before responding to RPCs\"",
        ),
        "PRE" => (
            "Election rules",
            "A leader has the votes of a majority, a candidate passed its pre-vote, and the target of a leadership transfer has the complete log.",
            "Raft, section 5.2; Raft thesis, sections 3.10 and 9.6",
        ),
        "CONF" => (
            "Membership",
            "A node uses the last membership in its log, whether it is committed or not. A leader changes it only after a commit in its term, and only to voters of which a majority follows it.",
            "Raft thesis, section 4.1",
        ),
        "KEEP" => (
            "Lease promises",
            "A node that acknowledged a leader's heartbeat grants no other node a pre-vote until the promised time has passed, even across restarts.",
            "Raft thesis, section 6.4.1",
        ),
        "READ" => (
            "Confirmed reads",
            "A leader answers the read of a follower only if a quorum has replied to a later heartbeat, or is still bound by its promises.",
            "Raft thesis, section 6.4",
        ),
        "MEM" => (
            "Bounded resources",
            "Queues, logs, files and memory stay within the configured limits.",
            "the configured limits",
        ),
        "PAN" => (
            "Availability of the process",
            "No server panics, refuses to start or stops serving, unless its error blames what a fault has struck.",
            "the server's own assertions",
        ),
        "LIN" => (
            "Linearizability",
            "A single order of all operations explains every response and respects real time.",
            "Herlihy and Wing 1990; Raft, section 8",
        ),
        "DUR" => (
            "Durability",
            "Every acknowledged write is present on every replica at the end.",
            "Raft, section 5.4",
        ),
        "XO" => (
            "Exactly-once semantics",
            "A request that is retried with the same identity takes effect once.",
            "Raft, section 8; Raft thesis, section 6.3",
        ),
        "SNAP" => (
            "Snapshot reads",
            "A scan, or a read at a revision, returns the state of the store at one revision.",
            "the API's guarantees on revisions",
        ),
        "API" => (
            "Responses",
            "Every field of a response is true for one instant of the call, and a refused call has no effect.",
            "the API's guarantees",
        ),
        "WAT" => (
            "Watches",
            "A watch reports every change once, in order, wholly and without undue delay, also if it continues on another node.",
            "the API's guarantees on watches",
        ),
        "LEAS" => (
            "Leases",
            "No lease ends earlier than its duration after the last renewal that its holder knows of.",
            "the API's guarantees on leases",
        ),
        "CLK" => (
            "Log time",
            "Between two commands, log time advances by no more than the time that has passed.",
            "the state machine's clock",
        ),
        "LOCK" => (
            "Locks",
            "A client that is told that it holds a lock is the only one at that revision.",
            "the API's guarantees on locks",
        ),
        "PERM" => (
            "Permissions",
            "A call succeeds only if the caller has proved an identity that may make it, and is refused only if not.",
            "the API's guarantees on users and roles",
        ),
        "ENG" => (
            "Storage engine",
            "The storage engine alone keeps every acknowledged write, in order and wholly, through crashes and disk errors.",
            "the storage engine's guarantees",
        ),
        "STALE" => (
            "Bounded staleness",
            "A read that accepts stale data returns data no older than the request allows.",
            "the API's guarantees on stale reads",
        ),
        "VAL" => (
            "Value integrity",
            "Every value that is returned was written by a client.",
            "the remaining guarantee when faults exceed what the cluster can tolerate",
        ),
        "AUD" => (
            "Storage audit",
            "The contents of each store equal a simple model, and its files equal its manifest.",
            "the storage engine's invariants",
        ),
        "LIVE" => (
            "Liveness",
            "After all faults have ended, the cluster elects a leader, commits, responds and converges within a time limit.",
            "Raft, section 5.2; Raft thesis, section 3.9",
        ),
        "IDEN" => (
            "Identity",
            "A node accepts no stream from the clone of a running member, or from another cluster.",
            "docs/recovery.md",
        ),
        "LINE" => (
            "Lineage",
            "After a majority has lost entries, either history may win, but no entries of the two have the same position.",
            "Raft, section 5.3",
        ),
        "SHRD" => (
            "Order of shards",
            "A shard applies only the revisions that it was given, in their order, and loses no replica before it has the next.",
            "docs/sharding.md",
        ),
        "CNT" | "CMD" | "EXP" => (
            "Redis commands",
            "Each command takes effect once or is refused, and keys last exactly until their deadlines.",
            "sim/core/src/world/redis",
        ),
        "DET" => (
            "Determinism",
            "Two runs of one plan produce the same events.",
            "an invariant of the simulator",
        ),
        "TIME" => (
            "Run time",
            "A run ends within its budget of steps.",
            "an invariant of the simulator",
        ),
        other => disasters::oracle(other)
            .or(deployments::oracle(other))
            .unwrap_or((
                "Violated property",
                "The property that this oracle checks.",
                "sim/src/oracle",
            )),
    };
    OracleDescription {
        title,
        property,
        reference,
    }
}

/// Returns the short name and the description of a fault, given as JSON.
pub(super) fn fault(what: &Value) -> (String, String) {
    let kind = what["kind"].as_str().unwrap_or("fault");
    let who = nodes(&what["who"]);
    let name = match kind {
        "partition" => partition_name(&what["cut"]),
        "links" => "faulty links",
        "disks" => "slow disk",
        "stuck" => "unresponsive disk",
        "damage" => "disk corruption",
        "grow" => "node added",
        "shrink" => "node removed",
        "lead" | "resign" => "leadership transfer",
        "reconfigure" => "new limits",
        "relocate" => "new address",
        "forgery" => "forged messages",
        "burst" => "client burst",
        "failing" if what["room_bytes"].is_null() => "disk errors",
        "failing" => "disk full",
        "replace" => "node replaced",
        "wipe" => "disk wiped",
        "clock" => "clock error",
        other => other,
    };
    let description = match kind {
        "crash" => format!("{who}: the process crashes; all written data remains on disk"),
        "power-loss" => format!("{who}: power loss; unsynced data may be lost or torn"),
        "relocate" => format!("{who}: restarts with another address"),
        "impostor" => format!("{who}: crashes; something else answers at its address"),
        "forgery" => format!("{who}: foreign clients send forged messages"),
        "pause" if what["slice_ms"].is_u64() => {
            format!("{who}: the process runs only every {} ms", what["slice_ms"])
        }
        "pause" => format!("{who}: the process is paused, without noticing it"),
        "partition" => partition(&what["cut"]),
        "links" => {
            let direction = match what["way"].as_str() {
                Some("in") => "to",
                Some("out") => "from",
                _ => "of",
            };
            format!("links {direction} {who}: {}", plain_text(&what["link"]))
        }
        "disks" => format!("disk of {who}: {}", plain_text(&what["disk"])),
        "stuck" => format!("disk of {who}: operations do not return"),
        "crowd" => format!("disk of {who}: other programs leave little space"),
        "grow" => "an operator adds a node".to_owned(),
        "shrink" => format!("an operator removes {who}"),
        "lead" => format!("an operator transfers leadership to {who}"),
        "reconfigure" => format!("{who}: restarted with other limits"),
        "resign" => format!("{who}: an operator asks the node to transfer its leadership"),
        "replace" => format!("{who}: machine and disk are lost, a new node replaces it"),
        "wipe" => match what["directory"].as_str() {
            None | Some("") => format!("{who}: the disk is emptied"),
            Some(directory) => format!("{who}: restarts without its directory {directory}"),
        },
        "damage" => {
            let (how, prefix) = (plain_text(&what["how"]), plain_text(&what["prefix"]));
            format!("{who}: synced data is corrupted ({how}) in a file {prefix}…")
        }
        "failing" => disk_errors(&who, what),
        "burst" => format!(
            "{} additional clients send {} operations each without pausing",
            what["clients"], what["operations"]
        ),
        "clock" => clock(&who, what),
        _ => disasters::fault(what, &who, plain_text)
            .or_else(|| deployments::fault(what, &who))
            .unwrap_or_else(|| plain_text(what).replacen("kind: ", "", 1)),
    };
    (name.replace('-', " "), description)
}

/// A disk that returns errors: the share of failing operations of each kind.
fn disk_errors(who: &str, what: &Value) -> String {
    let kinds = [
        ("failed_sync_ppm", "syncs"),
        ("failed_write_ppm", "writes"),
        ("failed_read_ppm", "reads"),
    ];
    let share = |(field, name): &(&str, &str)| {
        let ppm = what[*field].as_u64().filter(|ppm| *ppm > 0)?;
        Some(format!("{:.1} % of {name} fail", ppm as f64 / 10_000.0))
    };
    let mut parts: Vec<String> = kinds.iter().filter_map(share).collect();
    if what["keeps_dirty"] == true {
        parts.push("pages stay dirty after a failed sync".to_owned());
    }
    parts.extend(
        what["room_bytes"]
            .as_u64()
            .map(|room| format!("{room} bytes of free space left")),
    );
    format!("disk of {who}: {}", parts.join(", "))
}

/// A clock with an offset, a drift and a jump.
fn clock(who: &str, what: &Value) -> String {
    let jump = what["leap_ms"].as_u64().filter(|ms| *ms > 0);
    let jump = jump.map_or(String::new(), |ms| format!(", jump of {ms} ms"));
    format!(
        "clock of {who}: offset {} ms, drift {} ppm{jump}",
        what["offset_ms"], what["drift_ppm"]
    )
}

fn partition_name(cut: &Value) -> &'static str {
    match cut["shape"].as_str() {
        Some("mute") => "cannot send",
        Some("deaf") => "cannot receive",
        Some("single" | "one-way") => "one link cut",
        Some("bridge") => "bridge partition",
        Some("ring") => "ring partition",
        Some("flapping") => "flapping partition",
        _ => "partition",
    }
}

fn partition(cut: &Value) -> String {
    let side = nodes(&cut["side"]);
    match cut["shape"].as_str() {
        Some("split") => format!("{side} and the other nodes are partitioned"),
        Some("mute") => format!("{side} receives messages, but its own messages are lost"),
        Some("deaf") => format!("{side} sends messages, but receives none"),
        Some("single") => format!("the link between {side} and the next node is cut"),
        Some("one-way") => format!("the next node receives no messages from {side}"),
        Some("bridge") => format!("two halves are partitioned, only {side} reaches both"),
        Some("ring") => "each node reaches only its two neighbours".to_owned(),
        Some("flapping") => {
            format!("{side} and the other nodes are partitioned intermittently")
        }
        _ => format!("partition: {}", plain_text(cut)),
    }
}

/// The affected nodes as text.
fn nodes(value: &Value) -> String {
    match value {
        Value::String(name) if name == "struck" => "the node that triggers the fault".to_owned(),
        Value::String(name) if name == "all" => "all nodes".to_owned(),
        Value::String(name) => format!("the {name}"),
        Value::Object(_) => {
            let nodes = value["nodes"].as_array().into_iter().flatten();
            nodes
                .map(|node| format!("n{node}"))
                .collect::<Vec<_>>()
                .join(", ")
        }
        other => plain_text(other),
    }
}

/// Returns the main settings of a plan as names and values.
pub(super) fn settings(plan: &Plan) -> Vec<(&'static str, String)> {
    let Limits {
        tick_ms,
        heartbeat_ticks,
        segment_bytes,
        memtable_bytes,
        log_entries_kept,
        append_bytes_max,
        ..
    } = plan.limits;
    let work = &plan.workload;
    let election_ms = plan.election_ms();
    vec![
        ("nodes", plan.nodes.to_string()),
        ("shards", plan.shards.to_string()),
        ("deployment", deployments::name(&plan.deployment).to_owned()),
        (
            "clients",
            format!("{}, using {} keys", plan.clients().len(), work.keys),
        ),
        ("request timeout", format!("{} ms", work.timeout_ms)),
        ("retries", work.retries.to_string()),
        ("fault phase", format!("{} ms", plan.safety_ms)),
        ("recovery phase", format!("at most {} ms", plan.liveness_ms)),
        (
            "heartbeat interval",
            format!("{} ms", tick_ms * u64::from(heartbeat_ticks)),
        ),
        (
            "election timeout",
            format!("{election_ms} to {} ms", 2 * election_ms),
        ),
        (
            "sync duration",
            range(plan.disk.sync_us_min, plan.disk.sync_us_max),
        ),
        (
            "network delay",
            range(plan.link.delay_us_min, plan.link.delay_us_max),
        ),
        (
            "log kept after a snapshot",
            format!("{log_entries_kept} entries"),
        ),
        ("log segment", kib(segment_bytes)),
        ("memtable", kib(memtable_bytes)),
        (
            "append message",
            format!("at most {}", kib(append_bytes_max)),
        ),
    ]
}

fn range(low_us: u64, high_us: u64) -> String {
    format!("{} to {} ms", ms(low_us), ms(high_us))
}

/// Microseconds as milliseconds.
fn ms(us: u64) -> String {
    format!("{}.{:03}", us / 1_000, us % 1_000)
}

fn kib(bytes: usize) -> String {
    format!("{:.1} KiB", bytes as f64 / 1_024.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Fault;

    #[test]
    fn every_drawn_fault_has_a_name_and_a_description() {
        for seed in 0..200 {
            for Fault { what, .. } in Plan::draw(seed).faults {
                let (name, description) = fault(&serde_json::to_value(&what).unwrap());
                assert!(!name.is_empty() && !name.contains('-'), "{what:?}: {name}");
                let is_text = !description.contains("null") && !description.contains('{');
                assert!(is_text, "{description}");
            }
        }
    }
}
