//! Certificates of private authorities, in the form that webpki reads.
//!
//! webpki knows the profile of the public web only. It gets a copy of each certificate that means the same to Go:
//!
//! | original | copy |
//! |---|---|
//! | version 1 or 2, unique identifiers | version 3 without them |
//! | basic constraints of the presenter's own certificate, such as `CA:TRUE` | none |
//! | an extended key usage that includes "any" | none |
//! | policies, which may be critical | none; no policy is required |
//!
//! Invariant: a signature is always verified over the bytes of the original ([`OverOriginals`]).

use der::{Decode, Encode, Tag, TagNumber, Tagged, asn1::AnyRef};
use tokio_rustls::rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};

/// The tags of the optional fields of a certificate (RFC 5280, section 4.1).
const VERSION: Tag = explicit(0);
const EXTENSIONS: Tag = explicit(3);

/// The number of fields from the serial number to the public key.
const REQUIRED_FIELDS: usize = 6;

/// The integer that means version 3.
const VERSION_3: &[u8] = &[2, 1, 2];

/// The object identifiers 2.5.29.19, 2.5.29.32, 2.5.29.37 and 2.5.29.37.0.
const BASIC_CONSTRAINTS: &[u8] = &[85, 29, 19];
const POLICIES: &[u8] = &[85, 29, 32];
const EXTENDED_KEY_USAGE: &[u8] = &[85, 29, 37];
const ANY_USAGE: &[u8] = &[85, 29, 37, 0];

/// The place of a certificate in a presented chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChainPlace {
    /// The certificate of the presenter.
    Leaf,
    /// That of an authority.
    Intermediate,
}

/// The copy of a certificate.
#[derive(Debug)]
pub(super) struct Adapted {
    /// The whole copy, with the signature of the original.
    pub der: CertificateDer<'static>,
    /// The part of the copy in the place of the signed one.
    content: Vec<u8>,
    /// The signed part of the original.
    signed: Vec<u8>,
}

impl Adapted {
    /// Makes the copy. Errors: the certificate is malformed.
    pub fn new(original: &[u8], place: ChainPlace) -> der::Result<Adapted> {
        let [signed, algorithm, signature] = Vec::<AnyRef<'_>>::from_der(original)?[..] else {
            return Err(malformed());
        };
        let content = content(&signed.decode_as::<Vec<AnyRef<'_>>>()?, place)?;
        let der = vec![AnyRef::from_der(&content)?, algorithm, signature].to_der()?;
        Ok(Adapted {
            der: der.into(),
            content,
            signed: signed.to_der()?,
        })
    }
}

/// Returns the copy of the signed part, which has these fields.
fn content(fields: &[AnyRef<'_>], place: ChainPlace) -> der::Result<Vec<u8>> {
    let (is_version_3, fields) = match fields {
        [first, rest @ ..] if first.tag() == VERSION => match first.value() {
            [2, 1, version @ 0..=2] => (*version == 2, rest),
            _ => return Err(malformed()),
        },
        all => (false, all),
    };
    let (required, optional) = fields
        .split_at_checked(REQUIRED_FIELDS)
        .ok_or_else(malformed)?;
    let mut kept = Vec::new();
    for field in optional.iter().filter(|field| field.tag() == EXTENSIONS) {
        if !is_version_3 {
            return Err(malformed());
        }
        for extension in Vec::<AnyRef<'_>>::from_der(field.value())? {
            if is_kept(extension, place)? {
                kept.push(extension);
            }
        }
    }
    let extensions = kept.to_der()?;
    let mut copy = vec![AnyRef::new(VERSION, VERSION_3)?];
    copy.extend(required);
    copy.push(AnyRef::new(EXTENSIONS, &extensions)?);
    copy.to_der()
}

fn is_kept(extension: AnyRef<'_>, place: ChainPlace) -> der::Result<bool> {
    let [id, .., value] = extension.decode_as::<Vec<AnyRef<'_>>>()?[..] else {
        return Err(malformed());
    };
    Ok(match id.value() {
        BASIC_CONSTRAINTS => place == ChainPlace::Intermediate,
        POLICIES => false,
        EXTENDED_KEY_USAGE => {
            let usages = Vec::<AnyRef<'_>>::from_der(value.value())?;
            usages.iter().all(|usage| usage.value() != ANY_USAGE)
        }
        _ => true,
    })
}

const fn explicit(number: u32) -> Tag {
    Tag::ContextSpecific {
        constructed: true,
        number: TagNumber(number),
    }
}

fn malformed() -> der::Error {
    Tag::Sequence.value_error().into()
}

/// An algorithm that is given a copy, and verifies its original.
#[derive(Debug)]
pub(super) struct OverOriginals<'a> {
    /// The algorithm that verifies.
    pub algorithm: &'a dyn SignatureVerificationAlgorithm,
    /// The presented chain. The leaf is first, so that no other original can stand in for its own.
    pub chain: &'a [Adapted],
}

impl SignatureVerificationAlgorithm for OverOriginals<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let copy = self.chain.iter().find(|copy| copy.content == message);
        let signed = &copy.ok_or(InvalidSignature)?.signed;
        self.algorithm
            .verify_signature(public_key, signed, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
