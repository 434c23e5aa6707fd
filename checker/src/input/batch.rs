//! The reader of all models: blocks are parsed on several threads, and their events are assembled in order.

use std::{
    collections::BTreeSet,
    sync::mpsc::{Receiver, SyncSender, sync_channel},
    thread,
};

use super::{
    HistoryFile, ReadError, ReadOptions,
    fields::{Fields, UNREAD_MAX},
    layout::{BlockEnd, Layout, read_events},
    roles::{self, ClientNames, EventRole},
    source::{TextBlock, position},
    unrecorded::{Unjudged, UnrecordedKeys},
};
use crate::history::{EventClock, EventHead, FaultMark, InitialState, PairError, TextBuffer};

/// The length of a short event. Room for that many events in a block spares copying them as they grow.
const EVENT_BYTES: usize = 56;

/// A receiver of the events of clients, which builds the operations of one family of models.
pub(super) trait OperationSink {
    /// The part of an event that depends on the family.
    type Body: Send;

    /// Interprets an event, on any thread. It may store texts in the buffer of its block. Errors: the problem with it.
    fn parse(
        fields: &mut Fields<'_>,
        options: &ReadOptions,
        texts: &mut TextBuffer,
    ) -> Result<Self::Body, String>;

    /// Takes over the texts of the next block, and returns the memory in use with that block; `usize::MAX` if it is full.
    fn begin_block(&mut self, texts: &TextBuffer, block_bytes: usize) -> usize;

    /// Adds the next event. `line` returns its line.
    fn add(
        &mut self,
        head: EventHead,
        body: Self::Body,
        line: impl FnOnce() -> usize,
    ) -> Result<(), Mismatch>;

    /// Returns the clock that pairs the events.
    fn clock(&mut self) -> &mut EventClock;
}

/// The reason why an event does not fit the ones before it.
pub(super) enum Mismatch {
    /// It belongs to no operation.
    Pair(PairError),
    /// It has another problem.
    Other(String),
}

impl From<PairError> for Mismatch {
    fn from(error: PairError) -> Mismatch {
        Mismatch::Pair(error)
    }
}

/// Facts about a file apart from its operations.
#[derive(Clone, Debug, Default)]
pub(crate) struct FileFacts {
    /// The number of complete events.
    pub events: usize,
    /// The number of events by which a process without an operation reported its own end.
    pub idle_reports: usize,
    /// The number of lines of a log that are no events.
    pub other_lines: usize,
    /// The faults that were injected.
    pub faults: Vec<FaultMark>,
    /// The state at the beginning, if the user or the file states it.
    pub initial: Option<InitialState>,
    /// The last event was incomplete and is left out.
    pub truncated: bool,
    /// The values are the pairs `[key value]` of `jepsen.independent`.
    pub is_independent: bool,
    /// The events have Jepsen's names.
    pub is_jepsen: bool,
    /// The numbers of the clients that have names.
    pub names: ClientNames,
    /// The names of the fields that have no meaning for the checker.
    pub unread_fields: BTreeSet<String>,
    /// The marks of writes that the file lacks, each with the index of the event after it.
    pub unrecorded: Vec<(u32, UnrecordedKeys)>,
    /// The parts of the history that those marks have taken out.
    pub unjudged: Unjudged,
}

/// The events of a block.
struct EventBatch<B> {
    block: TextBlock,
    texts: TextBuffer,
    /// The events, with their positions in the block.
    events: Vec<(usize, EventHead, B)>,
    /// The names of clients, with the indexes of their events.
    names: Vec<(usize, String)>,
    faults: Vec<FaultMark>,
    /// The stated beginnings, with their positions in the block.
    beginnings: Vec<(usize, InitialState)>,
    /// The marks of unrecorded writes, with the indexes of the events after them.
    unrecorded: Vec<(usize, UnrecordedKeys)>,
    unread_fields: Vec<String>,
    end: BlockEnd,
}

/// A thread that parses blocks. It has at most two in progress.
struct Parser<B> {
    blocks: SyncSender<TextBlock>,
    batches: Receiver<Result<EventBatch<B>, ReadError>>,
}

/// Passes all events of a file to `sink`.
pub(super) fn read<S: OperationSink>(
    file: HistoryFile<'_>,
    options: &ReadOptions,
    sink: &mut S,
) -> Result<FileFacts, ReadError> {
    let HistoryFile {
        mut source,
        layout,
        first,
        survey,
    } = file;
    let is_independent = survey.is_independent();
    let parse = move |block| parse::<S>(block, layout, is_independent, options);
    sink.clock().joined = options.clock_error_us.is_some();
    let facts = FileFacts {
        is_independent,
        is_jepsen: survey.is_jepsen,
        ..FileFacts::default()
    };
    let mut assembly = Assembly {
        sink,
        options,
        facts,
    };
    let is_small = first.is_last;
    assembly.add(parse(first)?)?;
    if is_small {
        return assembly.finish();
    }
    thread::scope(|scope| {
        let parsers: Vec<Parser<S::Body>> = (0..options.threads.max(1))
            .map(|_| {
                let (blocks, incoming) = sync_channel::<TextBlock>(2);
                let (outgoing, batches) = sync_channel(2);
                scope.spawn(move || {
                    for block in incoming {
                        if outgoing.send(parse(block)).is_err() {
                            return;
                        }
                    }
                });
                Parser { blocks, batches }
            })
            .collect();
        // The threads take turns, so the batches arrive in the order of the blocks.
        let (mut sent, mut received, mut is_over) = (0, 0, false);
        loop {
            while !is_over && sent < received + 2 * parsers.len() {
                match source.next()? {
                    Some(block) => {
                        let parser = &parsers[sent % parsers.len()];
                        parser
                            .blocks
                            .send(block)
                            .expect("a parser runs until the end");
                        sent += 1;
                    }
                    None => is_over = true,
                }
            }
            if received == sent {
                return assembly.finish();
            }
            let batch = parsers[received % parsers.len()].batches.recv();
            assembly.add(batch.expect("a parser answers each block")?)?;
            received += 1;
        }
    })
}

fn parse<S: OperationSink>(
    block: TextBlock,
    layout: Layout,
    is_independent: bool,
    options: &ReadOptions,
) -> Result<EventBatch<S::Body>, ReadError> {
    let mut texts = TextBuffer::default();
    let expected = block.text.len().min(1 << 20) / EVENT_BYTES;
    let (mut events, mut names) = (Vec::with_capacity(expected), Vec::new());
    let (mut faults, mut beginnings) = (Vec::new(), Vec::new());
    let mut unrecorded = Vec::new();
    let mut unread_fields = Vec::new();
    let parsed = read_events(&block.text, layout, |fields| {
        match roles::classify(fields)? {
            EventRole::Begin(initial) => beginnings.push((fields.at, initial)),
            EventRole::Unrecorded(keys) => unrecorded.push((events.len(), keys)),
            EventRole::Fault(fault) => faults.push(fault),
            EventRole::Client(head, name) => {
                roles::split_key(fields, is_independent)?;
                names.extend(name.map(|name| (events.len(), name)));
                events.push((fields.at, head, S::parse(fields, options, &mut texts)?));
            }
        }
        if fields.unread.len() > unread_fields.len() {
            unread_fields.clone_from(&fields.unread);
        }
        Ok(())
    });
    let end = parsed.map_err(|error| ReadError::syntax(block.position(error.at), error.problem))?;
    Ok(EventBatch {
        block,
        texts,
        events,
        names,
        faults,
        beginnings,
        unrecorded,
        unread_fields,
        end,
    })
}

impl TextBlock {
    /// Returns the line and the column of a byte in the file.
    fn position(&self, at: usize) -> (usize, usize) {
        position(self.text.as_bytes(), self.lines_before, at)
    }
}

/// A history in the making.
struct Assembly<'a, S> {
    sink: &'a mut S,
    options: &'a ReadOptions,
    facts: FileFacts,
}

impl<S: OperationSink> Assembly<'_, S> {
    fn add(&mut self, batch: EventBatch<S::Body>) -> Result<(), ReadError> {
        let block = &batch.block;
        if self.sink.begin_block(&batch.texts, block.text.len()) >= self.options.memory_bytes {
            return Err(ReadError::TooLarge);
        }
        for (at, initial) in &batch.beginnings {
            let is_first =
                self.facts.events == 0 && batch.events.first().is_none_or(|(first, ..)| at < first);
            let begun = self.begin(initial, is_first);
            begun.map_err(|problem| ReadError::syntax(block.position(*at), problem))?;
        }
        self.facts.events += batch.events.len() + batch.faults.len() + batch.beginnings.len();
        self.facts.events += batch.unrecorded.len();
        let mut unrecorded = batch.unrecorded.into_iter().peekable();
        let mut names = batch.names.into_iter().peekable();
        let (mut line, mut counted) = (block.lines_before + 1, 0);
        for (index, (at, mut head, body)) in batch.events.into_iter().enumerate() {
            while let Some((_, keys)) = unrecorded.next_if(|(before, _)| *before == index) {
                self.mark(keys);
            }
            let name = names.next_if(|(named, _)| *named == index);
            let numbered = self
                .facts
                .names
                .number(&mut head, name.map(|(_, name)| name));
            let line = || {
                let skipped = &block.text.as_bytes()[counted..at];
                line += skipped.iter().filter(|byte| **byte == b'\n').count();
                counted = at;
                line
            };
            let added = numbered.map_err(Mismatch::Other);
            added
                .and_then(|()| self.sink.add(head, body, line))
                .map_err(|mismatch| match mismatch {
                    Mismatch::Pair(problem) => ReadError::Pair {
                        line: block.position(at).0,
                        problem,
                    },
                    Mismatch::Other(problem) => ReadError::syntax(block.position(at), problem),
                })?;
        }
        unrecorded.for_each(|(_, keys)| self.mark(keys));
        let room = UNREAD_MAX.saturating_sub(self.facts.unread_fields.len());
        let unread_fields = batch.unread_fields.into_iter().take(room);
        self.facts.unread_fields.extend(unread_fields);
        self.facts.faults.extend(batch.faults);
        self.facts.other_lines += batch.end.other_lines;
        self.facts.truncated = batch.end.is_truncated;
        match batch.end.is_truncated && !block.is_last {
            true => Err(ReadError::split_event(block.position(usize::MAX))),
            false => Ok(()),
        }
    }

    /// Notes the mark of an unrecorded write. In joined logs its line says nothing about its time, so it counts from the beginning.
    fn mark(&mut self, keys: UnrecordedKeys) {
        let clock = self.sink.clock();
        let event = if clock.joined { 0 } else { clock.events };
        self.facts.unrecorded.push((event, keys));
    }

    /// Notes a `begin` line. Joined logs may have one each, and keys are absent only if all of them say so.
    fn begin(&mut self, initial: &InitialState, is_first: bool) -> Result<(), String> {
        if !is_first && self.options.clock_error_us.is_none() {
            let problem = "field `kind`: `begin` stands on the first line only; if the file joins several logs, use --clock-error";
            return Err(problem.to_owned());
        }
        if self.facts.initial != Some(InitialState::Unknown) {
            self.facts.initial = Some(initial.clone());
        }
        Ok(())
    }

    fn finish(mut self) -> Result<FileFacts, ReadError> {
        let clock = self.sink.clock();
        match self.options.clock_error_us {
            _ if clock.events == 0 => return Err(ReadError::Empty),
            Some(_) if clock.lacks_times => return Err(ReadError::NoTimes),
            None if clock.misplaced > 0 => {
                let operations = clock.misplaced;
                return Err(ReadError::Misplaced { operations });
            }
            _ => {}
        }
        self.facts.idle_reports = clock.idle_reports;
        self.facts.initial = self.options.initial.clone().or(self.facts.initial);
        Ok(self.facts)
    }
}
