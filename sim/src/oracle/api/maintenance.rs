//! The responses about checksums, snapshots, members and alarms.

use std::collections::BTreeSet;

use sisyphus::{
    cluster::{Member, Roster},
    codec::checksum_append,
    machine::KeyRange,
    raft::Aim,
    rpc::proto::etcdserverpb as pb,
    types::{NodeId, Revision},
};
use sisyphus_sim_core::api::ApiResponse;

use super::{encoding::RightAnswer, reads::ReadCheck, requests::natural};
use crate::oracle::reference::StoreMoment;

/// The size of the blocks of a snapshot, and of the checksum behind them, in bytes.
const SNAPSHOT_BLOCK_BYTES: usize = 512;
const SNAPSHOT_CHECKSUM_BYTES: usize = 32;

impl ReadCheck<'_> {
    pub(super) fn hash(&self, asked: Revision) -> Vec<RightAnswer> {
        let from = self.window.start.caught_up;
        // The compacted revision is read afterwards.
        let compactions: BTreeSet<Revision> = self
            .window
            .reference
            .since(from)
            .map(StoreMoment::compacted)
            .collect();
        let found = match self.response {
            Some(ApiResponse::HashKv(response)) => natural(response.compact_revision).max(1),
            _ => 0,
        };
        self.each(from, |moment, _| {
            let revision = moment.readable(asked)?;
            let compacted = compactions
                .get(&found)
                .copied()
                .unwrap_or(moment.compacted());
            Ok(ApiResponse::HashKv(pb::HashKvResponse {
                header: self.header.local(),
                hash: self.shown_hash(moment, revision),
                compact_revision: if compacted > 1 { compacted as i64 } else { -1 },
                hash_revision: revision as i64,
            }))
        })
    }

    /// With etcd's settings, a store without keys has etcd's checksum.
    pub(super) fn shown_hash(&self, moment: StoreMoment<'_>, revision: Revision) -> u32 {
        match key_hash(moment, revision) {
            0 if self.has_etcd_settings => 1_084_519_789,
            hash => hash,
        }
    }

    /// With etcd's settings, a member that its tools have added as a voter is shown as one.
    fn passes_for_voter(&self, id: NodeId, roster: &Roster) -> bool {
        let is_joining = |member: &Member| !member.started && !member.name.is_empty();
        self.has_etcd_settings
            && roster.membership.learners.get(&id) == Some(&Aim::Vote)
            && roster.members.get(id).is_some_and(|it| !is_joining(it))
    }

    /// The contents of snapshots are checked by restoring them. Here their length must be that of a complete one.
    pub(super) fn snapshot(&self) -> Vec<RightAnswer> {
        let is_whole = |response: &&ApiResponse| {
            let ApiResponse::Snapshot(parts) = response else {
                return false;
            };
            parts.iter().map(|part| part.blob.len()).sum::<usize>() % SNAPSHOT_BLOCK_BYTES
                == SNAPSHOT_CHECKSUM_BYTES
        };
        let whole = self.response.filter(is_whole).cloned();
        self.each(self.window.start.fresh, |moment, caller| {
            moment.users().check_root(caller)?;
            Ok(whole.clone().unwrap_or(ApiResponse::Snapshot(Vec::new())))
        })
    }

    /// A list that may be stale also has the members that the node has learned of otherwise.
    pub(super) fn members(&self, is_linearizable: bool) -> Vec<RightAnswer> {
        let header = self.header.local();
        let members = match (self.roster.filter(|_| is_linearizable), self.response) {
            (Some(roster), _) => Vec::from_iter(roster.members.iter().map(|member| pb::Member {
                id: member.id.0,
                name: member.name.clone(),
                peer_urls: member.peer.iter().map(ToString::to_string).collect(),
                client_urls: member.client.iter().map(ToString::to_string).collect(),
                is_learner: !roster.membership.electors().any(|voter| voter == member.id)
                    && !self.passes_for_voter(member.id, roster),
                started: member.started,
            })),
            (None, Some(ApiResponse::MemberList(found))) => found.members.clone(),
            _ => Vec::new(),
        };
        vec![Ok(ApiResponse::MemberList(pb::MemberListResponse {
            header,
            members,
        }))]
    }

    /// A node that has lost the leader's reply reports success if the member is a voter, whoever has made it one.
    pub(super) fn promoted(&self, id: u64) -> Vec<RightAnswer> {
        let Some(response @ ApiResponse::MemberPromote(found)) = self.response else {
            return Vec::new();
        };
        let is_voter = found
            .members
            .iter()
            .any(|member| member.id == id && !member.is_learner);
        Vec::from_iter(is_voter.then(|| Ok(response.clone())))
    }

    pub(super) fn status(&self) -> Vec<RightAnswer> {
        let Some(ApiResponse::Status(found)) = self.response else {
            return Vec::new();
        };
        let window = self.window;
        let is_learner = |roster: &Roster| {
            roster.membership.learners.contains_key(&window.facts.node)
                && !self.passes_for_voter(window.facts.node, roster)
        };
        // Faults cause further ones.
        let is_checked =
            |error: &str| error.ends_with("no leader") || error.starts_with("memberID:0 ");
        // During a transfer a leader is named that takes no requests.
        // A node that is starting answers late, and may have lost its leader by then.
        let has_waited = window.now_us > window.start.began_us;
        let lacks_leader = (!window.facts.has_leader || has_waited) && found.leader == 0;
        let states = window.reference.since(window.start.local);
        let states = states.map(|moment| {
            let no_space = (!moment.alarms().is_empty()).then_some("memberID:0 alarm:NOSPACE ");
            let is_corrupt = moment.corrupt().contains(&NodeId(0));
            let alarms = [no_space, is_corrupt.then_some("memberID:0 alarm:CORRUPT ")];
            (moment.revision(), alarms)
        });
        let empty = window.began_empty().then_some((1, [None; 2]));
        let statuses = empty.into_iter().chain(states).map(|(revision, alarms)| {
            let mut owed = Vec::from_iter(alarms.into_iter().flatten());
            owed.extend(lacks_leader.then_some("etcdserver: no leader"));
            let checked = found.errors.iter().filter(|error| is_checked(error));
            let errors = match checked.eq(&owed) {
                true => found.errors.clone(),
                false => owed.into_iter().map(str::to_owned).collect(),
            };
            Ok(ApiResponse::Status(pb::StatusResponse {
                header: self.header.at(revision),
                version: "3.6.13".to_owned(),
                server_version: env!("CARGO_PKG_VERSION").to_owned(),
                leader: found.leader.max(u64::from(!lacks_leader)),
                raft_term: self.header.0.raft_term,
                raft_applied_index: found.raft_applied_index.min(window.reference.applied()),
                is_learner: self.roster.map_or(found.is_learner, is_learner),
                errors,
                db_size: found.db_size.max(1),
                ..found.clone()
            }))
        });
        statuses.collect()
    }

    /// Alarms of single members depend on their disks, and end when they are removed.
    pub(super) fn alarms(&self, request: &pb::AlarmRequest) -> Vec<RightAnswer> {
        let Some(ApiResponse::Alarm(found)) = self.response else {
            return Vec::new();
        };
        // An alarm that was ended is reported as long as the node has it.
        let (is_get, is_end) = (
            request.action == 0,
            request.action == 2 && !found.alarms.is_empty(),
        );
        if !is_get && !is_end {
            return Vec::new();
        }
        let is_asked = |alarm: &pb::AlarmMember| {
            [0, alarm.member_id].contains(&request.member_id)
                && [0, alarm.alarm].contains(&request.alarm)
        };
        self.each(self.window.start.caught_up, |moment, _| {
            let by_hand = moment.alarms().iter().map(|member| pb::AlarmMember {
                member_id: member.0,
                alarm: 1,
            });
            let of_members = found
                .alarms
                .iter()
                .copied()
                .filter(|alarm| match alarm.alarm {
                    1 => !self.window.is_calm && alarm.member_id != 0,
                    _ => moment
                        .corrupt()
                        .iter()
                        .any(|member| member.0 == alarm.member_id),
                });
            let alarms = by_hand.chain(of_members).filter(is_asked).collect();
            Ok(ApiResponse::Alarm(pb::AlarmResponse {
                header: self.header.local(),
                alarms,
            }))
        })
    }
}

/// Returns the checksum of all keys at a revision. Backups record it, so its formula never changes.
fn key_hash(moment: StoreMoment<'_>, revision: Revision) -> u32 {
    moment
        .store
        .range(&KeyRange::all(), revision)
        .fold(0, |hash, kv| {
            let numbers = [
                kv.create_revision,
                kv.mod_revision,
                kv.version,
                kv.lease as u64,
                kv.key.len() as u64,
            ];
            checksum_append(
                hash,
                &[
                    numbers.map(u64::to_le_bytes).as_flattened(),
                    &kv.key,
                    &kv.value,
                ]
                .concat(),
            )
        })
}
