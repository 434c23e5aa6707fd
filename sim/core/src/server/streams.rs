//! Streams between peers. In production each one is a connection; here a frame belongs to the stream of its sender's process,
//! whose introduction accompanies it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use sisyphus::{
    cluster::{AcceptedStream, Directory, PeerRejected, StatedOrigin},
    env::{Clock, Lane, Transport},
    types::NodeId,
};

/// The interval at which a node repeats its introduction to all peers, as production does by keeping its streams open.
const INTRODUCTION_INTERVAL: Duration = Duration::from_millis(200);

/// The number of the process that has opened a stream, and the data directory and the origin that it has stated. A late frame
/// that arrives while a process starts has that one's number, but the data directory of the process before.
type StreamOpener = (u64, u64, Option<StatedOrigin>);

/// The incoming streams of one process.
pub(crate) struct AcceptedStreams {
    node: NodeId,
    directory: Directory,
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

    /// Checks the sender of a frame, which is process number `process` of `from`.
    pub fn accept(
        &self,
        from: NodeId,
        process: u64,
        sender: &Directory,
    ) -> Result<(), PeerRejected> {
        let mut streams = self.streams.lock();
        let origin = sender.origin().borrow().stated();
        let opener = (process, sender.watch().borrow().data_dir_id, origin);
        if let Some((earlier, stream)) = streams.get(&from)
            && *earlier == opener
            && stream.check().is_ok()
        {
            return Ok(());
        }
        // The sender opens another stream, with its present knowledge.
        streams.remove(&from);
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
) -> Result<AcceptedStream, PeerRejected> {
    let stream = receiver.accept(sender.hello(to))?;
    let origin = sender.origin().borrow().stated();
    let admitted = receiver.admit(stream.from(), sender.claim_about(to), origin);
    admitted.map_err(|reason| PeerRejected {
        reason,
        is_permanent: false,
    })?;
    Ok(stream)
}
