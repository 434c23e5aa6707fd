//! The texts that are generated from the table: the help of `etcd`, and the reference in the manual.

use super::table::{EtcdSetting, OBSOLETE_FLAGS, SECTIONS, Treatment};
use crate::api::etcd::ETCD_VERSION;

const USAGE: &str = "\
SisyphusDB as a replacement for etcd

Usage:
  etcd [FLAG...]           run a member; every flag also has a variable, such as ETCD_DATA_DIR
  etcd --config-file FILE  the same with a YAML file, which replaces all flags and variables
  etcd --version
  etcd --help

The flags of `sisyphus serve` are accepted too. docs/etcd-settings.md has the details.
";

/// Returns the output of `etcd --version`. Scripts read the first line.
pub(crate) fn version() -> String {
    format!(
        "etcd Version: {ETCD_VERSION}\nSisyphusDB Version: {}",
        env!("CARGO_PKG_VERSION")
    )
}

/// Returns the output of `etcd --help`.
pub(crate) fn help() -> String {
    let mut lines = vec![USAGE.trim_end().to_owned()];
    for (heading, settings) in SECTIONS {
        lines.push(format!("\n{heading}:"));
        for setting in *settings {
            lines.extend(setting.names().map(|name| format!("  --{name}")));
            lines.push(format!("      {}: {}", verdict(setting), setting.note).replace('`', ""));
        }
    }
    lines.join("\n")
}

/// Returns the tables of docs/etcd-settings.md.
pub(crate) fn manual() -> String {
    let flags = |names: Vec<String>| {
        Vec::from_iter(names.iter().map(|name| format!("`--{name}`"))).join(", ")
    };
    let mut lines = Vec::new();
    for (heading, settings) in SECTIONS {
        lines.push(format!(
            "### {heading}\n\n| flag | treatment | meaning or reason |\n|---|---|---|"
        ));
        for setting in *settings {
            let names = flags(setting.names().collect());
            lines.push(format!(
                "| {names} | {} | {} |",
                verdict(setting),
                setting.note
            ));
        }
        lines.push(String::new());
    }
    let obsolete = flags(OBSOLETE_FLAGS.map(str::to_owned).into());
    lines.push(format!(
        "Like etcd, the program `etcd` ignores these with a warning: {obsolete}."
    ));
    lines.join("\n")
}

fn verdict(setting: &EtcdSetting) -> &'static str {
    match setting.treatment {
        Treatment::To(_) | Treatment::Capped(..) | Treatment::Translated => "honoured",
        Treatment::Ignored => "ignored",
        Treatment::Warned => "ignored with a warning",
        Treatment::Refused => "refused",
        Treatment::RefusedAsFlag => "refused as a flag, else ignored with a warning",
        Treatment::RefusedAtFirstStart => "refused with an empty data directory",
    }
}
