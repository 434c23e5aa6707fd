//! The operations of the clients of the whole API.
//!
//! Each field takes its default, a usual value, or one at or beside a limit, independently of the others. So features meet
//! in every combination. An operation depends on its name (seed, client, number), and on what earlier responses have
//! shown ([`ClientMemory`]).

mod cluster;
mod kv;
mod leases;
mod memory;
#[cfg(test)]
mod tests;
mod users;
mod watches;

use sisyphus::{machine::ROOT, rng::Rng, rpc::proto::etcdserverpb as pb};

pub(crate) use self::memory::ClientMemory;
pub use self::{
    kv::{has_unique_values, is_in_queue},
    leases::SHORT_LEASE_S,
    users::{HASHED_PASSWORDS, ROOT_PASSWORD},
};
use super::{ApiOperation, ApiRequest, Credential};
use crate::{
    draw::log_uniform,
    plan::{ClientRole, Plan},
};

/// The time that a client waits after its deadline, in milliseconds.
const GRACE_MS: u64 = 30;

/// The share of calls that are cancelled at any of their steps.
const CANCELLED: f64 = 0.08;

/// The share of calls that require a leader.
const REQUIRE_LEADER: f64 = 0.25;

/// The share of blocking calls whose clients wait for ever.
const PATIENT: f64 = 0.1;

/// The share of calls whose timeouts outlast several faults, such as a partition, a snapshot and an election.
const LONG_TIMEOUTS: f64 = 0.15;

/// The generator of one operation.
pub(crate) struct OperationDraws<'a> {
    pub rng: Rng,
    /// A name that no other operation of the run has.
    pub tag: String,
    pub plan: &'a Plan,
    pub memory: &'a ClientMemory,
}

/// A request with the further messages of its stream, each after a pause in milliseconds.
type Messages = (ApiRequest, Vec<(u64, ApiRequest)>);

impl OperationDraws<'_> {
    /// Generates an operation of a client with this role.
    pub fn operation(mut self, role: ClientRole) -> ApiOperation {
        let (request, further) = self.messages(role);
        let request = kv::sometimes_nested(request, self.rng.fork("nested"));
        let (request, further, credential) = match self.credential(role) {
            Ok(credential) => (request, further, credential),
            Err(login) => (
                ApiRequest::Authenticate(login),
                Vec::new(),
                Credential::Missing,
            ),
        };
        let timeout_ms = self.rng.between(300, 800);
        let is_long = self.rng.fork("long timeout").chance(LONG_TIMEOUTS);
        let timeout_ms = if is_long { 5 * timeout_ms } else { timeout_ms };
        let (timeout_ms, cancel_ms) = match () {
            () if request.is_stream() => {
                let sending_ms: u64 = further.iter().map(|(ms, _)| ms).sum();
                (
                    None,
                    Some(sending_ms + log_uniform(&mut self.rng, 10, 2_500)),
                )
            }
            () if request.is_blocking() && self.rng.chance(PATIENT) => (None, None),
            () if request.is_blocking() && self.rng.chance(0.5) => {
                (None, Some(log_uniform(&mut self.rng, 1, 500)))
            }
            () if self.rng.chance(CANCELLED) => {
                (Some(timeout_ms), Some(log_uniform(&mut self.rng, 1, 30)))
            }
            () => (Some(timeout_ms), Some(timeout_ms + GRACE_MS)),
        };
        ApiOperation {
            requires_leader: self.rng.chance(REQUIRE_LEADER),
            identity: None,
            credential,
            request,
            further,
            timeout_ms,
            cancel_ms,
        }
    }

    fn messages(&mut self, role: ClientRole) -> Messages {
        let request = match role {
            ClientRole::Keys => self.kv_request(),
            ClientRole::Watcher => return self.watch_stream(),
            ClientRole::LeaseHolder => return self.lease_messages(),
            ClientRole::Candidate => self.queue_request(),
            ClientRole::Administrator => self.user_request(),
            ClientRole::Operator => self.cluster_request(),
            ClientRole::Redis => unreachable!("Redis clients draw their own commands"),
        };
        (request, Vec::new())
    }

    /// Draws the caller. Errors: the login that its user needs first.
    fn credential(&mut self, role: ClientRole) -> Result<Credential, pb::AuthenticateRequest> {
        if !self.plan.users {
            return Ok(Credential::Missing);
        }
        let is_privileged = matches!(role, ClientRole::Administrator | ClientRole::Operator);
        if role == ClientRole::Administrator && self.memory.setup_step < users::SETUP_STEPS {
            return Ok(Credential::Certificate(ROOT.to_owned()));
        }
        let name = match self.rng.chance(if is_privileged { 0.7 } else { 0.3 }) {
            true => ROOT.to_owned(),
            false => self.ordinary_user(),
        };
        Ok(match (self.rng.below(20), self.memory.tokens.get(&name)) {
            (0, _) => Credential::Missing,
            (1, None) => Credential::Token("no.token".to_owned(), "nobody".to_owned()),
            (1, Some(token)) => Credential::Token(forged(token), "nobody".to_owned()),
            (2..9, _) => Credential::Certificate(name),
            (_, Some(token)) => Credential::Token(token.clone(), name),
            (_, None) if !self.memory.needs_login => Credential::Certificate(name),
            (_, None) => {
                let password = self.memory.password_of(&name);
                return Err(pb::AuthenticateRequest { name, password });
            }
        })
    }

    /// Returns `value` with this probability, and otherwise the default.
    fn sometimes<T: Default>(&mut self, share: f64, value: impl FnOnce(&mut Self) -> T) -> T {
        match self.rng.chance(share) {
            true => value(self),
            false => T::default(),
        }
    }

    /// Returns a value of an enumeration with so many of them, or rarely one that it lacks.
    fn variant(&mut self, count: u64) -> i32 {
        match self.rng.chance(0.01) {
            true => count as i32,
            false => self.rng.below(count) as i32,
        }
    }

    /// Returns a revision at or beside the latest one, the compacted one, or one between them.
    fn revision(&mut self) -> i64 {
        let (seen, compacted) = (self.memory.revision, self.memory.compacted);
        let beside = self.rng.between(0, 2) as i64 - 1;
        match self.rng.below(12) {
            0..3 => seen + beside,
            3..5 => compacted + beside,
            5..9 => (seen - log_uniform(&mut self.rng, 1, 100) as i64).max(1),
            9 => seen + log_uniform(&mut self.rng, 1, 100) as i64,
            10 => self.rng.between(compacted.min(seen) as u64, seen as u64) as i64,
            _ => *self.rng.pick(&[-1, 1, 2, i64::MAX]),
        }
    }
}

/// Returns a token with another signature.
fn forged(token: &str) -> String {
    let (signed, signature) = token.rsplit_once('.').unwrap_or_default();
    let other = if signature.starts_with('A') { 'B' } else { 'A' };
    format!("{signed}.{other}{}", signature.get(1..).unwrap_or_default())
}
