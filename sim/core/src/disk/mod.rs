//! A simulated disk that guarantees exactly what its interface promises.
//!
//! [`Disk`](sisyphus::env::Disk) promises little: bytes are durable after `sync`, names after `sync_dir`. Real
//! disks usually do better, and code that relies on this passes every test until the power fails. This disk
//! does not do better. It keeps two images: the one that a running process sees, and the durable one. At a
//! power loss the seed decides everything in between.
//!
//! * **Contents** ([`inode`]): a page cache over sectors of 512 bytes. A write makes sectors dirty. A sync
//!   makes those durable that were dirty when it *began*. It takes time, and the node may crash meanwhile.
//! * **Names** ([`tree`]): a journal of directory changes that no `sync_dir` has covered.
//! * **Power loss** ([`power_loss`]): each dirty sector is left old, new, zeroed, as garbage, or half written.
//!   Neighbours tend to share the outcome. A file's unsynced length and its name are decided apart from its
//!   contents. One loss in ten is clean: all unsynced data is dropped.
//! * **Recycled space** ([`free_sectors`]): a sector that is new to its file may show the contents of an older file.
//! * **Errors** ([`DiskFaults`]): syncs, writes, changes of names and reads may fail. A failed sync leaves some
//!   sectors durable. Afterwards the page cache either treats all of them as clean, so that another sync does
//!   not help, or keeps them dirty. A disk may be full: the part of a write that fits is written. It may be
//!   slow, or *stuck*: operations do not return.
//! * **Damage** ([`corruption`]): bits flip, sectors turn to garbage, and acknowledged writes turn out to be
//!   lost or misdirected. Or a directory is gone, or everything. The drive knows what is damaged
//!   ([`Drive::damaged`]), and which operations have failed, to be compared with what an error blames.
//! * **Images** ([`Drive::image`]): other possible results of a power loss at this moment, to be opened beside
//!   the run.
//! * **Process crash**: the kernel survives, and with it everything that was written.
//!
//! Invariants:
//! 1. A byte that a completed sync covered, and that was not overwritten since, survives every power loss,
//!    unless it is damaged.
//! 2. A name that a completed `sync_dir` covered, and that was not changed since, survives too.
//! 3. The changes of one name survive as a prefix; a rename inside one directory is atomic.
//! 4. A handle belongs to one process. When that ends, operations on the handle never complete: a dead process
//!    neither writes nor learns a result.
//! 5. Draws depend on (seed, node, number of the operation or of the power loss) alone.
//!
//! Left out: damage to names, because a file system that loses a directory loses the drive, and the machine is
//! replaced; and a page cache that evicts clean pages at random times, which matters only for damaged sectors:
//! those are evicted at once.

#[cfg(madsim)]
mod corruption;
mod drive;
mod free_sectors;
mod handle;
mod inode;
mod platter;
mod power_loss;
mod tree;

#[cfg(all(test, madsim))]
mod fault_tests;
#[cfg(all(test, madsim))]
mod tests;

#[cfg(madsim)]
pub use drive::{DiskEvent, Drive, Hook, Usage};
pub use handle::SimDisk;
pub use inode::SECTOR_BYTES;
pub use platter::DiskFaults;
