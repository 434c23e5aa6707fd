//! The first start of nodes on directories that `etcdutl snapshot restore` has written.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sisyphus::{lifecycle::settings::Settings, node::MARKER_RECORD, rng::Rng, types::NodeId};

use super::{
    attempt::ConversionAttempt,
    cluster::{KnownChange, check_history, serve_through_power_loss},
    limits,
    restored_files::{database, log},
    write_files,
};
use crate::{
    disk::Drive,
    draw::log_uniform,
    server::{LocalPeers, MemberFlags, PeerList, expect_refusal},
    stored_state::files_of,
    trace::SideTrace,
    workbench::Workbench,
};

/// The files of a restore.
const PATHS: [&str; 2] = [
    "member/snap/db",
    "member/wal/0000000000000000-0000000000000000.wal",
];

/// The file that keeps etcd out.
const MARKER: &str = "member/snap";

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
    /// True if the first directory is at first that of an etcd that has run, and at last gets a restore beside unmarked data.
    has_mistakes: bool,
    /// True if the members get other names at their restart.
    #[serde(default)]
    renames: bool,
    /// True if `member/` of the first directory is at last replaced by a second restore, which resets it.
    #[serde(default)]
    resets: bool,
    /// The starts that have faults.
    pub attempts: Vec<ConversionAttempt>,
}

/// The directory of one member.
struct RestoredMember {
    name: String,
    line: Settings,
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
            renames: rng.chance(0.3),
            resets: rng.chance(0.5),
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
            write_files(&member.bench.drive, [(OTHER_FILE, &"a snapshot".into())]).await;
            member.adopt(&attempts, &known, rng).await?;
            members.push(member);
        }
        let servers = members
            .iter()
            .map(|it| (it.line.clone(), it.bench.drive.clone()));
        let rename = |line: &mut Settings| {
            if self.renames {
                let own = line.config.member();
                *line = command_line(&format!("new-{}", own.name), own.peer, own.client);
            }
        };
        serve_through_power_loss(servers.collect(), rename, known.clone(), rng).await?;
        for member in &members {
            member.check_leftovers().await?;
        }
        let first = &members[0];
        let drive = &first.bench.drive;
        if self.resets {
            let attempts = ConversionAttempt::of(&self.attempts, 0, 1);
            return first.reset(&attempts, &known, rng).await;
        }
        if self.has_mistakes {
            remove_marker(drive, &[MARKER_RECORD]).await;
            let mistake = "it has data of its own beside a restore";
            first.expect_refusal(mistake, rng).await?;
        }
        Ok(())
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
        RestoredMember {
            line: command_line(&name, peers[&name].clone(), client),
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
        write_files(drive, PATHS.into_iter().zip(&self.files)).await;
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
            if let Some(Err(what)) = attempt.run(&self.bench, Box::pin(start)).await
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

    /// Replaces `member/` by a restore, as etcd's runbooks do. The node must adopt that, and keep its former files unchanged.
    async fn reset(
        &self,
        attempts: &[ConversionAttempt],
        known: &[KnownChange],
        rng: &mut Rng,
    ) -> Result<(), String> {
        let drive = &self.bench.drive;
        drive.lose_power();
        remove_marker(drive, &[]).await;
        let mut former = files_of(drive).await;
        former.retain(|path, _| path != OTHER_FILE && path != MARKER_RECORD);
        self.adopt(attempts, known, rng).await?;
        drive.lose_power();
        let files = files_of(drive).await;
        let aside = files.iter().filter(|(path, _)| path.starts_with("reset"));
        let former = former
            .iter()
            .map(|(path, content)| (format!("reset-1/{path}"), content));
        let name = &self.name;
        if !aside
            .map(|(path, content)| (path.clone(), content))
            .eq(former)
        {
            return Err(format!(
                "the reset of {name} has not set exactly its files aside"
            ));
        }
        self.check_leftovers().await
    }

    /// Checks that the adoption has removed its own files and those of the restore, and no others.
    async fn check_leftovers(&self) -> Result<(), String> {
        let name = &self.name;
        let files = files_of(&self.bench.drive).await;
        let is_leftover =
            |path: &&String| (path.starts_with("member") && *path != MARKER) || *path == "ADOPTING";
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

/// Returns the command line of a member that lists only itself.
fn command_line(name: &str, peer: String, client: String) -> Settings {
    let mut line = MemberFlags::alone(name, peer, client).command_line();
    line.config.limits = limits();
    line
}

/// Removes the marker and these further files from a drive without faults and without a process, durably.
async fn remove_marker(drive: &Drive, further: &[&str]) {
    let disk = drive.boot();
    for path in [MARKER].iter().chain(further) {
        disk.remove(path).await.expect("the node has written it");
    }
    for dir in ["member", ""] {
        disk.sync_dir(dir).await.expect("the drive works");
    }
}
