//! Supervisors: they start processes, and a scenario waits through them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use sisyphus::cluster::AdminCommand;

use super::{MACHINES, MachineFault, ProcessExit, ServerLaunch, Site};
use crate::{
    deployment::plan::TimedStep,
    disk::Drive,
    oracle::{OracleResult, Violation},
};

/// The interval at which a supervisor looks at the machines, in milliseconds.
pub(super) const ROUND_MS: u64 = 200;

/// The longest wait for any state after the faults that have begun, in milliseconds. It covers several turns of a rollout, and two
/// searches of the leader for members without a pod.
const PATIENCE_MS: u64 = 240_000;

/// The time between two attempts of a command, in milliseconds.
const RETRY_MS: u64 = 1_000;

/// The part of a scenario that acts by itself.
pub(in crate::deployment) trait Supervisor: Sized {
    /// Returns the site.
    fn site(&self) -> &Arc<Site>;

    /// Looks at the machines once, and starts and stops processes.
    fn supervise(&mut self) -> OracleResult;

    /// Returns the time at which the supervisor's own faults end, in milliseconds.
    fn faults_end_ms(&self) -> u64 {
        0
    }

    /// Describes the supervisor's own state, one line for each part.
    fn describe(&self) -> Vec<String> {
        Vec::new()
    }

    /// Supervises until `is_reached`. Errors: a violation meanwhile, or the state `what` is not reached in time.
    async fn until(
        &mut self,
        what: &str,
        mut is_reached: impl FnMut(&Self) -> bool,
    ) -> OracleResult {
        let site = self.site().clone();
        let calm_ms = site.healed_ms().max(self.faults_end_ms());
        let deadline = site.now_ms().max(calm_ms).saturating_add(PATIENCE_MS);
        loop {
            site.drop_remains();
            site.end_isolations();
            self.supervise()?;
            site.record.lock().violation.clone().map_or(Ok(()), Err)?;
            if is_reached(self) {
                return Ok(());
            }
            if site.now_ms() > deadline {
                let mut lines = vec![format!("not within {PATIENCE_MS} ms: {what}")];
                lines.extend(self.describe().into_iter().chain(site.describe()));
                return Err(Violation::new("LIVE", lines.join("\n")));
            }
            tokio::time::sleep(Duration::from_millis(ROUND_MS)).await;
        }
    }

    /// Supervises for some time.
    async fn wait(&mut self, ms: u64) -> OracleResult {
        let end = self.site().now_ms() + ms.min(PATIENCE_MS);
        self.until("time passes", |this| this.site().now_ms() >= end)
            .await
    }
}

/// Servers that are started again whenever they end, as by systemd. None of them may refuse to start or fail, unless it
/// names a file that was damaged.
pub(in crate::deployment) struct ServiceManager {
    site: Arc<Site>,
    /// The command lines by machine.
    pub enabled: BTreeMap<usize, ServerLaunch>,
    /// The machines among them whose data is lost or unusable. They stay down.
    pub lost: BTreeSet<usize>,
    /// The oracle that a refusal violates.
    oracle: &'static str,
}

impl Supervisor for ServiceManager {
    fn site(&self) -> &Arc<Site> {
        &self.site
    }

    fn supervise(&mut self) -> OracleResult {
        for (&machine, launch) in &self.enabled {
            if let Some(ProcessExit::Refused(reason) | ProcessExit::Failed(reason)) =
                self.site.take_exit(machine)
            {
                let damaged = self.site.drive(machine).damaged();
                if !damaged.iter().any(|file| reason.contains(file.as_str())) {
                    let what = format!("machine {machine} does not serve: {reason}");
                    return Err(Violation::new(self.oracle, what));
                }
                self.lost.insert(machine);
            }
            let can_start = self.site.is_up(machine) && !self.lost.contains(&machine);
            if can_start && !self.site.is_running(machine) {
                self.site.start_server(machine, launch.clone());
            }
        }
        Ok(())
    }
}

impl ServiceManager {
    /// Returns a supervisor without any service.
    pub fn new(site: &Arc<Site>, oracle: &'static str) -> ServiceManager {
        ServiceManager {
            site: site.clone(),
            enabled: BTreeMap::new(),
            lost: BTreeSet::new(),
            oracle,
        }
    }

    /// Kills the server of a machine, and does not start it again.
    pub fn disable(&mut self, machine: usize) {
        self.enabled.remove(&machine);
        self.lost.remove(&machine);
        self.site.kill(machine);
        self.site.take_exit(machine);
    }

    /// Waits until all faults have ended, and the enabled servers are the voters and are ready. Each of them then knows that
    /// all have started.
    pub async fn settle(&mut self) -> OracleResult {
        self.site.disarm();
        self.until("the wanted nodes are the voters, and ready", |this| {
            this.site
                .is_settled(&Vec::from_iter(this.enabled.keys().copied()))
        })
        .await
    }

    /// Injects faults, each after its wait.
    pub async fn inject(&mut self, steps: &[TimedStep<MachineFault>]) -> OracleResult {
        for step in steps {
            self.wait(step.after_ms).await?;
            self.site.inject(&step.what);
        }
        Ok(())
    }

    /// Repeats a command until some node has applied it.
    pub async fn insist_on(&mut self, command: AdminCommand) -> OracleResult {
        let (site, mut due_ms) = (self.site.clone(), 0);
        let is_fulfilled = |_: &_| {
            let is_fulfilled = command.is_fulfilled(&site.roster());
            if !is_fulfilled
                && due_ms <= site.now_ms()
                && let Some(node) = site.nodes().find(|node| site.is_ready(node.machine))
            {
                let command = command.clone();
                due_ms = site.now_ms() + RETRY_MS;
                drop(site.request(&node, |gateway, context| async move {
                    gateway.admin(&command, &context).await
                }));
            }
            is_fulfilled
        };
        self.until(&command.to_string(), is_fulfilled).await
    }

    /// Starts a server once, on an idle machine. Returns its end, or `None` as soon as it serves.
    pub async fn try_start(
        &mut self,
        machine: usize,
        launch: ServerLaunch,
    ) -> Result<Option<ProcessExit>, Violation> {
        let site = self.site.clone();
        self.until("the machine is up", |_| site.is_up(machine))
            .await?;
        site.start_server(machine, launch);
        let has_decided = |_: &_| !site.is_running(machine) || site.serving(machine).is_some();
        self.until("a server starts or ends", has_decided).await?;
        Ok(site.take_exit(machine))
    }

    /// Starts a server once, on an idle machine. Returns true if it refuses, and checks that its files are unchanged then.
    pub async fn refuses(
        &mut self,
        machine: usize,
        launch: ServerLaunch,
    ) -> Result<bool, Violation> {
        let before = files_of(self.site.drive(machine)).await;
        let Some(ProcessExit::Refused(reason)) = self.try_start(machine, launch).await? else {
            return Ok(false);
        };
        let after = files_of(self.site.drive(machine)).await;
        match before
            .keys()
            .chain(after.keys())
            .find(|path| before.get(*path) != after.get(*path))
        {
            None => Ok(true),
            Some(path) => {
                let what = format!(
                    "machine {machine} changes {path}, and then refuses to start: {reason}"
                );
                Err(Violation::new(self.oracle, what))
            }
        }
    }

    /// Checks that a server refuses to start because of `mistake`, and changes no file.
    pub async fn expect_refusal(
        &mut self,
        machine: usize,
        launch: ServerLaunch,
        mistake: &str,
    ) -> OracleResult {
        match self.refuses(machine, launch).await? {
            true => Ok(()),
            false => Err(Violation::new(
                self.oracle,
                format!("machine {machine} is not refused, although {mistake}"),
            )),
        }
    }
}

impl Site {
    /// Describes the members and the running processes, one line each.
    fn describe(&self) -> Vec<String> {
        let roster = self.roster();
        let members = roster.members.iter().map(|member| {
            let role = match roster.membership.voters.contains(&member.id) {
                true => "a voter",
                false => "no voter",
            };
            let url = member.peer.as_ref().map(|url| format!(" at {url}"));
            let (id, name) = (member.id, &member.name);
            format!("member {id} ({name}) is {role}{}", url.unwrap_or_default())
        });
        let running = (0..MACHINES).filter(|machine| self.is_running(*machine));
        let processes = running.map(|machine| {
            let Some(node) = self.serving(machine) else {
                return format!("machine {machine}: the process does not serve yet");
            };
            let state = match (node.is_open(), node.leader()) {
                (false, _) => "has closed its client ports",
                (true, None) => "has no leader",
                _ if !self.is_ready(machine) => "is not ready",
                _ if node.roster.borrow().members != roster.members => "has an older member list",
                _ => "is ready",
            };
            let (id, url) = (node.member.node, &node.peer_url);
            format!("machine {machine}: {id} at {url} {state}")
        });
        members.chain(processes).collect()
    }

    /// Returns true if there is no fault, the nodes on `machines` are ready and are all members, and each of them knows all
    /// as started voters at their present URLs.
    pub fn is_settled(&self, machines: &[usize]) -> bool {
        if !self.is_healed() || !machines.iter().all(|machine| self.is_ready(*machine)) {
            return false;
        }
        let roster = self.roster();
        let (members, membership) = (&roster.members, &roster.membership);
        let mut nodes = machines.iter().filter_map(|machine| self.serving(*machine));
        members.len() == machines.len()
            && !membership.is_joint()
            && nodes.all(|node| {
                let listed = members.get(node.member.node);
                membership.voters.contains(&node.member.node)
                    && node.roster.borrow().members == *members
                    && listed.is_some_and(|listed| {
                        listed.data_dir_id == node.member.data_dir_id
                            && listed.peer.as_ref() == Some(&node.peer_url)
                    })
            })
    }
}

/// Returns the files on a drive without faults and without a process, by path.
pub(in crate::deployment) async fn files_of(drive: &Drive) -> BTreeMap<String, Bytes> {
    let (disk, mut files, mut dirs) = (drive.boot(), BTreeMap::new(), vec![String::new()]);
    while let Some(dir) = dirs.pop() {
        for name in disk
            .list(dir.trim_end_matches('/'))
            .await
            .expect("the drive works")
        {
            let path = format!("{dir}{name}");
            if path.ends_with('/') {
                dirs.push(path);
                continue;
            }
            let file = disk.open(&path).await.expect("the drive works");
            let length = file.length().await.expect("the drive works");
            files.insert(
                path,
                file.read_at(0, length as usize)
                    .await
                    .expect("the drive works"),
            );
        }
    }
    files
}
