//! `sicli doctor`: shows the health of a cluster, and checks whether it and its machines fit the timeouts, and whether certificates are supported.
//!
//! Every check measures one thing and compares it with what the servers need at their default limits. A warning names
//! the remedy.

use std::{path::Path, time::Duration};

use serde_json::{Value, json};

use super::{
    ClusterSession, CommandResult, NO,
    args::DoctorArgs,
    health::ClusterHealth,
    identify::identify,
    output::{Output, table},
};
use crate::{
    client::Connections,
    config::Limits,
    env::{Clock, free_bytes, measure_syncs, memory_limit, open_files_max, read_file, task},
    gateway::health::{CertificateExpiry, HealthFinding},
    server::RESERVED_FILES,
    tls::{Examined, examine_file, examine_server, expiry_of_file},
};

/// An election timeout should be this number of times as long as a round trip or a sync.
const DELAYS_PER_TIMEOUT: u32 = 3;

/// The number of round trips, and of syncs, that are measured.
const SAMPLES: usize = 50;

/// The clocks of two machines may differ by this time in milliseconds.
const CLOCK_DIFFERENCE_MS_MAX: u64 = 1_000;

/// The memory of a server with default limits, in bytes: memtables, caches, the log, and requests.
const MEMORY_BYTES: u64 = 1 << 30;

/// The result of a check.
struct CheckResult {
    /// The machine or endpoint, and the measured quantity.
    subject: String,
    measured: String,
    /// The remedy; `None` if everything is well.
    warning: Option<String>,
}

/// The election timeout of the servers.
struct ConfiguredTimeout(Duration);

impl ConfiguredTimeout {
    fn of(tick_ms: u64) -> ConfiguredTimeout {
        ConfiguredTimeout(Duration::from_millis(tick_ms) * Limits::default().election_ticks)
    }

    /// Returns the warning about a delay that every heartbeat or write may have.
    fn warning(&self, delay: Duration) -> Option<String> {
        let least = DELAYS_PER_TIMEOUT * delay;
        let tick_ms = least
            .as_millis()
            .div_ceil(Limits::default().election_ticks.into());
        (self.0 < least).then(|| {
            format!(
                "the election timeout of {} ms is too short, and leaders may be deposed without a reason: raise \
                 `limits.tick_ms` to {tick_ms} on all nodes",
                self.0.as_millis()
            )
        })
    }
}

pub(super) async fn run(
    session: &ClusterSession,
    args: &DoctorArgs,
    output: &Output,
) -> CommandResult {
    let timeout = ConfiguredTimeout::of(args.tick_ms);
    let mut findings = Vec::new();
    for file in &args.certificates {
        findings.extend(certificates_in(file).await);
    }
    if args.certificates.is_empty() {
        let (connections, within) = (&session.connections, session.timeout);
        for at in 0..connections.len() {
            findings.extend(endpoint(connections, at, within, &timeout).await);
            findings.extend(certificates_of(connections, at, within).await);
        }
        let health = ClusterHealth::ask(connections, within).await;
        findings.extend(health.merged.findings.iter().map(CheckResult::of_health));
    }
    if let Some(dir) = &args.data_dir {
        findings.extend(machine(dir, &timeout));
    }
    let rows: Vec<Vec<String>> = findings.iter().map(CheckResult::row).collect();
    let values: Value = findings.iter().map(CheckResult::json).collect();
    output.answer(&table(&["check", "measured", "result"], &rows), &values)?;
    match findings.iter().all(|finding| finding.warning.is_none()) {
        true => Ok(0),
        false => Ok(NO),
    }
}

impl CheckResult {
    fn new(subject: String, measured: impl ToString, warning: Option<String>) -> CheckResult {
        CheckResult {
            subject,
            measured: measured.to_string(),
            warning,
        }
    }

    fn of_health(finding: &HealthFinding) -> CheckResult {
        let warning = format!("{}: {}", finding.cause, finding.remedy);
        CheckResult::new("health".to_owned(), finding.severity, Some(warning))
    }

    fn row(&self) -> Vec<String> {
        let result = match &self.warning {
            None => "ok".to_owned(),
            Some(warning) => format!("WARNING: {warning}"),
        };
        vec![self.subject.clone(), self.measured.clone(), result]
    }

    fn json(&self) -> Value {
        json!({ "check": self.subject, "measured": self.measured, "warning": self.warning })
    }
}

/// Checks one endpoint: its state, the round trip, and its clock.
async fn endpoint(
    connections: &Connections,
    at: usize,
    within: Duration,
    timeout: &ConfiguredTimeout,
) -> Vec<CheckResult> {
    let address = connections.address(at);
    let subject = |what: &str| format!("{address} {what}");
    let clock = Clock::system();
    let mut round_trips = Vec::with_capacity(SAMPLES);
    let mut last = None;
    // The first one includes the connection.
    for _ in 0..=SAMPLES {
        let begin_us = clock.now_us();
        match connections.dated_status(at, within).await {
            Ok(answer) => last = Some(answer),
            Err(reason) => {
                let remedy = "check that the server runs and --endpoints is correct";
                let warning = identify(connections, at).await.or(Some(remedy.to_owned()));
                return vec![CheckResult::new(subject("state"), reason, warning)];
            }
        }
        round_trips.push(Duration::from_micros(clock.now_us() - begin_us));
    }
    let (status, wall_ms) = last.expect("there was an answer");
    round_trips.remove(0);
    round_trips.sort();
    let slow = percentile(&round_trips, 95);
    let trips = format!("p50 {}, p95 {}", ms(percentile(&round_trips, 50)), ms(slow));
    let errors = status.errors.join("; ");
    let state = match errors.is_empty() {
        true => "serving".to_owned(),
        false => errors.clone(),
    };
    let broken = (!errors.is_empty()).then(|| "see docs/errors.md".to_owned());
    let mut findings = vec![
        CheckResult::new(subject("state"), state, broken),
        CheckResult::new(subject("round trip"), trips, timeout.warning(slow)),
    ];
    if let Some(theirs_ms) = wall_ms {
        // The response was on its way for a part of the round trip.
        let difference_ms = clock.wall_ms().abs_diff(theirs_ms);
        let remedy = "synchronise the clocks: certificates and log lines depend on them";
        let warning = (difference_ms > CLOCK_DIFFERENCE_MS_MAX).then(|| remedy.to_owned());
        let measured = format!("differs by {difference_ms} ms at most");
        findings.push(CheckResult::new(subject("clock"), measured, warning));
    }
    findings
}

/// Checks whether a node could present the certificates that an endpoint presents, which may be an etcd.
async fn certificates_of(
    connections: &Connections,
    at: usize,
    within: Duration,
) -> Vec<CheckResult> {
    let address = connections.address(at);
    let Some(server) = address.parse().ok().filter(|_| connections.uses_tls()) else {
        return Vec::new();
    };
    // The check of its state reports an endpoint that does not answer.
    let chain = task::timeout(within, examine_server(&server))
        .await
        .unwrap_or_default();
    let result = |found: Examined| {
        CheckResult::new(format!("{address} certificate"), found.name, found.problem)
    };
    chain.into_iter().map(result).collect()
}

/// Checks whether the certificates and the private key in a file are supported, and do not expire soon.
async fn certificates_in(file: &Path) -> Vec<CheckResult> {
    let place = file.display().to_string();
    let unusable = |problem: String| {
        let remedy = "name a PEM file that this user can read".to_owned();
        vec![CheckResult::new(place.clone(), problem, Some(remedy))]
    };
    let bytes = match read_file(file).await {
        Ok(bytes) => bytes,
        Err(error) => return unusable(error.to_string()),
    };
    let pem = sisyphus_input::to_utf8(&bytes);
    let result = |it: Examined| CheckResult::new(place.clone(), it.name, it.problem);
    let mut found = Vec::from_iter(examine_file(&pem).into_iter().map(result));
    if found.is_empty() {
        return unusable("no certificate and no private key".to_owned());
    }
    let expiring = expiry_of_file(&pem).and_then(|expires_s| {
        let file = place.clone();
        CertificateExpiry { file, expires_s }.finding(Clock::system().wall_ms() / 1_000)
    });
    found.extend(expiring.as_ref().map(CheckResult::of_health));
    found
}

/// Checks this machine.
fn machine(dir: &Path, timeout: &ConfiguredTimeout) -> Vec<CheckResult> {
    let limits = Limits::default();
    let local = |what: &str| format!("this machine: {what}");
    let sync = match measure_syncs(dir, SAMPLES) {
        Ok(times) => {
            let slow = percentile(&times, 95);
            let measured = format!("p50 {}, p95 {}", ms(percentile(&times, 50)), ms(slow));
            CheckResult::new(local("fsync"), measured, timeout.warning(slow))
        }
        Err(error) => {
            let remedy = "check --data-dir, and run this as the user of the server";
            CheckResult::new(local("fsync"), error, Some(remedy.to_owned()))
        }
    };
    // The check of fsync reports a directory that cannot be used.
    let free = free_bytes(dir).ok();
    let reserve = limits.disk_reserve_bytes;
    let full = free.is_some_and(|free| free < 2 * reserve).then(|| {
        format!(
            "puts are refused below {} (`limits.disk_reserve_bytes`): free space or enlarge the disk",
            mib(reserve)
        )
    });
    let files = open_files_max();
    let needed = limits.connections_max as u64 + RESERVED_FILES;
    let few = (files < needed)
        .then(|| format!("{needed} are needed for all connections: raise the limit of open files"));
    let memory = memory_limit();
    let little = memory
        .filter(|bytes| *bytes < MEMORY_BYTES)
        .map(|_| format!("a server needs {} for its full speed", mib(MEMORY_BYTES)));
    let memory = memory.map_or("unlimited".to_owned(), mib);
    vec![
        sync,
        CheckResult::new(
            local("free disk"),
            free.map_or("unknown".to_owned(), mib),
            full,
        ),
        CheckResult::new(local("open files"), files, few),
        CheckResult::new(local("memory"), memory, little),
    ]
}

/// Returns a percentile of sorted times.
fn percentile(times: &[Duration], percent: usize) -> Duration {
    times[(times.len() * percent / 100).min(times.len() - 1)]
}

fn ms(time: Duration) -> String {
    format!("{:.2} ms", time.as_secs_f64() * 1e3)
}

fn mib(bytes: u64) -> String {
    format!("{} MiB", bytes >> 20)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_delay_is_reported_with_the_setting() {
        let timeout = ConfiguredTimeout::of(25);
        assert_eq!(timeout.warning(Duration::from_millis(50)), None);
        let warning = timeout.warning(Duration::from_millis(130));
        let warning = warning.expect("elections would begin");
        assert!(warning.contains("`limits.tick_ms` to 65"), "{warning}");
    }
}
