//! The names that methods had in release 0.1.

use super::Raft;

impl Raft {
    /// Calls [`Self::is_transferring_leadership`].
    pub fn is_handing_over(&self) -> bool {
        self.is_transferring_leadership()
    }
}
