//! The behaviour of disks, links and clients without faults.

use serde::{Deserialize, Serialize};

/// The speed of a disk. Madsim's timers have a resolution of one millisecond; a shorter wait is a yield.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskModel {
    /// The shortest sync, in microseconds.
    pub sync_us_min: u64,
    /// The longest sync, in microseconds.
    pub sync_us_max: u64,
    /// The share of reads and writes that wait although the page cache serves them, in millionths.
    pub stall_ppm: u32,
    /// The longest such wait, in microseconds.
    pub stall_us_max: u64,
}

impl DiskModel {
    /// A disk without latency.
    pub const IDEAL: DiskModel = DiskModel {
        sync_us_min: 0,
        sync_us_max: 0,
        stall_ppm: 0,
        stall_us_max: 0,
    };
}

/// The behaviour of a directed link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkModel {
    /// The shortest delay, in microseconds.
    pub delay_us_min: u64,
    /// The longest usual delay, in microseconds.
    pub delay_us_max: u64,
    /// The share of lost frames, in millionths.
    pub loss_ppm: u32,
    /// The share of frames that arrive twice, in millionths.
    pub duplicate_ppm: u32,
    /// The share of frames with an extra delay, which later ones overtake, in millionths.
    pub detour_ppm: u32,
    /// The longest extra delay, in microseconds.
    pub detour_us_max: u64,
    /// The longest extra delay of the second copy of a frame, in microseconds. Meanwhile there may be another leader.
    #[serde(default)]
    pub late_us_max: u64,
    /// The share of frames with flipped bits, in millionths.
    #[serde(default)]
    pub corrupt_ppm: u32,
    /// The size of the largest frame that is not lost, in bytes, as with a wrong MTU; `None` for no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub frame_bytes_max: Option<usize>,
    /// The frames that wait for an event. Only the link of a fault holds frames back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
}

/// Frames that a link holds back until an event, even if its fault ends before. Healing releases all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hold {
    /// The share of held frames, in millionths.
    pub held_ppm: u32,
    /// The kind of event.
    pub until: Release,
    /// The number of such events after the sending, or of terms.
    pub events: u64,
    /// The longest delay after the release, in microseconds. With 0 the frames keep their order.
    pub spread_us_max: u64,
    /// Holds a copy back, and delivers the frame as usual.
    pub only_copies: bool,
}

/// An event that releases held frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Release {
    /// The receiver is in a later term.
    ReceiverTerm,
    /// The sender is in a later term.
    SenderTerm,
    /// A leader is elected.
    NewLeader,
    /// The receiver has restarted.
    ReceiverRestart,
    /// The receiver has installed a snapshot.
    ReceiverSnapshot,
}

impl LinkModel {
    /// A link that only delays frames.
    pub const fn reliable(delay_us_min: u64, delay_us_max: u64) -> Self {
        LinkModel {
            delay_us_min,
            delay_us_max,
            loss_ppm: 0,
            duplicate_ppm: 0,
            detour_ppm: 0,
            detour_us_max: 0,
            late_us_max: 0,
            corrupt_ppm: 0,
            frame_bytes_max: None,
            hold: None,
        }
    }
}

impl Release {
    /// All kinds.
    pub const ALL: [Release; 5] = [
        Release::ReceiverTerm,
        Release::SenderTerm,
        Release::NewLeader,
        Release::ReceiverRestart,
        Release::ReceiverSnapshot,
    ];
}

/// The operations of clients. Each client sends one request at a time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Workload {
    /// The number of clients.
    pub clients: u64,
    /// The number of operations of each client, if time allows.
    pub operations: u64,
    /// The number of registers that clients compete for.
    pub keys: u64,
    /// The weight of puts among all operations.
    pub puts: u64,
    /// The weight of reads.
    pub gets: u64,
    /// The weight of deletions.
    pub deletes: u64,
    /// The weight of compare-and-set operations with the value that the client saw last.
    pub swaps: u64,
    /// The longest value in bytes.
    pub value_bytes_max: u64,
    /// The longest pause between two operations of a client, in milliseconds.
    pub think_ms_max: u64,
    /// The timeout of a request, in milliseconds.
    pub timeout_ms: u64,
    /// The share of clients that only read, in percent.
    pub readers_percent: u64,
    /// The share of replies that get lost on their way to the client, in millionths.
    pub lost_answer_ppm: u32,
    /// The most repetitions of a request with an unknown result, under the same identity.
    pub retries: u64,
    /// The weight of scans of the registers among all operations.
    #[serde(default)]
    pub scans: u64,
    /// The share of reads that may be stale, in percent.
    #[serde(default)]
    pub stale_percent: u64,
    /// The weight of operations on append lists.
    #[serde(default)]
    pub appends: u64,
    /// The number of append lists.
    #[serde(default)]
    pub lists: u64,
    /// The weight of operations on the cycle.
    #[serde(default)]
    pub rotations: u64,
    /// The number of keys of the cycle, at least 3.
    #[serde(default)]
    pub ring: u64,
    /// The weight of operations on the bank.
    #[serde(default)]
    pub transfers: u64,
    /// The number of accounts of the bank, at least 2.
    #[serde(default)]
    pub accounts: u64,
    /// The weight of transactions of several operations of all kinds.
    #[serde(default)]
    pub bundles: u64,
    /// The number of keys of those transactions, at least 2.
    #[serde(default)]
    pub bundled: u64,
    /// Makes clients begin a new session with every write, so that sessions expire before their last retry.
    #[serde(default)]
    pub short_sessions: bool,
    /// Makes some clients omit the start of their sessions, until a refusal tells them to send it.
    #[serde(default)]
    pub omitted_starts: bool,
    /// Makes clients also ask for previous values and next pages, and for keys selected and sorted by their last change.
    #[serde(default)]
    pub varied: bool,
    /// Makes clients call the services directly, after a delay, instead of using gRPC over madsim's network.
    #[serde(default)]
    pub direct: bool,
}

impl Workload {
    /// Returns the weight of operations on registers.
    pub fn registers(&self) -> u64 {
        self.puts + self.gets + self.deletes + self.swaps
    }

    /// Checks that clients can run the workload. Errors: the field and its bounds.
    pub(super) fn check(&self) -> Result<(), String> {
        let parts = [
            self.scans,
            self.appends,
            self.rotations,
            self.transfers,
            self.bundles,
        ];
        let weight = self.registers() + parts.iter().sum::<u64>();
        if weight == 0 || self.keys == 0 {
            return Err("the workload needs a key and an operation of some weight".to_owned());
        }
        for (weight, name, size, least) in [
            (self.appends, "lists", self.lists, 1),
            (self.rotations, "ring", self.ring, 3),
            (self.transfers, "accounts", self.accounts, 2),
            (self.bundles, "bundled", self.bundled, 2),
        ] {
            // Keys contain the number in two digits.
            if weight > 0 && !(least..=100).contains(&size) {
                return Err(format!("`{name}` is {size}: it must be {least} to 100"));
            }
        }
        Ok(())
    }
}
