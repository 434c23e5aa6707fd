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
    /// Synced data is damaged while another node lags.
    NeededDamage,
    /// A file is lost or truncated.
    LostFiles,
    /// A node returns on an earlier copy of its directory.
    Rollbacks,
    /// That happens beyond the fault budget, so that a term may have two leaders.
    ReusedTerms,
    /// A copy of a directory is started beside its original.
    Clones,
    /// Another cluster calls a node as its own member.
    ForeignClusters,
    /// A cluster grows from one node, which then loses its disk.
    FirstNodes,
    /// A stored value is wrong under a valid checksum.
    WrongValues,
    /// A link, a node or the majority of a shard stays away from the healed cluster.
    Outages,
    /// A minority stays slow or impaired while the others are judged.
    LastingFaults,
    /// The healed cluster is idle for hours.
    IdleHours,
    /// Servers have etcd's flags or are pods, and operators edit lists of members.
    Deployments,
    /// A fault beyond the budget strikes after the last checks.
    Finales,
    /// A learner is never promoted.
    Learners,
    /// Crashes wait for the steps of a split or a repair.
    AimedCrashes,
}

impl Feature {
    /// The features with their names.
    const ALL: [(&'static str, Feature); 33] = [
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
        ("deployments", Feature::Deployments),
        ("finales", Feature::Finales),
        ("idle-hours", Feature::IdleHours),
        ("needed-damage", Feature::NeededDamage),
        ("clones", Feature::Clones),
        ("lost-files", Feature::LostFiles),
        ("rollbacks", Feature::Rollbacks),
        ("reused-terms", Feature::ReusedTerms),
        ("foreign-clusters", Feature::ForeignClusters),
        ("first-nodes", Feature::FirstNodes),
        ("wrong-values", Feature::WrongValues),
        ("outages", Feature::Outages),
        ("lasting-faults", Feature::LastingFaults),
        ("learners", Feature::Learners),
        ("aimed-crashes", Feature::AimedCrashes),
    ];

    /// Returns true if plans may have the feature.
    pub(super) fn is_enabled(self) -> bool {
        let (name, _) = (Feature::ALL.iter())
            .find(|(_, feature)| *feature == self)
            .expect("every feature has a name");
        !(DISABLED.get()).is_some_and(|names| names.iter().any(|it| it == name))
    }
}

static DISABLED: OnceLock<Vec<String>> = OnceLock::new();

/// Disables the features with these names in all plans that this process generates. Other names are ignored. Only the
/// first call has an effect.
pub fn disable_features(names: &[String]) {
    DISABLED.get_or_init(|| names.to_vec());
}
