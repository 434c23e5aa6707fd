//! The kinds of certificates and keys that are not supported, by name.

use std::sync::Arc;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::rustls::{
    ClientConfig, ClientConnection,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use webpki::EndEntityCert;
use x509_parser::{
    certificate::X509Certificate,
    der_parser::Oid,
    objects::{oid_registry, oid2sn},
    oid_registry::{self as oids},
    parse_x509_certificate,
    public_key::PublicKey,
};

use super::{
    Protocols,
    certificate::Certificate,
    keys::{SUPPORTED_KEYS, signing_key},
    verifier::{ChainRecorder, readable},
};
use crate::types::Endpoint;

/// The signature algorithms that are verified.
const SIGNATURES: [Oid<'static>; 8] = [
    oids::OID_PKCS1_SHA256WITHRSA,
    oids::OID_PKCS1_SHA384WITHRSA,
    oids::OID_PKCS1_SHA512WITHRSA,
    oids::OID_PKCS1_RSASSAPSS,
    oids::OID_SIG_ECDSA_WITH_SHA256,
    oids::OID_SIG_ECDSA_WITH_SHA384,
    oids::OID_SIG_ECDSA_WITH_SHA512,
    oids::OID_SIG_ED25519,
];

/// The curves of ECDSA.
const CURVES: [Oid<'static>; 3] = [
    oids::OID_EC_P256,
    oids::OID_NIST_EC_P384,
    oids::OID_NIST_EC_P521,
];

/// Returns the unsupported property of the other side's certificate, with the remedy. The signature of a trusted
/// certificate does not matter.
pub(super) fn unverifiable(der: &CertificateDer<'_>, is_trusted: bool) -> Option<String> {
    let (Ok((_, certificate)), Ok(copy)) = (parse_x509_certificate(der), readable(der)) else {
        return Some("it is malformed".to_owned());
    };
    let signature = &certificate.signature_algorithm.algorithm;
    if let Some(key) = unverifiable_key(&certificate) {
        Some(format!("its key is {key}; use {SUPPORTED_KEYS}"))
    } else if !is_trusted && !SIGNATURES.contains(signature) {
        Some(format!(
            "it is signed with {}; sign it with SHA-256, SHA-384 or SHA-512",
            name(signature)
        ))
    } else if Certificate::parse(der).is_ok_and(|it| it.has_unknown_critical_extension) {
        Some("it has an unknown critical extension; issue it without that".to_owned())
    } else {
        let error = EndEntityCert::try_from(&copy).err()?;
        Some(format!(
            "it cannot be processed ({error}); issue it without unusual extensions"
        ))
    }
}

fn unverifiable_key(certificate: &X509Certificate<'_>) -> Option<String> {
    let algorithm = &certificate.public_key().algorithm;
    if let Some((bits, _)) = rsa(certificate) {
        (!(2048..=8192).contains(&bits)).then(|| format!("RSA with {bits} bits"))
    } else if algorithm.algorithm == oids::OID_KEY_TYPE_EC_PUBLIC_KEY {
        match algorithm
            .parameters
            .as_ref()
            .and_then(|curve| curve.as_oid().ok())
        {
            Some(curve) if CURVES.contains(&curve) => None,
            Some(curve) => Some(format!("ECDSA on {}", name(&curve))),
            None => Some("ECDSA on a curve without a name".to_owned()),
        }
    } else {
        (algorithm.algorithm != oids::OID_SIG_ED25519).then(|| name(&algorithm.algorithm))
    }
}

/// Returns the kind of a certificate's key if this program cannot sign with it, with the remedy.
pub(super) fn unusable(der: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = parse_x509_certificate(der).ok()?;
    let key = match rsa(&certificate) {
        Some((2048 | 3072 | 4096, 65537..)) => return None,
        Some((bits, exponent)) => format!("RSA with {bits} bits and the exponent {exponent}"),
        None => unverifiable_key(&certificate)?,
    };
    Some(format!(
        "its key is {key}, with which SisyphusDB cannot sign; use {SUPPORTED_KEYS}"
    ))
}

/// Returns the size in bits and the exponent of an RSA key.
fn rsa(certificate: &X509Certificate<'_>) -> Option<(usize, u64)> {
    let PublicKey::RSA(key) = certificate.public_key().parsed().ok()? else {
        return None;
    };
    let first = key.modulus.iter().position(|byte| *byte != 0)?;
    let bits = 8 * (key.modulus.len() - first) - key.modulus[first].leading_zeros() as usize;
    Some((bits, key.try_exponent().ok()?))
}

fn name(oid: &Oid<'_>) -> String {
    let number = oid.to_id_string();
    // The registry lacks these two.
    let name = match number.as_str() {
        "1.2.840.10045.4.1" => "ECDSA and SHA-1",
        "1.3.132.0.33" => "P-224",
        other => oid2sn(oid, oid_registry()).unwrap_or(other),
    };
    name.to_owned()
}

/// A certificate or a private key that was examined.
#[derive(Debug)]
pub struct Examined {
    /// The subject of the certificate, or "private key".
    pub name: String,
    /// The unsupported property with the remedy; `None` if it is supported.
    pub problem: Option<String>,
}

impl Examined {
    fn certificate(der: &CertificateDer<'_>) -> Examined {
        let parsed = parse_x509_certificate(der).ok().map(|(_, parsed)| parsed);
        let is_root = parsed
            .as_ref()
            .is_some_and(|parsed| parsed.subject() == parsed.issuer());
        let name = parsed.map_or("certificate".to_owned(), |parsed| {
            parsed.subject().to_string()
        });
        Examined {
            name: name.escape_debug().to_string(),
            problem: unverifiable(der, is_root),
        }
    }
}

/// Examines the certificates and the private key in a PEM file. Empty if it has neither.
pub fn examine_file(pem: &[u8]) -> Vec<Examined> {
    let certificates = CertificateDer::pem_slice_iter(pem).map_while(Result::ok);
    let mut found: Vec<_> = certificates
        .map(|der| Examined::certificate(&der))
        .collect();
    if String::from_utf8_lossy(pem).contains("PRIVATE KEY-----") {
        found.push(Examined {
            name: "private key".to_owned(),
            problem: signing_key(pem).err(),
        });
    }
    found
}

/// Examines the chain that a server presents, as one that a node is to present. It is not verified. Empty if the server
/// presents none. The caller sets the timeout.
pub async fn examine_server(server: &Endpoint) -> Vec<Examined> {
    let recorder = Arc::new(ChainRecorder::default());
    receive_chain(server, recorder.clone()).await;
    let chain = recorder.0.lock();
    let mut found: Vec<_> = chain.iter().map(Examined::certificate).collect();
    if let Some(leaf) = found.first_mut() {
        leaf.problem = leaf.problem.take().or_else(|| unusable(&chain[0]));
    }
    found
}

/// Performs a handshake until it fails. It ends without an alert, which the server would log as a refusal.
async fn receive_chain(server: &Endpoint, recorder: Arc<ChainRecorder>) -> Option<()> {
    let settings = ClientConfig::builder_with_provider(Protocols::default().provider);
    let settings = settings
        .with_safe_default_protocol_versions()
        .ok()?
        .dangerous();
    let settings = settings
        .with_custom_certificate_verifier(recorder)
        .with_no_client_auth();
    let name = ServerName::try_from(server.host().trim_matches(['[', ']']).to_owned()).ok()?;
    let mut connection = ClientConnection::new(Arc::new(settings), name).ok()?;
    let mut stream = TcpStream::connect(server.authority()).await.ok()?;
    loop {
        let mut buffer = Vec::with_capacity(4 << 10);
        while connection.wants_write() {
            connection.write_tls(&mut buffer).ok()?;
        }
        stream.write_all(&buffer).await.ok()?;
        buffer.clear();
        stream
            .read_buf(&mut buffer)
            .await
            .ok()
            .filter(|count| *count > 0)?;
        let mut received = &buffer[..];
        while !received.is_empty() {
            connection
                .read_tls(&mut received)
                .ok()
                .filter(|count| *count > 0)?;
            connection.process_new_packets().ok()?;
        }
    }
}
