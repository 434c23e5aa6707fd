//! Plans as JSON and as files.

use std::path::Path;

use serde::de::DeserializeOwned;

use sisyphus::{
    config::{ConfigError, Limits},
    machine::{REPLICA_COUNTS, SHARDS_MAX, SYSTEM_VOTER_COUNTS},
    raft::PRIORITY_MAX,
};

use super::{
    CLIENTS_MAX, ClientRole, Fault, FaultKind, NODES_MAX, OPERATIONS_PER_CLUSTER, PODS_MAX, Plan,
    ROT_WRITES_MAX, SPARES, Trigger, Until, VERSION, api::ROLES_MAX, check_ranges, first_version,
    kind,
};

/// The largest accepted file, in bytes.
const FILE_BYTES_MAX: usize = 16 << 20;

/// The longest phase of a run, in milliseconds. A longer one would exceed its budget of steps.
const PHASE_MS_MAX: u64 = 3_600_000;

/// The most keys of the workload. The last checks read each of them.
const KEYS_MAX: u64 = 10_000;

/// The longest idle time, in hours.
const IDLE_HOURS_MAX: u64 = 1_000;

/// The directories that a node may lose; the empty path stands for its disk.
const DIRECTORIES: [&str; 3] = ["", "log", "shard-0"];

/// The most images of a crash.
const IMAGES_MAX: u64 = 100;

/// The weights of the workload's operations, and the largest one.
const WEIGHTS: [&str; 9] = [
    "puts",
    "gets",
    "deletes",
    "swaps",
    "scans",
    "appends",
    "rotations",
    "transfers",
    "bundles",
];
const WEIGHT_MAX: u64 = 1_000_000;

/// Sizes that the valid keys and values of clients stay below, in bytes. The keys of Redis clients are longer.
pub(super) const API_KEY_BYTES: usize = 24;
pub(super) const REDIS_KEY_BYTES: usize = 48;
const VALUE_BYTES: u64 = 1 << 10;

/// Checks limits as the server does. Errors: the field, by its path from `limits` on, and its defect.
fn check_limits(limits: &Limits) -> Result<(), String> {
    // Saved plans have smaller messages than a deployment may set.
    let limits = Limits {
        append_bytes_max: limits.append_bytes_max.max(1 << 10),
        ..limits.clone()
    };
    limits.check().map_err(|error| {
        let ConfigError {
            field,
            value,
            problem,
            remedy,
        } = error;
        format!("{field}` is {value}, which {problem}: {remedy}")
    })
}

/// Returns the text of the plan at `path`, which may be a pipe. Errors: the path, and the defect.
#[expect(
    clippy::disallowed_methods,
    reason = "plans are read from the real disk"
)]
pub fn read_plan(path: &Path) -> Result<String, String> {
    let told = |error: String| format!("{}: {error}", path.display());
    let bytes = std::fs::read(path).map_err(|error| told(error.to_string()))?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(told(format!("{} bytes are no plan", bytes.len())));
    }
    sisyphus_input::text(&bytes).map_err(|error| told(error.to_string()))
}

/// Reads a plan of any kind, without checking it. Errors: the field and its defect.
pub fn from_json<T: DeserializeOwned>(json: &str) -> Result<T, String> {
    let mut reader = serde_json::Deserializer::from_str(json);
    let plan = serde_path_to_error::deserialize(&mut reader).map_err(|error| {
        let path = error.path().to_string();
        match path.as_str() {
            "." => error.into_inner().to_string(),
            _ => format!("`{path}`: {}", error.into_inner()),
        }
    })?;
    reader.end().map_err(|error| error.to_string())?;
    Ok(plan)
}

impl Plan {
    /// Reads a plan from JSON. Errors: the field and its defect.
    pub fn parse(json: &str) -> Result<Self, String> {
        let plan: Plan = first_version::convert(json).unwrap_or_else(|| from_json(json))?;
        plan.check()?;
        Ok(plan)
    }

    /// Returns the plan as JSON with one field per line.
    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).expect("a plan is plain data") + "\n"
    }

    /// Reads the plan at `path`. Errors: the path, and the defect.
    pub fn load(path: &Path) -> Result<Self, String> {
        Plan::parse(&read_plan(path)?).map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Saves the plan at `path`, and creates missing directories.
    #[expect(clippy::disallowed_methods, reason = "plans go to the real disk")]
    pub fn save(&self, path: &Path) -> std::io::Result<()> {
        if let Some(above) = path.parent() {
            std::fs::create_dir_all(above)?;
        }
        std::fs::write(path, self.to_json())
    }

    /// Checks that the plan can run and that its demands are fair. Errors: the field.
    pub fn check(&self) -> Result<(), String> {
        if self.version != VERSION {
            return Err(format!(
                "`version` is {}: this simulator reads versions 1 to {VERSION}",
                self.version
            ));
        }
        if !(1..=NODES_MAX).contains(&self.nodes) {
            return Err(format!(
                "`nodes` is {}: it must be 1 to {NODES_MAX}",
                self.nodes
            ));
        }
        let mut scripted = self.script.iter().flat_map(|script| script.clients());
        if let Some(client) = scripted.find(|n| *n > CLIENTS_MAX && self.api.role(*n).is_none()) {
            return Err(format!(
                "`script` names client {client}: it must be at most {CLIENTS_MAX}, or one of `api.roles`"
            ));
        }
        if self.api.roles.len() > ROLES_MAX {
            return Err(format!("`api` must have at most {ROLES_MAX} roles"));
        }
        check_limits(&self.limits).map_err(|defect| format!("`{defect}"))?;
        check_ranges(&self.workload, &WEIGHTS.map(|name| (name, 0..=WEIGHT_MAX)))?;
        self.workload.check()?;
        let (slots, phase) = (1..=self.nodes + SPARES, 0..=PHASE_MS_MAX);
        check_ranges(
            self,
            &[
                ("nodes", slots.clone()),
                ("node", slots.clone()),
                ("zone", slots),
                ("leader-and", 0..=NODES_MAX + SPARES),
                ("clients", 0..=CLIENTS_MAX),
                ("priority", 0..=PRIORITY_MAX.into()),
                ("token_ttl_s", 1..=u32::MAX.into()),
                ("shards", 1..=SHARDS_MAX.into()),
                ("idle_hours", 0..=IDLE_HOURS_MAX),
                ("replicas", 1..=PODS_MAX as u64),
                ("ordinal", 0..=PODS_MAX as u64 - 1),
                ("writes", 0..=ROT_WRITES_MAX),
                ("cut_starts", 0..=ROT_WRITES_MAX),
                ("safety_ms", phase.clone()),
                ("liveness_ms", phase),
                ("operations", 0..=OPERATIONS_PER_CLUSTER),
                ("keys", 0..=KEYS_MAX),
                ("images", 0..=IMAGES_MAX),
                ("keep", 1..=u32::MAX.into()),
                ("every_ms", 1..=PHASE_MS_MAX),
            ],
        )?;
        let (limits, drift_ppm) = (&self.limits, self.drift_ppm_max());
        if limits.lease_reads && drift_ppm > u64::from(limits.clock_drift_ppm_max) {
            return Err(format!(
                "`limits.lease_reads` trusts clocks to {} ppm, and there is one that is off by {drift_ppm}",
                limits.clock_drift_ppm_max
            ));
        }
        let leaps = |fault: &Fault| matches!(fault.what, FaultKind::Clock { leap_ms: 1.., .. });
        if limits.lease_reads && self.faults.iter().any(leaps) {
            return Err(
                "`limits.lease_reads` trusts clocks, and there is one that leaps".to_owned(),
            );
        }
        self.check_combinations()?;
        self.check_faults()
    }

    /// Checks that the fields fit each other.
    fn check_combinations(&self) -> Result<(), String> {
        let has_pods = self.deployment.chart().is_some();
        let has_administrator = self.api.roles.contains(&ClientRole::Administrator);
        let key_bytes = if self.has_redis() {
            REDIS_KEY_BYTES
        } else {
            API_KEY_BYTES
        };
        let value_bytes = self.workload.value_bytes_max.max(VALUE_BYTES);
        let defect = if self.limits.key_bytes_max < key_bytes {
            format!("the clients need a `limits.key_bytes_max` of at least {key_bytes}")
        } else if (self.limits.value_bytes_max as u64) < value_bytes {
            format!(
                "`limits.value_bytes_max` must be at least {VALUE_BYTES}, and at least `workload.value_bytes_max`"
            )
        } else if has_administrator && !self.users && self.script.is_none() {
            // A script may end before its administrator has required them.
            "the role `administrator` requires logins: set `users` to true".to_owned()
        } else if self.backups.is_some() && self.upgrade_ms.is_some() {
            "no release restores the version of `upgrade_ms`: remove it, or `backups`".to_owned()
        } else if self.backups.is_some() && self.previous_version {
            "no backup has the previous version: remove `previous_version`, or `backups`".to_owned()
        } else if has_pods && self.nodes > PODS_MAX as u64 {
            let nodes = self.nodes;
            format!("`nodes` is {nodes}: a StatefulSet has at most {PODS_MAX} pods")
        } else if has_pods && (self.late_founder || self.beyond) {
            "`late_founder` and `beyond` must be false for a StatefulSet".to_owned()
        } else {
            return Ok(());
        };
        Err(defect)
    }

    /// Checks that all faults can strike.
    fn check_faults(&self) -> Result<(), String> {
        for (place, fault) in self.faults.iter().enumerate() {
            let defect = match (&fault.when, &fault.what) {
                (Trigger::Event { nth: 0, .. }, _) => {
                    "when.nth` is 0: events are counted from 1".to_owned()
                }
                (when, what) if what.needs_audit() != (*when == Trigger::Audited) => {
                    let kinds =
                        "`rot`, `divergence`, `disagreement`, `lost-shard` and `lost-volumes`";
                    format!("when` must be `audited` for {kinds}, and for no other fault")
                }
                (_, FaultKind::Divergence | FaultKind::Rot(_)) if self.shards > 1 => {
                    "what` changes the data of the system group: `shards` must be 1".to_owned()
                }
                (_, FaultKind::Disagreement | FaultKind::LostShard) if self.shards == 1 => {
                    "what` needs data shards: `shards` must be above 1".to_owned()
                }
                (Trigger::Healing | Trigger::Settled, what)
                    if fault.until != Until::Never || !what.can_last() =>
                {
                    "when` is after the fault phase: use a fault that lasts, and `never` ends"
                        .to_owned()
                }
                (_, FaultKind::Reconfigure { limits, .. })
                    if let Err(defect) = check_limits(limits) =>
                {
                    format!("what.{defect}")
                }
                (_, FaultKind::Replicas { count })
                    if !REPLICA_COUNTS.map(u32::from).contains(count) =>
                {
                    format!("what.count` is {count}: it must be one of {REPLICA_COUNTS:?}")
                }
                (_, FaultKind::SystemVoters { count: count @ 1.. })
                    if !SYSTEM_VOTER_COUNTS.map(u32::from).contains(count) =>
                {
                    format!(
                        "what.count` is {count}: it must be one of {SYSTEM_VOTER_COUNTS:?}, or 0 for all"
                    )
                }
                (_, FaultKind::Wipe { directory, .. }) if !DIRECTORIES.contains(&&**directory) => {
                    format!("what.directory` is {directory:?}: it must be one of {DIRECTORIES:?}")
                }
                (_, FaultKind::Clock { drift_ppm, .. })
                    if drift_ppm.unsigned_abs() >= 1_000_000 =>
                {
                    format!("what.drift_ppm` is {drift_ppm}: it must be -999999 to 999999")
                }
                (_, what) if !self.deployment.permits(what) => {
                    format!(
                        "what.kind` is {}: remove it, or choose another `deployment`",
                        kind(what)
                    )
                }
                _ => continue,
            };
            return Err(format!("`faults[{place}].{defect}"));
        }
        Ok(())
    }
}
