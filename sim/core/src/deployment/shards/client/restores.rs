//! A client's restores of a backup and of the archived log after it, to a revision and to any number of shards.

use std::sync::Arc;

use bytes::Bytes;
use sisyphus::{
    cluster::{Member, Members},
    env::{Disk, MemDisk},
    gateway::Gateway,
    machine::{
        Access, KeyRange, KeyValue, Machine, MachineError, Page, Query, SnapshotAudit, StateRestore,
    },
    node::AppliedEntries,
    types::{LogPosition, NodeId, Revision, ShardId},
};

use super::ClientTask;
use crate::{
    deployment::{
        shards::history::{Observation, violation},
        site::limits,
    },
    oracle::OracleResult,
};

/// A backup with the log after it, from any nodes.
pub(super) struct Archive {
    pub pieces: Vec<Bytes>,
    has_shards: bool,
    pub revision: Revision,
    segments: Vec<AppliedEntries>,
    /// The last archived entry.
    end: LogPosition,
}

impl Archive {
    pub async fn begin(gateway: Gateway) -> Option<Archive> {
        let (mut snapshot, mut pieces) = (gateway.snapshot().await.ok()?, Vec::new());
        let mut audit = SnapshotAudit::default();
        while let Some(piece) = snapshot.next_piece(1 << 10).await.ok()? {
            audit.add_piece(&piece).await.ok()?;
            pieces.push(piece);
        }
        let (has_shards, summary) = (audit.has_shards()?, audit.finish().ok()?);
        Some(Archive {
            pieces,
            has_shards,
            revision: summary.revision,
            segments: Vec::new(),
            end: summary.at,
        })
    }

    /// Restores a revision, or the last archived one. Returns it with its keys, and with those of a lease.
    async fn restore(
        &self,
        until: Revision,
        shards: u32,
        lease: i64,
    ) -> Result<(Revision, Vec<KeyValue>, Vec<Bytes>), String> {
        let (disk, limits): (Arc<dyn Disk>, _) = (Arc::new(MemDisk::new()), limits());
        let (founders, text) = (
            Members::founding([Member::new(NodeId(1))]),
            |it: MachineError| it.to_string(),
        );
        let dir_of: fn(ShardId) -> String = |shard| shard.to_string();
        let mut restore =
            (StateRestore::begin(disk.clone(), "whole", &limits).await).map_err(text)?;
        if shards > 1 && self.has_shards {
            let sharded = restore.into_shards(
                shards,
                (NodeId(1), &founders),
                (disk.clone(), dir_of),
                &limits,
            );
            restore = sharded.await.map_err(text)?;
        }
        for piece in &self.pieces {
            restore.add_piece(piece).await.map_err(text)?;
        }
        let mut state = restore.finish().await.map_err(text)?;
        state.end_at(until);
        for segment in &self.segments {
            for entry in &segment.entries {
                if state.revision() >= until {
                    break;
                }
                state.apply(entry).await.map_err(text)?;
                let mut known = segment.states.iter();
                if known.any(|it| it.index == entry.at.index && it.hash != state.hash()) {
                    return Err(format!("entry {} has led to another state", entry.at));
                }
            }
        }
        let logs = state.found_with(&founders, Some(0)).await.map_err(text)?;
        let mut dirs = Vec::from_iter(logs.shards.iter().map(|(shard, _)| dir_of(*shard)));
        dirs.extend(dirs.is_empty().then(|| "whole".to_owned()));
        let (mut kvs, mut leased) = (Vec::new(), Vec::new());
        for dir in dirs {
            let machine = Machine::open(disk.clone(), &dir, &limits)
                .await
                .map_err(text)?;
            let (reader, mut query) = (machine.reader(), Query::of(KeyRange::all()));
            loop {
                let (_, page) = reader.query(&query).await.map_err(|it| it.to_string())?;
                kvs.extend(page.kvs);
                match kvs.last().filter(|_| page.more) {
                    Some(last) => query.keys.start = [&last.key[..], &[0]].concat().into(),
                    None => break,
                }
            }
            leased.extend(
                reader
                    .lease_keys(lease, Access::Read)
                    .await
                    .map_err(|it| it.to_string())?,
            );
        }
        kvs.sort_by(|a, b| a.key.cmp(&b.key));
        leased.sort();
        Ok((logs.revision, kvs, leased))
    }
}

impl ClientTask {
    /// Takes a backup, or adds to its log. Restores it when the log ends, or by chance.
    pub(super) async fn archive_on(&mut self) -> OracleResult {
        let Some(end) = self.archive.as_ref().map(|archive| archive.end) else {
            self.archive = self
                .ask(|gateway, _| Archive::begin(gateway))
                .await
                .flatten();
            return Ok(());
        };
        let bytes_max = *self.source.rng.pick(&[300, 1 << 20]);
        let read =
            self.ask(move |gateway, _| async move { gateway.applied_after(end, bytes_max).await });
        let (Some(Ok(applied)), Some(archive)) = (read.await, &mut self.archive) else {
            return Ok(());
        };
        let has_ended = applied.is_none() || self.source.rng.chance(0.15);
        if let Some(applied) = applied {
            archive.end = applied.entries.last().map_or(end, |entry| entry.at);
            archive.segments.push(applied);
        }
        match has_ended {
            true => self.restore().await,
            false => Ok(()),
        }
    }

    /// Restores the archive, if there is one, and shows the result to the history.
    pub(super) async fn restore(&mut self) -> OracleResult {
        let Some(archive) = self.archive.take() else {
            return Ok(());
        };
        let (shown, lease) = {
            let history = self.history.lock();
            (history.shown, history.leases.first().copied().unwrap_or(1))
        };
        let until = (self.source.rng).between(archive.revision, shown.max(archive.revision));
        let restored =
            Box::pin(archive.restore(until, *self.source.rng.pick(&[1, 3]), lease)).await;
        let (at, kvs, leased) =
            restored.map_err(|error| violation(format!("a restore: {error}")))?;
        if !(archive.revision..=until).contains(&at) {
            return Err(violation(format!("a restore until {until} ends at {at}")));
        }
        let (count, more) = (kvs.len() as u64, false);
        let mut history = self.history.lock();
        history.observe(Observation::Range(
            Query::of(KeyRange::all()),
            at,
            Page { kvs, count, more },
        ));
        history.observe(Observation::LeaseKeys(lease, [at, at], leased));
        Ok(())
    }
}
