//! Parts of the generator that can be disabled, to measure which bugs only they find.

use std::sync::OnceLock;

/// A part of the generator. Its name is that of the switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// A leader is isolated together with a follower.
    Minorities,
    /// The second copy of a message arrives seconds later.
    LateCopies,
    /// Links hold messages back until an event.
    HeldMessages,
    /// A former leader leads again.
    FormerLeaders,
    /// A leader that is cut off has a slow clock.
    SlowLeaders,
    /// A node restarts immediately after its disk was damaged, and reads what was damaged.
    Rereads,
    /// Only files of one kind fail.
    FileErrors,
    /// A node starts on a disk that fails.
    FailingStarts,
    /// The storage engine has small internal limits.
    SmallEngine,
    /// A write replaces another one of the same length.
    WholeWrites,
    /// Nodes of two versions form a cluster.
    Upgrades,
    /// Clients ask for previous values, next pages, and selected and sorted keys; they attach keys to leases and use the
    /// client library.
    VariedRequests,
    /// A leader is lost when it has logged a membership change, and nobody else has.
    LostChanges,
    /// Servers take backups, and an operator restores them.
    Backups,
    /// The cluster is lost, and an operator founds another one.
    Disasters,
    /// Capacities and intervals of the servers are small.
    SmallBounds,
    /// An operator splits the cluster, and moves its replicas.
    Shards,
    /// Some clients speak the Redis protocol.
    Redis,
}

impl Feature {
    /// All features with their names.
    const ALL: [(&'static str, Feature); 18] = [
        ("minorities", Feature::Minorities),
        ("late-copies", Feature::LateCopies),
        ("held-messages", Feature::HeldMessages),
        ("former-leaders", Feature::FormerLeaders),
        ("slow-leaders", Feature::SlowLeaders),
        ("rereads", Feature::Rereads),
        ("file-errors", Feature::FileErrors),
        ("failing-starts", Feature::FailingStarts),
        ("small-engine", Feature::SmallEngine),
        ("whole-writes", Feature::WholeWrites),
        ("upgrades", Feature::Upgrades),
        ("varied-requests", Feature::VariedRequests),
        ("lost-changes", Feature::LostChanges),
        ("backups", Feature::Backups),
        ("disasters", Feature::Disasters),
        ("small-bounds", Feature::SmallBounds),
        ("shards", Feature::Shards),
        ("redis", Feature::Redis),
    ];

    /// Returns true unless the feature is disabled.
    pub(super) fn is_enabled(self) -> bool {
        !DISABLED
            .get()
            .is_some_and(|disabled| disabled.contains(&self))
    }
}

static DISABLED: OnceLock<Vec<Feature>> = OnceLock::new();

/// Disables the features with these names in all plans that this process generates. Other names are ignored. Only the
/// first call has an effect.
pub fn disable_features(names: &[String]) {
    let named = Feature::ALL
        .iter()
        .filter(|(name, _)| names.iter().any(|n| n == name));
    DISABLED.get_or_init(|| named.map(|(_, feature)| *feature).collect());
}
