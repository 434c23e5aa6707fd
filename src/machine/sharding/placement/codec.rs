//! The encoding of the placement and of its changes. The fields in brackets exist from cluster version 5 on.
//!
//! ```text
//! placement  version varint | replicas u8 | membership | leaving node varint* | drained node varint*
//!            | (node varint | zone bytes)* | (place | changed varint | report)*
//!            | [rebuild after varint | system voters u8, or 0 | standby node varint* | epoch of each shard]
//! epoch      0 varint: none   number varint | survivor varint | revision varint
//! place      node varint* | leader varint | pinned u8
//! report     index varint | revision varint | membership
//! change     1 u8 | version varint | (shard varint | place)*     place
//!            2 u8 | node varint*                                 leave
//!            3 u8 | node varint | zone bytes                     zone
//!            4 u8 | node varint | drained u8                     drain
//!            5 u8 | replicas u8                                  replicas
//!            6 u8 | seconds varint                               rebuild after
//!            7 u8 | voters u8, or 0                              system voters
//! ```

use super::{
    PlacedShard, PlacementChange, REPLICA_COUNTS, SYSTEM_VOTER_COUNTS, ShardEpoch, ShardPlace,
    ShardPlacement, ShardReport, ZONE_BYTES_MAX,
};
use crate::{
    codec::{DecodeError, Decoder, put_bytes, put_varint},
    command::list,
    raft::Membership,
    sharding::command::{epoch, flag, shard},
    state::settings::{members, put_members},
    types::NodeId,
};

impl ShardPlacement {
    /// Appends the placement to `out`, with the fields of cluster version 5 if it `is_extended`.
    pub(in crate::sharding) fn encode(&self, out: &mut Vec<u8>, is_extended: bool) {
        put_varint(out, self.version);
        out.push(self.replicas);
        self.membership.encode(out);
        put_members(out, &self.leaving);
        put_members(out, &self.drained);
        put_varint(out, self.zones.len() as u64);
        for (node, zone) in &self.zones {
            put_zone(out, *node, zone);
        }
        put_varint(out, self.shards.len() as u64);
        for placed in &self.shards {
            placed.place.encode(out);
            put_varint(out, placed.changed);
            placed.report.encode(out);
        }
        if is_extended {
            put_varint(out, self.rebuild_after_s);
            out.push(self.system_voters.unwrap_or(0));
            put_members(out, &self.standbys);
            for placed in &self.shards {
                put_varint(out, placed.epoch_number().into());
                if let Some(epoch) = placed.epoch {
                    put_varint(out, epoch.survivor.0);
                    put_varint(out, epoch.revision);
                }
            }
        }
    }

    pub(in crate::sharding) fn decode(
        input: &mut Decoder,
        is_extended: bool,
    ) -> Result<ShardPlacement, DecodeError> {
        let mut placement = ShardPlacement {
            version: input.varint("a version")?,
            replicas: replicas(input)?,
            rebuild_after_s: 0,
            system_voters: None,
            standbys: Default::default(),
            membership: Membership::decode(input)?,
            leaving: members(input)?,
            drained: members(input)?,
            zones: list(input, zone)?.into_iter().collect(),
            shards: list(input, |input| {
                Ok(PlacedShard {
                    place: ShardPlace::decode(input)?,
                    changed: input.varint("a revision")?,
                    report: ShardReport::decode(input)?,
                    epoch: None,
                })
            })?,
        };
        if is_extended {
            placement.rebuild_after_s = input.varint("a number of seconds")?;
            placement.system_voters = system_voters(input)?;
            placement.standbys = members(input)?;
            for placed in &mut placement.shards {
                if let number @ 1.. = epoch(input)? {
                    placed.epoch = Some(ShardEpoch {
                        number,
                        survivor: NodeId(input.varint("a node")?),
                        revision: input.varint("a revision")?,
                    });
                }
            }
        }
        Ok(placement)
    }
}

impl PlacementChange {
    pub(in crate::sharding) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            PlacementChange::Place(version, places) => {
                out.push(1);
                put_varint(out, *version);
                put_varint(out, places.len() as u64);
                for (shard, place) in places {
                    put_varint(out, shard.0.into());
                    place.encode(out);
                }
            }
            PlacementChange::Leave(nodes) => {
                out.push(2);
                put_members(out, nodes);
            }
            PlacementChange::Zone(node, zone) => {
                out.push(3);
                put_zone(out, *node, zone);
            }
            PlacementChange::Drain(node, is_drained) => {
                out.push(4);
                put_varint(out, node.0);
                out.push((*is_drained).into());
            }
            PlacementChange::Replicas(replicas) => out.extend([5, *replicas]),
            PlacementChange::RebuildAfter(seconds) => {
                out.push(6);
                put_varint(out, *seconds);
            }
            PlacementChange::SystemVoters(count) => out.extend([7, count.unwrap_or(0)]),
        }
    }

    pub(in crate::sharding) fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(match input.u8("the kind of a change of the placement")? {
            1 => PlacementChange::Place(
                input.varint("a version")?,
                list(input, |input| {
                    Ok((shard(input)?, ShardPlace::decode(input)?))
                })?,
            ),
            2 => PlacementChange::Leave(members(input)?),
            3 => zone(input).map(|(node, zone)| PlacementChange::Zone(node, zone))?,
            4 => PlacementChange::Drain(NodeId(input.varint("a node")?), flag(input)?),
            5 => PlacementChange::Replicas(replicas(input)?),
            6 => PlacementChange::RebuildAfter(input.varint("a number of seconds")?),
            7 => PlacementChange::SystemVoters(system_voters(input)?),
            _ => return Err(input.error("an unknown change of the placement")),
        })
    }
}

impl ShardPlace {
    fn encode(&self, out: &mut Vec<u8>) {
        put_members(out, &self.nodes);
        put_varint(out, self.leader.0);
        out.push(self.is_pinned.into());
    }

    fn decode(input: &mut Decoder) -> Result<ShardPlace, DecodeError> {
        let place = ShardPlace {
            nodes: members(input)?,
            leader: NodeId(input.varint("a node")?),
            is_pinned: flag(input)?,
        };
        match place.nodes.contains(&place.leader) {
            true => Ok(place),
            false => Err(input.error("a leader without a replica")),
        }
    }
}

impl ShardReport {
    pub(in crate::sharding) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.index);
        put_varint(out, self.revision);
        self.membership.encode(out);
    }

    pub(in crate::sharding) fn decode(input: &mut Decoder) -> Result<ShardReport, DecodeError> {
        Ok(ShardReport {
            index: input.varint("an index")?,
            revision: input.varint("a revision")?,
            membership: Membership::decode(input)?,
        })
    }
}

fn replicas(input: &mut Decoder) -> Result<u8, DecodeError> {
    let replicas = Some(input.u8("a number of replicas")?);
    (replicas.filter(|it| REPLICA_COUNTS.contains(it)))
        .ok_or_else(|| input.error("a number of replicas that cannot be"))
}

fn system_voters(input: &mut Decoder) -> Result<Option<u8>, DecodeError> {
    match input.u8("a number of voters")? {
        0 => Ok(None),
        count if SYSTEM_VOTER_COUNTS.contains(&count) => Ok(Some(count)),
        _ => Err(input.error("a number of voters that cannot be")),
    }
}

fn put_zone(out: &mut Vec<u8>, node: NodeId, zone: &str) {
    put_varint(out, node.0);
    put_bytes(out, zone.as_bytes());
}

fn zone(input: &mut Decoder) -> Result<(NodeId, String), DecodeError> {
    let node = NodeId(input.varint("a node")?);
    match String::from_utf8(input.bytes("a zone")?.to_vec()) {
        Ok(zone) if zone.len() <= ZONE_BYTES_MAX => Ok((node, zone)),
        _ => Err(input.error("a zone that is no short text")),
    }
}
