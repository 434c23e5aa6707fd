//! A mirror of one node beside three etcd processes: its lag, its cost for etcd, its catching up, a large deletion, and its promotion.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    path::Path,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};
use sisyphus_proto::generated::{
    etcdserverpb::{DeleteRangeRequest, RangeRequest},
    mirror::{PromoteRequest, mirror_client::MirrorClient},
};
use tokio::time::sleep;

use crate::{
    Figure, Result, Size,
    cluster::{Cluster, NODES, Program, Settings},
    figure,
    kubernetes::{MIX_LOADS, Mix, UPDATES_PER_S, UpdateSchedule},
    load::p99_ms,
    store::{Store, prefix, value},
    usage::peak_memory_mib,
    watches::{Stream, watch_of},
};

/// The updates per second. etcd shares the machine with the mirror, and must sustain them.
const RATE: f64 = UPDATES_PER_S / 2.0;

/// The time for which the mirror is stopped, as a multiple of a load.
const ABSENCE_LOADS: u32 = 18;

/// The number of keys that are deleted at once.
const DELETED_KEYS: usize = 1_000_000;

/// The memory budget of the mirror, in MiB.
const BUDGET_MIB: u32 = 512;

/// The pause between two probes.
const PAUSE: Duration = Duration::from_millis(20);

/// Runs all steps, and reports each figure as soon as it is known.
pub async fn measure(
    [etcd, sisyphus]: [&Program; 2],
    dir: &Path,
    size: Size,
    report: impl Fn(Figure),
) -> Result<()> {
    let settings = |nodes, flags| Settings {
        nodes,
        threads: None,
        flags,
    };
    let members = Cluster::start(etcd, &settings(NODES, Vec::new()), &dir.join("source"))?;
    let source = Store::connect(&members).await?;
    let mix = Mix::prepare(&source, size).await?;
    let alone_s = cpu_s_of_mix(&mix, size, &source).await?.0;

    let flags = vec![
        format!("--mirror-from={}", members.endpoints.join(",")),
        format!("--memory={BUDGET_MIB}MiB"),
    ];
    let node = Cluster::start(sisyphus, &settings(1, flags), &dir.join("mirror"))?;
    let mirror = Store::connect(&node).await?;
    let (followed_s, lags) = cpu_s_of_mix(&mix, size, &mirror).await?;
    report(figure("p99 of the lag", "ms", p99_ms(lags)));
    report(figure(
        "etcd's CPU time, to that without a mirror",
        "times",
        followed_s / alone_s,
    ));

    let speed = catch_up(&mix, &mirror, size.load * ABSENCE_LOADS).await?;
    report(figure(
        "rate of catching up, to that of the writes",
        "times",
        speed,
    ));

    let arrival = delete_many(&source, &mirror).await?;
    report(figure(
        "arrival of a large deletion",
        "s",
        arrival.as_secs_f64(),
    ));
    let share = peak_memory_mib(mirror.pids()) / f64::from(BUDGET_MIB);
    report(figure(
        "peak memory after a large deletion, to the budget",
        "times",
        share,
    ));

    // The first mix was ended with updates on their way, whose revisions it does not know.
    delete(&mirror, "/registry").await?;
    let mix = Mix::prepare(&mirror, size).await?;
    mix.updates.take();
    let promote = async {
        sleep(size.load / 2).await;
        let request = PromoteRequest {
            is_forced: true,
            is_source_lost: false,
        };
        Ok(MirrorClient::new(mirror.channel(0))
            .promote(request)
            .await?)
    };
    tokio::try_join!(mix.run(RATE, size.load, None), promote)?;
    let longest = mix.updates.take().into_iter().max().unwrap_or_default();
    report(figure(
        "longest update around the promotion",
        "ms",
        longest.as_secs_f64() * 1e3,
    ));
    Ok(())
}

/// Runs the mix, with probes. Returns the CPU time of its store, and the times from the answer to a probe to its event at `observed`.
async fn cpu_s_of_mix(mix: &Mix<'_>, size: Size, observed: &Store) -> Result<(f64, Vec<Duration>)> {
    let mut stream = Stream::open(observed, 0, vec![watch_of("probes")]).await?;
    let answers = RefCell::new(BTreeMap::new());
    let mut events = BTreeMap::new();
    let probe = async {
        for number in 0.. {
            let revision = mix
                .store
                .put(number, "probes/one".to_owned(), value(number, 8))
                .await?;
            answers.borrow_mut().insert(revision, Instant::now());
            sleep(PAUSE).await;
        }
        Result::Ok(())
    };
    let observe = async {
        while let Ok(response) = stream.next().await {
            let revisions = response
                .events
                .iter()
                .filter_map(|it| Some(it.kv.as_ref()?.mod_revision));
            events.extend(revisions.map(|it| (it, Instant::now())));
        }
    };
    let before_s = mix.store.cpu_s();
    tokio::select! {
        done = mix.run(RATE, size.load * MIX_LOADS, None) => drop(done?),
        failed = probe => failed?,
        () = observe => return Err("the watch of the probes has ended".into()),
    }
    // An event that is still missing counts as arriving now.
    let lag = |(revision, answered)| {
        events.get(&revision).copied().unwrap_or_else(Instant::now) - answered
    };
    Ok((
        mix.store.cpu_s() - before_s,
        answers.take().into_iter().map(lag).collect(),
    ))
}

/// Stops the mirror for a time while the updates go on. Returns the rate at which it then applies revisions, to that of the source.
async fn catch_up(mix: &Mix<'_>, mirror: &Store, absence: Duration) -> Result<f64> {
    let pid = Pid::from_raw(mirror.pids()[0].cast_signed()).ok_or("there is no process")?;
    let revisions =
        async || Result::Ok([revision_of(mix.store).await?, revision_of(mirror).await?]);
    let caught_up = async {
        let [_, stopped] = revisions().await?;
        kill_process(pid, Signal::STOP)?;
        sleep(absence).await;
        let resumed = revision_of(mix.store).await?;
        kill_process(pid, Signal::CONT)?;
        loop {
            sleep(PAUSE).await;
            let [source, own] = revisions().await?;
            if own >= source {
                return Ok((own - stopped) as f64 / (source - resumed) as f64);
            }
        }
    };
    tokio::select! {
        speed = caught_up => speed,
        done = mix.write_all(UpdateSchedule::from_now(RATE, 3 * absence)) => done.and(Err("the mirror does not catch up".into())),
    }
}

/// Deletes many keys of the source at once. Returns the time until the mirror has done so.
async fn delete_many(source: &Store, mirror: &Store) -> Result<Duration> {
    (source.fill_in_bulk(DELETED_KEYS, 10, |it| format!("many/{it:020}"))).await?;
    let revision = match delete(source, "many").await {
        // etcd may exceed its own timeout, and deletes all the same.
        Err(_) => delete(source, "many").await?,
        Ok(revision) => revision,
    };
    let answered = Instant::now();
    while revision_of(mirror).await? < revision {
        sleep(PAUSE).await;
    }
    Ok(answered.elapsed())
}

/// Deletes the keys in a folder. Returns the revision.
async fn delete(store: &Store, folder: &str) -> Result<i64> {
    let RangeRequest { key, range_end, .. } = prefix(folder);
    let deletion = DeleteRangeRequest {
        key,
        range_end,
        prev_kv: false,
    };
    let header = store
        .kv(0)
        .delete_range(deletion)
        .await?
        .into_inner()
        .header;
    Ok(header.ok_or("a response without a header")?.revision)
}

/// Returns the revision that the first node of a store has applied.
async fn revision_of(store: &Store) -> Result<i64> {
    let read = RangeRequest {
        serializable: true,
        ..prefix("nothing")
    };
    let header = store.range(0, read).await?.header;
    Ok(header.ok_or("a response without a header")?.revision)
}
