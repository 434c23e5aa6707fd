//! The meaning of requests: the defects for which one is invalid, and the command that a valid one stands for.

mod users;

use bytes::Bytes;
use sisyphus::{
    config::{KEY_BYTES_MAX, Limits},
    gateway::LEASE_TTL_MAX,
    machine::{
        Compare, KeyRange, Op, Query, RangeEnd, Relation, Request, Selection, SortBy,
        TXN_DEPTH_MAX, Target, Txn,
    },
    rpc::proto::{
        etcdserverpb::{self as pb, compare::TargetUnion, request_op},
        v3electionpb::LeaderKey,
    },
    types::NodeId,
};
use sisyphus_sim_core::{api::ApiRequest, oracle::calls::CallFacts};
use tonic::Code;

use super::encoding::ExpectedError;
use crate::oracle::reference::is_written_twice;

/// The most operations in a list of a transaction.
const OPERATIONS_MAX: usize = 128;

/// The translation of one request. It continues after a defect, to find all of them.
pub(super) struct Translation<'a> {
    limits: &'a Limits,
    pub defects: Vec<ExpectedError>,
}

/// The meaning of a request.
pub(super) struct TranslatedRequest {
    /// The command that it stands for, even if it has defects; `None` if it needs none.
    pub command: Option<Request>,
    /// Its defects. A server reports any of them.
    pub defects: Vec<ExpectedError>,
}

/// Translates the request of a call. The server's choices are taken from `logged`.
pub(super) fn translate(facts: &CallFacts, logged: Option<&Request>) -> TranslatedRequest {
    let mut translation = Translation::new(facts);
    TranslatedRequest {
        command: translation.request(&facts.request, logged),
        defects: translation.defects,
    }
}

/// Converts a revision or a limit. A negative one stands for 0.
pub(super) fn natural(number: i64) -> u64 {
    number.max(0) as u64
}

/// Converts a range in etcd's encoding.
pub(super) fn key_range(key: &Bytes, end: &Bytes) -> KeyRange {
    let end = match end[..] {
        [] => RangeEnd::Single,
        [0] => RangeEnd::Unbounded,
        _ => RangeEnd::Before(end.clone()),
    };
    KeyRange {
        start: key.clone(),
        end,
    }
}

impl<'a> Translation<'a> {
    pub fn new(facts: &'a CallFacts) -> Self {
        Translation {
            limits: &facts.limits,
            defects: Vec::new(),
        }
    }

    /// Records a defect, with a part of its message, unless `is_valid`.
    fn require(&mut self, is_valid: bool, text: &str) {
        if !is_valid {
            self.defects
                .push(ExpectedError::new(Code::InvalidArgument, text));
        }
    }

    fn request(&mut self, request: &ApiRequest, logged: Option<&Request>) -> Option<Request> {
        use ApiRequest::*;
        let of = |op| Request::Txn(sisyphus::machine::Txn::of(op));
        Some(match request {
            Range(range) | RangeStream(range) => {
                let (_, selection) = self.range(range);
                if matches!(request, RangeStream(_)) && selection != Selection::default() {
                    self.defects.push(ExpectedError::new(
                        Code::Unimplemented,
                        "sorted or filtered stream",
                    ));
                }
                return None;
            }
            Put(put) => of(self.put(put)),
            DeleteRange(delete) => of(self.delete(delete)),
            Txn(txn) => Request::Txn(self.whole_txn(txn)),
            Compact(compact) => Request::Compact(natural(compact.revision)),
            LeaseGrant(grant) => self.grant(grant, logged),
            LeaseRevoke(revoke) => Request::LeaseRevoke(revoke.id),
            Unlock(unlock) => {
                self.require(!unlock.key.is_empty(), "key is not provided");
                of(Op::delete(KeyRange::single(unlock.key.clone())))
            }
            Proclaim(proclaim) => self.as_leader(&proclaim.leader, |leader| Op::PutLeased {
                key: leader.key.clone(),
                value: Some(proclaim.value.clone()),
                lease: Some(leader.lease),
                want_previous: false,
            })?,
            Resign(resign) => self.as_leader(&resign.leader, |leader| {
                Op::delete(KeyRange::single(leader.key.clone()))
            })?,
            Alarm(alarm) => self.alarm(alarm)?,
            MemberAdd(add) => {
                self.urls(&add.peer_urls);
                self.require(!add.is_learner, "omit isLearner");
                return None;
            }
            MemberUpdate(update) => {
                self.urls(&update.peer_urls);
                update
                    .introduction
                    .iter()
                    .for_each(|it| self.urls(std::slice::from_ref(&it.client_url)));
                return None;
            }
            _ => Request::Auth(self.auth_change(request, logged)?),
        })
    }

    fn keys(&mut self, key: &Bytes, end: &Bytes) -> KeyRange {
        self.require(!key.is_empty(), "key is not provided");
        self.require(
            key.len().max(end.len()) <= KEY_BYTES_MAX,
            "limits.key_bytes_max",
        );
        key_range(key, end)
    }

    fn value(&mut self, value: &Bytes) -> Bytes {
        self.require(
            value.len() <= self.limits.value_bytes_max,
            "request is too large",
        );
        value.clone()
    }

    /// Translates a read.
    pub fn range(&mut self, range: &pb::RangeRequest) -> (Query, Selection) {
        let sorts = [
            SortBy::Key,
            SortBy::Version,
            SortBy::CreateRevision,
            SortBy::ModRevision,
            SortBy::Value,
        ];
        let sort_by = sorts.get(range.sort_target as usize).copied();
        self.require(sort_by.is_some(), "invalid sort option");
        self.require(range.sort_order <= 2, "invalid sort option");
        let between =
            |least, most: i64| natural(least)..=if most == 0 { u64::MAX } else { natural(most) };
        let query = Query {
            revision: natural(range.revision),
            limit: natural(range.limit),
            count_only: range.count_only,
            keys_only: range.keys_only,
            ..Query::of(self.keys(&range.key, &range.range_end))
        };
        let selection = Selection {
            sort_by: sort_by.unwrap_or(SortBy::Key),
            is_descending: range.sort_order == 2,
            created: between(range.min_create_revision, range.max_create_revision),
            modified: between(range.min_mod_revision, range.max_mod_revision),
        };
        (query, selection)
    }

    fn put(&mut self, put: &pb::PutRequest) -> Op {
        self.require(
            !put.ignore_value || put.value.is_empty(),
            "value is provided",
        );
        self.require(!put.ignore_lease || put.lease == 0, "lease is provided");
        self.require(
            put.key.len() <= self.limits.key_bytes_max,
            "limits.key_bytes_max",
        );
        Op::PutLeased {
            key: self.keys(&put.key, &Bytes::new()).start,
            value: (!put.ignore_value).then_some(self.value(&put.value)),
            lease: (!put.ignore_lease).then_some(put.lease),
            want_previous: put.prev_kv,
        }
    }

    fn delete(&mut self, delete: &pb::DeleteRangeRequest) -> Op {
        let keys = self.keys(&delete.key, &delete.range_end);
        Op::Delete {
            keys,
            want_previous: delete.prev_kv,
        }
    }

    /// Translates a transaction that is not inside another one.
    pub fn whole_txn(&mut self, txn: &pb::TxnRequest) -> Txn {
        let txn = self.txn(txn, 0);
        self.require(
            !is_written_twice(&txn),
            "duplicate key given in txn request",
        );
        txn
    }

    fn txn(&mut self, txn: &pb::TxnRequest, depth: usize) -> Txn {
        let longest = txn
            .compare
            .len()
            .max(txn.success.len())
            .max(txn.failure.len());
        self.require(
            longest <= OPERATIONS_MAX,
            "too many operations in txn request",
        );
        self.require(depth <= TXN_DEPTH_MAX, "nested too deeply");
        let mut branch =
            |ops: &[pb::RequestOp]| ops.iter().filter_map(|op| self.op(op, depth)).collect();
        Txn {
            success: branch(&txn.success),
            failure: branch(&txn.failure),
            compares: txn
                .compare
                .iter()
                .map(|compare| self.compare(compare))
                .collect(),
        }
    }

    fn op(&mut self, op: &pb::RequestOp, depth: usize) -> Option<Op> {
        self.require(op.request.is_some(), "key not found");
        Some(match op.request.as_ref()? {
            request_op::Request::RequestRange(range) => {
                let (query, selection) = self.range(range);
                Op::Select(query, selection)
            }
            request_op::Request::RequestPut(put) => self.put(put),
            request_op::Request::RequestDeleteRange(delete) => self.delete(delete),
            request_op::Request::RequestTxn(txn) => Op::Txn(self.txn(txn, depth + 1)),
        })
    }

    fn compare(&mut self, compare: &pb::Compare) -> Compare {
        let relations = [
            Relation::Equal,
            Relation::Greater,
            Relation::Less,
            Relation::NotEqual,
        ];
        let relation = relations.get(compare.result as usize).copied();
        self.require(relation.is_some(), "invalid comparison result");
        self.require(compare.target <= 4, "invalid target");
        let (kind, number, value) = match compare.target_union.clone() {
            None => (compare.target, 0, Bytes::new()),
            Some(TargetUnion::Version(number)) => (0, number, Bytes::new()),
            Some(TargetUnion::CreateRevision(number)) => (1, number, Bytes::new()),
            Some(TargetUnion::ModRevision(number)) => (2, number, Bytes::new()),
            Some(TargetUnion::Value(value)) => (3, 0, value),
            Some(TargetUnion::Lease(id)) => (4, id, Bytes::new()),
        };
        let (number, value) = if kind == compare.target {
            (number, value)
        } else {
            (0, Bytes::new())
        };
        let kind = compare.target;
        // Every counter is greater than a negative number.
        let (relation, counter) = match relation.unwrap_or(Relation::Equal) {
            relation if number >= 0 || kind > 2 => (relation, natural(number)),
            Relation::Greater | Relation::NotEqual => (Relation::Less, u64::MAX),
            Relation::Less | Relation::Equal => (Relation::Greater, u64::MAX),
        };
        let target = match kind {
            0 => Target::Version(counter),
            1 => Target::CreateRevision(counter),
            2 => Target::ModRevision(counter),
            3 => Target::Value(value),
            _ => Target::Lease(number),
        };
        let KeyRange { start: key, end } = self.keys(&compare.key, &compare.range_end);
        Compare {
            key,
            end,
            target,
            relation,
        }
    }

    fn grant(&mut self, grant: &pb::LeaseGrantRequest, logged: Option<&Request>) -> Request {
        if natural(grant.ttl) > LEASE_TTL_MAX {
            self.defects
                .push(ExpectedError::new(Code::OutOfRange, "too large lease TTL"));
        }
        let id = match (grant.id, logged) {
            (0, Some(Request::LeaseGrant { id, .. })) => (*id).max(1),
            (id, _) => id,
        };
        // No lease is shorter than one and a half election timeouts.
        let least_ms = self.limits.tick_ms * u64::from(self.limits.election_ticks) * 3 / 2;
        Request::LeaseGrant {
            id,
            ttl_s: natural(grant.ttl).max(least_ms.div_ceil(1_000)),
        }
    }

    /// Translates an operation that only the winner of an election may do.
    fn as_leader(
        &mut self,
        leader: &Option<LeaderKey>,
        op: impl FnOnce(&LeaderKey) -> Op,
    ) -> Option<Request> {
        self.require(leader.is_some(), "\"leader\" field must be provided");
        let leader = leader.as_ref()?;
        let created = Target::CreateRevision(u64::try_from(leader.rev).unwrap_or(u64::MAX));
        let compares = vec![Compare::of(leader.key.clone(), Relation::Equal, created)];
        Some(Request::Txn(Txn {
            compares,
            ..Txn::of(op(leader))
        }))
    }

    fn alarm(&mut self, alarm: &pb::AlarmRequest) -> Option<Request> {
        self.require(alarm.action <= 2, "invalid action");
        self.require(alarm.alarm <= 2, "invalid alarm");
        let (member, is_active) = (NodeId(alarm.member_id), alarm.action == 1);
        let defect = match (alarm.action, alarm.alarm) {
            (0, _) => return None,
            (1, 0) => ExpectedError::new(Code::InvalidArgument, "the alarm has no type"),
            (1, 2) => ExpectedError::new(Code::Unimplemented, "this alarm is not supported"),
            (1, _) if member.0 != 0 => ExpectedError::no_member(),
            (_, 2) => return Some(Request::CorruptionAlarm { member, is_active }),
            _ => return Some(Request::Alarm { member, is_active }),
        };
        self.defects.push(defect);
        None
    }

    fn urls(&mut self, urls: &[String]) {
        let is_url = |url: &String| url.ends_with(":1") && url.matches("//").count() == 1;
        let is_valid = !urls.is_empty() && urls.iter().all(is_url);
        self.require(is_valid, "given member URLs are invalid");
    }
}
