//! The effects of etcd's settings, on this server and on the installed etcd.
//!
//! An experiment starts a server with some flags, and asserts what a client sees. It runs with both programs. If the installed etcd is
//! too old for one of its flags, it runs with ours alone and says so. `tests/data/etcd-settings.tsv` has the place in etcd's source
//! where each setting takes effect, also for those that are ignored or refused.

mod clients;
mod encryption;
mod members;

use std::{fs, process::Command};

use super::{Place, Process, Site, wait_for, wait_for_text};
use crate::support::needs;

/// The honoured settings without an experiment, each with the reason.
const WITHOUT_EXPERIMENT: [(&str, &str); 5] = [
    (
        "max-learners",
        "`answers` has it, since the installed etcd may lack the flag",
    ),
    (
        "quota-backend-bytes",
        "etcd refuses writes above it, and this server only warns",
    ),
    (
        "snapshot-catchup-entries",
        "the two servers shorten their logs at different occasions",
    ),
    (
        "experimental-enable-lease-checkpoint",
        "etcd's first checkpoint takes five minutes",
    ),
    ("experimental-enable-lease-checkpoint-persist", "the same"),
];

/// Defines a test for each experiment, and lists the settings that they cover.
macro_rules! experiments {
    ($($module:ident::$name:ident: $($setting:literal)*;)*) => {
        const COVERED: &[&str] = &[$($($setting,)*)*];
        $(#[test]
        fn $name() {
            compare(stringify!($name), &[$($setting),*], $module::$name);
        })*
    };
}

experiments! {
    members::a_member_is_listed_and_reached_at_its_urls:
        "name" "listen-client-urls" "advertise-client-urls" "initial-advertise-peer-urls" "listen-metrics-urls";
    members::data_stays_in_its_directory_under_any_name: "data-dir";
    members::a_file_replaces_the_flags: "config-file";
    members::the_timing_decides_the_shortest_lease: "heartbeat-interval" "election-timeout";
    members::the_token_decides_the_cluster_id: "initial-cluster-token";
    members::a_member_with_several_urls_joins_and_moves: "listen-peer-urls" "initial-cluster" "initial-cluster-state";
    members::a_survivor_continues_alone: "force-new-cluster";
    members::a_cluster_runs_on_unix_sockets:;
    members::a_member_without_its_folder_begins_anew:;
    clients::requests_are_limited: "max-txn-ops" "max-request-bytes";
    clients::http_is_restricted: "host-whitelist" "enable-grpc-gateway";
    clients::http_has_a_port_of_its_own: "listen-client-http-urls";
    clients::a_token_has_the_chosen_kind: "auth-token" "bcrypt-cost";
    clients::an_unused_token_expires: "auth-token-ttl";
    clients::an_idle_watch_gets_progress: "watch-progress-notify-interval";
    clients::history_is_compacted_by_its_mode: "auto-compaction-mode" "auto-compaction-retention";
    clients::the_log_has_the_chosen_level: "log-level";
    clients::a_slow_request_is_logged: "warning-unary-request-duration";
    encryption::clients_need_a_valid_certificate:
        "cert-file" "key-file" "trusted-ca-file" "client-crl-file" "client-cert-allowed-hostname";
    encryption::a_certificate_names_a_user: "client-cert-auth";
    encryption::peers_need_a_valid_certificate:
        "peer-cert-file" "peer-key-file" "peer-trusted-ca-file" "peer-client-cert-auth" "peer-crl-file"
        "peer-cert-allowed-cn" "peer-cert-allowed-hostname" "peer-skip-client-san-verification";
    encryption::outgoing_connections_have_their_own_certificate:
        "client-cert-file" "client-key-file" "peer-client-cert-file" "peer-client-key-file";
    encryption::versions_are_restricted: "tls-min-version" "tls-max-version";
    encryption::suites_are_restricted: "cipher-suites";
    encryption::certificates_are_generated: "auto-tls" "peer-auto-tls";
    encryption::a_generated_certificate_has_the_chosen_validity: "self-signed-cert-validity";
}

/// Runs an experiment with both programs.
fn compare(name: &str, settings: &[&str], experiment: fn(&Site)) {
    let Some(theirs) = (needs::tool(&needs::CURL).and(needs::tool(&needs::ETCDCTL)))
        .and_then(|_| Site::new(&format!("{name}-etcd")).with_real_etcd())
    else {
        return;
    };
    experiment(&Site::new(name));
    let is_known = |setting: &&str| {
        let flags = ["", "experimental-"].map(|prefix| format!("--{prefix}{setting}"));
        flags.iter().any(|flag| theirs.has_flag(flag))
    };
    match settings.iter().find(|setting| !is_known(setting)) {
        Some(setting) => {
            eprintln!("{name}: not compared, since the installed etcd lacks --{setting}")
        }
        None => experiment(&theirs),
    }
}

impl Site {
    fn has_flag(&self, flag: &str) -> bool {
        let (_, output) = self.start(&format!("etcd {flag}=1 --version")).end();
        !output.contains("not defined")
    }

    /// Starts a member of its own cluster, with plain URLs unless the flags have others. Returns when its port accepts connections.
    fn serve(&self, place: &Place, flags: &str) -> Process {
        self.serve_with(place, "http", flags)
    }

    fn serve_with(&self, place: &Place, scheme: &str, flags: &str) -> Process {
        let alone = format!("--initial-cluster={}={scheme}://{}", place.name, place.peer);
        let mut process = self.start(&format!("etcd {} {alone} {flags}", place.flags(scheme)));
        wait_for("the port", || {
            assert!(process.child.try_wait().unwrap().is_none(), "{flags}");
            std::net::TcpStream::connect(&place.client).map_err(|error| error.to_string())
        });
        process
    }

    /// Runs curl. Returns the body and the status of the response, or the reason why there is none.
    fn curl(&self, arguments: &str) -> Result<String, String> {
        let mut curl = Command::new("curl");
        curl.args([
            "--silent",
            "--show-error",
            "--noproxy",
            "*",
            "--max-time",
            "30",
        ]);
        curl.args(["--write-out", " %{http_code}"]);
        self.run(curl, arguments)
    }

    /// Repeats a request of curl until its result contains `expected`, and returns that.
    fn await_response(&self, arguments: &str, expected: &str) -> String {
        wait_for_text(arguments, expected, || self.curl(arguments))
    }
}

#[test]
fn each_setting_has_a_place_in_the_source_of_etcd_and_each_honoured_one_an_experiment() {
    let (_, table) = Site::new("rows").start("sisyphus etcd-settings").end();
    let sources = fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/data/etcd-settings.tsv"
    ));
    let sources = sources.unwrap();
    let mut sources = sources.lines().filter(|line| !line.starts_with('#'));
    for row in table.lines().filter_map(|line| line.strip_prefix("| `--")) {
        let (setting, rest) = row.split_once('`').unwrap();
        let source = sources.next().unwrap_or_default();
        assert!(
            source.starts_with(&format!("{setting}\t")) && source.contains(".go "),
            "{setting}: {source}"
        );
        let is_excused = WITHOUT_EXPERIMENT.iter().any(|(name, _)| *name == setting);
        let is_compared = COVERED.contains(&setting) || is_excused;
        assert_eq!(is_compared, rest.contains("| honoured |"), "{setting}");
    }
    assert_eq!(sources.next(), None);
}
