//! The kinds of replicated state, which the reference store tells apart for the coverage of transitions.

/// A kind of replicated state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StateKind {
    /// A user.
    Users,
    /// A lease.
    Leases,
    /// A key with a deadline.
    Deadlines,
    /// An alarm.
    Alarms,
    /// The session of a client.
    Sessions,
    /// Earlier revisions, after a compaction.
    History,
    /// A holder of a lock, or a candidate of an election.
    Locks,
}

impl StateKind {
    /// All kinds.
    pub const ALL: [StateKind; 7] = [
        StateKind::Users,
        StateKind::Leases,
        StateKind::Deadlines,
        StateKind::Alarms,
        StateKind::Sessions,
        StateKind::History,
        StateKind::Locks,
    ];
}
