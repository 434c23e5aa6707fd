//! Turns for conditional writes that several nodes make to the same keys.
//!
//! A writer reads keys, computes, and commits on the condition that they are unchanged. On a busy key the writer next to the leader
//! would always win. So one that has lost *claims* the slots of its keys, and the others wait until it has committed. Claims are advice:
//! one that is lost, repeated or late costs time, and never correctness.

use std::{cmp::Reverse, collections::BTreeMap};

use crate::{
    env::{
        Lane, rare,
        task::{timeout, watch},
    },
    machine::since,
    node::{Node, shard::SYSTEM},
    rpc::{SlotClaim, encode_claim},
    types::NodeId,
};

/// The most claims that a node keeps, and the most slots of each.
const CLAIMS_MAX: usize = 1_024;
const SLOTS_MAX: usize = 256;

/// The claims of all nodes by their writers, each with its end in microseconds.
pub(super) type ClaimBoard = watch::Sender<BTreeMap<(NodeId, u64), (SlotClaim, u64)>>;

/// Returns [`SLOTS_MAX`], or less in a simulation.
fn slots_max() -> usize {
    rare::bound("the slots of a claim", SLOTS_MAX, 1)
}

/// A writer that takes turns. Its claim ends when it is dropped.
pub struct Contender {
    node: Node,
    claim: SlotClaim,
}

impl Contender {
    /// Waits until no writer with more losses claims one of the slots, which are ascending. Every claim ends after an election timeout.
    pub async fn await_turn(&self, slots: impl FnOnce() -> Vec<u16>) {
        let (inner, claim) = (&self.node.inner, &self.claim);
        if inner.claims.borrow().is_empty() {
            return;
        }
        let slots = slots();
        let own = (claim.losses, Reverse((self.node.id(), claim.number)));
        let mut claims = inner.claims.subscribe();
        let has_turn = claims.wait_for(|claims| {
            !claims.iter().any(|(writer, (other, until_us))| {
                (other.losses, Reverse(*writer)) > own
                    && *until_us > inner.node.clock.now_us()
                    && other.slots.iter().any(|it| slots.binary_search(it).is_ok())
            })
        });
        let has_turn = async { has_turn.await.is_ok() };
        let _ = timeout(self.node.election_timeout(), has_turn).await;
    }

    /// Records that the conditions on these slots have failed, and claims them. Returns the number of losses.
    pub fn lose(&mut self, slots: &[u16]) -> u64 {
        self.claim.losses += 1;
        self.claim.slots = slots[..slots.len().min(slots_max())].to_vec();
        self.node.announce_claim(&self.claim);
        self.claim.losses
    }
}

impl Drop for Contender {
    fn drop(&mut self) {
        if !std::mem::take(&mut self.claim.slots).is_empty() {
            self.node.announce_claim(&self.claim);
        }
    }
}

impl Node {
    /// Returns a writer that has not lost yet.
    #[doc(hidden)]
    pub fn contender(&self) -> Contender {
        Contender {
            node: self.clone(),
            claim: SlotClaim {
                number: self.new_tag().number,
                losses: 0,
                slots: Vec::new(),
            },
        }
    }

    fn announce_claim(&self, claim: &SlotClaim) {
        let (config, system) = (&self.inner.node.config, self.system());
        self.take_claim(config.node, claim.clone());
        let is_known = self.cluster_version(SYSTEM) >= since::SEQUENCES;
        let Some(relay) = self.inner.sharding.relay().filter(|_| is_known) else {
            return;
        };
        let members = Vec::from_iter(system.roster.borrow().members.iter().map(|it| it.id));
        for to in members.into_iter().filter(|id| *id != config.node) {
            let frame = encode_claim((config.cluster, config.node, to), claim);
            relay.direct.send(to, Lane::Bulk, frame);
        }
    }

    /// Records or ends the claim of a writer on a node.
    pub(super) fn take_claim(&self, from: NodeId, mut claim: SlotClaim) {
        let (now_us, lasts) = (self.inner.node.clock.now_us(), self.election_timeout());
        claim.slots.truncate(slots_max());
        self.inner.claims.send_modify(|claims| {
            let writer = (from, claim.number);
            claims.retain(|other, (_, until_us)| *other != writer && *until_us > now_us);
            if !claim.slots.is_empty() && claims.len() < rare::bound("claims", CLAIMS_MAX, 1) {
                claims.insert(writer, (claim, now_us + lasts.as_micros() as u64));
            }
        });
    }
}
