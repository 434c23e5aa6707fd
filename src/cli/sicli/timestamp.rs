//! The argument of `--until`.

use chrono::{DateTime, Local, NaiveDateTime};

use crate::backups::RestorePoint;

/// The forms of a timestamp without its zone, which is then UTC.
const FORMS: [&str; 2] = ["%Y-%m-%d %H:%M:%S%.f", "%Y-%m-%d %H:%M"];

/// A restore point as it was typed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TypedPoint {
    pub point: RestorePoint,
    /// The meaning of a timestamp without a zone, unless that is the local time too.
    pub notice: Option<String>,
}

/// Parses a timestamp, a revision, or `latest`.
pub(super) fn restore_point(text: &str) -> Result<TypedPoint, String> {
    let text = text.trim();
    let exact = |point| {
        Ok(TypedPoint {
            point,
            notice: None,
        })
    };
    if text.eq_ignore_ascii_case("latest") {
        return exact(RestorePoint::Latest);
    }
    if let Ok(revision) = text.parse() {
        return exact(RestorePoint::Revision(revision));
    }
    let spaced = text
        .to_ascii_uppercase()
        .replace("UTC", "Z")
        .replacen('T', " ", 1);
    let zoned = |form: &&str| DateTime::parse_from_str(&spaced, &format!("{form} %#z")).ok();
    let plain = |form: &&str| NaiveDateTime::parse_from_str(&spaced, form).ok();
    let (zoned, plain) = (FORMS.iter().find_map(zoned), FORMS.iter().find_map(plain));
    let time = zoned
        .map(|time| time.to_utc())
        .or(plain.map(|time| time.and_utc()));
    let ms = time.and_then(|time| time.timestamp_millis().try_into().ok());
    let ms = ms.ok_or("use a timestamp such as 2026-12-24T18:00:00Z or 2026-12-24T19:00:00+01:00, a revision, or `latest`")?;
    let local = plain.map(|time| time.and_utc().with_timezone(&Local));
    let notice = local.filter(|local| Some(local.naive_local()) != plain).map(|local| {
        format!("--until {text} has no time zone, so it is UTC: that is {local} here; add an offset such as {} for another zone", local.offset())
    });
    Ok(TypedPoint {
        point: RestorePoint::Time(ms),
        notice,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_has_an_offset_or_is_in_utc() {
        for (text, ms) in [
            ("1970-01-02T00:00:00Z", 0),
            ("1970-01-02 00:00:00.25", 250),
            ("1970-01-02t00:00", 0),
            ("1970-01-02 00:00:01 UTC", 1_000),
            ("1970-01-02T01:00:00+01:00", 0),
            ("1970-01-01 18:30:00 -0530", 0),
        ] {
            assert_eq!(
                restore_point(text).map(|typed| typed.point),
                Ok(RestorePoint::Time(86_400_000 + ms)),
                "{text}"
            );
        }
        for wrong in [
            "",
            "1970-01-02",
            "1969-12-31T00:00:00Z",
            "1970-02-30T00:00:00Z",
            "1970-01-02 00:00 CET",
            "yesterday",
        ] {
            assert!(restore_point(wrong).is_err(), "{wrong}");
        }
    }
}
