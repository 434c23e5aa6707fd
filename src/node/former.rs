//! The names that methods had in release 0.1.

use super::Node;

impl Node {
    /// Calls [`Self::step_down`].
    pub async fn resign(&self) {
        self.step_down().await;
    }
}
