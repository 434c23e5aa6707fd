//! The list of workloads.

use std::pin::Pin;

use crate::{
    Figure, Result, Size, ceiling, cluster::NODES, kubernetes, leases, lists, redis, store::Store,
    watches, writes,
};

/// A function that loads a new cluster.
pub type LoadFunction = fn(&Store, Size) -> Pin<Box<dyn Future<Output = Result<Vec<Figure>>> + '_>>;

/// A load, and what its figures are compared with.
#[derive(Clone, Copy)]
pub struct Workload {
    /// It has no comma, which separates the arguments of `--only`.
    pub name: &'static str,
    pub load: LoadFunction,
    /// `SISYPHUS_THREADS` and `GOMAXPROCS`; `None` for the defaults.
    pub threads: Option<usize>,
    pub nodes: usize,
    /// Further arguments of etcd.
    pub etcd_flags: &'static [&'static str],
    pub baselines: &'static [Baseline],
}

/// The other side of a ratio.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Baseline {
    /// The same load on etcd.
    Etcd,
    /// The floor of the Kubernetes mix.
    Floor,
    /// The same load on this server with one thread.
    OneThread,
    /// [`INCREMENTS`] on this server.
    Increments,
}

/// Returns a workload that is compared with etcd, from its name, and its function with further arguments.
macro_rules! workload {
    ($name:literal, $function:path $(, $argument:expr)*) => {
        Workload {
            name: $name,
            load: |store, size| Box::pin($function(store, size $(, $argument)*)),
            threads: None,
            nodes: NODES,
            etcd_flags: &[],
            baselines: &[Baseline::Etcd],
        }
    };
}

/// The commands that a rate limiter's script is compared with.
pub const INCREMENTS: Workload = workload!("INCR", redis::increments);

/// All workloads, in the order of the table.
pub const WORKLOADS: &[Workload] = &[
    workload!("kubernetes mix", kubernetes::mix, kubernetes::UPDATES_PER_S)
        .beside(&[Baseline::Etcd, Baseline::Floor]),
    workload!("kubernetes capacity", kubernetes::capacity),
    Workload {
        threads: Some(4),
        etcd_flags: &["--enable-pprof"],
        ..workload!("kubernetes ceiling", ceiling::estimate)
    },
    workload!("1 client puts 100 B", writes::puts, 1, 100, 10_000),
    workload!("64 clients put 100 B", writes::puts, 64, 100, 10_000),
    workload!("64 put on 4 threads", writes::puts, 64, 100, 10_000).on_threads(4),
    workload!("1000 clients put 100 B", writes::puts, 1_000, 100, 10_000),
    workload!("1 client gets 100 B", lists::gets, 1),
    workload!("64 clients get 100 B", lists::gets, 64),
    workload!("64 get on 4 threads", lists::gets, 64).on_threads(4),
    Workload {
        nodes: 1,
        ..workload!("one node on 2 threads", lists::gets, 64).on_threads(2)
    },
    workload!("1000 clients get 100 B", lists::gets, 1_000),
    workload!("64 clients put 4 KiB", writes::puts, 64, 4 << 10, 50_000),
    workload!("16 clients put 60 KiB", writes::puts, 16, 60 << 10, 1_000),
    workload!("16 clients put 1 MiB", writes::puts, 16, 1 << 20, 100),
    workload!("put into a large store", writes::into_large_store),
    workload!("put while compacting", writes::while_compacting),
    workload!("short lists", lists::short),
    workload!("count and first page", lists::count),
    workload!("list after overwrites", lists::after_overwrites),
    workload!("queue head", lists::queue_head),
    workload!("long list", lists::long),
    workload!("delete beside watches", watches::deletion),
    workload!("put beside watch streams", watches::idle_streams),
    workload!("put beside lock waiters", watches::lock_waiters),
    workload!("watches resume", watches::resume),
    workload!("watches of one key", watches::notify),
    workload!("keep-alives on one stream", leases::one_stream),
    workload!("keep-alives on 64 streams", leases::keep_alives),
    workload!("revoke a watched lease", leases::revocation),
    workload!("leases expire", leases::expiry),
    workload!("rate limiter's script", redis::rate_limiter).beside(&[Baseline::Increments]),
];

/// The workloads that train the compiler's profile, at [`TRAINING_SCALE`]. All have other numbers of keys and other seeds than
/// the measured ones. The puts also have other sizes of values.
pub const TRAINING: &[Workload] = &[
    workload!("slow mix", kubernetes::mix, 600.0),
    workload!("fast mix", kubernetes::mix, 1_700.0),
    workload!("few puts", writes::puts, 3, 300, 3_000),
    workload!("small puts", writes::puts, 48, 60, 20_000),
    workload!("puts on threads", writes::puts, 200, 1_500, 20_000).on_threads(3),
    workload!("large puts", writes::puts, 10, 24 << 10, 700),
    workload!("few gets", lists::gets, 3),
    workload!("many gets", lists::gets, 100),
    workload!("short lists", lists::short),
    workload!("counts", lists::count),
    workload!("lists after overwrites", lists::after_overwrites),
    workload!("long list", lists::long),
    workload!("deletions", watches::deletion),
    workload!("resumed watches", watches::resume),
    workload!("watches of one key", watches::notify),
    workload!("keep-alives", leases::keep_alives),
    workload!("scripts", redis::rate_limiter),
];

/// The multiple of the usual numbers in a training.
pub const TRAINING_SCALE: usize = 2;

impl Workload {
    const fn beside(self, baselines: &'static [Baseline]) -> Workload {
        Workload { baselines, ..self }
    }

    /// Returns this workload for servers with so many threads.
    pub const fn on_threads(mut self, threads: usize) -> Workload {
        self.threads = Some(threads);
        self.beside(&[Baseline::Etcd, Baseline::OneThread])
    }
}

impl Baseline {
    /// Its name in the table.
    pub fn name(self) -> &'static str {
        match self {
            Baseline::Etcd => "etcd",
            Baseline::Floor => "the floor",
            Baseline::OneThread => "1 thread",
            Baseline::Increments => INCREMENTS.name,
        }
    }
}
