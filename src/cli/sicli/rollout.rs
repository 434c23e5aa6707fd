//! `sicli prepare-rollout`: the command of the Job that the Helm chart runs before an installation or upgrade.

use clap::Args as ClapArgs;
use serde_json::json;

use super::{CommandError, CommandResult, NO, output::Output};
use crate::{
    env::Clock,
    lifecycle::stateful_set::{PeerSecrets, PlannedRollout, PrepareError},
    server::prepare_rollout,
};

#[derive(Debug, ClapArgs)]
pub(super) struct RolloutArgs {
    /// Name of the StatefulSet, in the namespace of this pod
    stateful_set: String,
    /// Create a Secret of this name with a cluster secret, unless it exists
    #[arg(long, value_name = "NAME")]
    generate: Option<String>,
    /// Secrets that the new pods accept, beginning with the one that they send; - stands for none
    #[arg(long, value_name = "NAME,..")]
    secrets: Option<String>,
    /// Let Helm set the number of replicas although `kubectl scale` has changed it
    #[arg(long)]
    release_replicas: bool,
}

pub(super) async fn run(args: RolloutArgs, output: &Output) -> CommandResult {
    let rollout = PlannedRollout {
        set: args.stateful_set,
        generated: args.generate,
        secrets: args.secrets.as_deref().map(PeerSecrets::from),
        releases_replicas: args.release_replicas,
    };
    let prepared = prepare_rollout(&rollout, &Clock::system()).await;
    let mut done = prepared.map_err(|error| match error {
        PrepareError::Refused(message) => CommandError { code: NO, message },
        PrepareError::Account(_) => CommandError::usage(format!("run this in a pod: {error}")),
        PrepareError::Api(_) => CommandError::unknown(error.to_string()),
    })?;
    done.push("the rollout can begin".to_owned());
    output.success(&done.join("\n"), &json!({ "steps": done }))
}
