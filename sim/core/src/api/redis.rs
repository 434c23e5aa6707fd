//! The Redis front end of a process.

use std::{sync::Arc, time::Duration};

use sisyphus::{
    api::{auth::Authenticator, resp::SharedServices},
    env::Clock,
    gateway::Gateway,
    resp::{RespServer, RespSettings},
    rng::Rng,
};

use super::redis_pool::SimulatedPool;

/// The time that a command has.
pub(crate) const COMMAND_TIMEOUT: Duration = Duration::from_millis(600);

/// The front end with its memory budget.
#[derive(Clone)]
pub(crate) struct RedisFrontEnd {
    pub server: Arc<RespServer>,
    pub pool: SimulatedPool,
}

impl RedisFrontEnd {
    /// Creates the front end of a process with these random numbers.
    pub fn new(gateway: &Gateway, auth: Authenticator, clock: &Clock, rng: &Rng) -> Self {
        let services = Box::new(SharedServices {
            auth,
            count: |_, _, _| {},
            resident_bytes: || None,
        });
        let settings = RespSettings {
            timeout: Some(COMMAND_TIMEOUT),
            ..RespSettings::default()
        };
        let pool = SimulatedPool::new(&mut rng.fork("pool"));
        let budget = Box::new(pool.clone());
        let server = RespServer::new(
            gateway.clone(),
            services,
            budget,
            clock.clone(),
            rng.fork("resp"),
            settings,
        );
        RedisFrontEnd { server, pool }
    }
}
