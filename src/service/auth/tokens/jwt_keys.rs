//! The keys of JSON web tokens, in the forms that etcd reads.
//!
//! | method | `priv-key` | `pub-key` |
//! |---|---|---|
//! | `HS…` | the secret, byte for byte | the secret, if there is no `priv-key` |
//! | `RS…`, `PS…` | PKCS #1, PKCS #8 | PKCS #1, a public key info, a certificate |
//! | `ES…` | SEC 1, PKCS #8 | a public key info, a certificate |
//! | `EdDSA` | PKCS #8 | a public key info, a certificate |
//!
//! The first block of a PEM file that has one of these forms is used, whatever its label.

use std::{fmt::Display, path::Path};

use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, crypto, encode};
use ring::{
    rand::SystemRandom,
    signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaKeyPair},
};
use serde_json::Value;
use x509_parser::{parse_x509_certificate, pem::Pem};

use super::der::{self, BIT_STRING, INTEGER, OCTET_STRING, OID, PUBLIC_KEY, SEQUENCE};
use crate::{
    config::{ConfigError, JwtOptions},
    env::read_file,
};

/// The object identifiers of the algorithms and curves (RFC 3279, RFC 5480, RFC 8410).
const RSA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01";
const EC: &[u8] = b"\x2a\x86\x48\xce\x3d\x02\x01";
const P256: &[u8] = b"\x2a\x86\x48\xce\x3d\x03\x01\x07";
const P384: &[u8] = b"\x2b\x81\x04\x00\x22";
const ED25519: &[u8] = b"\x2b\x65\x70";

/// The size of the smallest modulus with which the library verifies, in bytes.
const RSA_BYTES_MIN: usize = 256;

/// The keys of a method.
pub(super) struct JwtKeys {
    /// The method.
    algorithm: Algorithm,
    /// `None` if others issue the tokens.
    signing: Option<EncodingKey>,
    /// The public key, or the shared secret.
    verifying: DecodingKey,
}

/// The kind of keys that a method needs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyFamily {
    Shared,
    Rsa,
    /// The identifier of the curve, and the size of a private key in bytes.
    Curve(&'static [u8], usize),
    Edwards,
}

impl JwtKeys {
    /// Creates the keys of HS256.
    #[cfg(test)]
    pub fn shared(secret: &[u8]) -> JwtKeys {
        JwtKeys {
            algorithm: Algorithm::HS256,
            signing: Some(EncodingKey::from_secret(secret)),
            verifying: DecodingKey::from_secret(secret),
        }
    }

    /// Returns a token with these claims; `None` if others issue the tokens.
    pub fn sign(&self, claims: &Value) -> Option<Result<String, String>> {
        let token = encode(&Header::new(self.algorithm), claims, self.signing.as_ref()?);
        Some(token.map_err(|error| error.to_string()))
    }

    /// Returns true if `method` is that of the keys, and the signature is valid.
    pub fn verifies(&self, method: &str, signed: &str, signature: &str) -> bool {
        let verify = || {
            crypto::verify(
                signature,
                signed.as_bytes(),
                &self.verifying,
                self.algorithm,
            )
        };
        method.parse() == Ok(self.algorithm) && verify() == Ok(true)
    }

    /// Reads the keys. Errors: one of them cannot be used, or they are no pair.
    pub async fn load(options: &JwtOptions) -> Result<JwtKeys, ConfigError> {
        let algorithm: Algorithm = options.method.parse().map_err(|_| {
            let remedy =
                "use sign-method=ES256, ES384 or EdDSA, or RS, PS or HS with 256, 384 or 512";
            ConfigError::new("auth.token", &options.method, "is not supported", remedy)
        })?;
        let family = KeyFamily::of(algorithm);
        let mut public = None;
        if let Some(file) = &options.public_key
            && (family != KeyFamily::Shared || options.private_key.is_none())
        {
            let key = family.public_key(&read(file).await?);
            public = Some(key.ok_or_else(|| family.unfit(file, "public"))?);
        }
        let mut signing = None;
        if let Some(file) = &options.private_key {
            let pair = family.private_key(&read(file).await?, public.as_deref());
            let (key, derived) = pair.ok_or_else(|| family.unfit(file, "private"))?;
            if public.is_some_and(|public| public != derived) {
                let remedy = "use the two keys of one pair, or leave out pub-key";
                return Err(unusable(file, "it does not belong to pub-key", remedy));
            }
            (signing, public) = (Some(key), Some(derived));
        }
        let public = public.ok_or_else(|| {
            ConfigError::new(
                "auth.token",
                &options.method,
                "has no key",
                "add priv-key=FILE",
            )
        })?;
        let verifying = match family {
            KeyFamily::Shared => DecodingKey::from_secret(&public),
            KeyFamily::Rsa => DecodingKey::from_rsa_der(&public),
            KeyFamily::Curve(..) => DecodingKey::from_ec_der(&public),
            KeyFamily::Edwards => DecodingKey::from_ed_der(&public),
        };
        Ok(JwtKeys {
            algorithm,
            signing,
            verifying,
        })
    }
}

impl KeyFamily {
    fn of(algorithm: Algorithm) -> KeyFamily {
        match algorithm {
            Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512 => KeyFamily::Shared,
            Algorithm::ES256 => KeyFamily::Curve(P256, 32),
            Algorithm::ES384 => KeyFamily::Curve(P384, 48),
            Algorithm::EdDSA => KeyFamily::Edwards,
            _ => KeyFamily::Rsa,
        }
    }

    /// Returns the bare public key in a file.
    fn public_key(self, file: &[u8]) -> Option<Vec<u8>> {
        if self == KeyFamily::Shared {
            return (!file.is_empty()).then(|| file.to_vec());
        }
        blocks(file).find_map(|block| {
            let key = match parse_x509_certificate(&block) {
                Ok((_, certificate)) => self.bare_key(certificate.public_key().raw)?.to_vec(),
                Err(_) if self == KeyFamily::Rsa => self.bare_key(&block).unwrap_or(&block).into(),
                Err(_) => self.bare_key(&block)?.to_vec(),
            };
            let is_usable = self != KeyFamily::Rsa || is_rsa_public_key(&key);
            is_usable.then_some(key)
        })
    }

    /// Returns the key in a SubjectPublicKeyInfo (RFC 5280, section 4.1), if it is of this family.
    fn bare_key(self, info: &[u8]) -> Option<&[u8]> {
        let [(SEQUENCE, algorithm), (BIT_STRING, [0, key @ ..])] = der::sequence(info)?[..] else {
            return None;
        };
        let fits = match (self, &der::elements(algorithm)?[..]) {
            (KeyFamily::Rsa, [(OID, RSA), ..]) | (KeyFamily::Edwards, [(OID, ED25519)]) => true,
            (KeyFamily::Curve(curve, _), [(OID, EC), (OID, named)]) => curve == *named,
            _ => false,
        };
        fits.then_some(key)
    }

    /// Returns the private key in a file, and its bare public key. `public` completes a key of a curve that lacks it.
    fn private_key(self, file: &[u8], public: Option<&[u8]>) -> Option<(EncodingKey, Vec<u8>)> {
        match self {
            KeyFamily::Shared => Some((EncodingKey::from_secret(file), self.public_key(file)?)),
            KeyFamily::Rsa => blocks(file).find_map(|block| {
                let key = without_pkcs8(&block);
                let public = RsaKeyPair::from_der(key)
                    .ok()?
                    .public_key()
                    .as_ref()
                    .to_vec();
                Some((EncodingKey::from_rsa_der(key), public))
            }),
            KeyFamily::Curve(curve, bytes) => blocks(file)
                .find_map(|block| curve_key(without_pkcs8(&block), curve, bytes, public)),
            KeyFamily::Edwards => blocks(file).find_map(|block| {
                let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(&block).ok()?;
                let public = pair.public_key().as_ref().to_vec();
                Some((EncodingKey::from_ed_der(&block), public))
            }),
        }
    }

    /// Returns the error for a file without a key of this family.
    fn unfit(self, file: &Path, half: &str) -> ConfigError {
        let kind = match self {
            KeyFamily::Shared => return unusable(file, "it is empty", "write a secret into it"),
            KeyFamily::Rsa => "an RSA key of 2048 to 4096 bits",
            KeyFamily::Curve(P256, _) => "a key of the curve P-256 that includes its public key",
            KeyFamily::Curve(..) => "a key of the curve P-384 that includes its public key",
            KeyFamily::Edwards => "an Ed25519 key",
        };
        let problem = format!("it holds no {half} key that matches sign-method");
        let remedy = format!("use {kind}, in PEM format and without a password");
        unusable(file, problem, &remedy)
    }
}

/// Returns the contents of the blocks of a PEM file, up to the first damaged one.
fn blocks(file: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let file = sisyphus_input::to_utf8(file);
    let blocks = Pem::iter_from_buffer(&file).map_while(|block| Some(block.ok()?.contents));
    Vec::from_iter(blocks).into_iter()
}

/// Returns true if `key` is an RSAPublicKey (RFC 8017, appendix A.1.1) of a supported size.
fn is_rsa_public_key(key: &[u8]) -> bool {
    let parts = der::sequence(key);
    matches!(parts.as_deref(), Some([(INTEGER, modulus), (INTEGER, _)]) if modulus.len() >= RSA_BYTES_MIN)
}

/// Returns the key in a PrivateKeyInfo (RFC 5208, section 5), or `key` itself if it has another form.
fn without_pkcs8(key: &[u8]) -> &[u8] {
    match der::sequence(key).as_deref() {
        Some(&[(INTEGER, _), (SEQUENCE, _), (OCTET_STRING, inner), ..]) => inner,
        _ => key,
    }
}

/// Converts an ECPrivateKey (RFC 5915, section 3) into the one form of PKCS #8 that the library reads.
fn curve_key(
    key: &[u8],
    curve: &[u8],
    bytes: usize,
    public: Option<&[u8]>,
) -> Option<(EncodingKey, Vec<u8>)> {
    let parts = der::sequence(key)?;
    let [(INTEGER, _), (OCTET_STRING, scalar), ..] = parts[..] else {
        return None;
    };
    let included = parts.iter().find(|(tag, _)| *tag == PUBLIC_KEY);
    let point = match included.and_then(|(_, key)| der::elements(key)).as_deref() {
        Some(&[(BIT_STRING, [0, point @ ..])]) => point,
        _ => public?,
    };
    // Some programs leave out leading zeros, and some add one.
    let scalar = &scalar[scalar.iter().take_while(|byte| **byte == 0).count()..];
    let padding = vec![0; bytes.checked_sub(scalar.len())?];
    let version = der::encode(INTEGER, &[&[1]]);
    let scalar = der::encode(OCTET_STRING, &[&padding, scalar]);
    let bits = der::encode(PUBLIC_KEY, &[&der::encode(BIT_STRING, &[&[0], point])]);
    let key = der::encode(SEQUENCE, &[&version, &scalar, &bits]);
    let names = [der::encode(OID, &[EC]), der::encode(OID, &[curve])].concat();
    let info = [
        der::encode(INTEGER, &[&[0]]),
        der::encode(SEQUENCE, &[&names]),
        der::encode(OCTET_STRING, &[&key]),
    ];
    let info = der::encode(SEQUENCE, &[&info.concat()]);
    let method = match curve {
        P256 => &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
        _ => &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
    };
    // It verifies that the point belongs to the scalar.
    EcdsaKeyPair::from_pkcs8(method, &info, &SystemRandom::new()).ok()?;
    Some((EncodingKey::from_ec_der(&info), point.to_vec()))
}

async fn read(file: &Path) -> Result<Vec<u8>, ConfigError> {
    let read = read_file(file).await;
    read.map_err(|error| unusable(file, error, "use a file that this user can read"))
}

fn unusable(file: &Path, reason: impl Display, remedy: &str) -> ConfigError {
    let problem = format!("cannot be used: {reason}");
    ConfigError::new("auth.token", file.display(), &problem, remedy)
}
