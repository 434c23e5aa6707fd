//! The signing methods of JSON web tokens (RFC 7518, section 3, and RFC 8037), as algorithms of ring.
//!
//! Left out: `jsonwebtoken`. It needs a second cryptographic library, or this same table as a provider for the whole
//! process, which a program that embeds a node would have to share.

use der::oid::ObjectIdentifier;
use ring::{
    error::Unspecified,
    hmac,
    rand::SystemRandom,
    signature::{
        self, EcdsaKeyPair, EcdsaSigningAlgorithm, EcdsaVerificationAlgorithm, Ed25519KeyPair,
        RsaEncoding, RsaKeyPair, RsaParameters, UnparsedPublicKey, VerificationAlgorithm,
    },
};

/// A signing method.
#[derive(Clone, Copy)]
pub(super) enum SigningMethod {
    /// HMAC with a shared secret.
    Shared(hmac::Algorithm),
    /// RSA, with its padding and digest for signing and for verifying.
    Rsa(&'static dyn RsaEncoding, &'static RsaParameters),
    /// ECDSA on a curve.
    Ecdsa(&'static NamedCurve),
    /// Ed25519.
    Edwards,
}

/// A curve of ECDSA, with the digest that tokens use for it.
pub(super) struct NamedCurve {
    /// The name in errors.
    pub name: &'static str,
    /// The identifier in public keys (RFC 5480).
    pub id: ObjectIdentifier,
    /// The size of a private key in bytes.
    pub scalar_bytes: usize,
    /// The algorithm of a private key.
    pub signing: &'static EcdsaSigningAlgorithm,
    /// The algorithm of a public key.
    verifying: &'static EcdsaVerificationAlgorithm,
}

static P256: NamedCurve = NamedCurve {
    name: "P-256",
    id: ObjectIdentifier::new_unwrap("1.2.840.10045.3.1.7"),
    scalar_bytes: 32,
    signing: &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
    verifying: &signature::ECDSA_P256_SHA256_FIXED,
};

static P384: NamedCurve = NamedCurve {
    name: "P-384",
    id: ObjectIdentifier::new_unwrap("1.3.132.0.34"),
    scalar_bytes: 48,
    signing: &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
    verifying: &signature::ECDSA_P384_SHA384_FIXED,
};

/// The private key of a method.
pub(super) enum PrivateKey {
    /// The secret of HMAC.
    Shared(hmac::Key),
    /// An RSA key, with the padding and digest of its signatures.
    Rsa(RsaKeyPair, &'static dyn RsaEncoding),
    /// A key of ECDSA.
    Ecdsa(EcdsaKeyPair),
    /// An Ed25519 key.
    Edwards(Ed25519KeyPair),
}

impl SigningMethod {
    /// Returns the method with this name; `None` if it is not supported.
    pub fn named(name: &str) -> Option<SigningMethod> {
        Some(match name {
            "HS256" => Self::Shared(hmac::HMAC_SHA256),
            "HS384" => Self::Shared(hmac::HMAC_SHA384),
            "HS512" => Self::Shared(hmac::HMAC_SHA512),
            "RS256" => Self::Rsa(
                &signature::RSA_PKCS1_SHA256,
                &signature::RSA_PKCS1_2048_8192_SHA256,
            ),
            "RS384" => Self::Rsa(
                &signature::RSA_PKCS1_SHA384,
                &signature::RSA_PKCS1_2048_8192_SHA384,
            ),
            "RS512" => Self::Rsa(
                &signature::RSA_PKCS1_SHA512,
                &signature::RSA_PKCS1_2048_8192_SHA512,
            ),
            "PS256" => Self::Rsa(
                &signature::RSA_PSS_SHA256,
                &signature::RSA_PSS_2048_8192_SHA256,
            ),
            "PS384" => Self::Rsa(
                &signature::RSA_PSS_SHA384,
                &signature::RSA_PSS_2048_8192_SHA384,
            ),
            "PS512" => Self::Rsa(
                &signature::RSA_PSS_SHA512,
                &signature::RSA_PSS_2048_8192_SHA512,
            ),
            "ES256" => Self::Ecdsa(&P256),
            "ES384" => Self::Ecdsa(&P384),
            "EdDSA" => Self::Edwards,
            _ => return None,
        })
    }

    /// Returns true if the signature is valid. `key` is the bare public key, or the shared secret.
    pub fn verifies(self, key: &[u8], message: &[u8], signature: &[u8]) -> bool {
        let algorithm: &dyn VerificationAlgorithm = match self {
            Self::Shared(digest) => {
                return hmac::verify(&hmac::Key::new(digest, key), message, signature).is_ok();
            }
            Self::Rsa(_, parameters) => parameters,
            Self::Ecdsa(curve) => curve.verifying,
            Self::Edwards => &signature::ED25519,
        };
        let key = UnparsedPublicKey::new(algorithm, key);
        key.verify(message, signature).is_ok()
    }
}

impl PrivateKey {
    /// Returns the signature of a message. Errors: the system has no random numbers.
    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Unspecified> {
        let random = SystemRandom::new();
        Ok(match self {
            Self::Shared(key) => hmac::sign(key, message).as_ref().to_vec(),
            Self::Rsa(key, padding) => {
                let mut signature = vec![0; key.public().modulus_len()];
                key.sign(*padding, &random, message, &mut signature)?;
                signature
            }
            Self::Ecdsa(key) => key.sign(&random, message)?.as_ref().to_vec(),
            Self::Edwards(key) => key.sign(message).as_ref().to_vec(),
        })
    }
}
