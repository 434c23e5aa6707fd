//! The remedy for each kind of error that a cluster reports.
//!
//! etcd's clients tell errors apart by their texts, so the server cannot improve those. The texts identify the kinds here too.

use super::{CommandError, USAGE};

/// A kind of error.
struct ErrorKind {
    /// Parts of its texts, in any protocol.
    texts: &'static [&'static str],
    /// True if the user has to change the command, so that no other endpoint and no later attempt helps.
    is_usage: bool,
    remedy: &'static str,
}

const fn refusal(texts: &'static [&'static str], remedy: &'static str) -> ErrorKind {
    ErrorKind {
        texts,
        is_usage: true,
        remedy,
    }
}

const fn failure(texts: &'static [&'static str], remedy: &'static str) -> ErrorKind {
    ErrorKind {
        texts,
        is_usage: false,
        remedy,
    }
}

/// The kinds. Endpoints may report different ones; then the first counts, since an answer says more than silence.
const KINDS: [ErrorKind; 13] = [
    refusal(
        &["user name is empty"],
        "the cluster has users: log in with --user NAME",
    ),
    refusal(
        &["authentication failed"],
        "check the name and the password in --user or SISYPHUS_PASSWORD",
    ),
    refusal(
        &[
            "rejected the request: permission denied",
            "etcdserver: permission denied",
        ],
        "log in as a user who may do this: `sicli user show NAME` lists the roles of one, and administration needs the role root",
    ),
    failure(
        &["database space exceeded"],
        "`sicli cluster health` names the full disks: enlarge them, or delete keys and run `sicli compact latest`",
    ),
    failure(
        &["required revision has been compacted"],
        "use a later revision, or keep more of them with `sisyphus serve --history`",
    ),
    failure(
        &["required revision is a future revision"],
        "`sicli cluster status` shows the latest revision",
    ),
    failure(
        &["requested lease not found"],
        "it has ended: create another one with `sicli lease grant`",
    ),
    failure(
        &["too many operations in txn request"],
        "send several transactions, or raise the servers' --max-txn-ops",
    ),
    failure(
        &["corrupt cluster"],
        "`sicli cluster health` says which replicas differ, and what to do",
    ),
    failure(
        &[
            "source cannot be fenced",
            "needs its source",
            "cannot be counted",
        ],
        "`sicli mirror status` shows the contact with the source",
    ),
    failure(
        &[
            "no leader",
            "no majority",
            "request timed out",
            "is unavailable",
        ],
        "`sicli cluster health` says which nodes are missing",
    ),
    failure(
        &["failed to lookup address"],
        "check the host names in --endpoints",
    ),
    failure(
        &[
            "Connection refused",
            "not connected within",
            "no response within",
        ],
        "check that the servers are running and --endpoints is correct",
    ),
];

/// Parts of the remedies that servers add themselves. They know more of the cause than its kind.
const ADVICE: [&str; 2] = ["`sicli ", "repeat the request"];

/// Adds the remedy to the error of a command that has used a cluster, unless it has one.
pub(super) fn with_remedy(mut error: CommandError) -> CommandError {
    let is_named = |kind: &&ErrorKind| kind.texts.iter().any(|it| error.message.contains(it));
    // Any other negative result may quote a key.
    let is_of_cluster = error.code >= USAGE || error.message.contains("rejected the request");
    let Some(kind) = KINDS.iter().find(is_named).filter(|_| is_of_cluster) else {
        return error;
    };
    if kind.is_usage {
        error.code = error.code.min(USAGE);
    }
    if !ADVICE.iter().any(|it| error.message.contains(it)) {
        error.message = format!("{}; {}", error.message, kind.remedy);
    }
    error
}

#[cfg(test)]
mod tests {
    use sisyphus_cluster::Reason;

    use super::{super::UNKNOWN, *};

    #[test]
    fn the_most_telling_answer_of_the_endpoints_decides() {
        let explained = |message: &str| with_remedy(CommandError::unknown(message));
        let denied = explained("a:1: Connection refused; b:1: etcdserver: permission denied");
        assert!(denied.code == USAGE && denied.message.ends_with("the role root"));
        let alone = explained("a:1: Connection refused; b:1: etcdserver: no leader");
        assert!(alone.code == UNKNOWN && alone.message.ends_with("nodes are missing"));
        let file = "backups: Permission denied (os error 13)";
        assert_eq!(explained(file).message, file);
        let advised = "a:1: request timed out (see `sicli cluster health`)";
        assert_eq!(explained(advised).message, advised);
        let waits = Reason::RemovalWaits("add a member".to_owned());
        let advised = format!("a:1: request timed out ({waits})");
        assert_eq!(explained(&advised).message, advised);
        let both = "a:1: see `sicli shard list`; b:1: etcdserver: permission denied";
        assert_eq!(explained(both).code, USAGE);
    }
}
