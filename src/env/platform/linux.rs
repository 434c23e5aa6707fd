//! The variant for Linux.

mod proc;

use std::{
    fs::File,
    io::{self, IoSliceMut},
    num::NonZero,
    os::{fd::AsRawFd, linux::net::SocketAddrExt, unix::net::SocketAddr},
};

use rustix::{
    fs::{self, fadvise},
    io::{Errno, ReadWriteFlags, preadv2},
    mm::Advice,
    process::setpriority_process,
    thread::disable_transparent_huge_pages,
};

pub use self::proc::{process_usage, resident_bytes};

/// The advice for mapped memory that will be written completely, and then searched.
pub const MAPPING_ADVICE: &[Advice] = &[Advice::LinuxHugepage, Advice::LinuxPopulateWrite];

/// The type of `tmpfs`.
const TMPFS_MAGIC: fs::FsWord = 0x0102_1994;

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

/// Opens a file once more, for reads and writes past the page cache. It may have lost its name. `None` if that is not possible.
pub fn open_direct(file: &File) -> Option<File> {
    let flags = fs::OFlags::RDWR | fs::OFlags::DIRECT | fs::OFlags::CLOEXEC;
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    fs::open(path, flags, fs::Mode::empty())
        .ok()
        .map(File::from)
}

/// Keeps reads from storing the time of access, for which even a cached one can wait. Only the file's owner may do that.
pub fn omit_access_times(file: &File) {
    let _ = fs::fcntl_setfl(file, fs::OFlags::NOATIME);
}

/// Returns true if a file is in a file system without a device.
pub fn is_in_memory(file: &File) -> bool {
    fs::fstatfs(file).is_ok_and(|system| system.f_type == TMPFS_MAGIC)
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

/// Has this process get no further transparent huge pages, whatever it advises. A kernel may decline.
pub fn avoid_huge_pages() {
    let _ = disable_transparent_huge_pages(true);
}
