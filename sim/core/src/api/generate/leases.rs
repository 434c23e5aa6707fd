//! Requests of the Lease, Lock and Election services.

use bytes::Bytes;
use sisyphus::{
    gateway::LEASE_TTL_MAX,
    rpc::proto::{etcdserverpb as pb, v3electionpb as election, v3lockpb as lock},
};

use super::{Messages, OperationDraws, kv::prefixed};
use crate::{api::ApiRequest, draw::log_uniform};

/// The longest duration of a lease that expires during a run, in seconds.
pub const SHORT_LEASE_S: u64 = 3;

/// The duration of a lease that outlasts a run, in seconds.
const LONG_LEASE_S: i64 = 1_000;

/// A lease that is never granted.
const MISSING_LEASE: i64 = 7;

/// The longest pause between two keep-alives, in milliseconds. Some are too late.
const RENEWAL_MS_MAX: u64 = 1_200;

/// The time after a lease of one second in which its end is proposed and applied, in milliseconds.
const EXPIRY_MS_MAX: u64 = 40;

impl OperationDraws<'_> {
    /// Returns a lease that may exist: mostly the latest one.
    pub(super) fn lease(&mut self) -> i64 {
        match (&self.memory.leases[..], self.rng.below(20)) {
            ([], _) | (_, 0) => MISSING_LEASE,
            ([.., latest], 1..10) => *latest,
            (leases, _) => *self.rng.pick(leases),
        }
    }

    /// Generates a request or a stream about leases.
    pub(super) fn lease_messages(&mut self) -> Messages {
        let request = match self.rng.below(20) {
            _ if self.memory.leases.is_empty() => self.grant(),
            0..5 => self.grant(),
            5 => ApiRequest::LeaseRevoke(pb::LeaseRevokeRequest { id: self.lease() }),
            6..9 => ApiRequest::LeaseTimeToLive(pb::LeaseTimeToLiveRequest {
                id: self.lease(),
                keys: self.rng.chance(0.7),
            }),
            9..11 => ApiRequest::LeaseLeases(pb::LeaseLeasesRequest {}),
            11..16 => ApiRequest::Put(pb::PutRequest {
                key: self.key(),
                value: self.value(),
                lease: self.lease(),
                ..Default::default()
            }),
            _ => return self.renewals(),
        };
        (request, Vec::new())
    }

    fn grant(&mut self) -> ApiRequest {
        let (short, most) = (SHORT_LEASE_S as i64, LEASE_TTL_MAX as i64);
        let ttl = match self.rng.below(20) {
            0 => *self.rng.pick(&[-1, 0, most, most + 1]),
            1..5 => LONG_LEASE_S,
            5..9 => *self.rng.pick(&[2, short]),
            _ => 1,
        };
        let id = match self.rng.below(10) {
            0 => self.memory.latest_lease(),
            1 => -(self.rng.between(100, 1 << 40) as i64),
            2..5 => self.rng.between(100, 1 << 40) as i64,
            _ => 0,
        };
        ApiRequest::LeaseGrant(pb::LeaseGrantRequest { ttl, id })
    }

    fn renewals(&mut self) -> Messages {
        let renewal = |id| ApiRequest::LeaseKeepAlive(pb::LeaseKeepAliveRequest { id });
        let own = self.lease();
        let further = (0..self.rng.below(5)).map(|_| match self.rng.below(10) {
            0..3 => (0, renewal(self.lease())),
            3..5 => (1_000 + self.rng.below(EXPIRY_MS_MAX), renewal(own)),
            _ => (log_uniform(&mut self.rng, 20, RENEWAL_MS_MAX), renewal(own)),
        });
        (renewal(own), further.collect())
    }

    /// Generates a request about the lock or the election.
    pub(super) fn queue_request(&mut self) -> ApiRequest {
        // The keys of the first queue end where the name of the second begins.
        let (lock, name) = (prefixed(b"l"), prefixed(b"l0"));
        match self.rng.below(24) {
            0..4 => self.grant(),
            4..9 => ApiRequest::Lock(lock::LockRequest {
                name: lock,
                lease: self.sometimes(0.85, Self::lease),
            }),
            9..12 => ApiRequest::Unlock(lock::UnlockRequest {
                key: self.memory.lock.clone(),
            }),
            12..17 => ApiRequest::Campaign(election::CampaignRequest {
                name,
                lease: self.sometimes(0.85, Self::lease),
                value: Bytes::from(self.tag.clone()),
            }),
            17..19 => ApiRequest::Proclaim(election::ProclaimRequest {
                leader: self.leader(),
                value: self.value(),
            }),
            19..21 => ApiRequest::Resign(election::ResignRequest {
                leader: self.leader(),
            }),
            21..23 => ApiRequest::Leader(election::LeaderRequest { name }),
            _ => ApiRequest::Observe(election::LeaderRequest { name }),
        }
    }

    /// Returns the last winner of the election, sometimes with a wrong revision.
    fn leader(&mut self) -> Option<election::LeaderKey> {
        let mut leader = self.memory.leader.clone()?;
        if self.rng.chance(0.15) {
            leader.rev = *self.rng.pick(&[-1, leader.rev - 1, leader.rev + 1]);
        }
        Some(leader)
    }
}
