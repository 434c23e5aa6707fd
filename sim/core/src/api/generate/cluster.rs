//! Requests of the Cluster and Maintenance services.

use sisyphus::rpc::proto::etcdserverpb::{self as pb, AlarmType, alarm_request::AlarmAction};

use super::OperationDraws;
use crate::api::ApiRequest;

/// An id that no member ever has.
const STRANGER: u64 = 999;

impl OperationDraws<'_> {
    /// Generates a request of an operator. No change of the membership among them is valid.
    pub(super) fn cluster_request(&mut self) -> ApiRequest {
        if self.memory.has_alarm && self.rng.chance(0.6) {
            return alarm(AlarmAction::Deactivate.into(), 0, AlarmType::Nospace.into());
        }
        // A founder is never a learner, whose promotion would be valid.
        let founder = self.rng.between(1, self.plan.nodes);
        let member = *self.rng.pick(&[founder, founder, STRANGER]);
        match self.rng.below(32) {
            0..2 => ApiRequest::MemberAdd(pb::MemberAddRequest {
                peer_urls: self.urls(),
                is_learner: self.rng.chance(0.3),
                name: self.sometimes(0.5, |_| "stranger".to_owned()),
                replaces: STRANGER,
            }),
            2..4 => ApiRequest::MemberRemove(pb::MemberRemoveRequest {
                id: *self.rng.pick(&[0, STRANGER]),
            }),
            4..7 => ApiRequest::MemberUpdate(pb::MemberUpdateRequest {
                id: STRANGER,
                peer_urls: self.urls(),
                introduction: self.sometimes(0.5, |draws| {
                    Some(pb::Introduction {
                        name: "stranger".to_owned(),
                        client_url: draws.urls().concat(),
                        first: draws.rng.chance(0.5),
                    })
                }),
            }),
            7 => ApiRequest::MemberPromote(pb::MemberPromoteRequest { id: member }),
            8..11 => ApiRequest::MemberList(pb::MemberListRequest {
                linearizable: self.rng.chance(0.5),
            }),
            11..14 => alarm(
                AlarmAction::Get.into(),
                self.sometimes(0.3, |_| member),
                self.variant(3),
            ),
            14..16 => alarm(
                self.variant(3),
                self.sometimes(0.3, |_| STRANGER),
                self.variant(3),
            ),
            16..19 => ApiRequest::Status(pb::StatusRequest {}),
            19 => ApiRequest::MoveLeader(pb::MoveLeaderRequest {
                target_id: self.sometimes(0.8, |_| member),
            }),
            20 => ApiRequest::Defragment(pb::DefragmentRequest {}),
            21..23 => ApiRequest::Hash(pb::HashRequest {}),
            23..28 => ApiRequest::HashKv(pb::HashKvRequest {
                revision: self.sometimes(0.7, Self::revision),
            }),
            28 => ApiRequest::Snapshot(pb::SnapshotRequest {}),
            _ => ApiRequest::Compact(pb::CompactionRequest {
                revision: self.revision(),
                physical: self.rng.chance(0.3),
            }),
        }
    }

    /// Returns the URLs of a member. The first choice and the last one are valid.
    fn urls(&mut self) -> Vec<String> {
        let valid = "http://stranger:1";
        let urls: &[&str] = match self.rng.below(10) {
            0..7 => &[valid],
            7 => &[],
            8 => &["http://stranger:0"],
            _ => &[valid, valid],
        };
        urls.iter().map(|url| (*url).to_owned()).collect()
    }
}

fn alarm(action: i32, member_id: u64, alarm: i32) -> ApiRequest {
    ApiRequest::Alarm(pb::AlarmRequest {
        action,
        member_id,
        alarm,
    })
}
