//! A side run with two clusters: a source, and the mirror that follows it. Clients use both, over gRPC.
//!
//! MIRR: the two are one linearizable store. The mirror has exactly the revisions of its source, a fenced source makes no further one,
//! and no lease ends early. A mirror stops only if its source cannot be continued, and then it does.
//!
//! | module | content |
//! |---|---|
//! | `plan` | the run as plain data |
//! | `machines`, `platform` | the servers, which start again whenever they end |
//! | `faults` | the faults, and the operator who promotes and cancels among them |
//! | `clients`, `watches` | writes, reads, compactions and leases; the events of both clusters |
//! | `history` | the judgement of all that the clients have seen |
//! | `endings` | the service that is owed after the faults, and the last act of the run |
//!
//! The source is a SisyphusDB without users. etcd and logins are left to tests with real processes.

mod clients;
mod endings;
mod faults;
mod history;
mod machines;
mod plan;
mod platform;
mod watches;

use std::{
    convert::Infallible,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use madsim::{net::NetSim, plugin::node};
use parking_lot::Mutex;
use sisyphus::{
    env::{Clock, watch},
    rng::Rng,
};
use tokio::time::{sleep, timeout};

pub use self::plan::MirrorPlan;
use self::{history::SeenHistory, machines::Site, plan::PromotionStep};
use crate::{
    disk::Drive,
    draw::{Stream, draw},
    oracle::Violation,
    rare,
    retry::retry,
    runtime,
    trace::SideTrace,
};

/// The draws during a run.
const RUN: Stream = Stream::new("mirror");

/// The time in which clusters without faults must do what is asked of them.
const SERVICE_TIME: Duration = Duration::from_secs(60);

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// The state that all actors of a run share.
struct MirrorRun {
    plan: MirrorPlan,
    source: Site,
    mirror: Site,
    history: Mutex<SeenHistory>,
    /// The disks of the source at an earlier time.
    images: Mutex<Vec<Drive>>,
    /// The furthest step of a promotion that any node has shown; `None` after the time for faults.
    step: watch::Sender<Option<PromotionStep>>,
    /// True while the mirror must answer every request.
    is_service_owed: AtomicBool,
    clock: Clock,
    rng: Rng,
    trace: SideTrace,
}

impl MirrorPlan {
    /// Runs the plan on a runtime of its own. The thread must be fresh. Returns the violation.
    pub fn run(&self, trace: &SideTrace) -> Option<Violation> {
        let runtime = runtime::new(self.seed, madsim::Config::default());
        let rare_seed = self.is_unusual.then_some(self.seed);
        rare::begin(rare_seed, rare_seed);
        rare::draw_bounds(rare_seed);
        let result = runtime.block_on(async {
            NetSim::current().set_ip(node(), [10, 0, 0, 1].into());
            let rng = draw(self.seed, RUN, 0);
            let [source, mirror] = Site::pair(self, &rng, trace);
            let run = Arc::new(MirrorRun {
                plan: self.clone(),
                source,
                mirror,
                history: Mutex::default(),
                images: Mutex::default(),
                step: watch::Sender::new(Some(PromotionStep::Start)),
                is_service_owed: AtomicBool::new(false),
                clock: Clock::system(),
                rng,
                trace: trace.clone(),
            });
            let result = Box::pin(run.perform()).await;
            run.source.switch_off();
            run.mirror.switch_off();
            // The tasks of the last processes are dropped meanwhile.
            sleep(Duration::from_millis(2)).await;
            // A wrong answer explains a lack of service, so it comes first.
            let violation = run.history.lock().violation.take();
            violation.map_or(result, Err)
        });
        result.err().map(|what| Violation::new("MIRR", what))
    }
}

impl MirrorRun {
    async fn perform(self: &Arc<Self>) -> Result<(), String> {
        self.source.switch_on();
        let watches = watches::start(self);
        let clients = clients::start(self);
        let faults = faults::start(self);
        sleep(Duration::from_millis(self.plan.import_ms)).await;
        self.history.lock().begin_mirror();
        self.mirror.switch_on();
        faults::operate(self).await?;
        self.step.send_replace(None);
        for task in faults.into_iter().chain(clients) {
            task.await.expect("nobody aborts it");
        }
        endings::check_service(self).await?;
        watches.iter().for_each(|task| task.abort());
        endings::perform(self).await
    }

    fn is_over(&self) -> bool {
        self.step.borrow().is_none()
    }
}

/// Repeats an attempt until it succeeds. Errors: `what` has not happened in time, with the last reason.
async fn eventually<T>(
    what: &str,
    attempt: impl AsyncFn() -> Result<T, String>,
) -> Result<T, String> {
    let mut reason = "no attempt has ended".to_owned();
    let pause = |failure| {
        reason = failure;
        async {
            sleep(PAUSE).await;
            Ok::<(), Infallible>(())
        }
    };
    match timeout(SERVICE_TIME, retry(|| attempt(), pause)).await {
        Ok(Ok(result)) => Ok(result),
        Err(_) => Err(format!("without faults, {what} does not succeed: {reason}")),
    }
}
