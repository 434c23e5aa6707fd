//! `sicli shard`: the list of shards, the split, and the placement.

use std::time::Duration;

use clap::Subcommand;
use serde_json::{Value, json};

use super::{
    ClusterSession, CommandError, CommandResult,
    cluster::format_id,
    health::{ClusterHealth, describe},
    members,
    output::{Output, table},
    shard_changes::{drain, move_replica, split},
    shard_recovery::{reconcile, recover},
};
use crate::{
    client::Client,
    gateway::health::ShardQuorum,
    proto::shards::{Move, Node, Shard, ShardMap, place_request::Command},
};

const HEAD: [&str; 7] = [
    "shard", "slots", "leader", "voters", "revision", "bytes", "state",
];
const NODE_HEAD: [&str; 5] = ["member", "zone", "replicas", "leads", "state"];

/// The time for which the list waits for the health reports. An endpoint that hangs must not hold it up for long.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Subcommand)]
pub(super) enum ShardAction {
    /// List the shards with their slots, leaders and sizes, as one endpoint knows them
    List,
    /// Divide the keys among more shards while the cluster serves, and wait for the end; this cannot be undone
    Split {
        /// Number of shards
        #[arg(value_parser = clap::value_parser!(u32).range(2..=64))]
        shards: u32,
        /// Confirm that the split cannot be undone
        #[arg(long)]
        confirm: bool,
    },
    /// Cancel a split that is still copying; a node with --shards begins it again at its next start
    Cancel,
    /// Move one replica to another member, and wait for the end; the shard then stays where it is until it is unpinned
    Move {
        /// Number of the shard
        shard: u32,
        /// Member that gives the replica up, by id or name
        #[arg(long, value_name = "MEMBER")]
        from: String,
        /// Member that gets it, by id or name
        #[arg(long, value_name = "MEMBER")]
        to: String,
    },
    /// Let the cluster move a shard for balance again
    Unpin {
        /// Number of the shard
        shard: u32,
    },
    /// Move all replicas off a member, and wait for the end; only `undrain` stops that. The member still serves clients, and can be removed at once
    Drain {
        /// Id or name of the member
        member: String,
    },
    /// Give a drained member its share of the replicas again
    Undrain {
        /// Id or name of the member
        member: String,
    },
    /// Set the number of replicas of each shard
    Replicas {
        /// 3, which survive the loss of one member, or 5, which survive that of two
        count: u32,
    },
    /// Show or set the time after which the replicas of a member that is down are rebuilt on others
    RebuildAfter {
        /// A duration such as 10m, or `never`
        #[arg(value_parser = rebuild_seconds)]
        time: Option<u64>,
    },
    /// Show or set the number of members that vote in shard 0; the others take the place of one that is down
    Voters {
        /// 5, 3 or `all`
        #[arg(value_parser = voter_count)]
        count: Option<u32>,
    },
    /// Continue a shard that has lost its majority for good from one replica; without --confirm, show what may be lost
    Recover {
        /// Number of the shard
        shard: u32,
        /// Member whose replica continues, by id or name [default: the one with the most recent log]
        #[arg(long, value_name = "MEMBER")]
        from: Option<String>,
        /// Accept the loss
        #[arg(long)]
        confirm: bool,
    },
    /// Continue after the disks of a majority have lost writes, so that shards disagree with shard 0; this compacts all history
    Reconcile {
        /// Accept that the lost writes stay lost
        #[arg(long)]
        confirm: bool,
    },
}

pub(super) async fn run(
    session: &ClusterSession,
    command: ShardAction,
    output: &Output,
) -> CommandResult {
    let mut client = session.client();
    let map = match command {
        ShardAction::List => client.shards().await?,
        ShardAction::Split {
            confirm: false,
            shards,
        } => {
            return Err(CommandError::usage(format!(
                "a split cannot be undone: shards never merge, writes take longer than with one shard, and a recovery \
                 needs a surviving replica of each; save a backup, then run `sicli shard split {shards} --confirm`"
            )));
        }
        ShardAction::Split { shards, .. } => split(session, shards).await?,
        ShardAction::Cancel => client.split(1).await?,
        ShardAction::Move { shard, from, to } => {
            let from = members::find(&mut client, &from).await?.id;
            let to = members::find(&mut client, &to).await?.id;
            move_replica(session, Move { shard, from, to }).await?
        }
        ShardAction::Unpin { shard } => client.place(Command::Unpin(shard)).await?,
        ShardAction::Drain { member } => {
            let id = members::find(&mut client, &member).await?.id;
            drain(session, id).await?
        }
        ShardAction::Undrain { member } => {
            let id = members::find(&mut client, &member).await?.id;
            client.place(Command::Undrain(id)).await?
        }
        ShardAction::Replicas { count } => client.place(Command::Replicas(count)).await?,
        ShardAction::RebuildAfter { time } => return rebuild_after(client, time, output).await,
        ShardAction::Voters { count } => return voters(client, count, output).await,
        ShardAction::Reconcile { confirm } => return reconcile(client, confirm, output).await,
        ShardAction::Recover {
            shard,
            from,
            confirm,
        } => return recover(client, shard, from, confirm, output).await,
    };
    let health =
        ClusterHealth::ask(&session.connections, session.timeout.min(HEALTH_TIMEOUT)).await;
    let own = health
        .reports
        .into_iter()
        .find(|it| it.member == map.member_id);
    let quorums = own.map(|report| report.shards).unwrap_or_default();
    let quorum = |shard: &Shard| quorums.iter().find(|it| it.shard == shard.id);
    let rows = map.groups.iter().map(|shard| row(shard, quorum(shard)));
    let mut text = table(&HEAD, &rows.collect::<Vec<_>>());
    if !map.nodes.is_empty() {
        let rows = map.nodes.iter().map(|node| node_row(node, &map));
        text += &format!("\n\n{}", table(&NODE_HEAD, &rows.collect::<Vec<_>>()));
    }
    if map.splitting_into > 0 {
        let (into, mib) = (map.splitting_into, map.copied_bytes >> 20);
        text += &format!("\nsplitting into {into} shards; this endpoint has copied {mib} MiB");
    }
    for finding in (health.merged.findings.iter()).filter(|it| it.shard.is_some()) {
        text += &format!("\n{}", describe(finding));
    }
    let value = json!({
        "shards": map.shards,
        "splitting_into": map.splitting_into,
        "copied_bytes": map.copied_bytes,
        "replicas": map.replicas,
        "nodes": map.nodes.iter().map(json_node).collect::<Value>(),
        "groups": map.groups.iter().map(|shard| json_shard(shard, quorum(shard))).collect::<Value>(),
    });
    output.success(&text, &value)
}

/// Parses the time until a rebuild as whole seconds, of which 0 stands for never.
fn rebuild_seconds(text: &str) -> Result<u64, String> {
    if text == "never" {
        return Ok(0);
    }
    let seconds = sisyphus_input::duration(text).map_or(0, |time| time.as_secs());
    (Some(seconds).filter(|it| *it > 0))
        .ok_or_else(|| "expected a duration of at least 1s, such as 10m, or `never`".to_owned())
}

async fn rebuild_after(mut client: Client, seconds: Option<u64>, output: &Output) -> CommandResult {
    let seconds = client.rebuild_after(seconds).await?;
    let text = match seconds {
        0 => "the replicas of a member that is down are never rebuilt".to_owned(),
        _ => format!("the replicas of a member that is down are rebuilt after {seconds} s"),
    };
    output.success(&text, &json!({ "rebuild_after_seconds": seconds }))
}

/// Parses the number of voters of shard 0, of which 0 stands for all members.
fn voter_count(text: &str) -> Result<u32, String> {
    match text {
        "all" => Ok(0),
        "3" => Ok(3),
        "5" => Ok(5),
        _ => Err("expected 5, 3 or `all`".to_owned()),
    }
}

async fn voters(mut client: Client, count: Option<u32>, output: &Output) -> CommandResult {
    let count = client.system_voters(count).await?;
    let text = match count {
        0 => "all members vote in shard 0".to_owned(),
        _ => format!("at most {count} members vote in shard 0"),
    };
    output.success(&text, &json!({ "voters": count }))
}

/// Returns the number of data shards that have a member, or are moving to it.
pub(super) fn replicas_of(id: u64, map: &ShardMap) -> u64 {
    let has = |it: &&Shard| {
        [&it.voters, &it.learners, &it.moving_to]
            .iter()
            .any(|ids| ids.contains(&id))
    };
    map.groups.iter().skip(1).filter(has).count() as u64
}

fn or_dash(text: String) -> String {
    Some(text)
        .filter(|it| !it.is_empty())
        .unwrap_or_else(|| "-".to_owned())
}

pub(super) fn id_list(ids: &[u64]) -> String {
    or_dash(Vec::from_iter(ids.iter().copied().map(format_id)).join(","))
}

fn row(shard: &Shard, quorum: Option<&ShardQuorum>) -> Vec<String> {
    let slots =
        (shard.end_slot > 0).then(|| format!("{}-{}", shard.first_slot, shard.end_slot - 1));
    // No replica is at revision 0.
    let known = |number: u64| match shard.revision {
        0 => "-".to_owned(),
        _ => number.to_string(),
    };
    let state = match (&shard.moving_to[..], &shard.learners[..]) {
        _ if shard.leader == 0 => "no leader".to_owned(),
        ([], []) if shard.is_pinned => "pinned".to_owned(),
        ([], []) => String::new(),
        ([], learners) => format!("learners {}", id_list(learners)),
        (nodes, _) => format!("moving to {}", id_list(nodes)),
    };
    let risk = quorum.filter(|it| !it.silent.is_empty()).map(|quorum| {
        let is_at_risk = quorum.spare == 0;
        let prefix = if is_at_risk { "at risk: " } else { "" };
        format!("{prefix}{} down", id_list(&quorum.silent))
    });
    let states = Some(state)
        .filter(|it| !it.is_empty())
        .into_iter()
        .chain(risk);
    vec![
        shard.id.to_string(),
        or_dash(slots.unwrap_or_default()),
        id_list(Some(shard.leader).filter(|id| *id != 0).as_slice()),
        id_list(&shard.voters),
        known(shard.revision),
        known(shard.bytes),
        or_dash(Vec::from_iter(states).join("; ")),
    ]
}

fn node_row(node: &Node, map: &ShardMap) -> Vec<String> {
    let led = map.groups.iter().skip(1).filter(|it| it.leader == node.id);
    vec![
        format_id(node.id),
        or_dash(node.zone.clone()),
        replicas_of(node.id, map).to_string(),
        led.count().to_string(),
        match node {
            Node {
                is_leaving: true, ..
            } => "leaving",
            Node {
                is_drained: true, ..
            } => "drained",
            _ => "-",
        }
        .to_owned(),
    ]
}

fn json_node(node: &Node) -> Value {
    json!({ "id": node.id, "zone": node.zone, "drained": node.is_drained, "leaving": node.is_leaving })
}

fn json_shard(shard: &Shard, quorum: Option<&ShardQuorum>) -> Value {
    json!({
        "id": shard.id,
        "first_slot": shard.first_slot,
        "end_slot": shard.end_slot,
        "leader": shard.leader,
        "voters": shard.voters,
        "learners": shard.learners,
        "revision": shard.revision,
        "bytes": shard.bytes,
        "moving_to": shard.moving_to,
        "pinned": shard.is_pinned,
        "silent": quorum.map(|it| &it.silent),
        "spare": quorum.map(|it| it.spare),
    })
}
