//! The names of backups and of their files. Nothing with another name is ever deleted.

use std::time::{Duration, SystemTime};

use super::log_segment::SegmentName;

/// Separates the name of a file from a random number, until the file is complete.
pub(super) const STAGED: char = '#';

/// The description of a backup, which is written last.
pub(super) const MANIFEST: &str = "manifest.json";

/// The ids of the cluster that writes a backup, which are written first and deleted last.
pub(super) const OWNER: &str = "owner.json";

/// The beginning of the name of a claim, which a random number follows.
const CLAIM: &str = "claim-";

/// The mark of the archived log.
pub(super) const LOG_MARK: &str = "archived-until";

/// The end of the name of a survivor's backup. Release 0.2 does not list such a name, and so does not delete the backup.
pub(super) const SURVIVOR: &str = "-survivor";

/// The last time with a year of four digits, in milliseconds since 1970.
const TIME_MS_MAX: u64 = 253_402_300_799_999;

/// Returns a time, in milliseconds since 1970, as text in UTC.
pub fn time_text(time_ms: u64) -> String {
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(time_ms.min(TIME_MS_MAX));
    humantime::format_rfc3339_millis(time).to_string()
}

/// Returns the name of a backup that begins at this time, in milliseconds since 1970.
pub(super) fn name_at(time_ms: u64) -> String {
    // Not all file systems accept colons.
    time_text(time_ms).replace(':', "")
}

/// Returns true if a folder has the name of a backup. Other folders may lie beside them.
pub(super) fn is_name(name: &str) -> bool {
    let time = name.strip_suffix(SURVIVOR).unwrap_or(name);
    let pattern = time.replace(|c: char| c.is_ascii_digit(), "0");
    pattern == "0000-00-00T000000.000Z"
}

/// Returns the name of a part.
pub(super) fn part_name(number: usize) -> String {
    format!("part-{number:05}")
}

/// Returns the name of a claim.
pub(super) fn claim_name(number: u64) -> String {
    format!("{CLAIM}{number}")
}

/// Returns true if a file in the folder of a backup has a name that is written there.
pub(super) fn is_own_file(name: &str) -> bool {
    let name = match name.split_once(STAGED) {
        Some((name, number)) if number.parse::<u64>().is_ok() => name,
        _ => name,
    };
    let part = name.strip_prefix("part-").and_then(|at| at.parse().ok());
    let claim = name.strip_prefix(CLAIM).and_then(|at| at.parse().ok());
    [MANIFEST, OWNER, LOG_MARK].contains(&name)
        || claim.is_some_and(|number| claim_name(number) == name)
        || part.is_some_and(|number| part_name(number) == name)
        || SegmentName::parse(name).is_some_and(|segment| segment.to_string() == name)
}
