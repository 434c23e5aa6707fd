//! `sicli alarm`: the alarms `NOSPACE` and `CORRUPT`.

use clap::Subcommand;
use serde_json::json;

use super::{
    CommandResult, NO,
    cluster::format_id,
    output::{Output, print_error},
};
use crate::{
    client::{Client, ClientError},
    proto::etcdserverpb::AlarmMember,
};

#[derive(Debug, Subcommand)]
pub(super) enum AlarmCommand {
    /// Print the active alarms
    List,
    /// End all alarms; exits with 1 if one stays because its cause lasts
    Disarm,
}

pub(super) async fn run(
    mut client: Client,
    command: AlarmCommand,
    output: &Output,
) -> CommandResult {
    match command {
        AlarmCommand::List => {
            show("", &client.alarms().await?, output)?;
            Ok(0)
        }
        AlarmCommand::Disarm => disarm(client, output).await,
    }
}

async fn disarm(mut client: Client, output: &Output) -> CommandResult {
    let mut ended = current_alarms(&mut client).await?;
    for alarm in &ended {
        client.disarm(alarm).await?;
    }
    let lasting = current_alarms(&mut client).await?;
    ended.retain(|alarm| !lasting.contains(alarm));
    show("ended ", &ended, output)?;
    for alarm in &lasting {
        let alarm = describe(alarm);
        print_error(&format!(
            "{alarm} stays while its cause lasts: see `sicli cluster health`"
        ));
    }
    Ok(if lasting.is_empty() { 0 } else { NO })
}

/// Returns the alarms after a linearizable request, because an endpoint lists them from its own state.
async fn current_alarms(client: &mut Client) -> Result<Vec<AlarmMember>, ClientError> {
    client.members().await?;
    client.alarms().await
}

fn show(prefix: &str, alarms: &[AlarmMember], output: &Output) -> std::io::Result<()> {
    for alarm in alarms {
        let value = json!({ "alarm": alarm.alarm().as_str_name(), "member": alarm.member_id });
        output.answer(&format!("{prefix}{}", describe(alarm)), &value)?;
    }
    Ok(())
}

fn describe(alarm: &AlarmMember) -> String {
    let kind = alarm.alarm().as_str_name();
    match alarm.member_id {
        0 => format!("{kind} of the cluster"),
        id => format!("{kind} of member {}", format_id(id)),
    }
}
