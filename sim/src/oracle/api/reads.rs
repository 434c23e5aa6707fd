//! The responses to requests that write nothing.
//!
//! A field whose value is the server's choice, such as a token or the size of its files, is taken from the response.

use bytes::Bytes;
use sisyphus::{
    cluster::Roster,
    machine::{Access, AuthError, Caller, ROOT, RangeEnd, Selection},
    rpc::proto::{authpb, etcdserverpb as pb},
    types::Index,
};
use sisyphus_sim_core::{
    api::{ApiRequest, ApiResponse},
    plan::{NODES_MAX, SPARES},
};
use tonic::Code;

use super::{
    encoding::{ExpectedError, HeaderBase, RightAnswer},
    requests::{Translation, natural},
    window::CallWindow,
};
use crate::oracle::reference::{StoreMoment, end_early};

/// A response under examination.
pub(super) struct ReadCheck<'a> {
    pub window: &'a CallWindow<'a>,
    pub header: HeaderBase,
    /// `None` for an error.
    pub response: Option<&'a ApiResponse>,
    /// The members as the node knows them.
    pub roster: Option<&'a Roster>,
    /// True if the nodes have etcd's settings.
    pub has_etcd_settings: bool,
}

impl ReadCheck<'_> {
    /// Returns the results in the states from an entry on, for every caller.
    pub fn each(
        &self,
        from: Index,
        answer: impl Fn(StoreMoment<'_>, &Caller) -> RightAnswer,
    ) -> Vec<RightAnswer> {
        self.window
            .cases(from)
            .map(|(moment, caller)| answer(moment, caller))
            .collect()
    }

    /// Does the same for a response whose header has the revision of its state. Far states come into question only if
    /// there is none with this revision.
    pub fn each_at_header(
        &self,
        from: Index,
        answer: impl Fn(StoreMoment<'_>, &Caller) -> RightAnswer,
    ) -> Vec<RightAnswer> {
        let cases = self.window.cases(from);
        let fits = |moment: StoreMoment<'_>| moment.revision() as i64 == self.header.0.revision;
        let is_known = cases.clone().any(|(moment, _)| fits(moment));
        let cases = cases.filter(|(moment, _)| !is_known || fits(*moment));
        cases
            .map(|(moment, caller)| answer(moment, caller))
            .collect()
    }

    /// Returns true if a compaction may have overtaken the call.
    fn has_compacted(&self) -> bool {
        let reference = self.window.reference;
        reference.now().compacted() > reference.at(self.window.start.local).compacted()
    }

    /// Returns the responses and errors of a read; none for other requests.
    pub fn expected(&self) -> Vec<RightAnswer> {
        use ApiRequest::*;
        let (start, header) = (self.window.start, self.header.local());
        let refused = |code, text| Err(ExpectedError::new(code, text));
        // The leader checks the caller of an administrative command once more.
        let denied = || {
            let is_denied =
                |(moment, caller): (StoreMoment<'_>, _)| moment.users().check_root(caller).is_err();
            let may_be = self.window.cases(start.fresh).any(is_denied);
            Vec::from_iter(may_be.then(|| Err(AuthError::PermissionDenied.into())))
        };
        match &self.window.facts.request {
            Range(range) | RangeStream(range) => self.range(range),
            Txn(txn) => self.txn(txn),
            MemberAdd(_) | MemberRemove(_) | MemberUpdate(_) => {
                [denied(), vec![Err(ExpectedError::no_member())]].concat()
            }
            MemberPromote(request) => {
                let errors = [
                    Err(ExpectedError::no_member()),
                    refused(Code::FailedPrecondition, "only promote a learner"),
                ];
                [denied(), errors.to_vec(), self.promoted(request.id)].concat()
            }
            MoveLeader(request) => {
                let may_exist = request.target_id <= NODES_MAX + SPARES;
                let moved =
                    may_exist.then_some(Ok(ApiResponse::MoveLeader(pb::MoveLeaderResponse {
                        header,
                    })));
                let has_voters = |roster: &Roster| roster.membership.voters.len() > 1;
                let error = match request.target_id {
                    0 if self.window.is_calm && self.roster.is_some_and(has_voters) => None,
                    0 => Some(refused(Code::FailedPrecondition, "unhealthy cluster")),
                    _ => Some(refused(Code::FailedPrecondition, "bad leader transferee")),
                };
                denied().into_iter().chain(error).chain(moved).collect()
            }
            MemberList(request) => self.members(request.linearizable),
            Status(_) => self.status(),
            Alarm(request) => self.alarms(request),
            Defragment(_) => vec![Ok(ApiResponse::Defragment(pb::DefragmentResponse {
                header: None,
            }))],
            Hash(_) => self.each(start.caught_up, |moment, _| {
                Ok(ApiResponse::Hash(pb::HashResponse {
                    header,
                    hash: self.shown_hash(moment, moment.revision()),
                }))
            }),
            HashKv(request) => self.hash(natural(request.revision)),
            Snapshot(_) => self.snapshot(),
            Authenticate(login) => self.each(start.fresh, |moment, _| {
                CallWindow::login(moment, &login.name, &login.password)?;
                let token = match self.response {
                    Some(ApiResponse::Authenticate(response)) if !response.token.is_empty() => {
                        response.token.clone()
                    }
                    _ => "a token".to_owned(),
                };
                Ok(ApiResponse::Authenticate(pb::AuthenticateResponse {
                    header,
                    token,
                }))
            }),
            AuthStatus(_) | UserGet(_) | UserList(_) | RoleGet(_) | RoleList(_) => self.each(
                start.fresh,
                |moment, caller| Ok(self.users(moment, caller)?),
            ),
            _ => Vec::new(),
        }
    }

    fn range(&self, request: &pb::RangeRequest) -> Vec<RightAnswer> {
        let (window, start) = (self.window, self.window.start);
        let (query, selection) = Translation::new(window.facts).range(request);
        let from = if request.serializable {
            start.caught_up
        } else {
            start.fresh
        };
        let shown = natural(self.header.0.revision);
        // With shards, the keys of a node may be older than its users.
        let may_lag = request.serializable && window.reference.now().shards().is_some();
        let answer = |moment: StoreMoment<'_>, caller: &Caller| {
            moment.users().check(caller, Access::Read, &query.keys)?;
            let revision = match may_lag && moment.shards().is_some() {
                true => shown
                    .max(query.revision)
                    .clamp(moment.compacted(), moment.revision()),
                false => moment.revision(),
            };
            let mut query = query.clone();
            if query.revision == 0 {
                query.revision = revision;
            }
            let mut page = moment.read(&query, &selection)?;
            if let Some(ApiResponse::Range(found)) = self.response
                && selection == Selection::default()
            {
                end_early(&mut page, &query, found.kvs.len());
            }
            let whole = self.header.range(revision, &page);
            Ok(match window.facts.request {
                ApiRequest::Range(_) => ApiResponse::Range(whole),
                _ => ApiResponse::RangeStream(self.in_parts(whole)),
            })
        };
        let mut expected = match may_lag {
            true => self.each(from, answer),
            false => self.each_at_header(from, answer),
        };
        // A stream cannot take back the parts that it has sent.
        let is_stream = matches!(window.facts.request, ApiRequest::RangeStream(_));
        let has_parts = is_stream && query.keys.end != RangeEnd::Single;
        if self.response.is_none() && has_parts && self.has_compacted() {
            expected.insert(0, Err(ExpectedError::compacted()));
        }
        expected
    }

    /// Divides a range as the response does. The last part has all other fields.
    fn in_parts(&self, mut whole: pb::RangeResponse) -> Vec<pb::RangeStreamResponse> {
        let mut parts = Vec::new();
        if let Some(ApiResponse::RangeStream(found)) = self.response {
            for part in &found[..found.len().saturating_sub(1)] {
                let count = part
                    .range_response
                    .as_ref()
                    .map_or(0, |part| part.kvs.len());
                let kvs = whole.kvs.drain(..count.min(whole.kvs.len())).collect();
                parts.push(pb::RangeResponse {
                    kvs,
                    ..Default::default()
                });
            }
        }
        let parts = parts.into_iter().chain([whole]);
        parts
            .map(|part| pb::RangeStreamResponse {
                range_response: Some(part),
            })
            .collect()
    }

    /// A transaction that writes nothing needs no entry.
    fn txn(&self, request: &pb::TxnRequest) -> Vec<RightAnswer> {
        let txn = Translation::new(self.window.facts).whole_txn(request);
        if txn.writes() {
            return Vec::new();
        }
        self.each_at_header(self.window.start.fresh, |moment, caller| {
            moment.authorise(caller, &txn)?;
            let (_, reply) = moment.evaluate(&txn, u64::MAX)?;
            Ok(ApiResponse::Txn(self.header.txn(moment.revision(), &reply)))
        })
    }

    /// Administrators read all users and roles, the others their own.
    fn users(&self, moment: StoreMoment<'_>, caller: &Caller) -> Result<ApiResponse, AuthError> {
        let (users, header, request) = (
            moment.users(),
            self.header.local(),
            &self.window.facts.request,
        );
        let own = users.users.get(caller.name());
        match request {
            ApiRequest::UserGet(user) if user.name == caller.name() => users.check_login(caller)?,
            ApiRequest::RoleGet(role) if own.is_some_and(|own| own.roles.contains(&role.role)) => {
                users.check_login(caller)?
            }
            _ => users.check_root(caller)?,
        }
        Ok(match request {
            ApiRequest::UserGet(user) => {
                let roles = users
                    .users
                    .get(&user.name)
                    .ok_or(AuthError::UserNotFound)?
                    .roles
                    .iter()
                    .cloned()
                    .collect();
                ApiResponse::UserGet(pb::AuthUserGetResponse { header, roles })
            }
            ApiRequest::UserList(_) => ApiResponse::UserList(pb::AuthUserListResponse {
                header,
                users: users.users.keys().cloned().collect(),
            }),
            ApiRequest::RoleList(_) => ApiResponse::RoleList(pb::AuthRoleListResponse {
                header,
                roles: users.roles.keys().cloned().collect(),
            }),
            ApiRequest::RoleGet(request) => {
                let mut role = users
                    .roles
                    .get(&request.role)
                    .ok_or(AuthError::RoleNotFound)?
                    .clone();
                if request.role == ROOT {
                    role = [((Bytes::new(), Bytes::from_static(&[0])), Access::ReadWrite)].into();
                }
                let perm = role.into_iter().map(|((key, range_end), access)| {
                    let perm_type = match access {
                        Access::Read => 0,
                        Access::Write => 1,
                        Access::ReadWrite => 2,
                    };
                    authpb::Permission {
                        perm_type,
                        key,
                        range_end,
                    }
                });
                ApiResponse::RoleGet(pb::AuthRoleGetResponse {
                    header,
                    perm: perm.collect(),
                })
            }
            _ => ApiResponse::AuthStatus(pb::AuthStatusResponse {
                header,
                enabled: users.is_enabled,
                auth_revision: users.revision(),
            }),
        })
    }
}
