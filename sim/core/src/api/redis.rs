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

/// The front end with its memory budget.
#[derive(Clone)]
pub(crate) struct RedisFrontEnd {
    pub server: Arc<RespServer>,
    pub pool: SimulatedPool,
}

impl RedisFrontEnd {
    /// Creates the front end of a process with these random numbers. Each command has `timeout`.
    pub fn new(
        gateway: &Gateway,
        auth: Authenticator,
        clock: &Clock,
        rng: &Rng,
        timeout: Duration,
    ) -> Self {
        let services = Box::new(SharedServices {
            auth,
            count: |_, _, _| {},
            resident_bytes: || None,
        });
        let settings = RespSettings {
            timeout: Some(timeout),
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
