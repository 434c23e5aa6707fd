//! The trusted certificates, and the verification of a chain up to one of them.
//!
//! webpki builds and verifies the path. Like Go, and unlike webpki, this module also holds the trusted certificate to
//! its dates, usage and constraints, and accepts a certificate that is trusted itself.

use std::{cell::Cell, ptr};

use tokio_rustls::rustls::{
    CertificateError, DistinguishedName,
    pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime},
};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath, anchor_from_trusted_cert};

use super::{
    adapted::{Adapted, ChainPlace, OverOriginals},
    algorithms::ALGORITHMS,
    certificate::{Certificate, CertificateUse},
    explain::refusal,
    support::unverifiable,
};

/// The trusted certificates.
#[derive(Clone, Debug, Default)]
pub(super) struct Authorities {
    trusted: Vec<(CertificateDer<'static>, Certificate)>,
    /// The same certificates in the same order, for webpki.
    anchors: Vec<TrustAnchor<'static>>,
}

impl Authorities {
    /// Trusts a certificate. Errors: it is malformed.
    pub fn add(&mut self, der: CertificateDer<'static>) -> Result<(), String> {
        let certificate = Certificate::parse(&der)?;
        let copy =
            Adapted::new(&der, ChainPlace::Intermediate).map_err(|error| error.to_string())?;
        let anchor = anchor_from_trusted_cert(&copy.der).map_err(|error| error.to_string())?;
        self.anchors.push(anchor.to_owned());
        self.trusted.push((der, certificate));
        Ok(())
    }

    /// Returns true if nothing is trusted.
    pub fn is_empty(&self) -> bool {
        self.trusted.is_empty()
    }

    /// Returns true if exactly this certificate is trusted.
    pub fn contains(&self, der: &CertificateDer<'_>) -> bool {
        self.trusted.iter().any(|(trusted, _)| trusted == der)
    }

    /// Returns the names by which a client chooses among its certificates.
    pub fn subjects(&self) -> Vec<DistinguishedName> {
        let subjects = self.anchors.iter().map(|anchor| &anchor.subject);
        subjects
            .map(|subject| DistinguishedName::in_sequence(subject))
            .collect()
    }

    /// Verifies a presented chain, apart from its host names. Returns the presenter's certificate.
    pub fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: CertificateUse,
        now: UnixTime,
    ) -> Result<Certificate, CertificateError> {
        let certificate = Certificate::parse(leaf).map_err(|_| CertificateError::BadEncoding)?;
        check_leaf(&certificate, usage, now)?;
        let is_trusted = self.contains(leaf);
        if let Some(kind) = unverifiable(leaf, is_trusted) {
            return Err(refusal(format!("is not supported: {kind}")));
        }
        if !is_trusted {
            let verified = self.verify_path(leaf, intermediates, usage, now);
            verified.map_err(|error| {
                self.unsupported_issuer(leaf, intermediates)
                    .unwrap_or(error)
            })?;
        }
        Ok(certificate)
    }

    fn verify_path(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: CertificateUse,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let mut chain =
            vec![Adapted::new(leaf, ChainPlace::Leaf).map_err(|_| CertificateError::BadEncoding)?];
        let copies = intermediates
            .iter()
            .map(|der| Adapted::new(der, ChainPlace::Intermediate));
        chain.extend(copies.flatten());
        let chain = &chain[..];
        let copies: Vec<_> = chain[1..].iter().map(|copy| copy.der[..].into()).collect();
        let algorithms = ALGORITHMS
            .all
            .iter()
            .map(|&algorithm| OverOriginals { algorithm, chain });
        let algorithms: Vec<_> = algorithms.collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            algorithms.iter().map(|one| one as _).collect();
        let key_usage = match usage {
            CertificateUse::Server => KeyUsage::server_auth(),
            CertificateUse::Client => KeyUsage::client_auth(),
        };
        // webpki's errors cannot carry the reason.
        let reason = Cell::new(None);
        let check = |path: &VerifiedPath<'_>| {
            self.check_issuers(path, usage, now).map_err(|problem| {
                reason.set(Some(problem));
                webpki::Error::UnknownIssuer
            })
        };
        let leaf = EndEntityCert::try_from(&chain[0].der).map_err(convert)?;
        let path = leaf.verify_for_usage(
            &algorithms,
            &self.anchors,
            &copies,
            now,
            key_usage,
            None,
            Some(&check),
        );
        path.map(drop)
            .map_err(|error| reason.get().map_or_else(|| convert(error), refusal))
    }

    /// Checks the authorities of a path whose signatures are valid.
    fn check_issuers(
        &self,
        path: &VerifiedPath<'_>,
        usage: CertificateUse,
        now: UnixTime,
    ) -> Result<(), &'static str> {
        // By identity, because a renewed authority has the same name and key as the expired one.
        let at = self
            .anchors
            .iter()
            .position(|anchor| ptr::eq(anchor, path.anchor()));
        let (_, root) = &self.trusted[at.ok_or("has no trusted CA")?];
        let may_sign = |der: &[u8]| Certificate::parse(der).is_ok_and(|issuer| issuer.is_authority);
        let intermediates = || path.intermediate_certificates();
        if !root.is_authority || !intermediates().all(|issuer| may_sign(&issuer.der())) {
            Err("was issued by a certificate that is not a CA: that needs CA:TRUE and keyCertSign")
        } else if root.is_early(now) || root.is_expired(now) {
            Err("was issued by a CA that has expired or is not valid yet: renew the CA certificate")
        } else if root.has_unknown_critical_extension {
            Err(
                "was issued by a CA with an unknown critical extension: issue the CA certificate without it",
            )
        } else if !root.permits(usage) {
            Err("was issued by a CA whose extended key usage excludes this use")
        } else if root
            .path_length_max
            .is_some_and(|max| intermediates().count() > max as usize)
        {
            Err("has more intermediate CAs than the trusted one permits")
        } else {
            Ok(())
        }
    }

    /// Returns the error about an issuer in a refused chain whose signatures cannot be verified, if there is one.
    fn unsupported_issuer(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Option<CertificateError> {
        let issuer = |der| {
            Some(
                x509_parser::parse_x509_certificate(der)
                    .ok()?
                    .1
                    .issuer()
                    .as_raw()
                    .to_vec(),
            )
        };
        let presented = std::iter::once(&leaf[..]).chain(intermediates.iter().map(|der| &der[..]));
        let issuers: Vec<Vec<u8>> = presented.filter_map(issuer).collect();
        let roots = self.subjects().into_iter().zip(&self.trusted);
        let roots =
            roots.filter(|(subject, _)| issuers.iter().any(|name| name == subject.as_ref()));
        let mut kinds = roots.map(|(_, (der, _))| unverifiable(der, true)).chain(
            intermediates
                .iter()
                .map(|der| unverifiable(der, self.contains(der))),
        );
        let kind = kinds.find_map(|kind| kind)?;
        Some(refusal(format!(
            "has a CA certificate that is not supported: {kind}"
        )))
    }
}

fn check_leaf(
    leaf: &Certificate,
    usage: CertificateUse,
    now: UnixTime,
) -> Result<(), CertificateError> {
    if leaf.is_expired(now) {
        Err(CertificateError::Expired)
    } else if leaf.is_early(now) {
        Err(CertificateError::NotValidYet)
    } else if !leaf.permits(usage) {
        Err(CertificateError::InvalidPurpose)
    } else {
        Ok(())
    }
}

/// Converts an error about a path. The leaf's own dates and usage were checked before.
fn convert(error: webpki::Error) -> CertificateError {
    use webpki::Error;
    match error {
        Error::UnknownIssuer => CertificateError::UnknownIssuer,
        Error::InvalidSignatureForPublicKey
        | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            CertificateError::BadSignature
        }
        Error::CertExpired { .. } | Error::CertNotValidYet { .. } | Error::InvalidCertValidity => {
            refusal("has an intermediate CA that has expired or is not valid yet: renew it")
        }
        Error::EndEntityUsedAsCa => refusal("was issued by a certificate that is not a CA"),
        Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        other => refusal(format!("is invalid: {other}")),
    }
}
