//! Raft: the consensus protocol of one shard, as a pure state machine.
//!
//! A [`Raft`] is one replica of one shard. It awaits nothing and owns no clock, disk, socket or random
//! source. Its node passes it the time and calls [`tick`](Raft::tick), [`step`](Raft::step),
//! [`propose`](Raft::propose) and [`read`](Raft::read). It then takes a [`Ready`] and performs the work in
//! it. The same calls in the same order always give the same results.
//!
//! This page explains the protocol in the order of the paper, and names the file of each part. "§" is a
//! section of Ongaro and Ousterhout, *In Search of an Understandable Consensus Algorithm*; "thesis" is
//! Ongaro's.
//!
//! # Purpose
//!
//! Replicas that start equal and apply the same commands in the same order stay equal. So they only have to
//! agree on a list of commands, the *log*, of which each replica has a copy (`log.rs`). Replicas may be down,
//! slow or partitioned; messages may be lost, repeated and reordered; power may fail between any two syncs of
//! a disk. The shard works as long as a majority works and can communicate, and no acknowledged command is
//! ever lost. Raft does not tolerate a replica that lies, or a disk that loses what it has synced.
//!
//! The replicas elect a leader, which decides the order of commands. The rules of elections guarantee that
//! every leader has everything that was committed before. They rest on one fact: two majorities of the same
//! set share a member, which carries each decision from one leader to the next.
//!
//! # Replication of a command
//!
//! **Terms** (§5.1). Time is divided into terms with at most one leader each. Terms order all messages
//! without clocks. A replica that receives a later term enters it as a follower. A message of an older term
//! is answered with the present one, so that outdated leaders step down. `step.rs` applies these rules before
//! any role sees a message, and drops messages that no correct replica can have sent.
//!
//! **Roles** (`role.rs`). In its term a replica is a follower, pre-candidate, candidate or leader. State that
//! is valid only in one role is stored in that role's value (`follower.rs`, `election.rs`, `leader.rs`); the
//! rest is in `shared.rs`. One function performs every role transition.
//!
//! **Elections** (§5.2, `election.rs`). A follower that has received no message from its
//! leader for a random time first requests pre-votes (thesis §9.6). A pre-vote changes no term, so a replica
//! that returns from a partition cannot depose a leader. If a quorum grants it, the replica enters the next
//! term, votes for itself and requests votes. Each replica votes once per term, so at most one candidate gets
//! a majority. A vote is refused in two cases:
//!
//! * The voter has received a message from the present leader within the shortest election timeout (thesis
//!   §4.2.3).
//! * The candidate's log is less up to date than the voter's (§5.4.1): its last entry has an older term, or
//!   the same term and a smaller index.
//!
//! A leader that a quorum has not answered for an election timeout steps down: it may have been replaced, and
//! clients should not wait for it. So does one whose entries reach no quorum (`stall.rs`, `link_check.rs`). Replicas with a lower
//! priority have a longer, but bounded, election timeout.
//!
//! **Replication** (§5.3, `leader.rs`, `sending.rs`, `progress.rs`, `follower.rs`). The leader appends to its
//! own log and sends each peer the entries that it lacks. Messages are created in `Ready`, so that commands
//! proposed meanwhile travel together, and several appends may be in flight at once. Each append names the
//! entry before its first one. A peer that lacks that entry refuses; so two logs that contain the same entry
//! match up to there. The refusal carries a hint that skips whole terms. The leader then probes with one
//! append at a time until one is accepted, and conflicting entries at the peer are overwritten.
//!
//! **Commitment** (§5.4, `quorum.rs`). An entry of the leader's own term is committed when a quorum holds it
//! durably, and all entries before it are committed with it. Every later leader needs a vote from that
//! quorum, thus from a replica that has the entry, and so has it too. This does not hold for an entry of an
//! *older* term, since a log with a later last term can win an election against it (figure 8). Therefore a
//! leader begins its term with a no-op entry. The leader counts itself only up to its own durable index. Its
//! appends may leave before that, so all disks work at the same time. Committed entries are passed to the
//! state machine once they are durable on this replica too. Followers receive the commit index with the next
//! append, with the answer to one of their reads, or when the node sets [`Capacity::announce_commits`]. A
//! separate append for every commit would cost as much as the entries.
//!
//! **Reads** (§8, thesis §6.4, `reads.rs`). A read needs no log entry, but two conditions. A quorum must have
//! answered a heartbeat that was sent after the read began, which proves that the leader still leads. And the
//! leader must have committed an entry of its own term, because only then it knows the commit index of its
//! predecessors. A follower requests the index from its leader and then serves the read itself, unless it has
//! committed another entry at that index.
//!
//! **Leases** (thesis §6.4.1, `lease.rs`) are optional. They save that heartbeat round, and rely on bounded
//! clock drift. A replica that answers a heartbeat promises to vote for no other candidate for some time.
//! While a quorum is bound by such promises there is no other leader, which is the first condition. This is
//! the only place where time affects correctness and not just speed, so the core receives the time with every
//! input. `lease.rs` lists the assumptions.
//!
//! **Snapshots** (§7). The log is compacted up to what the state machine holds durably. A peer that needs
//! compacted entries is named in [`Ready::snapshots`]. The node transfers the state by its own means, and
//! calls [`install`](Raft::install) on the receiver and [`snapshot_ended`](Raft::snapshot_ended) on the
//! sender.
//!
//! # Membership
//!
//! A [`Membership`] (`membership.rs`) lists the voters and learners. It is stored in a log entry, and is in
//! force as soon as the entry is *in* a log, not when it is committed (thesis §4.1): a leader has to count by
//! the new rule while it makes the change. So a membership can be lost again with its entry, and the log
//! keeps the previous one. The base of a log ([`Base`]) and every snapshot contain the membership as of
//! there. A new shard begins with its founding members. A node that is still to join begins without members
//! and waits for messages. Messages are accepted from any node, but votes and acknowledgements count only
//! from members.
//!
//! **Changes** (thesis §4.1, §4.3, `change.rs`, `reconfigure.rs`). If the voters change by one, any majority
//! of the old voters shares a member with any majority of the new ones, and the change takes one entry. If
//! they change by more, the old and the new voters could decide independently. The log then goes through a
//! *joint* membership, in which elections, commits, reads and the leader's own check need a majority of both.
//! Once it is committed the old voters cannot decide alone any more, and the leader of that moment ends the
//! change with an entry of the new membership alone. A replacement is such a change, so the group never has
//! one voter more or less than intended.
//!
//! There is one change at a time, and none before the leader has committed an entry of its own term. The
//! second rule was found after the thesis. Without it, two leaders that do not know of each other's change of
//! one voter could each find a majority (`tests::members` shows how the rule prevents it).
//!
//! **Learners** (thesis §4.2.1) receive all entries, serve reads, and are not counted. A new voter without a
//! log would only weaken the quorum, so it starts as a learner. When a catch-up round has taken less than an
//! election timeout the leader promotes it, if that is its [`Aim`]. A learner that has lost entries must have
//! recovered first, because it would refuse to vote.
//!
//! **Removal** (thesis §4.2.2). A leader that is removed keeps leading until its removal is committed,
//! without counting itself, and then transfers leadership. A removed replica is still sent entries for an
//! election timeout, so that it learns of its removal. If it does not, it requests pre-votes, which every
//! replica with a leader or a longer log refuses, so it disturbs no other replica. The core would repeat that
//! forever, because it cannot tell a removed member from one that is still to join. Its node can, since the
//! member list remembers every id that was ever assigned, and stops the replica. A replica whose removal may
//! not be committed *does* campaign: it may be the only one whose log can win.
//!
//! **Leadership transfer** (thesis §3.10, `transfer.rs`). The leader refuses commands, waits until its
//! successor has the whole log, and asks it to campaign at once. The vote request states that it is a
//! transfer, and is not refused because of contact with the leader. The shard has no leader for one round of
//! votes instead of an election timeout.
//!
//! # Durability of promises
//!
//! A vote, a vote request and the acknowledgement of an append are promises: the sender must still know of
//! them after a power loss. The core withholds them until [`persisted`](Raft::persisted) reports that the
//! batch behind them is durable. Alternatively it could return a second list of messages to send after
//! persisting, and rely on the node. But every node, test and simulation would have to handle that list
//! correctly, and a promise could wait in it until after its term. Here no message waits. When a batch
//! becomes durable, the core derives the possible replies from the role and the durable state; when the role
//! ends, they are never sent. A new leader may overwrite entries of a batch while it is being written;
//! `persist.rs` determines which part of the batch still counts.
//!
//! Raft does not tolerate a disk that loses synced data. The replica's log is then shorter than what it
//! acknowledged, and the replica may vote for a candidate that lacks the lost entries. Three kinds of loss can
//! be repaired:
//!
//! * The disk reports the loss ([`Restored::damaged`]). The replica votes only for a log that has what it lost, if
//!   it knows where its log ended. It asks its leader for the end of the leader's log, follows, and has recovered
//!   when its own log reaches that index (`follower.rs` explains why). The leader discards the replica's earlier
//!   acknowledgements. If too few replicas are left to elect a leader, the shard waits until every voter has
//!   answered, and then elects the most recent log (`census.rs`).
//! * The disk does not report the loss, and the leader that received the acknowledgement still leads. Its
//!   heartbeats contain the last position that the replica acknowledged. A replica that lacks this entry treats
//!   its log as damaged from then on.
//! * The disk does not report the loss, and a replica with the entries answers when this one starts. A started
//!   replica first asks all voters for their terms and logs (`roll_call.rs`). If the one with the most recent log
//!   does not manage to lead, the others copy its entries (`fetch.rs`).
//!
//! Otherwise a committed entry may be on too few disks. `leap.rs` keeps the two histories apart, and `conflict.rs` describes
//! how the replicas notice, and whose entry counts. `forgotten.rs` does the same for a replica that has lost voters of its
//! membership too.
//!
//! # Invariants
//!
//! `tests/raft` checks these after every step of thousands of random schedules:
//!
//! * Election safety: a term has at most one leader; a replica votes once per term, across all crashes.
//! * Log matching: two logs that contain the same position have the same entries up to there.
//! * Leader completeness: a committed entry is in the log of every leader of a later term.
//! * State machine safety: the committed entry at an index never changes, and is applied in order, once.
//! * Quorum durability: a committed entry is on a quorum of disks from the first moment on.
//! * Persistence before replies: a promise that is sent is durable on the sender's disk at that moment.
//! * Monotonicity: the term, commit index and applied index of a process never decrease.
//! * Linearizable reads: a read observes everything that was committed when it began; with leases, as long as
//!   clocks keep to their bound.
//! * Liveness: when the faults end, a command is committed and the logs of all members become equal; from
//!   then on no replica disturbs the leader.
//!
//! And of memberships:
//!
//! * In a log, a membership and the previous one differ by one voter, or one of them is joint and contains
//!   the other as a half. At most one of them is uncommitted.
//! * A replica uses the last membership of its log, even when that log is truncated.
//! * A leader has the votes of a quorum of its own membership.
//! * A joint membership ends, whichever replica leads; a learner that is to vote becomes a voter eventually.
//!
//! Violations of internal invariants are asserted and stop the process. Messages are validated: invalid ones
//! are dropped and never cause a panic.
//!
//! # Bounds
//!
//! * The log in memory: a leader refuses commands beyond `uncommitted_bytes_max` that are not applied, and a
//!   follower refuses entries while its state machine lags by as much. Applied entries that are not compacted
//!   yet are bounded by the node with [`compact`](Raft::compact).
//! * Messages in flight to a peer (`inflight.rs`): `inflight_max` appends and `inflight_bytes_max` bytes. A
//!   slow or failed peer costs no more than that, and then heartbeats alone.
//! * Members: [`MEMBERS_MAX`]. A leadership transfer: an election timeout.
//! * Reads and read-index requests: constants in `reads.rs` and `follower.rs`.
//! * Batches on their way to the disk: one. Changes that arrive meanwhile form the next.
//!
//! # What is left out
//!
//! * **Leases after a failed transfer.** Once a successor was asked to campaign, the leader uses heartbeat
//!   rounds for the rest of the term, because that message may arrive at any later time.
//! * **Repeated vote requests.** A candidate whose requests were lost tries again after its election timeout,
//!   which is as short.
//! * **Stepping down when only the leader's disk stalls.** The followers commit without it. The node transfers
//!   leadership, because its clients wait for that disk.
//! * **Recovery of a lost vote.** Entries can be fetched from other replicas, but no other replica knows a
//!   replica's vote. A replica that knows it has lost its term or vote has to be replaced under another id.
//! * **Refusing a change that the present quorum would not survive**, such as adding a voter while others are
//!   down. The core performs the change as requested; adding a learner with an aim is the safe way.
//! * **Taking leadership back for a higher priority.** Priorities decide between candidates, not against a
//!   working leader: every change of leader costs clients something.
//! * **Witnesses**, which vote without a log: for two sites with a small third one.

mod census;
mod change;
mod config;
mod conflict;
mod election;
mod election_timeout;
mod epoch;
mod fetch;
mod follower;
mod forgotten;
mod former;
mod inflight;
mod leader;
mod leap;
mod lease;
mod link_check;
mod log;
mod membership;
mod message;
mod notice;
mod persist;
mod progress;
mod quorum;
mod reads;
mod ready;
mod reconfigure;
mod replica;
mod role;
mod roll_call;
mod sending;
mod shared;
mod stall;
mod standby;
mod status;
mod step;
mod transfer;

// The names by which the files of this crate import other layers.
use sisyphus_base::{codec, rng, types};

pub use change::MembershipChange;
pub use config::{
    MembershipError, NotLeader, PRIORITY_MAX, ProposeError, RaftConfig, TransferError,
};
pub use conflict::LogConflict;
#[doc(hidden)]
pub use conflict::LossFinding;
#[doc(hidden)]
pub use leap::{LEAP_MAX, is_same_history};
#[doc(hidden)]
pub use lease::SEND_TIMES_MAX;
pub use membership::{Aim, MEMBERS_MAX, Membership, NewMembership};
pub use message::{Body, Entry, Message, Payload};
#[doc(hidden)]
pub use notice::{Loss, Notice, NoticeBody, ReplicaReport};
#[doc(hidden)]
pub use reads::READS_MAX;
#[doc(hidden)]
pub use ready::RecalledLog;
pub use ready::{Base, Capacity, HardState, Persist, Ready, Restored};
pub use replica::Raft;
pub use status::{PeerState, PeerStatus, ReplicaStatus, RoleName};

#[cfg(test)]
mod tests;
