//! The scripts that a node knows by their digests, and the command SCRIPT.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use super::{check_length, compile, failure, has_no_writes, interpreter};
use crate::{
    RespServer,
    commands::keyword,
    connection::describe::unknown_subcommand,
    frame::{Fallible, OK, RespFrame, coded, error},
    gateway::RequestContext,
};

/// The memory of all scripts, and that of one beside its source, in bytes.
const CACHE_BYTES_MAX: usize = 16 << 20;
const ENTRY_BYTES: usize = 256;

/// The sources by digest. The oldest make room; their clients send them again.
#[derive(Default)]
pub(crate) struct ScriptCache {
    sources: BTreeMap<String, Bytes>,
    /// The digests in the order of their arrival.
    order: VecDeque<String>,
    bytes: usize,
}

/// Returns the SHA-1 of a text in hexadecimal.
pub(super) fn digest_of(text: &[u8]) -> String {
    let digest = digest(&SHA1_FOR_LEGACY_USE_ONLY, text);
    let digits = digest
        .as_ref()
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15]);
    digits
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect()
}

impl ScriptCache {
    /// Returns the source with a digest in either case.
    pub(super) fn get(&self, digest: &[u8]) -> Option<Bytes> {
        let digest = str::from_utf8(digest).ok().filter(|it| it.len() == 40)?;
        self.sources.get(&digest.to_ascii_lowercase()).cloned()
    }

    /// Returns the number of sources.
    pub(crate) fn count(&self) -> usize {
        self.sources.len()
    }

    /// Adds a source, unless it is there.
    pub(super) fn add(&mut self, digest: String, source: &[u8]) {
        if self.sources.contains_key(&digest) {
            return;
        }
        self.bytes += ENTRY_BYTES + source.len();
        self.order.push_back(digest.clone());
        self.sources.insert(digest, Bytes::copy_from_slice(source));
        while self.bytes > CACHE_BYTES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= ENTRY_BYTES + self.sources.remove(&oldest).map_or(0, |it| it.len());
        }
    }
}

impl RespServer {
    /// Executes SCRIPT.
    pub(crate) async fn script(&self, words: &[Bytes], context: &RequestContext) -> Fallible {
        let is_mode = |word: &Bytes| matches!(keyword(word).as_str(), "sync" | "async");
        match (keyword(&words[1]).as_str(), &words[2..]) {
            ("load", [source]) => {
                check_length(source)?;
                has_no_writes(source)?;
                let copy = source.clone();
                let check = move || {
                    let compiled = interpreter().and_then(|lua| compile(&lua, &copy).map(drop));
                    compiled.map_err(|cause| failure(&cause))
                };
                self.run_lua(context, check).await??;
                let digest = digest_of(source);
                self.scripts.lock().add(digest.clone(), source);
                Ok(RespFrame::text(digest))
            }
            ("show", [digest]) => {
                let source = self.scripts.lock().get(digest).map(RespFrame::Bulk);
                source.ok_or_else(|| coded("NOSCRIPT No matching script."))
            }
            ("exists", digests @ [_, ..]) => {
                let exists = |digest: &Bytes| self.scripts.lock().get(digest).is_some().into();
                Ok(RespFrame::Array(digests.iter().map(exists).collect()))
            }
            ("flush", modes) if modes.len() <= 1 && modes.iter().all(is_mode) => {
                *self.scripts.lock() = ScriptCache::default();
                Ok(OK)
            }
            ("flush", _) => Err(error("SCRIPT FLUSH only support SYNC|ASYNC option")),
            // A script blocks no other client, and ends at its limits.
            ("kill", []) => Err(coded("NOTBUSY No scripts in execution right now.")),
            _ => Err(unknown_subcommand(words)),
        }
    }
}
