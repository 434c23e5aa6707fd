//! The comparison of the data with which members began.
//!
//! Founders that have imported or restored different data, or none, must not form one cluster. Each stream therefore
//! states the origin of its sender. A node without any state takes the origin of the first peer that it accepts, before it
//! receives a message, and later a snapshot from its cluster. Until then it rejects others that lack the data as well, or
//! they could elect one of themselves.

/// The origin of a cluster that began without data.
const EMPTY: u64 = 0;

/// The knowledge of a node about the data with which its cluster began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterOrigin {
    /// The digest of the data; `None` if it is unknown.
    digest: Option<u64>,
    /// False while the node can still take the origin of a peer.
    is_settled: bool,
    /// True if it has taken the origin of a peer, and has not received that data yet.
    lacks_data: bool,
}

/// The origin that the sender of a stream states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StatedOrigin {
    /// The digest of the data.
    pub digest: u64,
    /// True if the sender waits for that data.
    pub lacks_data: bool,
}

impl ClusterOrigin {
    /// Returns the origin of a node with a state, which began with the data of this digest, or empty.
    pub fn of_state(digest: Option<u64>) -> ClusterOrigin {
        ClusterOrigin {
            digest: Some(digest.unwrap_or(EMPTY)),
            is_settled: true,
            lacks_data: false,
        }
    }

    /// Returns the origin of a founder that starts for the first time, without data.
    pub fn of_empty_founder() -> ClusterOrigin {
        ClusterOrigin {
            digest: Some(EMPTY),
            ..ClusterOrigin::default()
        }
    }

    /// Returns what the node states to its peers.
    pub fn stated(self) -> Option<StatedOrigin> {
        let lacks_data = self.lacks_data;
        self.digest
            .map(|digest| StatedOrigin { digest, lacks_data })
    }

    /// Records that the node has applied something of its cluster. It cannot take another origin any more, if it has one.
    pub(super) fn settle(&mut self) {
        (self.is_settled, self.lacks_data) = (self.digest.is_some(), false);
    }

    /// Accepts a peer that states this origin; `None` if it knows none, or runs release 0.2. Errors: the reason why not.
    pub(super) fn admit(&mut self, stated: Option<StatedOrigin>) -> Result<(), String> {
        match (self.digest, stated.map(|stated| stated.digest)) {
            (_, Some(other)) if !self.is_settled => {
                (self.digest, self.lacks_data) = (Some(other), other != EMPTY);
            }
            (Some(own), Some(other)) if own != other => {
                let [own, other] = [own, other].map(describe);
                return Err(format!(
                    "the sender began with {other}, the receiver with {own}: keep the data of the members that \
                     serve requests together. Stop the node that differs from them and empty its data directory; then \
                     start it beside them, or import or restore as on them, with the same --until and --shards"
                ));
            }
            _ => {}
        }
        // A peer that is still opening its data directory states none.
        self.is_settled |= stated.is_some();
        match self.lacks_data && stated.is_some_and(|stated| stated.lacks_data) {
            true => Err(
                "both wait for the imported or restored data: start a member that has it".into(),
            ),
            false => Ok(()),
        }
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

    fn having(digest: u64) -> Option<StatedOrigin> {
        ClusterOrigin::of_state(Some(digest)).stated()
    }

    #[test]
    fn two_nodes_that_wait_for_the_data_do_not_talk() {
        let [mut first, mut second] = [ClusterOrigin::of_empty_founder(); 2];
        first.admit(having(7)).unwrap();
        assert!(second.admit(first.stated()).is_err() && first.admit(second.stated()).is_err());
        second.admit(having(7)).unwrap();
        first.settle();
        second.admit(first.stated()).unwrap();
        first.admit(second.stated()).unwrap();
    }

    #[test]
    fn a_node_with_a_state_accepts_only_its_own_origin() {
        let mut restored = ClusterOrigin::of_state(Some(7));
        assert_eq!(
            (restored.admit(having(7)), restored.admit(None)),
            (Ok(()), Ok(()))
        );
        assert!(restored.admit(having(8)).is_err() && restored.admit(having(EMPTY)).is_err());
        assert!(ClusterOrigin::of_state(None).admit(having(7)).is_err());
    }

    #[test]
    fn a_node_without_a_state_takes_one_origin() {
        for blank in [ClusterOrigin::default(), ClusterOrigin::of_empty_founder()] {
            for (first, second) in [(7, EMPTY), (EMPTY, 7)] {
                let mut origin = blank;
                origin.admit(None).unwrap();
                origin.admit(having(first)).unwrap();
                assert!(origin.admit(having(second)).is_err());
                assert_eq!(origin.stated().unwrap().digest, first);
            }
        }
    }
}
