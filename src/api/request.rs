//! Request metadata that all protocols share.

use std::time::Duration;

use tonic::codegen::http::HeaderMap;

use crate::{
    api::etcd::{BEHIND_ENTRIES, CLIENT_ID, LEADER_HEARD_MS, SEQUENCE, SESSION_START},
    gateway::Gateway,
    node::Behind,
    types::{Index, RequestId, WriteIdentity},
};

/// The start of a session whose client sends none. It precedes every entry, so the state machine accepts an unknown client
/// only while it has evicted no session. A later index would let the retry of an evicted session pass as a new request.
const BEGINNING_OF_LOG: Index = 0;

/// The longest wait for a leader, as a multiple of the configured timeout. It outlasts a restart of the majority, and
/// leaves a client with a deadline of a minute the time to ask other nodes.
pub const LEADERLESS_TIMEOUTS: u32 = 3;

/// Returns the timeout of a request whose client has `asked` for one, or else the `usual` one. The gateway limits it to ten
/// minutes.
pub fn granted_timeout(gateway: &Gateway, asked: Option<Duration>, usual: Duration) -> Duration {
    let leaderless = usual * LEADERLESS_TIMEOUTS;
    match asked {
        Some(asked) if asked > leaderless && gateway.is_leader_absent() => leaderless,
        asked => asked.unwrap_or(usual),
    }
}

/// Parses the identity that makes a write exactly-once. `text` returns a part by its key. `None` if no part is
/// given. The start of the session is optional. Errors: another part is missing, or a part is not a number; the
/// error for an invalid start contains `commit`, with which a session can begin now.
pub fn write_identity<'a>(
    text: impl Fn(&'static str) -> Option<&'a str>,
    commit: Index,
) -> Result<Option<WriteIdentity>, String> {
    let (client, sequence, start) = (text(CLIENT_ID), text(SEQUENCE), text(SESSION_START));
    let missing = |key| format!("{key} is missing: an identity needs {CLIENT_ID} and {SEQUENCE}");
    let id = match (client, sequence) {
        (None, None) if start.is_none() => return Ok(None),
        (None, _) => return Err(missing(CLIENT_ID)),
        (_, None) => return Err(missing(SEQUENCE)),
        (Some(client), Some(sequence)) => RequestId {
            client: number(CLIENT_ID, client, 0)?,
            sequence: number(SEQUENCE, sequence, 1)?,
        },
    };
    let session_start = match start {
        None => BEGINNING_OF_LOG,
        Some(start) => number(SESSION_START, start, 0).map_err(|problem| {
            format!("{problem}: to begin a session now, send {commit} with all its requests")
        })?,
    };
    Ok(Some(WriteIdentity { id, session_start }))
}

/// Parses an identity without the start of its session, as in release 0.1. See [`write_identity`].
pub fn request_id(
    client: Option<&str>,
    sequence: Option<&str>,
) -> Result<Option<RequestId>, String> {
    let text = |key| match key {
        CLIENT_ID => client,
        SEQUENCE => sequence,
        _ => None,
    };
    Ok(write_identity(text, BEGINNING_OF_LOG)?.map(|identity| identity.id))
}

/// Returns the cause and the remedy of a write that was refused because its session may have been evicted.
pub fn expired_session_help() -> String {
    format!(
        "either the cluster has forgotten old sessions, and without a {SESSION_START} after them this write may be the retry \
         of one, or that start lies in the future. For the next write, upgrade a `sicli` of 0.1, or use a new {CLIENT_ID}, and send the present commit index (`commit` in /v1/status, `raftIndex` of etcd's \
         Status) as {SESSION_START} with all its requests"
    )
}

fn number(name: &str, text: &str, least: u64) -> Result<u64, String> {
    match text.parse() {
        Ok(number) if number >= least => Ok(number),
        _ => Err(format!(
            "{name} is {text:?}, expected an integer from {least} to {}",
            u64::MAX
        )),
    }
}

/// Adds the maximum staleness to the headers of a stale read's response.
pub fn add_staleness(headers: &mut HeaderMap, behind: Option<Behind>) {
    let Some(behind) = behind else {
        return;
    };
    headers.insert(BEHIND_ENTRIES, behind.entries.into());
    if let Some(ms) = behind.leader_heard_ms {
        headers.insert(LEADER_HEARD_MS, ms.into());
    }
}
#[cfg(test)]
mod tests {
    use super::*;

    fn parse(parts: [Option<&str>; 3]) -> Result<Option<WriteIdentity>, String> {
        let text = |key| match key {
            CLIENT_ID => parts[0],
            SEQUENCE => parts[1],
            _ => parts[2],
        };
        write_identity(text, 78)
    }

    #[test]
    fn an_identity_is_complete_or_absent() {
        assert_eq!(parse([None, None, None]), Ok(None));
        let complete = WriteIdentity {
            id: RequestId {
                client: 0,
                sequence: 1,
            },
            session_start: 5,
        };
        let all = [Some("0"), Some("1"), Some("5")];
        assert_eq!(parse(all), Ok(Some(complete)));
        for (part, key) in [CLIENT_ID, SEQUENCE, SESSION_START].into_iter().enumerate() {
            let mut parts = all;
            parts[part] = None;
            if key != SESSION_START {
                let error = parse(parts).unwrap_err();
                assert!(error.starts_with(&format!("{key} is missing")), "{error}");
            }
            for wrong in ["", "x", "-1", "18446744073709551616"] {
                parts[part] = Some(wrong);
                assert!(parse(parts).unwrap_err().contains(key), "{wrong}");
            }
        }
        let zero = [Some("1"), Some("0"), Some("5")];
        assert!(parse(zero).is_err(), "sequences count from 1");
    }

    #[test]
    fn a_request_with_an_invalid_start_is_told_how_to_begin() {
        let error = parse([Some("7"), Some("1"), Some("now")]).unwrap_err();
        assert!(error.contains("send 78"), "{error}");
    }

    #[test]
    fn a_session_without_a_start_begins_before_the_first_entry() {
        let identity = parse([Some("7"), Some("1"), None]).unwrap().unwrap();
        assert_eq!(identity.session_start, 0);
        assert!(parse([None, None, Some("5")]).is_err(), "a start alone");
    }
}
