//! `sicli debug bundle`: one archive with what a bug report needs.
//!
//! It has only the reports that are listed here, none of which contains keys or values. Settings name the files with secrets, and
//! never their content; passwords in URLs are removed. Whatever cannot be had is listed in `missing.txt`, since a bundle is most
//! wanted when the cluster is broken.

use std::{
    io,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use clap::{Args as ClapArgs, Subcommand};
use flate2::{Compression, write::GzEncoder};
use futures_util::future::join_all;
use serde_json::{Value, json};
use sisyphus_input::count_of;

use super::{
    ClusterSession, CommandError, CommandResult, files,
    output::{Output, print_error},
};
use crate::{client::ClientError, env::Clock};

/// The folder in the archive.
const FOLDER: &str = "sisyphus-debug";

/// The reports of the cluster, and those of each member: the end of the path, and the file.
const CLUSTER_REPORTS: [(&str, &str); 2] = [("health", "health.json"), ("events", "events.json")];
const MEMBER_REPORTS: [(&str, &str); 5] = [
    ("status", "status.json"),
    ("health", "health.json"),
    ("metrics", "metrics.txt"),
    ("charts", "charts.json"),
    (SETTINGS, "settings.json"),
];

/// The only report that needs a login.
const SETTINGS: &str = "config";

#[derive(Debug, Subcommand)]
pub(super) enum DebugCommand {
    /// Write the health, events, settings and metrics of all nodes into one archive, without keys, values or secrets
    Bundle(BundleArgs),
}

#[derive(Debug, ClapArgs)]
pub(super) struct BundleArgs {
    /// The archive; an existing one is replaced
    #[arg(default_value = "sisyphus-debug.tar.gz")]
    file: PathBuf,
}

/// A file of the archive: its name, and its content or the reason why it is missing.
type BundleFile = (String, Result<Bytes, String>);

pub(super) async fn run(
    session: &ClusterSession,
    args: &BundleArgs,
    output: &Output,
) -> CommandResult {
    let status = session.first_page("/v1/status", false).await?;
    let members = member_ids(&status);
    let of_members = members.iter().map(|id| {
        let path = format!("/v1/members/{id}/");
        let folder = format!("member-{id}/");
        collect(session, path, folder, &MEMBER_REPORTS)
    });
    let path = "/v1/".to_owned();
    let folder = String::new();
    let of_cluster = collect(session, path, folder, &CLUSTER_REPORTS);
    let all = join_all([of_cluster].into_iter().chain(of_members)).await;
    let mut present = Vec::new();
    let mut missing = Vec::new();
    for (name, content) in all.into_iter().flatten() {
        match content {
            Ok(content) => present.push((name, content)),
            Err(reason) => missing.push(format!("{name}: {reason}")),
        }
    }
    if !missing.is_empty() {
        present.push(("missing.txt".to_owned(), (missing.join("\n") + "\n").into()));
    }
    let file = args.file.display().to_string();
    write(&args.file, &present).map_err(|error| CommandError::usage(format!("{file}: {error}")))?;
    for reason in &missing {
        print_error(&format!("missing: {reason}"));
    }
    let members = count_of(members.len(), "member");
    let gaps = match missing.len() {
        0 => String::new(),
        count => format!(", with {} missing", count_of(count, "report")),
    };
    let text = format!("wrote {file} for {members}{gaps}; it has no keys, values or secrets");
    output.success(&text, &json!({ "file": file, "missing": missing }))
}

/// Returns the members in the status of a node, and that node itself.
fn member_ids(status: &[u8]) -> Vec<u64> {
    let page: Value = serde_json::from_slice(status).unwrap_or_default();
    let members = page["status"]["shards"][0]["roster"]["members"]["by_id"].as_object();
    let ids = members.into_iter().flatten();
    let mut ids = Vec::from_iter(ids.filter_map(|(_, member)| member["id"].as_u64()));
    let own = page["status"]["node"].as_u64();
    ids.extend(own.filter(|id| !ids.contains(id)));
    ids
}

/// Returns the files of the reports below a path. If the first one cannot be had, the others are not asked for.
async fn collect(
    session: &ClusterSession,
    path: String,
    folder: String,
    reports: &[(&str, &str)],
) -> Vec<BundleFile> {
    let mut files = Vec::new();
    for (report, file) in reports {
        let is_private = *report == SETTINGS;
        let page = session
            .first_page(&(path.clone() + report), is_private)
            .await;
        let content = match page {
            Ok(page) if is_private => Ok(without_passwords(&page)),
            Ok(page) => Ok(page),
            Err(error @ ClientError::Refused { .. }) if is_private => {
                Err(format!("{error}; settings need --user with the role root"))
            }
            Err(error) if files.is_empty() && !folder.is_empty() => {
                return vec![(folder, Err(CommandError::from(error).message))];
            }
            Err(error) => Err(CommandError::from(error).message),
        };
        files.push((format!("{folder}{file}"), content));
    }
    files
}

/// Returns settings without the users, passwords and parameters of the URLs in them.
fn without_passwords(settings: &[u8]) -> Bytes {
    fn clean(value: &mut Value) {
        match value {
            Value::String(text) => {
                if let Some((scheme, rest)) = text.split_once("://") {
                    let rest = rest.rsplit_once('@').map_or(rest, |(_, rest)| rest);
                    let rest = rest.split_once('?').map_or(rest, |(rest, _)| rest);
                    *text = format!("{scheme}://{rest}");
                }
            }
            Value::Array(values) => values.iter_mut().for_each(clean),
            Value::Object(fields) => fields.values_mut().for_each(clean),
            _ => {}
        }
    }
    let mut settings: Value = serde_json::from_slice(settings).unwrap_or_default();
    clean(&mut settings);
    format!("{settings:#}\n").into()
}

fn write(path: &Path, entries: &[(String, Bytes)]) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    let now_s = Clock::system().wall_ms() / 1_000;
    for (name, content) in entries {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(now_s);
        archive.append_data(&mut header, format!("{FOLDER}/{name}"), &content[..])?;
    }
    files::replace(path, &archive.into_inner()?.finish()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_loses_its_password_and_its_signature() {
        let settings = json!({ "backup": { "to": ["s3://ann:p/w@bucket/a?signature=x"] } });
        let cleaned = without_passwords(settings.to_string().as_bytes());
        let cleaned: Value = serde_json::from_slice(&cleaned).unwrap();
        assert_eq!(cleaned, json!({ "backup": { "to": ["s3://bucket/a"] } }));
    }
}
