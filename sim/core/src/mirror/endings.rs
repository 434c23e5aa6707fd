//! The end of a run: the service that is owed without faults, and the last act of a mirror that has not been promoted.

use sisyphus::{
    gateway::SHARD,
    lifecycle::Mirror,
    machine::{MirrorPhase, MirrorPromotion, MirrorState},
    rpc::proto::mirror::VerifyRequest,
};
use tokio::time::sleep;

use super::{
    MirrorRun,
    clients::{self, LEASED, TIMEOUT, put, range, revision_in, transact},
    eventually,
    faults::command,
    machines::{Site, SiteMachine},
    plan::MirrorEnding,
};

/// Errors: a machine of the cluster does not serve, or does not vote.
pub(super) fn check_voters(site: &Site) -> Result<(), String> {
    for machine in &site.machines {
        let host = machine.require_server()?.host;
        let roster = host.roster(SHARD).map_err(|error| error.to_string())?;
        if roster.borrow().membership.voters.len() < site.machines.len() {
            return Err(format!("{} knows too few voters", machine.label));
        }
    }
    Ok(())
}

/// Checks that all machines serve, that abandoned leases end, and the history.
pub(super) async fn check_service(run: &MirrorRun) -> Result<(), String> {
    eventually("the start of the mirror", async || {
        check_voters(&run.mirror)
    })
    .await?;
    let first = &run.mirror.machines[0];
    eventually("the end of the abandoned leases", async || {
        let read = range(first, LEASED.into(), "lease0".into()).await;
        match read.map_err(|status| status.message().to_owned())?.count {
            0 => Ok(()),
            count => Err(format!("{count} still have keys")),
        }
    })
    .await?;
    let mut last = 0;
    for machine in &run.mirror.machines {
        last = write(machine, "served").await?;
    }
    let followed = match state_of(first)?.promotion {
        Some(promotion) => check_fenced(run, promotion).await?,
        None => {
            verify(first).await?;
            last
        }
    };
    eventually("the arrival of all events", async || {
        let history = run.history.lock();
        let is_complete = history.mirror.last() >= Some(last);
        is_complete
            .then_some(())
            .ok_or_else(|| format!("revision {last} is missing"))
    })
    .await?;
    // The watch of the source tries each machine meanwhile.
    sleep(2 * TIMEOUT * run.source.machines.len() as u32).await;
    run.history.lock().check(followed)
}

/// Performs the last act, if the cluster is still a mirror.
pub(super) async fn perform(run: &MirrorRun) -> Result<(), String> {
    let first = &run.mirror.machines[0];
    if state_of(first)?.source.is_none() {
        return Ok(());
    }
    let before = write(first, "last but one").await?;
    let last = write(first, "last").await?;
    match run.plan.ending {
        MirrorEnding::Promotion => {
            let promote = async |mirror: Mirror, context| mirror.promote(&context).await;
            let promotion =
                eventually("the promotion", async || command(first, promote).await).await?;
            check_fenced(run, promotion).await?;
            write(first, "promoted").await.map(drop)
        }
        MirrorEnding::Loss => {
            run.mirror.switch_off();
            let lost = write(&run.source.machines[0], "lost").await?;
            run.source.switch_off();
            run.mirror.switch_on();
            let promote =
                async |mirror: Mirror, context| mirror.promote_without_source(&context).await;
            eventually("the promotion", async || command(first, promote).await).await?;
            match write(first, "promoted").await? {
                revision if revision > lost + 1 => Ok(()),
                revision => Err(format!(
                    "the mirror continues at revision {revision}, and its lost source had {lost}"
                )),
            }
        }
        MirrorEnding::Rollback { overtakes } => {
            run.mirror.switch_off();
            run.source.switch_off();
            for (machine, image) in run.source.machines.iter().zip(&*run.images.lock()) {
                machine.drive.load(image);
            }
            run.source.switch_on();
            let source = &run.source.machines[0];
            while write(source, "other").await? < before && overtakes {}
            if overtakes {
                // The other history has the same change at the mirror's last revision.
                write(source, "last").await?;
                while write(source, "other").await? <= last {}
            }
            check_stops(run, last).await
        }
        MirrorEnding::Compaction => {
            run.mirror.switch_off();
            let machine = &run.source.machines[0];
            write(machine, "compacted").await?;
            let revision = write(machine, "kept").await?;
            clients::compact(machine, revision)
                .await
                .map_err(|status| status.message().to_owned())?;
            check_stops(run, last).await
        }
    }
}

/// Starts the mirror, whose source cannot be continued. It must stop, and keep its last change.
async fn check_stops(run: &MirrorRun, last: i64) -> Result<(), String> {
    run.mirror.switch_on();
    let first = &run.mirror.machines[0];
    let source = eventually(
        "the stop of a mirror whose source has another history",
        async || {
            let stopped = state_of(first)?
                .source
                .filter(|it| it.phase == MirrorPhase::Stopped);
            stopped.ok_or_else(|| "it follows".to_owned())
        },
    )
    .await?;
    let changed = first.require_server()?.revision() - source.gap.cast_signed();
    if changed != last {
        return Err(format!(
            "the mirror has stopped after revision {changed}, and not {last}"
        ));
    }
    Ok(())
}

/// Checks that the source of a promoted mirror refuses writes. Returns the last revision that the mirror has from it.
async fn check_fenced(run: &MirrorRun, promotion: MirrorPromotion) -> Result<i64, String> {
    for machine in &run.source.machines {
        eventually("the start of the source", async || machine.require_server()).await?;
        if transact(machine, Vec::new(), vec![put("fenced", "", 0)])
            .await
            .is_ok()
        {
            return Err(format!(
                "{} takes a write after the promotion",
                machine.label
            ));
        }
    }
    Ok(promotion.followed.cast_signed())
}

/// Errors: the mirror and its source have different keys.
async fn verify(machine: &SiteMachine) -> Result<(), String> {
    let mut request = VerifyRequest::default();
    loop {
        let verify = |mirror: Mirror, _| {
            let request = request.clone();
            async move { mirror.verify(request).await }
        };
        let page = eventually("a verification", async || command(machine, verify).await).await?;
        if let Some(difference) = page.differences.first() {
            return Err(format!(
                "{} {}",
                difference.key.escape_ascii(),
                difference.what
            ));
        }
        if page.next.is_empty() {
            return Ok(());
        }
        request = VerifyRequest {
            revision: page.revision,
            start: page.next,
        };
    }
}

/// Puts a key through a machine. Returns the revision.
async fn write(machine: &SiteMachine, key: &'static str) -> Result<i64, String> {
    let what = format!("a write through {}", machine.label);
    eventually(&what, async || {
        let written = transact(machine, Vec::new(), vec![put(key, "", 0)]).await;
        Ok(revision_in(
            written
                .map_err(|status| status.message().to_owned())?
                .header,
        ))
    })
    .await
}

fn state_of(machine: &SiteMachine) -> Result<MirrorState, String> {
    Ok(machine.require_server()?.host.mirror())
}
