//! The owner of a data directory. A directory that belongs to another node or cluster, or has foreign files and no owner, is
//! rejected and never overwritten.
//!
//! The owner is recorded in two steps. First the directory is *claimed* by a file under a temporary name. Once the node's log is
//! durable, the claim is *confirmed* by renaming the file. So a directory with a confirmed owner and without a log has lost the
//! node's votes and acknowledged entries, and must not count as empty.
//!
//! The file gets either name only when its content is durable. After a power loss, a file that was not synced can show blocks
//! of a removed one, and the former identity of an emptied volume has a valid checksum.
//!
//! ```text
//!  0        8         12          20        28        36
//!  +--------+---------+-----------+---------+---------+----------------+------+----------+
//!  | magic  | version | cluster   | node    | dir id  | length, varint | name | checksum |
//!  +--------+---------+-----------+---------+---------+----------------+------+----------+
//!   numbers little-endian, CRC-32 of all bytes before it
//! ```
//!
//! Magic number, version and checksum are the same in all versions from 2 on. Version 1 had another checksum.
//!
//! The operator assigns the name, and the cluster assigns the id. A node that lost its disk returns under its name, but never
//! under its id. So the id is read from the directory, and only the name is configured ([`look`]). The directory id is drawn at
//! random when the directory is claimed. The cluster records it for each member, and rejects a node that returns with another
//! one, because that node has forgotten its votes.

use std::io::ErrorKind;

use bytes::Bytes;
use thiserror::Error;

use super::{
    forbids_start, is_bystander,
    marker::{MEMBER_DIR, MemberContents},
    removal,
};
use crate::{
    codec::{self, DecodeError, Decoder, put_bytes},
    env::{Disk, DiskError, read_past_bad_sectors},
    types::NodeId,
};

/// The file in the data directory.
pub(super) const FILE: &str = "IDENTITY";
/// The name of the file until the directory is complete.
pub(super) const PREPARED: &str = "IDENTITY.new";
/// The name of the file until its content is durable. It is never read.
pub(super) const DRAFT: &str = "IDENTITY.tmp";
const MAGIC: &[u8; 8] = b"SISYPHUS";
const VERSION: u32 = 2;
/// The version whose checksum was CRC-32C. It is recognised without its checksum.
const VERSION_CRC32C: u32 = 1;
const BYTES_MAX: usize = 512;
const CHECKSUM_BYTES: usize = 4;

/// The owner of a data directory: a node of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster id.
    pub cluster: u64,
    /// The node's id.
    pub node: NodeId,
    /// The node's name.
    pub name: String,
    /// The random id of the directory, drawn when it was claimed.
    pub data_dir_id: u64,
}

/// The age of the ownership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The directory is complete. Everything that a node stores must be there.
    Standing,
    /// The directory was claimed just now, or by a start that did not complete. It must be [confirmed](confirm).
    Fresh,
}

/// An unusable data directory.
#[derive(Clone, Debug, Error)]
pub enum IdentityError {
    /// The directory belongs to another node.
    #[error(
        "the data directory belongs to node {} ({:?}) of cluster {:x}, this is node {} ({:?}) of \
         cluster {:x}: correct `data_dir`, `node`, `name` or `cluster`",
        found.node.0, found.name, found.cluster, wanted.node.0, wanted.name, wanted.cluster
    )]
    Other {
        /// The owner.
        found: Identity,
        /// The node that tries to start.
        wanted: Identity,
    },
    /// The directory contains a file that is not part of the product.
    #[error(
        "the data directory holds `{0}`, which is not a file of SisyphusDB: move it away or choose another `data_dir`"
    )]
    Foreign(String),
    /// The directory contains data, but no identity.
    #[error("the data directory holds `{0}` but no {FILE} file: replace this node")]
    Nameless(String),
    /// The identity cannot be read.
    #[error("{file}: {error}")]
    Broken {
        /// The confirmed or the prepared file.
        file: &'static str,
        /// The error.
        error: DecodeError,
    },
    /// The identity has an unknown format version.
    #[error("{FILE} has format version {0}, this program reads version {VERSION}: {remedy}", remedy = remedy(*.0))]
    Version(u32),
    /// The disk returned an error.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// Returns the remedy for a directory of another format version.
fn remedy(version: u32) -> &'static str {
    match version {
        VERSION_CRC32C => {
            "release 0.1 wrote it; stop all members, run `sisyphus migrate --from DATA_DIR --to NEW_DIR` on each, and \
             start them with `--data-dir NEW_DIR`"
        }
        _ => "run the program that wrote it, or give this one a new, empty `data_dir`",
    }
}

/// Returns the owner of the data directory, or `None` if it is empty. An empty directory is durably empty
/// afterwards. Errors: [`claim`] would fail for every node. `ours` are the names that a node creates there.
pub async fn look(disk: &dyn Disk, ours: &[String]) -> Result<Option<Identity>, IdentityError> {
    let names = names(disk, ours).await?;
    let has = |wanted: &str| names.iter().any(|name| name == wanted);
    if has(FILE) {
        return read(disk, FILE).await.map(Some);
    }
    let other = names.iter().find(|name| *name != PREPARED);
    if !has(PREPARED) {
        if let Some(name) = other {
            return Err(IdentityError::Nameless(name.clone()));
        }
        // The directory is about to get an owner. Without this sync, a claim that was removed just now could
        // return after a power failure, when the cluster has already assigned its place to another id.
        disk.sync_dir("").await?;
        return Ok(None);
    }
    match read(disk, PREPARED).await {
        // Release 0.2 wrote the file in place, and was interrupted. Nothing else exists, so the directory counts as empty.
        Err(IdentityError::Broken { .. }) if other.is_none() => Ok(None),
        identity => identity.map(Some),
    }
}

/// Returns true if the owner of the data directory is confirmed: its first start, or its import, is complete.
pub async fn is_confirmed(disk: &dyn Disk) -> Result<bool, DiskError> {
    Ok(disk.list("").await?.iter().any(|name| name == FILE))
}

/// Returns those of `ours` and of the owner's files that are in the data directory. Errors: it has another name, and either no
/// node has claimed it or that name forbids a start.
async fn names(disk: &dyn Disk, ours: &[String]) -> Result<Vec<String>, IdentityError> {
    let mut names = disk.list("").await?;
    names.retain(|name| !is_bystander(name) && name != DRAFT);
    if let Some(at) = (names.iter()).position(|name| name.strip_suffix('/') == Some(MEMBER_DIR))
        && MemberContents::of(disk).await? != MemberContents::EtcdFiles
    {
        names.remove(at);
    }
    let known = |name: &String| name == FILE || name == PREPARED || ours.contains(name);
    let is_claimed = (names.iter()).any(|name| [FILE, PREPARED, removal::MARK].contains(&&**name));
    let is_refused = |name: &&String| !known(name) && (!is_claimed || forbids_start(name));
    if let Some(name) = names.iter().find(is_refused) {
        return Err(IdentityError::Foreign(name.clone()));
    }
    names.retain(known);
    if names.iter().any(|name| name == removal::MARK) {
        // The data of a former member was deleted, and has left empty directories.
        names.retain(|name| name == FILE || name == PREPARED);
    }
    Ok(names)
}

/// Claims an empty data directory for `identity`, durably, or checks that it is the owner. The directory ids may
/// differ. `ours` are the names that a node creates there.
pub async fn claim(
    disk: &dyn Disk,
    identity: Identity,
    ours: &[String],
) -> Result<Claim, IdentityError> {
    let (claim, _) = claim_and_list(disk, identity, ours).await?;
    Ok(claim)
}

/// Does the same, and also returns the names that were in the directory.
pub async fn claim_and_list(
    disk: &dyn Disk,
    identity: Identity,
    ours: &[String],
) -> Result<(Claim, Vec<String>), IdentityError> {
    let names = names(disk, ours).await?;
    let has = |wanted: &str| names.iter().any(|name| name == wanted);
    if has(FILE) {
        check(read(disk, FILE).await?, identity)?;
        return Ok((Claim::Standing, names));
    }
    match names.iter().find(|name| *name != PREPARED) {
        // No other file is created before the prepared file is durable.
        None => write(disk, &identity).await?,
        Some(_) if has(PREPARED) => check(read(disk, PREPARED).await?, identity)?,
        Some(name) => return Err(IdentityError::Nameless(name.clone())),
    }
    Ok((Claim::Fresh, names))
}

/// Records, durably, that a claimed data directory is complete.
pub async fn confirm(disk: &dyn Disk) -> Result<(), DiskError> {
    disk.rename(PREPARED, FILE).await?;
    disk.sync_dir("").await
}

/// Records, durably, the owner of a data directory whose other files are complete.
pub async fn write_identity(disk: &dyn Disk, identity: &Identity) -> Result<(), IdentityError> {
    write(disk, identity).await?;
    Ok(confirm(disk).await?)
}

fn check(found: Identity, wanted: Identity) -> Result<(), IdentityError> {
    let whose = |identity: &Identity| (identity.cluster, identity.node, identity.name.clone());
    match whose(&found) == whose(&wanted) {
        true => Ok(()),
        false => Err(IdentityError::Other { found, wanted }),
    }
}

async fn read(disk: &dyn Disk, name: &'static str) -> Result<Identity, IdentityError> {
    let file = disk.open(name).await?;
    let (version, identity) = decode(read_past_bad_sectors(file.as_ref(), 0, BYTES_MAX).await?)
        .map_err(|error| IdentityError::Broken { file: name, error })?;
    identity.ok_or(IdentityError::Version(version))
}

async fn write(disk: &dyn Disk, identity: &Identity) -> Result<(), IdentityError> {
    let file = match disk.create(DRAFT).await {
        Err(error) if error.kind == ErrorKind::AlreadyExists => {
            disk.remove(DRAFT).await?;
            disk.sync_dir("").await?;
            disk.create(DRAFT).await?
        }
        created => created?,
    };
    file.append(&encode(identity)).await?;
    file.sync().await?;
    disk.rename(DRAFT, PREPARED).await?;
    Ok(disk.sync_dir("").await?)
}

fn encode(identity: &Identity) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    out.extend_from_slice(MAGIC);
    out.extend_from_slice(&VERSION.to_le_bytes());
    out.extend_from_slice(&identity.cluster.to_le_bytes());
    out.extend_from_slice(&identity.node.0.to_le_bytes());
    out.extend_from_slice(&identity.data_dir_id.to_le_bytes());
    put_bytes(&mut out, identity.name.as_bytes());
    out.extend_from_slice(&codec::checksum(&out).to_le_bytes());
    out
}

/// Returns the format version, and the identity if the version is the current one.
fn decode(input: Bytes) -> Result<(u32, Option<Identity>), DecodeError> {
    let mut decoder = Decoder::new(input.clone());
    if decoder.take(MAGIC.len(), "a magic number of 8 bytes")? != MAGIC[..] {
        return Err(decoder.error("not the magic number of an identity file"));
    }
    let version = decoder.u32("a version")?;
    if version == VERSION_CRC32C {
        return Ok((version, None));
    }
    // The checksum is verified before the version, so that a flipped bit in the version is reported as
    // corruption.
    let body = input.len().saturating_sub(CHECKSUM_BYTES);
    let mut end = Decoder::new(input.slice(body..));
    if end.u32("a checksum")? != codec::checksum(&input[..body]) {
        return Err(decoder.error("checksum mismatch"));
    }
    if version != VERSION {
        return Ok((version, None));
    }
    let cluster = decoder.u64("a cluster")?;
    let node = NodeId(decoder.u64("a node")?);
    let data_dir_id = decoder.u64("a mark")?;
    let name = String::from_utf8_lossy(&decoder.bytes("a name")?).into_owned();
    decoder.u32("a checksum")?;
    decoder.finish()?;
    let identity = Identity {
        cluster,
        node,
        name,
        data_dir_id,
    };
    Ok((version, Some(identity)))
}

#[cfg(test)]
mod tests;
