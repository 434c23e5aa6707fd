//! A node of the floor. Its standard input is the client's socket, and its standard output and error are those of its peers.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::fs::FileExt,
    },
    path::Path,
};

use super::link::{FloorLink, FloorMessage, VALUE_BYTES, receive};

/// The size of the log, in bytes. It is written round and round, so no sync has to record a new length.
const LOG_BYTES: usize = 64 << 20;

/// The size of a page of memory, in bytes.
const PAGE_BYTES: usize = 4 << 10;

/// The places of the client's link and of a follower's link to the leader.
const CLIENT: usize = 0;
const LEADER: usize = 1;

/// The indexes of a node.
#[derive(Default)]
struct FloorIndexes {
    last: u64,
    synced: u64,
    /// The last entry that a follower has synced.
    replicated: u64,
    committed: u64,
    applied: u64,
}

/// Serves until a connection ends.
pub fn serve(is_leader: bool, dir: &Path) -> io::Result<()> {
    let link = |fd: BorrowedFd<'_>| FloorLink::new(fd.try_clone_to_owned()?.into());
    let mut links = vec![link(io::stdin().as_fd())?, link(io::stdout().as_fd())?];
    if is_leader {
        links.push(link(io::stderr().as_fd())?);
    }
    let log = create_log(dir)?;
    let zeros = vec![0; LOG_BYTES];
    let mut offset = 0;
    let mut at = FloorIndexes::default();
    let mut messages = Vec::new();
    loop {
        receive(&mut links, None, &mut messages)?;
        for message in messages.drain(..) {
            at.step(message, is_leader, &mut links);
        }
        at.advance(is_leader, &mut links);
        if at.last == at.synced {
            continue;
        }
        // The leader's appends overlap its own sync.
        links.iter_mut().try_for_each(FloorLink::flush)?;
        let bytes = ((at.last - at.synced) as usize * VALUE_BYTES).min(LOG_BYTES);
        if offset + bytes > LOG_BYTES {
            offset = 0;
        }
        log.write_all_at(&zeros[..bytes], offset as u64)?;
        log.sync_data()?;
        offset += bytes;
        at.synced = at.last;
        if !is_leader {
            links[LEADER].queue(FloorMessage::Synced(at.synced));
        }
    }
}

/// Creates a log whose blocks are all allocated, and which has no name.
fn create_log(dir: &Path) -> io::Result<File> {
    let path = dir.join(format!("floor.{}", std::process::id()));
    let mut log = File::create(&path)?;
    fs::remove_file(path)?;
    // Larger writes would make larger units of the page cache, and each sync would write a whole one.
    for _ in 0..LOG_BYTES / PAGE_BYTES {
        log.write_all(&[0; PAGE_BYTES])?;
    }
    log.sync_all()?;
    Ok(log)
}

impl FloorIndexes {
    fn step(&mut self, message: FloorMessage, is_leader: bool, links: &mut [FloorLink]) {
        match message {
            FloorMessage::Put if is_leader => {
                self.last += 1;
                broadcast(links, FloorMessage::Append(self.last));
            }
            FloorMessage::Put => links[LEADER].queue(message),
            FloorMessage::Append(index) => self.last = index,
            FloorMessage::Synced(index) => self.replicated = self.replicated.max(index),
            FloorMessage::Commit(index) => self.committed = index,
            FloorMessage::Event => {}
        }
    }

    /// Commits what a majority has, and sends its events.
    fn advance(&mut self, is_leader: bool, links: &mut [FloorLink]) {
        let durable = self.synced.min(self.replicated);
        if is_leader && durable > self.committed {
            self.committed = durable;
            broadcast(links, FloorMessage::Commit(durable));
        }
        for _ in self.applied..self.committed {
            links[CLIENT].queue(FloorMessage::Event);
        }
        self.applied = self.committed;
    }
}

fn broadcast(links: &mut [FloorLink], message: FloorMessage) {
    for follower in &mut links[CLIENT + 1..] {
        follower.queue(message);
    }
}
