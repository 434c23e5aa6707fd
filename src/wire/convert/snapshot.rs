//! Conversion of the messages of a snapshot transfer.

use super::{Result, check, position_in, position_out, require, term_in};
use crate::{
    machine::ResumePoint,
    rpc::{
        SnapshotAck, SnapshotChunk, SnapshotOffer, SnapshotWord,
        proto::peer::{self, snapshot_ack::Word},
    },
    types::{LogPosition, Term},
};

pub(super) fn offer_out(offer: &SnapshotOffer) -> peer::SnapshotOffer {
    peer::SnapshotOffer {
        transfer: offer.transfer,
        term: offer.term,
        at: position_out(offer.at),
    }
}

pub(super) fn offer_in(offer: peer::SnapshotOffer) -> Result<SnapshotOffer> {
    let term = term_in(offer.term, "snapshot_offer.term")?;
    Ok(SnapshotOffer {
        transfer: offer.transfer,
        term,
        at: entry_in(term, offer.at, "snapshot_offer.at")?,
    })
}

pub(super) fn chunk_out(chunk: &SnapshotChunk) -> peer::SnapshotChunk {
    peer::SnapshotChunk {
        transfer: chunk.transfer,
        term: chunk.term,
        at: position_out(chunk.at),
        sequence: chunk.sequence,
        resumed: chunk.resumed,
        last: chunk.last,
        bytes: chunk.bytes.clone(),
        since: chunk.since,
    }
}

pub(super) fn chunk_in(chunk: peer::SnapshotChunk) -> Result<SnapshotChunk> {
    let term = term_in(chunk.term, "snapshot_chunk.term")?;
    let at = entry_in(term, chunk.at, "snapshot_chunk.at")?;
    check(!chunk.bytes.is_empty(), "snapshot_chunk.bytes", "empty")?;
    Ok(SnapshotChunk {
        transfer: chunk.transfer,
        term,
        at,
        sequence: chunk.sequence,
        resumed: chunk.resumed,
        last: chunk.last,
        bytes: chunk.bytes,
        since: chunk.since,
    })
}

pub(super) fn ack_out(ack: &SnapshotAck) -> peer::SnapshotAck {
    let word = match &ack.word {
        SnapshotWord::Welcome {
            resume_point,
            known,
        } => Word::Welcome(peer::SnapshotWelcome {
            resume_point: resume_point.as_ref().map(resume_point_out),
            known: *known,
        }),
        SnapshotWord::Next { sequence, missing } => Word::Next(peer::SnapshotNext {
            sequence: *sequence,
            missing: *missing,
        }),
        SnapshotWord::Refused => Word::Refused(peer::SnapshotRefused {}),
        SnapshotWord::Installed => Word::Installed(peer::SnapshotInstalled {}),
    };
    peer::SnapshotAck {
        transfer: ack.transfer,
        word: Some(word),
    }
}

pub(super) fn ack_in(ack: peer::SnapshotAck) -> Result<SnapshotAck> {
    let word = match require(ack.word, "snapshot_ack.word")? {
        Word::Welcome(welcome) => SnapshotWord::Welcome {
            resume_point: welcome.resume_point.map(resume_point_in).transpose()?,
            known: welcome.known,
        },
        Word::Next(next) => SnapshotWord::Next {
            sequence: next.sequence,
            missing: next.missing,
        },
        Word::Refused(_) => SnapshotWord::Refused,
        Word::Installed(_) => SnapshotWord::Installed,
    };
    Ok(SnapshotAck {
        transfer: ack.transfer,
        word,
    })
}

fn resume_point_out(point: &ResumePoint) -> peer::ResumePoint {
    peer::ResumePoint {
        at: position_out(point.at),
        hash: point.hash,
        revision: point.revision,
        compacted: point.compacted,
        items: point.items,
        checksum: point.checksum,
        key: point.last.0.clone(),
        key_revision: point.last.1,
    }
}

fn resume_point_in(point: peer::ResumePoint) -> Result<ResumePoint> {
    const FIELD: &str = "snapshot_welcome.resume_point.at";
    let term = point.at.as_ref().map_or(0, |at| at.term);
    Ok(ResumePoint {
        at: entry_in(term_in(term, FIELD)?, point.at, FIELD)?,
        hash: point.hash,
        revision: point.revision,
        compacted: point.compacted,
        items: point.items,
        checksum: point.checksum,
        last: (point.key, point.key_revision),
    })
}

fn entry_in(term: Term, at: Option<peer::Position>, field: &'static str) -> Result<LogPosition> {
    let at = position_in(term, at, field)?;
    check(at.index != 0, field, "before the first entry")?;
    Ok(at)
}
