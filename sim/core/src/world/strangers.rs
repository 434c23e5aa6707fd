//! Strangers on the network: something that answers at the address of a dead member, foreign clients that imitate
//! peers, and members that send nonsense.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use sisyphus::{
    cluster::{AcceptedStream, Directory, Hello},
    env::Inbound,
    gateway::SHARD,
    raft::{Body, Message},
    rng::Rng,
    rpc::{self, Envelope, PeerBody},
    types::{LogPosition, NodeId},
};

use super::outsiders::Outsiders;
use crate::draw::{Stream, draw};

/// The forged frames.
const FORGED: Stream = Stream::new("forged frame");

/// The pause between two forged frames to a node.
const PAUSE: Duration = Duration::from_millis(15);

/// The terms of forged messages are higher than this. No election reaches them.
const ABSURD_TERM: u64 = 1 << 40;

/// The share of forged frames that come from a member, as after an error in its memory.
const FROM_MEMBER: f64 = 0.5;

/// The most streams that foreign clients keep open.
const STREAMS_MAX: usize = 200;

impl Outsiders {
    /// Makes something else answer at the address of `node`, which is down, if that can do no harm: another node
    /// stops if a majority of the others rejects it.
    pub(super) fn impersonate(&self, node: NodeId) {
        let world = &self.world.get();
        let is_minority = world.node_ids().len() > 2;
        let mut impersonated = self.impersonated.lock();
        let is_only = impersonated.is_none_or(|(other, _)| other == node);
        if is_minority && is_only {
            *impersonated = Some((node, true));
            world.saw("something else answered at the address of a member");
        }
    }

    /// Ends [`Self::impersonate`].
    pub(super) fn end_impersonation(&self, node: NodeId) {
        if let Some((other, answers)) = &mut *self.impersonated.lock()
            && *other == node
        {
            *answers = false;
        }
    }

    /// Returns whether something else answers `sender` at the address of `node`. Nothing does if the sender knows a
    /// cluster of two, or is about to: there one rejection is a majority of the others, and rightly stops a node.
    pub(super) fn is_impersonated(&self, node: NodeId, sender: &Directory) -> bool {
        if *self.impersonated.lock() != Some((node, true)) {
            return false;
        }
        let world = self.world.get();
        let fleet = world.fleet.lock();
        let staying = fleet.slots.values();
        let staying = staying.filter(|id| !fleet.leaving.contains(id));
        let view = sender.watch();
        let view = view.borrow();
        let lists = [&view.agreed, &view.pending, &view.learned];
        staying.count() > 2 && lists.iter().all(|it| it.is_empty() || it.len() > 2)
    }

    /// Sends forged frames to `nodes` until the fault with this index ends.
    pub(super) async fn forge(self: Arc<Self>, index: usize, nodes: Vec<NodeId>) {
        let world = &self.world.get();
        let mut streams: Vec<AcceptedStream> = Vec::new();
        for number in 0.. {
            if !world.nemesis.is_active(index) {
                return;
            }
            for node in &nodes {
                let rng = draw(
                    world.seed.get(),
                    FORGED.at(world.plan.salt(index)).of(*node),
                    number,
                );
                streams.extend(self.forge_one(*node, rng));
            }
            if streams.len() > STREAMS_MAX {
                streams.clear();
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Opens a stream to `node` with a forged introduction, and sends a frame if it is accepted. Some frames take the
    /// stream of a member instead.
    fn forge_one(&self, node: NodeId, mut rng: Rng) -> Option<AcceptedStream> {
        let world = &self.world.get();
        let server = world.server(node)?;
        let directory = world.with_node(node, |state| state.directory.clone())?;
        let hello = forged_hello(&directory, node, &mut rng);
        let cluster = hello.cluster;
        let member = *rng.pick(&world.node_ids());
        if member != node && rng.chance(FROM_MEMBER) {
            server.deliver(member, forged_frame(cluster, member, node, &mut rng));
            return None;
        }
        // Members that have published their data directory cannot be imitated.
        let stream = directory.accept(hello).ok()?;
        let from = stream.from();
        world.saw("a foreign client was accepted as a peer");
        server.deliver(from, forged_frame(cluster, from, node, &mut rng));
        Some(stream)
    }
}

/// Draws the introduction of a member, a former member or a node that nobody knows.
fn forged_hello(directory: &Directory, to: NodeId, rng: &mut Rng) -> Hello {
    let from = match rng.between(1, 16) {
        id if id == to.0 => 17,
        id => id,
    };
    Hello {
        from: NodeId(from),
        to,
        founders_digest: 0,
        data_dir_id: rng.next_u64(),
        peer: format!("foreign:{}", rng.between(1, 9)).parse().ok(),
        ..directory.hello(to)
    }
}

/// Draws a frame that a node must ignore: random bytes, or a vote request of an absurd term.
fn forged_frame(cluster: u64, from: NodeId, to: NodeId, rng: &mut Rng) -> Bytes {
    if rng.chance(0.3) {
        return (0..rng.below(100)).map(|_| rng.next_u64() as u8).collect();
    }
    let term = rng.between(ABSURD_TERM, 1 << 60);
    let last = LogPosition {
        term: term - 1,
        index: rng.between(1, 1 << 60),
    };
    let body = match rng.chance(0.5) {
        true => Body::PreVote { last },
        false => Body::Vote {
            last,
            transfer: rng.chance(0.5),
        },
    };
    rpc::encode(&Envelope {
        cluster,
        shard: SHARD,
        from,
        to,
        body: PeerBody::Raft(Message {
            from,
            to,
            term,
            body,
        }),
    })
}
