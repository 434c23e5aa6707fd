//! The leaders and terms of a cluster, from which the elections during a mix follow.

use std::{collections::BTreeMap, time::Duration};

use serde_json::json;
use sisyphus_bench_api::{Result, cluster::Program};
use tokio::time::{sleep, timeout};

use crate::wire::fetch_json;

/// The longest wait for the status of a node.
const STATUS_TIME: Duration = Duration::from_secs(20);

/// The pause between two checks of a new cluster, and the most checks.
const SETTLE_PAUSE: Duration = Duration::from_millis(100);
const SETTLE_CHECKS_MAX: usize = 600;

/// The latest term of each shard that any node knows, by shard.
#[derive(Debug, Default, PartialEq)]
pub struct Leaders(BTreeMap<u64, Leadership>);

/// A term of a shard. A later one compares as greater.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
struct Leadership {
    term: u64,
    /// The leader, if it is known. It is left out for etcd.
    leader: Option<u64>,
}

impl Leaders {
    /// Asks all nodes.
    pub async fn read(program: &Program, endpoints: &[String]) -> Result<Leaders> {
        let mut leaders = Leaders::default();
        for address in endpoints {
            let reading = timeout(STATUS_TIME, leaders.add_node(program, address));
            reading
                .await
                .map_err(|_| "a node does not report its status")??;
        }
        Ok(leaders)
    }

    async fn add_node(&mut self, program: &Program, address: &str) -> Result<()> {
        if let Program::Etcd(_) = program {
            let status = fetch_json(address, "/v3/maintenance/status", Some(json!({}))).await?;
            let term = status["raftTerm"]
                .as_str()
                .ok_or("a status has no term")?
                .parse()?;
            self.add(0, Leadership { term, leader: None });
            return Ok(());
        }
        let status = fetch_json(address, "/v1/status", None).await?;
        for shard in status["status"]["shards"]
            .as_array()
            .ok_or("a status has no shards")?
        {
            let number = |field: &str| {
                shard[field]
                    .as_u64()
                    .ok_or(format!("a status has no {field}"))
            };
            self.add(
                number("shard")?,
                Leadership {
                    term: number("term")?,
                    leader: shard["leader"].as_u64(),
                },
            );
        }
        Ok(())
    }

    fn add(&mut self, shard: u64, seen: Leadership) {
        let latest = self.0.entry(shard).or_default();
        *latest = seen.max(*latest);
    }

    /// Waits until a new cluster has its shards, and has placed their leaders. A later transfer would count as an election.
    pub async fn await_shards(
        program: &Program,
        endpoints: &[String],
        shards: usize,
    ) -> Result<()> {
        for _ in 0..SETTLE_CHECKS_MAX {
            if Leaders::read(program, endpoints)
                .await?
                .are_placed(shards as u64, endpoints.len() as u64)
            {
                return Ok(());
            }
            sleep(SETTLE_PAUSE).await;
        }
        Err("the shards do not get the expected leaders".into())
    }

    /// Returns true if each data shard has the leader that a new cluster gives it: the nodes take turns, from the second one on.
    /// The first elections may spread the leaders as evenly, and are corrected seconds later all the same.
    fn are_placed(&self, shards: u64, nodes: u64) -> bool {
        let leader = |shard| self.0.get(&shard).and_then(|it| it.leader);
        (1..=shards).all(|shard| leader(shard) == Some(shard % nodes + 1))
    }

    /// Returns the number of terms that have begun since an earlier reading, in all shards.
    pub fn elections_since(&self, earlier: &Leaders) -> u64 {
        let terms = |leaders: &Leaders| leaders.0.values().map(|it| it.term).sum::<u64>();
        terms(self).saturating_sub(terms(earlier))
    }
}
