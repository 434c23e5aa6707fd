//! The Redis front end's link to the users and the threads of a node. [`sisyphus_resp`] documents its design.

use async_trait::async_trait;

use super::auth::Authenticator;
use crate::{gateway::RequestContext, machine::AuthenticatedUser, node::RequestError};

/// The services that the Redis front end shares with the others. `C` counts a command.
pub struct SharedServices<C> {
    /// Checks passwords.
    pub auth: Authenticator,
    /// Receives the operation, the result and the duration in microseconds.
    pub count: C,
    /// Measures the memory of the process, in bytes.
    pub resident_bytes: fn() -> Option<u64>,
}

#[async_trait]
impl<C: Fn(&'static str, &'static str, u64) + Send + Sync> sisyphus_resp::RespHost
    for SharedServices<C>
{
    async fn login(
        &self,
        name: &str,
        password: String,
        context: &RequestContext,
    ) -> Result<AuthenticatedUser, RequestError> {
        self.auth.login(name, password, context).await
    }

    async fn run_apart(&self, work: Box<dyn FnOnce() + Send>, is_large: bool) {
        if is_large {
            sisyphus_env::start_on_new_thread(work).await;
        } else {
            sisyphus_env::run_blocking(work).await;
        }
    }

    fn resident_bytes(&self) -> Option<u64> {
        (self.resident_bytes)()
    }

    fn count(&self, operation: &'static str, result: &'static str, us: u64) {
        (self.count)(operation, result, us);
    }
}
