//! The first start of nodes on directories that `etcdutl snapshot restore` has written.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sisyphus::{rng::Rng, types::NodeId};

use super::{
    attempt::ConversionAttempt,
    cluster::{KnownChange, check_history, serve_through_power_loss},
    limits,
    restored_files::{database, log},
    write_files,
};
use crate::{
    draw::log_uniform,
    server::{CommandLine, LocalPeers, MemberFlags, PeerList, expect_refusal},
    stored_state::files_of,
    trace::SideTrace,
    workbench::Workbench,
};

/// The files of a restore.
const PATHS: [&str; 2] = [
    "member/snap/db",
    "member/wal/0000000000000000-0000000000000000.wal",
];

/// A file that the node must leave alone.
const OTHER_FILE: &str = "backup.db";

/// The adoption of a restored cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AdoptionPlan {
    /// The number of members.
    members: usize,
    /// The number of revisions with changes.
    revisions: u64,
    /// True if the first directory is at first that of an etcd that has run, and at last gets a second restore.
    has_mistakes: bool,
    /// The starts that have faults.
    pub attempts: Vec<ConversionAttempt>,
}

/// The directory of one member.
struct RestoredMember {
    name: String,
    line: CommandLine,
    bench: Arc<Workbench>,
    /// The contents of [`PATHS`].
    files: [Bytes; 2],
}

impl AdoptionPlan {
    /// Draws a plan.
    pub fn draw(rng: &mut Rng) -> AdoptionPlan {
        AdoptionPlan {
            members: *rng.pick(&[1, 1, 3]),
            revisions: log_uniform(rng, 1, 100),
            has_mistakes: rng.chance(0.3),
            attempts: ConversionAttempt::draw_all(rng, 100),
        }
    }

    /// Runs the plan. Errors: the violation.
    pub async fn run(&self, rng: &mut Rng, trace: &SideTrace) -> Result<(), String> {
        let (known, database) = database(rng, self.revisions);
        let peer = |place| (format!("m{place}"), format!("m{place}:2380"));
        let peers = PeerList::from_iter((0..self.members).map(peer));
        if self.has_mistakes {
            let used = RestoredMember::new(0, &peers, &database, 2, rng, trace);
            used.expect_refusal("an etcd has run on its directory", rng)
                .await?;
        }
        let mut members = Vec::new();
        for place in 0..self.members {
            let member = RestoredMember::new(place, &peers, &database, 1, rng, trace);
            let attempts = ConversionAttempt::of(&self.attempts, place, self.members);
            member.adopt(&attempts, &known, rng).await?;
            members.push(member);
        }
        let servers = members
            .iter()
            .map(|it| (it.line.clone(), it.bench.drive.clone()));
        serve_through_power_loss(servers.collect(), known, rng).await?;
        for member in &members {
            member.check_leftovers().await?;
        }
        match members.first().filter(|_| self.has_mistakes) {
            Some(first) => {
                first
                    .expect_refusal("it has data of its own beside a restore", rng)
                    .await
            }
            None => Ok(()),
        }
    }
}

impl RestoredMember {
    /// Creates the member at this place of `peers`, whose restored log is in `term`. Its drive is empty.
    fn new(
        place: usize,
        peers: &PeerList,
        database: &Bytes,
        term: u64,
        rng: &mut Rng,
        trace: &SideTrace,
    ) -> Self {
        let name = format!("m{place}");
        let client = format!("10.0.0.{}:2379", place + 1);
        let mut line = MemberFlags::alone(&name, peers[&name].clone(), client).command_line();
        line.config.limits = limits();
        RestoredMember {
            line,
            bench: Workbench::traced(NodeId(place as u64 + 1), rng, trace.clone()),
            files: [database.clone(), log(peers, &name, term)],
            name,
        }
    }

    /// Restores the directory, and starts the node alone until it serves the known history.
    async fn adopt(
        &self,
        attempts: &[ConversionAttempt],
        known: &[KnownChange],
        rng: &mut Rng,
    ) -> Result<(), String> {
        let name = &self.name;
        let drive = &self.bench.drive;
        let other = Bytes::from("a snapshot");
        let files = PATHS.into_iter().zip(&self.files);
        write_files(drive, files.chain([(OTHER_FILE, &other)])).await;
        for attempt in attempts {
            let line = self.line.clone();
            let bench = self.bench.clone();
            let known = known.to_vec();
            let rng = Rng::new(rng.next_u64());
            let start = async move {
                let started = LocalPeers::isolated().start(line, &bench.drive, rng).await;
                let node = started.map_err(|error| format!("it does not start: {error}"))?;
                bench.arm(None);
                check_history(&node.host, &known).await
            };
            if let Some(Err(what)) = attempt.run(&self.bench, start).await
                && !attempt.has_errors()
            {
                return Err(format!("{name} has a working disk, but {what}"));
            }
            let files = files_of(drive).await;
            let found = PATHS.map(|path| files.get(path));
            if found != [None; 2] && found != self.files.each_ref().map(Some) {
                return Err(format!("an attempt of {name} has changed `member`"));
            }
        }
        Ok(())
    }

    /// Checks that the adoption has removed its own files and those of the restore, and no others.
    async fn check_leftovers(&self) -> Result<(), String> {
        let name = &self.name;
        let files = files_of(&self.bench.drive).await;
        let is_leftover = |path: &&String| path.starts_with("member") || *path == "ADOPTING";
        match files.keys().find(is_leftover) {
            Some(path) => Err(format!("after the adoption, {name} still has {path}")),
            None if files.contains_key(OTHER_FILE) => Ok(()),
            None => Err(format!("the adoption of {name} has removed {OTHER_FILE}")),
        }
    }

    /// Adds the files of the restore, and checks that the node refuses them because of `mistake`.
    async fn expect_refusal(&self, mistake: &str, rng: &Rng) -> Result<(), String> {
        let drive = &self.bench.drive;
        write_files(drive, PATHS.into_iter().zip(&self.files)).await;
        expect_refusal(self.line.clone(), drive.clone(), rng.fork(mistake), mistake).await
    }
}
