//! The pods that a StatefulSet should have, as its specification says.

use serde::Deserialize;
use serde_json::Value;

/// The part of a StatefulSet object that determines its pods.
#[derive(Debug, Deserialize)]
struct Object {
    metadata: Metadata,
    spec: Spec,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    deletion_timestamp: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Spec {
    /// Kubernetes fills in the default.
    replicas: u32,
    #[serde(default)]
    ordinals: Ordinals,
}

#[derive(Debug, Default, Deserialize)]
struct Ordinals {
    #[serde(default)]
    start: u32,
}

/// The ordinals of the pods that should exist.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct WantedPods {
    start: u32,
    /// The number of pods.
    pub replicas: u32,
}

impl WantedPods {
    /// Reads a StatefulSet. Returns `None` if the set is being deleted or has no replicas: all its pods stop,
    /// and the cluster is to continue later. Errors: the object is incomplete.
    pub fn parse(set: &Value) -> Result<Option<WantedPods>, String> {
        let object = Object::deserialize(set).map_err(|error| error.to_string())?;
        let Spec { replicas, ordinals } = object.spec;
        let is_paused = replicas == 0 || object.metadata.deletion_timestamp.is_some();
        Ok((!is_paused).then_some(WantedPods {
            start: ordinals.start,
            replicas,
        }))
    }

    /// Returns true if the set was scaled down so far that it has no pod with this ordinal.
    pub fn lack(&self, ordinal: u32) -> bool {
        ordinal < self.start || ordinal - self.start >= self.replicas
    }
}

/// Returns the ordinal of a pod of the StatefulSet `set`, or `None` if the name is not that of such a pod.
pub(super) fn ordinal(set: &str, pod: &str) -> Option<u32> {
    let ordinal = pod.strip_prefix(set)?.strip_prefix('-')?;
    let is_number = ordinal.bytes().all(|byte| byte.is_ascii_digit());
    ordinal.parse().ok().filter(|_| is_number)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn lacking(metadata: &str, spec: &str) -> Option<Vec<u32>> {
        let json = format!("{{\"metadata\": {metadata}, \"spec\": {spec}, \"status\": {{}}}}");
        let pods = WantedPods::parse(&json.parse().unwrap()).unwrap()?;
        Some((0..6).filter(|ordinal| pods.lack(*ordinal)).collect())
    }

    #[test]
    fn a_smaller_set_lacks_the_pods_with_the_highest_ordinals() {
        assert_eq!(lacking("{}", r#"{"replicas": 3}"#), Some(vec![3, 4, 5]));
        let moved = r#"{"replicas": 3, "ordinals": {"start": 2}}"#;
        assert_eq!(lacking("{}", moved), Some(vec![0, 1, 5]));
    }

    #[test]
    fn a_set_without_replicas_or_one_that_is_deleted_lacks_no_pod() {
        assert_eq!(lacking("{}", r#"{"replicas": 0}"#), None);
        let deleted = r#"{"deletionTimestamp": "2026-01-01T00:00:00Z"}"#;
        assert_eq!(lacking(deleted, r#"{"replicas": 1}"#), None);
    }

    #[test]
    fn an_incomplete_object_is_an_error() {
        assert!(WantedPods::parse(&json!({})).is_err());
        assert!(WantedPods::parse(&json!({"metadata": {}, "spec": {}})).is_err());
    }

    #[test]
    fn only_pods_of_the_set_have_an_ordinal() {
        assert_eq!(ordinal("db", "db-12"), Some(12));
        for other in ["db", "db-", "db-x", "db-+1", "db-1-0", "other-1", "db1"] {
            assert_eq!(ordinal("db", other), None, "{other}");
        }
    }
}
