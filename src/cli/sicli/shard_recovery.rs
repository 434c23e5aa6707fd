//! `sicli shard recover` and `sicli shard reconcile`: the last resorts for shards that have lost committed writes.

use serde_json::json;

use super::{CommandError, CommandResult, cluster::format_id, members, output::Output};
use crate::{client::Client, proto::repair::RecoverShardResponse};

/// The consequences of both commands.
const CONSEQUENCES: &str = "a transaction over several slots may remain partial; all shards take the leases and users of shard 0, and \
                            delete the keys of other leases; all history is compacted, and all watches end";

pub(super) async fn reconcile(
    mut client: Client,
    is_confirmed: bool,
    output: &Output,
) -> CommandResult {
    if !is_confirmed {
        return Err(CommandError::usage(format!(
            "lost writes stay lost, and {CONSEQUENCES}. To accept that instead of restoring a backup, run \
             `sicli shard reconcile --confirm`"
        )));
    }
    let revision = client.reconcile_shards().await?;
    output.success(&continuation(revision), &json!({ "revision": revision }))
}

/// Recovers a shard from the replica of a member, or from the most recent one.
pub(super) async fn recover(
    mut client: Client,
    shard: u32,
    from: Option<String>,
    is_confirmed: bool,
    output: &Output,
) -> CommandResult {
    let member = match from {
        Some(name) => members::find(&mut client, &name).await?.id,
        None => 0,
    };
    let recovery = client.recover_shard(shard, member, is_confirmed).await?;
    let loss = describe_loss(shard, &recovery);
    if !is_confirmed {
        return Err(CommandError::usage(format!(
            "{loss}; {CONSEQUENCES}. To accept that instead of restoring a backup, run \
             `sicli shard recover {shard} --from {} --confirm`",
            format_id(recovery.member_id)
        )));
    }
    let value = json!({
        "member": recovery.member_id,
        "kept_revision": recovery.kept_revision,
        "assigned_revision": recovery.assigned_revision,
        "abandoned": recovery.abandoned,
        "revision": recovery.revision,
    });
    output.success(
        &format!("{loss}\n{}", continuation(recovery.revision)),
        &value,
    )
}

fn describe_loss(shard: u32, recovery: &RecoverShardResponse) -> String {
    let kept = recovery.kept_revision;
    let assigned = recovery.assigned_revision;
    let writes = match kept < assigned {
        true => format!(
            "its writes at the revisions {} to {assigned} may be lost",
            kept + 1
        ),
        false => "it has every write to the shard".to_owned(),
    };
    let abandoned = Vec::from_iter(recovery.abandoned.iter().copied().map(format_id));
    format!(
        "shard {shard} continues from the replica of member {}, which is at revision {kept}: {writes}. The replicas of the members {} \
         are given up",
        format_id(recovery.member_id),
        abandoned.join(",")
    )
}

fn continuation(revision: u64) -> String {
    format!(
        "the shards continue at revision {revision}; check the data, then run `sicli alarm disarm`"
    )
}
