//! `sicli cluster members`, `add`, `remove`, `promote`, `replace`, `transfer-leader` and `keep-replica`.

use serde_json::{Value, json};
use sisyphus_cluster::REMOVAL_WAITS;

use super::{
    CommandError, CommandResult, NO,
    args::{AddArgs, ClusterCommand, KeepArgs, ReplaceArgs},
    cluster::format_id,
    output::{Output, table},
};
use crate::{
    client::{Client, ClientError},
    proto::etcdserverpb::{Member, MemberAddRequest},
    types::NodeId,
};

const HEAD: [&str; 5] = ["id", "name", "role", "peer", "client"];

/// Executes a membership command.
pub(super) async fn run(
    mut client: Client,
    command: ClusterCommand,
    output: &Output,
) -> CommandResult {
    match command {
        ClusterCommand::Status | ClusterCommand::Health => {
            unreachable!("handled by the caller, because it queries endpoints")
        }
        ClusterCommand::Members => {
            let members = client.members().await?.members;
            show("", None, &members, output)
        }
        ClusterCommand::Add(args) => add(client, args, None, output).await,
        ClusterCommand::Replace(ReplaceArgs { old, name, peer }) => {
            let old = find(&mut client, &old).await?;
            let new = AddArgs {
                name,
                peer,
                learner: false,
            };
            add(client, new, Some(&old), output).await
        }
        ClusterCommand::Remove(args) => {
            let member = find(&mut client, &args.member).await?;
            let left = client.remove_member(NodeId(member.id)).await;
            let text = format!("removed {}", describe(&member));
            show(&text, Some(&member), &left.map_err(change_error)?, output)
        }
        ClusterCommand::Promote(args) => {
            let member = find(&mut client, &args.member).await?;
            let all = client.promote_member(NodeId(member.id)).await;
            let text = format!("{} is now a voter", describe(&member));
            show(&text, Some(&member), &all.map_err(change_error)?, output)
        }
        ClusterCommand::TransferLeader(args) => transfer(client, args.to, output).await,
        ClusterCommand::KeepReplica(KeepArgs { member, shard }) => {
            let member = find(&mut client, &member).await?;
            let kept = client.keep_replica(shard, NodeId(member.id)).await;
            kept.map_err(change_error)?;
            let text = format!(
                "keeping the replica of shard {shard} on {}; those that differ are being replaced",
                describe(&member)
            );
            output.success(&text, &json!({ "shard": shard, "kept": member.id }))
        }
    }
}

/// Adds a member, in place of `old` if there is one.
async fn add(
    mut client: Client,
    args: AddArgs,
    old: Option<&Member>,
    output: &Output,
) -> CommandResult {
    let request = MemberAddRequest {
        peer_urls: vec![args.peer],
        is_learner: args.learner,
        name: args.name,
        replaces: old.map_or(0, |old| old.id),
    };
    let (member, all) = client.add_member(&request).await.map_err(change_error)?;
    let text = match (&member, old) {
        (Some(member), None) => format!("added {}; {}", describe(member), start_hint(member)),
        (Some(member), Some(old)) => format!(
            "{} replaces {}, which is removed once the new node has caught up; {}",
            describe(member),
            describe(old),
            start_hint(member)
        ),
        (None, _) => "the node was added and has been removed since".to_owned(),
    };
    show(&text, member.as_ref(), &all, output)
}

async fn transfer(mut client: Client, to: Option<String>, output: &Output) -> CommandResult {
    let to = match to {
        Some(word) => Some(find(&mut client, &word).await?),
        None => None,
    };
    let id = to.as_ref().map(|member| NodeId(member.id));
    client.move_leader(id).await.map_err(change_error)?;
    let text = match &to {
        Some(member) => format!("{} is now the leader", describe(member)),
        None => "leadership was transferred".to_owned(),
    };
    output.success(&text, &json!({ "leader": id }))
}

/// Finds a member by name or, if no member has that name, by id.
pub(super) async fn find(client: &mut Client, word: &str) -> Result<Member, CommandError> {
    let members = client.members().await?.members;
    match pick(&members, word) {
        Some(member) => Ok(member.clone()),
        None => {
            let all: Vec<String> = members.iter().map(describe).collect();
            let message = format!("member {word:?} not found; members: {}", all.join(", "));
            Err(CommandError::new(NO, message))
        }
    }
}

fn pick<'a>(members: &'a [Member], word: &str) -> Option<&'a Member> {
    let named = members.iter().find(|member| member.name == word);
    named.or_else(|| members.iter().find(|member| format_id(member.id) == word))
}

/// Maps an error of a membership change. A rejection by the cluster is a negative result, not a usage error.
fn change_error(error: ClientError) -> CommandError {
    match error {
        ClientError::Refused { .. } => CommandError::new(NO, error.to_string()),
        ClientError::Unknown { failures } => CommandError::unknown(format!(
            "{failures}; the outcome is unknown: check `sicli cluster members`"
        )),
        // The endpoints have answered, and replicas move although the members stay as they are.
        ClientError::Unavailable { failures } if failures.contains(REMOVAL_WAITS) => {
            CommandError::unknown(failures)
        }
        other => other.into(),
    }
}

fn describe(member: &Member) -> String {
    match member.name.as_str() {
        "" => format!("member {}", format_id(member.id)),
        name => format!("{name} (member {})", format_id(member.id)),
    }
}

fn start_hint(member: &Member) -> String {
    format!(
        "start it on an empty data directory with `sisyphus serve --name {} --join CLIENT_ADDRESS_OF_A_MEMBER …`",
        member.name
    )
}

/// Prints `text`, or the table of all members if it is empty.
fn show(text: &str, member: Option<&Member>, all: &[Member], output: &Output) -> CommandResult {
    let rows: Vec<Vec<String>> = all.iter().map(row).collect();
    let listed = table(&HEAD, &rows);
    let text = if text.is_empty() { &listed } else { text };
    let members: Vec<Value> = all.iter().map(json_member).collect();
    let value = json!({ "member": member.map(json_member), "members": members });
    output.success(text, &value)
}

fn row(member: &Member) -> Vec<String> {
    vec![
        format_id(member.id),
        member.name.clone(),
        role(member).to_owned(),
        member.peer_urls.join(","),
        member.client_urls.join(","),
    ]
}

fn role(member: &Member) -> &'static str {
    match (member.is_learner, member.started) {
        (true, true) => "learner",
        (true, false) => "learner, not started",
        (false, _) => "voter",
    }
}

fn json_member(member: &Member) -> Value {
    json!({
        "id": member.id,
        "name": member.name,
        "learner": member.is_learner,
        "started": member.started,
        "peer": member.peer_urls,
        "client": member.client_urls,
        // The names of release 0.1, which had a port for each protocol.
        "grpc": member.client_urls,
        "http": member.client_urls.first().map_or("", String::as_str),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, name: &str) -> Member {
        Member {
            id,
            name: name.to_owned(),
            ..Member::default()
        }
    }

    #[test]
    fn a_member_is_found_by_name_before_id() {
        let members = [member(1, "a"), member(2, "1"), member(30, "")];
        let id = |word: &str| pick(&members, word).map(|member| member.id);
        assert_eq!(id("a"), Some(1));
        assert_eq!(
            id("1"),
            Some(2),
            "a numeric name takes precedence over an id"
        );
        assert_eq!(id("30"), Some(30));
        assert_eq!(id("b"), None);
    }

    #[test]
    fn a_rejected_change_is_a_negative_result() {
        let failure = change_error(ClientError::Refused {
            endpoint: "a:1".to_owned(),
            reason: "member not found".to_owned(),
        });
        assert_eq!(failure.code, NO);
        assert!(failure.message.contains("member not found"));
    }
}
