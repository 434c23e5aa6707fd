//! The time at which the certificates in a file stop working.

use tokio_rustls::rustls::pki_types::{CertificateDer, pem::PemObject};

use super::certificate::Certificate;

/// Returns the last second, since 1970, in which the certificates in a PEM file work; `None` if it has none.
///
/// A chain needs all of its certificates. A file with only authorities needs one: it may keep an old one beside its successor.
pub fn expiry_of_file(pem: &[u8]) -> Option<u64> {
    let all = CertificateDer::pem_slice_iter(pem).map_while(Result::ok);
    let all = Vec::from_iter(all.filter_map(|der| Certificate::parse(&der).ok()));
    let ends = all.iter().map(Certificate::expires_s);
    match all.iter().all(|it| it.is_authority) {
        true => ends.max(),
        false => ends.min(),
    }
}
