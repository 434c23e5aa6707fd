//! All that the clients have seen, and its judgement.
//!
//! A watch of each cluster records its revisions. The source's, and after a promotion the mirror's, are the one true history. Every
//! answer must fit that history, at a revision that is not older than any answer about its key that came before the request.

use std::collections::BTreeMap;

use bytes::Bytes;
use sisyphus::rpc::proto::mvccpb::KeyValue;

/// The keys that each revision has changed; `None` for a deletion.
type SeenRevisions = BTreeMap<i64, BTreeMap<Bytes, Option<KeyValue>>>;

/// The observations of a run.
#[derive(Default)]
pub(super) struct SeenHistory {
    pub source: WatchedRevisions,
    pub mirror: WatchedRevisions,
    /// The latest revision that a client has asked to compact.
    compacted: i64,
    /// The latest revision of each key that an answer has shown.
    floors: BTreeMap<Bytes, i64>,
    answers: Vec<SeenAnswer>,
    /// The time before which each lease must not end, in microseconds.
    pub promises: BTreeMap<i64, u64>,
    /// The first violation that was evident at once.
    pub violation: Option<String>,
}

/// The revisions that the watch of one cluster has shown.
#[derive(Default)]
pub(super) struct WatchedRevisions {
    /// The revision after which it began; `None` before its cluster has.
    pub after: Option<i64>,
    revisions: SeenRevisions,
}

/// An answer about one key.
pub(super) struct SeenAnswer {
    /// The request in words.
    pub request: String,
    pub key: Bytes,
    /// The key's floor when the request was sent.
    pub floor: i64,
    pub claim: AnswerClaim,
}

/// The statement of an answer.
pub(super) enum AnswerClaim {
    /// The key was so at this revision.
    Read(i64, Option<KeyValue>),
    /// It got this value, or was deleted, at this revision.
    Written(i64, Option<Bytes>),
    /// It never gets this value.
    Refused(Bytes),
    /// It gets this value once at most.
    Unknown(Bytes),
}

impl WatchedRevisions {
    /// Returns the last revision that has been shown, or need not be.
    pub fn last(&self) -> Option<i64> {
        self.revisions.keys().next_back().copied().or(self.after)
    }

    /// Records the change of a key. `since` was the last revision before its response. Errors: the watch goes back.
    pub fn add(&mut self, since: i64, kv: KeyValue, is_put: bool) -> Result<(), String> {
        let revision = kv.mod_revision;
        let is_in_order = revision > since && Some(revision) >= self.last();
        let key = kv.key.clone();
        let changes = self.revisions.entry(revision).or_default();
        if changes.insert(key, is_put.then_some(kv)).is_some() || !is_in_order {
            return Err(format!("a watch repeats revision {revision}"));
        }
        Ok(())
    }
}

impl SeenHistory {
    /// Records a violation, unless there is one.
    pub fn fail(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }

    /// Has the watch of the mirror begin with the revisions that its import must have.
    pub fn begin_mirror(&mut self) {
        self.mirror.after = Some(self.compacted);
    }

    /// Returns a revision to compact, which both watches have passed.
    pub fn next_compaction(&mut self) -> Option<i64> {
        let source = self.source.last()?;
        let revision = self
            .mirror
            .last()
            .map_or(source, |mirror| mirror.min(source));
        (revision > self.compacted).then(|| {
            self.compacted = revision;
            revision
        })
    }

    /// Returns the floor of a key.
    pub fn floor(&self, key: &Bytes) -> i64 {
        self.floors.get(key).copied().unwrap_or(0)
    }

    /// Records an answer.
    pub fn add(&mut self, answer: SeenAnswer) {
        let shown = match &answer.claim {
            AnswerClaim::Read(_, kv) => kv.as_ref().map_or(0, |kv| kv.mod_revision),
            AnswerClaim::Written(revision, _) => *revision,
            AnswerClaim::Refused(_) | AnswerClaim::Unknown(_) => 0,
        };
        let floor = self.floors.entry(answer.key.clone()).or_default();
        *floor = shown.max(*floor);
        self.answers.push(answer);
    }

    /// Records that a lease has been seen to end.
    pub fn end_lease(&mut self, id: i64, now_us: u64) {
        if let Some(promised_us) = self.promises.remove(&id).filter(|it| *it > now_us) {
            let early_ms = (promised_us - now_us) / 1_000;
            self.fail(format!("lease {id} has ended {early_ms} ms too early"));
        }
    }

    /// Judges everything. `followed` is the last revision that the mirror has from its source.
    pub fn check(&self, followed: i64) -> Result<(), String> {
        let source = &self.source.revisions;
        let mirror = &self.mirror.revisions;
        if let Some((revision, _)) = source.range(followed + 1..).next() {
            return Err(format!(
                "the source has made revision {revision}, although the mirror has taken over after {followed}"
            ));
        }
        let imported = self.mirror.after.unwrap_or(0);
        let revisions = source.keys().chain(mirror.keys());
        let mut shared = revisions.filter(|it| (imported + 1..=followed).contains(it));
        if let Some(revision) = shared.find(|it| source.get(it) != mirror.get(it)) {
            let [theirs, own] = [source, mirror].map(|it| it.get(revision));
            return Err(format!(
                "revision {revision} is {theirs:?} in the source, and {own:?} in the mirror"
            ));
        }
        let mut keys = BTreeMap::<&Bytes, BTreeMap<i64, Option<&KeyValue>>>::new();
        for (revision, changes) in source.iter().chain(mirror.range(followed + 1..)) {
            for (key, kv) in changes {
                keys.entry(key).or_default().insert(*revision, kv.as_ref());
            }
        }
        for answer in &self.answers {
            let judged = answer.check(keys.entry(&answer.key).or_default());
            judged.map_err(|what| format!("{} {what}", answer.request))?;
        }
        Ok(())
    }
}

impl SeenAnswer {
    /// Errors: the way in which it contradicts the true changes of its key.
    fn check(&self, changes: &BTreeMap<i64, Option<&KeyValue>>) -> Result<(), String> {
        let floor = self.floor;
        let count = |value: &Bytes| {
            changes
                .values()
                .flatten()
                .filter(|kv| kv.value == value)
                .count()
        };
        match &self.claim {
            AnswerClaim::Read(revision, _) if *revision < floor => Err(format!(
                "is stale: it saw revision {revision} after an answer with {floor}"
            )),
            AnswerClaim::Read(revision, kv) => {
                let real = changes
                    .range(..=revision)
                    .next_back()
                    .and_then(|(_, kv)| *kv);
                let error = || format!("saw {kv:?} at revision {revision}, which has {real:?}");
                (real == kv.as_ref()).then_some(()).ok_or_else(error)
            }
            AnswerClaim::Written(revision, _) if *revision <= floor => Err(format!(
                "got revision {revision} after an answer with {floor}"
            )),
            AnswerClaim::Written(revision, value)
                if changes.get(revision).map(|kv| kv.map(|kv| &kv.value))
                    != Some(value.as_ref()) =>
            {
                Err(format!(
                    "was acknowledged at revision {revision}, and is lost"
                ))
            }
            AnswerClaim::Refused(value) if count(value) > 0 => {
                Err("was refused, and has had an effect".to_owned())
            }
            AnswerClaim::Written(_, Some(value)) | AnswerClaim::Unknown(value)
                if count(value) > 1 =>
            {
                Err("was executed twice".to_owned())
            }
            _ => Ok(()),
        }
    }
}
