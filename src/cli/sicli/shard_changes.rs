//! The commands of `sicli shard` that wait for their end: the split, a move and a drain.
//!
//! They wait while the cluster works on them, and give up if a shard stays without a leader, if a move cannot begin, or if moves
//! outlast an explicit `--timeout`. The change itself goes on in each case.

use std::time::Duration;

use super::{
    ClusterSession, CommandError,
    cluster::format_id,
    health::ClusterHealth,
    shard::{id_list, replicas_of},
};
use crate::{
    cli::progress::ForegroundBar,
    client::Client,
    env::task::{Instant, now, sleep},
    gateway::health::{FindingKind, HealthFinding},
    proto::shards::{Move, Shard, ShardMap, place_request::Command},
};

/// The interval at which the progress is read.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The number of such intervals for which a change waits for an election, or for the end of an obstacle.
const STUCK_POLLS_MAX: u32 = 30;

/// The time for which a command waits for the health reports that name an obstacle.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(1);

/// A change of the shards that a command waits for.
struct ShardChange<'a> {
    session: &'a ClusterSession,
    client: Client,
    /// True for a split, which needs the leader of every shard. Moves need the leaders of the shards that move.
    is_split: bool,
    began: Instant,
}

/// Begins a split, or follows the one in progress, until all shards have a leader.
pub(super) async fn split(session: &ClusterSession, shards: u32) -> Result<ShardMap, CommandError> {
    let mut change = ShardChange::begin(session, true);
    let bar = ForegroundBar::new(None, "{spinner} {bytes} copied ({elapsed})");
    loop {
        let map = change.client.split(shards).await?;
        let led = map.groups.iter().filter(|group| group.leader != 0);
        if map.shards == shards && led.count() > shards as usize {
            bar.finish();
            return Ok(map);
        }
        let has_ended = |map: &ShardMap| {
            bar.set_position(map.copied_bytes);
            map.splitting_into != shards
        };
        // Not by further requests for the split, which would undo a cancellation.
        let map = change.follow(map, has_ended).await?;
        if map.shards < shards {
            let reason =
                "the split was cancelled, or this endpoint is behind: see `sicli shard list`";
            return Err(CommandError::unknown(reason.to_owned()));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Moves a replica, and waits until its shard has the new member and lacks the old one.
pub(super) async fn move_replica(
    session: &ClusterSession,
    asked: Move,
) -> Result<ShardMap, CommandError> {
    let mut change = ShardChange::begin(session, false);
    let begun = change.client.place(Command::Move(asked)).await?;
    let bar = ForegroundBar::new(None, "{spinner} moving ({elapsed})");
    let shard = |map: &ShardMap| map.groups.get(asked.shard as usize).cloned();
    let has_ended = |map: &ShardMap| shard(map).is_none_or(|it| it.moving_to.is_empty());
    let map = change.follow(begun, has_ended).await?;
    bar.finish();
    match shard(&map).is_some_and(|it| it.voters.contains(&asked.to)) {
        true => Ok(map),
        false => Err(CommandError::unknown(format!(
            "the move was given up, because member {} is down, full or leaving: see `sicli shard list`, and repeat the command",
            format_id(asked.to)
        ))),
    }
}

/// Drains a member, and waits until no shard has it.
pub(super) async fn drain(session: &ClusterSession, id: u64) -> Result<ShardMap, CommandError> {
    let mut change = ShardChange::begin(session, false);
    let begun = change.client.place(Command::Drain(id)).await?;
    let all = replicas_of(id, &begun);
    let bar = ForegroundBar::new(all, "{spinner} {pos} of {len} replicas moved ({elapsed})");
    let has_ended = |map: &ShardMap| {
        let left = replicas_of(id, map);
        bar.set_position(all.saturating_sub(left));
        left == 0 || !map.nodes.iter().any(|it| it.id == id && it.is_drained)
    };
    let map = change.follow(begun, has_ended).await?;
    bar.finish();
    match replicas_of(id, &map) {
        0 => Ok(map),
        _ => Err(CommandError::unknown(
            "the drain was cancelled: see `sicli shard list`",
        )),
    }
}

impl<'a> ShardChange<'a> {
    fn begin(session: &'a ClusterSession, is_split: bool) -> Self {
        ShardChange {
            session,
            client: session.client(),
            is_split,
            began: now(),
        }
    }

    /// Reads the map until the change has ended. Errors: it is stuck, or the time is up.
    async fn follow(
        &mut self,
        mut map: ShardMap,
        has_ended: impl Fn(&ShardMap) -> bool,
    ) -> Result<ShardMap, CommandError> {
        let mut leaderless_polls = 0;
        let mut still_polls = 0;
        while !has_ended(&map) {
            let is_needed = |it: &&Shard| self.is_split || is_moving(it);
            let stuck = map
                .groups
                .iter()
                .filter(is_needed)
                .find(|it| it.leader == 0);
            leaderless_polls = stuck.map_or(0, |_| leaderless_polls + 1);
            if let Some(shard) = stuck.filter(|_| leaderless_polls > STUCK_POLLS_MAX) {
                return Err(self.lacks_leader(shard));
            }
            let is_still = !self.is_split && !map.groups.iter().any(|it| is_moving(&it));
            still_polls = if is_still { still_polls + 1 } else { 0 };
            if still_polls > STUCK_POLLS_MAX {
                still_polls = 0;
                self.check_obstacles().await?;
            }
            self.check_timeout(&map).await?;
            sleep(POLL_INTERVAL).await;
            map = self.client.shards().await?;
        }
        Ok(map)
    }

    /// Errors: an explicit timeout has passed, and the change waits for moves. The copying of a split takes as long as it needs.
    async fn check_timeout(&self, map: &ShardMap) -> Result<(), CommandError> {
        let timeout = self.session.common.timeout;
        let Some(timeout) = timeout.filter(|it| now() >= self.began + *it) else {
            return Ok(());
        };
        let wait = match map.groups.iter().find(is_moving) {
            Some(shard) => format!(
                "shard {} is still moving to the members {}",
                shard.id,
                id_list(&shard.moving_to)
            ),
            None if self.is_split => return Ok(()),
            None => {
                self.check_obstacles().await?;
                "the next move has not begun".to_owned()
            }
        };
        Err(CommandError::unknown(format!(
            "not finished within {timeout:?}: {wait}; the cluster goes on with it, see `sicli shard list`"
        )))
    }

    /// Errors: the health report names a move that cannot begin.
    async fn check_obstacles(&self) -> Result<(), CommandError> {
        let health = ClusterHealth::ask(&self.session.connections, HEALTH_TIMEOUT).await;
        match health.merged.of_kind(FindingKind::MoveBlocked).next() {
            Some(HealthFinding { cause, remedy, .. }) => Err(CommandError::unknown(format!(
                "{cause}: {remedy}, and the moves continue"
            ))),
            None => Ok(()),
        }
    }

    fn lacks_leader(&self, shard: &Shard) -> CommandError {
        let id = shard.id;
        let voters = id_list(&shard.voters);
        CommandError::unknown(if self.is_split {
            format!(
                "shard {id} has no leader, so the split waits: start a majority of the members {voters}, and it continues; or end it with `sicli shard cancel`"
            )
        } else {
            format!(
                "shard {id} has no leader, so its replicas cannot move: start a majority of the members {voters}, and the move continues; if they are lost, see `sicli shard recover`"
            )
        })
    }
}

fn is_moving(shard: &&Shard) -> bool {
    !shard.moving_to.is_empty()
}
