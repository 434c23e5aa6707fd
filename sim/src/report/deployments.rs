//! The descriptions of the oracles and faults of deployments.

use serde_json::Value;

use crate::plan::{ApiOutage, Deployment, SetStep};

/// Returns the title, the property and the reference of an oracle; `None` for one of another kind.
pub(super) fn oracle(code: &str) -> Option<(&'static str, &'static str, &'static str)> {
    Some(match code {
        "BOOT" => (
            "Bootstrap",
            "A server refuses a start that would found a second cluster or bring a member back without its data, and changes no file then.",
            "docs/etcd-settings.md",
        ),
        "MIGR" => (
            "Migration",
            "A conversion can be repeated after any crash. Its source stays, and its result has the known contents or does not open.",
            "docs/migration.md",
        ),
        "MIRR" => (
            "Mirror",
            "A mirror and its source are one linearizable store, also during a promotion. A mirror stops if its source has another history.",
            "docs/mirror.md",
        ),
        "TURN" => (
            "Turns of pods",
            "No pod that a rollout or a scale-down stops takes the majority with it.",
            "docs/kubernetes.md",
        ),
        "STAY" => (
            "Members of pods",
            "A member is removed only if its pod was scaled away or its volume was lost.",
            "docs/kubernetes.md",
        ),
        "ROLL" => (
            "Permitted rollouts",
            "The Job of the chart permits exactly the rollouts that can complete, and creates the cluster secret once.",
            "docs/kubernetes.md",
        ),
        _ => return None,
    })
}

/// Returns the name of a way of deployment.
pub(super) fn name(deployment: &Deployment) -> &'static str {
    match deployment {
        Deployment::Listed => "founders that list each other",
        Deployment::EtcdFlags => "etcd's flags",
        Deployment::Kubernetes(_) => "a StatefulSet",
    }
}

/// Returns the description of a fault that strikes `who`; `None` for one of another kind.
pub(super) fn fault(what: &Value, who: &str) -> Option<String> {
    Some(match what["kind"].as_str()? {
        "update-member" => format!("an operator gives {who} another URL, and restarts it"),
        "rival-cluster" => {
            "new nodes bootstrap a second cluster that lists the founders".to_owned()
        }
        "divided-founders" => "two further clusters of one name are founded".to_owned(),
        "kubectl" => step(&serde_json::from_value(what["step"].clone()).ok()?),
        _ => return None,
    })
}

fn step(step: &SetStep) -> String {
    match step {
        SetStep::Scale { replicas, outage } => {
            let outage = outage.map(|it| format!("; {}", api_outage(it)));
            format!(
                "an operator scales the set to {replicas}{}",
                outage.unwrap_or_default()
            )
        }
        SetStep::Rollout => "an operator begins a rollout".to_owned(),
        SetStep::ChangeSecrets { secrets } => {
            format!("an operator rolls out the secrets {secrets}")
        }
        SetStep::Rollback => "an operator returns to the previous template".to_owned(),
        SetStep::Pause { length_ms, .. } => {
            format!("an operator stops all pods for {length_ms} ms")
        }
        SetStep::DeletePod { ordinal, .. } => format!("an operator deletes pod {ordinal}"),
        SetStep::LoseVolume { .. } => {
            "a pod loses its volume, as soon as the cluster is settled".to_owned()
        }
        SetStep::Outage(outage) => api_outage(*outage),
    }
}

fn api_outage(outage: ApiOutage) -> String {
    let whom = outage.ordinal.map(|ordinal| format!(" for pod {ordinal}"));
    let whom = whom.unwrap_or_default();
    let ms = outage.length_ms;
    let how = if outage.hangs { "hangs" } else { "fails" };
    format!("the Kubernetes API {how}{whom} for {ms} ms")
}
