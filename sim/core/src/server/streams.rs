//! Streams between peers. In production each one is a connection; here a frame belongs to the stream of its sender's process,
//! whose introduction accompanies it.
//!
//! In most runs with `buggify`, the streams of an ended process stay open, as after a loss of power. Its successor must wait, and
//! not exit.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use sisyphus::{
    cluster::{AcceptedStream, Directory, PeerRejection, RejectionKind, StatedOrigin},
    env::{Clock, Lane, Transport},
    types::{Endpoint, NodeId},
};

/// The interval at which a node repeats its introduction to all peers, as production does by keeping its streams open.
const INTRODUCTION_INTERVAL: Duration = Duration::from_millis(200);

/// The number, the data directory, the origin and the URL that the sender of a stream has stated.
type StreamOpener = (Option<u64>, u64, Option<StatedOrigin>, Option<Endpoint>);

/// The incoming streams of one process.
pub(crate) struct AcceptedStreams {
    node: NodeId,
    pub(super) directory: Directory,
    /// The streams by sender.
    streams: Mutex<BTreeMap<NodeId, (StreamOpener, AcceptedStream)>>,
}

impl AcceptedStreams {
    /// Creates those of `node`, which has this directory.
    pub fn new(node: NodeId, directory: Directory) -> Self {
        AcceptedStreams {
            node,
            directory,
            streams: Mutex::default(),
        }
    }

    /// Checks the sender of a frame. If `lingers` returns true, the stream of its previous process has not been closed, as after a
    /// loss of power.
    pub fn accept(
        &self,
        from: NodeId,
        sender: &Directory,
        lingers: impl Fn() -> bool,
    ) -> Result<(), PeerRejection> {
        let mut streams = self.streams.lock();
        let origin = sender.origin().borrow().stated();
        let hello = sender.hello(self.node);
        let process = sender.stated_ids(self.node).process;
        let opener = (process, hello.data_dir_id, origin, hello.peer);
        if let Some((earlier, stream)) = streams.get(&from)
            && *earlier == opener
            && stream.recheck().is_ok()
            && stream.hear().is_ok()
        {
            return Ok(());
        }
        // The sender opens another stream, with its present knowledge.
        let is_open = |(earlier, _): &(StreamOpener, _)| earlier.0 != opener.0 && lingers();
        if !streams.get(&from).is_some_and(is_open) {
            streams.remove(&from);
        }
        let stream = open_stream(sender, self.node, &self.directory)?;
        streams.insert(from, (opener, stream));
        Ok(())
    }
}

/// Introduces a process to all peers, again and again. An empty frame is an introduction alone.
pub(crate) async fn open_streams(
    directory: Directory,
    transport: Arc<dyn Transport>,
    clock: Clock,
) {
    loop {
        let peers = directory.watch().borrow().peers();
        for peer in peers.into_keys() {
            transport.send(peer, Lane::Urgent, Bytes::new());
        }
        clock.sleep(INTRODUCTION_INTERVAL).await;
    }
}

/// Opens a stream from a process to the one of node `to`, given their directories.
pub(crate) fn open_stream(
    sender: &Directory,
    to: NodeId,
    receiver: &Directory,
) -> Result<AcceptedStream, PeerRejection> {
    let stream = receiver.accept_from(sender.hello(to), sender.stated_ids(to))?;
    let origin = sender.origin().borrow().stated();
    let admitted = receiver.admit(stream.from(), sender.claim_about(to), origin);
    admitted.map_err(|reason| RejectionKind::Temporary.because(reason))?;
    Ok(stream)
}
