//! A client's connection to the Redis front end of a node. It runs in the node's process.

use std::{collections::VecDeque, fmt, sync::Arc};

use sisyphus::{
    machine::Caller,
    resp::{ConnectionNeed, RespConnection, RespOutput, RespServer},
    rng::Rng,
};

/// The size of an output that cannot do without a reservation, in bytes.
const RESERVED_BYTES: usize = 150 << 10;

/// A reply in RESP2.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RedisReply {
    /// A status, a number or a string.
    Text(String),
    Error(String),
    Null,
    Array(Vec<RedisReply>),
}

/// An open connection.
pub(super) struct RedisSession {
    server: Arc<RespServer>,
    connection: RespConnection,
    rng: Rng,
    /// True once the server has ended it, for lack of memory.
    is_closed: bool,
}

impl RedisReply {
    /// Returns the number in it, which is 0 for an absent key.
    pub fn number(&self) -> Option<i64> {
        match self {
            RedisReply::Text(text) => text.parse().ok(),
            RedisReply::Null => Some(0),
            _ => None,
        }
    }

    /// Returns true for an error with this code.
    pub fn is_error(&self, code: &str) -> bool {
        matches!(self, RedisReply::Error(text) if text.starts_with(code))
    }

    /// Takes a reply from lines. No string of these clients has several.
    fn take(lines: &mut VecDeque<&str>) -> RedisReply {
        match lines.pop_front().expect("a reply is complete").split_at(1) {
            ("$" | "*", "-1") => RedisReply::Null,
            ("$", _) => RedisReply::Text(lines.pop_front().expect("a string").to_owned()),
            ("*", count) => {
                let count = count.parse().expect("a count");
                RedisReply::Array((0..count).map(|_: u64| RedisReply::take(lines)).collect())
            }
            ("-", text) => RedisReply::Error(text.to_owned()),
            (_, text) => RedisReply::Text(text.to_owned()),
        }
    }
}

impl fmt::Display for RedisReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RedisReply::Text(text) => f.write_str(text),
            RedisReply::Error(text) => write!(f, "(error) {text}"),
            RedisReply::Null => f.write_str("nil"),
            RedisReply::Array(items) => {
                let items = Vec::from_iter(items.iter().map(RedisReply::to_string));
                write!(f, "[{}]", items.join(" "))
            }
        }
    }
}

impl RedisSession {
    pub fn new(server: Arc<RespServer>, caller: Caller, rng: Rng) -> RedisSession {
        let connection = RespConnection::new(server.clone(), caller);
        RedisSession {
            server,
            connection,
            rng,
            is_closed: false,
        }
    }

    /// Opens another connection to the same node, without a login.
    pub fn beside(&mut self) -> RedisSession {
        let rng = Rng::new(self.rng.next_u64());
        RedisSession::new(self.server.clone(), Caller::Anonymous, rng)
    }

    /// Sends commands as a pipeline, and returns their replies. Bars separate their words.
    pub async fn send(&mut self, commands: &[String]) -> Vec<RedisReply> {
        let text: String = commands.iter().map(|it| self.encode(it)).collect();
        let mut rest = text.as_bytes();
        let mut received = Vec::new();
        while !rest.is_empty() && !self.is_closed {
            let length = *self.rng.pick(&[1, 7, 30, usize::MAX, usize::MAX]);
            let (piece, later) = rest.split_at(length.min(rest.len()));
            self.connection.input().extend_from_slice(piece);
            rest = later;
            self.receive(&mut received).await;
        }
        let received = String::from_utf8_lossy(&received);
        let mut lines: VecDeque<_> = received.lines().collect();
        if self.is_closed {
            let last = lines.pop_back().unwrap_or("-TRYAGAIN");
            assert!(last.starts_with("-TRYAGAIN"), "closed after {last}");
        }
        let reply = |_| match lines.is_empty() && self.is_closed {
            true => RedisReply::Error("TRYAGAIN".to_owned()),
            false => RedisReply::take(&mut lines),
        };
        let replies = commands.iter().map(reply).collect();
        assert!(lines.is_empty(), "replies without a command: {lines:?}");
        replies
    }

    /// Receives the replies to the input so far.
    async fn receive(&mut self, received: &mut Vec<u8>) {
        let mut output = RespOutput::default();
        loop {
            let need = self.connection.respond(&mut output).await;
            let is_reserved = output.holds_memory() || self.connection.holds_memory();
            let before = received.len();
            while let Some(chunk) = output.take_chunk() {
                received.extend_from_slice(&chunk);
            }
            let bytes = received.len() - before;
            assert!(
                is_reserved || bytes < RESERVED_BYTES,
                "{bytes} bytes of replies have no reservation"
            );
            if need != ConnectionNeed::Turn {
                self.is_closed = need == ConnectionNeed::Close;
                return;
            }
        }
    }

    fn encode(&mut self, command: &str) -> String {
        let words = command.split('|');
        match self.rng.chance(0.2) {
            true => words.map(|word| format!("{word:?} ")).collect::<String>() + "\r\n",
            false => {
                let count = format!("*{}\r\n", words.clone().count());
                words.fold(count, |all, word| {
                    format!("{all}${}\r\n{word}\r\n", word.len())
                })
            }
        }
    }
}
