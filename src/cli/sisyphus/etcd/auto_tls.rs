//! The fields that `--auto-tls` and `--peer-auto-tls` stand for.

use std::path::Path;

use toml::{Table, Value};

use super::{
    get,
    members::{CLIENT_TLS, PEER_TLS},
    remove, set_default,
    sources::{GivenSettings, Notices},
};
use crate::{config::Config, node::CERTIFICATES_DIR};

/// Enters the files of generated certificates into `table`, which has all other settings of its ports.
pub(super) fn derive(settings: &GivenSettings, table: &mut Table, notices: &mut Notices) {
    for (flag, port, fields) in [
        ("auto-tls", "client", &CLIENT_TLS[..]),
        ("peer-auto-tls", "peer", &PEER_TLS),
    ] {
        if !settings.is_on(flag) {
            continue;
        }
        if get(table, &format!("tls.{port}.cert_file")).is_some() {
            let warning = format!("--{flag} is ignored: a certificate is given");
            notices.warnings.push(warning);
            continue;
        }
        // etcd replaces all settings of the port's certificates too.
        let is_removed = |(path, _): &&(&str, &str)| {
            remove(table, path).is_some_and(|it| it.as_bool() != Some(false))
        };
        let removed = Vec::from_iter(fields.iter().filter(is_removed).map(|(_, flag)| *flag));
        let further = match removed.is_empty() {
            true => String::new(),
            false => format!(", and ignores {}", removed.join(", ")),
        };
        notices.warnings.push(format!(
            "--{flag} encrypts with a self-signed certificate, but authenticates nobody{further}; `sicli cert` creates files that do"
        ));
        let data_dir = get(table, "data_dir").and_then(Value::as_str);
        let dir = Path::new(data_dir.unwrap_or(Config::DATA_DIR))
            .join(CERTIFICATES_DIR)
            .join(port);
        let file = |name| dir.join(name).display().to_string();
        set_default(table, &format!("tls.{port}.cert_file"), file("cert.pem"));
        set_default(table, &format!("tls.{port}.key_file"), file("key.pem"));
        if port == "peer" {
            // A valid configuration names an authority for its peers.
            set_default(table, "tls.peer.trusted_ca_file", file("cert.pem"));
        }
        set_default(table, &format!("security.{}", flag.replace('-', "_")), true);
    }
}
