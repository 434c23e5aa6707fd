//! The knowledge that the clients have from earlier responses.

use std::collections::BTreeMap;

use bytes::Bytes;
use sisyphus::rpc::{etcd::TOO_MANY_REQUESTS, proto::v3electionpb::LeaderKey};
use tonic::{Code, Status};

use super::users::{ROOT_PASSWORD, SETUP_STEPS, setup_request};
use crate::api::{ApiOperation, ApiRequest, ApiResponse, Credential};

/// The number of leases that are remembered.
const LEASES_MAX: usize = 4;

/// The knowledge of the clients. All of it may be outdated.
#[derive(Debug, Default)]
pub(crate) struct ClientMemory {
    /// The latest revision.
    pub(super) revision: i64,
    /// The compacted revision.
    pub(super) compacted: i64,
    /// The leases that were granted last.
    pub(super) leases: Vec<i64>,
    /// The key of the lock's last holder.
    pub(super) lock: Bytes,
    /// The last winner of the election.
    pub(super) leader: Option<LeaderKey>,
    /// The last token of each user.
    pub(super) tokens: BTreeMap<String, String>,
    /// The last password of each user.
    passwords: BTreeMap<String, String>,
    /// The number of steps that were done to create the first users.
    pub(super) setup_step: usize,
    /// True if clients must authenticate.
    pub(super) needs_login: bool,
    /// True if puts are refused because of an alarm.
    pub(super) has_alarm: bool,
}

impl ClientMemory {
    /// Returns the lease that was granted last; 0 for none.
    pub fn latest_lease(&self) -> i64 {
        self.leases.last().copied().unwrap_or(0)
    }

    /// Returns the password of a user.
    pub(super) fn password_of(&self, name: &str) -> String {
        let known = self.passwords.get(name).cloned();
        known.unwrap_or_else(|| ROOT_PASSWORD.to_owned())
    }

    /// Learns from the result of an operation.
    pub fn learn(&mut self, operation: &ApiOperation, result: &Result<ApiResponse, Status>) {
        let code = result.as_ref().map_or_else(Status::code, |_| Code::Ok);
        if self.setup_step < SETUP_STEPS
            && operation.request == setup_request(self.setup_step)
            && result
                .as_ref()
                .err()
                .is_none_or(|status| status.message() != TOO_MANY_REQUESTS)
            && matches!(
                code,
                Code::Ok | Code::FailedPrecondition | Code::ResourceExhausted
            )
        {
            self.setup_step += 1;
        }
        match result {
            Ok(response) => self.learn_response(&operation.request, response),
            Err(status) => {
                self.has_alarm |= status.message().contains("space exceeded");
                if let (Code::Unauthenticated, Credential::Token(_, name)) =
                    (code, &operation.credential)
                {
                    self.tokens.remove(name);
                }
            }
        }
    }

    fn learn_response(&mut self, request: &ApiRequest, response: &ApiResponse) {
        use ApiRequest as Asked;
        use ApiResponse as Got;
        let revision = response.header().map_or(0, |header| header.revision);
        self.revision = self.revision.max(revision);
        match (request, response) {
            (Asked::Compact(compact), _) => self.compacted = compact.revision,
            (_, Got::Watch(watch)) => self.compacted = self.compacted.max(watch.compact_revision),
            (_, Got::HashKv(hash)) => self.compacted = self.compacted.max(hash.compact_revision),
            (_, Got::LeaseGrant(lease)) => {
                self.leases.push(lease.id);
                self.leases
                    .drain(..self.leases.len().saturating_sub(LEASES_MAX));
            }
            (_, Got::Lock(lock)) => self.lock = lock.key.clone(),
            (_, Got::Campaign(campaign)) => self.leader = campaign.leader.clone(),
            (Asked::Authenticate(login), Got::Authenticate(response)) => {
                self.tokens
                    .insert(login.name.clone(), response.token.clone());
            }
            (Asked::UserAdd(user), _) => drop(
                self.passwords
                    .insert(user.name.clone(), user.password.clone()),
            ),
            (Asked::UserChangePassword(user), _) => {
                self.passwords
                    .insert(user.name.clone(), user.password.clone());
            }
            (Asked::AuthEnable(_), _) => self.needs_login = true,
            (Asked::AuthDisable(_), _) => self.needs_login = false,
            (Asked::Alarm(alarm), _) if alarm.action != 0 && alarm.member_id == 0 => {
                self.has_alarm = alarm.action == 1;
            }
            _ => {}
        }
    }
}
