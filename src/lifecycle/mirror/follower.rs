//! The copying of revisions: a watch of all keys of the source, whose events become entries.
//!
//! One entry is in progress at a time. The events that arrive meanwhile wait in the connection, whose flow control bounds them, and
//! share the next entry.

use std::{collections::BTreeSet, convert::Infallible, future::ready, pin::pin, time::Duration};

use super::{
    calls::{ALL, SourceWatch},
    continuity::Continuity,
    leader::MirrorLeader,
    link::behind,
    messages::key_value,
    setback,
    source::{SourceError, SourceMember},
    source_in,
};
use crate::{
    env::{
        rare,
        task::{select, sleep},
    },
    gateway::{GatewayError, SourceAccess},
    machine::{
        COMMAND_BYTES_MAX, ChangeEvent, FollowedRevisions, MirrorCommand, MirrorPhase,
        RevisionEncoder, SourceKind,
    },
    proto::{
        etcdserverpb::WatchResponse,
        mvccpb::{Event, event::EventType},
    },
    types::Revision,
};

/// The number and the size in bytes of the changes that share an entry. A larger revision has one of its own.
const ENTRY_CHANGES_MAX: usize = 1_024;
const ENTRY_BYTES_MAX: usize = 1 << 20;

/// The size of the largest revision in bytes, with compressed keys.
const REVISION_BYTES: usize = COMMAND_BYTES_MAX - (8 << 20);

/// The time without a response after which a SisyphusDB is asked for its progress. Only that tells of revisions without changes.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);

/// The time for which a watch may be silent while the source is ahead. It doubles until a revision arrives, because etcd takes
/// minutes to send the largest ones.
const PATIENCE: Duration = Duration::from_secs(2);
const LONGEST_PATIENCE: Duration = Duration::from_secs(600);

/// The pause after a watch has failed. It doubles while they fail at once.
const PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The reason why a watch has ended.
enum WatchEnd {
    /// Another one can continue.
    Interrupted(GatewayError),
    /// The source has sent nothing, although it is ahead.
    Silent,
    /// The mirror cannot continue after this revision, for this reason.
    Diverged(Revision, String),
}

/// One watch of the source.
struct WatchFollower<'a> {
    leader: &'a MirrorLeader<'a>,
    member: &'a SourceMember<'a>,
    /// The comparison of the revisions with which the watch begins; `None` once it has succeeded.
    continuity: Option<Continuity>,
    /// The revision whose events are arriving.
    open: Option<RevisionEncoder>,
    /// The complete revisions for the next entry, and the leases of their keys.
    entry: FollowedRevisions,
    leases: BTreeSet<i64>,
    /// The number and the size in bytes of their changes.
    changes: u64,
    bytes: usize,
}

impl From<GatewayError> for WatchEnd {
    fn from(error: GatewayError) -> Self {
        WatchEnd::Interrupted(error)
    }
}

impl From<SourceError> for WatchEnd {
    fn from(error: SourceError) -> Self {
        WatchEnd::Interrupted(error.into())
    }
}

impl MirrorLeader<'_> {
    /// Follows the source by one watch after the other. Never returns.
    pub async fn follow(&self) {
        let link = &self.mirror.link;
        let mut pause = PAUSE;
        let mut patience = PATIENCE;
        while (self.mirror.state().source).is_some_and(|it| it.phase != MirrorPhase::Stopped) {
            let began_us = link.clock.now_us();
            let Err(end) = self.watch_source(&mut patience).await;
            self.is_continuous.send_replace(false);
            let problem = match end {
                WatchEnd::Interrupted(error) => error.to_string(),
                WatchEnd::Silent => {
                    patience = (2 * patience).min(LONGEST_PATIENCE);
                    "the source sends no events".to_owned()
                }
                WatchEnd::Diverged(revision, reason) => {
                    let stop = MirrorCommand::Stop {
                        revision,
                        reason: reason.clone(),
                    };
                    // After a failure the next watch finds the same.
                    let _ = self.mirror.commit(stop).await;
                    reason
                }
            };
            link.report_following(Some(problem));
            let lasted = Duration::from_micros(link.clock.now_us() - began_us);
            pause = (2 * pause)
                .saturating_sub(lasted)
                .clamp(PAUSE, LONGEST_PAUSE);
            link.clock.sleep(pause).await;
        }
        std::future::pending().await
    }

    async fn watch_source(&self, patience: &mut Duration) -> Result<Infallible, WatchEnd> {
        let member = self.mirror.link.member().await?;
        let reader = self.mirror.reader().await?;
        let now = reader.await_mirror(|_, _| true).await;
        let (state, applied) = now.ok_or_else(|| setback("this node is stopping"))?;
        let source = source_in(state)?;
        let latest = member.revision().await?;
        if latest < applied {
            return Err(WatchEnd::Diverged(applied, behind(latest, applied)));
        }
        if source.kind == SourceKind::Etcd {
            self.adopt_compaction(&member).await?;
        }
        let continuity = Continuity::of(&reader, source.kind, applied - source.gap).await;
        let continuity = continuity.map_err(setback)?;
        let watch = member.watch(continuity.first, ALL).await?;
        let follower = WatchFollower {
            leader: self,
            member: &member,
            continuity: Some(continuity),
            open: None,
            entry: FollowedRevisions {
                after: applied,
                through: applied,
                ..FollowedRevisions::default()
            },
            leases: BTreeSet::new(),
            changes: 0,
            bytes: 0,
        };
        follower.run(watch, patience).await
    }
}

impl WatchFollower<'_> {
    async fn run(
        mut self,
        mut watch: SourceWatch,
        patience: &mut Duration,
    ) -> Result<Infallible, WatchEnd> {
        let link = &self.leader.mirror.link;
        let mut heard_us = link.clock.now_us();
        loop {
            let has_news = self.entry.through > self.entry.after;
            let idle = pin!(async { sleep(PROGRESS_INTERVAL).await });
            select! {
                biased;
                response = watch.next(self.member) => self.take(response?).await?,
                () = ready(()), if has_news => {
                    self.commit().await?;
                    *patience = PATIENCE;
                }
                () = idle => {
                    let silence = Duration::from_micros(link.clock.now_us() - heard_us);
                    self.check_silence(silence.min(link.contact().lag) > *patience)?;
                    if self.member.kind() == SourceKind::Sisyphus {
                        watch.request_progress();
                    }
                    continue;
                }
            }
            heard_us = link.clock.now_us();
        }
    }

    /// Errors: the watch has been silent for too long. The next one asks another member.
    fn check_silence(&self, is_too_long: bool) -> Result<(), WatchEnd> {
        if is_too_long {
            self.member.abandon();
            return Err(WatchEnd::Silent);
        }
        Ok(())
    }

    async fn take(&mut self, response: WatchResponse) -> Result<(), WatchEnd> {
        if response.canceled {
            return Err(self
                .compacted(response.compact_revision.unsigned_abs())
                .await);
        }
        if response.created {
            // A revision without changes has nothing to repeat.
            if self.continuity.as_ref().is_some_and(Continuity::holds) {
                self.announce_continuity();
            }
            return Ok(());
        }
        if response.events.is_empty() {
            // Several releases of etcd report their progress too early, and none needs to.
            if self.member.kind() == SourceKind::Sisyphus && self.open.is_none() {
                self.end_comparison().await?;
                let revision = self.member.revision_in(response.header)?;
                self.check_not_behind(revision).await?;
                self.entry.through = self.entry.through.max(revision);
            }
            return Ok(());
        }
        // A mirror that keeps up would hide a promotion that does not wait for the last revisions.
        let mirror = self.leader.mirror;
        if rare::buggify("follow late")
            && (mirror.state().source).is_some_and(|it| it.phase == MirrorPhase::Promoting)
        {
            mirror.link.clock.sleep(Duration::from_millis(200)).await;
        }
        for event in response.events {
            self.add(change_event(event)).await?;
        }
        if !response.fragment && !self.continuity.as_ref().is_some_and(Continuity::is_pending) {
            self.end_comparison().await?;
            self.close().await?;
        }
        Ok(())
    }

    /// Errors: a member reports its progress at a revision before the mirror's, and the whole source is there.
    async fn check_not_behind(&self, revision: Revision) -> Result<(), WatchEnd> {
        let applied = self.entry.after;
        if revision < applied {
            let latest = self.member.revision().await?;
            if latest < applied {
                return Err(self.diverged(behind(latest, applied)));
            }
        }
        Ok(())
    }

    async fn add(&mut self, event: ChangeEvent) -> Result<(), WatchEnd> {
        let revision = event.revision;
        if let Some(continuity) = self.continuity.as_mut().filter(|it| revision <= it.last) {
            continuity.add(event);
            return Ok(());
        }
        self.end_comparison().await?;
        if self.open.as_ref().is_some_and(|it| it.revision != revision) {
            self.close().await?;
        }
        let last = self.entry.through;
        if revision <= last || self.member.kind() == SourceKind::Etcd && revision > last + 1 {
            let reason = format!("the source has sent revision {revision} after {last}");
            return Err(self.diverged(reason));
        }
        let open = (self.open).get_or_insert_with(|| RevisionEncoder::new(revision));
        open.add(event);
        if open.bytes() > REVISION_BYTES {
            self.commit().await?;
            let size = REVISION_BYTES >> 20;
            return Err(self.diverged(format!("revision {revision} takes more than {size} MiB")));
        }
        Ok(())
    }

    /// Concludes the comparison, after the last event of its revisions. Errors: the source has another history.
    async fn end_comparison(&mut self) -> Result<(), WatchEnd> {
        let Some(continuity) = self.continuity.take() else {
            return Ok(());
        };
        if continuity.holds() {
            self.announce_continuity();
            return Ok(());
        }
        let Continuity { first, last, .. } = continuity;
        if self.member.kind() == SourceKind::Etcd
            && self.leader.adopt_compaction(self.member).await?
        {
            return Err(setback(format!("revision {first} was compacted meanwhile")).into());
        }
        Err(self.diverged(format!(
            "the source has other changes in revisions {first} to {last}, so it was restored or replaced"
        )))
    }

    fn announce_continuity(&self) {
        self.leader.is_continuous.send_replace(true);
        self.leader.mirror.link.report_following(None);
    }

    /// Returns the end of a watch whose next events the source has compacted.
    async fn compacted(&mut self, oldest: Revision) -> WatchEnd {
        if let Err(end) = self.commit().await {
            return end;
        }
        let applied = self.entry.after;
        if oldest > applied {
            return self.diverged(format!(
                "the source has compacted its history up to revision {oldest}, beyond the mirror's {applied}"
            ));
        }
        let adopted = self.leader.mirror.commit(MirrorCommand::Compact(oldest));
        let retry = setback(format!("the source has compacted revision {oldest}"));
        adopted.await.err().unwrap_or(retry).into()
    }

    fn diverged(&self, reason: String) -> WatchEnd {
        WatchEnd::Diverged(self.entry.after, reason)
    }

    /// Adds the open revision to the next entry.
    async fn close(&mut self) -> Result<(), WatchEnd> {
        let Some(mut open) = self.open.take() else {
            return Ok(());
        };
        let leases = std::mem::take(&mut open.leases);
        let changes = open.finish();
        if self.is_full(changes.count, changes.bytes()) {
            self.commit().await?;
        }
        self.leases.extend(leases);
        self.changes += changes.count;
        self.bytes += changes.bytes();
        self.entry.through = changes.revision;
        self.entry.revisions.push(changes);
        if self.is_full(0, 0) {
            self.commit().await?;
        }
        Ok(())
    }

    /// Returns true if the next entry would be too large with so many further changes and bytes.
    fn is_full(&self, changes: u64, bytes: usize) -> bool {
        self.changes + changes > rare::bound("followed changes", ENTRY_CHANGES_MAX, 2) as u64
            || self.bytes + bytes > rare::bound("followed bytes", ENTRY_BYTES_MAX, 64)
    }

    /// Commits the complete revisions, if there are any.
    async fn commit(&mut self) -> Result<(), WatchEnd> {
        let through = self.entry.through;
        if through == self.entry.after {
            return Ok(());
        }
        let next = FollowedRevisions {
            after: through,
            through,
            ..FollowedRevisions::default()
        };
        let mut entry = std::mem::replace(&mut self.entry, next);
        self.changes = 0;
        self.bytes = 0;
        let leases = std::mem::take(&mut self.leases);
        entry.leases = self.leader.unknown_leases(self.member, leases).await?;
        let mirror = self.leader.mirror;
        entry.wall_ms = mirror.link.clock.wall_ms();
        let leases = entry.leases.clone();
        if !mirror.commit(MirrorCommand::Follow(entry)).await? {
            return Err(setback("another leader has followed meanwhile").into());
        }
        self.leader.leases.lock().extend(leases);
        Ok(())
    }
}

fn change_event(event: Event) -> ChangeEvent {
    let is_put = event.r#type() == EventType::Put;
    let kv = key_value(event.kv.unwrap_or_default());
    ChangeEvent {
        revision: kv.mod_revision,
        key: kv.key.clone(),
        kv: is_put.then_some(kv),
    }
}
