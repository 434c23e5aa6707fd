//! Metrics of the connections to clients and peers, and of the log's output.

use std::fmt;

use prometheus_client::{collector::Collector, encoding::DescriptorEncoder};

use super::encode::{counter, counters, gauge};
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
        gauge(
            &mut encoder,
            "sisyphus_client_connections",
            "Open connections of clients",
            self.0.open() as u64,
        )?;
        gauge(
            &mut encoder,
            "sisyphus_message_bytes",
            "Memory for large requests and responses",
            self.0.used_bytes() as u64,
        )?;
        let load = self.0.admission.load();
        for (name, help, value) in [
            (
                "sisyphus_admission_waiting",
                "Requests and connections that wait for their turn or for memory",
                load.waiting,
            ),
            (
                "sisyphus_admission_held_bytes",
                "Memory of connections, streams, watches and small messages",
                load.held_bytes,
            ),
            (
                "sisyphus_admission_allowance_bytes",
                "That memory from which on connections above their share are refused",
                load.held_bytes_max,
            ),
        ] {
            gauge(&mut encoder, name, help, value)?;
        }
        for (name, help, value) in [
            (
                "sisyphus_admission_refusals",
                "Requests that were refused because of the load",
                load.refused,
            ),
            (
                "sisyphus_admission_closed_connections",
                "Connections that were closed because of their memory",
                load.closed,
            ),
            (
                "etcd_network_client_grpc_received_bytes",
                "Bytes of messages from gRPC clients",
                self.0.traffic().received_bytes(),
            ),
            (
                "etcd_network_client_grpc_sent_bytes",
                "Bytes of messages to gRPC clients",
                self.0.traffic().sent_bytes(),
            ),
            (
                "sisyphus_log_lines_dropped",
                "Lines that were not logged because the output was too slow",
                dropped_log_lines(),
            ),
        ] {
            counter(&mut encoder, name, help, value)?;
        }
        Ok(())
    }
}

impl Collector for PeerCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let totals = self.0.totals();
        let peers = |value: fn(&TrafficTotals) -> u64| {
            let totals = totals.iter();
            totals.map(move |(id, totals)| (etcd_id(*id), value(totals)))
        };
        counters(
            &mut encoder,
            (
                "etcd_network_peer_sent_bytes",
                "Bytes of messages to a member",
            ),
            "To",
            peers(|peer| peer.sent_bytes),
        )?;
        counters(
            &mut encoder,
            (
                "etcd_network_peer_sent_failures",
                "Messages to a member that were dropped, because it was not connected or too slow",
            ),
            "To",
            peers(|peer| peer.dropped),
        )?;
        counters(
            &mut encoder,
            (
                "etcd_network_peer_received_bytes",
                "Bytes of messages from a member",
            ),
            "From",
            peers(|peer| peer.received_bytes),
        )
    }
}

/// Returns the id of a member as etcd's metrics have it: hexadecimal.
pub(super) fn etcd_id(id: NodeId) -> String {
    format!("{:x}", id.0)
}
