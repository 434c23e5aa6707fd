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
    load::{background_work, each, expect, p99_ms, scatter, together},
    store::{Store, prefix, value},
    usage::{GeneratorMeter, LoadMeter},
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

/// The shortest trial of a rate. It has two compactions of the history, and writes enough for compactions of tables.
const TRIAL_TIME_MIN: Duration = Duration::from_secs(30);

/// The capacity is known when a rate of at most this multiple has been too high.
const CAPACITY_STEP: f64 = 1.05;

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
    /// The number of updates of the present run that took longer than [`CAPACITY_P99_MS`].
    late: Cell<usize>,
    /// The lease of the events of Kubernetes.
    lease: i64,
}

/// The times of some updates.
#[derive(Clone, Copy)]
pub struct UpdateSchedule {
    began: Instant,
    interval: Duration,
    count: usize,
    /// The number of late updates after which the others are left out.
    late_max: usize,
}

impl UpdateSchedule {
    /// Returns those of so many updates per second.
    pub fn from_now(rate: f64, time: Duration) -> UpdateSchedule {
        UpdateSchedule {
            began: Instant::now(),
            interval: Duration::from_secs_f64(1.0 / rate),
            count: (rate * time.as_secs_f64()) as usize,
            late_max: usize::MAX,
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
pub async fn mix(store: &Store, size: Size, rate: f64) -> Result<Vec<Figure>> {
    let mix = Mix::prepare(store, size).await?;
    let mut figures = mix.run(rate, size.load * MIX_LOADS, None).await?;
    figures.extend([
        figure("p99 of updates", "ms", p99_ms(mix.updates.take())),
        figure("p99 until the event", "ms", p99_ms(mix.events.take())),
    ]);
    for event in size.counted {
        figures.extend(mix.run(rate, size.load * MIX_LOADS, Some(event)).await?);
    }
    Ok(figures)
}

/// Measures the highest sustained rate of updates whose events arrive in time. It doubles the rate until they are late, and then bisects.
pub async fn capacity(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let mix = Mix::prepare(store, size).await?;
    let time = TRIAL_TIME_MIN.max(size.load * MIX_LOADS);
    let (mut kept, mut missed) = (0.0, f64::INFINITY);
    let (mut rate, mut figures) = (UPDATES_PER_S, Vec::new());
    while missed > kept * CAPACITY_STEP {
        match mix.try_rate(rate, time).await? {
            Some(generator) => {
                kept = rate;
                figures = vec![figure("rate", "updates/s", rate), generator];
            }
            None if rate < RATE_MIN => return Err("no rate is low enough".into()),
            None => missed = rate,
        }
        rate = f64::midpoint(kept, missed).min(2.0 * rate);
    }
    Ok(figures)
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
            late: Cell::new(0),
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
        let streams = self.open_watches().await?;
        let meter = LoadMeter::start(self.store.pids(), counted)?;
        let schedule = UpdateSchedule::from_now(rate, time);
        self.load(streams, schedule).await?;
        meter.finish(schedule.count)
    }

    /// Returns the generator's share of the machine; `None` if the store does not keep up with this rate.
    async fn try_rate(&self, rate: f64, time: Duration) -> Result<Option<Figure>> {
        self.compact_all().await?;
        background_work(self.store).await?;
        let streams = self.open_watches().await?;
        let generator = GeneratorMeter::start();
        let mut schedule = UpdateSchedule::from_now(rate, time);
        // With more, the p99 is too high whatever follows.
        schedule.late_max = schedule.count / 100;
        self.load(streams, schedule).await?;
        // The events of the last updates may be missing, if those are late.
        let p99 = p99_ms(self.events.take()).max(p99_ms(self.updates.take()));
        Ok((p99 < CAPACITY_P99_MS).then(|| generator.finish()))
    }

    async fn open_watches(&self) -> Result<Vec<Stream>> {
        self.store.settle().await?;
        let mut streams = Vec::new();
        for number in 0..API_SERVERS * RESOURCES {
            let watch = WatchCreateRequest {
                prev_kv: true,
                ..watch_of(&resource(number / API_SERVERS))
            };
            streams.push(Stream::open(self.store, number, vec![watch]).await?);
        }
        Ok(streams)
    }

    /// Makes the updates, with the watches, lists and compactions beside them.
    async fn load(&self, streams: Vec<Stream>, schedule: UpdateSchedule) -> Result<()> {
        self.late.set(0);
        tokio::select! {
            done = self.write_all(schedule) => done,
            failed = together(streams.into_iter().map(|it| self.watch(it))) => failed,
            failed = self.list(schedule.began) => failed,
        }
    }

    /// Discards the history, so that a trial does not pay for the earlier ones.
    async fn compact_all(&self) -> Result<()> {
        // The trial may compact the present revision, and nobody can do that twice.
        let revision = self.store.put(0, "trial".to_owned(), value(0, 1)).await? - 1;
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
        let response = self.store.txn(number, txn).await?;
        let header = response.header.filter(|_| response.succeeded);
        self.revisions[object].set(header.ok_or("an update has failed")?.revision);
        Ok(())
    }

    /// Makes the updates alone, without watches, lists and compactions.
    pub async fn write_all(&self, schedule: UpdateSchedule) -> Result<()> {
        together((0..WRITERS).map(|it| self.write(it, schedule))).await
    }

    /// Makes one writer's share of the updates.
    async fn write(&self, writer: usize, schedule: UpdateSchedule) -> Result<()> {
        let numbers = (writer..schedule.count).step_by(WRITERS);
        for number in numbers.take_while(|_| self.late.get() <= schedule.late_max) {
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
            let latency = due.elapsed();
            self.updates.borrow_mut().push(latency);
            if latency.as_secs_f64() * 1e3 >= CAPACITY_P99_MS {
                self.late.update(|late| late + 1);
            }
            if choice == (writer + 5) % 10 {
                let event = PutRequest {
                    key: format!("/registry/events/default/{number}").into(),
                    value: value(number, 700),
                    lease: self.lease,
                    ..PutRequest::default()
                };
                self.store.send_put(number, event).await?;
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
