//! The endpoints that lead the shards. A request for a key goes there first, which saves the hop between two nodes.
//!
//! Any node serves any request, so a route is only a hint. Each endpoint is asked in the background which shards it leads. So the
//! addresses of the members do not matter, and no request waits for an endpoint that is down.

use std::{collections::BTreeMap, time::Duration};

use sisyphus_base::slot::slot_of;
use tonic::Request;

use super::{Client, Connections, login::TOKEN};
use crate::{
    env::task::{spawn, timeout},
    rpc::proto::shards::{ListRequest, ShardMap, shards_client::ShardsClient},
};

/// The number of requests before the first survey, which a short program would not benefit from.
const REQUESTS_MIN: u32 = 16;

/// The time between two surveys in microseconds: while some shard has a route, and otherwise.
const SURVEY_US: u64 = 5_000_000;
const UNSHARDED_SURVEY_US: u64 = 60_000_000;

/// The timeout of one endpoint in a survey.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);

/// The routes that the clients of some connections share.
#[derive(Debug, Default)]
pub(super) struct ShardRoutes {
    /// The end of a shard's slots and its endpoint, by its first slot.
    leaders: BTreeMap<u32, (u32, usize)>,
    /// True once an endpoint has shown several shards.
    is_sharded: bool,
    /// The number of requests since the last survey, and the time of that in microseconds.
    requests: u32,
    surveyed_us: Option<u64>,
}

impl ShardRoutes {
    /// Removes the routes to an endpoint.
    pub fn forget(&mut self, endpoint: usize) {
        self.leaders.retain(|_, (_, at)| *at != endpoint);
    }

    fn learn(&mut self, endpoint: usize, map: &ShardMap) {
        self.is_sharded = map.shards > 1;
        let led = (map.groups.iter()).filter(|it| it.id > 0 && it.leader == map.member_id);
        (self.leaders).extend(led.map(|it| (it.first_slot, (it.end_slot, endpoint))));
    }

    fn endpoint_of(&self, key: &[u8]) -> Option<usize> {
        let slot = u32::from(self.is_sharded.then(|| slot_of(key))?);
        let (_, (end, endpoint)) = self.leaders.range(..=slot).next_back()?;
        (slot < *end).then_some(*endpoint)
    }

    /// Counts a request. True if a survey begins with it.
    fn is_due(&mut self, now_us: u64) -> bool {
        let interval_us = match self.is_sharded {
            true => SURVEY_US,
            false => UNSHARDED_SURVEY_US,
        };
        self.requests = self.requests.saturating_add(1);
        let is_old = self.surveyed_us.is_none_or(|us| us + interval_us <= now_us);
        let is_due = is_old && self.requests >= REQUESTS_MIN;
        if is_due {
            (self.requests, self.surveyed_us) = (0, Some(now_us));
        }
        is_due
    }
}

impl Client {
    /// Has the next call begin at the leader of a key, if that is known.
    pub(super) fn route(&mut self, key: &[u8]) {
        let connections = &self.connections;
        if !self.follows_routes || connections.len() == 1 {
            return;
        }
        let mut routes = connections.routes.lock();
        self.endpoint = routes.endpoint_of(key).unwrap_or(self.endpoint);
        if routes.is_due(self.clock.now_us()) {
            (0..connections.len()).for_each(|at| drop(spawn(connections.clone().survey(at))));
        }
    }
}

impl Connections {
    /// Asks an endpoint which shards it leads. etcd, and a node that does not answer, lead none.
    async fn survey(self, at: usize) {
        let list = async {
            let (_, channel) = self.connect(at, SURVEY_TIMEOUT).await.ok()?;
            let mut request = Request::new(ListRequest { is_local: true });
            if let Some(token) = self.token(&channel, SURVEY_TIMEOUT).await.ok()? {
                request.metadata_mut().insert(TOKEN, token);
            }
            ShardsClient::new(channel).list(request).await.ok()
        };
        let map = timeout(SURVEY_TIMEOUT, Box::pin(list)).await;
        let mut routes = self.routes.lock();
        routes.forget(at);
        if let Ok(Some(map)) = map {
            routes.learn(at, map.get_ref());
        }
    }
}
