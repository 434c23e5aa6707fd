//! The commands of the scripts.

use goldenscript::Command;
use sisyphus_base::types::NodeId;
use sisyphus_raft::{Aim, MembershipChange};

/// A command of a script. Replicas are named by their numbers.
#[derive(Command)]
pub enum ScriptCommand {
    /// Starts replicas with empty disks.
    Cluster {
        count: u64,
        #[arg(key, optional)]
        inflight: Option<usize>,
        #[arg(key, optional)]
        append_bytes: Option<usize>,
        #[arg(key, optional)]
        uncommitted_bytes: Option<usize>,
        #[arg(key, optional)]
        election: Option<u32>,
        /// The number of additional nodes that are not members.
        #[arg(key, optional)]
        spare: Option<u64>,
        /// The replica with the lowest priority.
        #[arg(key, optional)]
        low_priority: Option<u64>,
        /// Enables leases with this maximum clock drift in percent. Followers promise nearly as long as an
        /// election timeout.
        #[arg(key, optional)]
        lease_drift: Option<u32>,
        /// Replicas start with a roll call, and exchange notices.
        #[arg(key, optional)]
        roll_calls: Option<bool>,
    },
    /// Elects a replica, without output.
    Elect { id: u64 },
    /// Starts a pre-vote at a replica, and a campaign if it succeeds.
    Campaign { id: u64 },
    /// Advances the timers of these replicas.
    Tick {
        ids: Vec<u64>,
        #[arg(key, optional)]
        times: Option<u64>,
    },
    /// Advances the timers of all replicas, and delivers all messages after each tick. Prints no messages.
    Run { ticks: u64 },
    /// Advances the time without any timer event.
    Wait { ms: u64 },
    /// Makes the clock of a replica fast or slow by a percentage.
    Clock {
        id: u64,
        #[arg(key, optional)]
        fast: Option<i64>,
        #[arg(key, optional)]
        slow: Option<i64>,
    },
    /// Proposes commands at a replica.
    Propose { id: u64, data: Vec<String> },
    /// Proposes a membership change at a replica, such as "add 4", "remove 3", "demote 2", "learn 4", "learn
    /// 4 to vote" or "learn 4 to replace 3".
    Change { id: u64, wishes: Vec<String> },
    /// Starts a leadership transfer at a replica, to this one or to the most suitable.
    TransferLeadership {
        id: u64,
        #[arg(key, optional)]
        to: Option<u64>,
    },
    /// Begins a read.
    Read { id: u64 },
    /// Delivers the waiting messages, but not those that are sent meanwhile.
    Deliver {
        #[arg(key, optional)]
        from: Option<u64>,
        #[arg(key, optional)]
        to: Option<u64>,
        #[arg(key, optional)]
        only: Option<String>,
        /// Delivers the last message first.
        #[arg(key, optional)]
        reverse: Option<bool>,
    },
    /// Duplicates the waiting messages to a replica.
    Repeat { to: u64 },
    /// Drops the waiting messages.
    Lose {
        #[arg(key, optional)]
        from: Option<u64>,
        #[arg(key, optional)]
        to: Option<u64>,
        #[arg(key, optional)]
        only: Option<String>,
    },
    /// Delivers messages until none is left.
    Settle,
    /// Partitions these replicas from the others. Messages across the partition wait.
    Isolate { ids: Vec<u64> },
    /// Loses all further messages of a replica that carry entries.
    NarrowLink { id: u64 },
    /// Ends the partition.
    Heal,
    /// Suspends the disk of a replica.
    HoldDisk { id: u64 },
    /// Completes the batch that a disk is writing.
    Sync { id: u64 },
    /// Resumes the disk of a replica.
    FreeDisk { id: u64 },
    /// Suspends the state machine of a replica.
    HoldApply { id: u64 },
    /// Resumes the state machine of a replica.
    FreeApply { id: u64 },
    /// Crashes a replica by a power failure. This number of entries of the open batch survives; none by
    /// default.
    Crash {
        id: u64,
        #[arg(key, optional)]
        written: Option<usize>,
    },
    /// Crashes a replica, whose disk then lacks the last entries and reports it.
    Damage { id: u64, entries: usize },
    /// Takes a copy of the disk of a replica.
    Copy { id: u64 },
    /// Crashes a replica, and replaces its disk by the copy.
    RollBack { id: u64 },
    /// Restarts an outvoted replica without its log and its state.
    Rebuild { id: u64 },
    /// Restarts a replica.
    Restart { id: u64 },
    /// Makes the state machine durable and compacts the log, except for the last `keep` entries.
    Flush {
        id: u64,
        #[arg(key, optional)]
        keep: Option<u64>,
    },
    /// Ends the snapshot transfers in progress, with the outcome `ok` or `failed`.
    EndSnapshot {
        outcome: String,
        #[arg(key, optional)]
        from: Option<u64>,
    },
    /// Prints replicas.
    Show { ids: Vec<u64> },
}

/// Parses a membership change of a script.
pub fn change(wish: &str) -> Result<MembershipChange, String> {
    let words: Vec<&str> = wish.split(' ').collect();
    let id = |word: &str| {
        word.parse()
            .map(NodeId)
            .map_err(|_| format!("no id: {word}"))
    };
    Ok(match words[..] {
        ["add", voter] => MembershipChange::AddVoter(id(voter)?),
        ["remove", member] => MembershipChange::Remove(id(member)?),
        ["demote", voter] => MembershipChange::Demote(id(voter)?),
        ["learn", learner] => MembershipChange::AddLearner(id(learner)?, Aim::Stay),
        ["learn", learner, "to", "vote"] => MembershipChange::AddLearner(id(learner)?, Aim::Vote),
        ["learn", learner, "to", "replace", voter] => {
            MembershipChange::AddLearner(id(learner)?, Aim::Replace(id(voter)?))
        }
        _ => return Err(format!("no such change: {wish}")),
    })
}
