//! A member of a lost cluster that starts again on its old data, after `force-new-cluster` on another one.
//!
//! IDEN: once it has called the survivor, it stops, and does not start again. Otherwise it could form a majority with the other
//! former members.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use sisyphus::{lifecycle::settings::Settings, node::look, rng::Rng, types::NodeId};
use tokio::time::sleep;

use super::Disasters;
use crate::{
    disk::Drive, oracle::Violation, plan::Deployment, server::LocalPeers, workbench::as_process,
    world::World,
};

/// The time for which the former member runs, and then the time that it has to stop.
const RUN_TIME: Duration = Duration::from_millis(500);

impl Disasters {
    /// Starts one of the members of the world `lost` beside this one, which `survivor` has founded.
    pub(super) async fn return_former_member(
        self: &Arc<Self>,
        lost: &World,
        survivor: NodeId,
        rng: Rng,
    ) {
        let world = &self.world.get();
        let mut others = lost.node_ids().into_iter();
        let Some(node) = others.find(|node| *node != survivor && lost.is_sound(*node)) else {
            return;
        };
        let Ok(Some(owner)) = look(&*lost.drive(survivor).image(0).boot()).await else {
            return;
        };
        if world.plan.deployment == Deployment::Listed {
            let former = FormerMember {
                line: lost.command_line(node),
                drive: lost.drive(node).image(0),
                survivor,
                survivor_dir: owner.data_dir_id,
            };
            madsim::task::spawn(as_process(former.run(world.clone(), rng)));
        }
    }
}

/// A former member, and the survivor as it knows it.
struct FormerMember {
    line: Settings,
    drive: Drive,
    survivor: NodeId,
    survivor_dir: u64,
}

impl FormerMember {
    async fn run(self, world: Arc<World>, rng: Rng) {
        let has_called = Arc::new(AtomicBool::new(false));
        let peers = self.peers(&world, has_called.clone());
        // Its cluster may have removed it, or emptied its disk.
        let Ok(node) = peers
            .start(self.line.clone(), &self.drive, rng.fork("first"))
            .await
        else {
            return;
        };
        sleep(RUN_TIME).await;
        if !has_called.load(Relaxed) {
            return;
        }
        sleep(RUN_TIME).await;
        let id = node.host.id();
        let has_stopped = node.host.failure().is_fatal();
        self.drive.lose_power();
        let again = LocalPeers::isolated();
        if has_stopped && again.start(self.line, &self.drive, rng).await.is_err() {
            return world.saw("a member of a replaced cluster stopped for good");
        }
        let survivor = self.survivor;
        let what = format!(
            "{id} runs on its old data, although it has called the forced survivor {survivor}"
        );
        world.report(Violation::new("IDEN", what));
    }

    /// Returns its way to the survivor. `has_called` is set when a stream has arrived there, from a list with its former directory.
    fn peers(&self, world: &Arc<World>, has_called: Arc<AtomicBool>) -> Arc<LocalPeers> {
        let world = Arc::downgrade(world);
        let survivor = self.survivor;
        let survivor_dir = self.survivor_dir;
        LocalPeers::calling(move |sender, to| {
            let knows_survivor =
                to == survivor && sender.stated_ids(to).receiver_dir == Some(survivor_dir);
            // Damage may take the survivor's record of that directory.
            if let Some(world) = world.upgrade()
                && knows_survivor
                && world.is_called(sender, to)
                && world.is_sound(to)
                && (world.outsiders.call_from_outside(
                    sender,
                    to,
                    "a member of the replaced cluster",
                ))
                .is_some()
            {
                has_called.store(true, Relaxed);
            }
        })
    }
}
