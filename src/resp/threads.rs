//! The threads for work that is too long for a task of the runtime.
//!
//! Each kind of work has a lane of its own, and a user gets a part of each lane. So slow scripts delay only slow scripts, and those of
//! one user delay no other user's.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use parking_lot::Mutex;

use crate::{
    RespServer,
    env::task::{Semaphore, oneshot, timeout},
    gateway::{GatewayResult, RequestContext},
    meter::too_slow,
};

/// The most threads of a lane, and of one user in it.
const LANE_THREADS: usize = 6;
const USER_THREADS: usize = 2;

/// A kind of work.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ThreadLane {
    /// Batches with scripts, which end within milliseconds.
    QuickScripts,
    /// A unit with scripts that has needed more.
    SlowScripts,
    /// Such a unit without scripts.
    SlowCommands,
}

/// The threads of a node.
pub(crate) struct WorkThreads {
    lanes: [Arc<Semaphore>; 3],
    /// The parts of the users that have work, by their names.
    shares: Mutex<BTreeMap<(ThreadLane, String), Weak<Semaphore>>>,
    /// The slow scripts, with the names of their users.
    scripts: Mutex<Vec<(String, Weak<KillSwitch>)>>,
}

/// The end of a slow script. Either SCRIPT KILL throws it, or the script itself when it is done.
#[derive(Default)]
pub(crate) struct KillSwitch(AtomicBool);

impl KillSwitch {
    /// Throws the switch. Returns false if that was done before.
    pub fn throw(&self) -> bool {
        !self.0.swap(true, SeqCst)
    }

    pub fn is_thrown(&self) -> bool {
        self.0.load(SeqCst)
    }
}

impl WorkThreads {
    pub fn new() -> WorkThreads {
        WorkThreads {
            lanes: [(); 3].map(|()| Arc::new(Semaphore::new(LANE_THREADS))),
            shares: Mutex::default(),
            scripts: Mutex::default(),
        }
    }

    fn share(&self, lane: ThreadLane, user: &str) -> Arc<Semaphore> {
        let key = (lane, user.to_owned());
        let mut shares = self.shares.lock();
        shares.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let share = Arc::new(Semaphore::new(USER_THREADS));
            shares.retain(|_, other| other.strong_count() > 0);
            shares.insert(key, Arc::downgrade(&share));
            share
        })
    }

    /// Records a slow script of a user, for as long as its switch exists.
    pub fn enlist(&self, user: &str) -> Arc<KillSwitch> {
        let switch = Arc::default();
        let mut scripts = self.scripts.lock();
        scripts.retain(|(_, other)| other.strong_count() > 0);
        scripts.push((user.to_owned(), Arc::downgrade(&switch)));
        switch
    }

    /// Returns the number of slow scripts.
    pub fn slow_scripts(&self) -> usize {
        let scripts = self.scripts.lock();
        let live = scripts.iter().filter(|(_, it)| it.strong_count() > 0);
        live.count()
    }

    /// Ends the slow scripts of a user, or of all users. Returns their number.
    pub fn kill(&self, user: Option<&str>) -> usize {
        let scripts = self.scripts.lock();
        let own = scripts
            .iter()
            .filter(|(owner, _)| user.is_none_or(|user| user == owner));
        let switches = own.filter_map(|(_, switch)| switch.upgrade());
        switches.filter(|switch| switch.throw()).count()
    }
}

impl RespServer {
    /// Executes work that has no effect but its result, and ends by itself. Errors: it has not ended by the deadline.
    pub(crate) async fn run_on_thread<T: Send + 'static>(
        &self,
        lane: ThreadLane,
        context: &RequestContext,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> GatewayResult<T> {
        let share = self.threads.share(lane, context.caller.name());
        let all = self.threads.lanes[lane as usize].clone();
        let run = async {
            let turn = (share.acquire_owned().await, all.acquire_owned().await);
            let (done, result) = oneshot::channel();
            // The turn ends with the work, even if its client has gone.
            let work = move || drop((done.send(work()), turn));
            let is_large = lane != ThreadLane::QuickScripts;
            self.host.run_apart(Box::new(work), is_large).await;
            result.await.ok()
        };
        let result = timeout(self.gateway.remaining(context), run).await;
        result.ok().flatten().ok_or_else(too_slow)
    }
}
