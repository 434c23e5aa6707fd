//! The conversion of etcd's settings to fields of our configuration, apart from the members.

use std::ops::RangeInclusive;

use toml::Value;

use super::{
    Paths,
    members::CLIENT_URL,
    sources::{GivenSetting, GivenSettings, Notices, SettingSource},
    table::Treatment,
    value::milliseconds,
};
use crate::config::{BCRYPT_COSTS, ConfigError};

/// etcd's default of `--heartbeat-interval`.
pub(super) const HEARTBEAT_MS: i64 = 100;

/// etcd's default of `--election-timeout`.
pub(super) const ELECTION_MS: i64 = 1_000;

/// etcd's default of `--max-request-bytes`.
pub(super) const REQUEST_BYTES: i64 = 3 << 19;

/// etcd's default of `--quota-backend-bytes`.
pub(super) const QUOTA_BYTES: i64 = 2 << 30;

/// etcd's default of `--watch-progress-notify-interval`.
pub(super) const WATCH_PROGRESS_MS: i64 = 600_000;

/// The longest election timeout that etcd accepts.
const ELECTION_MS_MAX: i64 = 50_000;

/// The fewest heartbeats in an election timeout that etcd accepts.
const ELECTION_HEARTBEATS_MIN: i64 = 5;

/// The time between two of etcd's compactions by revision.
const REVISION_COMPACTION_MS: i64 = 300_000;

/// An hour in milliseconds: the longest time between two of etcd's periodic compactions.
const HOUR_MS: i64 = 3_600_000;

/// The values of `--bcrypt-cost` that etcd uses. It replaces any other by the default.
const ETCD_BCRYPT_COSTS: RangeInclusive<i64> = 4..=31;

/// Returns the fields that the settings stand for. Errors: a setting is refused.
pub(super) fn paths(settings: &GivenSettings, notices: &mut Notices) -> Result<Paths, ConfigError> {
    let mut paths = Vec::new();
    for given in settings.iter() {
        paths.extend(apply(given, notices)?);
    }
    // The URLs for HTTP alone take the place of no other listener.
    if !settings.urls("listen-client-http-urls").is_empty()
        && settings.urls("listen-client-urls").is_empty()
    {
        paths.push(("startup.listen_client_urls", vec![CLIENT_URL].into()));
    }
    paths.extend(timing(settings)?);
    paths.extend(history(settings)?);
    paths.extend(bcrypt_cost(settings, notices).map(|cost| ("auth.bcrypt_cost", cost.into())));
    paths.extend(log_filter(settings).map(|filter| ("log", filter.into())));
    Ok(paths
        .into_iter()
        .map(|(path, value)| (path.to_owned(), value))
        .collect())
}

/// Treats a setting as the table says. Returns its field, if it simply has one.
fn apply(
    given: &GivenSetting,
    notices: &mut Notices,
) -> Result<Option<(&'static str, Value)>, ConfigError> {
    // In etcd 0 stands for the default, except as a number of learners.
    let is_default =
        matches!(given.value, Value::Integer(..=0)) && given.setting.name != "max-learners";
    let is_refused = match given.setting.treatment {
        Treatment::To(_) | Treatment::Capped(..) if is_default => {
            return Ok(None);
        }
        Treatment::Capped(path, most) if given.value.as_integer() > Some(most) => {
            let warning = format!("{} is lowered: `{path}` is at most {most}", given.source);
            notices.warnings.push(warning);
            return Ok(Some((path, most.into())));
        }
        Treatment::To(path) | Treatment::Capped(path, _) => {
            return Ok(Some((path, given.value.clone())));
        }
        Treatment::Translated => return Ok(None),
        // The data directory decides about the last one.
        Treatment::Ignored | Treatment::Warned | Treatment::RefusedAtFirstStart => false,
        Treatment::Refused => true,
        Treatment::RefusedAsFlag => matches!(given.source, SettingSource::Flag(_)),
    };
    if is_refused && given.is_active() {
        return Err(refusal(given));
    }
    let is_harmless = given.setting.treatment == Treatment::Ignored;
    let messages = match is_harmless || !given.is_active() {
        true => &mut notices.harmless,
        false => &mut notices.warnings,
    };
    messages.push(format!(
        "{} is ignored: {}",
        given.source, given.setting.note
    ));
    Ok(None)
}

/// Returns the error for a refused setting. It omits the value, which may be the secret URL of a discovery service.
pub(super) fn refusal(given: &GivenSetting) -> ConfigError {
    let problem = format!("is not supported: {}", given.setting.note);
    ConfigError::new(
        &given.source.to_string(),
        "(set)",
        &problem,
        "remove it; see docs/etcd-settings.md",
    )
}

/// Returns the timing of Raft, if either part of it is given. As in etcd, a tick is one heartbeat.
fn timing(settings: &GivenSettings) -> Result<Vec<(&'static str, Value)>, ConfigError> {
    let Some(given) = settings
        .get("election-timeout")
        .or(settings.get("heartbeat-interval"))
    else {
        return Ok(Vec::new());
    };
    let heartbeat_ms = settings
        .number("heartbeat-interval")
        .unwrap_or(HEARTBEAT_MS);
    let election_ms = settings.number("election-timeout").unwrap_or(ELECTION_MS);
    let ticks = election_ms.checked_div(heartbeat_ms).unwrap_or(0);
    if ticks < ELECTION_HEARTBEATS_MIN || election_ms > ELECTION_MS_MAX {
        let problem = format!(
            "gives a heartbeat-interval of {heartbeat_ms} ms and an election-timeout of {election_ms} ms"
        );
        let remedy = format!(
            "use an interval from 1 ms, and a timeout from {ELECTION_HEARTBEATS_MIN} intervals to {ELECTION_MS_MAX} ms"
        );
        return Err(given.error(&problem, &remedy));
    }
    Ok(vec![
        ("limits.tick_ms", heartbeat_ms.into()),
        ("limits.heartbeat_ticks", 1.into()),
        ("limits.election_ticks", ticks.into()),
        (
            "limits.request_timeout_ms",
            request_timeout_ms(ticks * heartbeat_ms).into(),
        ),
    ])
}

/// Returns the time that etcd gives a request. It covers an election.
pub(super) fn request_timeout_ms(election_ms: i64) -> i64 {
    5_000 + 2 * election_ms
}

/// Returns the retention of old revisions and the time between two compactions, if a retention is given.
fn history(settings: &GivenSettings) -> Result<Vec<(&'static str, Value)>, ConfigError> {
    let Some(given) = settings.get("auto-compaction-retention") else {
        return Ok(Vec::new());
    };
    let text = given.value.as_str().unwrap_or_default();
    let counts_revisions = settings.text("auto-compaction-mode") == Some("revision");
    let number = text.parse::<i64>().ok().filter(|number| *number >= 0);
    let (history, interval_ms) = match (number, milliseconds(text)) {
        (Some(0), _) | (_, Some(0)) => return Ok(vec![("history", "forever".into())]),
        (Some(revisions), _) if counts_revisions => (revisions.to_string(), REVISION_COMPACTION_MS),
        (Some(hours), _) => (format!("{hours}h"), HOUR_MS),
        // etcd takes the nanoseconds for a number of revisions.
        (_, Some(ms)) if counts_revisions => (
            ms.saturating_mul(1_000_000).to_string(),
            REVISION_COMPACTION_MS,
        ),
        (_, Some(ms)) => (format!("{ms}ms"), ms.min(HOUR_MS)),
        (_, None) => {
            let remedy = "use a number of hours or revisions, a duration such as 30m, or 0";
            return Err(given.error("is invalid", remedy));
        }
    };
    Ok(vec![
        ("history", history.into()),
        ("startup.compaction_interval_ms", interval_ms.into()),
    ])
}

fn bcrypt_cost(settings: &GivenSettings, notices: &mut Notices) -> Option<i64> {
    let given = settings.get("bcrypt-cost")?;
    let source = &given.source;
    let cost = given.value.as_integer()?;
    if !ETCD_BCRYPT_COSTS.contains(&cost) {
        let (least, most) = ETCD_BCRYPT_COSTS.into_inner();
        let warning = format!("{source} is ignored: bcrypt has the costs {least} to {most}");
        notices.warnings.push(warning);
        return None;
    }
    let most = i64::from(*BCRYPT_COSTS.end());
    if cost > most {
        notices.warnings.push(format!(
            "{source} is lowered to {most}, at which a login takes about a minute"
        ));
    }
    Some(cost.min(most))
}

fn log_filter(settings: &GivenSettings) -> Option<&str> {
    Some(match settings.text("log-level")? {
        // The libraries would report every frame of HTTP/2.
        "debug" => "info,sisyphus=debug",
        level @ ("info" | "warn") => level,
        _ => "error",
    })
}
