//! Background work in a simulation, which has one thread.

use super::task::Tasks;

impl Tasks {
    /// Starts an ordinary task of this group.
    pub fn spawn_background(&mut self, future: impl Future<Output = ()> + Send + 'static) {
        self.spawn(future);
    }
}
