//! The links between clients and servers.
//!
//! A client beside a node shares that node's links to the others, with their partitions, losses and delays. Any other client
//! has the losses and delays of some link to its server, but no partition, so that it still reaches a node that is cut off.

use std::time::Duration;

use sisyphus::{rng::Rng, types::NodeId};
use tokio::time::sleep;

use super::World;
use crate::net::SimNet;

/// The longest delay of a message. A later one counts as lost.
const DELAY_MAX: Duration = Duration::from_millis(500);

/// The time after which a connection sends a lost message again.
pub(crate) const RETRANSMISSION: Duration = Duration::from_millis(40);

/// The link of one call.
pub(crate) struct ClientLink {
    net: SimNet,
    /// The node whose links the client uses.
    near: NodeId,
    server: NodeId,
    has_partitions: bool,
    rng: Rng,
}

/// The direction of a message.
#[derive(Clone, Copy)]
pub(crate) enum CallDirection {
    ToServer,
    ToClient,
}

impl World {
    /// Returns the link of a call to `server`, from a client that may be beside the node `home`.
    pub(crate) fn client_link(
        &self,
        home: Option<NodeId>,
        server: NodeId,
        mut rng: Rng,
    ) -> ClientLink {
        let slot = NodeId(rng.between(1, self.plan.nodes));
        ClientLink {
            net: self.net.clone(),
            near: home.unwrap_or_else(|| self.node_in_slot(slot)),
            server,
            has_partitions: home.is_some(),
            rng,
        }
    }
}

impl ClientLink {
    /// Returns the same link with draws of its own.
    pub fn fork(&self, name: &str) -> ClientLink {
        ClientLink {
            net: self.net.clone(),
            rng: self.rng.fork(name),
            ..*self
        }
    }

    /// Draws the delay that faults add to a message; `None` if they lose it.
    pub fn delay(&mut self, direction: CallDirection) -> Option<Duration> {
        let (from, to) = match direction {
            _ if self.near == self.server => return Some(Duration::ZERO),
            CallDirection::ToServer => (self.near, self.server),
            CallDirection::ToClient => (self.server, self.near),
        };
        if self.has_partitions && self.net.is_cut(from, to) {
            return None;
        }
        let delay = self.net.client_delay(from, to, &mut self.rng);
        delay.filter(|delay| *delay <= DELAY_MAX)
    }

    /// Waits until a message has crossed the link. Returns false if it is lost.
    pub async fn cross(&mut self, direction: CallDirection) -> bool {
        let delay = self.delay(direction);
        if let Some(delay) = delay.filter(|delay| !delay.is_zero()) {
            sleep(delay).await;
        }
        delay.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::{CallDirection::*, *};
    use crate::plan::Plan;

    #[test]
    fn only_a_client_beside_a_node_is_cut_off_with_it() {
        crate::runtime::new(1, madsim::Config::default()).block_on(async {
            let net = SimNet::new(1, Plan::draw(1).link);
            net.cut(NodeId(1), NodeId(2));
            let arrives = |server, has_partitions| {
                let mut link = ClientLink {
                    net: net.clone(),
                    near: NodeId(1),
                    server: NodeId(server),
                    has_partitions,
                    rng: Rng::new(1),
                };
                [ToServer, ToClient].map(|direction| link.delay(direction).is_some())
            };
            assert_eq!(arrives(2, true), [false, false]);
            assert_eq!(arrives(2, false), [true, true]);
            assert_eq!(arrives(1, true), [true, true]);
            assert_eq!(arrives(3, true), [true, true]);
        });
    }
}
