//! The filter of the log. Its library takes any word that is no level for the name of a module, and then logs nothing else.

use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

use crate::config::ConfigError;

/// The names that other programs have for levels.
const SYNONYMS: [(&str, &str); 5] = [
    ("warning", "warn"),
    ("critical", "error"),
    ("fatal", "error"),
    ("panic", "error"),
    ("none", "off"),
];

/// The beginnings of the names of the crates that log.
const CRATES: [&str; 10] = [
    "sisyphus",
    "axum",
    "h2",
    "hyper",
    "object_store",
    "reqwest",
    "rustls",
    "tokio",
    "tonic",
    "tower",
];

/// The modules of earlier releases, each with the crates that have its parts. Any other `sisyphus::NAME` is `sisyphus_NAME`.
const MOVED_MODULES: [(&str, &[&str]); 5] = [
    (
        "sisyphus::service",
        &[
            "sisyphus_api::api",
            "sisyphus_lifecycle::lifecycle",
            "sisyphus_server",
        ],
    ),
    ("sisyphus::cli::sisyphus", &["sisyphus_server_cli"]),
    ("sisyphus::cli", &["sisyphus_server_cli"]),
    ("sisyphus::rpc::", &["sisyphus_"]),
    ("sisyphus::rpc", &["sisyphus_peers", "sisyphus_tls"]),
];

/// Returns the directives for the crates that a directive means.
fn for_crates(directive: &str) -> Vec<String> {
    let any_other: (&str, &[&str]) = ("sisyphus::", &["sisyphus_"]);
    for (module, crates) in MOVED_MODULES.into_iter().chain([any_other]) {
        if let Some(rest) = directive.strip_prefix(module) {
            return crates.iter().map(|name| format!("{name}{rest}")).collect();
        }
    }
    vec![directive.to_owned()]
}

/// Parses a filter. Also returns its usual spelling, if it has the level of another program.
pub(super) fn parse(filter: &str) -> Result<(EnvFilter, Option<String>), ConfigError> {
    let invalid = |problem: String| {
        let remedy = "use a level (error, warn, info, debug, trace) or target=level,…";
        ConfigError::new("log", format!("{filter:?}"), &problem, remedy)
    };
    let (mut directives, mut has_synonym) = (Vec::new(), false);
    for directive in filter.split(',').map(str::trim) {
        let (target, word) = directive.split_at(directive.rfind('=').map_or(0, |at| at + 1));
        let synonym = SYNONYMS
            .iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(word));
        has_synonym |= synonym.is_some();
        let word = synonym.map_or(word, |(_, level)| level);
        let is_target =
            word.contains([':', '[']) || CRATES.iter().any(|name| word.starts_with(name));
        if target.is_empty() && !is_target && word.parse::<LevelFilter>().is_err() {
            return Err(invalid(format!(
                "has {word:?}, which is neither a level nor a module"
            )));
        }
        directives.push(format!("{target}{word}"));
    }
    let usual = directives.join(",");
    let present = Vec::from_iter(directives.iter().flat_map(|it| for_crates(it)));
    let parsed = EnvFilter::try_new(present.join(","))
        .map_err(|error| invalid(format!("is not a log filter: {error}")))?;
    Ok((parsed, has_synonym.then_some(usual)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_a_level_or_a_module_or_an_error() {
        for (typed, meant) in [
            ("WARNING", "warn"),
            ("info, h2=Warning", "h2=warn,info"),
            ("sisyphus::node", "sisyphus_node=trace"),
            ("sisyphus::rpc::peers=debug", "sisyphus_peers=debug"),
            (
                "sisyphus::service::auth=off",
                "sisyphus_lifecycle::lifecycle::auth=off,sisyphus_api::api::auth=off,sisyphus_server::auth=off",
            ),
            ("hyper", "hyper=trace"),
        ] {
            assert_eq!(parse(typed).unwrap().0.to_string(), meant);
        }
        for wrong in ["inof", "info,verbose", "h2=loud"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
