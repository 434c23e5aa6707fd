//! The certificates that a node generates for etcd's `--auto-tls` and `--peer-auto-tls`.

use std::{
    fs::{DirBuilder, OpenOptions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::Path,
    time::Duration,
};

use rcgen::{CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair};

use crate::{
    config::{ConfigError, TlsFiles},
    env::{Clock, read_file},
    lifecycle::settings::Settings,
    tls::expiry_of_file,
    types::Endpoint,
};

/// A year in seconds, as etcd counts it.
const YEAR_S: u64 = 365 * 86_400;

/// The most years of a certificate. Its dates have four digits.
const YEARS_MAX: u64 = 1_000;

/// The time before its creation from which on a certificate is valid, because clocks differ. In seconds.
const CLOCK_TOLERANCE_S: u64 = 3_600;

/// Generates the certificates that the settings ask for, unless their files exist and have not expired.
pub(super) async fn generate(settings: &Settings, clock: &Clock) -> Result<(), ConfigError> {
    let Settings {
        config,
        security,
        startup,
        ..
    } = settings;
    let own = config.member();
    let clients = [
        &startup.listen_client_urls[..],
        &startup.listen_client_http_urls,
        &[own.client],
    ]
    .concat();
    let peers = [&startup.listen_peer_urls[..], &[own.peer]].concat();
    let years = (security.self_signed_cert_validity).map_or(1, |years| years.get().into());
    let now_s = clock.wall_ms() / 1_000;
    for (field, is_wanted, files, urls) in [
        (
            "security.auto_tls",
            security.auto_tls,
            &config.tls.client,
            clients,
        ),
        (
            "security.peer_auto_tls",
            security.peer_auto_tls,
            &config.tls.peer,
            peers,
        ),
    ] {
        let TlsFiles {
            cert_file: Some(cert),
            key_file: Some(key),
            ..
        } = files
        else {
            continue;
        };
        if !is_wanted || is_valid(cert, key, now_s).await {
            continue;
        }
        let until_s = now_s + years.min(YEARS_MAX) * YEAR_S;
        create(
            cert,
            key,
            hosts_of(&urls),
            [now_s.saturating_sub(CLOCK_TOLERANCE_S), until_s],
        )
        .map_err(|error| {
            let problem = format!("cannot be generated: {error}");
            let remedy = "use a data directory that this user can write";
            ConfigError::new(field, cert.display(), &problem, remedy)
        })?;
    }
    Ok(())
}

async fn is_valid(cert: &Path, key: &Path, now_s: u64) -> bool {
    let expiry = read_file(cert)
        .await
        .ok()
        .and_then(|pem| expiry_of_file(&pem));
    expiry.is_some_and(|expiry_s| now_s < expiry_s) && read_file(key).await.is_ok()
}

/// Returns the distinct hosts that a certificate for these URLs names.
fn hosts_of(urls: &[String]) -> Vec<String> {
    let host = |url: Endpoint| url.certified_host().trim_matches(['[', ']']).to_owned();
    let mut hosts = Vec::from_iter(urls.iter().flat_map(|url| url.parse()).map(host));
    hosts.sort();
    hosts.dedup();
    hosts
}

/// Writes a key and a certificate that is valid between two times, in seconds since 1970.
fn create(cert: &Path, key: &Path, hosts: Vec<String>, validity_s: [u64; 2]) -> io::Result<()> {
    let mut fields = CertificateParams::new(hosts).map_err(io::Error::other)?;
    // A common name would be that of a user.
    fields.distinguished_name = DistinguishedName::new();
    (fields.distinguished_name).push(DnType::OrganizationName, "SisyphusDB");
    fields.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    [fields.not_before, fields.not_after] =
        validity_s.map(|seconds| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds));
    let pair = KeyPair::generate().map_err(io::Error::other)?;
    let certificate = fields.self_signed(&pair).map_err(io::Error::other)?;
    // The certificate is last, so a valid one always has its key.
    write(cert, "")?;
    write(key, &pair.serialize_pem())?;
    write(cert, &certificate.pem())
}

/// Writes a file durably, and creates its directories. Only this user can read them.
fn write(file: &Path, text: &str) -> io::Result<()> {
    let dir = file.parent().unwrap_or(file);
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(file)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}
