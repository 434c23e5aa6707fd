//! The directives that some shard has not reported as applied.
//!
//! From cluster version 5 on, a directive leaves the *backlog* of each shard on its own, and the bounds apply to each backlog. So a
//! shard without a majority delays only the requests that need it.
//!
//! Leases and compactions go on meanwhile, and each is a directive for that shard too. Once its backlog is full, the further ones are
//! *held*: the shard does not see them, and gets no revisions for writes, until it has applied the earlier ones. So it cannot have
//! keys of a lease whose grant is held. The end of that lease cancels the grant, and a compaction replaces the one before. What
//! remains is no larger than the table of leases, and so needs no file of its own.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::{
    Command, Request,
    env::rare,
    sharding::{Decision, DirectiveBody, ShardSet},
    types::{Revision, ShardId},
};

/// The number and the size of directives at which a backlog is full; before cluster version 5, the whole queue. All replicas must
/// agree on them.
const DIRECTIVES_MAX: usize = 16_384;
const DIRECTIVE_BYTES_MAX: usize = 16 << 20;

/// Returns the size of directives at which a backlog is full.
fn directive_bytes_max() -> usize {
    rare::bound("the size of directives", DIRECTIVE_BYTES_MAX, 256)
}

/// The directives of all shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DirectiveQueue {
    pub directives: BTreeMap<Revision, Directive>,
    /// Their size in bytes.
    bytes: usize,
    /// The reservations without a decision.
    undecided: BTreeSet<Revision>,
    /// The shards by id, from 1.
    backlogs: Vec<Backlog>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Directive {
    /// The shards that have it in their backlogs.
    pub shards: ShardSet,
    pub content: DirectiveContent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DirectiveContent {
    Undecided,
    Command(Bytes),
    Decided(Decision),
    Reconcile(Bytes),
    Map(Bytes),
}

/// The directives of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Backlog {
    revisions: BTreeSet<Revision>,
    /// The size of what they have for this shard, in bytes.
    bytes: usize,
    /// The last one that has left the backlog after it was applied; 0 if none has.
    pub retired: Revision,
    /// The revision from which on they are held.
    pub held_from: Option<Revision>,
    /// The held ones that a later one makes needless.
    cancellable: BTreeMap<Cancellable, Revision>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cancellable {
    Grant(i64),
    Compaction,
}

impl DirectiveContent {
    /// Returns the size in bytes of what one shard gets; with `None`, of all.
    fn bytes(&self, shard: Option<ShardId>) -> usize {
        match self {
            DirectiveContent::Undecided => 0,
            DirectiveContent::Command(data)
            | DirectiveContent::Reconcile(data)
            | DirectiveContent::Map(data) => data.len(),
            DirectiveContent::Decided(decision) => decision.bytes(shard),
        }
    }

    fn request(&self) -> Option<Request> {
        match self {
            DirectiveContent::Command(data) => Some(Command::decode(data.clone()).ok()?.request),
            _ => None,
        }
    }
}

impl Backlog {
    /// Creates a backlog without directives.
    pub fn new(retired: Revision, held_from: Option<Revision>) -> Backlog {
        Backlog {
            retired,
            held_from,
            ..Backlog::default()
        }
    }

    fn holds(&self, revision: Revision) -> bool {
        self.held_from.is_some_and(|first| first <= revision)
    }

    fn end_hold(&mut self) {
        self.held_from = None;
        self.cancellable.clear();
    }
}

impl DirectiveQueue {
    /// Creates a queue without directives.
    pub fn new(backlogs: Vec<Backlog>) -> DirectiveQueue {
        DirectiveQueue {
            directives: BTreeMap::new(),
            bytes: 0,
            undecided: BTreeSet::new(),
            backlogs,
        }
    }

    /// Adds the backlog of a new shard, whose state has the directive at this revision.
    pub fn add_backlog(&mut self, retired: Revision) {
        self.backlogs.push(Backlog::new(retired, None));
    }

    pub fn backlog(&self, shard: ShardId) -> &Backlog {
        &self.backlogs[shard.0 as usize - 1]
    }

    /// Returns the first directive of a shard after a revision. It has no body while it is undecided or held.
    pub fn after(
        &self,
        shard: ShardId,
        revision: Revision,
    ) -> Option<(Revision, Option<DirectiveBody>)> {
        let backlog = self.backlog(shard);
        let next = *backlog.revisions.range(revision + 1..).next()?;
        let body = match &self.directives[&next].content {
            _ if backlog.holds(next) => None,
            DirectiveContent::Undecided => None,
            DirectiveContent::Command(command) => Some(DirectiveBody::Command(command.clone())),
            DirectiveContent::Decided(decision) => Some(decision.body_for(shard)),
            DirectiveContent::Reconcile(common) => Some(DirectiveBody::Reconcile(common.clone())),
            DirectiveContent::Map(map) => Some(DirectiveBody::Map(map.clone())),
        };
        Some((next, body))
    }

    /// Returns the revision of a shard's last directive below a revision that it has not applied; 0 if there is none.
    pub fn before(&self, shard: ShardId, revision: Revision) -> Revision {
        let backlog = self.backlog(shard);
        let last = backlog.revisions.range(..revision).next_back();
        last.copied().unwrap_or(backlog.retired)
    }

    /// Returns the reservations without a decision.
    pub fn undecided(&self) -> &BTreeSet<Revision> {
        &self.undecided
    }

    /// Returns true if all directives together have reached a bound.
    pub fn is_full(&self) -> bool {
        self.directives.len() >= directives_max() || self.bytes >= directive_bytes_max()
    }

    /// Returns true if the backlog of a shard has reached a bound. That of the size is its share, once all together have reached it.
    pub fn is_backlog_full(&self, shard: ShardId) -> bool {
        let backlog = self.backlog(shard);
        let share = directive_bytes_max() / self.backlogs.len();
        backlog.held_from.is_some()
            || backlog.revisions.len() >= directives_max()
            || backlog.bytes >= share && self.bytes >= directive_bytes_max()
    }

    /// Has the shards with too many directives hold those from a revision on.
    pub fn hold_full(&mut self, next: Revision) {
        for backlog in &mut self.backlogs {
            if backlog.held_from.is_none() && backlog.revisions.len() >= directives_max() {
                rare::probe("the directives of a shard were held");
                backlog.held_from = Some(next);
            }
        }
    }

    /// Shows all shards their held directives.
    pub fn end_holds(&mut self) {
        self.backlogs.iter_mut().for_each(Backlog::end_hold);
    }

    /// Adds a directive above all others.
    pub fn push(&mut self, revision: Revision, shards: ShardSet, content: DirectiveContent) {
        let is_held = shards.iter().any(|it| self.backlog(it).holds(revision));
        let request = is_held.then(|| content.request()).flatten();
        let mut cancelled = Vec::new();
        for shard in shards.iter() {
            let backlog = &mut self.backlogs[shard.0 as usize - 1];
            backlog.revisions.insert(revision);
            backlog.bytes += content.bytes(Some(shard));
            let is_held = backlog.holds(revision);
            let held = &mut backlog.cancellable;
            match request.as_ref().filter(|_| is_held) {
                Some(Request::LeaseGrant { id, .. }) => {
                    held.insert(Cancellable::Grant(*id), revision);
                }
                Some(Request::LeaseRevoke(id)) => {
                    if let Some(grant) = held.remove(&Cancellable::Grant(*id)) {
                        rare::probe("the end of a lease cancelled its held grant");
                        cancelled.extend([(shard, grant), (shard, revision)]);
                    }
                }
                Some(Request::Compact(_)) => {
                    let earlier = held.insert(Cancellable::Compaction, revision);
                    cancelled.extend(earlier.map(|earlier| (shard, earlier)));
                }
                _ => {}
            }
        }
        if content == DirectiveContent::Undecided {
            self.undecided.insert(revision);
        }
        self.bytes += content.bytes(None);
        (self.directives).insert(revision, Directive { shards, content });
        for (shard, revision) in cancelled {
            self.remove_from(shard, revision);
        }
    }

    /// Decides an undecided reservation.
    pub fn decide(&mut self, revision: Revision, decision: Decision) {
        self.undecided.remove(&revision);
        let directive = self.directives.get_mut(&revision).expect("it is reserved");
        directive.content = DirectiveContent::Decided(decision);
        self.bytes += directive.content.bytes(None);
        for shard in directive.shards.iter() {
            self.backlogs[shard.0 as usize - 1].bytes += directive.content.bytes(Some(shard));
        }
    }

    /// Drops the directives up to a revision that a shard has applied from its backlog.
    pub fn retire_through(&mut self, shard: ShardId, applied: Revision) {
        while let Some(&first) = self.backlog(shard).revisions.first()
            && first <= applied
            && !self.undecided.contains(&first)
        {
            self.retire(shard, first);
        }
        let backlog = &mut self.backlogs[shard.0 as usize - 1];
        if (backlog.revisions.first()).is_none_or(|first| backlog.holds(*first)) {
            backlog.end_hold();
        }
    }

    /// Drops the first directives, as far as all their shards have applied them.
    pub fn retire_in_order(&mut self, applied: impl Fn(ShardId) -> Revision) {
        while let Some((&revision, first)) = self.directives.first_key_value()
            && first.content != DirectiveContent::Undecided
            && (first.shards.iter()).all(|shard| applied(shard) >= revision)
        {
            for shard in first.shards.iter() {
                self.retire(shard, revision);
            }
            self.drop_if_needless(revision);
        }
    }

    /// Drops a decided directive that is in no backlog.
    pub fn drop_if_needless(&mut self, revision: Revision) {
        let directive = self.directives.get(&revision);
        if let Some(needless) = directive.filter(|it| it.shards.is_empty()) {
            self.bytes -= needless.content.bytes(None);
            self.directives.remove(&revision);
        }
    }

    fn retire(&mut self, shard: ShardId, revision: Revision) {
        self.backlogs[shard.0 as usize - 1].retired = revision;
        self.remove_from(shard, revision);
    }

    /// Takes a decided directive from the backlog of a shard, with what it has for that shard alone.
    fn remove_from(&mut self, shard: ShardId, revision: Revision) {
        let backlog = &mut self.backlogs[shard.0 as usize - 1];
        let directive = self.directives.get_mut(&revision).expect("it is queued");
        backlog.revisions.remove(&revision);
        backlog.bytes -= directive.content.bytes(Some(shard));
        directive.shards.remove(shard);
        if let DirectiveContent::Decided(decision) = &mut directive.content {
            self.bytes -= decision.remove_part(shard);
        }
        self.drop_if_needless(revision);
    }
}

fn directives_max() -> usize {
    rare::bound("queued directives", DIRECTIVES_MAX, 2)
}
