//! Reading certificates and keys, and the settings of rustls that follow from them.

use std::{
    fmt::{self, Display},
    path::{Path, PathBuf},
    sync::Arc,
};

use tokio_rustls::rustls::{
    self, ClientConfig, ServerConfig,
    pki_types::{CertificateDer, pem::PemObject},
    server::NoServerSessionStorage,
    sign::{CertifiedKey, SingleCertAndKey},
};

use super::{
    PortPolicy, Protocols,
    authorities::Authorities,
    certificate::Certificate,
    expiry_of_file,
    keys::signing_key,
    members::MemberProfile,
    revocation::Revoked,
    support::unusable,
    verifier::{Verifier, readable},
};
use crate::{
    config::{ConfigError, TlsFiles},
    env::read_file,
};

/// The contents of the files of a port, to recognise changes.
#[derive(Default, PartialEq, Eq)]
pub(super) struct FileContents {
    cert: Vec<u8>,
    key: Vec<u8>,
    authorities: Vec<u8>,
    /// Trusted by outgoing connections only.
    more_authorities: Vec<u8>,
    /// Trusted by the port for clients, if this is the one for peers.
    clients_authorities: Vec<u8>,
    crl: Vec<u8>,
    outgoing_cert: Vec<u8>,
    outgoing_key: Vec<u8>,
}

/// Does not show the key.
impl fmt::Debug for FileContents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileContents").finish_non_exhaustive()
    }
}

/// The settings for both directions.
#[derive(Debug)]
pub(super) struct RustlsSettings {
    /// For accepted connections; `None` without a certificate.
    pub server: Option<Arc<ServerConfig>>,
    /// For opened connections.
    pub client: Arc<ClientConfig>,
    /// True if an accepted connection may show the certificate of the opened ones, or needs none.
    pub accepts_itself: bool,
    /// The files with certificates, each with its [end](expiry_of_file).
    pub expiries: Vec<(PathBuf, u64)>,
}

/// A file that cannot be used.
#[derive(Debug)]
pub(super) struct FileProblem {
    field: &'static str,
    file: Option<PathBuf>,
    problem: String,
}

impl FileProblem {
    fn new(field: &'static str, file: &Option<PathBuf>, problem: impl Display) -> Self {
        FileProblem {
            field,
            file: file.clone(),
            problem: problem.to_string(),
        }
    }

    /// Converts the problem to an error about the field, which is below `path` unless it has a section of its own.
    pub fn into_config_error(self, path: &str) -> ConfigError {
        let file = self.file.unwrap_or_default();
        let field = match self.field.contains('.') {
            true => self.field.to_owned(),
            false => format!("{path}.{}", self.field),
        };
        ConfigError::new(
            &field,
            file.display(),
            &format!("cannot be used: {}", self.problem),
            "use a PEM file that this user can read; `sicli cert` creates files",
        )
    }
}

impl Display for FileProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = self.file.as_deref().unwrap_or(Path::new("(unset)"));
        write!(f, "{} {}: {}", self.field, file.display(), self.problem)
    }
}

impl FileContents {
    /// Reads all files. Errors: the first one that cannot be read.
    pub async fn read(
        files: &TlsFiles,
        more_authorities: &[PathBuf],
        policy: &PortPolicy,
    ) -> Result<FileContents, FileProblem> {
        let [crl, outgoing_cert, outgoing_key] = policy.fields();
        let clients_ca_file = policy
            .peers
            .as_ref()
            .and_then(|peers| peers.clients_ca_file.clone());
        let mut contents = FileContents {
            cert: read("cert_file", &files.cert_file).await?,
            key: read("key_file", &files.key_file).await?,
            authorities: read("trusted_ca_file", &files.trusted_ca_file).await?,
            more_authorities: Vec::new(),
            clients_authorities: read("tls.client.trusted_ca_file", &clients_ca_file).await?,
            crl: read(crl, &policy.crl_file).await?,
            outgoing_cert: read(outgoing_cert, &policy.outgoing_cert_file).await?,
            outgoing_key: read(outgoing_key, &policy.outgoing_key_file).await?,
        };
        for file in more_authorities {
            let more = read("trusted_ca_file", &Some(file.clone())).await?;
            contents.more_authorities.extend(more);
            contents.more_authorities.push(b'\n');
        }
        Ok(contents)
    }
}

async fn read(field: &'static str, file: &Option<PathBuf>) -> Result<Vec<u8>, FileProblem> {
    match file {
        Some(path) => read_file(path)
            .await
            .map(|bytes| sisyphus_input::to_utf8(&bytes).into_owned())
            .map_err(|error| FileProblem::new(field, file, error)),
        None => Ok(Vec::new()),
    }
}

/// A file with its field and its contents.
struct LoadedFile<'a>(&'static str, &'a Option<PathBuf>, &'a [u8]);

impl LoadedFile<'_> {
    fn problem(&self, problem: impl Display) -> FileProblem {
        FileProblem::new(self.0, self.1, problem)
    }

    /// Returns the certificates; none if the field is unset.
    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, FileProblem> {
        match parse(self.2).map_err(|error| self.problem(error))? {
            none if none.is_empty() && self.1.is_some() => {
                Err(self.problem("it contains no certificate"))
            }
            certificates => Ok(certificates),
        }
    }
}

impl RustlsSettings {
    /// Creates the settings from the contents of `files`, and of those that `policy` names.
    pub fn new(
        files: &TlsFiles,
        policy: &PortPolicy,
        contents: &FileContents,
    ) -> Result<RustlsSettings, FileProblem> {
        let [_, cert_field, key_field] = policy.fields();
        let cert = LoadedFile("cert_file", &files.cert_file, &contents.cert);
        let own = identity(
            &cert,
            &LoadedFile("key_file", &files.key_file, &contents.key),
        )?;
        let outgoing = identity(
            &LoadedFile(
                cert_field,
                &policy.outgoing_cert_file,
                &contents.outgoing_cert,
            ),
            &LoadedFile(key_field, &policy.outgoing_key_file, &contents.outgoing_key),
        )?;
        let of_clients = clients_verifier(files, policy, contents, outgoing.as_deref())?;
        let of_servers = servers_verifier(&of_clients, policy, contents);
        let protocols = &policy.protocols;
        let outgoing = outgoing.or(own.clone());
        let accepts_itself =
            (outgoing.as_ref()).is_some_and(|it| of_clients.accepts_client(&it.cert));
        let server = own.map(|own| server(protocols, of_clients, own));
        let client = client(protocols, of_servers, outgoing);
        let expiries = [
            (&files.cert_file, &contents.cert),
            (&policy.outgoing_cert_file, &contents.outgoing_cert),
            (&files.trusted_ca_file, &contents.authorities),
        ];
        let expiries = expiries.map(|(file, pem)| file.clone().zip(expiry_of_file(pem)));
        Ok(RustlsSettings {
            accepts_itself,
            expiries: expiries.into_iter().flatten().collect(),
            server: server.transpose().map_err(|error| cert.problem(error))?,
            client: client.map_err(|error| cert.problem(error))?,
        })
    }
}

fn parse(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let parsed = CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>();
    parsed.map_err(|error| error.to_string())
}

/// Returns a chain with its private key; `None` if no certificate is configured.
fn identity(
    cert: &LoadedFile<'_>,
    key: &LoadedFile<'_>,
) -> Result<Option<Arc<CertifiedKey>>, FileProblem> {
    let chain = cert.certificates()?;
    let Some(leaf) = chain.first() else {
        return Ok(None);
    };
    let signer = signing_key(key.2).map_err(|problem| match unusable(leaf) {
        Some(kind) => cert.problem(kind),
        None => key.problem(problem),
    })?;
    let copy = readable(leaf).map_err(|error| cert.problem(error))?;
    let matched = CertifiedKey::new(vec![copy], signer.clone()).keys_match();
    matched.map_err(|error| {
        cert.problem(format_args!("it does not match the private key ({error})"))
    })?;
    Ok(Some(Arc::new(CertifiedKey::new(chain, signer))))
}

/// Returns the verifier for accepted connections.
fn clients_verifier(
    files: &TlsFiles,
    policy: &PortPolicy,
    contents: &FileContents,
    outgoing: Option<&CertifiedKey>,
) -> Result<Verifier, FileProblem> {
    if policy.is_unverified {
        return Ok(Verifier::default());
    }
    let trusted = LoadedFile(
        "trusted_ca_file",
        &files.trusted_ca_file,
        &contents.authorities,
    );
    let mut authorities = Authorities::default();
    for certificate in trusted.certificates()? {
        authorities
            .add(certificate)
            .map_err(|error| trusted.problem(error))?;
    }
    let revoked = match &policy.crl_file {
        Some(_) => Revoked::parse(&contents.crl),
        None => Ok(Revoked::default()),
    };
    let revoked =
        revoked.map_err(|error| FileProblem::new(policy.fields()[0], &policy.crl_file, error))?;
    let of_clients = parse(&contents.clients_authorities).unwrap_or_default();
    let member = policy.recognises_members().then(|| MemberProfile {
        outgoing: outgoing.and_then(|own| Certificate::parse(&own.cert[0]).ok()),
        shares_authority: of_clients.iter().any(|der| authorities.contains(der)),
    });
    Ok(Verifier {
        subjects: authorities.subjects(),
        authorities,
        revoked: Arc::new(revoked),
        allowed: policy.allowed.clone(),
        member,
        accepts_any_server: false,
    })
}

/// Returns the verifier for opened connections.
fn servers_verifier(
    of_clients: &Verifier,
    policy: &PortPolicy,
    contents: &FileContents,
) -> Verifier {
    let mut verifier = Verifier {
        authorities: of_clients.authorities.clone(),
        accepts_any_server: policy.is_unverified,
        ..Verifier::default()
    };
    let more = parse(&contents.more_authorities).unwrap_or_default();
    let more = match more.is_empty() && verifier.authorities.is_empty() {
        // Without an authority, the certificate itself may be one.
        true => parse(&contents.cert).unwrap_or_default(),
        false => more,
    };
    for certificate in more {
        // The port that a malformed one belongs to reports it.
        let _ = verifier.authorities.add(certificate);
    }
    // A member sends its log over the connections that it opens.
    if policy.peers.is_some() {
        verifier.revoked = of_clients.revoked.clone();
        verifier.allowed = of_clients.allowed.clone();
    }
    verifier
}

/// With trusted authorities, clients must present a certificate.
fn server(
    protocols: &Protocols,
    verifier: Verifier,
    own: Arc<CertifiedKey>,
) -> Result<Arc<ServerConfig>, rustls::Error> {
    let builder = ServerConfig::builder_with_provider(protocols.provider.clone())
        .with_protocol_versions(&protocols.versions)?;
    let verifies = !verifier.authorities.is_empty();
    let builder = match verifies {
        true => builder.with_client_cert_verifier(Arc::new(verifier)),
        false => builder.with_no_client_auth(),
    };
    let mut settings = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    settings.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    if verifies {
        // A resumed session is not verified, and would outlive its certificate.
        settings.session_storage = Arc::new(NoServerSessionStorage {});
        settings.send_tls13_tickets = 0;
    }
    Ok(Arc::new(settings))
}

fn client(
    protocols: &Protocols,
    verifier: Verifier,
    own: Option<Arc<CertifiedKey>>,
) -> Result<Arc<ClientConfig>, rustls::Error> {
    let builder = ClientConfig::builder_with_provider(protocols.provider.clone())
        .with_protocol_versions(&protocols.versions)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut settings = match own {
        Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
        None => builder.with_no_client_auth(),
    };
    settings.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(settings))
}
