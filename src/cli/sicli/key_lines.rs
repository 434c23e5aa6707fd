//! `sicli export PREFIX` and `sicli import`: keys as JSON Lines.
//!
//! ```json
//! {"key":"config/a","value":"1"}
//! {"key":"config/b","lease":"0000000000000007","ttl":58,"value":{"base64":"/w=="}}
//! ```
//!
//! An export is of one revision. A key with a lease or a deadline has the seconds that were left, and gets a new lease of that time;
//! keys with the same `lease` share one. An import checks the whole file, and that none of its keys exists, before it writes anything.

use std::{collections::BTreeMap, path::PathBuf};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use clap::Args as ClapArgs;
use serde_json::{Value, json};
use sisyphus_input::count_of;

use super::{
    CommandError, CommandResult, NO,
    args::Format,
    files, input,
    kv::{ScanPages, prefix_not_found, prefix_scan},
    lease,
    output::{Output, format_bytes, json_bytes, print_error},
    put_batch::{OPERATIONS_MAX, PutBatch},
    requests::transaction_of,
    signals::stop_requested,
};
use crate::{
    client::Client,
    env::task::select,
    gateway::LEASE_TTL_MAX,
    proto::etcdserverpb::{PutRequest, RangeRequest, request_op::Request, response_op::Response},
};

/// The largest input, in bytes. It is kept in memory; whole stores are moved by a backup.
const INPUT_BYTES_MAX: u64 = 1 << 30;

/// The fields of a line. The last three, which other commands print, have no effect.
const FIELDS: [&str; 7] = [
    "key",
    "value",
    "ttl",
    "lease",
    "create_revision",
    "mod_revision",
    "version",
];

/// The most bytes of a key in an error.
const SHOWN_KEY_BYTES: usize = 100;

#[derive(Debug, ClapArgs)]
pub(super) struct ImportArgs {
    /// File with one JSON object for each key, as `sicli export PREFIX` prints them; standard input if omitted
    pub file: Option<PathBuf>,
    /// Replace the keys that exist; without it, nothing is imported if there is one
    #[arg(long)]
    overwrite: bool,
}

/// A line of a file.
#[derive(Debug, PartialEq, Eq)]
struct KeyLine {
    key: Bytes,
    value: Bytes,
    /// The seconds after which the key ends, and the name of its lease, which may be empty.
    lease: Option<(i64, String)>,
}

/// Prints the keys with a prefix.
pub(super) async fn export(mut client: Client, prefix: Bytes) -> CommandResult {
    let output = Output::new(Format::Json);
    let mut pages = ScanPages::new(prefix_scan(prefix.clone()), u64::MAX);
    let mut ttls = BTreeMap::new();
    while let Some(kvs) = pages.next(&mut client).await? {
        for kv in kvs {
            let mut line = json!({ "key": json_bytes(&kv.key), "value": json_bytes(&kv.value) });
            if kv.lease != 0 {
                let ttl = match ttls.get(&kv.lease) {
                    Some(ttl) => *ttl,
                    None => client.lease_time(kv.lease, false).await?.ttl,
                };
                ttls.insert(kv.lease, ttl);
                if ttl < 0 {
                    // The lease has ended since the revision that is read, and the key with it.
                    continue;
                }
                line["lease"] = lease::name(kv.lease).into();
                line["ttl"] = ttl.max(1).into();
            }
            output.answer("", &line)?;
        }
    }
    match pages.count {
        0 => Err(prefix_not_found(&prefix)),
        _ => Ok(0),
    }
}

/// Writes the keys of a file.
pub(super) async fn import(mut client: Client, args: ImportArgs, output: &Output) -> CommandResult {
    let lines = read(&args)?;
    if lines.is_empty() {
        print_error(
            "warning: the input has no keys; check that the export which wrote it has succeeded",
        );
    }
    if !args.overwrite {
        refuse_existing(&mut client, &lines).await?;
    }
    let mut batch = PutBatch::default();
    let total = lines.len();
    let written = select! {
        biased;
        () = stop_requested() => Err(CommandError::unknown("it was interrupted")),
        written = write(&mut client, &lines, &mut batch) => written,
    };
    if let Err(mut error) = written {
        let next = lines
            .get(batch.written)
            .map(|it| it.key.slice(..it.key.len().min(SHOWN_KEY_BYTES)));
        error.message = format!(
            "the import ended after {} of {}, in the transaction that begins with {}: {}; without that cause, --overwrite repeats it",
            batch.written,
            count_of(total, "key"),
            format_bytes(&next.unwrap_or_default()),
            error.message
        );
        return Err(error);
    }
    let text = format!("imported {}", count_of(total, "key"));
    output.success(&text, &json!({ "keys": total }))
}

/// Returns the lines of the input in the order of their keys. Errors: the first invalid one, or a key that occurs twice.
fn read(args: &ImportArgs) -> Result<Vec<KeyLine>, CommandError> {
    let file = args.file.as_deref().filter(|file| file.as_os_str() != "-");
    let place = file.map_or("standard input".to_owned(), |it| it.display().to_string());
    let invalid = |problem: String| CommandError::usage(format!("{place}: {problem}"));
    let bytes = match file {
        Some(file) => {
            files::read_at_most(file, INPUT_BYTES_MAX).map_err(|it| invalid(it.to_string()))?
        }
        None => input::bytes(INPUT_BYTES_MAX)?,
    };
    let text = sisyphus_input::text(&bytes).map_err(|error| invalid(error.to_string()))?;
    drop(bytes);
    let mut lines = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        if !line.trim().is_empty() {
            let problem = |problem| format!("line {number}: {problem}; nothing was imported");
            lines.push(parse(line).map_err(problem).map_err(invalid)?);
        }
    }
    lines.sort_by(|a, b| a.key.cmp(&b.key));
    match lines.windows(2).find(|pair| pair[0].key == pair[1].key) {
        Some(pair) => Err(invalid(format!(
            "the key {} has two lines: remove one; nothing was imported",
            format_bytes(&pair[0].key)
        ))),
        None => Ok(lines),
    }
}

fn parse(line: &str) -> Result<KeyLine, String> {
    let example = r#"expected an object such as {"key":"k","value":"v"}"#;
    let fields: Value = serde_json::from_str(line).map_err(|_| example.to_owned())?;
    let mut names = fields.as_object().into_iter().flat_map(|it| it.keys());
    if let Some(name) = names.find(|name| !FIELDS.contains(&name.as_str())) {
        return Err(format!(
            "the field {name:?} is unknown: use `key`, `value`, `ttl` and `lease`"
        ));
    }
    let bytes = |name: &str| match (&fields[name], fields[name]["base64"].as_str()) {
        (Value::String(text), _) => Ok(Bytes::from(text.clone())),
        (_, Some(encoded)) => (STANDARD.decode(encoded).map(Bytes::from))
            .map_err(|error| format!("`{name}` is not base64: {error}")),
        (Value::Null, _) => Err(format!("`{name}` is missing: {example}")),
        _ => Err(format!(r#"`{name}` must be a string or {{"base64":"…"}}"#)),
    };
    let key = bytes("key")?;
    let value = bytes("value")?;
    if key.is_empty() {
        return Err("`key` is empty".to_owned());
    }
    let lease = match (&fields["ttl"], &fields["lease"]) {
        (Value::Null, Value::Null) => None,
        (Value::Null, _) => {
            return Err("`lease` needs `ttl`, which `sicli export PREFIX` prints".to_owned());
        }
        (ttl, name) => {
            let ttl = ttl
                .as_i64()
                .filter(|seconds| (1..=LEASE_TTL_MAX as i64).contains(seconds));
            let ttl = ttl.ok_or_else(|| {
                format!("`ttl` must be a whole number of seconds, from 1 to {LEASE_TTL_MAX}")
            })?;
            Some((ttl, name.to_string()))
        }
    };
    Ok(KeyLine { key, value, lease })
}

/// Errors: one of the keys exists.
async fn refuse_existing(client: &mut Client, lines: &[KeyLine]) -> Result<(), CommandError> {
    for lines in lines.chunks(OPERATIONS_MAX) {
        let counts = lines.iter().map(|line| {
            Request::RequestRange(RangeRequest {
                key: line.key.clone(),
                count_only: true,
                ..RangeRequest::default()
            })
        });
        let responses = client.txn(transaction_of(counts)).await?.responses;
        for (line, response) in lines.iter().zip(responses) {
            if matches!(response.response, Some(Response::ResponseRange(it)) if it.count > 0) {
                let key = format_bytes(&line.key);
                let message = format!(
                    "the key {key} exists: use --overwrite to replace keys; nothing was imported"
                );
                return Err(CommandError::new(NO, message));
            }
        }
    }
    Ok(())
}

async fn write(
    client: &mut Client,
    lines: &[KeyLine],
    batch: &mut PutBatch,
) -> Result<(), CommandError> {
    let mut leases = BTreeMap::new();
    for KeyLine { key, value, lease } in lines {
        let mut put = PutRequest {
            key: key.clone(),
            value: value.clone(),
            ..PutRequest::default()
        };
        if let Some(lease) = lease {
            put.lease = match leases.get(lease) {
                Some(id) => *id,
                None => {
                    // The keys of short leases must not wait for a full batch.
                    batch.send(client).await?;
                    client.grant_lease(lease.0, 0).await?.0
                }
            };
            leases.insert(lease, put.lease);
        }
        batch.add(client, put).await?;
    }
    batch.send(client).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_taken_as_it_is_or_refused() {
        let line = parse(r#"{"key":"k","value":{"base64":"/w=="},"ttl":5,"version":2}"#).unwrap();
        assert_eq!((&line.value[..], line.lease.unwrap().0), (&b"\xff"[..], 5));
        for (line, problem) in [
            ("[1]", "`key` is missing"),
            ("k=v", "expected an object"),
            (r#"{"key":"k"}"#, "`value` is missing"),
            (r#"{"key":"k","value":1.10}"#, "must be a string"),
            (r#"{"key":"k","value":"v","lease":"7"}"#, "needs `ttl`"),
            (r#"{"key":"k","value":"v","ttl":0}"#, "from 1"),
            (r#"{"key":"k","value":"v","ttl":100000000000000}"#, "from 1"),
            (r#"{"key":"k","value":"v","tll":5}"#, "is unknown"),
        ] {
            let error = parse(line).unwrap_err();
            assert!(error.contains(problem), "{line}: {error}");
        }
    }
}
