//! The variant for Linux.

mod proc;

use std::{
    fs::File,
    io::{self, IoSliceMut},
    num::NonZero,
    os::{linux::net::SocketAddrExt, unix::net::SocketAddr},
};

use rustix::{
    fs::{self, fadvise},
    io::{Errno, ReadWriteFlags, preadv2},
    mm::Advice,
    process::setpriority_process,
};

pub use self::proc::process_usage;

/// The advice for mapped memory that will be written completely, and then searched.
pub const MAPPING_ADVICE: &[Advice] = &[Advice::LinuxHugepage, Advice::LinuxPopulateWrite];

/// Makes the data and the length of a file durable, but not its timestamps.
pub fn sync(file: &File) -> io::Result<()> {
    file.sync_data()
}

/// Makes the entries of a directory durable.
pub fn sync_dir(dir: &File) -> io::Result<()> {
    dir.sync_all()
}

/// Asks the system to begin reading a part of a file.
pub fn prefetch(file: &File, offset: u64, length: u64) {
    // No length would mean the whole file. Errors are left to the read.
    if let length @ Some(_) = NonZero::new(length) {
        let _ = fadvise(file, offset, length, fs::Advice::WillNeed);
    }
}

/// Reads as much as the page cache has, and returns its length. `None` if the file system cannot tell, or fails.
pub fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> Option<usize> {
    let buffers = &mut [IoSliceMut::new(buffer)];
    match preadv2(file, buffers, offset, ReadWriteFlags::NOWAIT) {
        Ok(length) => Some(length),
        Err(Errno::AGAIN) => Some(0),
        Err(_) => None,
    }
}

/// Returns the control groups of this process, one line for each hierarchy.
pub fn control_groups() -> Option<String> {
    std::fs::read_to_string("/proc/self/cgroup").ok()
}

/// Returns the address of a Unix socket that has a name but no file.
pub fn abstract_socket(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// Sets the nice value of the calling thread alone. If it is not permitted, the priority stays.
pub fn lower_thread_priority(nice: i32) {
    let _ = setpriority_process(None, nice);
}
