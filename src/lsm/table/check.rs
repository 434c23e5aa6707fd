//! Verification of a table: every byte is read from the disk, past the cache.

use bytes::Bytes;
use serde::Serialize;

use super::{
    block::{Block, BlockCursor},
    format::{Handle, Properties},
    reader::{BlockKind, Table, TableTail},
    value_blocks::{ForeignUses, ValueReference},
};
use crate::env::rare;
use crate::lsm::{
    error::{LsmError, Result},
    key_version::{KeyVersion, Seq, order},
    yielding::Yielder,
};

/// The most findings that a report lists; further ones are only counted.
const FINDINGS_MAX: usize = 1000;

/// A corruption, or an error that prevented a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[error("{file} is {} at byte {offset}: {what}", if *.is_corrupt { "corrupt" } else { "unreadable" })]
pub struct Finding {
    /// The file, as a path on its disk.
    pub file: String,
    /// The offset in the file, in bytes; 0 if the whole file is affected.
    pub offset: u64,
    /// The data that was expected there, or the error.
    pub what: String,
    /// True if the content is wrong, false if it could not be read.
    pub is_corrupt: bool,
}

/// The result of a verification.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct VerifyReport {
    /// The number of tables that were checked.
    pub tables: u64,
    /// The number of blocks that were read.
    pub blocks: u64,
    /// The size of these blocks, in bytes.
    pub bytes: u64,
    /// The number of versions in them.
    pub entries: u64,
    /// The findings, at most 1000. Empty if the database is intact.
    pub findings: Vec<Finding>,
    /// The number of findings beyond those.
    pub more_findings: u64,
}

impl VerifyReport {
    /// Adds an error that a file caused.
    pub(crate) fn find(&mut self, file: &str, error: &LsmError) {
        let (file, offset, what) = match error {
            LsmError::Corrupt { file, offset, what } => {
                (file.as_str(), *offset, format!("expected {what}"))
            }
            other => (file, 0, other.to_string()),
        };
        let finding = Finding {
            file: file.to_owned(),
            offset,
            what,
            is_corrupt: error.is_damage(),
        };
        let findings_max = rare::bound("findings in a report", FINDINGS_MAX, 1);
        match self.findings.len() < findings_max {
            true => self.findings.push(finding),
            false => self.more_findings += 1,
        }
    }
}

/// The state of a check on its way through a table.
struct Check<'a> {
    table: &'a Table,
    tail: TableTail,
    /// The last version that was read.
    last: Option<(Vec<u8>, Seq)>,
    /// The properties of the table, counted anew.
    counted: Properties,
    /// The value blocks that were read last, of a value file and of the table itself.
    values: [Option<((u64, Handle), Block)>; 2],
    /// The size of the blocks in value files that were referred to.
    foreign_bytes: u64,
    foreign_uses: ForeignUses,
    /// The number of own value blocks that were read.
    value_blocks: usize,
}

impl Table {
    /// Reads the whole table from the disk and checks the checksums, the order of versions, the
    /// filter, the index, the range tombstones and the properties.
    pub(crate) async fn check(&self, report: &mut VerifyReport, yielder: &mut Yielder<'_>) {
        report.tables += 1;
        match self.read_tail().await {
            Ok(tail) => Check::new(self, tail).run(report, yielder).await,
            Err(error) => report.find(&self.path, &error),
        }
        yielder.turn().await;
    }
}

impl<'a> Check<'a> {
    fn new(table: &'a Table, tail: TableTail) -> Self {
        Check {
            table,
            tail,
            last: None,
            counted: Properties::default(),
            values: [None, None],
            foreign_bytes: 0,
            foreign_uses: ForeignUses::default(),
            value_blocks: 0,
        }
    }

    async fn run(mut self, report: &mut VerifyReport, yielder: &mut Yielder<'_>) {
        let mut is_whole = true;
        for slot in 0..self.tail.index.len() {
            let Some(handle) = self.tail.index.handle(slot) else {
                break;
            };
            if let Err(error) = self.check_block(slot, handle, report, yielder).await {
                report.find(&self.table.path, &error);
                is_whole = false;
            }
            report.blocks += 1;
            report.bytes += handle.length;
        }
        let table = self.table;
        if is_whole && let Err(error) = self.check_properties() {
            report.find(&table.path, &error);
        }
    }

    async fn check_block(
        &mut self,
        slot: usize,
        handle: Handle,
        report: &mut VerifyReport,
        yielder: &mut Yielder<'_>,
    ) -> Result<()> {
        let block = self.read_block(handle, BlockKind::Data, yielder).await?;
        let mut cursor = BlockCursor::new(block);
        let broken = |error| self.table.block_error(handle, error);
        cursor.advance().map_err(broken)?;
        while let Some(entry) = cursor.entry() {
            if let Some(what) = self.flaw(slot, entry) {
                return Err(LsmError::corrupt(&self.table.path, handle.offset, what));
            }
            self.count(entry);
            report.entries += 1;
            if let Some(stored) = cursor.value().filter(|stored| stored.is_reference) {
                self.check_value(handle, &stored.bytes, report, yielder)
                    .await?;
            }
            let broken = |error| self.table.block_error(handle, error);
            cursor.advance().map_err(broken)?;
        }
        Ok(())
    }

    /// Reads a block, and counts its size before compression: the work of a check grows with that.
    async fn read_block(
        &self,
        handle: Handle,
        kind: BlockKind,
        yielder: &mut Yielder<'_>,
    ) -> Result<Block> {
        let block = self.table.read_block(handle, kind).await;
        if yielder.count(block.as_ref().map_or(handle.length as usize, Block::len)) {
            yielder.turn().await;
        }
        block
    }

    /// Checks the value that an entry of the data block `from` refers to.
    async fn check_value(
        &mut self,
        from: Handle,
        reference: &Bytes,
        report: &mut VerifyReport,
        yielder: &mut Yielder<'_>,
    ) -> Result<()> {
        let table = self.table;
        let reference = ValueReference::decode(table, &self.tail, from, reference)?;
        let place @ (file, handle) = (reference.file, reference.block);
        let is_own = file == table.info().id;
        if !is_own {
            self.foreign_bytes += self.foreign_uses.count(&reference);
        }
        // The values of an own block may lie between those in other files.
        let slot = usize::from(is_own);
        let block = match self.values[slot].take().filter(|(last, _)| *last == place) {
            Some((_, block)) => block,
            None => {
                self.value_blocks += usize::from(is_own);
                report.blocks += 1;
                report.bytes += handle.length;
                self.read_block(handle, BlockKind::Values(file), yielder)
                    .await?
            }
        };
        reference.bytes_in(table, &self.values[slot].insert((place, block)).1)?;
        Ok(())
    }

    /// Returns the rule that a version of block `slot` violates; `None` if it is valid.
    fn flaw(&self, slot: usize, entry: KeyVersion<'_>) -> Option<&'static str> {
        let last = self.last.as_ref().map(|(key, seq)| (key.as_slice(), *seq));
        if last.is_some_and(|last| !order(last, (entry.key, entry.seq)).is_lt()) {
            return Some("versions in their order");
        }
        if !self.tail.filter.may_contain(entry.key) {
            return Some("a key that the filter knows");
        }
        match self.table.find(&self.tail, entry.key, entry.seq, None) {
            Ok(found) if found == slot => None,
            _ => Some("a version in the block where the index looks for it"),
        }
    }

    fn count(&mut self, entry: KeyVersion<'_>) {
        let counted = &mut self.counted;
        let is_first = self.last.is_none();
        let (key, seq) = self.last.get_or_insert_default();
        let is_new = is_first || key != entry.key;
        key.clear();
        key.extend_from_slice(entry.key);
        *seq = entry.seq;
        if is_first {
            counted.smallest = key.clone().into();
            counted.seq_min = entry.seq;
        }
        counted.entries += 1;
        counted.keys += u64::from(is_new);
        counted.tombstones += u64::from(entry.value.is_none());
        counted.seq_min = counted.seq_min.min(entry.seq);
        counted.seq_max = counted.seq_max.max(entry.seq);
    }

    fn check_properties(mut self) -> Result<()> {
        if let Some((key, _)) = &self.last {
            self.counted.end = [key.as_slice(), &[0]].concat().into();
        }
        self.counted
            .add_range_tombstones(self.tail.tombstones.fragments());
        let has_read_all = self.value_blocks == self.tail.index.value_blocks()
            && self.foreign_bytes == self.table.info().values.files.used_bytes();
        match has_read_all && self.counted == self.table.info().properties {
            true => Ok(()),
            false => {
                let what = "versions that match the properties of the table";
                let end = self.table.info().bytes;
                Err(LsmError::corrupt(&self.table.path, end, what))
            }
        }
    }
}
