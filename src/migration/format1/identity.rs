//! The owner of a data directory.
//!
//! ```text
//! IDENTITY   magic "SISYPHUS" | version u32 | cluster u64 | node u64 | directory id u64 | name bytes | checksum u32
//! ```

use super::{
    error::{Result, undecodable},
    source::{header, read_whole},
};
use crate::{
    codec::{DecodeError, Decoder},
    env::Disk,
    node::Identity,
    types::NodeId,
};

/// The file in the data directory.
pub(super) const FILE: &str = "IDENTITY";

/// Reads the owner of a data directory.
pub(super) async fn read(disk: &dyn Disk) -> Result<Identity> {
    let content = header(FILE, &read_whole(disk, FILE).await?, b"SISYPHUS")?;
    decode(content).map_err(undecodable(FILE, 0))
}

fn decode(mut input: Decoder) -> std::result::Result<Identity, DecodeError> {
    let identity = Identity {
        cluster: input.u64("a cluster")?,
        node: NodeId(input.u64("a node")?),
        data_dir_id: input.u64("a directory id")?,
        name: String::from_utf8_lossy(&input.bytes("a name")?).into_owned(),
    };
    input.finish()?;
    Ok(identity)
}
