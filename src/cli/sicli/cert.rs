//! `sicli cert`: a small certificate authority.

use std::{
    error::Error,
    io::{self, Write},
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args as ClapArgs;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use serde_json::json;

use super::{CommandError, CommandResult, files, output::Output};
use crate::env::Clock;

/// The files of the authority.
const AUTHORITY: [&str; 2] = ["ca.pem", "ca-key.pem"];

/// Certificates may be used this long before they were made, because clocks differ.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(3_600);

#[derive(Debug, ClapArgs)]
pub(super) struct CertArgs {
    /// Directory for the files; a CA that is already there is used again
    pub dir: PathBuf,
    /// Host names and addresses of the servers; *.peers.default.svc serves a StatefulSet
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "HOST,..",
        default_value = "localhost,127.0.0.1,::1"
    )]
    pub hosts: Vec<String>,
    /// Days until the certificates expire
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(i64).range(..=36_500))]
    pub days: i64,
}

/// Creates the authority, unless there is one, and certificates for servers and for a client.
pub(super) fn run(args: &CertArgs, output: &Output) -> CommandResult {
    let failed = |error| {
        CommandError::usage(format!(
            "cannot create certificates in {}: {error}",
            args.dir.display()
        ))
    };
    let files = create(args).map_err(failed)?;
    let names: Vec<String> = files
        .iter()
        .map(|file| file.display().to_string())
        .collect();
    output.success(&names.join("\n"), &json!({ "files": names }))
}

fn create(args: &CertArgs) -> Result<Vec<PathBuf>, Box<dyn Error>> {
    let [ca, ca_key] = AUTHORITY.map(|name| args.dir.join(name));
    files::create_parent(&ca)?;
    let mut files = vec![ca.clone()];
    if !ca.exists() {
        let key = KeyPair::generate()?;
        let made = authority(args.days)?.self_signed(&key)?;
        write(&ca_key, &key.serialize_pem())?;
        write(&ca, &made.pem())?;
    }
    let key = KeyPair::from_pem(&read(&ca_key)?);
    let key =
        key.map_err(|error| format!("{} has no private key in PEM: {error}", ca_key.display()))?;
    // Certificates refer to their authority by its name, which is always the same.
    let issuer = Issuer::new(authority(args.days)?, key);
    for (name, hosts) in [("server", &args.hosts[..]), ("client", &[])] {
        let key = KeyPair::generate()?;
        let made = certificate(name, hosts, args.days)?.signed_by(&key, &issuer)?;
        for (suffix, pem) in [("", made.pem()), ("-key", key.serialize_pem())] {
            let file = args.dir.join(format!("{name}{suffix}.pem"));
            write(&file, &pem)?;
            files.push(file);
        }
    }
    files.push(ca_key);
    Ok(files)
}

fn authority(days: i64) -> Result<CertificateParams, rcgen::Error> {
    let mut authority = certificate("SisyphusDB trial authority", &[], days.max(3_650))?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    authority.extended_key_usages.clear();
    Ok(authority)
}

fn certificate(name: &str, hosts: &[String], days: i64) -> Result<CertificateParams, rcgen::Error> {
    let mut certificate = CertificateParams::new(hosts)?;
    let name_type = DnType::CommonName;
    certificate.distinguished_name = rcgen::DistinguishedName::new();
    certificate.distinguished_name.push(name_type, name);
    certificate.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    if !hosts.is_empty() {
        // Members use their certificate in both directions.
        certificate
            .extended_key_usages
            .push(ExtendedKeyUsagePurpose::ServerAuth);
    }
    let now_s = (Clock::system().wall_ms() / 1_000) as i64;
    let at = |seconds: i64| {
        let since_1970 = rcgen::date_time_ymd(1970, 1, 1);
        since_1970 + Duration::from_secs(seconds.max(0) as u64)
    };
    certificate.not_before = at(now_s - CLOCK_TOLERANCE.as_secs() as i64);
    certificate.not_after = at(now_s + days * 86_400);
    Ok(certificate)
}

fn read(file: &Path) -> Result<String, String> {
    let text =
        files::read(file).and_then(|bytes| sisyphus_input::text(&bytes).map_err(io::Error::other));
    text.map_err(|error| format!("{}: {error}", file.display()))
}

/// Writes a file that only this user can read.
fn write(file: &Path, text: &str) -> io::Result<()> {
    files::create_unbuffered(file)?.write_all(text.as_bytes())
}
