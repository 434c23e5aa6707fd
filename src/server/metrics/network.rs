//! Metrics of the connections to clients and peers, and of the log's output.

use std::fmt;

use prometheus_client::{collector::Collector, encoding::DescriptorEncoder};

use super::encode::encode;
use crate::{
    connections::ConnectionLimits,
    env::dropped_log_lines,
    peers::{PeerTraffic, TrafficTotals},
    types::NodeId,
};

/// Reads the use of the connections' limits.
#[derive(Debug)]
pub(super) struct ClientCollector(pub ConnectionLimits);

/// Reads the traffic with peers.
#[derive(Debug)]
pub(super) struct PeerCollector(pub PeerTraffic);

impl Collector for ClientCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (encoder, load) = (&mut encoder, self.0.admission.load());
        encode! { encoder;
            /// Open connections of clients
            gauge "sisyphus_client_connections" = self.0.open() as u64;
            /// Memory for large requests and responses
            gauge "sisyphus_message_bytes" = self.0.used_bytes() as u64;
            /// Requests and connections that wait for their turn or for memory
            gauge "sisyphus_admission_waiting" = load.waiting;
            /// Memory of connections, streams, watches and small messages
            gauge "sisyphus_admission_held_bytes" = load.held_bytes;
            /// That memory from which on connections above their share are refused
            gauge "sisyphus_admission_allowance_bytes" = load.held_bytes_max;
            /// Requests that were refused because of the load
            counter "sisyphus_admission_refusals" = load.refused;
            /// Connections that were closed because of their memory
            counter "sisyphus_admission_closed_connections" = load.closed;
            /// Bytes of messages from gRPC clients
            counter "etcd_network_client_grpc_received_bytes" = self.0.traffic().received_bytes();
            /// Bytes of messages to gRPC clients
            counter "etcd_network_client_grpc_sent_bytes" = self.0.traffic().sent_bytes();
            /// Lines that were not logged because the output was too slow
            counter "sisyphus_log_lines_dropped" = dropped_log_lines();
        }
        Ok(())
    }
}

impl Collector for PeerCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let encoder = &mut encoder;
        let totals = self.0.totals();
        let peers = |value: fn(&TrafficTotals) -> u64| {
            let totals = totals.iter();
            totals.map(move |(id, totals)| (etcd_id(*id), value(totals)))
        };
        encode! { encoder;
            /// Bytes of messages to a member
            counters "etcd_network_peer_sent_bytes" = ("To", peers(|peer| peer.sent_bytes));
            /// Messages to a member that were dropped, because it was not connected or too slow
            counters "etcd_network_peer_sent_failures" = ("To", peers(|peer| peer.dropped));
            /// Bytes of messages from a member
            counters "etcd_network_peer_received_bytes" = ("From", peers(|peer| peer.received_bytes));
        }
        Ok(())
    }
}

/// Returns the id of a member as etcd's metrics have it: hexadecimal.
pub(super) fn etcd_id(id: NodeId) -> String {
    format!("{:x}", id.0)
}
