//! `sicli edit`: changes a value in an editor.
//!
//! The new value is stored on the condition that the key still has the revision that was read, so a change by another client
//! in the meantime is never overwritten. A text that was not stored stays in its file, which the error names.

use std::{ffi::OsString, path::Path};

use bytes::Bytes;
use clap::Args as ClapArgs;
use serde_json::json;
use tokio::process::Command;

use super::{
    CommandError, CommandResult, NO,
    args::bytes,
    files,
    output::Output,
    requests::{is_unchanged, transaction_of},
};
use crate::{
    client::Client,
    proto::{
        etcdserverpb::{PutRequest, TxnRequest, request_op::Request},
        mvccpb::KeyValue,
    },
};

/// The variables that name the editor, in order of precedence.
const EDITOR_VARIABLES: [&str; 2] = ["VISUAL", "EDITOR"];

/// The editor if none is set.
const EDITOR: &str = "vi";

#[derive(Debug, ClapArgs)]
pub(super) struct EditArgs {
    /// The key; it is created if it does not exist
    pub key: OsString,
}

pub(super) async fn run(mut client: Client, args: EditArgs, output: &Output) -> CommandResult {
    let key = bytes(args.key);
    let old = client.get(key.clone(), false).await?.kv.unwrap_or_default();
    let file = files::create_temporary("sicli-edit-", &old.value).map_err(|error| {
        CommandError::usage(format!("no file for the editor: {error}; set TMPDIR"))
    })?;
    let failed = |error| CommandError::in_path(&file, error);
    edit(&file).await?;
    let new = without_added_newline(&old.value, files::read(&file).map_err(failed)?);
    if new == old.value {
        files::remove(&file).map_err(failed)?;
        return output.success("not changed", &json!({ "changed": false }));
    }
    let response = match client.txn(replace(key, &old, new)).await {
        Ok(response) => response,
        Err(error) => return Err(kept(error.into(), &file)),
    };
    if !response.succeeded {
        let message =
            "another client has changed the key in the meantime: edit it again".to_owned();
        return Err(kept(CommandError { code: NO, message }, &file));
    }
    files::remove(&file).map_err(failed)?;
    let revision = response.header.map_or(0, |header| header.revision);
    let json = json!({ "changed": true, "revision": revision });
    output.success(&format!("stored at revision {revision}"), &json)
}

/// Opens the file in the user's editor, and waits for its end.
async fn edit(file: &Path) -> Result<(), CommandError> {
    let mut variables = EDITOR_VARIABLES.iter().filter_map(std::env::var_os);
    let editor = variables.find(|editor| !editor.is_empty());
    let editor = editor.unwrap_or_else(|| EDITOR.into());
    // The variable may contain arguments.
    let mut script = editor.clone();
    script.push(" \"$1\"");
    let mut shell = Command::new("sh");
    let ended = shell
        .arg("-c")
        .arg(script)
        .arg("sh")
        .arg(file)
        .status()
        .await;
    let problem = match ended {
        Ok(status) if status.success() => return Ok(()),
        // The shell's codes for a command that it cannot run.
        Ok(status) if matches!(status.code(), Some(126 | 127)) => format!("{status}; set EDITOR"),
        Ok(status) => format!("{status}; nothing was written"),
        Err(error) => error.to_string(),
    };
    let message = format!("the editor {}: {problem}", editor.display());
    Err(kept(CommandError::usage(message), file))
}

/// Adds to an error where the text is.
fn kept(error: CommandError, file: &Path) -> CommandError {
    let message = format!("{}; your text is in {}", error.message, file.display());
    CommandError::new(error.code, message)
}

/// Removes the newline that editors add to the last line, unless the old value had one.
fn without_added_newline(old: &[u8], mut new: Vec<u8>) -> Vec<u8> {
    if !old.ends_with(b"\n") && new.ends_with(b"\n") {
        new.pop();
    }
    new
}

/// Returns the transaction that replaces the value of a key if it is the one that was read. The key keeps its lease.
fn replace(key: Bytes, old: &KeyValue, new: Vec<u8>) -> TxnRequest {
    let put = PutRequest {
        key: key.clone(),
        value: new.into(),
        lease: old.lease,
        ..PutRequest::default()
    };
    TxnRequest {
        compare: vec![is_unchanged(key, old.mod_revision)],
        ..transaction_of([Request::RequestPut(put)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newline_is_removed_only_if_the_editor_added_it() {
        let new = |old: &str, new: &str| without_added_newline(old.as_bytes(), new.into());
        assert_eq!(new("a", "b\n"), b"b");
        assert_eq!(new("a\n", "b\n"), b"b\n");
        assert_eq!(new("a", "b\n\n"), b"b\n");
        assert_eq!(new("", ""), b"");
    }
}
