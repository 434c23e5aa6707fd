//! The locks on files and directories of the operating system.

#![allow(
    clippy::disallowed_types,
    reason = "env is the access to the environment"
)]

use std::fs;

use rustix::{
    fs::{FlockOperation, flock},
    io::Errno,
};

/// A lock that ends when this is dropped.
///
/// Closing the file would not suffice. A child process that another thread is starting has a copy of each descriptor until it
/// executes its program, and the lock would last until then.
#[derive(Debug)]
pub(super) struct FileLock(fs::File);

impl FileLock {
    /// Locks a file for this value alone. Errors: `WOULDBLOCK` if it has any other lock.
    pub fn exclusive(file: fs::File) -> Result<FileLock, Errno> {
        flock(&file, FlockOperation::NonBlockingLockExclusive).map(|()| FileLock(file))
    }

    /// Keeps exclusive locks from a file. Errors: `WOULDBLOCK` if it has one.
    pub fn shared(file: fs::File) -> Result<FileLock, Errno> {
        flock(&file, FlockOperation::NonBlockingLockShared).map(|()| FileLock(file))
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // After an error it ends with the last descriptor.
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_descriptor_does_not_prolong_a_lock() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lock = FileLock::exclusive(file.reopen().unwrap()).unwrap();
        let _inherited = lock.0.try_clone().unwrap();
        let refused = FileLock::shared(file.reopen().unwrap());
        assert_eq!(refused.unwrap_err(), Errno::WOULDBLOCK);
        drop(lock);
        FileLock::shared(file.reopen().unwrap()).unwrap();
    }
}
