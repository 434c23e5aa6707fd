//! The identity of a failure: the oracle, and the key or the method.
//!
//! Wrong contents of a store count as the same failure for AUD, which checks stores at the end, and for SNAP, which checks
//! responses: with smaller limits a plan may fail earlier.

use std::fmt;

use crate::oracle::Violation;

/// The words before the outage in a complaint about liveness.
const OUTAGE: &str = ", while ";

/// The identity of a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause {
    oracle: &'static str,
    /// The method of a call, or the key, if the oracle names one; for `PAN` and `QUAR` the message, for `LIVE` the outage.
    subject: String,
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.oracle, self.subject)
    }
}

impl Cause {
    /// Returns the cause of a violation.
    pub fn of(violation: &Violation) -> Self {
        let subject = match violation.oracle {
            "PAN" | "QUAR" => message_without_numbers(&violation.what),
            "LIVE" if violation.what.contains(OUTAGE) => outage(&violation.what),
            _ => method(&violation.what).unwrap_or_else(|| key(&violation.what)),
        };
        Cause {
            oracle: canonical_oracle(violation),
            subject,
        }
    }

    /// True if the oracle examines disks only now and then, so that it may miss the failure in another run.
    pub(super) fn is_sampled(&self) -> bool {
        matches!(self.oracle, "PROM" | "SNAP" | "AUD")
    }
}

/// The oracle, with AUD replaced by SNAP for wrong contents.
fn canonical_oracle(violation: &Violation) -> &'static str {
    match violation.oracle {
        "AUD" if violation.what.contains(" returns for ") => "SNAP",
        oracle => oracle,
    }
}

/// The method of the call with which a message begins.
fn method(what: &str) -> Option<String> {
    let (name, _) = what.strip_prefix('`')?.split_once('`')?;
    name.chars()
        .all(char::is_alphabetic)
        .then(|| name.to_owned())
}

/// The key that a message names, as in `key "k3"`; empty if it names none.
fn key(what: &str) -> String {
    let key = what
        .split_once("key \"")
        .and_then(|(_, rest)| rest.split_once('"'));
    key.map_or(String::new(), |(key, _)| key.to_owned())
}

/// The kind of outage during which a cluster is stuck. Without it a smaller plan could be stuck for any other reason.
fn outage(what: &str) -> String {
    let (_, rest) = what.split_once(OUTAGE).unwrap_or_default();
    message_without_numbers(rest.split(',').next().unwrap_or_default())
}

/// The first two lines (location and message of a panic) without digits, which differ between runs.
fn message_without_numbers(what: &str) -> String {
    let lines = what.lines().take(2).collect::<Vec<_>>().join(" ");
    lines
        .chars()
        .filter(|char| !char.is_ascii_digit())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause(oracle: &'static str, what: &str) -> Cause {
        Cause::of(&Violation::new(oracle, what))
    }

    #[test]
    fn the_same_oracle_on_the_same_key_is_the_same_failure() {
        let base = cause("LIN", "NOT linearizable: key \"k1\"\nan order");
        assert_eq!(base, cause("LIN", "NOT linearizable: key \"k1\"\nanother"));
        assert_ne!(base, cause("LIN", "NOT linearizable: key \"k2\"\nan order"));
        assert_ne!(base, cause("DUR", "NOT linearizable: key \"k1\"\nan order"));
    }

    #[test]
    fn a_wrong_response_to_another_method_is_another_failure() {
        let base = cause("API", "`Range` on n1: wrong");
        assert_eq!(base, cause("API", "`Range` on n2: key \"a\""));
        assert_ne!(base, cause("API", "`Status` on n1: wrong"));
    }

    #[test]
    fn wrong_contents_are_the_same_failure_for_both_oracles() {
        let shown = cause("SNAP", "n1 returns for k1 at revision 7: nothing");
        assert_eq!(
            shown,
            cause("AUD", "n2 returns for a.. at revision 9: nothing")
        );
        assert_ne!(
            shown,
            cause("AUD", "n2, in the end: 7.table at 0: too short")
        );
    }

    #[test]
    fn a_cluster_that_is_stuck_without_the_outage_is_another_failure() {
        let stuck = |what| cause("LIVE", &format!("after all faults ended, {what}"));
        let base = stuck("while s1 has no majority, n1 does not write");
        assert_eq!(base, stuck("while s3 has no majority, n2 does not list"));
        assert_ne!(base, stuck("n1 does not respond"));
    }

    #[test]
    fn oracles_that_examine_disks_are_sampled() {
        assert!(cause("PROM", "n1 has promised").is_sampled());
        assert!(!cause("PAN", "n1 refuses to start").is_sampled());
    }

    #[test]
    fn a_server_that_fails_with_another_message_is_another_failure() {
        let base = cause("PAN", "n1 refuses to start: bad record at 17");
        assert_eq!(base, cause("PAN", "n2 refuses to start: bad record at 170"));
        assert_ne!(base, cause("PAN", "n1 refuses to start: no manifest"));
    }
}
