//! Events of registers: get, put, delete and compare-and-set, under the names that several systems use for them.

use std::borrow::Cow;

use base64::{Engine, engine::general_purpose::STANDARD};

use super::{
    FailedCas, HistoryFile, ReadError, ReadOptions,
    batch::{self, FileFacts, Mismatch, OperationSink},
    datum::Datum,
    fields::{EventPhase, Fields},
    unrecorded,
};
use crate::history::{
    COMPOSED, Call, EventClock, EventHead, EventKind, History, HistoryBuilder, InitialState,
    Operation, Outcome, Seen, Shown, TextBuffer, TextSpan,
};

/// Bytes of the input, or converted ones.
pub(super) type Bytes<'a> = Cow<'a, [u8]>;

impl HistoryFile<'_> {
    /// Reads the history of a key-value store.
    pub(crate) fn registers_with_facts(
        self,
        options: &ReadOptions,
    ) -> Result<(History, FileFacts), ReadError> {
        let mut reader = RegisterReader::default();
        let mut facts = batch::read(self, options, &mut reader)?;
        let mut history = History {
            faults: facts.faults.clone(),
            initial: facts.initial.clone().unwrap_or_default(),
            is_initial_assumed: facts.initial.is_none(),
            truncated: facts.truncated,
            ..reader.builder.finish(options.clock_error_us)
        };
        facts.unjudged = unrecorded::cut(&mut history, &facts.unrecorded);
        if let Some(value) = written_initial(&history) {
            history.initial = InitialState::Value(value.into());
        }
        Ok((history, facts))
    }
}

/// Returns the initial value as a number, list or map of the file, unless an operation reads or expects it as a string.
fn written_initial(history: &History) -> Option<Vec<u8>> {
    let InitialState::Value(text) = &history.initial else {
        return None;
    };
    let value = bytes("initial", Datum::of_argument(str::from_utf8(text).ok()?)).ok()?;
    let mut mentioned = history.operations.iter().flat_map(Operation::mentioned);
    (*value != **text && !mentioned.any(|span| history.text[span.range()] == **text))
        .then(|| value.into_owned())
}

#[derive(Default)]
struct RegisterReader {
    builder: HistoryBuilder,
    /// The distance by which the texts of the current block moved.
    moved: u32,
}

/// An event of an operation.
struct RegisterEvent {
    kind: EventKind<TextSpan>,
    /// The key that an answer repeats.
    key: Option<TextSpan>,
    /// The answer to a deletion does not say whether the key existed.
    is_blind: bool,
}

impl OperationSink for RegisterReader {
    type Body = RegisterEvent;

    #[inline]
    fn parse(
        fields: &mut Fields<'_>,
        options: &ReadOptions,
        texts: &mut TextBuffer,
    ) -> Result<RegisterEvent, String> {
        let kind = interpret(fields, options)?.map(|text| texts.add(&text));
        let key = fields
            .key
            .take()
            .filter(|key| matches!(kind, EventKind::Ok(_)) && *key != Datum::Nil);
        Ok(RegisterEvent {
            key: key.map(key_bytes).transpose()?.map(|key| texts.add(&key)),
            is_blind: matches!(kind, EventKind::Ok(Outcome::Delete { .. }))
                && fields.deleted.is_none(),
            kind,
        })
    }

    fn begin_block(&mut self, texts: &TextBuffer, _: usize) -> usize {
        let bytes = self.builder.bytes() + texts.len();
        if bytes > u32::MAX as usize {
            return usize::MAX;
        }
        self.moved = self.builder.texts.append(texts);
        bytes
    }

    #[inline]
    fn add(
        &mut self,
        head: EventHead,
        event: RegisterEvent,
        _: impl FnOnce() -> usize,
    ) -> Result<(), Mismatch> {
        let builder = &mut self.builder;
        if (event.key.is_some() || event.is_blind)
            && let Some(at) = builder.clock.in_progress(head)
        {
            let key = event
                .key
                .map(|key| builder.texts.get(key.moved(self.moved)));
            if let Some(key) = key.filter(|key| *key != builder.key(at)) {
                let (key, invoked) = (Shown(key), Shown(builder.key(at)));
                return Err(Mismatch::Other(format!(
                    "the answer has the key {key}, but its invocation has {invoked}"
                )));
            }
            builder.blind_deletes.extend(event.is_blind.then_some(at));
        }
        Ok(builder.add(head, event.kind.map(|span| span.moved(self.moved)))?)
    }

    fn clock(&mut self) -> &mut EventClock {
        &mut self.builder.clock
    }
}

/// The functions of a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Function {
    Get,
    Put,
    Delete,
    CompareAndSet,
}

impl Function {
    fn of(name: &str) -> Option<Function> {
        Some(match name {
            "get" | "read" | "r" => Function::Get,
            "put" | "write" | "w" => Function::Put,
            "delete" | "del" => Function::Delete,
            "compare_and_set" | "compare-and-set" | "cas" => Function::CompareAndSet,
            _ => return None,
        })
    }
}

/// Interprets an event. Errors: the problem with it.
fn interpret<'a>(
    fields: &mut Fields<'a>,
    options: &ReadOptions,
) -> Result<EventKind<Bytes<'a>>, String> {
    Ok(match fields.phase {
        Some(EventPhase::Invoke) => EventKind::Invoke(call(fields)?),
        Some(EventPhase::Ok) => answer(fields, options)?,
        Some(EventPhase::Fail) if is_failed_comparison(fields, options) => {
            EventKind::Ok(Outcome::CompareAndSet {
                succeeded: false,
                revision: None,
            })
        }
        Some(EventPhase::Fail) => EventKind::Fail(String::new()),
        _ => EventKind::Unknown(String::new()),
    })
}

/// Returns whether Jepsen's `:fail` means that the comparison failed. The alternative is that the request was refused,
/// for which Jepsen's clients give a reason.
fn is_failed_comparison(fields: &Fields<'_>, options: &ReadOptions) -> bool {
    let is_comparison =
        fields.function.as_deref().and_then(Function::of) == Some(Function::CompareAndSet);
    is_comparison
        && fields.is_jepsen
        && options.failed_cas == FailedCas::Compared
        && fields.reason.is_none()
        // Old logs have the error in the place of the value.
        && !matches!(fields.value, Some(Datum::Keyword(_)))
}

fn function(fields: &Fields<'_>) -> Result<Function, String> {
    let name = fields
        .function
        .as_deref()
        .ok_or("field `call`: is missing")?;
    let unknown = || {
        format!(
            "field `call`: `{name}` is none of put, get, delete, compare_and_set; for another system use --model"
        )
    };
    Function::of(name).ok_or_else(unknown)
}

fn call<'a>(fields: &mut Fields<'a>) -> Result<Call<Bytes<'a>>, String> {
    let function = function(fields)?;
    let key = match fields.key.take() {
        Some(key) => key_bytes(key)?,
        // Jepsen's histories of a single register name no key.
        None if fields.is_jepsen => Cow::Borrowed(&b""[..]),
        None => return Err("field `key`: is missing".to_owned()),
    };
    Ok(match function {
        Function::Get => Call::Get { key },
        Function::Delete => Call::Delete { key },
        Function::Put => Call::Put {
            key,
            value: required("value", fields.value.take())?,
        },
        Function::CompareAndSet => {
            let (expected, new) = match (
                fields.value.take(),
                fields.expected.take(),
                fields.new.take(),
            ) {
                (Some(Datum::List(pair)), None, None) => match <[Datum<'a>; 2]>::try_from(pair) {
                    Ok([expected, new]) => (Some(expected), Some(new)),
                    Err(_) => return Err("field `value`: expected `[old new]`".to_owned()),
                },
                (_, expected, new) => (expected, new),
            };
            Call::CompareAndSet {
                key,
                expected: optional("expected", expected.ok_or("field `expected`: is missing")?)?,
                new: required("new", new)?,
            }
        }
    })
}

fn answer<'a>(
    fields: &mut Fields<'a>,
    options: &ReadOptions,
) -> Result<EventKind<Bytes<'a>>, String> {
    let function = function(fields)?;
    let revision = fields.revision;
    Ok(EventKind::Ok(match function {
        Function::Put => Outcome::Put { revision },
        Function::Delete => Outcome::Delete {
            deleted: fields.deleted.unwrap_or(true),
            revision,
        },
        Function::CompareAndSet => Outcome::CompareAndSet {
            succeeded: match fields.succeeded {
                None if fields.is_jepsen => true,
                None => return Err("field `succeeded`: is missing".to_owned()),
                Some(succeeded) => succeeded,
            },
            revision,
        },
        Function::Get => {
            let value = fields.value.take().ok_or("field `value`: is missing")?;
            if value == Datum::Nil && options.skips_nil(fields.is_jepsen) {
                return Ok(EventKind::Fail(String::new()));
            }
            let mod_revision = fields.mod_revision;
            let seen = optional("value", value)?.map(|value| Seen {
                value,
                mod_revision,
            });
            Outcome::Get { seen, revision }
        }
    }))
}

fn required<'a>(name: &str, value: Option<Datum<'a>>) -> Result<Bytes<'a>, String> {
    let value = value.ok_or_else(|| format!("field `{name}`: is missing"))?;
    bytes(name, value)
}

fn bytes<'a>(name: &str, value: Datum<'a>) -> Result<Bytes<'a>, String> {
    let bytes = optional(name, value)?;
    bytes.ok_or_else(|| format!("field `{name}`: is null, which is no value"))
}

/// Converts a value to bytes; `None` if it stands for an absent key.
fn optional<'a>(name: &str, value: Datum<'a>) -> Result<Option<Bytes<'a>>, String> {
    if let Datum::Map(entries) = &value
        && let [(Datum::Text(key), Datum::Text(text))] = &entries[..]
        && key == "base64"
    {
        let bytes = STANDARD.decode(&text[..]);
        let bytes = bytes.map_err(|error| format!("field `{name}`: is not base64: {error}"))?;
        return Ok(Some(Cow::Owned(bytes)));
    }
    let text = match value {
        Datum::Nil => return Ok(None),
        Datum::Text(text) => text,
        Datum::List(_) | Datum::Map(_) => {
            return Ok(Some(Cow::Owned(
                [COMPOSED, value.canonical().as_bytes()].concat(),
            )));
        }
        _ => value.canonical(),
    };
    Ok(Some(match text {
        Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
        Cow::Owned(text) => Cow::Owned(text.into_bytes()),
    }))
}

/// Converts a key. A list or map is named by its canonical text.
pub(super) fn key_bytes(key: Datum<'_>) -> Result<Bytes<'_>, String> {
    let is_composed = key.is_composed();
    let key = bytes("key", key)?;
    Ok(match key.strip_prefix(COMPOSED) {
        Some(text) if is_composed => Cow::Owned(text.to_vec()),
        _ => key,
    })
}
