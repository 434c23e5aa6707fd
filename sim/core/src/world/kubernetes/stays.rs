//! `STAY`: a member that has served is removed or replaced only if its pod was scaled away, or its volume was lost.

use std::collections::BTreeMap;

use sisyphus::{cluster::Roster, types::NodeId};

use super::objects::{KubernetesObjects, ordinal_in};
use crate::{
    oracle::{OracleResult, Violation},
    plan::PODS_MAX,
    world::World,
};

/// The longest time from the addition of a member until the oracle sees it, in milliseconds.
const SIGHT_MS: u64 = 1_000;

/// All members so far.
#[derive(Debug, Default)]
pub(super) struct MemberTenures {
    members: BTreeMap<NodeId, MemberTenure>,
    /// The last time at which the set had no place for each pod, in milliseconds.
    lacked_ms: BTreeMap<usize, u64>,
}

/// The past of one member.
#[derive(Debug, Default)]
struct MemberTenure {
    ordinal: usize,
    first_seen_ms: u64,
    was_listed: bool,
    has_served: bool,
    has_lost_volume: bool,
    /// True if the last such loss came before the bootstrap was recorded.
    has_lost_early: bool,
    /// True if the cluster did not know that volume. Then the member keeps its id on the next one.
    may_return: bool,
    /// True once it has served on that.
    has_returned: bool,
}

impl MemberTenures {
    /// Checks the newest membership.
    pub fn check(
        &mut self,
        world: &World,
        objects: &KubernetesObjects,
        roster: &Roster,
    ) -> OracleResult {
        let now = world.now_ms();
        self.lacked_ms.extend(
            (0..PODS_MAX)
                .filter(|pod| objects.lacks(*pod))
                .map(|pod| (pod, now)),
        );
        self.record_serving(world);
        for member in roster.members.iter() {
            if let Some(ordinal) = ordinal_in(&member.name) {
                self.tenure(member.id, ordinal, now).was_listed = true;
            }
        }
        for (id, tenure) in &self.members {
            // A member that is being replaced has given its name to the new one.
            let is_gone = roster
                .members
                .get(*id)
                .is_none_or(|member| member.name.is_empty());
            let lacked_ms = self.lacked_ms.get(&tenure.ordinal);
            let was_scaled_away =
                lacked_ms.is_some_and(|lacked| lacked + SIGHT_MS >= tenure.first_seen_ms);
            if is_gone
                && tenure.was_listed
                && tenure.has_served
                && !was_scaled_away
                && !tenure.has_lost_volume
            {
                let what = format!(
                    "{id} is removed, although the set wants pod {} and it has its volume",
                    tenure.ordinal
                );
                return Err(Violation::new("STAY", what));
            }
        }
        Ok(())
    }

    /// Records the members that serve.
    pub fn record_serving(&mut self, world: &World) {
        for ordinal in 0..PODS_MAX {
            if let Some(server) = world.server(world.kubernetes.pod_node(ordinal)) {
                let tenure = self.tenure(server.id(), ordinal, world.now_ms());
                (tenure.has_served, tenure.has_returned) = (true, tenure.may_return);
            }
        }
    }

    /// Records whether a member loses its volume before the bootstrap is recorded. It need not have served yet.
    pub fn time_loss(&mut self, id: NodeId, ordinal: usize, now_ms: u64, is_early: bool) {
        self.tenure(id, ordinal, now_ms).has_lost_early = is_early;
    }

    /// Records that the volume of a pod is lost, under this membership.
    pub fn lose_volume(&mut self, ordinal: usize, roster: &Roster) {
        let tenures = self.members.iter_mut();
        for (id, tenure) in tenures.filter(|(_, tenure)| tenure.ordinal == ordinal) {
            let member = roster.members.get(*id);
            tenure.may_return = member.is_none_or(|it| it.data_dir_id == 0);
            (tenure.has_lost_volume, tenure.has_returned) = (true, false);
        }
    }

    /// Returns true if each member has a volume of its own.
    pub fn have_volumes(&self, roster: &Roster) -> bool {
        let mut tenures = (roster.members.iter()).filter_map(|member| self.members.get(&member.id));
        tenures.all(|tenure| !tenure.has_lost_volume || tenure.has_returned)
    }

    /// Returns the pod of a member that has served, and still has its volume.
    pub fn pod_of(&self, member: NodeId) -> Option<usize> {
        let tenure = self.members.get(&member)?;
        (tenure.has_served && !tenure.has_lost_volume).then_some(tenure.ordinal)
    }

    /// Returns true if a member has lost its last volume before the bootstrap was recorded.
    pub fn has_lost_early(&self, member: NodeId) -> bool {
        self.members
            .get(&member)
            .is_some_and(|it| it.has_lost_early)
    }

    /// Returns the past of a member, which begins now if it is new.
    fn tenure(&mut self, id: NodeId, ordinal: usize, now_ms: u64) -> &mut MemberTenure {
        let new = MemberTenure {
            ordinal,
            first_seen_ms: now_ms,
            ..MemberTenure::default()
        };
        self.members.entry(id).or_insert(new)
    }
}
