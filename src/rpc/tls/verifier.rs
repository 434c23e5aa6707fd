//! The decision about the certificate of the other side, during a handshake.

use std::sync::Arc;

use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};

use super::{
    adapted::{Adapted, ChainPlace},
    algorithms::ALGORITHMS,
    authorities::Authorities,
    certificate::{Certificate, CertificateUse},
    members::MemberProfile,
    policy::AllowedNames,
    revocation::Revoked,
};

/// The verifier for one direction of a port.
#[derive(Debug, Default)]
pub(super) struct Verifier {
    /// The trusted certificates.
    pub authorities: Authorities,
    /// Their names, which a server sends.
    pub subjects: Vec<DistinguishedName>,
    /// The revoked certificates.
    pub revoked: Arc<Revoked>,
    /// The names of which a certificate must have one.
    pub allowed: AllowedNames,
    /// The properties that tell a member from a client, on the port for peers.
    pub member: Option<MemberProfile>,
    /// Accepts the certificate of any server.
    pub accepts_any_server: bool,
}

impl Verifier {
    /// Returns true if a client with this chain is accepted now. Without authorities all are.
    pub fn accepts_client(&self, chain: &[CertificateDer<'_>]) -> bool {
        let is_valid = |(leaf, issuers)| {
            self.verify_client_cert(leaf, issuers, UnixTime::now())
                .is_ok()
        };
        self.authorities.is_empty() || chain.split_first().is_some_and(is_valid)
    }

    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: CertificateUse,
        now: UnixTime,
    ) -> Result<Certificate, CertificateError> {
        let certificate = self.authorities.verify(leaf, intermediates, usage, now)?;
        let issuers = intermediates.iter().flat_map(|der| Certificate::parse(der));
        if issuers
            .chain([certificate.clone()])
            .any(|one| self.revoked.contains(&one))
        {
            return Err(CertificateError::Revoked);
        }
        self.allowed.check(&certificate)?;
        if let Some(member) = &self.member {
            member.check(&certificate)?;
        }
        Ok(certificate)
    }
}

/// Returns a certificate in the form from which rustls reads the public key.
pub(super) fn readable(leaf: &CertificateDer<'_>) -> Result<CertificateDer<'static>, Error> {
    let copy = Adapted::new(leaf, ChainPlace::Leaf).map_err(|_| CertificateError::BadEncoding)?;
    Ok(copy.der)
}

/// The methods that both traits of rustls have.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            leaf: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, &readable(leaf)?, signature, &ALGORITHMS)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            leaf: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, &readable(leaf)?, signature, &ALGORITHMS)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            ALGORITHMS.supported_schemes()
        }
    };
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(leaf, intermediates, CertificateUse::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    handshake_signatures!();
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.accepts_any_server {
            return Ok(ServerCertVerified::assertion());
        }
        let certificate = self.verify(leaf, intermediates, CertificateUse::Server, now)?;
        if certificate.is_valid_for(&name.to_str()) {
            return Ok(ServerCertVerified::assertion());
        }
        let addresses = certificate.addresses.iter().map(ToString::to_string);
        let names = certificate
            .dns_names
            .iter()
            .map(|name| name.escape_debug().to_string());
        Err(Error::from(CertificateError::NotValidForNameContext {
            expected: name.to_owned(),
            presented: names.chain(addresses).collect(),
        }))
    }

    handshake_signatures!();
}

/// A verifier that keeps the chain of a server, and refuses it.
#[derive(Debug, Default)]
pub(super) struct ChainRecorder(pub parking_lot::Mutex<Vec<CertificateDer<'static>>>);

impl ServerCertVerifier for ChainRecorder {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let mut chain = self.0.lock();
        chain.push(leaf.clone().into_owned());
        chain.extend(intermediates.iter().map(|der| der.clone().into_owned()));
        Err(CertificateError::ApplicationVerificationFailure.into())
    }

    handshake_signatures!();
}
