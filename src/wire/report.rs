//! The report of a replica about the verification of its state. It is field 15 of an envelope with a state hash, which release 0.3
//! skips. `peer.proto` only reserves that number, because its generated types cannot gain fields.

use bytes::Bytes;
use prost::Message as _;

use super::{
    Envelope,
    convert::{ConvertError, encode_with, verified},
};
use crate::types::{Index, NodeId};

/// The weight of a replica in a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Trust {
    /// It has computed its state from the log, or the others have agreed with it.
    Verified = 0,
    /// Its state came in a snapshot, and may be as wrong as that of the sender.
    Unverified = 1,
    /// An operator has chosen its state.
    Kept = 2,
}

/// The part of a replica in the last verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateReport {
    /// The entry that began it; 0 if the replica has missed it.
    pub index: Index,
    /// The digest of its state after that entry; `None` until it is complete.
    pub digest: Option<u64>,
    /// The weight of its hash and its digest.
    pub trust: Trust,
    /// The one member from which an unverified state has all its snapshots; `None` if there may be several.
    pub source: Option<NodeId>,
    /// True while it is unverified, and expects a result soon.
    pub is_verifying: bool,
    /// The newest cluster version that its process supports.
    pub supported_version: u32,
    /// The epoch of its term. Replicas of different ones have different entries at one index.
    pub epoch: u64,
}

/// The further fields of an envelope.
#[derive(prost::Message)]
struct EnvelopeExtension {
    #[prost(message, optional, tag = "15")]
    report: Option<EncodedReport>,
}

#[derive(prost::Message)]
struct EncodedReport {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(fixed64, optional, tag = "2")]
    digest: Option<u64>,
    #[prost(enumeration = "Trust", tag = "3")]
    trust: i32,
    #[prost(bool, tag = "4")]
    is_verifying: bool,
    #[prost(uint64, optional, tag = "5")]
    source: Option<u64>,
    #[prost(uint32, tag = "6")]
    supported_version: u32,
    #[prost(uint64, tag = "7")]
    epoch: u64,
}

/// Encodes an envelope and a report as one frame.
pub fn encode_report(envelope: &Envelope, report: StateReport) -> Bytes {
    let report = Some(EncodedReport {
        index: report.index,
        digest: report.digest,
        trust: report.trust.into(),
        is_verifying: report.is_verifying,
        source: report.source.map(|member| member.0),
        supported_version: report.supported_version,
        epoch: report.epoch,
    });
    encode_with(envelope, &EnvelopeExtension { report })
}

/// Decodes the report in the frame of an envelope; `None` if it has none.
pub(super) fn decode_report(frame: Bytes) -> Result<Option<StateReport>, ConvertError> {
    let EnvelopeExtension { report } = EnvelopeExtension::decode(verified(frame)?)?;
    Ok(report.map(|report| StateReport {
        index: report.index,
        digest: report.digest,
        // A trust of a later release has no weight.
        trust: Trust::try_from(report.trust).unwrap_or(Trust::Unverified),
        source: report.source.map(NodeId),
        is_verifying: report.is_verifying,
        supported_version: report.supported_version,
        epoch: report.epoch,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PeerBody, StateHash, decode, encode, types::ShardId};

    #[test]
    fn a_report_is_read_back_and_leaves_its_envelope_as_it_is() {
        let envelope = Envelope {
            cluster: 7,
            shard: ShardId(2),
            from: NodeId(1),
            to: NodeId(3),
            body: PeerBody::StateHash(StateHash { index: 9, hash: 4 }),
        };
        assert_eq!(decode_report(encode(&envelope)), Ok(None));
        for (index, digest, trust) in [(0, None, Trust::Verified), (8, Some(0), Trust::Kept)] {
            let report = StateReport {
                index,
                digest,
                trust,
                source: digest.map(|_| NodeId(2)),
                is_verifying: index > 0,
                supported_version: 5,
                epoch: index,
            };
            let frame = encode_report(&envelope, report);
            assert_eq!(decode(frame.clone()).as_ref(), Ok(&envelope));
            assert_eq!(decode_report(frame), Ok(Some(report)));
        }
    }
}
