//! The contents of the network.

use sisyphus_base::types::NodeId;
use sisyphus_raft::{Body, Message, Notice, NoticeBody};

/// A message or a notice.
#[derive(Clone, Debug)]
pub enum Packet {
    Message(Message),
    Notice(Notice),
}

impl Packet {
    /// Returns the sender and the receiver.
    pub fn ends(&self) -> (NodeId, NodeId) {
        match self {
            Packet::Message(message) => (message.from, message.to),
            Packet::Notice(notice) => (notice.from, notice.to),
        }
    }

    /// Returns the name of the kind.
    pub fn kind(&self) -> &'static str {
        match self {
            Packet::Message(message) => message.body.kind(),
            Packet::Notice(_) => "notice",
        }
    }

    /// Returns whether it carries entries.
    pub fn has_entries(&self) -> bool {
        match self {
            Packet::Message(Message {
                body: Body::Append { entries, .. },
                ..
            })
            | Packet::Notice(Notice {
                body: NoticeBody::Entries { entries, .. },
                ..
            }) => !entries.is_empty(),
            _ => false,
        }
    }
}
