//! Clients that hold leases. Each one is served by some node for a while, renews its lease there, and then continues on
//! another one, perhaps after the lease has expired. All of them compete for one lock.

use std::{
    pin::{Pin, pin},
    sync::{
        Weak,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use sisyphus::{
    env::task::{select, sleep, timeout},
    gateway::{Gateway, QueuePlace},
    machine::{Caller, KeyRange, Op, Query, RangeEnd, Txn},
    rng::Rng,
};

use super::World;

/// The number of holders. With three, one can wait for a client that waits itself.
const HOLDERS: usize = 3;

/// The longest time for which a node serves a holder, in milliseconds.
const SERVED_MS_MAX: u64 = 1_500;

/// The longest pause between two keep-alives, in milliseconds. Some are too late.
const RENEWAL_MS_MAX: u64 = 1_200;

/// The deadline of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// The name of the lock.
const LOCK: Bytes = Bytes::from_static(b"!lock");

/// The wait for the lock. It ends once, with the place at the head of the queue, or nothing.
type LockWait = Pin<Box<dyn Future<Output = Option<QueuePlace>> + Send>>;

/// The leases of the holders.
pub(super) struct LeaseHolders {
    /// The lease of each holder: 0 for none, `None` while a node serves the holder.
    held: Mutex<[Option<i64>; HOLDERS]>,
    /// The lease that was granted last.
    latest: AtomicI64,
}

/// A holder that a node serves.
struct ServedHolder {
    world: Weak<World>,
    number: usize,
    lease: i64,
}

impl Default for LeaseHolders {
    fn default() -> Self {
        LeaseHolders {
            held: Mutex::new([Some(0); HOLDERS]),
            latest: AtomicI64::new(0),
        }
    }
}

impl Drop for ServedHolder {
    fn drop(&mut self) {
        if let Some(world) = self.world.upgrade() {
            world.lease_holders.held.lock()[self.number] = Some(self.lease);
        }
    }
}

/// Serves holders on a node, one after another, as long as its process runs.
pub(super) async fn serve(world: Weak<World>, gateway: Gateway, mut rng: Rng) {
    loop {
        let pause = Duration::from_millis(rng.between(1, SERVED_MS_MAX / 2));
        tokio::time::sleep(pause).await;
        let number = rng.below(HOLDERS as u64) as usize;
        let Some(strong) = world.upgrade().filter(|world| !world.is_healed()) else {
            return;
        };
        let Some(lease) = strong.lease_holders.held.lock()[number].take() else {
            continue;
        };
        drop(strong);
        let holder = ServedHolder {
            world: world.clone(),
            number,
            lease,
        };
        let served = Duration::from_millis(rng.between(10, SERVED_MS_MAX));
        let _ = timeout(served, holder.hold(&gateway, &mut rng)).await;
    }
}

impl ServedHolder {
    /// Renews the lease until it is lost, and creates another one then.
    async fn hold(mut self, gateway: &Gateway, rng: &mut Rng) -> Option<()> {
        let mut lock = match self.lease {
            0 => no_lock(),
            lease => await_lock(gateway.clone(), lease, rng),
        };
        loop {
            let began_us = (self.world.upgrade())
                .filter(|world| !world.is_healed())?
                .now_us();
            let context = gateway.context(REQUEST_TIMEOUT);
            let context = context.for_caller(Caller::Cluster);
            if self.lease == 0 {
                if let Ok((lease, ttl_s, _)) = gateway.grant_lease(0, 1, &context).await {
                    self.lease = lease;
                    let world = self.world.upgrade()?;
                    world.lease_holders.latest.store(lease, Ordering::Relaxed);
                    world.lease_renewed(lease, began_us, ttl_s);
                    let _ = gateway.write(self.attached_key(), &context).await;
                    lock = await_lock(gateway.clone(), lease, rng);
                }
            } else {
                match gateway.keep_alive(self.lease, &context).await {
                    Ok(Some(time)) => {
                        let world = self.world.upgrade()?;
                        world.lease_renewed(self.lease, began_us, time.granted_s);
                    }
                    Ok(None) => {
                        self.world.upgrade()?.lease_ended(self.lease);
                        self.lease = 0;
                        lock = no_lock();
                    }
                    Err(_) => {}
                }
            }
            let pause = Duration::from_millis(rng.between(50, RENEWAL_MS_MAX));
            let mut pause = pin!(sleep(pause));
            loop {
                select! {
                    biased;
                    place = &mut lock => {
                        lock = no_lock();
                        if let Some(place) = place {
                            self.world.upgrade()?.lock_held(&place);
                        }
                    }
                    () = &mut pause => break,
                }
            }
        }
    }

    /// Returns a write of a key that is attached to the lease. No client reads it.
    fn attached_key(&self) -> Txn {
        let put = Op::PutLeased {
            key: format!("!lease {}", self.number).into(),
            value: Some(format!("lease {:x}", self.lease).into()),
            lease: Some(self.lease),
            want_previous: false,
        };
        Txn::of(put)
    }
}

/// Waits for the lock, which is then held as long as the lease lives. A holder that moves on cancels the wait.
fn await_lock(gateway: Gateway, lease: i64, rng: &mut Rng) -> LockWait {
    // Every value is written once.
    let value = format!("lock {lease:x} {:x}", rng.next_u64()).into();
    Box::pin(async move {
        let turn = gateway
            .await_turn(&LOCK, lease, value, &Caller::Cluster)
            .await;
        Some(turn.ok()?.0)
    })
}

fn no_lock() -> LockWait {
    Box::pin(std::future::pending())
}

impl World {
    /// Returns the lease that was granted last, to which clients attach keys; 0 for none. In runs with users there is
    /// none, because a user must have permissions for all keys of a lease.
    pub(crate) fn latest_lease(&self) -> i64 {
        match self.plan.users {
            true => 0,
            false => self.lease_holders.latest.load(Ordering::Relaxed),
        }
    }

    /// Reports that a holder was told that it has the lock.
    fn lock_held(&self, place: &QueuePlace) {
        let queue = Query::of(KeyRange {
            start: [&LOCK[..], b"/"].concat().into(),
            end: RangeEnd::Before([&LOCK[..], b"0"].concat().into()),
        });
        let now_us = self.now_us();
        let mut monitor = self.monitor.lock();
        if !self.plan.beyond
            && let Err(violation) = monitor.oracles.lock_held(&queue, place)
        {
            monitor.report(now_us, violation);
        }
    }

    /// Records an acknowledged renewal, whose request began at this time.
    fn lease_renewed(&self, lease: i64, began_us: u64, ttl_s: u64) {
        let mut monitor = self.monitor.lock();
        monitor.oracles.lease_renewed(lease, began_us, ttl_s);
    }

    /// Records that a holder was told that its lease has ended.
    fn lease_ended(&self, lease: i64) {
        let now_us = self.now_us();
        let mut monitor = self.monitor.lock();
        if !self.plan.beyond
            && let Err(violation) = monitor.oracles.lease_ended(lease, now_us)
        {
            monitor.report(now_us, violation);
        }
    }
}
