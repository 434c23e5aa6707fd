//! Commands that concern all keys: SCAN, KEYS, RANDOMKEY, DBSIZE, FLUSHDB and FLUSHALL.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::{
    RespServer,
    commands::{integer, keyword},
    env::task::yield_now,
    frame::{Fallible, OK, RespFrame, error, syntax_error},
    gateway::{Consistency, ReadReply, RequestContext},
    glob,
    machine::{KeyRange, KeyValue, Op, Query, RangeEnd, Request, Txn},
    parser::WORD_BYTES,
    types::key_after,
};

/// The most keys that are read at a time.
const PAGE_KEYS: u64 = 1_000;

/// The largest reply to KEYS, and the longest pattern, in bytes.
const REPLY_BYTES_MAX: usize = 16 << 20;
const PATTERN_BYTES_MAX: usize = 256;

/// The product of the lengths of pattern and keys after which other tasks run.
const MATCH_SLICE: usize = 1 << 20;

/// The memory of all cursors of a node, in bytes.
const CURSOR_BYTES_MAX: usize = 8 << 20;

/// A command that concerns all keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyspaceCommand {
    Scan,
    Keys,
    Random,
    Size,
    Flush,
}

/// The keys at which the last scans continue. Clients take a cursor for a number, so it cannot contain its key.
pub(crate) struct ScanCursors {
    /// The cursor of the first key. It begins at random, so that those of other nodes are unknown.
    first: u64,
    keys: VecDeque<Bytes>,
    bytes: usize,
}

impl ScanCursors {
    /// Creates the cursors of a node. They stay below 2^53, which JavaScript can represent.
    pub fn new(seed: u64) -> ScanCursors {
        ScanCursors {
            first: (seed >> 12) + 1,
            keys: VecDeque::new(),
            bytes: 0,
        }
    }

    fn add(&mut self, key: Bytes) -> u64 {
        self.bytes += WORD_BYTES + key.len();
        self.keys.push_back(key);
        while self.bytes > CURSOR_BYTES_MAX
            && let Some(oldest) = self.keys.pop_front()
        {
            self.bytes -= WORD_BYTES + oldest.len();
            self.first += 1;
        }
        self.first + self.keys.len() as u64 - 1
    }

    fn get(&self, cursor: u64) -> Option<Bytes> {
        let place = usize::try_from(cursor.checked_sub(self.first)?).ok()?;
        self.keys.get(place).cloned()
    }
}

/// Returns the range that has all matches of a pattern.
fn range_of(pattern: &[u8]) -> Fallible<KeyRange> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(error(format_args!(
            "a pattern has at most {PATTERN_BYTES_MAX} bytes"
        )));
    }
    let start = glob::literal_prefix(pattern);
    let end = match start.iter().rposition(|byte| *byte < u8::MAX) {
        Some(last) => RangeEnd::Before([&start[..last], &[start[last] + 1]].concat().into()),
        None => RangeEnd::Unbounded,
    };
    let start = Bytes::from(start).max(KeyRange::all().start);
    Ok(KeyRange { start, end })
}

/// Returns the keys that match a pattern.
async fn matches(kvs: Vec<KeyValue>, pattern: &[u8]) -> Vec<Bytes> {
    let (mut keys, mut work) = (Vec::new(), 0);
    for KeyValue { key, .. } in kvs {
        work += key.len() * pattern.len();
        if glob::is_match(pattern, &key) {
            keys.push(Bytes::copy_from_slice(&key));
        }
        if work > MATCH_SLICE {
            work = 0;
            yield_now().await;
        }
    }
    keys
}

/// Returns the key at which the page after this one begins.
fn next_key(reply: &ReadReply) -> Option<Bytes> {
    let last = reply.page.kvs.last().filter(|_| reply.page.more)?;
    Some(key_after(&last.key).into())
}

fn names(keys: KeyRange, limit: u64) -> Query {
    Query {
        limit,
        keys_only: true,
        skip_count: true,
        ..Query::of(keys)
    }
}

fn array(keys: Vec<Bytes>) -> RespFrame {
    RespFrame::Array(keys.into_iter().map(RespFrame::Bulk).collect())
}

impl RespServer {
    /// Executes one of these commands.
    pub(crate) async fn on_keyspace(
        &self,
        command: KeyspaceCommand,
        words: &[Bytes],
        context: &RequestContext,
    ) -> Fallible {
        match command {
            KeyspaceCommand::Scan => self.scan(words, context).await,
            KeyspaceCommand::Keys => self.keys(&words[1], context).await,
            KeyspaceCommand::Random => self.random_key(context).await,
            KeyspaceCommand::Flush => self.flush(words, context).await,
            KeyspaceCommand::Size => {
                let query = Query {
                    count_only: true,
                    ..Query::of(KeyRange::all())
                };
                Ok(RespFrame::Integer(
                    self.page(query, context).await?.page.count as i64,
                ))
            }
        }
    }

    /// Reads a page. One of the present has no overdue keys, unless they are many.
    async fn page(&self, query: Query, context: &RequestContext) -> Fallible<ReadReply> {
        let read = || (self.gateway).read(query.clone(), Consistency::Linearizable, context);
        let reply = read().await?;
        let overdue = self.gateway.overdue(reply.page.kvs.iter());
        if overdue.is_empty() || query.revision > 0 {
            return Ok(reply);
        }
        self.gateway.expire(overdue, context).await?;
        Ok(read().await?)
    }

    async fn scan(&self, words: &[Bytes], context: &RequestContext) -> Fallible {
        let cursor = str::from_utf8(&words[1])
            .ok()
            .and_then(|it| it.parse::<u64>().ok());
        let cursor = cursor.ok_or_else(|| error("invalid cursor"))?;
        let (mut pattern, mut count, mut wants_strings) = (&b"*"[..], 10, true);
        for option in words[2..].chunks(2) {
            match (keyword(&option[0]).as_str(), option.get(1)) {
                ("match", Some(text)) => pattern = text,
                ("count", Some(number)) if integer(number)? > 0 => count = integer(number)? as u64,
                ("type", Some(name)) => wants_strings = keyword(name) == "string",
                _ => return Err(syntax_error()),
            }
        }
        let mut range = range_of(pattern)?;
        if cursor != 0 {
            let unknown =
                "invalid cursor: it is old, or belongs to another node; begin again with 0";
            let next = self.cursors.lock().get(cursor);
            range.start = range.start.max(next.ok_or_else(|| error(unknown))?);
        }
        let reply = self
            .page(names(range, count.min(PAGE_KEYS)), context)
            .await?;
        let next = next_key(&reply).filter(|_| wants_strings);
        let cursor = next.map_or(0, |key| self.cursors.lock().add(key));
        let mut keys = matches(reply.page.kvs, pattern).await;
        keys.retain(|_| wants_strings);
        Ok(RespFrame::Array(vec![
            RespFrame::text(cursor.to_string()),
            array(keys),
        ]))
    }

    async fn keys(&self, pattern: &[u8], context: &RequestContext) -> Fallible {
        let (mut query, mut keys, mut bytes) =
            (names(range_of(pattern)?, PAGE_KEYS), Vec::new(), 0);
        loop {
            let reply = self.page(query.clone(), context).await?;
            let next = next_key(&reply);
            let found = matches(reply.page.kvs, pattern).await;
            bytes += found
                .iter()
                .map(|key| WORD_BYTES + key.len())
                .sum::<usize>();
            keys.extend(found);
            if bytes > REPLY_BYTES_MAX {
                return Err(error("the reply would be too large: use SCAN"));
            }
            let Some(next) = next else {
                return Ok(array(keys));
            };
            query.keys.start = next;
            if query.revision == 0 {
                query.revision = reply.revision;
            }
        }
    }

    /// Returns one of the keys that follow a random byte, or one of the first keys.
    async fn random_key(&self, context: &RequestContext) -> Fallible {
        let all = KeyRange::all();
        let start = Bytes::from(vec![self.draw() as u8]);
        for keys in [
            KeyRange {
                start,
                ..all.clone()
            },
            all,
        ] {
            let mut kvs = self.page(names(keys, PAGE_KEYS), context).await?.page.kvs;
            if !kvs.is_empty() {
                let place = self.draw() % kvs.len() as u64;
                return Ok(RespFrame::Bulk(kvs.swap_remove(place as usize).key));
            }
        }
        Ok(RespFrame::Null)
    }

    async fn flush(&self, words: &[Bytes], context: &RequestContext) -> Fallible {
        let is_mode = |word: &Bytes| matches!(keyword(word).as_str(), "sync" | "async");
        if words.len() > 2 || !words[1..].iter().all(is_mode) {
            return Err(syntax_error());
        }
        if !self.allows_flush {
            return Err(error(
                "this would also delete the keys of etcd clients, such as Kubernetes: start the node with --resp-allow-flush to permit it",
            ));
        }
        let all = Request::Txn(Txn::of(Op::delete(KeyRange::all())));
        self.gateway.commit_effects(all, context).await?;
        tracing::warn!(target: "audit", user = context.caller.name(), "deleted all keys");
        Ok(OK)
    }
}
