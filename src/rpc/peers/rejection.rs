//! Conversion of a permanent rejection.
//!
//! Its kind is in the metadata of the response, since the messages of the released service cannot gain fields.

use tonic::{Response, metadata::MetadataValue};

use super::{
    PeerSecurity,
    secret::{Signer, rejection_text},
};
use crate::{
    cluster::{Hello, PeerRejection, RejectionKind, former_texts},
    proto::peer::{DeliverEnd, Rejection},
};

/// The metadata with the code of the kind, in one byte, and then the HMAC of the rejection's text followed by that byte.
/// Release 0.4 neither sends nor reads it.
const KIND: &str = "sisyphus-rejection-bin";

/// Returns the response that rejects a hello.
pub(super) fn encode(
    hello: &Hello,
    signer: Signer<'_>,
    PeerRejection { kind, reason }: PeerRejection,
) -> Response<DeliverEnd> {
    let (text, code) = (rejection_text(hello, &reason), vec![kind as u8]);
    let mac = signer.sign(&text).into();
    let mut response = Response::new(DeliverEnd {
        rejection: Some(Rejection { reason, mac }),
    });
    let mac = signer.sign(&[&text[..], &code].concat());
    let signed = MetadataValue::from_bytes(&[code, mac].concat());
    response.metadata_mut().insert_bin(KIND, signed);
    response
}

/// Returns the rejection in the response to a hello, if any, and true if it is signed with a secret that `security` accepts.
pub(super) fn decode(
    hello: &Hello,
    security: &PeerSecurity,
    response: Response<DeliverEnd>,
) -> Option<(PeerRejection, bool)> {
    let signed = response
        .metadata()
        .get_bin(KIND)
        .and_then(|it| it.to_bytes().ok());
    let Rejection { reason, mac } = response.into_inner().rejection?;
    let mut text = rejection_text(hello, &reason);
    let (kind, mac) = match signed.as_ref().and_then(|it| it.split_first()) {
        Some((code, mac)) => {
            text.push(*code);
            let known = [RejectionKind::SecondProcess, RejectionKind::Replaced];
            let kind = known.into_iter().find(|kind| *kind as u8 == *code);
            // A kind of a later release needs a majority, too.
            (kind.unwrap_or(RejectionKind::Dismissed), mac)
        }
        None => (former_texts::rejection_kind(&reason), &mac[..]),
    };
    Some((kind.because(reason), security.verify(&text, mac).is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterSecret, cluster::ClusterView, types::NodeId};

    #[test]
    fn the_signed_code_decides_and_the_text_only_without_one() {
        let hello = ClusterView::new(7, NodeId(1), 1).hello(NodeId(2));
        let security = PeerSecurity {
            tls: None,
            secret: Some(ClusterSecret::new(b"0123456789abcdef")),
        };
        let response = |kind: RejectionKind| {
            encode(
                &hello,
                security.signer(),
                kind.because("another process runs".into()),
            )
        };
        let read = |response| {
            decode(&hello, &security, response).map(|(it, is_signed)| (it.kind, is_signed))
        };
        for kind in [
            RejectionKind::Dismissed,
            RejectionKind::SecondProcess,
            RejectionKind::Replaced,
        ] {
            assert_eq!(read(response(kind)), Some((kind, true)));
        }

        let of_release_0_4 = Response::new(response(RejectionKind::Dismissed).into_inner());
        assert_eq!(
            read(of_release_0_4),
            Some((RejectionKind::SecondProcess, true))
        );

        let mut changed = response(RejectionKind::Dismissed);
        let mut signed = changed
            .metadata()
            .get_bin(KIND)
            .unwrap()
            .to_bytes()
            .unwrap()
            .to_vec();
        signed[0] = RejectionKind::Replaced as u8;
        changed
            .metadata_mut()
            .insert_bin(KIND, MetadataValue::from_bytes(&signed));
        assert_eq!(read(changed), Some((RejectionKind::Replaced, false)));
    }
}
