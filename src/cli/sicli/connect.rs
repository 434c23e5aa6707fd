//! Connections and certificates from flags.

use std::path::PathBuf;

use super::CommandError;
use crate::{
    client::{ClientSecurity, Connections, Login},
    config::{ConfigError, TlsFiles},
    env::Clock,
    tls::{TlsContext, with_ca_name},
};

/// Returns the connections to the endpoints of a flag, as a user, with the certificate, private key and authorities in
/// these files. The flags of the files begin with `prefix`.
pub(super) async fn open_connections(
    [flag, prefix]: [&str; 2],
    endpoints: &[String],
    login: &Option<Login>,
    certificates: [&Option<PathBuf>; 3],
) -> Result<Connections, CommandError> {
    let tls = load_tls(prefix, certificates).await?;
    let login = login.clone();
    let security = ClientSecurity { tls, login };
    Connections::secured(&with_ports(endpoints), security)
        .map_err(|reason| CommandError::usage(format!("{flag}: {reason}")))
}

/// Reads a certificate, its private key and the authorities; `None` without any of them. Their flags begin with `prefix`.
pub(super) async fn load_tls(
    prefix: &str,
    [cert, key, cacert]: [&Option<PathBuf>; 3],
) -> Result<Option<TlsContext>, CommandError> {
    let files = TlsFiles {
        cert_file: cert.clone(),
        key_file: key.clone(),
        trusted_ca_file: cacert.clone(),
        ..TlsFiles::default()
    };
    if files == TlsFiles::default() {
        return Ok(None);
    }
    let loaded = TlsContext::load("client", &files, Vec::new(), Clock::system()).await;
    let loaded = loaded.map_err(|error| unusable_file(prefix, &error))?;
    Ok(Some(with_ca_name(
        loaded,
        &format!("the file of {prefix}cacert"),
    )))
}

/// Returns the error about a file for TLS, with its flag instead of the field of a configuration.
fn unusable_file(prefix: &str, error: &ConfigError) -> CommandError {
    let flag = match &error.field[..] {
        "client.cert_file" => "cert",
        "client.key_file" => "key",
        "client.trusted_ca_file" => "cacert",
        _ => return CommandError::usage(error.to_string()),
    };
    let file = &error.value;
    let problem = &error.problem;
    let remedy = &error.remedy;
    CommandError::usage(format!("{prefix}{flag} {file} {problem}; {remedy}"))
}

/// Adds the usual port to the endpoints that have none.
pub(super) fn with_ports(endpoints: &[String]) -> Vec<String> {
    let complete =
        |endpoint: &String| sisyphus_input::with_port(endpoint, sisyphus_input::CLIENT_PORT);
    endpoints.iter().map(complete).collect()
}
