//! A client's connection to the Redis front end of a node. It runs in the node's process.

use std::{collections::VecDeque, sync::Arc};

use sisyphus::{
    machine::Caller,
    rng::Rng,
    service::resp::{ConnectionNeed, RespConnection, RespOutput, RespServer},
};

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
    connection: RespConnection,
    rng: Rng,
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

impl RedisSession {
    pub fn new(server: Arc<RespServer>, rng: Rng) -> RedisSession {
        let connection = RespConnection::new(server, Caller::Anonymous);
        RedisSession { connection, rng }
    }

    /// Sends commands as a pipeline, and returns their replies. Bars separate their words.
    pub async fn send(&mut self, commands: &[String]) -> Vec<RedisReply> {
        let text: String = commands.iter().map(|it| self.encode(it)).collect();
        let (mut rest, mut output, mut received) =
            (text.as_bytes(), RespOutput::default(), Vec::new());
        while !rest.is_empty() {
            let length = *self.rng.pick(&[1, 7, 30, usize::MAX, usize::MAX]);
            let (piece, later) = rest.split_at(length.min(rest.len()));
            self.connection.input().extend_from_slice(piece);
            rest = later;
            let need = self.connection.respond(&mut output).await;
            received.extend(std::iter::from_fn(|| output.take_chunk()).flatten());
            assert_eq!(
                need,
                ConnectionNeed::Input,
                "after {:?}",
                received.escape_ascii().to_string()
            );
        }
        let received = String::from_utf8(received).expect("text");
        let mut lines = received.lines().collect();
        let replies = commands
            .iter()
            .map(|_| RedisReply::take(&mut lines))
            .collect();
        assert!(lines.is_empty(), "replies without a command: {lines:?}");
        replies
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
