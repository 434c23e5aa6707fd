//! The numbers of keys, for DBSIZE and INFO. Overdue keys are subtracted, and not deleted first: there may be millions.

use std::{sync::Arc, time::Duration};

use super::{Listing, ListingResult, pages};
use crate::{
    RespServer,
    database::DATABASES,
    env::task::{spawn, timeout},
    frame::RespFrame,
    gateway::GatewayResult,
    machine::Caller,
};

/// The time for which INFO waits for a census, and that which one has.
const PATIENCE: Duration = Duration::from_millis(250);
const CENSUS_TIMEOUT: Duration = Duration::from_secs(10);

/// A census that has taken longer than so many microseconds is kept for this multiple of its duration. Clients send INFO when they
/// connect, and must not keep the node busy with it.
const QUICK_US: u64 = 20_000;
const REST_FACTOR: u64 = 10;

/// The keys of a database.
#[derive(Clone, Copy, Default)]
pub(crate) struct DatabaseCounts {
    pub keys: u64,
    /// The number of those with a deadline, and the sum of their remaining times in milliseconds.
    pub expiring: u64,
    pub remaining_ms: u128,
    /// The number of further keys that are overdue.
    overdue: u64,
}

/// The keys of all databases, in their order.
type AllCounts = [DatabaseCounts; DATABASES as usize];

/// The last numbers of all databases, and of the process.
#[derive(Default)]
pub(crate) struct KeyCensus {
    /// They are 0 before the first census.
    pub databases: AllCounts,
    /// The memory of the process in bytes, whose measurement grows with its connections.
    pub resident_bytes: Option<u64>,
    /// The time before which no further census begins, in microseconds.
    next_us: u64,
}

impl Listing<'_> {
    pub(super) async fn size(&self) -> ListingResult {
        let gateway = &self.server.gateway;
        let present = gateway.count_overdue(self.context, |key| self.database.lists(key));
        let (present, overdue) = present.await?;
        let stored = pages::count(gateway, self.database.ranges(b""), present, self.context);
        Ok(RespFrame::count(
            stored.await?.saturating_sub(overdue) as usize
        ))
    }
}

impl RespServer {
    /// Counts the keys of all databases again, unless that has been done recently. It goes on after a short wait.
    pub(crate) async fn refresh_census(self: &Arc<Self>) {
        let began_us = self.clock.now_us();
        {
            let mut census = self.census.lock();
            if began_us < census.next_us {
                return;
            }
            census.next_us = u64::MAX;
        }
        let resident_bytes = self.host.resident_bytes();
        self.census.lock().resident_bytes = resident_bytes;
        let server = self.clone();
        let task = spawn(async move {
            let counted = timeout(CENSUS_TIMEOUT, server.count_keys()).await;
            let now_us = server.clock.now_us();
            let mut census = server.census.lock();
            let took_us = now_us - began_us;
            // One that has failed has waited for the cluster, which keeps nobody busy.
            let needs_rest = took_us > QUICK_US && !matches!(counted, Ok(Err(_)));
            census.next_us = now_us + if needs_rest { REST_FACTOR * took_us } else { 0 };
            if let Ok(Ok(databases)) = counted {
                census.databases = databases;
            }
        });
        let _ = timeout(PATIENCE, task).await;
    }

    async fn count_keys(&self) -> GatewayResult<AllCounts> {
        let gateway = &self.gateway;
        let context = gateway.context(CENSUS_TIMEOUT).for_caller(Caller::Cluster);
        let databases = (0..DATABASES).map(|number| self.settings.database.with_number(number));
        let databases = Vec::from_iter(databases);
        let visit = |all: &mut AllCounts, key: &[u8], remaining_ms: Option<u64>| {
            let Some(number) = databases.iter().position(|it| it.lists(key)) else {
                return;
            };
            let counts = &mut all[number];
            match remaining_ms {
                Some(ms) => {
                    counts.expiring += 1;
                    counts.remaining_ms += u128::from(ms);
                }
                None => counts.overdue += 1,
            }
        };
        let (revision, mut all) = gateway.visit_deadlines(&context, visit).await?;
        for (counts, database) in all.iter_mut().zip(&databases) {
            let stored = pages::count(gateway, database.ranges(b""), revision, &context).await?;
            counts.keys = stored.saturating_sub(counts.overdue);
        }
        Ok(all)
    }
}
