//! The check of what a machine derives from its state and then keeps up to date: it must equal what a restart would build.

use crate::{Machine, state::State};

impl Machine {
    /// Builds the derived memory anew from the encoded state. Returns the name of a part that differs from the present one.
    #[doc(hidden)]
    pub fn outdated_part(&self) -> Option<&'static str> {
        let Ok(mut rebuilt) = State::decode(self.state.encode()) else {
            return Some("encoded state");
        };
        rebuilt.are_founders_assumed = self.state.are_founders_assumed;
        let now_ms = self.publisher.deadlines().now_ms();
        let parts = [
            ("sessions", rebuilt.sessions == self.state.sessions),
            ("leases", rebuilt.leases == self.state.leases),
            ("settings", rebuilt.settings == self.state.settings),
            ("role", rebuilt.role == self.state.role),
            ("state", rebuilt == self.state),
            ("bounds", self.rules.are_of(rebuilt.version)),
            ("log time", now_ms == rebuilt.log_time_ms),
            ("view", self.publisher.shows(&rebuilt)),
        ];
        let outdated = parts.into_iter().find(|(_, is_equal)| !is_equal);
        outdated.map(|(name, _)| name)
    }
}
