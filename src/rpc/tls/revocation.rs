//! Revocation lists.

use std::collections::BTreeSet;

use tokio_rustls::rustls::pki_types::{CertificateRevocationListDer, pem::PemObject};
use x509_parser::parse_x509_crl;

use super::certificate::Certificate;

/// The serial numbers of revoked certificates.
///
/// As in etcd, the file is trusted like the configuration: its signature, issuer and dates are not checked. So a list
/// that is overdue still revokes, and locks nobody else out.
#[derive(Debug, Default)]
pub(super) struct Revoked(BTreeSet<Vec<u8>>);

impl Revoked {
    /// Parses one or more lists in PEM or DER format. Errors: the cause in words.
    pub fn parse(file: &[u8]) -> Result<Revoked, String> {
        let lists = CertificateRevocationListDer::pem_slice_iter(file);
        let lists: Vec<_> = lists
            .collect::<Result<_, _>>()
            .map_err(|error| error.to_string())?;
        let der = match lists.is_empty() {
            true => file.to_vec(),
            false => lists.iter().flat_map(|list| list.iter().copied()).collect(),
        };
        let (mut serials, mut rest) = (BTreeSet::new(), &der[..]);
        loop {
            let (after, list) = parse_x509_crl(rest)
                .map_err(|_| "it is no revocation list in PEM or DER format")?;
            let revoked = list.iter_revoked_certificates();
            serials.extend(revoked.map(|entry| entry.serial().to_bytes_be()));
            if after.trim_ascii().is_empty() {
                return Ok(Revoked(serials));
            }
            rest = after;
        }
    }

    /// Returns true if a certificate is revoked.
    pub fn contains(&self, certificate: &Certificate) -> bool {
        self.0.contains(&certificate.serial)
    }
}
