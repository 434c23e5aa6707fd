//! The duties of a mirror's leader. It follows the source, and beside that polls it or drives the promotion.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;

use super::{Mirror, source::SourceMember, source_in};
use crate::{
    env::task::{select, watch},
    gateway::GatewayResult,
    machine::{MirrorCommand, MirrorPhase, MirrorSource, MirrorState},
};

/// The least time between two polls.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a poll, as a multiple of its duration. So a source with many leases is polled less often.
const POLL_PAUSE_FACTOR: u32 = 10;

/// The state of one term of leadership.
pub(super) struct MirrorLeader<'a> {
    pub mirror: &'a Mirror,
    /// The duration of each lease that the mirror is known to have, in seconds.
    pub leases: Mutex<BTreeMap<i64, u64>>,
    /// True while a watch is open that continues the mirror's history.
    pub is_continuous: watch::Sender<bool>,
}

impl MirrorLeader<'_> {
    /// Performs the duties until the future is dropped, or the mirror is promoted.
    pub async fn run(mirror: &Mirror) {
        let leader = MirrorLeader {
            mirror,
            leases: Mutex::default(),
            is_continuous: watch::Sender::new(false),
        };
        select! {
            biased;
            () = leader.follow() => {}
            () = leader.attend_epochs() => {}
        }
    }

    /// Does the work of each epoch until the next one begins.
    async fn attend_epochs(&self) {
        while let Ok(reader) = self.mirror.reader().await
            && let Some(source) = reader.mirror().source
        {
            let epoch_of = |state: &MirrorState| state.source.as_ref().map(|it| it.epoch);
            let ended = reader.await_mirror(|state, _| epoch_of(state) != Some(source.epoch));
            select! {
                biased;
                _ = ended => {}
                () = self.attend(&source) => {}
            }
        }
    }

    async fn attend(&self, source: &MirrorSource) {
        if source.phase == MirrorPhase::Promoting {
            return self.drive_promotion(source).await;
        }
        let clock = &self.mirror.link.clock;
        loop {
            let began_us = clock.now_us();
            let mut pause = POLL_INTERVAL;
            match self.poll(source).await {
                Ok(()) => {
                    let took = Duration::from_micros(clock.now_us() - began_us);
                    pause = pause.max(took * POLL_PAUSE_FACTOR);
                }
                Err(error) => tracing::debug!("mirror: cannot poll the source: {error}"),
            }
            clock.sleep(pause).await;
        }
    }

    /// Takes over what is no event, and lifts the fences of cancelled promotions. A late call of such an attempt may raise one at any time.
    async fn poll(&self, source: &MirrorSource) -> GatewayResult {
        let member = self.mirror.link.member().await?;
        if source.epoch > 0 {
            member.lift_void_fences(source).await?;
        }
        if source.phase == MirrorPhase::Stopped {
            return Ok(());
        }
        self.mirror.require_logins_in_time(&member).await?;
        self.copy_leases(&member, source.epoch, 0).await?;
        self.adopt_compaction(&member).await.map(drop)
    }

    /// Compacts the history as far as the source has, once that revision has arrived. Returns true if that changes anything.
    pub async fn adopt_compaction(&self, member: &SourceMember<'_>) -> GatewayResult<bool> {
        let reader = self.mirror.reader().await?;
        source_in(reader.mirror())?;
        match member.compacted_after(reader.compacted()).await? {
            Some(revision) if revision <= reader.revision() => {
                self.mirror.commit(MirrorCommand::Compact(revision)).await
            }
            _ => Ok(false),
        }
    }
}
