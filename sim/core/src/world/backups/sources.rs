//! The data of a restore from the place of backups or from the disk of a survivor, chosen as `sicli backup` does.

use bytes::Bytes;
use sisyphus::{
    backup::{BackupCatalog, BackupManifest, DefaultBackup, RestorePoint, save_survivors},
    config::Limits,
    env::Clock,
    node::{SurvivorsError, read_survivors},
    rng::Rng,
    types::{Index, NodeId},
};

use super::{Backups, object_store::PlaceCopy};
use crate::{
    disk::Drive,
    oracle::{
        OracleResult, Violation,
        backups::{WantedState, WantedTime},
        place::{MANIFEST, PlaceContents, is_part, segment_range},
    },
    plan::RestoreSource,
    stored_state::read_log,
    world::disasters::is_unfit_survivor,
};

/// The data of a restore, and the result that is owed.
#[derive(Clone)]
pub(in crate::world) struct RestoreInput {
    pub(super) data: RestoreData,
    pub wanted: WantedState,
    /// True if the data lacks something, so that the restore may end with an error.
    pub(super) may_fail: bool,
}

/// The argument of a restore.
#[derive(Clone)]
pub(super) enum RestoreData {
    /// A backup, in a copy of the place.
    Stored {
        place: PlaceContents,
        name: String,
        manifest: Box<BackupManifest>,
        until: Option<RestorePoint>,
    },
    /// A file in either format.
    File { bytes: Bytes, is_import: bool },
}

impl RestoreInput {
    /// Removes a part or a segment of the backup, or changes a byte of the file.
    pub(super) fn damage(&mut self, rng: &mut Rng) {
        self.may_fail = true;
        match &mut self.data {
            RestoreData::Stored { place, name, .. } => {
                let names = place.files(name).map(|(file, _)| file.clone());
                let (parts, others): (Vec<_>, Vec<_>) = names.partition(|file| is_part(file));
                let mut segments = others.iter().filter(|file| segment_range(file).is_some());
                let lost = match rng.below(4) {
                    0 => None,
                    1 => segments.next(),
                    _ => segments.next_back(),
                };
                let (marked, end) = (place.marked(name), *self.wanted.entries.end());
                place.remove((name, lost.unwrap_or_else(|| rng.pick(&parts))));
                // Nothing proves that a segment beyond the mark has existed.
                let least = marked.max(place.reach(name));
                self.wanted.entries = least.min(*self.wanted.entries.start())..=end;
            }
            RestoreData::File { bytes, .. } => {
                let mut changed = bytes.to_vec();
                changed[rng.below(bytes.len() as u64) as usize] ^= 1 << rng.below(8);
                *bytes = changed.into();
            }
        }
    }
}

/// Returns the demand for a state whose last entry is one of these.
pub(super) fn wanted(description: String, first: Index, last: Index) -> WantedState {
    WantedState {
        description,
        entries: first..=last,
        revision: None,
        time: None,
        tail: Vec::new(),
    }
}

fn violation(what: impl ToString) -> Violation {
    Violation::new("REST", what.to_string())
}

impl Backups {
    /// Obtains the data of a restore. `None` if there is none.
    pub(in crate::world) async fn obtain(
        &self,
        source: RestoreSource,
        rng: &Rng,
    ) -> Result<Option<RestoreInput>, Violation> {
        let world = self.world.get();
        let mut rng = rng.fork("source");
        if source.needs_cluster() {
            return Box::pin(self.download(source, &mut rng)).await;
        }
        if source != RestoreSource::Survivor {
            let place = self.state.lock().place.clone();
            return Box::pin(self.choose_backup(place, source, &mut rng)).await;
        }
        for node in world.survivors(&mut rng) {
            let drive = world.drive(node).image(rng.next_u64());
            if let Some(input) = Box::pin(self.save_survivor(node, &drive)).await? {
                return Ok(Some(input));
            }
        }
        Ok(None)
    }

    /// Saves the data directory of a node, into the place. `None` if it has no usable state.
    async fn save_survivor(
        &self,
        node: NodeId,
        drive: &Drive,
    ) -> Result<Option<RestoreInput>, Violation> {
        let world = self.world.get();
        let (store, copy) = PlaceCopy::open(PlaceContents::default());
        let state = match Box::pin(read_survivors(vec![drive.boot()], &Limits::default())).await {
            Err(SurvivorsError::Unusable(_, error)) if is_unfit_survivor(&error) => {
                return Ok(None);
            }
            read => read.map_err(|error| violation(format!("{node} is not read: {error}")))?,
        };
        let saved = save_survivors(&store, state, &Clock::system(), |_| ()).await;
        let (name, manifest) =
            saved.map_err(|error| violation(format!("{node} is not saved: {error}")))?;
        let log = read_log(drive, &world.plan.limits)
            .await
            .map_err(violation)?;
        let place = copy.0.lock().clone();
        (self.state.lock().place.folders).extend(place.folders.clone());
        let last = log.tail.last().map_or(log.applied, |entry| entry.at.index);
        Ok(Some(RestoreInput {
            wanted: WantedState {
                tail: log.tail,
                ..wanted(format!("the backup of the survivor {node}"), last, last)
            },
            data: RestoreData::Stored {
                place,
                name,
                manifest: Box::new(manifest),
                until: None,
            },
            may_fail: false,
        }))
    }

    /// Chooses a moment and the backup for it, among those of the cluster that `place` names as the present one.
    async fn choose_backup(
        &self,
        place: PlaceContents,
        source: RestoreSource,
        rng: &mut Rng,
    ) -> Result<Option<RestoreInput>, Violation> {
        let world = self.world.get();
        check_list(&place).await?;
        let Some(until) = self.draw_moment(&place, source, rng) else {
            return Ok(None);
        };
        let Some((name, manifest)) = default_backup(&place, until).await? else {
            return Ok(None);
        };
        let (at, reach) = (manifest.contents.at.index, place.reach(&name));
        let backups = || place.backups().map(|(name, _)| name);
        let description = match until {
            None => name.clone(),
            Some(RestorePoint::Revision(revision)) => format!("{name} until revision {revision}"),
            Some(RestorePoint::Time(ms)) => format!("{name} until {ms} ms"),
            Some(RestorePoint::Latest) => format!("{name} with all of its log"),
        };
        let (mut wanted, mut may_fail) = (wanted(description, at, Index::MAX), false);
        match until {
            None => {
                let positions = place.backups().map(|(_, it)| it.contents.at.index);
                wanted.entries = positions.max().unwrap_or(at)..=at;
            }
            Some(RestorePoint::Latest) => wanted.entries = reach..=Index::MAX,
            Some(RestorePoint::Revision(revision)) => {
                wanted.revision = Some(revision);
                let archived = world.ask_oracles(|oracles| oracles.revision_after(reach));
                // The operator is also told a last revision, which is owed.
                let store = PlaceCopy::open(place.clone()).0;
                let told = store.last_restorable(&name, &manifest).await;
                may_fail = told.map_or(archived, |(last, _)| last.max(archived)) < revision;
            }
            Some(RestorePoint::Time(time_ms)) => {
                let archived = backups().map(|name| place.reach(name)).max();
                let time_us = time_ms.saturating_sub(self.epoch_ms()) * 1_000;
                let later = place.backups().filter(|(_, it)| it.time_ms() >= time_ms);
                wanted.time = Some(WantedTime {
                    time_us,
                    stored: archived.unwrap_or(reach),
                    next_backup: later.map(|(_, it)| it.contents.at.index).min(),
                });
                let listed = PlaceCopy::open(place.clone()).0.log_time_ms(&name).await;
                may_fail = listed.map_err(violation)? < Some(time_ms);
            }
        }
        Ok(Some(RestoreInput {
            wanted,
            may_fail: may_fail || !place.is_intact(&name),
            data: RestoreData::Stored {
                place,
                name,
                manifest: Box::new(manifest),
                until,
            },
        }))
    }

    /// Draws a moment from the oldest backup to just beyond the present. `None` if there is no backup.
    fn draw_moment(
        &self,
        place: &PlaceContents,
        source: RestoreSource,
        rng: &mut Rng,
    ) -> Option<Option<RestorePoint>> {
        let world = self.world.get();
        let manifests: Vec<_> = place.backups().map(|(_, manifest)| manifest).collect();
        let revision = manifests.iter().map(|it| it.contents.revision).min()?;
        let time_ms = manifests.iter().map(|it| it.time_ms()).min()?;
        Some(match source {
            RestoreSource::UntilLatest => Some(RestorePoint::Latest),
            RestoreSource::UntilRevision => {
                let latest = world.ask_oracles(|oracles| oracles.revision_applied());
                Some(RestorePoint::Revision(rng.between(revision, latest + 1)))
            }
            RestoreSource::UntilTime => {
                let now_ms = Clock::system().wall_ms().max(time_ms);
                Some(RestorePoint::Time(match rng.below(4) {
                    0 => rng.pick(&manifests).time_ms(),
                    1 => now_ms,
                    _ => rng.between(time_ms, now_ms),
                }))
            }
            _ => None,
        })
    }
}

/// Checks that the list of backups has all complete ones, and none of which no file is left.
async fn check_list(place: &PlaceContents) -> OracleResult {
    let listed = PlaceCopy::open(place.clone()).0.list().await;
    let listed = listed.map_err(violation)?;
    for (name, files) in &place.folders {
        let is_listed = listed.iter().any(|backup| backup.name == *name);
        let is_gone = files.keys().all(|file| file.ends_with(".txt"));
        if (is_listed && is_gone) || (!is_listed && place.manifest(name).is_some()) {
            return Err(violation(format!(
                "the list of backups is wrong about {name}"
            )));
        }
    }
    Ok(())
}

/// Returns the backup that a restore takes by default. If it asks, the operator names the best one of the right cluster.
async fn default_backup(
    place: &PlaceContents,
    until: Option<RestorePoint>,
) -> Result<Option<(String, BackupManifest)>, Violation> {
    let store = PlaceCopy::open(place.clone()).0;
    let catalog = BackupCatalog::read(&store).await.map_err(violation)?;
    let is_other = |name: &String| {
        let file = place.get((name, MANIFEST));
        let manifest = file.filter(|file| !place.is_own(file));
        let manifest = manifest.and_then(|file| file.manifest.as_deref());
        manifest.is_some_and(|it| it.survivor().is_none() && !it.contents.data_dir_ids.is_empty())
    };
    let is_early = |manifest: &BackupManifest| until.is_none_or(|until| until.includes(manifest));
    // A backup from the first moment of a cluster has no ids, and counts only if there is no later one.
    let has_own =
        (place.backups()).any(|(_, it)| !it.contents.data_dir_ids.is_empty() && is_early(it));
    let chosen = match catalog.choose(&store, until).await {
        Err(_) if !has_own => return Ok(None),
        chosen => chosen.map_err(violation)?,
    };
    let choices = match chosen {
        DefaultBackup::One(backup) => match place.folders.keys().find(|name| is_other(name)) {
            Some(other) if has_own => {
                let name = &backup.name;
                let what =
                    format!("a restore takes {name} unasked, and {other} is of another cluster");
                return Err(violation(what));
            }
            _ => vec![backup],
        },
        DefaultBackup::Several(choices) => choices.into_iter().map(|(_, best)| best).collect(),
    };
    let own = choices.into_iter();
    let own = own.filter(|backup| place.manifest(&backup.name).is_some_and(is_early));
    let best = own.max_by_key(|backup| backup.at());
    Ok(best.map(|backup| (backup.name.clone(), backup.manifest.clone())))
}
