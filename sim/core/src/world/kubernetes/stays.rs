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
            if let Some(server) = world.server(world.pod_node(ordinal)) {
                self.tenure(server.id(), ordinal, world.now_ms()).has_served = true;
            }
        }
    }

    /// Records that the volume of a pod is lost.
    pub fn lose_volume(&mut self, ordinal: usize) {
        for tenure in self
            .members
            .values_mut()
            .filter(|tenure| tenure.ordinal == ordinal)
        {
            tenure.has_lost_volume = true;
        }
    }

    /// Returns true if no member has lost its volume.
    pub fn have_volumes(&self, roster: &Roster) -> bool {
        let mut tenures = (roster.members.iter()).filter_map(|member| self.members.get(&member.id));
        tenures.all(|tenure| !tenure.has_lost_volume)
    }

    /// Returns the pod of a member that has served, and still has its volume.
    pub fn pod_of(&self, member: NodeId) -> Option<usize> {
        let tenure = self.members.get(&member)?;
        (tenure.has_served && !tenure.has_lost_volume).then_some(tenure.ordinal)
    }

    fn tenure(&mut self, id: NodeId, ordinal: usize, now_ms: u64) -> &mut MemberTenure {
        let new = MemberTenure {
            ordinal,
            first_seen_ms: now_ms,
            ..MemberTenure::default()
        };
        self.members.entry(id).or_insert(new)
    }
}
