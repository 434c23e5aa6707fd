//! The files of a crowded place that the cluster has not just written.

use std::sync::Arc;

use bytes::Bytes;
use sisyphus::{
    backup::{BackupError, BackupFile, BackupStore, BackupWriter},
    cluster::{Member, Members},
    env::{Clock, MemDisk},
    machine::Machine,
    raft::Membership,
    types::{LogPosition, NodeId},
};

use super::{Backups, object_store::PlaceCopy};
use crate::{
    draw::{Stream, draw},
    oracle::place::{ABANDONED, MANIFEST, PlaceContents, StoredFile},
};

/// The age of the other cluster's backup.
const NEIGHBOUR: Stream = Stream::new("neighbour");

/// The name of the file that names the cluster which began a backup.
const OWNER: &str = "owner.json";

/// Files of other programs, and an abandoned backup of another cluster.
const FOREIGN: [(BackupFile<'static>, &str); 5] = [
    (("photos", "part-00000"), "a picture"),
    (("2001-01-01T000000.000Z", "part-00000"), "no owner"),
    (("2001-02-02T000000.000Z", "part-00000"), "another owner"),
    (("2001-02-02T000000.000Z", OWNER), r#"{"data_dir_ids":[7]}"#),
    (("2001-03-03T000000.000Z", MANIFEST), r#"{"format":"tar"}"#),
];

impl Backups {
    /// Fills a crowded place, before the first cluster starts.
    pub(crate) async fn crowd_place(&self) {
        let world = self.world.get();
        if !world.plan.backups.is_some_and(|backups| backups.crowded) {
            return;
        }
        let (store, copy) = PlaceCopy::open(PlaceContents::default());
        let clock = Clock::system();
        let offsets_ms = [-200_000_000, -60_000, 60_000];
        clock.set_skew(*draw(world.plan.seed, NEIGHBOUR, 0).pick(&offsets_ms), 0);
        let saved = Box::pin(self.save_other_cluster(&store, &clock)).await;
        saved.expect("neither disk nor destination fails");
        let mut place = copy.0.lock().clone();
        for (file, text) in FOREIGN {
            place.insert(file, StoredFile::new(file.1, text.into(), None));
        }
        self.state.lock().place = place;
    }

    /// Saves a cluster that has the same name, and has applied one entry.
    async fn save_other_cluster(
        &self,
        store: &BackupStore,
        clock: &Clock,
    ) -> Result<(), BackupError> {
        let world = self.world.get();
        let disk = Arc::new(MemDisk::default());
        let mut machine = Machine::open(disk, "other", &world.plan.limits).await?;
        let member = Member {
            started: true,
            data_dir_id: 7,
            ..Member::new(NodeId(1))
        };
        let mut members = Members::default();
        members.put(member).expect("there is no other");
        machine.found(&Membership::of_voters([NodeId(1)]), &members);
        let at = LogPosition { term: 1, index: 1 };
        drop(machine.apply(at, 0, &Bytes::new()).await?);
        let mut writer = BackupWriter::begin(store, clock, true).await?;
        let mut snapshot = machine.snapshot();
        while let Some(piece) = snapshot.next_piece(1 << 16).await? {
            writer.add_piece(piece).await?;
        }
        let cluster = world.cluster_id();
        writer.finish().await?.commit(cluster, None).await.map(drop)
    }

    /// Adds the neighbours of a file that is being written to a crowded place: a note of the operator beside every other
    /// manifest, and an old abandoned backup of the cluster.
    pub(super) fn add_neighbours(&self, (folder, name): BackupFile<'_>, new: &StoredFile) {
        let world = self.world.get();
        if !world.plan.backups.is_some_and(|backups| backups.crowded) {
            return;
        }
        let mut backups = self.state.lock();
        let is_noted = backups.requests.is_multiple_of(2);
        let place = &mut backups.place;
        if name == MANIFEST && is_noted {
            let note = StoredFile::new("", "do not delete".into(), None);
            place.insert((folder, "part-00000.txt"), note);
        }
        let is_first = place.backups().next().is_none();
        if name == OWNER && is_first && !place.folders.contains_key(ABANDONED) {
            place.insert((ABANDONED, OWNER), new.clone());
            place.insert((ABANDONED, "part-00000"), new.clone());
        }
    }
}
