//! The first start of nodes on directories that `etcdutl snapshot restore` has written.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sisyphus::rng::Rng;

use super::{
    KnownChange,
    attempt::ConversionAttempt,
    check_history,
    restored_files::{database, log},
    serve_through_power_loss, write_files,
};
use crate::{
    deployment::{
        initial_cluster::{etcd_launch, name_of},
        site::{ProcessExit, ServerLaunch, ServiceManager, Site, Supervisor, files_of},
    },
    draw::{Stream, draw, log_uniform},
    oracle::{OracleResult, Violation},
};

/// The history of the etcd.
const HISTORY: Stream = Stream::new("restored history");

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
pub(in crate::deployment) struct AdoptionPlan {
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
    machine: usize,
    launch: ServerLaunch,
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
}

/// Runs a plan.
pub(in crate::deployment) async fn adopt(site: &Arc<Site>, plan: &AdoptionPlan) -> OracleResult {
    let services = &mut ServiceManager::new(site, "MIGR");
    let (known, database) = database(&mut draw(site.seed, HISTORY, 0), plan.revisions);
    let list = BTreeMap::from_iter(
        (0..plan.members).map(|machine| (name_of(machine), format!("{}:2380", name_of(machine)))),
    );
    let member = |machine, term| {
        let name = name_of(machine);
        // As with kubeadm, the flags of each node list only itself.
        let alone = BTreeMap::from([(name.clone(), list[&name].clone())]);
        let files = [database.clone(), log(&list, &name, term)];
        RestoredMember {
            machine,
            launch: etcd_launch(machine, &name, &alone, false),
            files,
        }
    };
    if plan.has_mistakes {
        member(0, 2)
            .expect_refusal(services, "an etcd has run on its directory")
            .await?;
    }
    let members = Vec::from_iter((0..plan.members).map(|machine| member(machine, 1)));
    for member in &members {
        let attempts = ConversionAttempt::of(&plan.attempts, member.machine, plan.members);
        member.adopt(services, &attempts, &known).await?;
    }
    services.enabled.extend(
        members
            .iter()
            .map(|member| (member.machine, member.launch.clone())),
    );
    serve_through_power_loss(services).await?;
    for member in &members {
        check_history(
            &site.serving(member.machine).expect("it has just answered"),
            &known,
        )
        .await?;
    }
    services.enabled.clear();
    for machine in 0..plan.members {
        site.kill(machine);
        let files = files_of(site.drive(machine)).await;
        let leftover = files
            .keys()
            .find(|path| path.starts_with("member") || *path == "ADOPTING");
        if leftover.is_some() || !files.contains_key(OTHER_FILE) {
            let what = format!(
                "after the adoption, machine {machine} has the files {:?}",
                files.keys()
            );
            return Err(Violation::new("MIGR", what));
        }
    }
    match plan.has_mistakes {
        true => {
            members[0]
                .expect_refusal(services, "it has data of its own beside a restore")
                .await
        }
        false => Ok(()),
    }
}

impl RestoredMember {
    /// Restores the directory, and starts the node alone until it serves the known history.
    async fn adopt(
        &self,
        services: &mut ServiceManager,
        attempts: &[ConversionAttempt],
        known: &[KnownChange],
    ) -> OracleResult {
        let (site, machine) = (services.site().clone(), self.machine);
        let other = Bytes::from("a snapshot");
        write_files(
            site.drive(machine),
            PATHS
                .into_iter()
                .zip(&self.files)
                .chain([(OTHER_FILE, &other)]),
        )
        .await;
        for attempt in attempts {
            services
                .until("the machine is up", |_| site.is_up(machine))
                .await?;
            attempt.begin(&site, machine);
            let exit = services.try_start(machine, self.launch.clone()).await?;
            site.disarm();
            match (exit, site.serving(machine)) {
                _ if attempt.has_errors() => {}
                (_, Some(node)) => check_history(&node, known).await?,
                (Some(ProcessExit::Killed), _) => {}
                (exit, _) => {
                    let what =
                        format!("machine {machine} does not start on a working disk: {exit:?}");
                    return Err(Violation::new("MIGR", what));
                }
            }
            attempt.end(&site, machine);
            let files = files_of(site.drive(machine)).await;
            let found = PATHS.map(|path| files.get(path));
            if found != [None; 2] && found != self.files.each_ref().map(Some) {
                return Err(Violation::new(
                    "MIGR",
                    format!("an attempt has changed `member` on machine {machine}"),
                ));
            }
        }
        Ok(())
    }

    /// Adds the files of the restore, checks that the node refuses them because of `mistake`, and empties the disk.
    async fn expect_refusal(&self, services: &mut ServiceManager, mistake: &str) -> OracleResult {
        let drive = services.site().drive(self.machine).clone();
        write_files(&drive, PATHS.into_iter().zip(&self.files)).await;
        services
            .expect_refusal(self.machine, self.launch.clone(), mistake)
            .await?;
        drive.wipe();
        Ok(())
    }
}
