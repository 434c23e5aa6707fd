//! The rules by which new pods may replace the running ones.

use serde_json::Value;

/// The annotation of a pod that lists its Secrets. Pods of the chart of release 0.2 lack it.
const SECRETS_ANNOTATION: &str = "sisyphus-peer-secrets";

/// The name in a list of Secrets that stands for a peer without one. No object can have it.
pub(super) const NO_SECRET: &str = "-";

/// The names of the Secrets that a pod accepts from its peers. It sends the first one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerSecrets(Vec<String>);

impl From<&str> for PeerSecrets {
    fn from(list: &str) -> PeerSecrets {
        PeerSecrets(list.split(',').map(str::to_owned).collect())
    }
}

impl PeerSecrets {
    /// Returns true if a pod with these Secrets accepts one with those of `sender`. The Secret `empty` has no secret.
    fn accept(&self, sender: &PeerSecrets, empty: &str) -> bool {
        let is_none = |name: &str| name == NO_SECRET || name == empty;
        let sent = &sender.0[0];
        self.0
            .iter()
            .any(|name| name == sent || is_none(name) && is_none(sent))
    }
}

/// The pods of a StatefulSet before a rollout.
#[derive(Debug)]
pub(super) struct RunningPods {
    /// The number of pods that exist.
    pods: u64,
    /// The number of those that are ready.
    ready: u64,
    /// The Secrets of the oldest pods.
    secrets: PeerSecrets,
    /// True if they are from the chart of release 0.2, and stop without waiting for their turn.
    is_unguarded: bool,
}

impl RunningPods {
    /// Reads a StatefulSet and the pod template of its current revision. Both are null before the installation.
    pub fn of(set: &Value, template: &Value) -> RunningPods {
        let count = |field: &str| set["status"][field].as_u64().unwrap_or(0);
        let listed = template["metadata"]["annotations"][SECRETS_ANNOTATION].as_str();
        let mut volumes = template["spec"]["volumes"].as_array().into_iter().flatten();
        let mounted = volumes.find(|volume| volume["name"] == "secret");
        let mounted = mounted.and_then(|volume| volume["secret"]["secretName"].as_str());
        RunningPods {
            pods: count("replicas"),
            ready: count("readyReplicas"),
            secrets: listed.or(mounted).unwrap_or(NO_SECRET).into(),
            is_unguarded: listed.is_none() && template.is_object(),
        }
    }

    /// Returns true if the missing Secret `name` can get a new secret, because no pod runs without it. Errors: running
    /// pods use a secret that was deleted.
    pub fn may_get_secret(&self, name: &str) -> Result<bool, String> {
        let is_used = self.secrets.0.iter().any(|used| used == name);
        match (is_used, self.ready) {
            // The pods of a new installation wait for it.
            (true, 0) => Ok(true),
            (true, _) => Err(format!(
                "Secret {name} was deleted while the pods use it. Create it again as it was, or scale the StatefulSet \
                 to 0 and upgrade, which creates a new one"
            )),
            (false, _) => Ok(self.pods == 0 || !self.is_unguarded),
        }
    }

    /// Errors: the first pod that the rollout stops could take the majority with it.
    pub fn check_majority(&self) -> Result<(), String> {
        let RunningPods { pods, ready, .. } = *self;
        match self.is_unguarded && pods >= 3 && ready == pods / 2 + 1 {
            true => Err(format!(
                "only {ready} of {pods} pods are ready, and pods of release 0.2 stop even if the majority depends on \
                 them. Repair the others first. If only an upgrade can, and the highest pod is among them, use \
                 `helm upgrade --no-hooks`"
            )),
            false => Ok(()),
        }
    }

    /// Errors: pods with the `new` Secrets and the running ones would reject each other. The Secret `empty` has no secret.
    pub fn check_secrets(&self, new: &PeerSecrets, empty: &str) -> Result<(), String> {
        let old = &self.secrets;
        if self.pods == 0 || old.accept(new, empty) && new.accept(old, empty) {
            return Ok(());
        }
        let [old, new] = [old, new].map(|secrets| match secrets.0[0].as_str() {
            name if name == NO_SECRET || name == empty => "no secret".to_owned(),
            name => format!("Secret {name}"),
        });
        Err(format!(
            "the running pods send {old}, the new ones {new}, and they would not accept each other. Change the secret in \
             three upgrades, and let each rollout complete: clusterSecretStep=accept, then send, then require. \
             previousClusterSecret names the former value of clusterSecret. If the pods never become ready, scale the \
             StatefulSet to 0 and upgrade"
        ))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn running(pods: u64, ready: u64, template: Value) -> RunningPods {
        let set = json!({ "status": { "replicas": pods, "readyReplicas": ready } });
        RunningPods::of(&set, &template)
    }

    fn listing(secrets: &str) -> Value {
        json!({ "metadata": { "annotations": { SECRETS_ANNOTATION: secrets } } })
    }

    #[test]
    fn a_secret_changes_only_by_neighbouring_steps() {
        for steps in [
            ["a", "a,b", "b,a", "b"],
            ["-", "-,b", "b,-", "b"],
            ["empty", "-,b", "b,empty", "b"],
        ] {
            for (from, old) in steps.iter().enumerate() {
                for (to, new) in steps.iter().enumerate() {
                    let checked =
                        running(3, 3, listing(old)).check_secrets(&(*new).into(), "empty");
                    assert_eq!(checked.is_ok(), from.abs_diff(to) <= 1, "{old} to {new}");
                }
            }
        }
        // Pods that have lost their leader for a moment would keep the first new one out for good.
        let without_leader = running(3, 0, listing("a"));
        assert!(without_leader.check_secrets(&"b".into(), "-").is_err());
        assert_eq!(
            running(0, 0, listing("a")).check_secrets(&"b".into(), "-"),
            Ok(())
        );
    }

    #[test]
    fn pods_of_the_former_chart_keep_their_secret_or_their_lack_of_one() {
        let plain = running(3, 3, json!({ "spec": {} }));
        assert_eq!(plain.may_get_secret("generated"), Ok(false));
        assert_eq!(
            plain.check_secrets(&"generated".into(), "generated"),
            Ok(())
        );
        assert!(plain.check_secrets(&"own".into(), "generated").is_err());
        let volumes = json!([{ "name": "secret", "secret": { "secretName": "own" } }]);
        let own = running(3, 3, json!({ "spec": { "volumes": volumes } }));
        assert_eq!(own.check_secrets(&"own".into(), "-"), Ok(()));
    }

    #[test]
    fn a_secret_is_generated_for_a_new_installation_and_never_replaced() {
        assert_eq!(
            RunningPods::of(&Value::Null, &Value::Null).may_get_secret("g"),
            Ok(true)
        );
        assert_eq!(running(3, 0, listing("g")).may_get_secret("g"), Ok(true));
        assert!(running(3, 2, listing("g")).may_get_secret("g").is_err());
    }

    #[test]
    fn pods_that_would_not_wait_for_their_turn_need_a_spare_member() {
        let passes = |pods, ready| running(pods, ready, json!({})).check_majority().is_ok();
        assert_eq!(
            [0, 1, 2, 3].map(|ready| passes(3, ready)),
            [true, true, false, true]
        );
        assert!(passes(1, 1) && passes(5, 4) && !passes(5, 3));
        assert_eq!(running(3, 2, listing("g")).check_majority(), Ok(()));
    }
}
