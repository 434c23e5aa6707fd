//! The report of a replica about the verification of its state.

use crate::{
    proto::peer::{self, state_report},
    types::{Index, NodeId},
};

/// The weight of a replica in a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// It has computed its state from the log, or the others have agreed with it.
    Verified,
    /// Its state came in a snapshot, and may be as wrong as that of the sender.
    Unverified,
    /// An operator has chosen its state.
    Kept,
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

impl StateReport {
    pub(super) fn encode(self) -> peer::StateReport {
        let trust = match self.trust {
            Trust::Verified => state_report::Trust::Verified,
            Trust::Unverified => state_report::Trust::Unverified,
            Trust::Kept => state_report::Trust::Kept,
        };
        peer::StateReport {
            index: self.index,
            digest: self.digest,
            trust: trust.into(),
            is_verifying: self.is_verifying,
            source: self.source.map(|member| member.0),
            supported_version: self.supported_version,
            epoch: self.epoch,
        }
    }

    pub(super) fn decode(report: peer::StateReport) -> StateReport {
        let trust = match report.trust.try_into() {
            Ok(state_report::Trust::Verified) => Trust::Verified,
            Ok(state_report::Trust::Kept) => Trust::Kept,
            // A trust of a later release has no weight.
            Ok(state_report::Trust::Unverified) | Err(_) => Trust::Unverified,
        };
        StateReport {
            index: report.index,
            digest: report.digest,
            trust,
            source: report.source.map(NodeId),
            is_verifying: report.is_verifying,
            supported_version: report.supported_version,
            epoch: report.epoch,
        }
    }
}
#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PeerBody, StateHash, decode, encode};

    #[test]
    fn a_report_has_the_encoding_of_release_0_4() {
        let fields = b"\x08\x07\x10\x02\x18\x01\x20\x03\x5a\x0b\x08\x09\x11\x04\0\0\0\0\0\0\0\
\x7a\x15\x08\x08\x11\x06\0\0\0\0\0\0\0\x18\x02\x20\x01\x28\x02\x30\x05\x38\x01";
        let frame = [&fields[..], &crate::codec::checksum(fields).to_le_bytes()].concat();
        let report = StateReport {
            index: 8,
            digest: Some(6),
            trust: Trust::Kept,
            source: Some(NodeId(2)),
            is_verifying: true,
            supported_version: 5,
            epoch: 1,
        };
        let envelope = decode(frame.clone().into()).unwrap();
        assert_eq!(
            envelope.body,
            PeerBody::StateHash(StateHash { index: 9, hash: 4 }, Some(report))
        );
        assert_eq!(encode(&envelope), frame);
    }
}
