//! Events of replicas, converted to numbers for the hash chain and to JSON for the trace.

use serde_json::{Value, json};
use sisyphus::{
    node::Event,
    raft::{Body, Entry, HardState, Message},
    types::LogPosition,
};

use super::{
    commands::{compaction_in, describe_entry},
    messages::{describe_body, describe_log, describe_state},
};
use crate::draw::of_payload;

/// An event of a replica in the form that the journal records.
pub struct ReplicaEvent<'a> {
    /// The kind of event.
    pub kind: &'static str,
    /// The event's content as numbers, for the hash chain.
    pub numbers: Vec<u64>,
    event: &'a Event<'a>,
}

impl<'a> ReplicaEvent<'a> {
    /// Converts an event.
    pub fn new(event: &'a Event<'a>) -> Self {
        let (kind, numbers) = match event {
            Event::Restored {
                hard_state,
                base,
                entries,
                applied,
                hash,
            } => {
                let mut numbers = vec![base.index, base.term, applied.index, *hash];
                put_log(&mut numbers, Some(*hard_state), entries);
                ("restored", numbers)
            }
            Event::Leader { term } => ("leader", vec![*term]),
            Event::Sent { message } => ("sent", message_numbers(message)),
            Event::Received { message } => ("received", message_numbers(message)),
            Event::Persisted {
                hard_state,
                reset,
                entries,
            } => {
                let mut numbers = vec![reset.map_or(0, |base| base.index)];
                put_log(&mut numbers, *hard_state, entries);
                ("persisted", numbers)
            }
            Event::Members { membership } => {
                let electors = membership.electors().map(|node| node.0);
                ("members", electors.collect())
            }
            Event::Committed { index } => ("committed", vec![*index]),
            Event::Applied { at, hash, data } => {
                ("applied", vec![at.index, at.term, *hash, data.len() as u64])
            }
            Event::Installed { at, hash } => ("installed", vec![at.index, at.term, *hash]),
            Event::ChunkSent { to, sequence } => ("chunk", vec![to.0, u64::from(*sequence)]),
            Event::Acknowledged { at } => ("acknowledged", vec![at.index, at.term]),
        };
        ReplicaEvent {
            kind,
            numbers,
            event,
        }
    }

    /// The event as JSON, with a description in `text` and the fields that reports need.
    pub fn detail(&self) -> Value {
        match self.event {
            Event::Restored {
                hard_state,
                base,
                entries,
                applied,
                hash,
            } => {
                let (state, log) = (
                    describe_state(*hard_state),
                    describe_log(Some(*base), entries),
                );
                json!({
                    "term": hard_state.term,
                    "vote": hard_state.vote,
                    "log": log_range(entries),
                    "last": pair(entries.last().map_or(*base, |entry| entry.at)),
                    "at": pair(*applied),
                    "hash": format!("{hash:016x}"),
                    "text": format!("{state}, log {log}, applied {applied}"),
                })
            }
            Event::Leader { term } => {
                json!({ "term": term, "text": format!("becomes leader of term {term}") })
            }
            Event::Sent { message } | Event::Received { message } => message_detail(message),
            Event::Persisted {
                hard_state,
                reset,
                entries,
            } => {
                let state = hard_state.map_or(String::new(), |state| describe_state(state) + ", ");
                let log = describe_log(*reset, entries);
                json!({
                    "term": hard_state.map(|state| state.term),
                    "vote": hard_state.and_then(|state| state.vote),
                    "reset": reset.map(pair),
                    "log": log_range(entries),
                    "text": format!("{state}log {log}"),
                })
            }
            Event::Members { membership } => {
                json!({ "text": format!("uses membership {membership}") })
            }
            Event::Committed { index } => {
                json!({ "index": index, "text": format!("commits up to {index}") })
            }
            Event::Applied { at, hash, data } => {
                let (effect, request) = describe_entry(data);
                json!({
                    "at": pair(*at),
                    "hash": format!("{hash:016x}"),
                    "request": request,
                    "compacts": compaction_in(data),
                    "text": format!("{at}: {effect}"),
                })
            }
            Event::Installed { at, hash } => json!({
                "at": pair(*at),
                "hash": format!("{hash:016x}"),
                "text": format!("snapshot up to {at}"),
            }),
            Event::Acknowledged { at } => {
                json!({ "at": pair(*at), "text": format!("entry {at} acknowledged") })
            }
            Event::ChunkSent { to, sequence } => json!({
                "to": to,
                "sequence": sequence,
                "text": format!("snapshot chunk {sequence} to {to}"),
            }),
        }
    }
}

fn pair(at: LogPosition) -> [u64; 2] {
    [at.index, at.term]
}

/// The positions of the first and the last entry. `None` if there are no entries.
fn log_range(entries: &[Entry]) -> Option<[[u64; 2]; 2]> {
    let (first, last) = (entries.first()?, entries.last()?);
    Some([pair(first.at), pair(last.at)])
}

/// A message as JSON, with the fields that reports need: granted votes, acknowledged index, appended entries.
fn message_detail(message: &Message) -> Value {
    let Message { from, to, term, .. } = message;
    let text = format!("{from}→{to} term {term}: {}", describe_body(&message.body));
    let mut value = json!({
        "from": from, "to": to, "term": term, "kind": message.body.kind(), "text": text,
    });
    match &message.body {
        Body::PreVoteReply { granted } | Body::VoteReply { granted } => {
            value["granted"] = json!(granted);
        }
        Body::Append { entries, .. } => value["log"] = json!(log_range(entries)),
        Body::AppendAccepted { matched: last, .. } | Body::HeartbeatReply { last, .. } => {
            value["upto"] = json!(last);
        }
        _ => {}
    }
    value
}

fn put_log(numbers: &mut Vec<u64>, hard_state: Option<HardState>, entries: &[Entry]) {
    if let Some(HardState { term, vote }) = hard_state {
        numbers.extend([term, vote.map_or(0, |node| node.0)]);
    }
    for entry in entries {
        numbers.extend([entry.at.index, entry.at.term, of_payload(&entry.payload)]);
    }
}

fn message_numbers(message: &Message) -> Vec<u64> {
    let Message { from, to, term, .. } = message;
    let [a, b, c, d] = match &message.body {
        Body::PreVote { last } => [1, last.index, last.term, 0],
        Body::PreVoteReply { granted } => [2, u64::from(*granted), 0, 0],
        Body::Vote { last, transfer } => [3, last.index, last.term, u64::from(*transfer)],
        Body::VoteReply { granted } => [4, u64::from(*granted), 0, 0],
        Body::Append {
            prev,
            entries,
            commit,
        } => [5, prev.index, entries.len() as u64, *commit],
        Body::AppendAccepted {
            matched,
            entry_term,
        } => [6, *matched, *entry_term, 0],
        Body::AppendRejected { prev, hint } => [7, *prev, hint.index, hint.term],
        Body::Heartbeat {
            matched,
            commit,
            round,
        } => [8, matched.index, *round, *commit],
        Body::HeartbeatReply { round, last, .. } => [9, *round, *last, 0],
        Body::ReadIndex { id } => [10, *id, 0, 0],
        Body::ReadIndexReply { id, index } => [11, *id, *index, 0],
        Body::TimeoutNow => [12, 0, 0, 0],
        Body::Recover { id, last } => [13, *id, *last, 0],
        Body::RecoverReply { id, last } => [14, *id, *last, 0],
        Body::LogBehind { commit } => [15, commit.index, commit.term, 0],
    };
    vec![from.0, to.0, *term, a, b, c, d]
}
