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

use der::{
    Decode, Tag, TagNumber, Tagged,
    asn1::{AnyRef, BitStringRef, IntRef, OctetStringRef},
    oid::ObjectIdentifier,
};
use pkcs8::{PrivateKeyInfoRef, SubjectPublicKeyInfoRef};
use ring::{
    hmac,
    rand::SystemRandom,
    signature::{EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaKeyPair},
};
use x509_parser::{parse_x509_certificate, pem::Pem};

use super::jwt_methods::{NamedCurve, PrivateKey, SigningMethod};
use crate::{
    config::{ConfigError, JwtOptions},
    env::read_file,
};

/// The object identifiers of the algorithms (RFC 3279, RFC 5480, RFC 8410).
const RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");
const EC: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");
const ED25519: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.101.112");

/// The tag of the public key within the private key of a curve.
const PUBLIC_KEY: Tag = Tag::ContextSpecific {
    constructed: true,
    number: TagNumber(1),
};

/// The size of the smallest modulus with which the library verifies, in bytes.
const RSA_BYTES_MIN: usize = 256;

/// The keys of a method.
pub(super) struct JwtKeys {
    /// The method.
    method: SigningMethod,
    /// The name of the method.
    method_name: String,
    /// `None` if others issue the tokens.
    signing: Option<PrivateKey>,
    /// The bare public key, or the shared secret.
    verifying: Vec<u8>,
}

impl JwtKeys {
    /// Creates the keys of HS256.
    #[cfg(test)]
    pub fn shared(secret: &[u8]) -> JwtKeys {
        let method = SigningMethod::Shared(hmac::HMAC_SHA256);
        JwtKeys {
            method,
            method_name: "HS256".to_owned(),
            signing: method.private_key(secret, None).map(|(key, _)| key),
            verifying: secret.to_vec(),
        }
    }

    /// Returns the name of the method, as in the header of a token.
    pub fn method_name(&self) -> &str {
        &self.method_name
    }

    /// Returns the signature of a text; `None` if others issue the tokens.
    pub fn sign(&self, signed: &str) -> Option<Result<Vec<u8>, String>> {
        let signature = self.signing.as_ref()?.sign(signed.as_bytes());
        Some(signature.map_err(|_| "the system has no random numbers for a signature".to_owned()))
    }

    /// Returns true if the signature is valid.
    pub fn verifies(&self, signed: &str, signature: &[u8]) -> bool {
        self.method
            .verifies(&self.verifying, signed.as_bytes(), signature)
    }

    /// Reads the keys. Errors: one of them cannot be used, or they are no pair.
    pub async fn load(options: &JwtOptions) -> Result<JwtKeys, ConfigError> {
        let method = SigningMethod::named(&options.method).ok_or_else(|| {
            let remedy =
                "use sign-method=ES256, ES384 or EdDSA, or RS, PS or HS with 256, 384 or 512";
            ConfigError::new("auth.token", &options.method, "is not supported", remedy)
        })?;
        let mut public = None;
        if let Some(file) = &options.public_key
            && (!matches!(method, SigningMethod::Shared(_)) || options.private_key.is_none())
        {
            let key = method.public_key(&read(file).await?);
            public = Some(key.ok_or_else(|| method.unfit(file, "public"))?);
        }
        let mut signing = None;
        if let Some(file) = &options.private_key {
            let pair = method.private_key(&read(file).await?, public.as_deref());
            let (key, derived) = pair.ok_or_else(|| method.unfit(file, "private"))?;
            if public.is_some_and(|public| public != derived) {
                let remedy = "use the two keys of one pair, or leave out pub-key";
                return Err(unusable(file, "it does not belong to pub-key", remedy));
            }
            (signing, public) = (Some(key), Some(derived));
        }
        let verifying = public.ok_or_else(|| {
            ConfigError::new(
                "auth.token",
                &options.method,
                "has no key",
                "add priv-key=FILE",
            )
        })?;
        Ok(JwtKeys {
            method,
            method_name: options.method.clone(),
            signing,
            verifying,
        })
    }
}

impl SigningMethod {
    /// Returns the bare public key in a file.
    fn public_key(self, file: &[u8]) -> Option<Vec<u8>> {
        if matches!(self, Self::Shared(_)) {
            return (!file.is_empty()).then(|| file.to_vec());
        }
        let is_rsa = matches!(self, Self::Rsa(..));
        blocks(file).find_map(|block| {
            let key = match parse_x509_certificate(&block) {
                Ok((_, certificate)) => self.bare_key(certificate.public_key().raw)?.to_vec(),
                Err(_) if is_rsa => self.bare_key(&block).unwrap_or(&block).into(),
                Err(_) => self.bare_key(&block)?.to_vec(),
            };
            let is_usable = !is_rsa || is_rsa_public_key(&key);
            is_usable.then_some(key)
        })
    }

    /// Returns the key in a SubjectPublicKeyInfo (RFC 5280, section 4.1), if it suits this method.
    fn bare_key(self, info: &[u8]) -> Option<&[u8]> {
        let info = SubjectPublicKeyInfoRef::from_der(info).ok()?;
        let algorithm = info.algorithm;
        let fits = match self {
            Self::Shared(_) => false,
            Self::Rsa(..) => algorithm.oid == RSA,
            Self::Ecdsa(curve) => algorithm.assert_oids(EC, curve.id).is_ok(),
            Self::Edwards => algorithm.oid == ED25519 && algorithm.parameters.is_none(),
        };
        info.subject_public_key.as_bytes().filter(|_| fits)
    }

    /// Returns the private key in a file, and its bare public key. `public` completes a key of a curve that lacks it.
    fn private_key(self, file: &[u8], public: Option<&[u8]>) -> Option<(PrivateKey, Vec<u8>)> {
        match self {
            Self::Shared(digest) => {
                let key = hmac::Key::new(digest, file);
                Some((PrivateKey::Shared(key), self.public_key(file)?))
            }
            Self::Rsa(padding, _) => blocks(file).find_map(|block| {
                let pair = RsaKeyPair::from_der(without_pkcs8(&block)).ok()?;
                let public = pair.public_key().as_ref().to_vec();
                Some((PrivateKey::Rsa(pair, padding), public))
            }),
            Self::Ecdsa(curve) => blocks(file).find_map(|block| {
                let pair = curve_key(without_pkcs8(&block), curve, public)?;
                let public = pair.public_key().as_ref().to_vec();
                Some((PrivateKey::Ecdsa(pair), public))
            }),
            Self::Edwards => blocks(file).find_map(|block| {
                let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(&block).ok()?;
                let public = pair.public_key().as_ref().to_vec();
                Some((PrivateKey::Edwards(pair), public))
            }),
        }
    }

    /// Returns the error for a file without a key for this method.
    fn unfit(self, file: &Path, half: &str) -> ConfigError {
        let kind = match self {
            Self::Shared(_) => return unusable(file, "it is empty", "write a secret into it"),
            Self::Rsa(..) => "an RSA key of 2048 to 4096 bits with the usual exponent 65537",
            Self::Ecdsa(curve) => &format!(
                "a key of the curve {} that includes its public key",
                curve.name
            ),
            Self::Edwards => "an Ed25519 key",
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
    let parts = Vec::<IntRef<'_>>::from_der(key);
    matches!(parts.as_deref(), Ok([modulus, _]) if modulus.as_bytes().len() >= RSA_BYTES_MIN)
}

/// Returns the key in a PrivateKeyInfo (RFC 5208, section 5), or `key` itself if it has another form.
fn without_pkcs8(key: &[u8]) -> &[u8] {
    PrivateKeyInfoRef::from_der(key).map_or(key, |info| info.private_key.as_bytes())
}

/// Reads an ECPrivateKey (RFC 5915, section 3). Its parameters are ignored, because they may spell out the curve.
fn curve_key(key: &[u8], curve: &NamedCurve, public: Option<&[u8]>) -> Option<EcdsaKeyPair> {
    let fields = Vec::<AnyRef<'_>>::from_der(key).ok()?;
    let scalar = fields
        .get(1)?
        .decode_as::<&OctetStringRef>()
        .ok()?
        .as_bytes();
    let included = fields.iter().find(|field| field.tag() == PUBLIC_KEY);
    let included =
        included.and_then(|field| BitStringRef::from_der(field.value()).ok()?.as_bytes());
    let point = included.or(public)?;
    // Some programs leave out leading zeros, and some add one.
    let scalar = &scalar[scalar.iter().take_while(|byte| **byte == 0).count()..];
    let mut padded = vec![0; curve.scalar_bytes.checked_sub(scalar.len())?];
    padded.extend(scalar);
    // It verifies that the point belongs to the scalar.
    let random = SystemRandom::new();
    EcdsaKeyPair::from_private_key_and_public_key(curve.signing, &padded, point, &random).ok()
}

async fn read(file: &Path) -> Result<Vec<u8>, ConfigError> {
    let read = read_file(file).await;
    read.map_err(|error| unusable(file, error, "use a file that this user can read"))
}

fn unusable(file: &Path, reason: impl Display, remedy: &str) -> ConfigError {
    let problem = format!("cannot be used: {reason}");
    ConfigError::new("auth.token", file.display(), &problem, remedy)
}
