//! The list of members, as replicated state.
//!
//! ```text
//! members   format u8 = 1 | assigned varint | count varint | member*       ascending by id
//! member    id varint | name bytes | peer URL bytes | client URL bytes | started u8 (0 or 1)
//!           | data directory id u64 | supported version varint
//! ```
//!
//! A URL has the form `http://host:port`; it is empty if the member has none.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Serialize;

use crate::{
    codec::{DecodeError, Decoder, put_bytes, put_varint},
    config::{ADDRESS_BYTES_MAX, Config, NAME_BYTES_MAX},
    types::{Endpoint, NodeId, Scheme},
};

/// The reason for refusing a peer URL that [`Members::admits`] does not.
#[doc(hidden)]
pub const CERTIFICATE_REQUIRED: &str =
    "all members use TLS between peers: start the new one with --peer-cert-file";

/// Maximum number of members: the voters on both sides of a joint change, and learners.
pub const MEMBERS_MAX: usize = 16;

/// The highest possible id, which is the highest integer in a configuration file.
const ID_MAX: u64 = i64::MAX as u64;

/// The version of the format. No other version is read.
const FORMAT: u8 = 1;

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Member {
    /// Its id; never 0.
    pub id: NodeId,
    /// Its name. Empty until a member that was added without a name has started, and if another member has
    /// replaced this one and taken its name.
    pub name: String,
    /// The URL for the other members. `None` if another member has taken it: it replaces this one, or has moved there.
    pub peer: Option<Endpoint>,
    /// The URL for clients. `None` until the member has started.
    pub client: Option<Endpoint>,
    /// True once the member has started. From then on it may have voted, so it must not restart with an empty
    /// data directory.
    pub started: bool,
    /// The random id of its data directory; 0 until the member has started. A node with this member id and
    /// another directory has lost its disk.
    pub data_dir_id: u64,
    /// The newest cluster version that the member announced to support; 0 until it has started.
    pub supported_version: u32,
}

/// Returns the words by which a message names a member: its name, which is safe for a terminal, or else its id.
pub fn member_label(id: NodeId, name: &str) -> String {
    if name.is_empty() {
        return format!("member {}", id.0);
    }
    name.escape_debug().to_string()
}

/// The members of a cluster by id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Members {
    /// The highest id that was ever assigned; 0 for an empty list.
    assigned: u64,
    /// The members.
    by_id: BTreeMap<NodeId, Member>,
}

/// A rejected change of the list.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembersError {
    /// There is no member with this id.
    #[error("member not found")]
    NotFound(NodeId),
    /// Another member has this name.
    #[error("member name {0:?} is taken by member {1}")]
    NameTaken(String, NodeId),
    /// Another member has this peer URL.
    #[error("Peer URLs already exists")]
    PeerTaken(Endpoint, NodeId),
    /// There are [`MEMBERS_MAX`] members.
    #[error("there are {MEMBERS_MAX} members already")]
    TooMany,
    /// The highest possible id has been assigned.
    #[error("there are no ids left")]
    NoIdLeft,
    /// A name or an address is too long.
    #[error("the {what} {text:?}… is longer than {max} bytes")]
    TooLong {
        /// "name" or "address".
        what: &'static str,
        /// The beginning of the text.
        text: String,
        /// The maximum length in bytes.
        max: usize,
    },
}

impl Member {
    /// Creates a member that is known by its id alone.
    pub fn new(id: NodeId) -> Member {
        Member {
            id,
            name: String::new(),
            peer: None,
            client: None,
            started: false,
            data_dir_id: 0,
            supported_version: 0,
        }
    }

    /// Returns true if its peer URL has this host and port. With either scheme they reach the same process.
    pub(crate) fn listens_at(&self, url: &Endpoint) -> bool {
        let own = self.peer.as_ref();
        own.is_some_and(|own| own.host() == url.host() && own.port == url.port)
    }
}

impl Members {
    /// Returns the initial members of a checked configuration.
    pub fn configured(config: &Config) -> Members {
        Members::founding(config.members.iter().map(|member| {
            let urls = config.urls(&member.peer, &member.client);
            let (peer, client) = urls.unzip();
            Member {
                name: member.name.clone(),
                peer,
                client,
                ..Member::new(member.id)
            }
        }))
    }

    /// Creates the list that a cluster is founded with. If two members have the same id, the last one counts.
    pub fn founding(members: impl IntoIterator<Item = Member>) -> Members {
        let by_id: BTreeMap<NodeId, Member> = members.into_iter().map(|m| (m.id, m)).collect();
        Members {
            assigned: by_id.keys().next_back().map_or(0, |id| id.0),
            by_id,
        }
    }

    /// Creates a list of members without names and addresses, for transports that address nodes by id.
    pub fn nameless(ids: impl IntoIterator<Item = NodeId>) -> Members {
        Members::founding(ids.into_iter().map(Member::new))
    }

    /// Returns true if there are no members: no change of the membership was ever applied.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// The number of members.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// All members, ascending by id.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Member> + DoubleEndedIterator {
        self.by_id.values()
    }

    /// Returns the member with this id.
    pub fn get(&self, id: NodeId) -> Option<&Member> {
        self.by_id.get(&id)
    }

    /// Returns the member with this name.
    pub fn named(&self, name: &str) -> Option<&Member> {
        self.iter().find(|member| member.name == name)
    }

    /// Returns the ids of the data directories of all members that have started.
    pub fn data_dir_ids(&self) -> impl Iterator<Item = u64> {
        let ids = self.by_id.values().map(|member| member.data_dir_id);
        ids.filter(|id| *id != 0)
    }

    /// Returns the newest cluster version that every member supports; 0 if a member has never announced one.
    pub fn supported_version(&self) -> u32 {
        let supported = self.iter().map(|member| member.supported_version);
        supported.min().unwrap_or(0)
    }

    /// Returns true if a new member may start with this peer URL. It needs a certificate once all others have one.
    #[doc(hidden)]
    pub fn admits(&self, peer: &Endpoint) -> bool {
        let started = self.iter().filter(|member| member.started);
        let mut urls = started.filter_map(|member| member.peer.as_ref()).peekable();
        let is_plain = |url: &Endpoint| url.scheme == Scheme::Http;
        !is_plain(peer) || urls.peek().is_none() || urls.any(is_plain)
    }

    /// Returns true if this id was assigned and its member has been removed. False for an id that was
    /// assigned after this list was made.
    pub fn was_removed(&self, id: NodeId) -> bool {
        (1..=self.assigned).contains(&id.0) && !self.by_id.contains_key(&id)
    }

    /// Returns true if this list contains or has contained a member that was added after `other` was made.
    pub fn is_newer_than(&self, other: &Members) -> bool {
        self.assigned > other.assigned
    }

    /// Adds a member that has not started, and returns its new id.
    pub fn add(&mut self, name: &str, peer: Endpoint) -> Result<NodeId, MembersError> {
        let id = NodeId(self.assigned + 1);
        self.put(Member {
            name: name.to_owned(),
            peer: Some(peer),
            ..Member::new(id)
        })?;
        Ok(id)
    }

    /// Inserts a member, or replaces the one with the same id. Errors: the list is unchanged.
    pub fn put(&mut self, member: Member) -> Result<(), MembersError> {
        check(&member)?;
        let others = || self.iter().filter(|other| other.id != member.id);
        let has_name = |other: &&Member| !member.name.is_empty() && other.name == member.name;
        if let Some(other) = others().find(has_name) {
            return Err(MembersError::NameTaken(member.name, other.id));
        }
        // A list of release 0.3 can have one address with both schemes, so a member may keep its URL in any case.
        let keeps_url = self
            .get(member.id)
            .is_some_and(|old| old.peer == member.peer);
        if let Some(peer) = member.peer.as_ref().filter(|_| !keeps_url)
            && let Some(other) = others().find(|other| other.listens_at(peer))
        {
            return Err(MembersError::PeerTaken(peer.clone(), other.id));
        }
        if others().count() >= MEMBERS_MAX {
            return Err(MembersError::TooMany);
        }
        if member.id.0 > ID_MAX {
            return Err(MembersError::NoIdLeft);
        }
        self.assigned = self.assigned.max(member.id.0);
        self.by_id.insert(member.id, member);
        Ok(())
    }

    /// Removes a member. Its id stays assigned.
    pub fn remove(&mut self, id: NodeId) -> Result<Member, MembersError> {
        self.by_id.remove(&id).ok_or(MembersError::NotFound(id))
    }

    /// Removes all members for which `stays` returns false.
    pub fn retain(&mut self, stays: impl Fn(NodeId) -> bool) {
        self.by_id.retain(|id, _| stays(*id));
    }

    /// Encodes the list.
    pub fn encode(&self) -> Bytes {
        let mut out = vec![FORMAT];
        put_varint(&mut out, self.assigned);
        put_varint(&mut out, self.by_id.len() as u64);
        for member in self.iter() {
            put_varint(&mut out, member.id.0);
            put_bytes(&mut out, member.name.as_bytes());
            for endpoint in [&member.peer, &member.client] {
                let url = endpoint.as_ref().map(Endpoint::http_url);
                put_bytes(&mut out, url.unwrap_or_default().as_bytes());
            }
            out.push(u8::from(member.started));
            out.extend_from_slice(&member.data_dir_id.to_le_bytes());
            put_varint(&mut out, member.supported_version.into());
        }
        out.into()
    }

    /// Decodes a list. Errors: the bytes are not exactly what [`Members::encode`] returns for some list.
    pub fn decode(input: Bytes) -> Result<Members, DecodeError> {
        let mut input = Decoder::new(input);
        if input.u8("the format of a list of members")? != FORMAT {
            return Err(input.error("a list of members of an unknown format"));
        }
        let mut members = Members {
            assigned: input.varint("the highest assigned id")?,
            by_id: BTreeMap::new(),
        };
        let count = input.varint("a number of members")?;
        if count > MEMBERS_MAX as u64 || members.assigned > ID_MAX {
            return Err(input.error("too many members, or too high an id"));
        }
        for _ in 0..count {
            let member = decode_member(&mut input)?;
            let last = members.by_id.keys().next_back().map_or(0, |id| id.0);
            if member.id.0 <= last || member.id.0 > members.assigned {
                return Err(input.error("an id out of order, or never assigned"));
            }
            members.by_id.insert(member.id, member);
        }
        input.finish()?;
        Ok(members)
    }
}

fn decode_member(input: &mut Decoder) -> Result<Member, DecodeError> {
    let member = Member {
        id: NodeId(input.varint("a member id")?),
        name: text(input, "a name")?,
        peer: endpoint(input, "a peer URL")?,
        client: endpoint(input, "a client URL")?,
        started: match input.u8("a flag")? {
            0 => false,
            1 => true,
            _ => return Err(input.error("a flag that is neither 0 nor 1")),
        },
        data_dir_id: input.u64("a data directory id")?,
        supported_version: match input.varint("a supported version")?.try_into() {
            Ok(version) => version,
            Err(_) => return Err(input.error("a version above 32 bits")),
        },
    };
    check(&member).map_err(|_| input.error("a name or an address that is too long"))?;
    Ok(member)
}

/// Decodes a URL. Only the form that is written is accepted, so that equal lists have equal bytes.
fn endpoint(input: &mut Decoder, what: &'static str) -> Result<Option<Endpoint>, DecodeError> {
    let text = text(input, what)?;
    if text.is_empty() {
        return Ok(None);
    }
    match text.parse::<Endpoint>() {
        Ok(endpoint) if endpoint.http_url() == text => Ok(Some(endpoint)),
        _ => Err(input.error("a text that is not a URL")),
    }
}

fn text(input: &mut Decoder, what: &'static str) -> Result<String, DecodeError> {
    let bytes = input.bytes(what)?;
    match std::str::from_utf8(&bytes) {
        Ok(text) => Ok(text.to_owned()),
        Err(_) => Err(input.error("a text that is not UTF-8")),
    }
}

/// Rejects names and addresses that are too long.
fn check(member: &Member) -> Result<(), MembersError> {
    let check_length = |what, text: &str, max| match text.len() > max {
        true => Err(MembersError::TooLong {
            what,
            text: text.chars().take(32).collect(),
            max,
        }),
        false => Ok(()),
    };
    check_length("name", &member.name, NAME_BYTES_MAX)?;
    for endpoint in [&member.peer, &member.client].into_iter().flatten() {
        check_length("address", &endpoint.authority(), ADDRESS_BYTES_MAX)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
