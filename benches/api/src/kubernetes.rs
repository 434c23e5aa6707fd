//! The requests of three kube-apiservers, at a fixed rate.
//!
//! Each has a watch with previous values on each of 40 resources. Objects of 2 to 8 KiB are updated by compare-and-put, 1,000
//! times a second. One update in ten follows a read of its object, and one in ten creates an event with a lease. Each second a
//! resource is counted and listed in pages of 500, and every ten seconds the history of the ten before is compacted.

use std::{
    cell::{Cell, RefCell},
    collections::HashMap,
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;
use sisyphus_proto::generated::etcdserverpb::{
    CompactionRequest, Compare, PutRequest, RangeRequest, RequestOp, TxnRequest,
    WatchCreateRequest,
    compare::{CompareTarget, TargetUnion},
    request_op::Request,
};
use tokio::time::sleep_until;

use crate::{
    Figure, Result, Size,
    counts::CountedEvent,
    figure, leases,
    lists::by_pages,
    load::{each, expect, p99_ms, scatter},
    store::{Store, prefix, value},
    usage::LoadMeter,
    watches::{Stream, watch_of},
};

const API_SERVERS: usize = 3;
const RESOURCES: usize = 40;
const OBJECTS: usize = 10_000;

/// The number of clients that update objects. Each has objects of its own.
const WRITERS: usize = 50;

/// The number of updates per second of all clients together.
pub const UPDATES_PER_S: f64 = 1_000.0;

/// The mix lasts as long as so many other loads, so that it includes a compaction.
pub const MIX_LOADS: u32 = 3;

/// The p99 until the event that a rate within the capacity must keep, in milliseconds.
const CAPACITY_P99_MS: f64 = 250.0;

/// The number of trials that narrow the capacity down, after one rate has been too high.
const BISECTIONS: usize = 3;

/// The lowest rate that is tried.
const RATE_MIN: f64 = 100.0;

/// The number of lists between two compactions.
const LISTS_PER_COMPACTION: usize = 10;

/// A run of the mix.
pub struct Mix<'a> {
    /// The store that its requests go to.
    pub store: &'a Store,
    /// The mod revision of each object.
    revisions: Vec<Cell<i64>>,
    /// The time at which the last update of each key was due.
    due: RefCell<HashMap<Vec<u8>, Instant>>,
    /// The latency of each update.
    pub updates: RefCell<Vec<Duration>>,
    events: RefCell<Vec<Duration>>,
    /// The lease of the events of Kubernetes.
    lease: i64,
}

/// The times of some updates.
#[derive(Clone, Copy)]
pub struct UpdateSchedule {
    began: Instant,
    interval: Duration,
    count: usize,
}

impl UpdateSchedule {
    /// Returns those of so many updates per second.
    pub fn from_now(rate: f64, time: Duration) -> UpdateSchedule {
        UpdateSchedule {
            began: Instant::now(),
            interval: Duration::from_secs_f64(1.0 / rate),
            count: (rate * time.as_secs_f64()) as usize,
        }
    }
}

fn resource(number: usize) -> String {
    format!("/registry/resource{}", number % RESOURCES)
}

fn key(object: usize) -> String {
    format!(
        "{}/namespace{}/object-{object}",
        resource(object),
        object % 17
    )
}

/// Measures the mix. Latencies count from the time at which a request was due.
pub async fn mix(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let mix = Mix::prepare(store, size).await?;
    let mut figures = mix.run(UPDATES_PER_S, size.load * MIX_LOADS, None).await?;
    figures.extend([
        figure("p99 of updates", "ms", p99_ms(mix.updates.take())),
        figure("p99 until the event", "ms", p99_ms(mix.events.take())),
    ]);
    for event in size.counted {
        figures.extend(
            mix.run(UPDATES_PER_S, size.load * MIX_LOADS, Some(event))
                .await?,
        );
    }
    Ok(figures)
}

/// Measures the highest rate of updates whose events arrive in time. It doubles the rate until they are late, and then bisects.
pub async fn capacity(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let mix = Mix::prepare(store, size).await?;
    let keeps_up = async |rate: f64| -> Result<bool> {
        mix.compact_all().await?;
        mix.run(rate, size.load, None).await?;
        // The events of the last updates may be missing, if those are late.
        let p99 = p99_ms(mix.events.take()).max(p99_ms(mix.updates.take()));
        Ok(p99 < CAPACITY_P99_MS)
    };
    let mut kept = 0.0;
    let mut missed = UPDATES_PER_S;
    while keeps_up(missed).await? {
        kept = missed;
        missed *= 2.0;
    }
    for _ in 0..BISECTIONS {
        let rate = f64::midpoint(kept, missed).max(RATE_MIN);
        if keeps_up(rate).await? {
            kept = rate;
        } else {
            missed = rate;
        }
    }
    Ok(vec![figure("rate", "updates/s", kept)])
}

impl<'a> Mix<'a> {
    /// Creates the objects.
    pub async fn prepare(store: &'a Store, size: Size) -> Result<Mix<'a>> {
        let mix = Mix {
            store,
            revisions: vec![Cell::new(0); OBJECTS * size.scale],
            due: RefCell::default(),
            updates: RefCell::default(),
            events: RefCell::default(),
            lease: leases::grant(store, 0, 3_660).await?,
        };
        each(mix.revisions.len(), async |it| mix.update(it, it).await).await?;
        Ok(mix)
    }

    /// Runs the mix at a rate of updates per second, and records its latencies. Returns the figures of the servers' resources.
    pub async fn run(
        &self,
        rate: f64,
        time: Duration,
        counted: Option<&'static CountedEvent>,
    ) -> Result<Vec<Figure>> {
        self.store.settle().await?;
        let mut streams = Vec::new();
        for number in 0..API_SERVERS * RESOURCES {
            let watch = WatchCreateRequest {
                prev_kv: true,
                ..watch_of(&resource(number / API_SERVERS))
            };
            streams.push(Stream::open(self.store, number, vec![watch]).await?);
        }
        let meter = LoadMeter::start(self.store.pids(), counted)?;
        let schedule = UpdateSchedule::from_now(rate, time);
        tokio::select! {
            done = self.write_all(schedule) => done?,
            failed = try_join_all(streams.into_iter().map(|it| self.watch(it))) => drop(failed?),
            failed = self.list(schedule.began) => failed?,
        }
        meter.finish(schedule.count)
    }

    /// Discards the history, so that a trial does not pay for the earlier ones.
    async fn compact_all(&self) -> Result<()> {
        let revision = self.store.put(0, "trial".to_owned(), value(0, 1)).await?;
        let physical = true;
        (self
            .store
            .kv(0)
            .compact(CompactionRequest { revision, physical }))
        .await?;
        Ok(())
    }

    /// Writes an object unless it has changed, as kube-apiserver does.
    async fn update(&self, object: usize, number: usize) -> Result<()> {
        let op = |request| RequestOp {
            request: Some(request),
        };
        let key = bytes::Bytes::from(key(object));
        let txn = TxnRequest {
            compare: vec![Compare {
                key: key.clone(),
                target: CompareTarget::Mod.into(),
                target_union: Some(TargetUnion::ModRevision(self.revisions[object].get())),
                ..Compare::default()
            }],
            success: vec![op(Request::RequestPut(PutRequest {
                key: key.clone(),
                value: value(number, 2_048 + scatter(object) as usize % 6_144),
                ..PutRequest::default()
            }))],
            failure: vec![op(Request::RequestRange(RangeRequest {
                key,
                ..RangeRequest::default()
            }))],
        };
        let response = self.store.kv(number).txn(txn).await?.into_inner();
        let header = response.header.filter(|_| response.succeeded);
        self.revisions[object].set(header.ok_or("an update has failed")?.revision);
        Ok(())
    }

    /// Makes the updates alone, without watches, lists and compactions.
    pub async fn write_all(&self, schedule: UpdateSchedule) -> Result<()> {
        let writers = (0..WRITERS).map(|it| self.write(it, schedule));
        try_join_all(writers).await.map(drop)
    }

    /// Makes one writer's share of the updates.
    async fn write(&self, writer: usize, schedule: UpdateSchedule) -> Result<()> {
        for number in (writer..schedule.count).step_by(WRITERS) {
            let due = schedule.began + schedule.interval * number as u32;
            sleep_until(due.into()).await;
            let object =
                scatter(number) as usize % (self.revisions.len() / WRITERS) * WRITERS + writer;
            let choice = number / WRITERS % 10;
            if choice == writer % 10 {
                let request = RangeRequest {
                    key: key(object).into(),
                    ..RangeRequest::default()
                };
                expect(
                    "keys",
                    self.store.range(number, request).await?.kvs.len(),
                    1,
                )?;
            }
            self.due.borrow_mut().insert(key(object).into(), due);
            self.update(object, number).await?;
            self.updates.borrow_mut().push(due.elapsed());
            if choice == (writer + 5) % 10 {
                let event = PutRequest {
                    key: format!("/registry/events/default/{number}").into(),
                    value: value(number, 700),
                    lease: self.lease,
                    ..PutRequest::default()
                };
                self.store.kv(number).put(event).await?;
            }
        }
        Ok(())
    }

    /// Records the delays of a stream's events, for ever.
    async fn watch(&self, mut stream: Stream) -> Result<()> {
        loop {
            for event in stream.next().await?.events {
                let due = event
                    .kv
                    .and_then(|kv| self.due.borrow().get(&kv.key[..]).copied());
                self.events
                    .borrow_mut()
                    .push(due.ok_or("an event without an update")?.elapsed());
            }
        }
    }

    /// Counts, lists and compacts, for ever.
    async fn list(&self, began: Instant) -> Result<()> {
        let (objects, mut earlier) = (self.revisions.len() / RESOURCES, None);
        for number in 0.. {
            sleep_until((began + Duration::from_secs(number as u64)).into()).await;
            let count = RangeRequest {
                count_only: true,
                ..prefix(&resource(number))
            };
            let counted = self.store.range(number, count).await?;
            expect("keys", counted.count as usize, objects)?;
            expect(
                "keys",
                by_pages(self.store, number, &resource(number), 500).await?,
                objects,
            )?;
            let now = counted
                .header
                .ok_or("a response without a header")?
                .revision;
            if number % LISTS_PER_COMPACTION == 0
                && let Some(revision) = earlier.replace(now)
            {
                let physical = false;
                self.store
                    .kv(number)
                    .compact(CompactionRequest { revision, physical })
                    .await?;
            }
        }
        Ok(())
    }
}
