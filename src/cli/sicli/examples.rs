//! The examples at the end of the help of each command.

use clap::Command;

/// Command lines without the name of the program. Each belongs to the help of its first word.
const EXAMPLES: [&str; 47] = [
    "put greeting hello",
    "put session/7 ann --ttl 30s",
    "get greeting",
    "get config/ --prefix",
    "get greeting --revision 7",
    "delete drafts/ --prefix",
    "scan config/ --keys-only",
    "scan --from a --to c --limit 10",
    "edit config/app",
    "watch config/ --prefix",
    "compact 1000",
    "compact latest --physical",
    "lease grant 60",
    "lease show 694d77aa9e38260f",
    "lock nightly -- ./report.sh",
    "elect scheduler node-1",
    "user add ann",
    "role add reader",
    "auth enable",
    "backup save s3://bucket/sisyphus --keep 28",
    "backup list s3://bucket/sisyphus",
    "backup restore backups --until latest --config node.toml",
    "export config/",
    "export --to etcd1:2379",
    "import config.jsonl --overwrite",
    "cluster health",
    "cluster add db4 db4.internal:2380",
    "cluster remove db1",
    "alarm disarm",
    "events --limit 20",
    "shard list",
    "shard split 8",
    "mirror verify",
    "mirror promote",
    "metrics leader",
    "config set --context prod --server-url https://db1:2379 --cacert ca.pem",
    "config show",
    "doctor --data-dir /var/lib/sisyphus",
    "debug bundle report.tar.gz",
    "check history.jsonl --html report.html",
    "record --to 127.0.0.1:2379 history.jsonl",
    "record --to https://db1:2379 --cacert ca.pem history.jsonl",
    "test chaos trial --duration 30s",
    "workload --clients 64 --duration 30s",
    "cert certs --hosts db1,db2,db3",
    "completions bash",
    "stats",
];

/// Returns the definition of `sicli` with the examples.
pub(super) fn with_examples(program: Command) -> Command {
    program.mut_subcommands(|command| {
        let is_own = |line: &&str| line.split(' ').next() == Some(command.get_name());
        let lines = EXAMPLES.into_iter().filter(is_own);
        let lines: String = lines.map(|line| format!("\n  sicli {line}")).collect();
        if lines.is_empty() {
            return command;
        }
        command.after_help(format!("Examples:{lines}"))
    })
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser};

    use super::{super::args::ClientArguments, *};

    #[test]
    fn each_example_is_valid_and_each_command_has_one() {
        for line in EXAMPLES {
            let parsed =
                ClientArguments::try_parse_from(["sicli"].into_iter().chain(line.split(' ')));
            assert!(parsed.is_ok(), "{line}: {}", parsed.unwrap_err());
        }
        let program = with_examples(ClientArguments::command());
        let bare = program.get_subcommands();
        let bare = bare.filter(|it| it.get_after_help().is_none() && !it.is_hide_set());
        assert_eq!(Vec::from_iter(bare.map(Command::get_name)), ["repl"]);
    }
}
