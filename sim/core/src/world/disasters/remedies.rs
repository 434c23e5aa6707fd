//! The operator's ways out of a disaster.

use std::{sync::Arc, time::Duration};

use sisyphus::{
    config::Config,
    env::Clock,
    gateway::SHARD,
    lifecycle::remove_other_members,
    node::{StartError, force_new_cluster, look},
    rng::Rng,
    types::{NodeId, Revision},
};

use super::{Disaster, Disasters, PAUSE};
use crate::{
    disk::Drive,
    oracle::{OracleResult, Violation, backups::Inheritance},
    plan::{DisasterRemedy, FaultKind, Plan, RestorePlan, RestoreSource},
    stored_state::read_log,
    workbench::{DiskCut, Workbench},
    world::{World, backups::RestoredFounder},
};

/// The restore for which an operator settles if the planned remedy is impossible.
const FALLBACK: RestorePlan = RestorePlan {
    source: RestoreSource::UntilLatest,
    bump: None,
};

/// The number of election timeouts for which founders with different data run.
const MIXED_ELECTIONS: u32 = 4;

impl Disasters {
    /// Ends this world, and returns that of the next cluster, started. Errors: a tool has broken its promise.
    pub(crate) async fn recover(
        self: &Arc<Self>,
        disaster: Disaster,
    ) -> Result<Arc<World>, Violation> {
        let world = &self.world.get();
        world.end_cluster().await?;
        let mut rng = world.operator_rng(disaster.fault).fork("remedy");
        if let DisasterRemedy::ForceNewCluster { by_flag } = disaster.remedy {
            for node in world.survivors(&mut rng) {
                let forced = self.force(node, by_flag, disaster.power_losses, &mut rng);
                if let Some(next) = Box::pin(forced).await? {
                    return Ok(next);
                }
            }
        }
        if disaster.remedy != DisasterRemedy::StartEmpty
            && let Some(next) = Box::pin(self.restore_cluster(disaster, &rng)).await?
        {
            return Ok(next);
        }
        let next = world.succeed(world.remaining_plan(), world, None);
        next.saw("a cluster began again on empty disks");
        next.start();
        Ok(next)
    }

    /// Makes `node` the only member. `None` if it cannot be that.
    async fn force(
        self: &Arc<Self>,
        node: NodeId,
        by_flag: bool,
        power_losses: u64,
        rng: &mut Rng,
    ) -> Result<Option<Arc<World>>, Violation> {
        let world = &self.world.get();
        let wrong = |what: String| Violation::new("REST", format!("forcing {node}: {what}"));
        let config = world.config(node);
        let bench = Workbench::new(node, rng);
        let image = world.drive(node).image(0);
        let clock = Clock::system();
        match Box::pin(force_new_cluster(
            image.boot(),
            &config.limits,
            &clock,
            false,
        ))
        .await
        {
            Err(error) if is_unfit_survivor(&error) => return Ok(None),
            planned => drop(planned.map_err(|error| wrong(error.to_string()))?),
        }
        let before = Box::pin(read_log(&world.drive(node).image(0), &config.limits)).await;
        let before = before.map_err(wrong)?;
        // The flag leaves an empty directory and a single voter as they are.
        let is_idle = by_flag && !before.has_other_voters(node);
        if is_idle || world.with_node(node, |state| state.machine) != node {
            return Ok(None);
        }
        bench.drive.load(world.drive(node));
        for attempt in 0.. {
            if attempt < power_losses {
                bench.arm(Some(DiskCut::draw_for_recovery(rng)));
            }
            let (config, clock) = (config.clone(), Clock::system());
            let forced = bench.run(|disk| async move {
                match by_flag {
                    true => Box::pin(remove_other_members(&config, &disk, &clock)).await,
                    false => {
                        let forced = force_new_cluster(disk, &config.limits, &clock, true);
                        Box::pin(forced).await.map(drop)
                    }
                }
            });
            match forced.await {
                Some(Ok(())) => break,
                Some(Err(error)) => return Err(wrong(error.to_string())),
                None => world.saw("a new cluster was forced again after a power loss"),
            }
        }
        if by_flag {
            let unchanged = Box::pin(check_repeated_flag(&config, &bench.drive.image(0))).await;
            unchanged.map_err(wrong)?;
        }
        let log = Box::pin(read_log(&bench.drive.image(0), &config.limits)).await;
        let log = log.map_err(wrong)?;
        if log.applied != before.applied || !log.tail.starts_with(&before.tail) {
            return Err(wrong("it has lost entries of its log".to_owned()));
        }
        if log.has_other_voters(node) {
            return Err(wrong("it is not the only voter".to_owned()));
        }
        let inheritance = Inheritance {
            through: log.applied,
            tail: log.tail,
            restored: None,
        };
        let plan = Plan {
            // The oracle of images has not seen the memberships in the survivor's log.
            images: 0,
            ..world.remaining_plan()
        };
        let next = world.succeed(plan, world, Some(&inheritance));
        next.saw("a new cluster was forced");
        next.start_survivor(world, node, &bench.drive);
        Box::pin(
            next.disasters
                .return_former_member(world, node, rng.fork("former member")),
        )
        .await;
        Ok(Some(next))
    }

    /// Restores all founders. `None` if there is nothing to restore.
    async fn restore_cluster(
        self: &Arc<Self>,
        disaster: Disaster,
        rng: &Rng,
    ) -> Result<Option<Arc<World>>, Violation> {
        let world = &self.world.get();
        let (restore, mixed, again) = match disaster.remedy {
            DisasterRemedy::Restore {
                restore,
                mixed,
                again,
            } => (restore, mixed, again),
            _ => (FALLBACK, false, false),
        };
        let first = self.ancestors.lock().first().cloned();
        let is_stored =
            !restore.source.needs_cluster() && restore.source != RestoreSource::Survivor;
        let origin = first.filter(|_| again && is_stored);
        let origin = origin.unwrap_or_else(|| world.clone());
        let planned = match restore.source.needs_cluster() {
            true => disaster.download,
            false => origin.backups.obtain(restore.source, rng).await?,
        };
        let (mut input, mut founders) = (planned, Vec::new());
        for is_fallback in [false, true] {
            if is_fallback && founders.is_empty() {
                input = origin.backups.obtain(FALLBACK.source, rng).await?;
            }
            for node in world.plan.node_ids().skip(founders.len()) {
                let Some(input) = &input else {
                    break;
                };
                // One founder is enough to try the steps of the tool.
                let losses = disaster.power_losses * u64::from(node.0 == world.plan.nodes);
                let restored =
                    world
                        .backups
                        .restore(&origin, input, (node, restore.bump), losses, rng);
                match restored.await? {
                    Some(founder) => founders.push(founder),
                    None => break,
                }
            }
        }
        let (Some(input), Some(founder)) = (input, founders.first()) else {
            return Ok(None);
        };
        let ahead = input.revisions_ahead(restore.bump);
        let least = self.least_revision(founder.image.revision, ahead);
        let tail = input.wanted.tail.clone();
        let inheritance = Inheritance {
            through: founder.through - tail.len() as u64,
            tail,
            restored: Some((founder.image.clone(), ahead)),
        };
        if mixed && founders.len() > 1 {
            let odd = (NodeId(1), Some(restore.bump.map_or(0, |bump| bump + 1)));
            let (input, rng) = (input.without_import(), rng.fork("odd"));
            if let Some(odd) = world.backups.restore(&origin, &input, odd, 0, &rng).await? {
                Box::pin(self.start_mixed(&founders, &odd.drive)).await?;
            }
        }
        let next = world.succeed(world.remaining_plan(), &origin, Some(&inheritance));
        next.load_drives(&founders);
        next.saw("a cluster was restored");
        next.start();
        let operator = next.helper("operator", [10, 0, 2, 2]);
        for node in next.plan.node_ids() {
            operator.spawn(next.disasters.clone().check_first_revision(node, least));
        }
        if let Some(token) = disaster.token {
            operator.spawn(next.disasters.clone().check_old_token(token));
        }
        Ok(Some(next))
    }

    /// Returns the lowest revision that a cluster may show which was restored at `revision` with so many left out.
    fn least_revision(&self, revision: Revision, ahead: Option<u64>) -> Revision {
        let world = &self.world.get();
        let mut faults = world.plan.faults.iter();
        let has_wrong_clocks = faults.any(|fault| matches!(fault.what, FaultKind::Clock { .. }));
        let ancestors = self.ancestors.lock();
        let lost = ancestors.iter().map(Arc::as_ref).chain([&**world]);
        let seen = lost.map(|world| world.ask_oracles(|oracles| oracles.revision_applied()));
        match ahead {
            Some(ahead) => revision + ahead,
            // The revisions of an earlier restore come from a clock.
            None if has_wrong_clocks && !ancestors.is_empty() => revision + 1,
            None => seen.max().unwrap_or(revision) + 1,
        }
    }

    /// Runs the founders for a while, with other data on the first one. No node may follow a leader with other data.
    async fn start_mixed(
        self: &Arc<Self>,
        founders: &[RestoredFounder],
        odd: &Drive,
    ) -> OracleResult {
        let world = &self.world.get();
        let plan = Plan {
            // No oracle knows these states.
            beyond: true,
            backups: None,
            faults: Vec::new(),
            ..world.remaining_plan()
        };
        let election = Duration::from_millis(plan.limits.tick_ms) * plan.limits.election_ticks;
        let mixed = world.succeed(plan, world, None);
        let first = NodeId(1);
        mixed.load_drives(founders);
        mixed.drive(first).load(odd);
        mixed.saw("founders with different data were started");
        mixed.start();
        let watch = async {
            loop {
                for node in mixed.plan.node_ids() {
                    let leader = mixed.server(node).and_then(|server| server.leader(SHARD));
                    if let Some(leader) = leader.filter(|it| (*it == first) != (node == first)) {
                        let what =
                            format!("{node} follows {leader}, which has restored other data");
                        return Violation::new("REST", what);
                    }
                }
                tokio::time::sleep(PAUSE).await;
            }
        };
        let violation = tokio::time::timeout(election * MIXED_ELECTIONS, watch).await;
        mixed.vacate().await;
        mixed.pass_record_to(world);
        violation.map_or(Ok(()), Err)
    }
}

/// Checks that `--force-new-cluster` changes nothing at the next start, as when it is left in a manifest.
async fn check_repeated_flag(config: &Config, drive: &Drive) -> Result<(), String> {
    let disk = drive.boot();
    let is_same = async {
        let owner = look(&*disk).await?;
        Box::pin(remove_other_members(config, &disk, &Clock::system())).await?;
        Ok::<_, StartError>(look(&*disk).await? == owner)
    };
    match is_same.await.map_err(|error| error.to_string())? {
        true => Ok(()),
        false => Err("the flag forces a new cluster at each start".to_owned()),
    }
}

/// Returns true if a tool refuses the sound drive of a survivor for a reason that faults can cause.
pub(in crate::world) fn is_unfit_survivor(error: &StartError) -> bool {
    use StartError::{CannotRecover, LogIsGone, NothingToRecover, Removed, WrongSurvivor};
    matches!(
        error,
        CannotRecover { .. } | LogIsGone(_) | NothingToRecover | Removed(_) | WrongSurvivor(_)
    )
}
