//! Removes the deployment, nodes, shards, and the roles of the clients of the whole API.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{freeze::with_task_orders, shrinker::Shrinker};
use crate::plan::{ApiWorkload, Deployment, Fault, Plan, Script};

/// The number of task orders that are tried with each number of shards.
const SHARD_ORDERS: usize = 2;

impl Shrinker<'_> {
    /// Removes the deployment, shards, nodes and roles.
    pub(super) fn smaller_cluster(&mut self) {
        self.usual_deployment();
        self.fewer_shards();
        self.fewer_nodes();
        self.remove_roles();
    }

    /// Tries founders that list each other, without the faults of another deployment.
    fn usual_deployment(&mut self) {
        let mut plan = self.plan.clone();
        if std::mem::take(&mut plan.deployment) != Deployment::Listed {
            plan.faults
                .retain(|fault| Deployment::Listed.permits(&fault.what));
            self.accept_first(vec![plan]);
        }
    }

    /// Tries the smallest numbers of shards first, beginning with a cluster that is never split.
    fn fewer_shards(&mut self) {
        let fewer = (1..self.plan.shards).flat_map(|shards| {
            let plan = Plan {
                shards,
                ..self.plan.clone()
            };
            with_task_orders(&plan).into_iter().take(SHARD_ORDERS)
        });
        self.accept_first(fewer.collect());
    }

    /// Tries the smallest numbers of nodes first.
    fn fewer_nodes(&mut self) {
        for nodes in 1..self.plan.nodes {
            let fewer = Plan {
                nodes,
                faults: on_first_nodes(&self.plan.faults, nodes),
                ..self.plan.clone()
            };
            if self.accept_first(with_task_orders(&fewer)).is_some() {
                return;
            }
        }
    }

    /// Removes the clients of etcd's and Redis' API with their roles and requests.
    fn remove_roles(&mut self) {
        let base = self.plan.clone();
        // The last ones come first: their removal renumbers no client, whose requests are drawn from its number.
        let mut clients = Vec::from_iter(base.api.clients());
        clients.reverse();
        self.minimise(clients, usize::MAX, |_, kept| with_roles(&base, kept));
    }
}

/// Returns the plan with only these clients of the whole API, numbered without gaps.
fn with_roles(plan: &Plan, kept: &[u64]) -> Plan {
    let kept = BTreeSet::from_iter(kept.iter().copied());
    let api = ApiWorkload {
        roles: kept
            .iter()
            .filter_map(|client| plan.api.role(*client))
            .collect(),
        ..plan.api.clone()
    };
    let numbers = BTreeMap::from_iter(kept.into_iter().zip(api.clients()));
    let renumbered = |script: &Script| -> Script {
        let steps = script
            .steps()
            .filter_map(|(client, step)| match plan.api.role(client) {
                Some(_) => Some((*numbers.get(&client)?, step)),
                None => Some((client, step)),
            });
        steps.collect()
    };
    Plan {
        script: plan.script.as_ref().map(renumbered),
        api,
        ..plan.clone()
    }
}

/// Returns the faults for a cluster of `nodes`. A node beyond it is replaced by one that no fault names, or else dropped.
fn on_first_nodes(faults: &[Fault], nodes: u64) -> Vec<Fault> {
    let to_value = |fault| serde_json::to_value(fault).expect("a fault is plain data");
    let mut faults = Vec::from_iter(faults.iter().map(to_value));
    let mut named = BTreeSet::new();
    for fault in &mut faults {
        named.extend(fault["when"]["node"].as_u64());
        for_each_node_list(fault, &mut |list| {
            named.extend(list.iter().filter_map(Value::as_u64));
        });
    }
    let unnamed = (1..=nodes).filter(|node| !named.contains(node));
    let substitutes = BTreeMap::from_iter(named.range(nodes + 1..).copied().zip(unnamed));
    let renamed = |node: &Value| {
        let node = node.as_u64()?;
        let kept = (node <= nodes).then_some(node);
        kept.or(substitutes.get(&node).copied()).map(Value::from)
    };
    for fault in &mut faults {
        if let Some(node) = renamed(&fault["when"]["node"]) {
            fault["when"]["node"] = node;
        }
        for_each_node_list(fault, &mut |list| {
            *list = list.iter().filter_map(renamed).collect();
        });
    }
    serde_json::from_value(Value::Array(faults)).expect("a fault with other nodes is valid")
}

/// Applies `change` to every list of nodes in a fault, given as JSON.
pub(super) fn for_each_node_list(value: &mut Value, change: &mut dyn FnMut(&mut Vec<Value>)) {
    match value {
        Value::Array(list) => change(list),
        Value::Object(map) => map
            .values_mut()
            .for_each(|value| for_each_node_list(value, change)),
        _ => {}
    }
}
