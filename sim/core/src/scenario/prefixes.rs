//! The scan of the sizes of prefixes, which small bounds divide into parts.

use bytes::Bytes;
use sisyphus::{
    env::rare,
    gateway::{Gateway, PrefixSizes, RequestContext},
};

use super::Judge;
use crate::oracle::{OracleResult, Violation};

impl Judge {
    /// Checks that the parts of a scan count each key once. The nodes must agree. Keys with deadlines would end meanwhile.
    pub(super) async fn check_prefix_sizes(&self) -> OracleResult {
        let world = &self.world;
        if !world.plan.small_bounds || world.plan.has_redis() {
            return Ok(());
        }
        let scan = |gateway: Gateway, context: RequestContext| async move {
            let mut keys = 0;
            let mut start = Some(Bytes::new());
            while let Some(key) = start {
                let part = gateway.prefix_sizes(key, context.clone()).await?;
                keys += part.prefixes.iter().map(|(_, it)| it.keys).sum::<u64>();
                start = part.next;
            }
            Ok(keys)
        };
        let node = world.node_ids()[0];
        let latest = || world.ask_oracles(|oracles| oracles.latest_keys());
        let stored = latest();
        let what = format!("{node} does not scan its prefixes");
        let found = self.owe(node, &what, scan).await?;
        // A part leaves its smallest prefixes out.
        let most = rare::bound(
            PrefixSizes::BOUND_NAME,
            usize::MAX,
            PrefixSizes::BOUND_LEAST,
        );
        let may_be_cut = most < stored.len();
        let keys = stored.len() as u64;
        if found == keys || found < keys && may_be_cut || stored != latest() {
            return Ok(());
        }
        let what = format!("the sizes of prefixes at {node} count {found} keys of {keys}");
        Err(Violation::new("AUD", what))
    }
}
