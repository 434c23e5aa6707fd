//! Private keys in the encodings that Go reads.

use std::sync::Arc;

use p521::pkcs8::EncodePrivateKey;
use tokio_rustls::rustls::{
    crypto::ring::sign::any_supported_type,
    pki_types::{PrivateKeyDer, pem::PemObject},
    sign::SigningKey,
};

use super::algorithms::P521Key;

/// The private keys that can sign.
pub(super) const SUPPORTED_KEYS: &str = "RSA with 2048, 3072 or 4096 bits and an exponent of at least 65537, ECDSA on P-256, P-384 or P-521, or Ed25519";

/// Reads the first private key of a PEM file: PKCS #1, PKCS #8 or SEC 1, whatever its label says. Errors: the cause in
/// words, without any part of the key.
pub(super) fn signing_key(pem: &[u8]) -> Result<Arc<dyn SigningKey>, String> {
    let labelled =
        PrivateKeyDer::from_pem_slice(pem).map_err(|_| {
            match String::from_utf8_lossy(pem).contains("ENCRYPTED") {
                true => "the private key is encrypted: decrypt it with `openssl pkey`",
                false => "it contains no private key in PEM format",
            }
        })?;
    let der = labelled.secret_der();
    let key = PrivateKeyDer::try_from(der).unwrap_or_else(|_| labelled.clone_key());
    let key = any_supported_type(&key).ok().or_else(|| elliptic(der));
    key.ok_or_else(|| format!("the kind of the private key is not supported: use {SUPPORTED_KEYS}"))
}

/// Reads a key that ring does not: one on P-521, or one without its public half.
fn elliptic(der: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let complete = match (
        p256::SecretKey::from_der(der),
        p384::SecretKey::from_der(der),
    ) {
        (Ok(key), _) => key.to_pkcs8_der(),
        (_, Ok(key)) => key.to_pkcs8_der(),
        _ => {
            let key = p521::SecretKey::from_der(der).ok()?;
            return Some(Arc::new(P521Key(Arc::new(key.into()))));
        }
    };
    any_supported_type(&PrivateKeyDer::Pkcs8(complete.ok()?.as_bytes().into())).ok()
}
