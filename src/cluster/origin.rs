//! The comparison of the data with which members began.
//!
//! Founders that have imported or restored different data, or none, must not form one cluster. Each stream therefore
//! states the origin of its sender. A node without any state takes the origin of the first peer that it accepts, before it
//! receives a message, and later a snapshot from its cluster.

/// The origin of a cluster that began without data.
const EMPTY: u64 = 0;

/// The knowledge of a node about the data with which its cluster began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterOrigin {
    /// The digest of the data; `None` if it is unknown.
    digest: Option<u64>,
    /// False while the node can still take the origin of a peer.
    is_settled: bool,
}

impl ClusterOrigin {
    /// Returns the origin of a node with a state, which began with the data of this digest, or empty.
    pub fn of_state(digest: Option<u64>) -> ClusterOrigin {
        ClusterOrigin {
            digest: Some(digest.unwrap_or(EMPTY)),
            is_settled: true,
        }
    }

    /// Returns the origin of a founder that starts for the first time, without data.
    pub fn of_empty_founder() -> ClusterOrigin {
        ClusterOrigin {
            digest: Some(EMPTY),
            is_settled: false,
        }
    }

    /// Returns what the node states to its peers.
    pub fn digest(self) -> Option<u64> {
        self.digest
    }

    /// Ends the time in which the node can take another origin, if it has one.
    pub(super) fn settle(&mut self) {
        self.is_settled = self.digest.is_some();
    }

    /// Accepts a peer that states this origin; `None` if it knows none, or runs release 0.2. Errors: the reason why not.
    pub(super) fn admit(&mut self, stated: Option<u64>) -> Result<(), String> {
        match (self.digest, stated) {
            (_, Some(_)) if !self.is_settled => self.digest = stated,
            (Some(own), Some(other)) if own != other => {
                let [own, other] = [own, other].map(describe);
                return Err(format!(
                    "the sender began with {other}, the receiver with {own}: empty the data directory of the \
                     wrong one, and import or restore the same data with the same flags as on the others"
                ));
            }
            _ => {}
        }
        self.settle();
        Ok(())
    }
}

fn describe(digest: u64) -> String {
    match digest {
        EMPTY => "no data".to_owned(),
        _ => format!("the data {digest:016x}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_a_state_accepts_only_its_own_origin() {
        let mut restored = ClusterOrigin::of_state(Some(7));
        assert_eq!(
            (restored.admit(Some(7)), restored.admit(None)),
            (Ok(()), Ok(()))
        );
        assert!(restored.admit(Some(8)).is_err() && restored.admit(Some(EMPTY)).is_err());
        assert!(ClusterOrigin::of_state(None).admit(Some(7)).is_err());
    }

    #[test]
    fn a_node_without_a_state_takes_one_origin() {
        for blank in [ClusterOrigin::default(), ClusterOrigin::of_empty_founder()] {
            for (first, second) in [(7, EMPTY), (EMPTY, 7)] {
                let mut origin = blank;
                origin.admit(Some(first)).unwrap();
                assert!(origin.admit(Some(second)).is_err());
                assert_eq!(origin.digest(), Some(first));
            }
        }
    }
}
