//! A node's memory for operators: an hour of its charts, and its latest events.
//!
//! | module | content |
//! |---|---|
//! | `event` | an event, and the merged list of several nodes |
//! | `changes` | the pure function from two views of the cluster to the events between them |
//! | `journal` | the bounded list, and its file |
//! | `charts` | the numbers and latencies of requests |
//!
//! A task compares the node's view twice a second with the one before. So no other part of the server reports events, and none waits
//! for this one. It only observes, which is why it is not part of the simulation.
//!
//! # Invariants
//! * The file is no part of the node's state. Its loss or damage costs events, and never a start.
//! * A disk that hangs delays the file, but not the list in memory.
//!
//! Left out: a change that is undone between two views, and charts across a restart, for which there is Prometheus.

mod changes;
mod charts;
mod event;
mod journal;

use std::{sync::Arc, time::Duration};

use futures_util::future::join;
use parking_lot::Mutex;

pub(crate) use self::charts::ChartsReport;
pub use self::event::{ClusterEvent, EventList};
use self::{
    changes::{ChangeFinder, ObservedCluster},
    charts::Charts,
    journal::EventJournal,
};
use crate::{
    env::{Clock, Disk, task::watch},
    gateway::{Gateway, SHARD, health::HealthReport},
    machine::since,
    metrics::Metrics,
    node::Node,
    process_health::ProcessHealth,
};

/// The time between two views.
const VIEW_INTERVAL: Duration = Duration::from_millis(500);

/// The memory of a node. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct NodeTimeline {
    finder: Arc<Mutex<ChangeFinder>>,
    journal: Arc<EventJournal>,
    charts: Arc<Mutex<Charts>>,
}

/// The parts of a node that a timeline observes, and the disk for its file.
pub(crate) struct ObservedNode {
    pub host: Node,
    pub gateway: Gateway,
    pub metrics: Arc<Metrics>,
    pub process: ProcessHealth,
    pub disk: Arc<dyn Disk>,
    pub clock: Clock,
}

impl NodeTimeline {
    /// Returns the timeline with the events that a data directory has.
    pub async fn load(disk: &dyn Disk) -> NodeTimeline {
        NodeTimeline {
            journal: Arc::new(EventJournal::load(disk).await),
            ..NodeTimeline::default()
        }
    }

    /// Observes a node as long as it runs.
    pub async fn observe(self, node: ObservedNode) {
        let (due, mut is_due) = watch::channel(());
        let observing = async {
            loop {
                let events = self.finder.lock().observe(ObservedCluster::of(&node));
                self.journal.add(events);
                let now_us = node.metrics.now_us();
                self.charts.lock().sample(now_us, &node.metrics);
                if node.host.cluster_version(SHARD) >= since::EVENTS_FILE {
                    due.send_replace(());
                }
                node.clock.sleep(VIEW_INTERVAL).await;
            }
        };
        let saving = async {
            while is_due.changed().await.is_ok() {
                self.journal.save(node.disk.as_ref()).await;
            }
        };
        let _: ((), ()) = join(observing, saving).await;
    }

    /// Returns this node's latest events, the oldest first.
    pub fn events(&self, limit: usize) -> Vec<ClusterEvent> {
        self.journal.latest(limit)
    }

    /// Returns the charts up to now.
    pub fn charts(&self, metrics: &Metrics) -> ChartsReport {
        self.charts.lock().report(metrics.now_us(), metrics)
    }

    /// Gives those findings of this node's report an age whose own facts have none.
    pub fn add_ages(&self, report: &mut HealthReport, now_ms: u64) {
        let finder = self.finder.lock();
        for finding in &mut report.findings {
            let age_s = (finder.began_ms(finding)).map(|ms| now_ms.saturating_sub(ms) / 1_000);
            finding.for_seconds = finding.for_seconds.or(age_s);
        }
    }
}
