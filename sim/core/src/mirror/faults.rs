//! The faults of a run, and the operators who promote and cancel among them.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use madsim::{net::NetSim, runtime::Handle};
use sisyphus::{
    gateway::{GatewayResult, RequestContext},
    lifecycle::Mirror,
    machine::{Caller, MirrorPhase},
};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};

use super::{
    MirrorRun, endings, eventually,
    machines::{Site, SiteMachine},
    plan::{MirrorFault, MirrorFaultKind, MirrorMoment, PromotionStep},
};
use crate::disk::DiskFaults;

/// The timeout of an operator's command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(3);

/// The time for which clients and faults go on after the operator's command.
const AFTERMATH: Duration = Duration::from_millis(1_500);

/// The share of the writes and syncs that a failing disk fails, in millionths.
const FAILURES_PPM: u32 = 100_000;

/// Starts the faults and the cancellation. Each task ends when its fault has, or its moment can no longer come.
pub(super) fn start(run: &Arc<MirrorRun>) -> Vec<JoinHandle<()>> {
    let strike = |fault: &MirrorFault| tokio::spawn(strike(run.clone(), *fault));
    let cancel = |at| tokio::spawn(cancel(run.clone(), at));
    let faults = run.plan.faults.iter().map(strike);
    faults.chain(run.plan.cancellation.map(cancel)).collect()
}

/// Lets the mirror follow, and promotes it if the plan says so. Errors: that fails in a run without faults.
pub(super) async fn operate(run: &Arc<MirrorRun>) -> Result<(), String> {
    if run.plan.is_calm() {
        eventually("the start of the mirror", async || {
            endings::check_voters(&run.mirror)
        })
        .await?;
        run.is_service_owed.store(true, Ordering::Relaxed);
    }
    sleep(Duration::from_millis(run.plan.following_ms / 2)).await;
    let images = run.source.machines.iter().map(|it| it.drive.image(0));
    *run.images.lock() = images.collect();
    sleep(Duration::from_millis(run.plan.following_ms / 2)).await;
    if !run.plan.promotes {
        return Ok(());
    }
    let machine = run.rng.fork("operator").pick(&run.mirror.machines).clone();
    let promote = async {
        let promoted = command(&machine, async |mirror, context| {
            mirror.promote(&context).await
        })
        .await;
        run.trace
            .note(machine.label, "promote", || format!("{promoted:?}"));
        sleep(AFTERMATH).await;
        promoted
    };
    let promoted = tokio::select! {
        biased;
        promoted = promote => promoted,
        () = report_steps(run) => unreachable!("it never returns"),
    };
    match promoted {
        Err(reason) if run.plan.is_calm() && run.plan.cancellation.is_none() => {
            Err(format!("without faults, the promotion fails: {reason}"))
        }
        _ => Ok(()),
    }
}

/// Gives an operator's command to the node of a machine. Errors: the reason in words.
pub(super) async fn command<T, F>(
    machine: &SiteMachine,
    give: impl FnOnce(Mirror, RequestContext) -> F,
) -> Result<T, String>
where
    T: Send + 'static,
    F: Future<Output = GatewayResult<T>> + Send + 'static,
{
    let server = machine.require_server()?;
    let context = server
        .gateway
        .context(COMMAND_TIMEOUT)
        .for_caller(Caller::Cluster);
    let result = timeout(COMMAND_TIMEOUT, machine.spawn(give(server.mirror, context))).await;
    let result = result.ok().flatten().ok_or("the node does not answer")?;
    result.map_err(|error| error.to_string())
}

/// Announces the steps of the promotion within a millisecond. Never returns.
async fn report_steps(run: &MirrorRun) {
    let states = |site: &Site| Vec::from_iter(site.servers().map(|it| it.host.mirror()));
    while *run.step.borrow() < Some(PromotionStep::Promotion) {
        let mirrors = states(&run.mirror);
        let mut sources = mirrors.iter().filter_map(|it| it.source.as_ref());
        let step = if mirrors.iter().any(|it| it.promotion.is_some()) {
            PromotionStep::Promotion
        } else if states(&run.source).iter().any(|it| it.is_fenced()) {
            PromotionStep::Fence
        } else if sources.any(|it| it.phase == MirrorPhase::Promoting) {
            PromotionStep::Hold
        } else {
            PromotionStep::Command
        };
        if *run.step.borrow() < Some(step) {
            run.step.send_replace(Some(step));
        }
        sleep(Duration::from_millis(1)).await;
    }
    std::future::pending().await
}

/// Waits for a moment. Returns false if the time for faults ends before its step.
async fn await_moment(run: &MirrorRun, moment: MirrorMoment) -> bool {
    let mut steps = run.step.subscribe();
    while steps
        .borrow_and_update()
        .is_some_and(|step| step < moment.after)
    {
        steps.changed().await.expect("the run has the sender");
    }
    let has_come = !run.is_over();
    if has_come {
        sleep(Duration::from_millis(moment.delay_ms)).await;
    }
    has_come
}

async fn cancel(run: Arc<MirrorRun>, at: MirrorMoment) {
    if await_moment(&run, at).await {
        let machine = run.rng.fork("canceller").pick(&run.mirror.machines).clone();
        let cancel = async |mirror: Mirror, context| mirror.cancel_promotion(&context).await;
        let cancelled = command(&machine, cancel).await;
        run.trace
            .note(machine.label, "cancel", || format!("{cancelled:?}"));
    }
}

async fn strike(run: Arc<MirrorRun>, fault: MirrorFault) {
    if !await_moment(&run, fault.at).await {
        return;
    }
    let mut sites = [&run.mirror, &run.source];
    sites.rotate_left(fault.is_in_source.into());
    let [own, other] = sites;
    let machine = match fault.machine {
        Some(place) => &own.machines[place % own.machines.len()],
        None => own.leader(),
    };
    run.trace
        .note(machine.label, "fault", || format!("{fault:?}"));
    let lasts = sleep(Duration::from_millis(fault.duration_ms));
    let id = machine.node.id();
    match fault.kind {
        MirrorFaultKind::Crash | MirrorFaultKind::PowerLoss => {
            machine.halt(fault.kind == MirrorFaultKind::PowerLoss);
            lasts.await;
            machine.release();
        }
        MirrorFaultKind::Blackout => {
            own.switch_off();
            lasts.await;
            own.switch_on();
        }
        MirrorFaultKind::Pause => {
            Handle::current().pause(id);
            lasts.await;
            Handle::current().resume(id);
        }
        MirrorFaultKind::CutFromPeers => {
            let members = own.machines.iter().filter_map(|it| *it.member.lock());
            let member = *machine.member.lock();
            let links = members.filter_map(|peer| member.map(|own| [(own, peer), (peer, own)]));
            let links = Vec::from_iter(links.flatten());
            links
                .iter()
                .for_each(|(from, to)| machine.peers.net.cut(*from, *to));
            lasts.await;
            links
                .iter()
                .for_each(|(from, to)| machine.peers.net.mend(*from, *to));
        }
        MirrorFaultKind::CutFromOthers => {
            let others = other.machines.iter().map(|it| it.node.id());
            let links = Vec::from_iter(others.flat_map(|other| [(id, other), (other, id)]));
            links
                .iter()
                .for_each(|(from, to)| NetSim::current().clog_link(*from, *to));
            lasts.await;
            links
                .iter()
                .for_each(|(from, to)| NetSim::current().unclog_link(*from, *to));
        }
        MirrorFaultKind::StuckDisk => {
            machine.drive.stick(false);
            lasts.await;
            machine.drive.unstick(false);
        }
        MirrorFaultKind::FailingDisk => {
            machine.drive.set_faults(DiskFaults {
                failed_sync_ppm: FAILURES_PPM,
                failed_write_ppm: FAILURES_PPM,
                ..DiskFaults::default()
            });
            lasts.await;
            machine.drive.set_faults(DiskFaults::default());
        }
    }
}
