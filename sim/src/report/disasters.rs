//! The descriptions of the oracles and faults of backups and disasters.

use serde_json::Value;

/// Returns the title, the property and the reference of an oracle; `None` for one of another kind.
pub(super) fn oracle(code: &str) -> Option<(&'static str, &'static str, &'static str)> {
    let (title, property) = match code {
        "BAK" => (
            "Backups",
            "A backup that is reported as good is whole and has every earlier write. A node that stops archives its last writes.",
        ),
        "PRUN" => (
            "Pruning",
            "Pruning keeps the configured number of backups, the last good one, and every file that the cluster has not written.",
        ),
        "REST" => (
            "Restores",
            "A restore leads to the state that the lost cluster had at the wanted timestamp, or fails. Revisions never go back.",
        ),
        "QUAR" => (
            "Quarantine",
            "A replica whose state differs from a majority's sets it aside, and receives the state of the others.",
        ),
        "ROT" => (
            "Damaged logs",
            "A node notices the damage of an acknowledged entry, and keeps all others until a leader or an operator has restored its log.",
        ),
        _ => return None,
    };
    Some((title, property, "the guarantees of backups and recovery"))
}

/// Returns the description of a fault that strikes `who`; `None` for one of another kind.
pub(super) fn fault(what: &Value, who: &str, text: impl Fn(&Value) -> String) -> Option<String> {
    let losses = match what["power_losses"].as_u64() {
        Some(0) | None => String::new(),
        Some(count) => format!("; the power fails during up to {count} attempts"),
    };
    Some(match what["kind"].as_str()? {
        "stop" => format!("{who}: the process is asked to stop"),
        "diverge" => format!("{who}: restarts with a state that differs from that of the others"),
        "alarm" => "an operator raises the alarm that there is no space".to_owned(),
        "wrong-value" => format!("{who}: restarts with a wrong value under a valid checksum"),
        "rollback" => format!("{who}: its directory is copied; at the end it restarts on the copy"),
        "clone" => format!("{who}: its directory is copied; at the end the copy starts beside it"),
        "foreign-cluster" => format!("{who}: another cluster calls it as its own member"),
        "needed-damage" => {
            let how = text(&what["how"]);
            format!("{who}: at the end it restarts with damaged data ({how}) that may be needed")
        }
        "object-store" => format!("the store of the backups fails: {}", text(&what["faults"])),
        "drill" => {
            let data = match what["damaged"] == true {
                true => "damaged data",
                false => "data",
            };
            let restore = text(&what["restore"]);
            format!("an operator restores {data} beside the cluster ({restore}){losses}")
        }
        "disaster" => format!("the cluster is lost ({}){losses}", text(&what["remedy"])),
        _ => return None,
    })
}
