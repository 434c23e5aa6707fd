//! One mix on one new cluster: the set-up, the phases of the load, and their measurement.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use sisyphus_bench_api::{
    Result,
    cluster::{Cluster, Program, Settings},
    probes::Probes,
    store::Store,
    usage::cpu_s,
};
use tokio::{
    select,
    time::{sleep, timeout},
};

use crate::{
    Options,
    calm::Calm,
    greedy::Clients,
    leaders::Leaders,
    mix::{Deletion, Mix},
    report::{GroupReport, Report},
    setup::{self, Logins},
    watchdog::Watchdog,
    wire::{Connection, Outcome, Protocol, Target},
};

/// The memory above the budget at which etcd is killed. It has no budget, and a lower cap would leave few ratios.
const ETCD_MARGIN_MIB: f64 = 2_048.0;

/// The longest time for a large deletion, with the repetitions of a refused one.
const DELETION_TIME: Duration = Duration::from_secs(15);

/// The pause after each attempt at it, in which followers apply it and watchers receive its events.
const DELETION_PAUSE: Duration = Duration::from_millis(500);

/// The phases of a mix, in their order.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub enum Phase {
    /// One greedy client runs.
    Baseline,
    /// A tenth of each group runs.
    Capacity,
    /// All greedy clients run.
    Overload,
    /// All greedy clients run, and the large deletion has been sent.
    Deletion,
}

/// Runs a mix. A mix that cannot be completed has the reason in its report.
pub async fn run(program: &Program, mix: &Mix, options: &Options) -> Report {
    let began = Instant::now();
    let mut report = Report {
        budget_mib: options.budget_mib(),
        ..Report::default()
    };
    if let Err(error) = run_guarded(program, mix, options, &mut report).await {
        report.error = Some(error.to_string());
    }
    report.seconds = began.elapsed().as_secs_f64();
    report
}

/// Runs a mix on a new cluster, until it is complete or a node has ended.
async fn run_guarded(
    program: &Program,
    mix: &Mix,
    options: &Options,
    report: &mut Report,
) -> Result<()> {
    let mut settings = Settings {
        nodes: mix.nodes,
        threads: None,
        // With the usual cost, the logins of Redis clients would be all of their load.
        flags: vec!["--bcrypt-cost=4".to_owned()],
    };
    let mut cap_mib = options.budget_mib() + ETCD_MARGIN_MIB;
    if let Program::Sisyphus(_) = program {
        settings.threads = Some(options.threads);
        settings.flags.push(format!("--memory={}", options.memory));
        settings.flags.push(format!("--shards={}", mix.shards));
        cap_mib = 2.0 * options.budget_mib();
    }
    let cluster = Cluster::start(program, &settings, &options.dir)?;
    let mut watchdog = Watchdog::start(cluster.pids(), cap_mib);
    let trial = Trial {
        program,
        cluster: &cluster,
        mix,
        options,
    };
    let result = trial.measure(&mut watchdog, report).await;
    report.memory = watchdog.finish();
    if let Some(node) = report.memory.ended {
        report.last_log_line = cluster
            .log(node)
            .lines()
            .last()
            .unwrap_or_default()
            .to_owned();
        // Any error is a consequence.
        return Ok(());
    }
    result
}

/// A mix with its running cluster.
struct Trial<'a> {
    program: &'a Program,
    cluster: &'a Cluster,
    mix: &'a Mix,
    options: &'a Options,
}

impl Trial<'_> {
    async fn measure(&self, watchdog: &mut Watchdog, report: &mut Report) -> Result<()> {
        let endpoints = &self.cluster.endpoints;
        let began = Instant::now();
        let logins = select! {
            biased;
            () = watchdog.node_ended() => return Ok(()),
            logins = self.set_up() => logins.map_err(|error| format!("the set-up has failed: {error}"))?,
        };
        report.setup_seconds = began.elapsed().as_secs_f64();
        let leaders = Leaders::read(self.program, endpoints).await?;
        let calm = Calm::start(&endpoints[0], logins.calm.as_ref()).await?;
        let probes = self.is_ours().then(|| Probes::start(self.cluster));
        let mut groups = self.groups(&logins);
        report.groups = Vec::from_iter(self.mix.groups.iter().map(GroupReport::new));
        let cpu = || [cpu_s(&[std::process::id()]), cpu_s(&self.cluster.pids())];
        let cpu_before = cpu();
        select! {
            biased;
            () = watchdog.node_ended() => {}
            () = self.run_phases(&mut groups, &calm, &logins, report) => {}
        }
        report.generator_cpu_s = cpu()[0] - cpu_before[0];
        report.nodes_cpu_s = cpu()[1] - cpu_before[1];
        for (group, clients) in report.groups.iter_mut().zip(groups) {
            group.tally = clients.tally();
        }
        report.calm = calm.finish().await?;
        // The last figure of the probes is their longest delay.
        let longest = |probes: Probes| probes.finish().map(|[.., longest]| longest.value);
        report.probe_ms = probes.map(|probes| longest(probes).map_err(|error| error.to_string()));
        report.elections = Some(
            Leaders::read(self.program, endpoints)
                .await?
                .elections_since(&leaders),
        );
        Ok(())
    }

    fn is_ours(&self) -> bool {
        matches!(self.program, Program::Sisyphus(_))
    }

    async fn set_up(&self) -> Result<Logins> {
        let endpoints = &self.cluster.endpoints;
        let store = Store::connect(self.cluster).await?;
        if self.is_ours() && self.mix.shards > 1 {
            Leaders::await_shards(self.program, endpoints, self.mix.shards).await?;
        }
        setup::fill(&store, self.mix).await?;
        if !self.mix.has_users {
            return Ok(Logins::default());
        }
        setup::enable_users(&endpoints[0]).await
    }

    /// Returns the settings of a greedy connection to a node.
    fn target(&self, protocol: Protocol, node: usize, logins: &Logins) -> Target {
        let address = match protocol {
            Protocol::Redis => &self.cluster.redis_address,
            _ => &self.cluster.endpoints[node],
        };
        Target {
            protocol,
            address: address.clone(),
            login: logins.greedy.clone(),
            stalls: false,
        }
    }

    /// Creates the groups, still without clients.
    fn groups(&self, logins: &Logins) -> Vec<Clients> {
        let mut groups = Vec::new();
        for (index, group) in self.mix.groups.iter().enumerate() {
            let target = |node| Target {
                login: logins.greedy.clone().filter(|_| !group.lacks_login),
                stalls: group.stalls,
                ..self.target(group.protocol, node, logins)
            };
            groups.push(Clients::new(
                index,
                *group,
                (0..group.nodes).map(target).collect(),
            ));
        }
        groups
    }

    /// Runs the phases. Each adds clients to those of the one before.
    async fn run_phases(
        &self,
        groups: &mut [Clients],
        calm: &Calm,
        logins: &Logins,
        report: &mut Report,
    ) {
        let overload = self.options.overload();
        let sizes = |divisor| Vec::from_iter(self.mix.groups.iter().map(|it| it.clients / divisor));
        run_phase(groups, &[1], overload / 4).await;
        calm.enter(Phase::Capacity);
        let rates = run_phase(groups, &sizes(10), overload / 2).await;
        for (group, rate) in report.groups.iter_mut().zip(rates) {
            group.capacity = Some(rate);
        }
        calm.enter(Phase::Overload);
        let rates = run_phase(groups, &sizes(1), overload).await;
        for (group, rate) in report.groups.iter_mut().zip(rates) {
            group.overloaded = Some(rate);
        }
        if let Some(deletion) = &self.mix.deletion {
            calm.enter(Phase::Deletion);
            report.deletion = Some("unanswered".to_owned());
            let deleting = self.delete(deletion, logins, &mut report.deletion);
            // The report has the outcome of the last attempt.
            let _ = timeout(DELETION_TIME, deleting).await;
        }
    }

    /// Repeats the large deletion while it is refused. Describes each attempt in `description`.
    async fn delete(&self, deletion: &Deletion, logins: &Logins, description: &mut Option<String>) {
        let (protocol, requests) = deletion.requests();
        let target = self.target(protocol, 0, logins);
        for attempt in 1.. {
            let began = Instant::now();
            let outcomes = match Connection::open(&target).await {
                Ok(mut connection) => connection.call(&requests, &Cell::new(0)).await,
                Err(outcome) => vec![outcome],
            };
            let outcome = outcomes
                .into_iter()
                .find(|it| *it != Outcome::Done)
                .unwrap_or(Outcome::Done);
            *description = Some(format!(
                "{outcome:?} after {:.0?} in attempt {attempt}",
                began.elapsed()
            ));
            sleep(DELETION_PAUSE).await;
            if outcome != Outcome::Refused {
                return;
            }
        }
    }
}

/// Grows the first groups to these sizes, and returns the work per second of each group. The new clients begin at once, as
/// after a restart.
async fn run_phase(groups: &mut [Clients], sizes: &[usize], duration: Duration) -> Vec<f64> {
    let connecting = groups
        .iter()
        .zip(sizes)
        .map(|(group, &size)| group.connect(size));
    let connections = join_all(connecting).await;
    for (group, connections) in groups.iter_mut().zip(connections) {
        group.start(connections);
    }
    let began = Instant::now();
    let before = Vec::from_iter(groups.iter().map(Clients::work));
    sleep(duration).await;
    let seconds = began.elapsed().as_secs_f64();
    let rate = |(group, before): (&Clients, u64)| (group.work() - before) as f64 / seconds;
    groups.iter().zip(before).map(rate).collect()
}
