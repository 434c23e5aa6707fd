//! The statements of a certificate. Nothing here verifies a signature.

use std::net::IpAddr;

use tokio_rustls::rustls::pki_types::UnixTime;
use x509_parser::{
    certificate::X509Certificate, error::X509Error, extensions::GeneralName,
    parse_x509_certificate, x509::X509Version,
};

/// The side of a connection on which a certificate is presented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CertificateUse {
    /// The side that accepts the connection.
    Server,
    /// The side that opens it.
    Client,
}

/// A parsed certificate.
#[derive(Clone, Debug)]
pub(super) struct Certificate {
    /// The serial number, big endian and without leading zeros.
    pub serial: Vec<u8>,
    /// The last common name of the subject; empty without one.
    pub common_name: String,
    /// The host names, in lower case. One may begin with `*.`.
    pub dns_names: Vec<String>,
    /// The IP addresses.
    pub addresses: Vec<IpAddr>,
    /// Permits signing other certificates.
    pub is_authority: bool,
    /// The maximum number of intermediate authorities below it.
    pub path_length_max: Option<u32>,
    /// True if an extension is critical, and has a meaning that Go does not know.
    pub has_unknown_critical_extension: bool,
    /// The first and the last second of its validity, since 1970.
    validity_s: (i64, i64),
    is_for_servers: bool,
    is_for_clients: bool,
}

impl Certificate {
    /// Parses a certificate in DER format. Errors: the cause in words.
    pub fn parse(der: &[u8]) -> Result<Certificate, String> {
        let (_, parsed) = parse_x509_certificate(der).map_err(|error| error.to_string())?;
        Certificate::new(&parsed).map_err(|error| error.to_string())
    }

    fn new(parsed: &X509Certificate<'_>) -> Result<Certificate, X509Error> {
        let names = parsed.subject_alternative_name()?;
        let names = names.map_or(&[][..], |names| &names.value.general_names);
        let constraints = parsed.basic_constraints()?.map(|found| found.value);
        // Versions before 3 cannot say it. Only an authority that is trusted itself may be that old.
        let is_authority =
            constraints.map_or(parsed.version() != X509Version::V3, |found| found.ca);
        let may_sign = parsed
            .key_usage()?
            .is_none_or(|usage| usage.value.key_cert_sign());
        let usages = parsed.extended_key_usage()?.map(|found| found.value);
        let usages = usages.filter(|usages| !usages.any);
        let common_name = parsed.subject().iter_common_name().last();
        let common_name = common_name.and_then(|name| name.as_str().ok());
        let validity = parsed.validity();
        Ok(Certificate {
            serial: parsed.serial.to_bytes_be(),
            common_name: common_name.unwrap_or_default().to_owned(),
            dns_names: names.iter().filter_map(dns_name).collect(),
            addresses: names.iter().filter_map(address).collect(),
            is_authority: is_authority && may_sign,
            path_length_max: constraints.and_then(|found| found.path_len_constraint),
            has_unknown_critical_extension: (parsed.extensions().iter())
                .any(|extension| extension.critical && !is_known(extension.oid.as_bytes())),
            validity_s: (
                validity.not_before.timestamp(),
                validity.not_after.timestamp(),
            ),
            is_for_servers: usages.is_none_or(|usages| usages.server_auth),
            is_for_clients: usages.is_none_or(|usages| usages.client_auth),
        })
    }

    /// Returns true if its extended key usage permits `usage`.
    pub fn permits(&self, usage: CertificateUse) -> bool {
        match usage {
            CertificateUse::Server => self.is_for_servers,
            CertificateUse::Client => self.is_for_clients,
        }
    }

    /// Returns true if its validity begins after `now`.
    pub fn is_early(&self, now: UnixTime) -> bool {
        (now.as_secs() as i64) < self.validity_s.0
    }

    /// Returns true if its validity ended before `now`.
    pub fn is_expired(&self, now: UnixTime) -> bool {
        now.as_secs() as i64 > self.validity_s.1
    }

    /// Returns the last second of its validity, since 1970.
    pub fn expires_s(&self) -> u64 {
        self.validity_s.1.try_into().unwrap_or(0)
    }

    /// Returns true if it names any host.
    pub fn has_names(&self) -> bool {
        !(self.dns_names.is_empty() && self.addresses.is_empty())
    }

    /// Returns true if it names a host, which is a name or an address. A wildcard stands for the first label.
    pub fn is_valid_for(&self, host: &str) -> bool {
        if let Ok(address) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
            return self.addresses.contains(&address.to_canonical());
        }
        let host = host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
        let wildcard = host
            .split_once('.')
            .map(|(_, domain)| format!("*.{domain}"));
        let matches = |name: &String| *name == host || Some(name) == wildcard.as_ref();
        self.dns_names.iter().any(matches)
    }

    /// Returns its names for a message, with control characters escaped.
    pub fn describe(&self) -> String {
        let addresses = self.addresses.iter().map(IpAddr::to_string);
        let hosts: Vec<String> = self.dns_names.iter().cloned().chain(addresses).collect();
        format!("common name {:?}, hosts {hosts:?}", self.common_name)
    }
}

/// Returns true for the extensions that may be critical in Go. They are below 2.5.29: key usage, alternative names, basic and
/// name constraints, the places of revocation lists, the extended key usage, and the four about policies.
fn is_known(oid: &[u8]) -> bool {
    matches!(
        oid,
        [85, 29, 15 | 17 | 19 | 30 | 31 | 37 | 32 | 33 | 36 | 54]
    )
}

fn dns_name(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        _ => None,
    }
}

fn address(name: &GeneralName<'_>) -> Option<IpAddr> {
    let GeneralName::IPAddress(bytes) = *name else {
        return None;
    };
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
    Some(address.ok()?.to_canonical())
}
