//! The causes of failed connections, in words that lead to the remedy.

use std::{error::Error, fmt, sync::Arc};

use tokio_rustls::rustls::{self, AlertDescription, CertificateError, OtherError};

/// The name by which the operator of a node knows its CA certificates.
pub(super) const CA_SETTING: &str = "trusted_ca_file";

/// The reason for refusing a certificate, as the rest of a sentence that begins with it.
#[derive(Debug)]
struct RefusedCertificate(String);

impl fmt::Display for RefusedCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for RefusedCertificate {}

/// Returns the error about a certificate that, for example, "names no host".
pub(super) fn refusal(reason: impl Into<String>) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(RefusedCertificate(reason.into()))))
}

/// Returns the cause of a failed connection: for TLS the problem with a certificate and its remedy, otherwise the
/// innermost error.
pub fn explain(error: &(dyn Error + 'static)) -> String {
    explain_with(error, CA_SETTING)
}

/// Does the same for a side whose user knows its CA certificates as `ca_name`.
pub fn explain_with(error: &(dyn Error + 'static), ca_name: &str) -> String {
    let mut innermost = error;
    let mut current = Some(error);
    while let Some(error) = current {
        if let Some(cause) = tls_error(error) {
            return explain_tls(cause, ca_name);
        }
        innermost = error;
        current = error.source();
    }
    innermost.to_string()
}

/// Returns the error of rustls, which `io::Error` wraps without naming it as its source.
fn tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    if let Some(cause) = error.downcast_ref() {
        return Some(cause);
    }
    let wrapped = error.downcast_ref::<std::io::Error>()?.get_ref()?;
    let wrapped: &(dyn Error + 'static) = wrapped;
    tls_error(wrapped)
}

fn explain_tls(error: &rustls::Error, ca_name: &str) -> String {
    match error {
        rustls::Error::InvalidCertificate(cause) => explain_certificate(cause, ca_name),
        rustls::Error::NoCertificatesPresented => {
            "the other side presented no certificate: set its cert_file".to_owned()
        }
        rustls::Error::InvalidMessage(_) => {
            "the other side does not use TLS: set its cert_file, or connect without TLS".to_owned()
        }
        rustls::Error::AlertReceived(alert) => {
            let reason = match alert {
                AlertDescription::CertificateExpired => "it has expired",
                // A bad signature means another authority of the same name.
                AlertDescription::UnknownCA | AlertDescription::DecryptError => {
                    "its CA certificate is not in the other side's trusted_ca_file"
                }
                AlertDescription::CertificateRequired => "there is none, and it is required",
                AlertDescription::CertificateRevoked => "it is revoked",
                // With the words that operators of etcd search a log for.
                AlertDescription::CertificateUnknown => {
                    "its log has the reason (remote error: tls: bad certificate)"
                }
                _ => return format!("the other side ended the TLS handshake: {alert:?}"),
            };
            format!("the other side rejected the certificate of this one: {reason}")
        }
        rustls::Error::PeerIncompatible(cause) => {
            format!(
                "the two sides have no version of TLS, cipher suite or signature scheme in common: {cause:?}"
            )
        }
        other => format!("TLS: {other}"),
    }
}

fn explain_certificate(error: &CertificateError, ca_name: &str) -> String {
    match error {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "the other side's certificate has expired: renew it".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "the other side's certificate is not valid yet: compare the clocks".to_owned()
        }
        // A bad signature means another authority of the same name.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            format!("the other side's certificate was issued by a CA that is not in {ca_name}")
        }
        CertificateError::NotValidForNameContext {
            expected,
            presented,
        } => {
            // The verifier of rustls puts a name in quotes, with its type around it.
            let names = presented.iter().map(|name| name.split('"').nth(1).unwrap_or(name));
            let names = names.collect::<Vec<_>>().join(", ");
            let names = if names.is_empty() { "no host" } else { &names };
            let expected = expected.to_str();
            format!(
                "the other side's certificate is not for {expected:?} but for {names}: issue one with the \
                 name that is dialled"
            )
        }
        CertificateError::NotValidForName => {
            "the other side's certificate is for another name: issue one with the name that is dialled"
                .to_owned()
        }
        CertificateError::Revoked => "the other side's certificate is revoked".to_owned(),
        CertificateError::InvalidPurpose => {
            "the other side's certificate is not for this use: a server needs the extended key usage serverAuth, a \
             client clientAuth, and a member both"
                .to_owned()
        }
        CertificateError::Other(OtherError(reason)) if reason.is::<RefusedCertificate>() => {
            format!("the other side's certificate {reason}")
        }
        other => format!("the other side's certificate is invalid: {other}"),
    }
}
