//! The variant for macOS and other kinds of Unix.

use std::{fs::File, io, os::unix::net::SocketAddr};

use rustix::mm::Advice;
use sysinfo::{ProcessRefreshKind, ProcessesToUpdate, System};

use crate::ProcessUsage;

/// The advice for mapped memory that will be written completely, and then searched.
pub const MAPPING_ADVICE: &[Advice] = &[];

/// Makes a file durable. A file system that cannot flush the drive's cache gives an error, never a weaker sync.
#[cfg(target_vendor = "apple")]
pub fn sync(file: &File) -> io::Result<()> {
    Ok(rustix::io::retry_on_intr(|| {
        rustix::fs::fcntl_fullfsync(file)
    })?)
}

/// Makes a file durable.
#[cfg(not(target_vendor = "apple"))]
pub fn sync(file: &File) -> io::Result<()> {
    file.sync_all()
}

/// Makes the entries of a directory durable.
pub fn sync_dir(dir: &File) -> io::Result<()> {
    sync(dir)
}

/// Does nothing: the read itself will wait for the device.
pub fn prefetch(_: &File, _offset: u64, _length: u64) {}

/// Returns `None`: only a read itself shows whether it waits for the device.
pub fn read_cached(_: &File, _buffer: &mut [u8], _offset: u64) -> Option<usize> {
    None
}

/// Returns `None`: POSIX has no direct I/O.
pub fn open_direct(_: &File) -> Option<File> {
    None
}

/// Does nothing: only the options of a mount decide that.
pub fn omit_access_times(_: &File) {}

/// Returns false: any file system may have a device.
pub fn is_in_memory(_: &File) -> bool {
    false
}

/// Returns `None`: there are no control groups.
pub fn control_groups() -> Option<String> {
    None
}

/// Errors: every Unix socket has a file here.
pub fn abstract_socket(_name: &[u8]) -> io::Result<SocketAddr> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Does nothing: by POSIX a nice value belongs to the whole process, so clients would be served later too.
pub fn lower_thread_priority(_nice: i32) {}

/// Does nothing: POSIX has no such call.
pub fn avoid_huge_pages() {}

/// Returns the memory of this process that is present in RAM, in bytes; `None` on an unknown system.
pub fn resident_bytes() -> Option<u64> {
    let (id, mut system) = (sysinfo::get_current_pid().ok()?, System::new().ok()?);
    let wanted = ProcessRefreshKind::nothing().with_memory();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[id]), false, wanted);
    Some(system.process(id)?.memory())
}

/// Measures this process, without its limits. Returns it with the memory of the machine; `None` on an unknown system.
pub fn process_usage() -> Option<(ProcessUsage, u64)> {
    let (id, mut system) = (sysinfo::get_current_pid().ok()?, System::new().ok()?);
    let wanted = ProcessRefreshKind::nothing().with_cpu().with_memory();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[id]), false, wanted);
    system.refresh_memory();
    let process = system.process(id)?;
    let usage = ProcessUsage {
        cpu_seconds: process.accumulated_cpu_time() as f64 / 1e3,
        resident_bytes: process.memory(),
        virtual_bytes: process.virtual_memory(),
        started_seconds: process.start_time() as f64,
        open_files: process.open_files()? as u64,
        ..ProcessUsage::default()
    };
    Some((usage, system.total_memory()))
}
