//! Links, the frames on their way, and the task that delivers them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use sisyphus::{
    env::{Inbound, Lane, Transport},
    node::Event,
    rng::Rng,
    types::NodeId,
};
use tokio::{sync::Notify, time::Instant};

use super::held::{HeldFrame, HeldFrames, HoldCounter};
use crate::{
    draw::{Seed, Stream, draw, happens},
    plan::{Hold, LinkModel},
};

/// The treatment of frames.
const FRAME: Stream = Stream::new("frame");

/// The frames that are held back.
const HELD: Stream = Stream::new("held frame");

/// The resolution of arrival times. It is that of madsim's timers, so that one wake-up serves many frames.
const GRAIN_US: u64 = 1_000;

/// The network between the nodes. Clones refer to the same network.
#[derive(Clone)]
pub struct SimNet {
    inner: Arc<NetworkInner>,
}

struct NetworkInner {
    seed: Seed,
    started: Instant,
    state: Mutex<NetworkState>,
    /// Notified when a frame is due earlier than the pump expects.
    earlier: Notify,
}

struct NetworkState {
    base: LinkModel,
    links: BTreeMap<(NodeId, NodeId), LinkState>,
    /// The running processes: their numbers and their receivers.
    up: BTreeMap<NodeId, (u64, Option<Arc<dyn Inbound>>)>,
    incarnations: u64,
    /// The frames on their way, by arrival time and order of sending.
    in_flight: BTreeMap<(u64, u64), SentFrame>,
    serial: u64,
    held: HeldFrames,
}

#[derive(Clone, Debug, Default)]
struct LinkState {
    frames: u64,
    /// The number of partitions that cut it.
    cuts: u32,
    /// Models that faults have set, with the number of the fault; the latest applies.
    models: Vec<(u64, LinkModel)>,
}

/// A frame on a link.
pub(super) struct SentFrame {
    pub from: NodeId,
    pub to: NodeId,
    bytes: Bytes,
}

impl SimNet {
    /// A network whose links follow the model `base`.
    #[expect(
        clippy::disallowed_methods,
        reason = "the world's clock is virtual here"
    )]
    pub fn new(seed: impl Into<Seed>, base: LinkModel) -> Self {
        let state = NetworkState {
            base,
            links: BTreeMap::new(),
            up: BTreeMap::new(),
            incarnations: 0,
            in_flight: BTreeMap::new(),
            serial: 0,
            held: HeldFrames::default(),
        };
        SimNet {
            inner: Arc::new(NetworkInner {
                seed: seed.into(),
                started: Instant::now(),
                state: Mutex::new(state),
                earlier: Notify::new(),
            }),
        }
    }

    /// Returns the transport of a new process of `node`. Frames of its earlier processes are lost from now on.
    pub fn boot(&self, node: NodeId) -> Arc<dyn Transport> {
        let mut state = self.inner.state.lock();
        state.incarnations += 1;
        let incarnation = state.incarnations;
        state.up.insert(node, (incarnation, None));
        drop(state);
        Arc::new(Port {
            net: self.inner.clone(),
            node,
            incarnation,
        })
    }

    /// Sets the receiver of the running process of `node`.
    pub fn attach(&self, node: NodeId, inbound: Arc<dyn Inbound>) {
        if let Some((_, place)) = self.inner.state.lock().up.get_mut(&node) {
            *place = Some(inbound);
        }
        self.inner
            .release(|held| held.count(HoldCounter::Starts(node)));
    }

    /// Releases the frames that wait for this event of a replica.
    pub fn observe(&self, node: NodeId, event: &Event<'_>) {
        self.inner.release(|held| held.event(node, event));
    }

    /// Releases all frames that wait for an event.
    pub fn release_held(&self) {
        self.inner.release(HeldFrames::release_all);
    }

    /// Ends the process of `node`. Returns its receiver, which the caller drops where that is safe.
    pub fn stop(&self, node: NodeId) -> Option<Arc<dyn Inbound>> {
        self.inner.state.lock().up.remove(&node)?.1
    }

    /// Cuts a directed link. Cuts are counted.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        self.inner.state.lock().link(from, to).cuts += 1;
    }

    /// Undoes one cut.
    pub fn mend(&self, from: NodeId, to: NodeId) {
        let mut state = self.inner.state.lock();
        let link = state.link(from, to);
        link.cuts = link.cuts.saturating_sub(1);
    }

    /// Returns whether the link between two nodes is cut in at least one direction.
    pub fn is_cut(&self, a: NodeId, b: NodeId) -> bool {
        let mut state = self.inner.state.lock();
        [(a, b), (b, a)]
            .iter()
            .any(|(from, to)| state.link(*from, *to).cuts > 0)
    }

    /// Draws the delay that a degraded link adds to a message of a client; `None` if it loses it.
    pub fn client_delay(&self, from: NodeId, to: NodeId, rng: &mut Rng) -> Option<Duration> {
        let mut state = self.inner.state.lock();
        let link = state.link(from, to);
        let delay_us = match link.models.last() {
            Some((_, model)) if happens(rng, model.loss_ppm) => return None,
            Some((_, model)) => draw_delay_us(model, rng),
            None => 0,
        };
        Some(Duration::from_micros(delay_us))
    }

    /// Sets the model of a link on behalf of the fault `owner`, until [`SimNet::restore`].
    pub fn degrade(&self, from: NodeId, to: NodeId, owner: u64, model: LinkModel) {
        let mut state = self.inner.state.lock();
        state.link(from, to).models.push((owner, model));
    }

    /// Removes the models that `owner` set on a link.
    pub fn restore(&self, from: NodeId, to: NodeId, owner: u64) {
        let mut state = self.inner.state.lock();
        state.link(from, to).models.retain(|(who, _)| *who != owner);
    }

    /// Delivers frames when they are due. Runs forever, on a machine that never fails.
    pub async fn pump(self) {
        loop {
            let now = self.inner.now_us();
            while let Some((frame, inbound)) = self.inner.take_due(now) {
                inbound.deliver(frame.from, frame.bytes);
            }
            match self.inner.next_due() {
                None => self.inner.earlier.notified().await,
                Some(due) => {
                    let due = self.inner.started + Duration::from_micros(due);
                    tokio::select! {
                        biased;
                        () = self.inner.earlier.notified() => {}
                        () = tokio::time::sleep_until(due) => {}
                    }
                }
            }
        }
    }
}

/// The transport of one process.
struct Port {
    net: Arc<NetworkInner>,
    node: NodeId,
    incarnation: u64,
}

impl Transport for Port {
    /// The lane is ignored: every frame is treated by itself, so no lane delays another.
    fn send(&self, to: NodeId, _lane: Lane, frame: Bytes) {
        self.net.send(self.node, self.incarnation, to, frame);
    }
}

impl NetworkInner {
    #[expect(
        clippy::disallowed_methods,
        reason = "the world's clock is virtual here"
    )]
    fn now_us(&self) -> u64 {
        Instant::now().duration_since(self.started).as_micros() as u64
    }

    /// Accepts a frame from a process, and draws its treatment.
    fn send(&self, from: NodeId, incarnation: u64, to: NodeId, bytes: Bytes) {
        let now = self.now_us();
        let mut state = self.state.lock();
        if !state.is_alive(from, incarnation) {
            return;
        }
        let first = state.in_flight.keys().next().map(|(due, _)| *due);
        let mut earliest: Option<u64> = None;
        let arrivals = state.arrivals(self.seed.get(), (from, to), bytes.len(), now);
        if arrivals.len() > 0
            && let Some((hold, delay_us)) = state.draw_hold(self.seed.get(), from, to)
        {
            let bytes = bytes.clone();
            state
                .held
                .hold(SentFrame { from, to, bytes }, hold, delay_us);
            if !hold.only_copies {
                return;
            }
        }
        for (due, noise) in arrivals {
            earliest = Some(earliest.map_or(due, |earliest| earliest.min(due)));
            state.serial += 1;
            let place = (due, state.serial);
            let bytes = match noise {
                None => bytes.clone(),
                Some(mut rng) => flip(&bytes, &mut rng),
            };
            state.in_flight.insert(place, SentFrame { from, to, bytes });
        }
        drop(state);
        if earliest.is_some_and(|due| first.is_none_or(|first| due < first)) {
            self.earlier.notify_one();
        }
    }

    /// Sends the held frames that `select` removes on their way.
    fn release(&self, select: impl FnOnce(&mut HeldFrames) -> Vec<HeldFrame>) {
        let mut state = self.state.lock();
        let released = select(&mut state.held);
        if released.is_empty() {
            return;
        }
        let now = self.now_us();
        for held in released {
            state.serial += 1;
            let place = (
                (now + held.delay_us).next_multiple_of(GRAIN_US),
                state.serial,
            );
            state.in_flight.insert(place, held.frame);
        }
        drop(state);
        self.earlier.notify_one();
    }

    /// Removes the next frame that is due and whose receiver runs. Frames without one are dropped.
    fn take_due(&self, now: u64) -> Option<(SentFrame, Arc<dyn Inbound>)> {
        let mut state = self.state.lock();
        loop {
            let entry = state.in_flight.first_entry()?;
            if entry.key().0 > now {
                return None;
            }
            let frame = entry.remove();
            if let Some((_, Some(inbound))) = state.up.get(&frame.to) {
                return Some((frame, inbound.clone()));
            }
        }
    }

    fn next_due(&self) -> Option<u64> {
        let state = self.state.lock();
        state.in_flight.keys().next().map(|(due, _)| *due)
    }
}

impl NetworkState {
    fn is_alive(&self, node: NodeId, incarnation: u64) -> bool {
        (self.up.get(&node)).is_some_and(|(current, _)| *current == incarnation)
    }

    fn link(&mut self, from: NodeId, to: NodeId) -> &mut LinkState {
        self.links.entry((from, to)).or_default()
    }

    /// Draws whether the latest frame of a link is held back, and its delay after the release in microseconds.
    fn draw_hold(&mut self, seed: u64, from: NodeId, to: NodeId) -> Option<(Hold, u64)> {
        let link = self.link(from, to);
        let hold = link.models.last()?.1.hold?;
        let mut rng = draw(seed, HELD.of(from).of(to), link.frames);
        let is_held = happens(&mut rng, hold.held_ppm);
        is_held.then(|| (hold, rng.between(0, hold.spread_us_max)))
    }

    /// Draws the arrivals of the next frame of a link: none, one or two, each with the randomness of its
    /// corruption, if any.
    fn arrivals(
        &mut self,
        seed: u64,
        (from, to): (NodeId, NodeId),
        bytes: usize,
        now: u64,
    ) -> impl ExactSizeIterator<Item = (u64, Option<Rng>)> + use<> {
        let base = self.base;
        let link = self.link(from, to);
        link.frames += 1;
        let mut rng = draw(seed, FRAME.of(from).of(to), link.frames);
        let model = link.models.last().map_or(base, |(_, model)| *model);
        // Each frame has its own randomness, so a cut does not shift the draws of later frames.
        let lost = happens(&mut rng, model.loss_ppm);
        let copies = 1 + usize::from(happens(&mut rng, model.duplicate_ppm));
        let mut arrivals = [0; 2];
        for (copy, due) in arrivals[..copies].iter_mut().enumerate() {
            let mut delay = draw_delay_us(&model, &mut rng);
            if copy > 0 && model.late_us_max > 0 {
                delay += rng.between(0, model.late_us_max);
            }
            *due = (now + delay).next_multiple_of(GRAIN_US);
        }
        let is_too_large = model.frame_bytes_max.is_some_and(|most| bytes > most);
        let arrive = match lost || is_too_large || link.cuts > 0 {
            true => 0,
            false => copies,
        };
        arrivals.into_iter().take(arrive).map(move |due| {
            let noise = happens(&mut rng, model.corrupt_ppm).then(|| rng.fork("noise"));
            (due, noise)
        })
    }
}

/// Draws the travel time on a link, in microseconds.
fn draw_delay_us(model: &LinkModel, rng: &mut Rng) -> u64 {
    let delay_us = rng.between(model.delay_us_min, model.delay_us_max);
    match happens(rng, model.detour_ppm) {
        true => delay_us + rng.between(0, model.detour_us_max),
        false => delay_us,
    }
}

/// Returns `bytes` with some flipped bits, usually few.
fn flip(bytes: &Bytes, rng: &mut Rng) -> Bytes {
    let mut bytes = bytes.to_vec();
    let bits = 8 * bytes.len() as u64;
    for _ in 0..*rng.pick(&[1, 1, 2, 20]) {
        let bit = rng.below(bits.max(1)) as usize;
        if let Some(byte) = bytes.get_mut(bit / 8) {
            *byte ^= 1 << (bit % 8);
        }
    }
    bytes.into()
}
