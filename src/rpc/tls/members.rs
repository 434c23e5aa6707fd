//! The difference between the certificates of members and those of clients, which one authority may have signed.
//!
//! Members dial each other, so a member's certificate is valid for a server at a member's host. A member that has
//! moved, or that this node does not know yet, passes etcd's check instead: the certificate names the address from
//! which it connects. Allowed names replace all this.

use std::{io, net::IpAddr};

use tokio::net::lookup_host;
use tokio_rustls::rustls::CertificateError;

use super::{
    certificate::{Certificate, CertificateUse},
    explain::refusal,
};

/// Maximum number of a certificate's names that are resolved.
const LOOKUPS_MAX: usize = 16;

const REMEDY: &str = "give the member a certificate of its own, or name the members' certificates with \
                      --peer-cert-allowed-cn or --peer-cert-allowed-hostname";

/// The properties that the certificate of a connecting member has.
#[derive(Debug)]
pub(super) struct MemberProfile {
    /// This node's separate certificate for outgoing connections. Others may lack what it lacks.
    pub outgoing: Option<Certificate>,
    /// An authority of the peers is also trusted for clients.
    pub shares_authority: bool,
}

impl MemberProfile {
    /// Errors: the certificate is that of a client.
    pub fn check(&self, certificate: &Certificate) -> Result<(), CertificateError> {
        let own = self.outgoing.as_ref();
        let is_like_own = own.is_some_and(|own| {
            !own.has_names()
                && (!self.shares_authority || own.common_name == certificate.common_name)
        });
        let lack = if !certificate.permits(CertificateUse::Server)
            && own.is_none_or(|own| own.permits(CertificateUse::Server))
        {
            "is not valid for a server"
        } else if !certificate.has_names() && !is_like_own {
            "names no host"
        } else {
            return Ok(());
        };
        let names = certificate.describe();
        Err(refusal(format!(
            "is a client's, not a member's: it {lack} ({names}); {REMEDY}"
        )))
    }
}

/// Errors: a certificate with names has neither one of the members' `hosts` nor the address of the connection.
pub(super) async fn check_names(
    certificate: &Certificate,
    hosts: &[String],
    remote: IpAddr,
) -> io::Result<()> {
    let remote = remote.to_canonical();
    if !certificate.has_names()
        || hosts.iter().any(|host| certificate.is_valid_for(host))
        || certificate.addresses.contains(&remote)
    {
        return Ok(());
    }
    let names = certificate
        .dns_names
        .iter()
        .filter(|name| !name.contains('*'));
    for name in names.take(LOOKUPS_MAX) {
        let found = lookup_host((name.as_str(), 0)).await;
        if found.is_ok_and(|mut found| found.any(|address| address.ip().to_canonical() == remote)) {
            return Ok(());
        }
    }
    Err(unknown_host(certificate))
}

/// Returns the error about a certificate that failed [`check_names`].
pub(super) fn unknown_host(certificate: &Certificate) -> io::Error {
    let names = certificate.describe();
    let reason = format!(
        "the other side's certificate is neither for the host of a member nor for the address that it connects from \
         ({names}); {REMEDY}"
    );
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
