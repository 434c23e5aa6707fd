//! The simulated object store. Requests take time, and fail before or after their effect.

use std::{
    future::pending,
    sync::{Arc, Weak},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::json;
use sisyphus::{
    backup::{BackupFile, BackupMedium, BackupStore, MediumError, StoreError, store_on},
    rng::Rng,
    types::NodeId,
};

use super::{Backups, PLACE};
use crate::{
    draw::{Stream, draw, fingerprint, happens},
    oracle::{
        backups::{BackupEvent, OPERATOR},
        place::{LOG_MARK, PlaceContents, StoredFile, is_part},
    },
    plan::{NodeEvent, StoreFaults},
    trace::EventSource,
    world::World,
};

/// The delays and failures of requests.
const REQUEST: Stream = Stream::new("object store");

/// The object store as one process reaches it.
#[derive(Debug)]
struct ObjectStoreClient {
    world: Weak<World>,
    /// A node, or the operator.
    author: NodeId,
}

/// A copy of the place that never fails, and that no oracle watches. No cluster may delete what is written there.
#[derive(Debug)]
pub(super) struct PlaceCopy(pub Mutex<PlaceContents>);

/// A request that has reached the object store.
struct ArrivedRequest {
    world: Arc<World>,
    faults: StoreFaults,
    rng: Rng,
}

impl Backups {
    /// Returns the place of backups for a node, or for the operator.
    pub(super) fn object_store(&self, author: NodeId) -> BackupStore {
        let world = self.world.0.clone();
        store_on(Arc::new(ObjectStoreClient { world, author }), PLACE)
    }
}

impl PlaceCopy {
    /// Returns these contents as a place of backups, and the means to see its changes.
    pub fn open(contents: PlaceContents) -> (BackupStore, Arc<PlaceCopy>) {
        let copy = Arc::new(PlaceCopy(Mutex::new(contents)));
        (store_on(copy.clone(), PLACE), copy)
    }
}

fn failure(what: &str) -> MediumError {
    let (store, source) = ("simulated", what.into());
    StoreError::Generic { store, source }.into()
}

fn read(place: &PlaceContents, file: BackupFile<'_>) -> Result<Bytes, MediumError> {
    let file = place.get(file).ok_or(StoreError::NotFound {})?;
    Ok(file.bytes.clone())
}

fn file_names(place: &PlaceContents, folder: &str) -> Vec<String> {
    place.files(folder).map(|(name, _)| name.clone()).collect()
}

impl ArrivedRequest {
    /// Returns the response, unless it gets lost.
    fn respond<T>(mut self, response: T) -> Result<T, MediumError> {
        match happens(&mut self.rng, self.faults.unanswered_ppm) {
            true => Err(failure("the response was lost")),
            false => Ok(response),
        }
    }

    fn look<T>(&self, at: impl FnOnce(&PlaceContents) -> T) -> T {
        at(&self.world.backups.state.lock().place)
    }
}

impl ObjectStoreClient {
    /// Sends a request. Errors: it is refused.
    async fn send(&self) -> Result<ArrivedRequest, MediumError> {
        let world = self.world.upgrade().expect("tasks end before their world");
        let (number, faults) = {
            let mut backups = world.backups.state.lock();
            backups.requests += 1;
            let faults = backups.faults.values().next_back().copied();
            (backups.requests, faults.unwrap_or_default())
        };
        let mut rng = draw(world.seed.get(), REQUEST, number);
        let usual_ms = world.plan.backups.map_or(0, |plan| plan.request_ms_max);
        match rng.between(0, usual_ms + faults.delay_ms_max) {
            0 => tokio::task::yield_now().await,
            ms => tokio::time::sleep(Duration::from_millis(ms)).await,
        }
        let mut request = ArrivedRequest { world, faults, rng };
        match happens(&mut request.rng, faults.refused_ppm) {
            true => Err(failure("the store is unavailable")),
            false => Ok(request),
        }
    }

    /// Writes a file, or deletes it. Never returns if a fault ends the process at this event.
    async fn change(&self, world: &World, file: BackupFile<'_>, bytes: Option<Bytes>) {
        let cluster = world.backups.state.lock().place.cluster;
        let new = bytes.map(|bytes| StoredFile::new(file.1, bytes, Some(cluster)));
        let (event, trigger, verb) = match &new {
            Some(new) => (
                BackupEvent::Writes(file, new),
                NodeEvent::ObjectWritten,
                "written",
            ),
            None => (
                BackupEvent::Deletes(file),
                NodeEvent::ObjectDeleted,
                "deleted",
            ),
        };
        let source = match self.author {
            OPERATOR => EventSource::World,
            node => EventSource::Node(node),
        };
        let detail = || json!({ "text": format!("{PLACE}/{}/{} is {verb}", file.0, file.1) });
        let numbers = [fingerprint(file.1.as_bytes()), u64::from(new.is_some())];
        world.note(source, "object-changed", &numbers, detail);
        world.backups.show_oracles(self.author, event);
        match new {
            Some(new) => {
                let mark = (file.1 == LOG_MARK).then(|| new.mark()).flatten();
                if let Some(time_ms) = mark.and_then(|mark| mark["time_ms"].as_u64()) {
                    world.backups.archived_until(self.author, time_ms);
                }
                world.backups.add_neighbours(file, &new);
                world.backups.state.lock().place.insert(file, new);
            }
            None => world.backups.state.lock().place.remove(file),
        }
        if self.author != OPERATOR && !world.backups.trigger(self.author, trigger) {
            pending::<()>().await;
        }
    }
}

impl Backups {
    /// Counts an event of a running node, and injects the faults that wait for it. Returns false if they end its process.
    fn trigger(&self, node: NodeId, event: NodeEvent) -> bool {
        let world = self.world.get();
        let incarnation = world.incarnation(node);
        world.count_event(node, event);
        world.is_alive(node, incarnation)
    }
}

#[async_trait]
impl BackupMedium for ObjectStoreClient {
    async fn folders(&self) -> Result<Vec<String>, MediumError> {
        let request = self.send().await?;
        let names = request.look(|place| place.folders.keys().cloned().collect());
        request.respond(names)
    }

    async fn files(&self, folder: &str) -> Result<Vec<String>, MediumError> {
        let request = self.send().await?;
        let names = request.look(|place| file_names(place, folder));
        request.respond(names)
    }

    async fn get(&self, file: BackupFile<'_>, _: u64) -> Result<Bytes, MediumError> {
        let request = self.send().await?;
        let bytes = request.look(|place| read(place, file))?;
        request.respond(bytes)
    }

    async fn put(&self, file: BackupFile<'_>, mut bytes: Bytes) -> Result<(), MediumError> {
        let mut request = self.send().await?;
        if is_part(file.1) && happens(&mut request.rng, request.faults.truncated_ppm) {
            bytes.truncate(bytes.len() / 2);
        }
        self.change(&request.world, file, Some(bytes)).await;
        request.respond(())
    }

    async fn copy(&self, from: BackupFile<'_>, to: BackupFile<'_>) -> Result<(), MediumError> {
        let request = self.send().await?;
        let bytes = request.look(|place| read(place, from))?;
        if is_part(to.1) {
            request.world.saw("a backup took over an unchanged part");
        }
        self.change(&request.world, to, Some(bytes)).await;
        request.respond(())
    }

    async fn delete(&self, file: BackupFile<'_>) -> Result<(), MediumError> {
        let request = self.send().await?;
        request.look(|place| read(place, file))?;
        self.change(&request.world, file, None).await;
        request.respond(())
    }
}

#[async_trait]
impl BackupMedium for PlaceCopy {
    async fn folders(&self) -> Result<Vec<String>, MediumError> {
        Ok(self.0.lock().folders.keys().cloned().collect())
    }

    async fn files(&self, folder: &str) -> Result<Vec<String>, MediumError> {
        Ok(file_names(&self.0.lock(), folder))
    }

    async fn get(&self, file: BackupFile<'_>, _: u64) -> Result<Bytes, MediumError> {
        read(&self.0.lock(), file)
    }

    async fn put(&self, file: BackupFile<'_>, bytes: Bytes) -> Result<(), MediumError> {
        (self.0.lock()).insert(file, StoredFile::new(file.1, bytes, None));
        Ok(())
    }

    async fn copy(&self, from: BackupFile<'_>, to: BackupFile<'_>) -> Result<(), MediumError> {
        let bytes = read(&self.0.lock(), from)?;
        self.put(to, bytes).await
    }

    async fn delete(&self, file: BackupFile<'_>) -> Result<(), MediumError> {
        self.0.lock().remove(file);
        Ok(())
    }
}
