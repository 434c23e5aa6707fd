//! Commands that concern all keys of a database: SCAN, KEYS, RANDOMKEY, DBSIZE, FLUSHDB and FLUSHALL.
//!
//! * `pages`: the keys of a database at one revision.
//! * `scan`: cursors, which every node understands.
//! * `census`: the numbers of keys.

mod census;
mod pages;
mod scan;

use bytes::Bytes;

use self::pages::KeyPages;
use crate::{
    RedisDatabase, RespServer,
    commands::keyword,
    database::numbered_keys,
    env::{Pace, rare, task::timeout},
    frame::{Fallible, OK, RespFrame, error, syntax_error},
    gateway::{RequestContext, admission::wait_within},
    glob,
    machine::{KeyRange, KeyValue, Op, Request, Txn},
    memory::Reservation,
    meter::too_slow,
};

pub(crate) use self::{census::KeyCensus, scan::ScanPositions};

/// The most keys that are read at a time.
const PAGE_KEYS: u64 = 1_000;

/// The most memory of a reply to KEYS, and the longest pattern, in bytes.
const REPLY_BYTES_MAX: usize = 48 << 20;
const PATTERN_BYTES_MAX: usize = 256;

/// A command that concerns all keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyspaceCommand {
    Scan,
    Keys,
    Random,
    Size,
    Flush,
}

/// The execution of one of these commands.
pub(crate) struct Listing<'a> {
    pub server: &'a RespServer,
    pub database: &'a RedisDatabase,
    pub context: &'a RequestContext,
    /// The memory of its connection, and the number of bytes of that which its reply cannot use.
    pub memory: &'a mut Reservation,
    pub held_bytes: usize,
}

/// The reason why an attempt has no result.
enum ListingStop {
    /// The command has this error.
    Failed(RespFrame),
    /// Its reply needs at least so many bytes, which are not available now.
    LacksMemory(usize),
    /// It reads more than a page, which one command at a time may do.
    LacksTurn,
}

type ListingResult<T = RespFrame> = Result<T, ListingStop>;

impl<E: Into<RespFrame>> From<E> for ListingStop {
    fn from(error: E) -> Self {
        ListingStop::Failed(error.into())
    }
}

/// The names that a listing has found, and their memory in bytes.
#[derive(Default)]
struct FoundNames {
    names: Vec<RespFrame>,
    bytes: usize,
}

impl Listing<'_> {
    /// Executes the command. The time of a long KEYS begins with its turn: side by side, many of them would all run out of time.
    pub async fn run(self, command: KeyspaceCommand, words: &[Bytes]) -> Fallible {
        let (gateway, mut context) = (&self.server.gateway, self.context.clone());
        let (patience, mut turn) = (gateway.remaining(&context), None);
        // A command that lacks something begins again when it has that, so that it keeps no page while it waits.
        loop {
            let listing = Listing {
                context: &context,
                memory: self.memory,
                ..self
            };
            let stop = match listing.attempt(command, words, turn.is_some()).await {
                Ok(reply) => return Ok(reply),
                Err(stop) => stop,
            };
            let remaining = gateway.remaining(&context);
            match stop {
                ListingStop::Failed(error) => return Err(error),
                ListingStop::LacksMemory(bytes) => {
                    self.memory.shrink(self.held_bytes);
                    (self.memory.cover(self.held_bytes + 2 * bytes, remaining)).await?;
                }
                ListingStop::LacksTurn => {
                    let reason = "too many calls of KEYS are in progress: use SCAN";
                    let taken = wait_within(remaining, reason, self.server.listing_turn.acquire());
                    turn = Some(taken.await?);
                    context = gateway.context(patience).for_caller(context.caller);
                }
            }
        }
    }

    async fn attempt(
        mut self,
        command: KeyspaceCommand,
        words: &[Bytes],
        has_turn: bool,
    ) -> ListingResult {
        let patience = self.server.gateway.remaining(self.context);
        let reply = match command {
            KeyspaceCommand::Scan => timeout(patience, self.scan(words)).await,
            KeyspaceCommand::Keys => timeout(patience, self.keys(&words[1], has_turn)).await,
            KeyspaceCommand::Random => timeout(patience, self.random_key()).await,
            KeyspaceCommand::Size => timeout(patience, self.size()).await,
            // The gateway tells whether a write that is late can have had an effect.
            KeyspaceCommand::Flush => return Ok(self.flush(words).await?),
        };
        reply.map_err(|_| too_slow())?
    }

    /// Returns the ranges that have all matches of a pattern.
    fn ranges_of(&self, pattern: &[u8]) -> Fallible<Vec<KeyRange>> {
        let bytes_max = rare::bound("a pattern", PATTERN_BYTES_MAX, 4);
        if pattern.len() > bytes_max {
            return Err(error(format_args!(
                "a pattern has at most {bytes_max} bytes"
            )));
        }
        Ok(self.database.ranges(&glob::literal_prefix(pattern)))
    }

    /// Adds the keys of a page that match a pattern, and have not expired. With `is_old`, they must also still exist.
    async fn add_matches(
        &mut self,
        found: &mut FoundNames,
        page: Vec<KeyValue>,
        pattern: &[u8],
        is_old: bool,
    ) -> ListingResult<()> {
        let gateway = &self.server.gateway;
        let mut pace = Pace::default();
        let mut matches = Vec::new();
        for kv in page {
            if glob::is_match_paced(pattern, self.database.name(&kv.key), &mut pace).await {
                matches.push(kv);
            }
        }
        // The vector of the names may be half empty.
        let entry_bytes = |kv: &KeyValue| 2 * size_of::<RespFrame>() + kv.key.len();
        found.bytes += matches.iter().map(entry_bytes).sum::<usize>();
        if !self.memory.try_cover(self.held_bytes + found.bytes) {
            return Err(ListingStop::LacksMemory(found.bytes));
        }
        for key in pages::existing(gateway, matches, is_old, self.context).await? {
            let name = Bytes::copy_from_slice(self.database.name(&key));
            found.names.push(RespFrame::Bulk(name));
        }
        Ok(())
    }

    async fn keys(&mut self, pattern: &[u8], has_turn: bool) -> ListingResult {
        let mut pages = KeyPages::new(self.ranges_of(pattern)?, 0);
        let mut found = FoundNames::default();
        let keys = match has_turn {
            true => PAGE_KEYS,
            false => rare::bound("the keys of a short listing", PAGE_KEYS as usize, 1) as u64,
        };
        while pages.position().is_some() {
            let page = pages.next(&self.server.gateway, keys, self.context).await?;
            if !has_turn && pages.position().is_some() {
                return Err(ListingStop::LacksTurn);
            }
            self.add_matches(&mut found, page, pattern, false).await?;
            if found.bytes > rare::bound("the size of a listing", REPLY_BYTES_MAX, 8) {
                return Err(error("the reply would be too large: use SCAN").into());
            }
        }
        Ok(RespFrame::Array(found.names))
    }

    /// Returns one of the keys that follow a random byte, or one of the first keys.
    async fn random_key(&mut self) -> ListingResult {
        let random_byte = Bytes::from(vec![self.server.draw() as u8]);
        for start in [random_byte, Bytes::new()] {
            let mut pages = KeyPages::new(self.database.ranges(b""), 0);
            pages.skip_to(&self.database.stored(&start));
            while pages.position().is_some() {
                let page = pages.next(&self.server.gateway, PAGE_KEYS, self.context);
                let page = page.await?;
                let mut found = FoundNames::default();
                self.add_matches(&mut found, page, b"*", false).await?;
                if let Some(place) = self.server.draw().checked_rem(found.names.len() as u64) {
                    return Ok(found.names.swap_remove(place as usize));
                }
            }
        }
        Ok(RespFrame::Null)
    }

    async fn flush(&self, words: &[Bytes]) -> Fallible {
        let is_mode = |word: &Bytes| matches!(keyword(word).as_str(), "sync" | "async");
        if words.len() > 2 || !words[1..].iter().all(is_mode) {
            return Err(syntax_error());
        }
        let settings = &self.server.settings;
        let is_all = words[0].eq_ignore_ascii_case(b"flushall");
        let database = if is_all {
            &settings.database
        } else {
            self.database
        };
        if database.is_unconfined() && !settings.allows_flush {
            return Err(error(
                "this would also delete the keys of etcd clients, such as Kubernetes: use another database than 0, or start the node with --resp-prefix or --resp-allow-flush",
            ));
        }
        let mut ranges = database.ranges(b"");
        ranges.extend(is_all.then(numbered_keys));
        let deletion = Txn {
            success: ranges.into_iter().map(Op::delete).collect(),
            ..Txn::default()
        };
        let gateway = &self.server.gateway;
        (gateway.commit_effects(Request::Txn(deletion), self.context)).await?;
        let user = self.context.caller.name();
        if is_all {
            tracing::warn!(target: "audit", user, "deleted all keys of all databases");
        } else {
            tracing::warn!(target: "audit", user, "deleted all keys of database {}", database.number());
        }
        Ok(OK)
    }
}
