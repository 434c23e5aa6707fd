//! The scripts that a node knows by their digests, and the command SCRIPT.

use std::{
    collections::{BTreeMap, VecDeque},
    rc::Rc,
};

use bytes::Bytes;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use super::{
    FIRST_SCRIPT_BYTES, InstructionMeter, check_length, failure, has_no_writes,
    interpreter::{compile, new_lua},
    limits::start_instructions,
};
use crate::{
    RespServer,
    commands::keyword,
    connection::describe::unknown_subcommand,
    env::rare,
    frame::{Fallible, OK, RespFrame, coded, error},
    gateway::RequestContext,
    machine::{AuthError, Refusal},
    meter::{RunLimit, UnitAbort, WorkMeter, quick_work},
    node::RequestError,
    threads::ThreadLane,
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
        while self.bytes > rare::bound("the memory of scripts", CACHE_BYTES_MAX, 1 << 10)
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
                self.check_syntax(source.clone(), context).await?;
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
                self.gateway
                    .confirm_root(context)
                    .await
                    .map_err(needs_administrator)?;
                *self.scripts.lock() = ScriptCache::default();
                Ok(OK)
            }
            ("flush", _) => Err(error("SCRIPT FLUSH only support SYNC|ASYNC option")),
            ("kill", []) => {
                let settings = self.gateway.recent_settings(context).await?;
                let is_administrator = settings.auth.is_unrestricted(&context.caller);
                let owner = (!is_administrator).then(|| context.caller.name());
                match self.threads.kill(owner) {
                    0 => Err(coded("NOTBUSY No scripts in execution right now.")),
                    _ => Ok(OK),
                }
            }
            _ => Err(unknown_subcommand(words)),
        }
    }

    /// Errors: a source cannot be compiled.
    async fn check_syntax(&self, source: Bytes, context: &RequestContext) -> Fallible<()> {
        let instructions = start_instructions(&source);
        let lane = if instructions > quick_work() {
            ThreadLane::SlowScripts
        } else {
            ThreadLane::QuickScripts
        };
        let limit = RunLimit::Until(context.deadline_us, None);
        let clock = self.clock.clone();
        let check = move || {
            let work = Rc::new(WorkMeter::new(limit, clock));
            let compiled = InstructionMeter::new(work.clone())
                .charge(instructions)
                .and_then(|()| new_lua(FIRST_SCRIPT_BYTES))
                .and_then(|lua| compile(&lua, &source).map(drop));
            match (work.end_unit(), compiled) {
                (Some(UnitAbort::Refused(refusal)), _) => Err(refusal),
                // Its runs compile it with more.
                (_, Err(mlua::Error::MemoryError(_))) => Ok(()),
                (_, compiled) => compiled.map_err(|cause| failure(&cause)),
            }
        };
        self.run_on_thread(lane, context, check).await?
    }
}

/// Returns the reply to a caller who may not flush the scripts of all users.
fn needs_administrator(failure: RequestError) -> RespFrame {
    match failure {
        RequestError::Refused(Refusal::Auth(AuthError::PermissionDenied)) => {
            coded("NOPERM SCRIPT FLUSH needs a user with the role root")
        }
        other => other.into(),
    }
}
