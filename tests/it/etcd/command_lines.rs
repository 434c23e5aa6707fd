//! Command lines of `etcdctl`, executed with etcd and with this server.

#![expect(clippy::disallowed_methods, reason = "real processes take real time")]

use std::{
    io::Write,
    process::{Child, Command, Output, Stdio},
    time::{Duration, Instant},
};

use rustix::io::ioctl_fionread;

use crate::{
    etcd::process::Etcd,
    support::{Cluster, needs, signal},
};

/// The command lines in their order. What follows `<` is the standard input, with `;` for the end of a line. `~` before a
/// command stops it a second after its first output, and `DIR` is a directory.
const COMMANDS: &str = r#"
put a 1
put a 2 --prev-kv
put empty <
get a
get a -w json
get a -w fields
get a --print-value-only
get missing
put b 3
get --prefix "" --keys-only
get a z --limit 1
get --from-key a
get --prefix "" --count-only -w fields
get --prefix "" --sort-by=MODIFY --order=DESCEND
get --prefix "" --sort-by=VALUE --order=ASCEND --limit=1
get a --rev 2
get a --rev 99
get a --consistency=s
del b
del b
put b 4
del b --prev-kv
del a z --prev-kv
put a 5
put "" x
get ""
put a --ignore-value
put nokey --ignore-value
lease grant 100 --lease-id=77
lease revoke 12
lease timetolive 12
lease timetolive 77 --keys
lease list
lease keep-alive --once 12
lease keep-alive --once 77
put leased x --lease=77
put leased x --lease=4d
get leased -w fields
put leased --ignore-lease z
lease timetolive 4d --keys
lease revoke 4d
get leased
txn < mod("a") > "0";;get a;;;
txn < value("a") = "zzz";;put a 5;;get a;put c 9;;
txn < ;put d 1;put d 2;;;
put watched 1
compact 3
compact 3
compact 999
get a --rev 2
compact 5 --physical
~watch a --rev 5
~watch a --rev 5 --prev-kv -w json
~watch a --rev 1
~watch a d --rev 6 --progress-notify
lock name echo held
lock name false
~lock name
~elect leader v
~elect leader --listen
snapshot save DIR/snapshot
defrag
alarm list
alarm disarm
endpoint health
member list -w fields
member remove 7
member promote 7
move-leader 1234
check perf --help
version
user add root:pw
user add joe:secret
user add joe:other
user add card --no-password
user add --interactive=false
role add root
role add r
role add r
role add other
user grant-role root root
user grant-role joe r
user grant-role joe nothing
user grant-role nobody r
role grant-permission r read a
role grant-permission r readwrite k --prefix
role grant-permission r write x z
role grant-permission r write z --from-key
role grant-permission nothing read a
role grant-permission r read z a
role get r
role get nothing
user get joe
user get joe --detail
user get nobody
user list
role list
role revoke-permission r z --from-key
role revoke-permission r nothing
auth status
auth enable
auth enable --user root:pw
auth status
get a
get a --user joe:wrong
get a --user nobody:x
get a --user card:x
get a --user joe:secret
get a b --user joe:secret
put a 1 --user joe:secret
put k1 v --user joe:secret
put x1 v --user joe:secret
put x1 v --prev-kv --user joe:secret
get k --prefix --user joe:secret
del k --prefix --user joe:secret
txn --user joe:secret < value("a") = "x";;put k2 2;;put a 2;;
lease grant 50 --lease-id=78 --user joe:secret
put k3 v --lease=4e --user joe:secret
put a v --lease=4e --user root:pw
lease timetolive 4e --keys --user joe:secret
lease keep-alive --once 4e --user joe:secret
lease revoke 4e --user joe:secret
lease revoke 4e --user root:pw
~watch a --rev 5 --user joe:secret
~watch b --rev 5 --user joe:secret
~watch a --rev 5
user list --user joe:secret
user get joe --user joe:secret
user get root --user joe:secret
role get r --user joe:secret
role get other --user joe:secret
role list --user joe:secret
alarm list --user joe:secret
defrag --user joe:secret
snapshot save DIR/denied --user joe:secret
member add n --peer-urls=http://127.0.0.1:1 --user joe:secret
user passwd joe --interactive=false --user root:pw < new
get a --user joe:secret
get a --user joe:new
user revoke-role joe r --user root:pw
user revoke-role joe r --user root:pw
get a --user joe:new
role delete r --user root:pw
role delete r --user root:pw
user delete card --user root:pw
user delete card --user root:pw
user delete root --user root:pw
role delete root --user root:pw
user revoke-role root root --user root:pw
auth disable --user joe:new
auth disable --user root:pw
auth status
get a --user joe:new
get a
"#;

/// Returns the reason why the output of a command may differ; `None` if it may not.
fn intended(command: &str) -> Option<&'static str> {
    match command.split(' ').next() {
        Some("member") => Some("members have other ids, and their list other names and URLs"),
        Some("defrag" | "snapshot") if command.contains("--user joe") => {
            Some("etcd returns an internal text for the refused request")
        }
        _ => None,
    }
}

/// The time after which a program that is to be stopped counts as one that prints nothing.
const SILENCE_MAX: Duration = Duration::from_secs(8);

/// Runs `etcdctl` with an endpoint. Returns its output and exit code.
fn run(address: &str, command: &str) -> std::io::Result<String> {
    let (arguments, input) = command.split_once(" <").unwrap_or((command, ""));
    let is_stopped = arguments.starts_with('~');
    let arguments = arguments.trim_start_matches('~').split_whitespace();
    let arguments = arguments.map(|argument| argument.trim_matches('"'));
    let arguments = arguments.map(|argument| argument.replace("DIR", env!("CARGO_TARGET_TMPDIR")));
    let mut process = Command::new("etcdctl")
        .env("ETCDCTL_API", "3")
        .args(["--endpoints", address])
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let mut stdin = process.stdin.take().expect("it is piped");
    // The program may not read it.
    let _ = stdin.write_all(input.trim_start().replace(';', "\n").as_bytes());
    drop(stdin);
    if is_stopped {
        await_output(&process);
        std::thread::sleep(Duration::from_secs(1));
        signal(process.id(), "-TERM");
    }
    let Output {
        status,
        stdout,
        stderr,
    } = process.wait_with_output()?;
    let text = [stdout, stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    let text = text.concat().replace(address, "ADDRESS");
    let lines = text.lines().map(without_identity).map(without_lease);
    let lines: Vec<String> = lines.collect();
    Ok(format!(
        "{}\nexit code {:?}",
        lines.join("\n"),
        status.code()
    ))
}

/// Waits until a program has printed something. On a busy machine its start and its login take seconds.
fn await_output(process: &Child) {
    let stdout = process.stdout.as_ref().expect("it is piped");
    let stderr = process.stderr.as_ref().expect("it is piped");
    let began = Instant::now();
    while ioctl_fionread(stdout).unwrap() + ioctl_fionread(stderr).unwrap() == 0
        && began.elapsed() < SILENCE_MAX
    {
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Removes what identifies the server or the moment from a line.
fn without_identity(line: &str) -> String {
    // The log of the program.
    if line.starts_with("{\"level\"") {
        return String::new();
    }
    let identities = [
        "cluster_id",
        "member_id",
        "raft_term",
        "ClusterID",
        "MemberID",
        "RaftTerm",
    ];
    if line.starts_with('{') && identities.iter().any(|name| line.contains(name)) {
        let mut json: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
        for header in ["header", "Header"] {
            if let Some(header) = json[header].as_object_mut() {
                header.retain(|name, _| !identities.contains(&&name[..]));
            }
        }
        return json.to_string();
    }
    match identities.iter().any(|name| line.contains(name)) || line.contains("took = ") {
        true => String::new(),
        false => line.to_owned(),
    }
}

/// Removes the id of a lease that the server has chosen, which ends the keys of locks and elections.
fn without_lease(line: String) -> String {
    match line.rsplit_once('/') {
        Some((name, id)) if id.len() > 10 && u64::from_str_radix(id, 16).is_ok() => {
            format!("{name}/LEASE")
        }
        _ => line,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn etcdctl_prints_the_same_as_with_etcd() {
    let Some(etcd) = needs::tool(&needs::ETCDCTL).and_then(|_| Etcd::start("etcd-commands")) else {
        return;
    };
    let cluster = Cluster::start("etcd-commands-ours", 1);
    cluster.leader().await;
    etcd.connect().await;
    let mut differences = Vec::new();
    for command in COMMANDS.lines().filter(|line| !line.is_empty()) {
        // Outdated releases accept a range that ends before its start.
        if command == "role grant-permission r read z a" && Etcd::is_outdated() {
            continue;
        }
        let expected = run(&etcd.address, command).unwrap();
        let output = run(cluster.address(0), command).unwrap();
        if output != expected && intended(command).is_none() {
            differences.push(format!(
                "$ etcdctl {command}\netcd:\n{expected}\nthis server:\n{output}\n"
            ));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
