//! Users in client certificates.

use x509_parser::parse_x509_certificate;

use super::CommonName;

/// Returns the common name of the subject of a certificate (DER), which must be verified. `None` if it has none. Of several
/// the last one counts, as in etcd.
pub fn common_name(certificate: &[u8]) -> Option<CommonName> {
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    let name = certificate.subject().iter_common_name().last()?.as_str();
    let name = name.ok().filter(|name| !name.is_empty())?;
    Some(CommonName(name.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_user_is_the_common_name_of_the_subject() {
        let mut params = rcgen::CertificateParams::default();
        let name_of = |params: &rcgen::CertificateParams| {
            let key = rcgen::KeyPair::generate().unwrap();
            let certificate = params.self_signed(&key).unwrap();
            common_name(certificate.der()).map(|name| name.0.to_string())
        };
        params.distinguished_name = rcgen::DistinguishedName::new();
        assert_eq!(name_of(&params), None);
        let name = &mut params.distinguished_name;
        name.push(rcgen::DnType::CommonName, "alice");
        assert_eq!(name_of(&params).as_deref(), Some("alice"));
        let second = rcgen::DnType::CustomDnType(vec![2, 5, 4, 3]);
        params.distinguished_name.push(second, "joe");
        assert_eq!(name_of(&params).as_deref(), Some("joe"));
        assert!(common_name(b"no certificate").is_none());
    }
}
