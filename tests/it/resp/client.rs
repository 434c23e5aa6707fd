//! A Redis client that shows replies as text.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    thread::sleep,
    time::{Duration, Instant},
};

use crate::support::PATIENCE;

/// A connection.
pub struct Redis(BufReader<TcpStream>);

impl Redis {
    /// Connects as soon as the server listens.
    pub fn connect(address: &str) -> Redis {
        let stream = eventually(|| TcpStream::connect(address).ok());
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_nodelay(true).unwrap();
        Redis(BufReader::new(stream))
    }

    /// Sends bytes. The server may have closed the connection.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        let _ = self.0.get_mut().write_all(bytes);
    }

    /// Sends commands at once. Bars separate their words.
    pub fn send(&mut self, commands: &[impl AsRef<str>]) {
        let mut text = String::new();
        for command in commands {
            let words = command.as_ref().split('|');
            text += &format!("*{}\r\n", words.clone().count());
            words.for_each(|word| text += &format!("${}\r\n{word}\r\n", word.len()));
        }
        self.send_bytes(text.as_bytes());
    }

    /// Returns the next reply: its type, and its text or its items between tabs. It is empty at the end of the connection.
    pub fn reply(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        let line = line.trim_end_matches("\r\n");
        match (line.get(..1), line.get(1..).map(str::parse::<usize>)) {
            (Some(kind @ ("$" | "=")), Some(Ok(length))) => {
                let mut bytes = vec![0; length + 2];
                self.0.read_exact(&mut bytes).unwrap();
                format!("{kind}{}", bytes[..length].escape_ascii())
            }
            (Some(kind @ ("*" | "%")), Some(Ok(count))) => {
                let items = (0..count << usize::from(kind == "%")).map(|_| self.reply());
                format!("{kind}\t{}\t;", Vec::from_iter(items).join("\t"))
            }
            _ => line.to_owned(),
        }
    }

    /// Sends a command, and returns its reply.
    pub fn call(&mut self, command: &str) -> String {
        self.send(&[command]);
        self.reply()
    }

    /// Sends a command whose reply must begin with a text.
    #[track_caller]
    pub fn expect(&mut self, command: &str, start: &str) {
        let reply = self.call(command);
        assert!(reply.starts_with(start), "{command:.200}: {reply:.400}");
    }

    /// Repeats a command until it has no error, and returns its reply.
    pub fn succeed(&mut self, command: &str) -> String {
        eventually(|| Some(self.call(command)).filter(|reply| !reply.starts_with('-')))
    }

    /// Does the same for a command that returns a number.
    pub fn number(&mut self, command: &str) -> i64 {
        self.succeed(command)[1..].parse().unwrap()
    }
}

/// Repeats an attempt until it has a result.
#[track_caller]
pub fn eventually<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(result) = attempt() {
            return result;
        }
        assert!(began.elapsed() < PATIENCE, "timeout");
        sleep(Duration::from_millis(20));
    }
}
