//! The application of a mirror's commands, and of fences.

use std::sync::Arc;

use bytes::Bytes;

use super::{FenceId, MirrorCommand, MirrorPhase, MirrorPromotion, MirrorSource, PromotionBasis};
use crate::{
    AuthStore, Machine, MachineError, Outcome, Reply,
    lease::attached_keys::AttachedKeys,
    since,
    state::origin::first_revision,
    types::{LogPosition, Revision},
};

impl Machine {
    /// Applies an entry with a [`MirrorCommand`].
    pub(crate) async fn apply_mirror_command(
        &mut self,
        at: LogPosition,
        log_time_ms: u64,
        data: &Bytes,
    ) -> Result<Outcome, MachineError> {
        self.state.assert_next(at);
        (self.rules).check_version(self.state.version.max(since::MIRRORS))?;
        self.begin_entry(log_time_ms);
        let command = MirrorCommand::decode(data.clone());
        let command = command.map_err(|error| MachineError::Command { at, error })?;
        let succeeded = match (self.state.mirror.source.clone(), command) {
            (Some(source), command) => self.control_mirror(at, &source, command).await?,
            (None, MirrorCommand::Fence { id, is_active }) => self.set_fence(id, is_active),
            (None, _) => false,
        };
        let outcome = Ok(Reply {
            succeeded,
            ..self.nothing_done()
        });
        self.record(at, log_time_ms, data, None, &outcome);
        Ok(outcome)
    }

    /// Executes a command in a mirror. Returns false if it has no effect.
    async fn control_mirror(
        &mut self,
        at: LogPosition,
        source: &MirrorSource,
        command: MirrorCommand,
    ) -> Result<bool, MachineError> {
        use MirrorPhase::{Following, Promoting, Stopped};
        let present = self.state.revision;
        let is_in = |phase, epoch| source.phase == phase && source.epoch == epoch;
        match command {
            MirrorCommand::Follow(followed)
                if source.phase != Stopped && followed.after == present =>
            {
                self.follow(at, source.kind, &followed).await?;
            }
            MirrorCommand::Leases {
                epoch,
                granted,
                ended,
            } if epoch == source.epoch => self.take_leases(&granted, &ended).await?,
            MirrorCommand::Compact(revision) => return Ok(self.compact(revision).is_ok()),
            MirrorCommand::Users(users) => return Ok(self.replace_users(users)),
            MirrorCommand::Stop { revision, reason }
                if source.phase != Stopped && revision == present =>
            {
                self.enter_phase(Stopped, reason);
            }
            MirrorCommand::Begin(epoch) if is_in(Following, epoch) => {
                self.enter_phase(Promoting, String::new());
            }
            MirrorCommand::Cancel { epoch, reason } if is_in(Promoting, epoch) => {
                self.enter_phase(Following, reason);
            }
            MirrorCommand::Promote(PromotionBasis::Fence { epoch, revision })
                if is_in(Promoting, epoch) && revision <= present =>
            {
                self.promote(source, None);
            }
            MirrorCommand::Promote(PromotionBasis::Loss { wall_ms }) => {
                self.leave_partial_snapshot().await?;
                self.promote(source, Some(first_revision(wall_ms)));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Changes the source of a mirror, and shows it to readers.
    pub(super) fn change_source(&mut self, change: impl FnOnce(&mut MirrorSource)) {
        let source = self.state.mirror.source.as_mut();
        change(Arc::make_mut(source.expect("the cluster is a mirror")));
        self.show_mirror();
    }

    fn enter_phase(&mut self, phase: MirrorPhase, reason: String) {
        self.change_source(|source| {
            source.epoch += 1;
            source.phase = phase;
            source.reason = reason;
        });
    }

    /// Takes listed leases, and ends others unless they have keys. The deletions of those are still on their way.
    async fn take_leases(
        &mut self,
        granted: &[(i64, u64)],
        ended: &[i64],
    ) -> Result<(), MachineError> {
        let mut unused = Vec::new();
        for id in ended {
            let mut keys = AttachedKeys::new(self.db().into(), *id, self.state.revision);
            if keys.next().await?.is_none() {
                unused.push(*id);
            }
        }
        let leases = &mut self.state.leases;
        unused.into_iter().for_each(|id| leases.forget(id));
        for (id, ttl_s) in granted {
            leases.adopt(*id, *ttl_s);
        }
        self.publisher.show_leases(&self.state);
        Ok(())
    }

    /// Takes the users of the source, which ends all logins. Returns false if they are the same.
    fn replace_users(&mut self, mut users: AuthStore) -> bool {
        if users.has_same_users(&self.state.settings.auth) {
            return false;
        }
        users.forget_secret();
        self.change_settings(|settings| settings.auth = users);
        true
    }

    /// Makes the mirror a cluster of its own. Without a fence it continues far above the source, at `leap` if that is ahead.
    fn promote(&mut self, source: &MirrorSource, leap: Option<Revision>) {
        let state = &mut self.state;
        state.mirror.source = None;
        state.mirror.promotion = Some(MirrorPromotion {
            followed: state.revision,
            followed_ms: source.followed_ms,
            is_fenced: leap.is_none(),
        });
        if let Some(revision) = leap {
            state.leap_to(revision);
            self.publisher.recent().reset(state.revision);
        }
        self.restart_leases();
        self.show_mirror();
    }

    /// Raises or lifts a fence. Returns false if that changes nothing.
    fn set_fence(&mut self, id: FenceId, is_active: bool) -> bool {
        let fences = &mut self.state.mirror.fences;
        let has_changed = if is_active {
            fences.insert(id)
        } else {
            fences.remove(&id)
        };
        if has_changed && fences.is_empty() {
            // Their clients could not renew them.
            self.restart_leases();
        }
        self.show_mirror();
        has_changed
    }

    /// Has the node's timers allow all leases their whole duration.
    fn restart_leases(&mut self) {
        self.state.leases.forget_remaining_times();
        self.lessor.replace(&self.state.leases);
    }

    /// Shows readers the role and the revision together.
    fn show_mirror(&self) {
        self.publisher.update(|view| {
            view.mirror = self.state.mirror.clone();
            view.revision = self.state.revision;
            view.compacted = self.state.compacted;
        });
    }
}
