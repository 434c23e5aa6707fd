//! The backstop: the measured memory of the process limits what its clients may hold.
//!
//! | part of the budget | measure |
//! |---|---|
//! | a quarter | the most that clients hold beside large messages |
//! | [`HIGH_PERCENT`] in use | they may hold no more than they do; large reads are slowed, and the cache shrinks |
//! | [`CRITICAL_PERCENT`] in use | connections are closed: those that are above their share, the largest first, and then the newest, apart from probes |
//!
//! A shortage ends: while it lasts, connections that hold more than their share and read none of it are closed too.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use super::{ClientAccount, ClientAdmission, account::MemoryKind};
use crate::{
    Gateway,
    env::{LogLimit, rare},
};

/// The fraction of the budget, as a divisor, that clients may hold beside large messages.
const ALLOWANCE_PART: u64 = 4;

/// The part of the budget from which on the process is near it.
const HIGH_PERCENT: u64 = 75;

/// The part of the budget from which on connections are closed.
const CRITICAL_PERCENT: u64 = 88;

/// The most connections that are not closed because they may be those of probes, which are always among the newest.
const SPARED_MAX: usize = 32;

/// The rate at which the process is assumed to grow at most, in bytes a millisecond. It sets the time until the next measurement.
const GROWTH_BYTES_PER_MS: u64 = 2 << 20;

/// The least and the most time between two measurements, in milliseconds.
const INTERVAL_MS: [u64; 2] = [10, 250];

/// The time in which the memory of closed connections returns, in microseconds.
const RELIEF_US: u64 = 50_000;

/// The time for which the cache stays small after the process was near its budget, in microseconds.
const SMALL_CACHE_US: u64 = 10_000_000;

/// The time after which a client that takes none of its output has stalled, in microseconds.
const STALLED_US: u64 = 3_000_000;

/// The memory of the process that a node runs in.
pub trait ProcessMemory: Send {
    /// Returns the bytes that it uses; `None` if the system does not tell.
    fn measure(&self) -> Option<u64>;

    /// Returns freed memory to the system.
    fn release(&self);

    /// Closes the connections whose large responses have stalled.
    fn close_stalled(&self);
}

/// The state between two measurements. Times are in microseconds.
pub(super) struct Backstop {
    admission: ClientAdmission,
    budget_bytes: u64,
    /// The time from which on connections may be closed again.
    relieved_us: u64,
    /// The time of the next search for stalled clients.
    search_us: u64,
    /// The progress of the connections that had too much output at the last search, by their numbers.
    unread: BTreeMap<u64, u64>,
    warnings: LogLimit,
}

#[doc(hidden)]
impl Gateway {
    /// Keeps the process within a budget, for ever.
    pub async fn guard_memory(self, budget_bytes: u64, process: impl ProcessMemory) {
        self.lease_limit.set_budget(budget_bytes);
        let mut backstop = Backstop::new(self.admission.clone(), budget_bytes);
        let high_bytes = backstop.part(HIGH_PERCENT);
        let (mut pressed_us, mut is_cache_small) = (None, false);
        loop {
            let now_us = self.clock.now_us();
            let mut used_bytes = process.measure().unwrap_or(0);
            if used_bytes > high_bytes {
                process.release();
                used_bytes = process.measure().unwrap_or(0);
            }
            pressed_us = (used_bytes > high_bytes).then_some(now_us).or(pressed_us);
            let was_pressed = pressed_us.is_some_and(|us| now_us < us + SMALL_CACHE_US);
            if std::mem::replace(&mut is_cache_small, was_pressed) != was_pressed {
                self.host.set_cache_small(was_pressed);
            }
            backstop.observe(used_bytes, now_us);
            let budget = self.admission.budget();
            if budget.waiting() > 0 || budget.is_overdrawn() || used_bytes > high_bytes {
                process.close_stalled();
            }
            let interval_ms = high_bytes.saturating_sub(used_bytes) / GROWTH_BYTES_PER_MS;
            let interval_ms = interval_ms.clamp(INTERVAL_MS[0], INTERVAL_MS[1]);
            self.clock.sleep(Duration::from_millis(interval_ms)).await;
        }
    }
}

impl Backstop {
    pub fn new(admission: ClientAdmission, budget_bytes: u64) -> Backstop {
        Backstop {
            warnings: LogLimit::new(admission.0.clock.clone()),
            admission,
            budget_bytes,
            relieved_us: 0,
            search_us: 0,
            unread: BTreeMap::new(),
        }
    }

    /// Acts on a measurement.
    pub fn observe(&mut self, used_bytes: u64, now_us: u64) {
        let room = self.part(HIGH_PERCENT) as i64 - used_bytes as i64;
        let size = (self.budget_bytes / ALLOWANCE_PART) as usize;
        self.admission.0.allowance.adjust(size, room as isize);
        if used_bytes > self.part(CRITICAL_PERCENT) && now_us >= self.relieved_us {
            self.relieved_us = now_us + RELIEF_US;
            self.shed(room.unsigned_abs() as usize);
        }
        if now_us >= self.search_us {
            self.search_us = now_us + STALLED_US;
            self.close_stalled();
        }
        self.admission.roll_load(now_us);
    }

    fn part(&self, percent: u64) -> u64 {
        self.budget_bytes / 100 * percent
    }

    /// Closes connections that hold about so many bytes, as far as clients hold more than what always remains to them.
    fn shed(&self, bytes: usize) {
        let node = &self.admission.0;
        let mut bytes = bytes.min(node.allowance.held().saturating_sub(node.allowance.floor()));
        if bytes == 0 {
            return;
        }
        let mut accounts = node.accounts.all();
        let share = node.allowance.share(accounts.len());
        accounts.sort_by_cached_key(|it| {
            Reverse((it.largest_bytes().saturating_sub(share), it.number))
        });
        let mut spared = 0;
        for account in accounts {
            let may_be_probe = !account.work.is_usual() && account.largest_bytes() <= share;
            if may_be_probe
                && spared < rare::bound("the connections spared for probes", SPARED_MAX, 1)
            {
                spared += 1;
                continue;
            }
            // One that was closed earlier counts again, or calm ones would follow it while its memory returns.
            self.close(&account, "the node is near its memory budget");
            bytes = bytes.saturating_sub(account.all_bytes());
            if bytes == 0 {
                return;
            }
        }
    }

    /// Closes the connections that have had too much output since the last search, and have taken none, if memory is short.
    fn close_stalled(&mut self) {
        let earlier = std::mem::take(&mut self.unread);
        let node = &self.admission.0;
        if !node.allowance.is_short() {
            return;
        }
        let accounts = node.accounts.all();
        let share = node.allowance.share(accounts.len());
        for account in accounts
            .iter()
            .filter(|it| it.held(MemoryKind::Output) > share)
        {
            let Some(progress) = account.progress() else {
                continue;
            };
            if earlier.get(&account.number) == Some(&progress) {
                self.close(account, "its client does not read its responses");
            }
            self.unread.insert(account.number, progress);
        }
    }

    /// Closes a connection, unless that is closing already.
    fn close(&self, account: &ClientAccount, reason: &str) {
        if !account.close() {
            return;
        }
        rare::probe("a connection was closed for its memory");
        self.admission.count_closed();
        if let Some(suppressed) = self.warnings.permit() {
            let (address, kib) = (account.address, account.all_bytes() >> 10);
            tracing::warn!(%address, "closed a connection that held {kib} KiB: {reason}{suppressed}");
        }
    }
}
