//! Scripts: schedules written by hand, whose file name states the tested behaviour.
//!
//! A replica's disk completes each write at once, and its state machine applies entries at once, unless they
//! are suspended. Messages wait until they are delivered. The output of a command consists of the sent
//! messages and of every replica whose state has changed. A replica is printed with its role and term, its
//! log as `base..[index@term ...]` with marks at membership entries, the durable, committed and applied
//! index, the membership if it has changed, and for a leader the progress of each peer as `matched→next`.
//!
//! A command in parentheses has no output. Scripts use this for preparations that other scripts test.

mod command;

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::PathBuf;

use bytes::Bytes;
use goldenscript::{Context, Runner};
use sisyphus_base::types::NodeId;

use crate::cluster::{Cluster, Packet, SnapshotTransfer, TICK_US};
use crate::show;
use command::ScriptCommand;

/// The number of deliveries after which a cluster counts as never becoming quiet.
const DELIVERIES_MAX: usize = 1000;

/// The state of a running script.
#[derive(Default)]
pub struct ScriptRunner {
    cluster: Option<Cluster>,
    /// The replicas whose disks are suspended.
    held: BTreeSet<NodeId>,
    /// The replicas whose state machines are suspended.
    full: BTreeSet<NodeId>,
    /// The replica whose link loses entries.
    narrow: Option<NodeId>,
    /// The clock drift that replicas assume at most.
    drift_percent: u32,
    /// The last output of each replica.
    printed: BTreeMap<NodeId, String>,
    out: String,
}

impl Runner for ScriptRunner {
    type Command = ScriptCommand;

    fn run(&mut self, line: &ScriptCommand, _: &Context) -> Result<String, Box<dyn Error>> {
        match line {
            ScriptCommand::Cluster { .. } => self.begin(line),
            ScriptCommand::Elect { id } => {
                self.cluster()?.campaign(NodeId(*id));
                self.settle()?;
                self.out.clear();
                if !self.cluster()?.leaders().contains(&NodeId(*id)) {
                    return Err("the replica was not elected".into());
                }
            }
            ScriptCommand::Campaign { id } => self.cluster()?.campaign(NodeId(*id)),
            ScriptCommand::Tick { ids, times } => {
                for _ in 0..times.unwrap_or(1) {
                    for id in ids {
                        self.cluster()?.tick(NodeId(*id));
                        self.pump()?;
                    }
                }
            }
            ScriptCommand::Run { ticks } => self.run_ticks(*ticks)?,
            ScriptCommand::Wait { ms } => self.cluster()?.now_us += 1_000 * ms,
            ScriptCommand::Clock { id, fast, slow } => {
                let percent = fast.unwrap_or(0) - slow.unwrap_or(0);
                let lies = percent.unsigned_abs() > u64::from(self.drift_percent);
                let cluster = self.cluster()?;
                cluster.oracle.clocks_unbounded |= lies;
                let now_us = cluster.now_us;
                let replica = cluster
                    .replicas
                    .get_mut(&NodeId(*id))
                    .ok_or("there is no such replica")?;
                replica.clock.pace(now_us, 10_000 * percent);
            }
            ScriptCommand::Propose { id, data } => self.propose(NodeId(*id), data)?,
            ScriptCommand::Change { id, wishes } => self.change(NodeId(*id), wishes)?,
            ScriptCommand::TransferLeadership { id, to } => {
                self.transfer_leadership(NodeId(*id), to.map(NodeId))?
            }
            ScriptCommand::Read { id } => self.read(NodeId(*id))?,
            ScriptCommand::Deliver {
                from,
                to,
                only,
                reverse,
            } => {
                let mut arriving = self.take(*from, *to, only.as_deref(), false)?;
                if *reverse == Some(true) {
                    arriving.reverse();
                }
                for message in arriving {
                    self.cluster()?.deliver(message);
                    self.pump()?;
                }
            }
            ScriptCommand::Repeat { to } => {
                let again = self.cluster()?.network.clone();
                self.cluster()?
                    .network
                    .extend(again.into_iter().filter(|m| m.ends().1.0 == *to));
            }
            ScriptCommand::Lose { from, to, only } => {
                self.take(*from, *to, only.as_deref(), true)?;
            }
            ScriptCommand::Settle => self.settle()?,
            ScriptCommand::Isolate { ids } => {
                let cut = ids.iter().map(|id| (NodeId(*id), 1));
                self.cluster()?.sides = cut.collect();
            }
            ScriptCommand::NarrowLink { id } => self.narrow = Some(NodeId(*id)),
            ScriptCommand::Heal => self.cluster()?.sides.clear(),
            ScriptCommand::HoldDisk { id } => {
                self.held.insert(NodeId(*id));
            }
            ScriptCommand::Sync { id } => self.cluster()?.persisted(NodeId(*id)),
            ScriptCommand::FreeDisk { id } => {
                self.held.remove(&NodeId(*id));
                self.cluster()?.persisted(NodeId(*id));
            }
            ScriptCommand::HoldApply { id } => {
                self.full.insert(NodeId(*id));
            }
            ScriptCommand::FreeApply { id } => {
                self.full.remove(&NodeId(*id));
            }
            ScriptCommand::Crash { id, written } => self.cluster()?.crash(NodeId(*id), *written),
            ScriptCommand::Damage { id, entries } => self.cluster()?.damage(NodeId(*id), *entries),
            ScriptCommand::Copy { id } => self.cluster()?.copy(NodeId(*id)),
            ScriptCommand::RollBack { id } => self.cluster()?.roll_back(NodeId(*id)),
            ScriptCommand::Rebuild { id } => self.cluster()?.rebuild_if_outvoted(NodeId(*id)),
            ScriptCommand::Restart { id } => self.cluster()?.start(NodeId(*id)),
            ScriptCommand::Flush { id, keep } => {
                self.cluster()?.flush(NodeId(*id), keep.unwrap_or(0))
            }
            ScriptCommand::EndSnapshot { outcome, from } => {
                let transfers = &mut self.cluster()?.transfers;
                let ends = |t: &mut SnapshotTransfer| from.is_none_or(|from| t.from.0 == from);
                let ending: Vec<SnapshotTransfer> = transfers.extract_if(.., ends).collect();
                for transfer in ending {
                    self.cluster()?.end_transfer(transfer, outcome == "ok");
                }
            }
            ScriptCommand::Show { ids } => ids.iter().for_each(|id| {
                self.printed.remove(&NodeId(*id));
            }),
        }
        self.pump()?;
        self.show_changes();
        Ok(std::mem::take(&mut self.out))
    }
}

impl ScriptRunner {
    fn begin(&mut self, line: &ScriptCommand) {
        let ScriptCommand::Cluster {
            count,
            inflight,
            append_bytes,
            uncommitted_bytes,
            election,
            spare,
            low_priority,
            lease_drift,
            roll_calls,
        } = line
        else {
            unreachable!("the caller has matched the command");
        };
        let mut cluster = Cluster::new(*count, spare.unwrap_or(0), 1, |config| {
            config.inflight_max = inflight.unwrap_or(4);
            config.inflight_bytes_max = 1 << 20;
            config.append_bytes_max = append_bytes.unwrap_or(1000);
            if *low_priority == Some(config.id.0) {
                config.priority = 0;
            }
            config.election_ticks = election.unwrap_or(config.election_ticks);
            config.uncommitted_bytes_max = uncommitted_bytes.unwrap_or(10_000);
            if let Some(percent) = lease_drift {
                config.lease_drift_ppm = Some(10_000 * percent);
                config.promise_us = u64::from(config.election_ticks - 1) * TICK_US;
            }
        });
        self.drift_percent = lease_drift.unwrap_or_default();
        cluster.has_roll_calls = roll_calls.unwrap_or(false);
        cluster.ids().into_iter().for_each(|id| cluster.start(id));
        for (id, replica) in &cluster.replicas {
            let line = show::replica(*id, replica.raft.as_ref(), &cluster.founders);
            self.printed.insert(*id, line);
        }
        self.cluster = Some(cluster);
    }

    fn cluster(&mut self) -> Result<&mut Cluster, &'static str> {
        self.cluster
            .as_mut()
            .ok_or("a script begins with the command `cluster`")
    }

    fn print(&mut self, line: &str) {
        self.out.push_str(line);
        self.out.push('\n');
    }

    fn propose(&mut self, id: NodeId, data: &[String]) -> Result<(), Box<dyn Error>> {
        for data in data {
            let data = Bytes::from(data.clone());
            match self
                .cluster()?
                .propose(id, data)
                .ok_or("the replica is down")?
            {
                Ok(at) => self.print(&format!("proposed as {at}")),
                Err(error) => self.print(&format!("refused: {error}")),
            }
        }
        Ok(())
    }

    fn change(&mut self, id: NodeId, wishes: &[String]) -> Result<(), Box<dyn Error>> {
        let changes: Result<Vec<_>, _> = wishes.iter().map(|wish| command::change(wish)).collect();
        match self
            .cluster()?
            .change(id, &changes?)
            .ok_or("the replica is down")?
        {
            Ok(at) => self.print(&format!("proposed as {at}")),
            Err(error) => self.print(&format!("refused: {error}")),
        }
        Ok(())
    }

    fn transfer_leadership(
        &mut self,
        id: NodeId,
        to: Option<NodeId>,
    ) -> Result<(), Box<dyn Error>> {
        match self
            .cluster()?
            .transfer_leadership(id, to)
            .ok_or("the replica is down")?
        {
            Ok(to) => self.print(&format!("{id} transfers leadership to {to}")),
            Err(error) => self.print(&format!("refused: {error}")),
        }
        Ok(())
    }

    fn read(&mut self, id: NodeId) -> Result<(), Box<dyn Error>> {
        match self.cluster()?.read(id).ok_or("the replica is down")? {
            Ok(read) => self.print(&format!("read {read} begins at {id}")),
            Err(error) => self.print(&format!("refused: {error}")),
        }
        Ok(())
    }

    /// Removes the matching messages. Those across a partition are included only if `across`.
    fn take(
        &mut self,
        from: Option<u64>,
        to: Option<u64>,
        only: Option<&str>,
        across: bool,
    ) -> Result<Vec<Packet>, &'static str> {
        let cluster = self.cluster()?;
        let fits = |packet: &Packet| {
            let (sender, receiver) = packet.ends();
            from.is_none_or(|from| sender.0 == from)
                && to.is_none_or(|to| receiver.0 == to)
                && only.is_none_or(|only| packet.kind() == only)
        };
        let all = std::mem::take(&mut cluster.network);
        let passes = |m: &Packet| fits(m) && (across || cluster.is_connected(m.ends()));
        let (taken, left) = all.into_iter().partition(passes);
        cluster.network = left;
        Ok(taken)
    }

    /// Lets time pass without losing messages, except across a partition. Prints only reads and findings.
    fn run_ticks(&mut self, ticks: u64) -> Result<(), Box<dyn Error>> {
        for _ in 0..ticks {
            let cluster = self.cluster()?;
            cluster.ids().into_iter().for_each(|id| cluster.tick(id));
            self.settle()?;
            self.cluster()?.network.clear();
        }
        let events = self.out.lines().filter(|line| !line.contains(" → "));
        self.out = events.flat_map(|line| [line, "\n"]).collect();
        Ok(())
    }

    fn settle(&mut self) -> Result<(), Box<dyn Error>> {
        for _ in 0..DELIVERIES_MAX {
            self.pump()?;
            let cluster = self.cluster()?;
            let waiting = cluster.network.iter();
            let mut passing = waiting
                .enumerate()
                .filter(|(_, m)| cluster.is_connected(m.ends()));
            let Some((at, _)) = passing.next() else {
                return Ok(());
            };
            let message = cluster.network.remove(at);
            cluster.deliver(message);
        }
        Err("the cluster does not become quiet".into())
    }

    /// Processes everything that is ready, and prints the sent messages.
    fn pump(&mut self) -> Result<(), &'static str> {
        let (held, full) = (self.held.clone(), self.full.clone());
        let narrow = self.narrow;
        let cluster = self.cluster()?;
        let waiting = cluster.network.len();
        let answers = cluster.reads_ended.len();
        for id in cluster.ids() {
            let apply_bytes = if full.contains(&id) { 0 } else { usize::MAX };
            while cluster.pump(id, apply_bytes, true) {
                if !held.contains(&id) {
                    cluster.persisted(id);
                }
            }
        }
        let sent: Vec<String> = cluster.network[waiting..]
            .iter()
            .map(show::packet)
            .collect();
        let ended = cluster.reads_ended[answers..].iter().map(show::read_end);
        let findings = cluster.findings.drain(..).map(|it| show::finding(&it));
        let lines: Vec<String> = sent.into_iter().chain(ended).chain(findings).collect();
        let is_lost = |packet: &Packet| Some(packet.ends().0) == narrow && packet.has_entries();
        cluster.network.retain(|packet| !is_lost(packet));
        lines.iter().for_each(|line| self.print(line));
        Ok(())
    }

    fn show_changes(&mut self) {
        let Some(cluster) = &self.cluster else { return };
        let mut lines = Vec::new();
        for (id, replica) in &cluster.replicas {
            let line = show::replica(*id, replica.raft.as_ref(), &cluster.founders);
            if self.printed.insert(*id, line.clone()).as_ref() != Some(&line) {
                lines.push(line);
            }
        }
        lines.iter().for_each(|line| self.print(line));
    }
}

#[test]
fn every_script_has_its_recorded_output() {
    let scripts = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/raft/scripts");
    let mut paths: Vec<_> = scripts
        .read_dir()
        .expect("the folder of scripts exists")
        .map(|entry| entry.expect("the folder can be read").path())
        .collect();
    paths.sort();
    assert!(paths.len() >= 60, "scripts are missing: {paths:?}");
    // A difference panics. The other scripts still run, to show the extent of a change.
    let differs = |path: &&PathBuf| {
        let run = || goldenscript::run(&mut ScriptRunner::default(), path);
        let result = std::panic::catch_unwind(run);
        if let Ok(Err(error)) = &result {
            eprintln!("{}: {error}", path.display());
        }
        !matches!(result, Ok(Ok(())))
    };
    let differing: Vec<&PathBuf> = paths.iter().filter(differs).collect();
    assert!(differing.is_empty(), "different output: {differing:#?}");
}
