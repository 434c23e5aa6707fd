//! The sending side: the transport, a task that follows the member list, and a task per peer and lane that
//! keeps a stream open.

use std::{collections::BTreeMap, convert::Infallible, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use super::{
    ACCEPTED_AFTER, BACKOFF_MAX, BACKOFF_MIN, CONNECT_TIMEOUT, FAREWELL, PeerSecurity,
    call::PeerConnection,
    hello,
    queue::{FrameQueue, queue},
    queue_limits, rejection,
    secret::REMEDY,
    traffic::{PeerTraffic, TrafficCounters},
    url_rotation::UrlRotation,
};
use crate::{
    cluster::{ClusterView, Directory, PeerRejection, SIGN_OF_LIFE_INTERVAL, StatedOrigin},
    env::{
        Clock, GroupKind, Lane, Transport, movable,
        task::{Tasks, select, timeout, watch},
    },
    tls::{self, Security},
    types::{Endpoint, NodeId, Scheme},
};

/// Maximum number of characters of an error from another machine that are logged.
const REASON_CHARS_MAX: usize = 400;

/// The longest outage of a peer that is no cause for a warning: its start or restart.
const OUTAGE_EXPECTED_MAX: Duration = Duration::from_secs(60);

/// The transport to all peers. Closes its streams when dropped.
#[derive(Debug)]
pub struct PeerTransport {
    queues: LaneQueues,
    traffic: PeerTraffic,
    _tasks: Tasks,
}

/// The state that the streams to all peers share.
#[derive(Clone)]
struct PeerDialer {
    directory: Directory,
    clock: Clock,
    security: PeerSecurity,
    traffic: PeerTraffic,
}

/// The queue of a lane; `None` while it is disconnected.
type LaneQueue = Arc<Mutex<Option<FrameQueue>>>;

/// The queues of all lanes, each with the counters of its peer. Changes with the member list.
type LaneQueues = Arc<RwLock<BTreeMap<(NodeId, Lane), (LaneQueue, Arc<TrafficCounters>)>>>;

/// The task of a lane to a peer.
struct LaneTask {
    to: NodeId,
    lane: Lane,
    queue: LaneQueue,
    dialer: PeerDialer,
}

impl PeerTransport {
    /// Connects to all other members, encrypted if there are certificates, and follows changes of the member list.
    pub fn start(directory: &Directory, clock: &Clock, security: PeerSecurity) -> Self {
        let queues = LaneQueues::default();
        let traffic = PeerTraffic::default();
        let mut tasks = Tasks::default();
        let dialer = PeerDialer {
            directory: directory.clone(),
            clock: clock.clone(),
            security,
            traffic: traffic.clone(),
        };
        tasks.spawn(follow_members(dialer, queues.clone()));
        PeerTransport {
            queues,
            traffic,
            _tasks: tasks,
        }
    }

    /// The traffic with all peers.
    pub fn traffic(&self) -> PeerTraffic {
        self.traffic.clone()
    }
}

impl Transport for PeerTransport {
    fn send(&self, to: NodeId, lane: Lane, frame: Bytes) {
        if let Some((queue, traffic)) = self.queues.read().get(&(to, lane)) {
            let bytes = frame.len();
            // A full queue drops the frame, as the transport's contract allows.
            let queue = queue.lock();
            traffic.sent(bytes, queue.as_ref().is_some_and(|queue| queue.push(frame)));
        }
    }
}

/// A time without a stream to a peer.
struct Outage {
    began_us: u64,
    /// The last reason that was logged for each URL, and whether as a warning.
    logged: BTreeMap<Endpoint, (String, bool)>,
}

impl Outage {
    fn since(began_us: u64) -> Outage {
        Outage {
            began_us,
            logged: BTreeMap::new(),
        }
    }
}

/// The streams to a peer, closed when dropped.
struct PeerStreams {
    _tasks: Tasks,
    /// The time at which the directory no longer contained the peer.
    removed_us: Option<u64>,
}

/// Maintains the streams to all peers in the directory. Never returns while the directory exists.
async fn follow_members(dialer: PeerDialer, queues: LaneQueues) {
    let mut changes = dialer.directory.watch();
    let mut streams = BTreeMap::<NodeId, PeerStreams>::new();
    loop {
        let wanted = changes.borrow_and_update().peers();
        if let Some(context) = &dialer.security.tls {
            let own = changes.borrow().peer_url.clone();
            let urls = wanted.values().flatten().chain(&own);
            tls::set_member_hosts(context, urls.map(|url| url.host().to_owned()).collect());
        }
        let now_us = dialer.clock.now_us();
        streams.retain(|id, streams| {
            if wanted.contains_key(id) {
                streams.removed_us = None;
                return true;
            }
            let ends_us = *streams.removed_us.get_or_insert(now_us) + FAREWELL.as_micros() as u64;
            if now_us >= ends_us {
                dialer.traffic.forget(*id);
            }
            now_us < ends_us
        });
        queues.write().retain(|(id, _), _| streams.contains_key(id));
        for to in wanted.into_keys() {
            let connect = || connect(to, &dialer, &queues);
            streams.entry(to).or_insert_with(connect);
        }
        let has_removed = streams.values().any(|peer| peer.removed_us.is_some());
        select! {
            biased;
            changed = changes.changed() => if changed.is_err() {
                return;
            },
            () = dialer.clock.sleep(FAREWELL), if has_removed => {}
        }
    }
}

/// Starts the tasks of all lanes to a peer.
fn connect(to: NodeId, dialer: &PeerDialer, queues: &LaneQueues) -> PeerStreams {
    let mut tasks = Tasks::default();
    for lane in Lane::ALL {
        let queue = LaneQueue::default();
        let output = (queue.clone(), dialer.traffic.of(to));
        queues.write().insert((to, lane), output);
        let task = LaneTask {
            to,
            lane,
            queue,
            dialer: dialer.clone(),
        };
        tasks.spawn(movable(GroupKind::Connection, task.run()));
    }
    PeerStreams {
        _tasks: tasks,
        removed_us: None,
    }
}

impl LaneTask {
    /// Keeps the stream open: connects to one URL of the peer after the other, sends until the stream ends, and
    /// reconnects. A URL that the peer announces is used at once, and a new one of this node is announced at once.
    async fn run(self) {
        let mut changes = self.dialer.directory.watch();
        let mut origins = self.dialer.directory.origin();
        let mut urls = UrlRotation::default();
        let mut backoff = BACKOFF_MIN;
        let mut outage = Outage::since(self.dialer.clock.now_us());
        loop {
            urls.update(changes.borrow().urls(self.to));
            let began_us = self.dialer.clock.now_us();
            let origin = origins.borrow().stated();
            let mut own = changes.clone();
            let announced = own.borrow().peer_url.clone();
            let ended = select! {
                biased;
                () = self.is_outdated(&mut changes, &urls) => None,
                _ = origins.wait_for(|now| now.stated() != origin) => None,
                _ = own.wait_for(|now| now.peer_url != announced) => None,
                ended = self.connect_and_send(urls.current(), origin) => Some(ended),
            };
            *self.queue.lock() = None;
            let lasted = Duration::from_micros(self.dialer.clock.now_us() - began_us);
            let pause = match ended {
                // Either node has moved, or the peer has to check another origin.
                None => BACKOFF_MIN,
                Some(reason) => {
                    let was_connected = lasted > BACKOFF_MAX + CONNECT_TIMEOUT;
                    if was_connected {
                        backoff = BACKOFF_MIN;
                        outage = Outage::since(self.dialer.clock.now_us());
                    }
                    self.log(&urls, reason, &mut outage);
                    // A peer that restarts usually returns to the same URL.
                    if !was_connected && !urls.advance() {
                        continue;
                    }
                    let pause = backoff;
                    backoff = (backoff * 2).min(BACKOFF_MAX);
                    pause
                }
            };
            select! {
                biased;
                () = self.is_outdated(&mut changes, &urls) => {}
                () = self.dialer.clock.sleep(pause) => {}
            }
        }
    }

    /// Waits until the URL in use has to be replaced.
    async fn is_outdated(&self, changes: &mut watch::Receiver<ClusterView>, urls: &UrlRotation) {
        let is_outdated = |view: &ClusterView| urls.is_outdated(&view.urls(self.to));
        // An error means that the node is stopping, which ends this task.
        let _ = changes.wait_for(is_outdated).await;
    }

    /// Logs the end of a stream, once per URL and reason, and for one lane only, because all lanes fail together. A lasting
    /// outage is logged again, as a warning.
    fn log(&self, urls: &UrlRotation, reason: String, outage: &mut Outage) {
        let Some(url) = urls.current().filter(|_| self.lane == Lane::Urgent) else {
            return;
        };
        let lasted = Duration::from_micros(self.dialer.clock.now_us() - outage.began_us);
        let entry = (reason, lasted >= OUTAGE_EXPECTED_MAX);
        if outage.logged.get(url) != Some(&entry)
            && let Some(suppressed) = self.dialer.directory.warnings().permit()
        {
            let (peer, (reason, is_lasting)) = (self.to.0, &entry);
            match is_lasting {
                true => {
                    tracing::warn!(peer, endpoint = %url, "not connected: {reason}{suppressed}")
                }
                false => {
                    tracing::info!(peer, endpoint = %url, "not connected: {reason}{suppressed}")
                }
            }
            outage.logged.insert(url.clone(), entry);
        }
    }

    /// Connects and sends until the stream ends. Returns the reason of its end.
    async fn connect_and_send(
        &self,
        url: Option<&Endpoint>,
        origin: Option<StatedOrigin>,
    ) -> String {
        let Some(url) = url else {
            return "its address is unknown".to_owned();
        };
        let (connection, security) = match timeout(CONNECT_TIMEOUT, self.connect(url)).await {
            Ok(Ok(connected)) => connected,
            Ok(Err(reason)) => return reason,
            Err(_) => return format!("no answer within {CONNECT_TIMEOUT:?}"),
        };
        let directory = &self.dialer.directory;
        let hello = directory.hello(self.to);
        let signed = hello::encode(&hello, self.dialer.security.signer());
        let (queue, batches) = queue(signed, queue_limits(self.lane));
        *self.queue.lock() = Some(queue);
        tracing::debug!(peer = self.to.0, lane = ?self.lane, endpoint = %url, "connected");
        let claim = directory.claim_about(self.to);
        let request = hello::request(batches, origin, claim, directory.stated_ids(self.to));
        let mut stream = pin!(async {
            select! {
                biased;
                ended = connection.deliver(request) => ended,
                never = self.send_signs_of_life(), if self.lane == Lane::Urgent => match never {},
            }
        });
        let ended = match timeout(ACCEPTED_AFTER, stream.as_mut()).await {
            Ok(ended) => ended,
            Err(_) => {
                directory.accepted_by(self.to);
                stream.await
            }
        };
        match ended.map(|end| rejection::decode(&hello, &self.dialer.security, end)) {
            Ok(None) => "closed by the peer".to_owned(),
            Ok(Some((rejection, is_signed))) => self.rejected(
                rejection,
                is_signed || self.dialer.security.has_verified(security),
            ),
            Err(reason) => printable(&reason),
        }
    }

    /// Shows the peer that this process runs, since two followers send each other nothing else.
    async fn send_signs_of_life(&self) -> Infallible {
        loop {
            self.dialer.clock.sleep(SIGN_OF_LIFE_INTERVAL).await;
            if let Some(queue) = &*self.queue.lock() {
                queue.show_life();
            }
        }
    }

    /// Processes a permanent rejection. Returns the reason.
    fn rejected(
        &self,
        PeerRejection { kind, reason }: PeerRejection,
        is_authentic: bool,
    ) -> String {
        let reason = printable(&reason);
        if !is_authentic {
            return format!("{REMEDY}; the peer reports: {reason}");
        }
        (self.dialer.directory).record_rejection(self.to, kind.because(reason.clone()));
        reason
    }

    /// Connects with TLS if this node has certificates. A peer that has not published an encrypted URL yet may still
    /// run without them: during a rolling restart that introduces TLS.
    async fn connect(&self, url: &Endpoint) -> Result<(PeerConnection, Security), String> {
        let mut refused = None;
        if let Some(tls) = &self.dialer.security.tls {
            match PeerConnection::open(url, Some(tls)).await {
                Ok(connection) => return Ok((connection, Security::Tls)),
                Err(reason) => refused = Some(reason),
            }
        }
        let is_encrypted =
            url.scheme == Scheme::Https || !self.dialer.directory.is_unencrypted_member(self.to);
        match refused.filter(|_| is_encrypted) {
            Some(reason) => Err(reason),
            None => Ok((PeerConnection::open(url, None).await?, Security::Plain)),
        }
    }
}

/// Returns the beginning of a text from another machine, for the log.
fn printable(text: &str) -> String {
    let text = text.chars().filter(|char| !char.is_control());
    text.take(REASON_CHARS_MAX).collect()
}
