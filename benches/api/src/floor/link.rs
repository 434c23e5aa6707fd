//! The messages of the floor, and the connections that carry them.

use std::{
    io::{self, Read, Write},
    net::TcpStream,
    time::Duration,
};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// The mean size of an object of the mix, in bytes.
pub const VALUE_BYTES: usize = 5 << 10;

/// The size of a message's kind and index, in bytes.
const HEADER_BYTES: usize = 9;

/// The most bytes of one read.
const INPUT_BYTES: usize = 1 << 20;

/// A message. Its values are zeros.
#[derive(Clone, Copy, Debug)]
pub enum FloorMessage {
    /// An update with its value.
    Put,
    /// The entry at an index, with its value.
    Append(u64),
    /// The sender has synced the entries up to an index.
    Synced(u64),
    /// The entries up to an index are committed.
    Commit(u64),
    /// A change with its value and the previous one.
    Event,
}

impl FloorMessage {
    fn encode(self) -> (u8, u64) {
        match self {
            FloorMessage::Put => (0, 0),
            FloorMessage::Append(index) => (1, index),
            FloorMessage::Synced(index) => (2, index),
            FloorMessage::Commit(index) => (3, index),
            FloorMessage::Event => (4, 0),
        }
    }

    /// Decodes the message at the beginning of some input; `None` if it is incomplete.
    fn decode(input: &[u8]) -> Option<FloorMessage> {
        let (kind, rest) = input.split_first()?;
        let index = u64::from_le_bytes(*rest.first_chunk()?);
        let message = match kind {
            0 => FloorMessage::Put,
            1 => FloorMessage::Append(index),
            2 => FloorMessage::Synced(index),
            3 => FloorMessage::Commit(index),
            _ => FloorMessage::Event,
        };
        (message.bytes() <= input.len()).then_some(message)
    }

    fn bytes(self) -> usize {
        let values = match self {
            FloorMessage::Synced(_) | FloorMessage::Commit(_) => 0,
            FloorMessage::Put | FloorMessage::Append(_) => 1,
            FloorMessage::Event => 2,
        };
        HEADER_BYTES + values * VALUE_BYTES
    }
}

/// One end of a connection. It never blocks, so two ends that both have much to send cannot wait for each other.
pub struct FloorLink {
    stream: TcpStream,
    /// Room for input, which begins with `received` bytes of an incomplete message.
    input: Vec<u8>,
    received: usize,
    /// The bytes that are not sent yet.
    output: Vec<u8>,
}

impl FloorLink {
    /// Takes over a connected socket.
    pub fn new(stream: TcpStream) -> io::Result<FloorLink> {
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        Ok(FloorLink {
            stream,
            input: vec![0; INPUT_BYTES],
            received: 0,
            output: Vec::new(),
        })
    }

    /// Adds a message to those of the next flush.
    pub fn queue(&mut self, message: FloorMessage) {
        let end = self.output.len() + message.bytes();
        let (kind, index) = message.encode();
        self.output.push(kind);
        self.output.extend(index.to_le_bytes());
        self.output.resize(end, 0);
    }

    /// Sends as much as the socket takes, in one call.
    pub fn flush(&mut self) -> io::Result<()> {
        if self.output.is_empty() {
            return Ok(());
        }
        match self.stream.write(&self.output) {
            Ok(bytes) => drop(self.output.drain(..bytes)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Reads once, and appends the complete messages.
    fn read(&mut self, messages: &mut Vec<FloorMessage>) -> io::Result<()> {
        match self.stream.read(&mut self.input[self.received..])? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            bytes => self.received += bytes,
        }
        let mut at = 0;
        while let Some(message) = FloorMessage::decode(&self.input[at..self.received]) {
            at += message.bytes();
            messages.push(message);
        }
        self.input.copy_within(at..self.received, 0);
        self.received -= at;
        Ok(())
    }
}

/// Flushes the links, waits until one has input or room for its output, and appends the messages that have arrived.
pub fn receive(
    links: &mut [FloorLink],
    wait_max: Option<Duration>,
    messages: &mut Vec<FloorMessage>,
) -> io::Result<()> {
    links.iter_mut().try_for_each(FloorLink::flush)?;
    let interest = |link: &FloorLink| match link.output.is_empty() {
        true => PollFlags::IN,
        false => PollFlags::IN | PollFlags::OUT,
    };
    let mut waits = Vec::from_iter(links.iter().map(|it| PollFd::new(&it.stream, interest(it))));
    let timeout = wait_max.and_then(|wait| Timespec::try_from(wait).ok());
    poll(&mut waits, timeout.as_ref())?;
    let has_input = Vec::from_iter(
        waits
            .iter()
            .map(|it| !(it.revents() - PollFlags::OUT).is_empty()),
    );
    for (link, _) in links
        .iter_mut()
        .zip(has_input)
        .filter(|(_, has_input)| *has_input)
    {
        link.read(messages)?;
    }
    Ok(())
}
