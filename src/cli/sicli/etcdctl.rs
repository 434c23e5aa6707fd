//! The commands of etcdctl that have other names here.

use clap::error::{ContextKind, ContextValue, Error};

/// The first word of each such command, with the commands that replace it.
const REPLACEMENTS: [(&str, &[&str]); 7] = [
    ("health", &["cluster health"]),
    ("status", &["cluster status"]),
    ("endpoint", &["cluster health", "cluster status"]),
    (
        "member",
        &[
            "cluster members",
            "cluster add",
            "cluster remove",
            "cluster promote",
        ],
    ),
    ("move-leader", &["cluster transfer-leader"]),
    (
        "snapshot",
        &["backup save", "backup verify", "backup restore"],
    ),
    ("compaction", &["compact"]),
];

/// The tip for `defrag`, which has no replacement.
const NO_DEFRAG: &str =
    "none is needed: the space of compacted revisions is freed in the background";

/// Lets the error about an unknown command name its replacements, instead of commands with a similar spelling.
pub(super) fn with_replacements(mut error: Error) -> Error {
    let typed = error
        .get(ContextKind::InvalidSubcommand)
        .map(ToString::to_string);
    let known = REPLACEMENTS
        .iter()
        .find(|(word, _)| Some(*word) == typed.as_deref());
    let tips = match known {
        Some((_, commands)) => {
            Vec::from_iter(commands.iter().map(|it| format!("try `sicli {it}`").into()))
        }
        None if typed.as_deref() == Some("defrag") => vec![NO_DEFRAG.into()],
        None => return error,
    };
    error.remove(ContextKind::SuggestedSubcommand);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
    error
}

#[cfg(test)]
mod tests {
    use clap::{Parser, error::ErrorKind};

    use super::{
        super::args::{ClientArguments, Format},
        *,
    };

    fn parse(line: &str) -> Result<ClientArguments, Error> {
        ClientArguments::try_parse_from(["sicli"].into_iter().chain(line.split(' ')))
    }

    #[test]
    fn each_command_of_etcdctl_names_commands_that_exist() {
        for (word, commands) in REPLACEMENTS {
            let error = with_replacements(parse(&format!("{word} list")).unwrap_err());
            for command in commands {
                assert!(
                    error.to_string().contains(&format!("`sicli {command}`")),
                    "{error}"
                );
                let help = parse(&format!("{command} --help")).unwrap_err();
                assert_eq!(help.kind(), ErrorKind::DisplayHelp, "{command}");
            }
        }
    }

    #[test]
    fn defrag_suggests_no_command() {
        let error = with_replacements(parse("defrag").unwrap_err()).to_string();
        assert!(
            error.contains(NO_DEFRAG) && !error.contains("try `"),
            "{error}"
        );
    }

    #[test]
    fn the_output_format_has_the_flags_of_etcdctl() {
        for (flags, format) in [
            ("-w json", Format::Json),
            ("--write-out=json", Format::Json),
            ("-w table", Format::Text),
            ("-w simple", Format::Text),
        ] {
            let parsed = parse(&format!("cluster status {flags}")).unwrap();
            assert_eq!(parsed.common.output, format, "{flags}");
        }
    }
}
