//! The states that a response may reflect, and the callers that a credential may stand for in them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use sisyphus::{
    machine::{AuthError, AuthenticatedUser, Caller},
    types::Index,
};
use sisyphus_sim_core::{
    api::{ApiRequest, ApiResponse, Credential},
    oracle::calls::CallFacts,
    plan::{FaultKind, Plan},
};
use tonic::Status;

use crate::oracle::reference::{ReferenceStore, StoreMoment};

/// The precision of the time in a token, in microseconds.
const TOKEN_PRECISION_US: u64 = 1_002_000;

/// The oldest states that a call may see.
#[derive(Clone, Copy, Debug)]
pub(super) struct WindowStart {
    /// The last entry that its node had applied.
    pub local: Index,
    /// The same, but not before what any node had applied when that one started.
    pub caught_up: Index,
    /// The last entry that any node had applied.
    pub fresh: Index,
    /// The time, in microseconds.
    pub began_us: u64,
}

/// The circumstances of a response.
pub(super) struct CallWindow<'a> {
    pub reference: &'a ReferenceStore,
    pub facts: &'a CallFacts,
    pub start: WindowStart,
    pub now_us: u64,
    /// True if no fault strikes while clients work.
    pub is_calm: bool,
    /// The callers that the node may take the client for.
    pub callers: Vec<Caller>,
    /// True if the node may reject the token.
    pub may_reject_token: bool,
    /// The oldest state on which a refusal of the caller may rest.
    refusing: Index,
}

/// The tokens that were issued.
pub(super) struct Logins {
    tokens: BTreeMap<String, IssuedToken>,
    ttl_us: u64,
    /// True if a token's lifetime begins again whenever it is used.
    is_renewed_by_use: bool,
    has_true_clocks: bool,
}

struct IssuedToken {
    /// The users that it may name: the revision at the login is known only roughly.
    users: Vec<AuthenticatedUser>,
    /// The secrets that it may be signed with.
    secrets: BTreeSet<Bytes>,
    /// The start of the login, in microseconds.
    issued_us: u64,
    /// The end of the login; for a token that is renewed by use, `None` once it was used.
    unused_since_us: Option<u64>,
}

/// The callers that may send a request once clients must authenticate.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Admitted {
    Everybody,
    /// All callers with a valid token, or none. The keys that they use decide.
    Identified,
    /// Users, as far as the node knows of any.
    KnownUsers,
    Users,
    Administrators,
}

fn admitted(request: &ApiRequest) -> Admitted {
    use ApiRequest::*;
    match request {
        Authenticate(_) => Admitted::Everybody,
        MemberList(_) | Status(_) => Admitted::KnownUsers,
        Range(_) | RangeStream(_) | Put(_) | DeleteRange(_) | Txn(_) | Watch(_) | LeaseGrant(_)
        | LeaseRevoke(_) | LeaseKeepAlive(_) | Lock(_) | Unlock(_) | Campaign(_) | Proclaim(_)
        | Leader(_) | Observe(_) | Resign(_) => Admitted::Identified,
        LeaseTimeToLive(_) | LeaseLeases(_) | Alarm(_) | UserGet(_) | RoleGet(_) => Admitted::Users,
        _ => Admitted::Administrators,
    }
}

impl<'a> CallWindow<'a> {
    /// Creates the window of a response at this time. In a calm run, a node with a leader asks it before it refuses a caller.
    pub fn new(
        reference: &'a ReferenceStore,
        facts: &'a CallFacts,
        start: WindowStart,
        logins: &Logins,
        (is_calm, now_us): (bool, u64),
    ) -> Self {
        let has_time = facts
            .timeout_ms
            .is_some_and(|ms| now_us - start.began_us < ms * 1_000 / 4);
        let mut window = CallWindow {
            reference,
            facts,
            start,
            now_us,
            is_calm,
            callers: Vec::new(),
            may_reject_token: false,
            refusing: if is_calm && has_time && facts.has_leader {
                start.fresh
            } else {
                start.local
            },
        };
        window.identify(logins);
        window
    }

    fn identify(&mut self, logins: &Logins) {
        let since = |index| self.reference.since(index).map(StoreMoment::users);
        // A node without a state knows no users.
        let is_empty = self.began_empty();
        let may_be_disabled = |index| is_empty || since(index).any(|users| !users.is_enabled);
        let (users, may_be_anonymous) = match &self.facts.credential {
            _ if admitted(&self.facts.request) == Admitted::Everybody => (Vec::new(), true),
            Credential::Missing => (Vec::new(), true),
            Credential::Certificate(name) => {
                let (name, as_of) = (name.clone(), AuthenticatedUser::BY_CERTIFICATE);
                (
                    vec![AuthenticatedUser { name, as_of }],
                    may_be_disabled(self.start.local),
                )
            }
            Credential::Token(token, _) => {
                let token = logins.tokens.get(token);
                let fits = |secret| token.is_some_and(|token| token.secrets.contains(secret));
                let is_certain = token.is_some_and(|token| {
                    token.secrets.len() == 1 && !logins.may_expire(token, self.now_us)
                });
                self.may_reject_token = since(self.refusing)
                    .any(|users| users.is_enabled && !(is_certain && fits(&users.secret)));
                let may_be_valid =
                    since(self.start.local).any(|users| users.is_enabled && fits(&users.secret));
                let valid = token.filter(|token| {
                    may_be_valid && !logins.has_expired(token, self.start.began_us)
                });
                (
                    valid.map_or(Vec::new(), |token| token.users.clone()),
                    may_be_disabled(self.refusing),
                )
            }
        };
        let users = users.into_iter().map(|user| Caller::User(user.into()));
        self.callers = users
            .chain(may_be_anonymous.then_some(Caller::Anonymous))
            .collect();
    }

    /// Returns the states from an entry on, each with every caller.
    pub fn cases(&self, from: Index) -> impl Iterator<Item = (StoreMoment<'a>, &Caller)> + Clone {
        let later = self.reference.since(from).skip(1);
        let later = later.flat_map(StoreMoment::with_inner_revisions);
        let moments = std::iter::once(self.reference.at(from)).chain(later);
        moments.flat_map(|moment| self.callers.iter().map(move |caller| (moment, caller)))
    }

    /// Returns the results of the check at the door, from an entry on.
    fn admissions(&self, from: Index) -> impl Iterator<Item = Result<(), AuthError>> {
        let admitted = admitted(&self.facts.request);
        self.cases(from)
            .map(move |(moment, caller)| match admitted {
                Admitted::Everybody => Ok(()),
                Admitted::Identified
                    if *caller != Caller::Anonymous || self.facts.request.is_stream() =>
                {
                    Ok(())
                }
                Admitted::Identified | Admitted::KnownUsers | Admitted::Users => {
                    moment.users().check_login(caller)
                }
                Admitted::Administrators => moment.users().check_root(caller),
            })
    }

    /// Returns true if the caller may have been admitted.
    pub fn may_admit(&self) -> bool {
        let from = match admitted(&self.facts.request) {
            Admitted::Everybody => return true,
            Admitted::KnownUsers if self.began_empty() => return true,
            Admitted::Identified | Admitted::KnownUsers => self.start.local,
            Admitted::Users | Admitted::Administrators => self.start.caught_up,
        };
        self.admissions(from).any(|admission| admission.is_ok())
    }

    /// Returns true if the node lacked even the first state of a restored cluster, after the loss of its disk.
    pub fn began_empty(&self) -> bool {
        self.start.local < self.reference.at(0).index
    }

    /// Returns the errors with which the caller may have been turned away.
    pub fn denials(&self) -> impl Iterator<Item = AuthError> {
        let denials = self.admissions(self.refusing).filter_map(Result::err);
        denials.chain(self.may_reject_token.then_some(AuthError::InvalidToken))
    }

    /// Returns the result of a login in a state.
    pub fn login(moment: StoreMoment<'_>, name: &str, password: &str) -> Result<(), AuthError> {
        let users = Some(moment.users())
            .filter(|users| users.is_enabled)
            .ok_or(AuthError::NotEnabled)?;
        let user = users.users.get(name).ok_or(AuthError::WrongPassword)?;
        let hash = user.password.as_ref().ok_or(AuthError::HasNoPassword)?;
        let own = hash.splitn(2, |byte| *byte == b'$').nth(1);
        (own == Some(password.as_bytes()))
            .then_some(())
            .ok_or(AuthError::WrongPassword)
    }
}

impl Logins {
    /// The logins of a run of `plan`.
    pub fn new(plan: &Plan) -> Self {
        Logins {
            tokens: BTreeMap::new(),
            ttl_us: plan.api.token_ttl_s * 1_000_000,
            is_renewed_by_use: !plan.api.jwt,
            has_true_clocks: !plan
                .faults
                .iter()
                .any(|fault| matches!(fault.what, FaultKind::Clock { .. })),
        }
    }

    fn may_expire(&self, token: &IssuedToken, now_us: u64) -> bool {
        !self.has_true_clocks || now_us + TOKEN_PRECISION_US >= token.issued_us + self.ttl_us
    }

    fn has_expired(&self, token: &IssuedToken, now_us: u64) -> bool {
        let is_old = |since_us| now_us > since_us + self.ttl_us + TOKEN_PRECISION_US;
        self.has_true_clocks && token.unused_since_us.is_some_and(is_old)
    }

    /// Records that a call has begun with a credential.
    pub fn used(&mut self, credential: &Credential, now_us: u64) {
        if let Credential::Token(text, _) = credential
            && self.is_renewed_by_use
            && self
                .tokens
                .get(text)
                .is_some_and(|token| !self.has_expired(token, now_us))
        {
            self.tokens
                .entry(text.clone())
                .and_modify(|token| token.unused_since_us = None);
        }
    }

    /// Records the token in a response, if it has one.
    pub fn record(&mut self, window: &CallWindow<'_>, result: &Result<ApiResponse, Status>) {
        let (ApiRequest::Authenticate(login), Ok(ApiResponse::Authenticate(response))) =
            (&window.facts.request, result)
        else {
            return;
        };
        let moments = window.reference.since(window.start.fresh);
        let valid = moments
            .clone()
            .filter(|moment| CallWindow::login(*moment, &login.name, &login.password).is_ok());
        let revisions: BTreeSet<u64> = valid.map(|moment| moment.users().revision()).collect();
        let user = |as_of| AuthenticatedUser {
            name: login.name.clone(),
            as_of,
        };
        let secrets = moments.map(|moment| moment.users().secret.clone());
        let token = IssuedToken {
            users: revisions.into_iter().map(user).collect(),
            secrets: secrets.filter(|secret| !secret.is_empty()).collect(),
            issued_us: window.start.began_us,
            unused_since_us: Some(window.now_us),
        };
        self.tokens.entry(response.token.clone()).or_insert(token);
    }
}
