//! The reads of a client: ranges, the keys of a lease, watches and backups.

use std::{io::ErrorKind, time::Duration};

use sisyphus::{
    gateway::{Consistency, SHARD},
    lsm::LsmError,
    machine::{
        Access, Caller, HistoryItem, KeyRange, MachineError, Query, Request, SnapshotAudit,
        WatchSet,
    },
    node::RequestError,
    types::Revision,
};
use tokio::time::{sleep, timeout};

use super::{ClientTask, PAUSE};
use crate::{
    deployment::shards::history::{Observation, violation},
    oracle::{OracleResult, Violation},
};

/// The time for which a watch stays on one node.
const WATCH_TIME: Duration = Duration::from_millis(600);

/// Returns true if a backup has lost a shard: its replica was removed here, or those on other nodes are unavailable or compacted.
/// After a failure of the disk, any error of that counts.
fn is_interrupted(error: &MachineError, has_disk_failed: bool) -> bool {
    match error {
        MachineError::Storage(LsmError::Disk(error)) => {
            has_disk_failed || error.kind == ErrorKind::Interrupted
        }
        error => matches!(error, MachineError::Storage(LsmError::Closed)),
    }
}

impl ClientTask {
    /// Reads once. Returns true if there is an answer.
    pub(super) async fn read(&mut self, query: Query, is_stale: bool) -> Result<bool, Violation> {
        let shown = self.history.lock().shown;
        let (consistency, floor) = match (is_stale, self.source.rng.chance(0.5)) {
            (true, true) => (Consistency::Stale(0), 0),
            (true, false) => (Consistency::Stale(shown), shown),
            (false, _) => (Consistency::Linearizable, shown),
        };
        let sent = query.clone();
        let read = self
            .ask(|gateway, context| async move { gateway.read(sent, consistency, &context).await });
        let reply = match read.await {
            Some(Ok(reply)) => reply,
            Some(Err(RequestError::Refused(refusal))) => {
                return self.check_refusal(&query, &refusal, floor).map(|()| false);
            }
            _ => return Ok(false),
        };
        // The server may end a page earlier.
        let limit = match reply.page.more {
            true => reply.page.kvs.len() as u64,
            false => query.limit,
        };
        let at = Some(query.revision)
            .filter(|at| *at > 0)
            .unwrap_or(reply.revision);
        let mut history = self.history.lock();
        history.observe(Observation::Range(Query { limit, ..query }, at, reply.page));
        history.show(reply.revision, floor).map(|()| true)
    }

    pub(super) async fn read_lease(&mut self, lease: i64) -> OracleResult {
        let first = self.history.lock().shown;
        let read = self.ask(|gateway, context| async move {
            let keys = gateway
                .lease_keys(lease, Access::Read, &context)
                .await
                .ok()?;
            Some((keys, gateway.status().shards[0].revision))
        });
        if let Some((keys, last)) = read.await.flatten() {
            (self.history.lock()).observe(Observation::LeaseKeys(lease, [first, last], keys));
        }
        Ok(())
    }

    /// Continues the watch of all keys on some node, or watches other keys from a little earlier.
    pub(super) async fn watch_on(&mut self) -> OracleResult {
        match self.source.rng.chance(0.3) {
            true => {
                let from = self.watched.saturating_sub(self.source.rng.below(40));
                let keys = self.source.keys();
                self.watch(keys, from.max(1)).await.map(drop)
            }
            false => {
                self.watched = self.watch(KeyRange::all(), self.watched).await?;
                Ok(())
            }
        }
    }

    /// Watches for a while. Returns the revision at which the next watch would begin.
    pub(super) async fn watch(
        &mut self,
        keys: KeyRange,
        from: Revision,
    ) -> Result<Revision, Violation> {
        let (range, history) = (keys.clone(), self.history.clone());
        let watch = self.ask(|gateway, _| async move {
            let (mut events, mut through) = (Vec::new(), from - 1);
            let follow = async {
                let reader = gateway.event_reader(&Caller::Cluster).ok()?;
                let mut watches = WatchSet::new(reader.clone(), 256);
                watches.add(0, range, from);
                while watches.ready().await {
                    watches.begin_round();
                    while let Some((_, page)) = watches.next_page() {
                        let (page, mut complete) = (page.ok()?, Vec::new());
                        reader.fetch_previous(&page.events).await;
                        for event in page.events {
                            let previous = reader.before(&event).await.ok()?;
                            complete.push((event, previous));
                        }
                        events.append(&mut complete);
                        through = through.max(page.through);
                        // Later requests must come after what a watch has shown.
                        let mut history = history.lock();
                        history.shown = history.shown.max(page.through);
                    }
                    tokio::task::yield_now().await;
                }
                Some(())
            };
            let has_failed = timeout(WATCH_TIME, follow).await.is_ok();
            (events, through, has_failed)
        });
        let Some((events, through, has_failed)) = watch.await else {
            return Ok(from);
        };
        let mut history = self.history.lock();
        history.observe(Observation::Events(keys, [from, through], events));
        Ok(match has_failed {
            true => history.compacting.max(through + 1),
            false => through + 1,
        })
    }

    /// Takes a backup. Returns true if there is one.
    pub(super) async fn back_up(&mut self) -> Result<bool, Violation> {
        let floor = self.history.lock().shown;
        let site = self.site.clone();
        let backup = self.ask(|gateway, _| async move {
            let id = gateway.status().node;
            let has_disk_failed = || {
                let own = site.nodes().find(|node| node.member.node == id);
                own.is_none_or(|node| site.has_disk_failed(node.machine))
            };
            let (mut snapshot, mut audit) =
                (gateway.snapshot().await.ok()?, SnapshotAudit::default());
            let mut checked = Ok(());
            while let Some(piece) = snapshot.next_piece(1 << 10).await.ok()? {
                checked = checked.and(audit.add_piece(&piece).await);
            }
            let (mut history, mut items) = (snapshot.into_history(), Vec::new());
            loop {
                match history.next_items(1 << 10).await {
                    Ok(Some(more)) => items.extend(more),
                    Ok(None) => break,
                    Err(error) if error.is_damaged_file() => return None,
                    Err(error) if is_interrupted(&error, has_disk_failed()) => return None,
                    Err(error) => return Some(Err(error)),
                }
            }
            let summary = checked.and_then(|()| audit.finish());
            Some(summary.map(|it| ([it.compacted, it.revision], items)))
        });
        let Some(backup) = backup.await.flatten() else {
            return Ok(false);
        };
        let (revisions, items) = backup.map_err(|error| violation(format!("a backup: {error}")))?;
        let (mut changes, mut values) = (Vec::new(), Vec::new());
        for item in items {
            match item {
                HistoryItem::Put(kv, _) => values.push(kv),
                HistoryItem::Change { revision, key, .. } => changes.push((revision, key)),
            }
        }
        changes.retain(|(revision, _)| *revision > revisions[0]);
        let mut history = self.history.lock();
        history.observe(Observation::Backup(revisions, changes, values));
        history.show(revisions[1], floor).map(|()| true)
    }

    /// Compacts all revisions, has the nodes remove them from their files, and reads the state of one that may not know of this.
    pub(super) async fn read_stale(&mut self, machine: usize) -> OracleResult {
        let shown = self.history.lock().shown;
        self.write(Request::Compact(shown)).await?;
        for _ in 0..3 {
            for node in self.site.nodes() {
                let host = node.host.clone();
                drop(
                    (self.site)
                        .request(&node, |_, _| async move { host.reclaim_space(SHARD).await }),
                );
            }
            sleep(5 * PAUSE).await;
        }
        self.machine = Some(machine);
        for _ in 0..3 {
            let keys = self.source.keys();
            self.read(Query::of(keys), true).await?;
        }
        Ok(())
    }

    /// Reads all keys, all events and a backup from one node.
    pub(super) async fn audit(&mut self, machine: usize) -> OracleResult {
        self.machine = Some(machine);
        self.restore().await?;
        while !self.read(Query::of(KeyRange::all()), false).await? {
            sleep(PAUSE).await;
        }
        while !self.back_up().await? {
            sleep(PAUSE).await;
        }
        let (mut from, shown) = {
            let history = self.history.lock();
            (history.compacting.max(1), history.shown)
        };
        while from <= shown {
            from = self.watch(KeyRange::all(), from).await?;
        }
        Ok(())
    }
}
