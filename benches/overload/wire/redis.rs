//! Connections of Redis clients.

use std::{cell::Cell, io};

use bytes::Bytes;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    time::sleep,
};

use super::{Outcome, Request, STALL, Target, encode::coalesce};

/// The size of the buffer for replies, in bytes.
const BUFFER_BYTES: usize = 64 << 10;

/// A connection that logs in with its first pipeline.
pub struct RedisConnection {
    reader: BufReader<OwnedReadHalf>,
    writer: OwnedWriteHalf,
    /// The command `AUTH`, until it has been sent.
    login: Option<Bytes>,
    stalls: bool,
    is_closed: bool,
}

impl RedisConnection {
    /// Wraps a new stream.
    pub fn new(stream: TcpStream, target: &Target) -> RedisConnection {
        let (reader, writer) = stream.into_split();
        let user = target.login.as_ref().map(|login| login.user);
        RedisConnection {
            reader: BufReader::with_capacity(BUFFER_BYTES, reader),
            writer,
            login: user.map(|user| format!("AUTH {user} {user}\r\n").into()),
            stalls: target.stalls,
            is_closed: false,
        }
    }

    /// Returns true if the connection has ended, or its login has failed.
    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Sends a pipeline, and returns the outcomes up to the end of the connection.
    pub async fn call(&mut self, requests: &[Request], received: &Cell<u64>) -> Vec<Outcome> {
        let mut outcomes = Vec::new();
        if self
            .exchange(requests, received, &mut outcomes)
            .await
            .is_err()
        {
            self.is_closed = true;
            outcomes.push(Outcome::Refused);
        }
        outcomes
    }

    async fn exchange(
        &mut self,
        requests: &[Request],
        received: &Cell<u64>,
        outcomes: &mut Vec<Outcome>,
    ) -> io::Result<()> {
        if let Some(login) = self.login.take() {
            self.writer.write_all(&login).await?;
            let outcome = self.skip_reply(&Cell::new(0)).await?;
            if outcome != Outcome::Done {
                self.is_closed = true;
                outcomes.push(outcome);
                return Ok(());
            }
        }
        // Either the commands or the replies of a pipeline are small, so writing all before reading cannot deadlock.
        for chunk in coalesce(requests.iter().flat_map(Request::redis).collect()) {
            self.writer.write_all(&chunk).await?;
        }
        if self.stalls {
            sleep(STALL).await;
        }
        for _ in requests {
            outcomes.push(self.skip_reply(received).await?);
        }
        Ok(())
    }

    /// Reads one reply, with all items of its arrays.
    async fn skip_reply(&mut self, received: &Cell<u64>) -> io::Result<Outcome> {
        let mut line = String::new();
        let mut items = 1;
        while items > 0 {
            items -= 1;
            line.clear();
            self.reader.read_line(&mut line).await?;
            let (kind, rest) = line
                .trim_end()
                .split_at_checked(1)
                .ok_or(io::ErrorKind::UnexpectedEof)?;
            // A null has the length -1, and no content.
            match (kind, rest.parse::<usize>()) {
                ("-", _) => return Ok(outcome_of_error(rest)),
                ("*", Ok(length)) => items += length,
                ("$", Ok(length)) => self.skip(length + 2, received).await?,
                _ => {}
            }
        }
        Ok(Outcome::Done)
    }

    async fn skip(&mut self, mut bytes: usize, received: &Cell<u64>) -> io::Result<()> {
        while bytes > 0 {
            let length = self.reader.fill_buf().await?.len().min(bytes);
            if length == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.reader.consume(length);
            received.update(|bytes| bytes + length as u64);
            bytes -= length;
        }
        Ok(())
    }
}

fn outcome_of_error(text: &str) -> Outcome {
    match text.split(' ').next() {
        Some("TRYAGAIN") => Outcome::Refused,
        Some("NOAUTH" | "NOPERM") => Outcome::Denied,
        _ => Outcome::Error(format!("{text:.120}")),
    }
}
