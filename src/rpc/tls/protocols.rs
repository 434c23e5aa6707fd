//! The versions of TLS and the cipher suites, by the names of etcd's settings.

use std::sync::Arc;

use tokio_rustls::rustls::{
    ProtocolVersion, SupportedCipherSuite, SupportedProtocolVersion,
    crypto::{CryptoProvider, ring},
    version::{TLS12, TLS13},
};

use super::algorithms::ALGORITHMS;
use crate::config::ConfigError;

/// The versions, oldest first.
static VERSIONS: [(&str, &SupportedProtocolVersion); 2] = [("TLS1.2", &TLS12), ("TLS1.3", &TLS13)];

/// The suites of TLS 1.3. As in Go, they may be listed, and are enabled in any case.
const ALWAYS_ENABLED: [&str; 3] = [
    "TLS_AES_128_GCM_SHA256",
    "TLS_AES_256_GCM_SHA384",
    "TLS_CHACHA20_POLY1305_SHA256",
];

/// The suites that Go has and rustls has not: those without forward secrecy or authenticated encryption.
const OBSOLETE: [&str; 16] = [
    "TLS_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
];

/// The enabled versions and cipher suites. The default has all.
#[derive(Clone, Debug)]
pub struct Protocols {
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
    pub(super) provider: Arc<CryptoProvider>,
    /// The listed suites that are not implemented.
    pub unavailable: Vec<String>,
}

impl Default for Protocols {
    fn default() -> Protocols {
        #[expect(
            deprecated,
            reason = "the alternative needs a long build of C code; key exchange is not post-quantum"
        )]
        let provider = CryptoProvider {
            signature_verification_algorithms: ALGORITHMS,
            ..ring::default_provider()
        };
        Protocols {
            versions: VERSIONS.map(|(_, version)| version).to_vec(),
            provider: Arc::new(provider),
            unavailable: Vec::new(),
        }
    }
}

impl Protocols {
    /// Selects the versions from `min` to `max`, and `suites` for TLS 1.2. An empty setting restricts nothing. Errors:
    /// an unknown name, or settings that contradict each other.
    pub fn new(min: &str, max: &str, suites: &[String]) -> Result<Protocols, ConfigError> {
        let first = version("security.tls_min_version", min)?.unwrap_or(0);
        let last = version("security.tls_max_version", max)?.unwrap_or(VERSIONS.len() - 1);
        if first > last {
            let problem = format!("is above the maximum {max}");
            let remedy = "lower --tls-min-version or raise --tls-max-version";
            return Err(ConfigError::new(
                "security.tls_min_version",
                min,
                &problem,
                remedy,
            ));
        }
        let mut protocols = Protocols::default();
        protocols.versions = protocols.versions[first..=last].to_vec();
        if !suites.is_empty() {
            protocols.restrict(suites)?;
        }
        Ok(protocols)
    }

    fn restrict(&mut self, suites: &[String]) -> Result<(), ConfigError> {
        let invalid = |value: &str, problem: &str, remedy: &str| {
            Err(ConfigError::new(
                "security.cipher_suites",
                value,
                problem,
                remedy,
            ))
        };
        if !self.versions.contains(&&TLS12) {
            let remedy = "remove --cipher-suites, or set --tls-min-version to TLS1.2";
            return invalid(
                &suites.join(","),
                "applies to TLS 1.2 only, which is disabled",
                remedy,
            );
        }
        let is_tls12 = |suite: &SupportedCipherSuite| suite.version() == &TLS12;
        let all = self.provider.cipher_suites.iter().copied();
        let (available, mut enabled): (Vec<_>, Vec<_>) = all.partition(is_tls12);
        let names: Vec<String> = available
            .iter()
            .map(|suite| format!("{:?}", suite.suite()))
            .collect();
        let remedy = format!("use some of {}", names.join(", "));
        for suite in suites {
            // Go has a second name for the suites with ChaCha20.
            let name = match suite.ends_with("_POLY1305") {
                true => format!("{suite}_SHA256"),
                false => suite.clone(),
            };
            match names.iter().position(|known| *known == name) {
                Some(at) => enabled.push(available[at]),
                None if OBSOLETE.contains(&suite.as_str()) => self.unavailable.push(name),
                None if ALWAYS_ENABLED.contains(&suite.as_str()) => {}
                None => return invalid(suite, "is no cipher suite", &remedy),
            }
        }
        if !enabled.iter().any(is_tls12) {
            self.versions
                .retain(|one| one.version != ProtocolVersion::TLSv1_2);
        }
        if self.versions.is_empty() {
            return invalid(
                &suites.join(","),
                "has no supported suite of TLS 1.2",
                &remedy,
            );
        }
        Arc::make_mut(&mut self.provider).cipher_suites = enabled;
        Ok(())
    }
}

/// Returns the index of a version; `None` for an empty name.
fn version(field: &str, name: &str) -> Result<Option<usize>, ConfigError> {
    match VERSIONS.iter().position(|(known, _)| *known == name) {
        None if !name.is_empty() => Err(ConfigError::new(
            field,
            name,
            "is no supported version",
            "use TLS1.2 or TLS1.3",
        )),
        found => Ok(found),
    }
}
