//! The clients of the whole API in a plan.

use serde::{Deserialize, Serialize};
use sisyphus::config::Auth;

/// The number of the first of these clients.
const FIRST_CLIENT: u64 = 111;

/// The most of these clients.
pub(super) const ROLES_MAX: usize = 100;

/// The clients that call every method of the API, and the settings that only they use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ApiWorkload {
    /// The roles of the clients c111, c112, …
    pub roles: Vec<ClientRole>,
    /// The number of operations of each client, if time allows.
    pub operations: u64,
    /// The longest pause between two operations of a client, in milliseconds.
    pub think_ms_max: u64,
    /// Makes the servers issue JSON web tokens.
    pub jwt: bool,
    /// The lifetime of a token, in seconds.
    pub token_ttl_s: u64,
}

/// The part of the API that a client uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClientRole {
    /// Ranges, puts, deletions, transactions and compactions.
    Keys,
    /// Streams of watches.
    Watcher,
    /// Leases, and keys that are attached to them.
    LeaseHolder,
    /// A lock and an election.
    Candidate,
    /// Users and roles.
    Administrator,
    /// Members, alarms, checksums and snapshots.
    Operator,
    /// Commands of the Redis protocol, on keys of their own and on those of the other roles.
    Redis,
}

impl ClientRole {
    /// The roles that use etcd's API.
    pub const ETCD: [ClientRole; 6] = [
        ClientRole::Keys,
        ClientRole::Watcher,
        ClientRole::LeaseHolder,
        ClientRole::Candidate,
        ClientRole::Administrator,
        ClientRole::Operator,
    ];
}

impl Default for ApiWorkload {
    fn default() -> Self {
        ApiWorkload {
            roles: Vec::new(),
            operations: 0,
            think_ms_max: 0,
            jwt: false,
            token_ttl_s: Auth::default().token_ttl_s,
        }
    }
}

impl ApiWorkload {
    /// Returns the numbers of the clients.
    pub fn clients(&self) -> impl Iterator<Item = u64> + use<> {
        FIRST_CLIENT..FIRST_CLIENT + self.roles.len() as u64
    }

    /// Returns the role of a client; `None` if it is none of these.
    pub fn role(&self, client: u64) -> Option<ClientRole> {
        self.roles
            .get(client.checked_sub(FIRST_CLIENT)? as usize)
            .copied()
    }

    /// Returns the servers' settings of tokens.
    pub fn auth(&self) -> Auth {
        let (usual, token_ttl_s) = (Auth::default(), self.token_ttl_s);
        let token = match self.jwt {
            true => format!("jwt,sign-method=HS256,priv-key=key,ttl={token_ttl_s}s"),
            false => usual.token.clone(),
        };
        Auth {
            token,
            token_ttl_s,
            ..usual
        }
    }

    pub(super) fn is_default(&self) -> bool {
        *self == ApiWorkload::default()
    }
}
