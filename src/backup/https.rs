//! Requests to an object store, through the client of `object_store`, which knows proxies and timeouts.
//!
//! That client repeats every kind of failure equally long. A store that is overloaded or restarts deserves minutes. One that
//! has never responded has a wrong address, and the operator should learn that at once. [`HttpsClient`] tells them apart.

use std::{
    error::Error,
    io,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use async_trait::async_trait;
use hyper::StatusCode;
use object_store::{
    Certificate, ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
        HttpService, ReqwestConnector,
    },
};
use tokio_rustls::rustls::{
    RootCertStore,
    crypto::ring,
    pki_types::{CertificateDer, pem::PemObject},
};

use super::bucket::Variables;
use crate::{env::task::sleep, tls::explain_with};

/// The variable with the path of a PEM file of all authorities, as for Amazon's own programs.
const AUTHORITIES: &str = "AWS_CA_BUNDLE";

/// The number of attempts at a server that has never responded, and the pause between them.
const FIRST_ATTEMPTS: u32 = 3;
const FIRST_PAUSE: Duration = Duration::from_millis(300);

/// The time to connect to the service with the credentials of a role, which exists in a cloud alone, and for its response.
const ROLE_CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const ROLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Creates clients for an object store.
#[derive(Debug)]
pub(super) struct HttpsConnector;

#[derive(Debug)]
struct HttpsClient {
    usual: HttpClient,
    /// The client for the credentials of a role. A proxy must not see them, and would ask for those of its own machine.
    direct: HttpClient,
    has_responded: AtomicBool,
}

impl HttpConnector for HttpsConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        #[expect(deprecated, reason = "as for all connections (`rpc/tls/files`)")]
        let provider = ring::default_provider();
        // An error means that the process has one already.
        let _ = provider.install_default();
        let direct = reqwest::Client::builder()
            .no_proxy()
            .tls_certs_only([])
            .connect_timeout(ROLE_CONNECT_TIMEOUT)
            .timeout(ROLE_TIMEOUT);
        let direct = direct.build().map_err(|error| {
            let (store, source) = ("HTTP", error.into());
            object_store::Error::Generic { store, source }
        })?;
        Ok(HttpClient::new(HttpsClient {
            usual: ReqwestConnector::default().connect(options)?,
            direct: HttpClient::new(direct),
            has_responded: AtomicBool::new(false),
        }))
    }
}

/// Adds the authorities to the options: those of `AWS_CA_BUNDLE` alone, or else the public ones besides those of the system
/// and of `SSL_CERT_FILE`. The public ones are part of the program, because the image has no files.
pub(super) fn trusting(
    options: ClientOptions,
    variables: &Variables,
) -> Result<ClientOptions, String> {
    let bundle = variables.get(AUTHORITIES)?;
    let authorities = match bundle {
        Some(file) => authorities_in(file).map_err(|error| {
            format!("{AUTHORITIES}={file}: {error}; name a PEM file with CA certificates")
        })?,
        None => {
            // It is set for all programs of a machine, which ignore a missing file as well.
            let file = variables.get("SSL_CERT_FILE").unwrap_or_default();
            let further = file.and_then(|file| authorities_in(file).ok());
            let public = webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter().cloned();
            public.chain(further.unwrap_or_default()).collect()
        }
    };
    let options = options.with_no_system_certificates(bundle.is_some());
    let certificates = authorities
        .iter()
        .flat_map(|der| Certificate::from_der(der));
    Ok(certificates.fold(options, ClientOptions::with_root_certificate))
}

#[expect(clippy::disallowed_methods, reason = "a file of the user, read once")]
fn authorities_in(file: &str) -> Result<Vec<CertificateDer<'static>>, Box<dyn Error>> {
    let pem = std::fs::read(file)?;
    let pem = sisyphus_input::to_utf8(&pem);
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    let mut certificates = certificates?;
    // Bundles of operating systems contain old ones that cannot be used.
    certificates.retain(|der| RootCertStore::empty().add(der.clone()).is_ok());
    match certificates.is_empty() {
        true => Err("it contains no certificate".into()),
        false => Ok(certificates),
    }
}

/// Returns true for the hosts at which machines and pods of a cloud receive the credentials of their role.
fn is_role_service(host: &str) -> bool {
    let is_link_local = |address: std::net::Ipv4Addr| address.is_link_local();
    host.parse().is_ok_and(is_link_local) || host.starts_with("[fd00:ec2:")
}

/// Returns an error that `object_store` does not repeat.
fn last_error(cause: String) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, io::Error::other(cause))
}

/// Returns the innermost cause of an error, which its own text omits.
fn cause(error: &HttpError) -> String {
    match error.kind() {
        HttpErrorKind::Timeout => {
            "timed out; check the address, or raise AWS_TIMEOUT or AWS_CONNECT_TIMEOUT".to_owned()
        }
        _ => explain_with(error, AUTHORITIES),
    }
}

#[async_trait]
impl HttpService for HttpsClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let client = match request.uri().host().is_some_and(is_role_service) {
            true => &self.direct,
            false => &self.usual,
        };
        let mut attempts = 0;
        loop {
            attempts += 1;
            match client.execute(request.clone()).await {
                // The only error of a server that waiting does not cure.
                Ok(response) if response.status() == StatusCode::NOT_IMPLEMENTED => {
                    let cause = "the store does not implement this request (501)";
                    return Err(last_error(cause.to_owned()));
                }
                Ok(response) => {
                    self.has_responded.store(true, Ordering::Relaxed);
                    return Ok(response);
                }
                Err(error) if self.has_responded.load(Ordering::Relaxed) => {
                    let cause = io::Error::other(cause(&error));
                    return Err(HttpError::new(error.kind(), cause));
                }
                Err(error)
                    if attempts == FIRST_ATTEMPTS || error.kind() == HttpErrorKind::Timeout =>
                {
                    return Err(last_error(cause(&error)));
                }
                Err(_) => sleep(FIRST_PAUSE).await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_services_for_roles_bypass_a_proxy() {
        let direct = ["169.254.0.1", "[fd00:ec2::1]"];
        assert!(direct.into_iter().all(is_role_service));
        let usual = ["169.254.example", "127.0.0.1", "s3.example", "[::1]"];
        assert!(!usual.into_iter().any(is_role_service));
    }
}
