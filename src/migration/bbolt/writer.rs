//! Writes a database from its first page to its last one, with one unfinished page for each level of a tree in memory.
//!
//! A page follows the pages that it refers to. The meta pages are the exception: they come first, and are known last.

use bytes::Bytes;

use super::{
    meta::BboltMeta,
    page::{BRANCH, ELEMENT_BYTES, HEAD_BYTES, IS_BUCKET, LEAF},
};

/// The kinds of the pages at the beginning of a file: two meta pages, and an empty free list.
const FIRST_PAGES: [u16; 3] = [4, 4, 16];

/// The page of the free list.
const FREE_LIST: u64 = 2;

/// The fewest children of a branch. bbolt panics when it rebalances an only child.
const CHILDREN_MIN: usize = 2;

/// The sizes in a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BboltShape {
    /// The size of a page in bytes.
    pub page_bytes: usize,
    /// The size up to which a leaf or a branch is filled, in bytes. One of several pages wastes less of its last one.
    pub node_bytes: usize,
}

/// A database that is being written, bucket by bucket.
pub(crate) struct BboltWriter {
    shape: BboltShape,
    /// The pages that were not taken yet.
    out: Vec<u8>,
    /// The number of pages so far.
    pages: u64,
    /// The unfinished leaf of the present bucket.
    leaf: PageContents,
    /// The unfinished branches above it, from the lowest one.
    branches: Vec<PageContents>,
    /// The complete buckets.
    buckets: Vec<(Bytes, Bytes)>,
}

/// The elements of a leaf or a branch. The value of a child is the number of its page.
#[derive(Default)]
struct PageContents {
    elements: Vec<(Bytes, Bytes)>,
    /// At least the size of the elements with their keys and values.
    bytes: usize,
}

impl BboltWriter {
    /// Begins a database.
    pub fn new(shape: BboltShape) -> BboltWriter {
        BboltWriter {
            shape,
            out: Vec::new(),
            pages: FIRST_PAGES.len() as u64,
            leaf: PageContents::default(),
            branches: Vec::new(),
            buckets: Vec::new(),
        }
    }

    /// Adds a key to the present bucket. It must follow the last one.
    pub fn add(&mut self, key: Bytes, value: Bytes) {
        if !self.leaf.elements.is_empty() && !self.leaf.has_room(&key, &value, self.shape) {
            self.end_leaf();
        }
        self.leaf.push(key, value);
    }

    /// Completes the present bucket under a name.
    pub fn end_bucket(&mut self, name: &'static str) {
        let mut value = vec![0; 16];
        if self.branches.is_empty() && self.leaf.bytes < self.shape.page_bytes / 4 {
            std::mem::take(&mut self.leaf).encode(0, LEAF, 0, &mut value);
        } else {
            value[..8].copy_from_slice(&self.end_tree());
        }
        self.buckets.push((name.into(), value.into()));
    }

    /// Completes the database. Returns the pages that precede all that were and will be taken.
    pub fn finish(&mut self) -> Bytes {
        let mut buckets = PageContents::default();
        self.buckets.sort();
        for (name, value) in self.buckets.drain(..) {
            buckets.push(name, value);
        }
        let root = self.write(&buckets, LEAF, IS_BUCKET);
        let mut out = Vec::new();
        for (id, kind) in (0..).zip(FIRST_PAGES) {
            put_head(&mut out, id, kind, 0);
            if id != FREE_LIST {
                let meta = BboltMeta {
                    page_bytes: self.shape.page_bytes as u64,
                    root,
                    pages: self.pages,
                    transaction: id,
                };
                meta.encode(FREE_LIST, &mut out);
            }
            out.resize(out.len().next_multiple_of(self.shape.page_bytes), 0);
        }
        out.into()
    }

    /// The size of the pages that can be taken, in bytes.
    pub fn ready_bytes(&self) -> usize {
        self.out.len()
    }

    /// Takes the pages that were written since the last call.
    pub fn take(&mut self) -> Bytes {
        std::mem::take(&mut self.out).into()
    }

    /// Writes the unfinished pages of a bucket. Returns the number of its root, as stored.
    fn end_tree(&mut self) -> Bytes {
        self.end_leaf();
        let mut level = 0;
        loop {
            let mut branch = std::mem::take(&mut self.branches[level]);
            if level + 1 == self.branches.len() && branch.elements.len() == 1 {
                self.branches.clear();
                return branch.elements.swap_remove(0).1;
            }
            level += 1;
            self.write_child(&branch, BRANCH, level);
        }
    }

    fn end_leaf(&mut self) {
        let leaf = std::mem::take(&mut self.leaf);
        self.write_child(&leaf, LEAF, 0);
    }

    /// Writes a page, and adds it to the unfinished branch at a level.
    fn write_child(&mut self, child: &PageContents, kind: u16, level: usize) {
        let id = Bytes::copy_from_slice(&self.write(child, kind, 0).to_le_bytes());
        let key = child.elements[0].0.clone();
        if level == self.branches.len() {
            self.branches.push(PageContents::default());
        }
        let branch = &mut self.branches[level];
        let is_full = !branch.has_room(&key, &id, self.shape);
        branch.push(key, id);
        if is_full && branch.elements.len() >= 2 * CHILDREN_MIN {
            // The next branch begins with enough children, because it may be the last one.
            let mut full = std::mem::take(branch);
            for (key, id) in full.elements.split_off(full.elements.len() - CHILDREN_MIN) {
                branch.push(key, id);
            }
            self.write_child(&full, BRANCH, level + 1);
        }
    }

    /// Appends a page with those in which it continues. Returns its number.
    fn write(&mut self, contents: &PageContents, kind: u16, flags: u32) -> u64 {
        let (id, start) = (self.pages, self.out.len());
        contents.encode(id, kind, flags, &mut self.out);
        let pages = (self.out.len() - start).div_ceil(self.shape.page_bytes);
        let overflow = (pages as u32 - 1).to_le_bytes();
        self.out[start + 12..start + HEAD_BYTES].copy_from_slice(&overflow);
        self.out.resize(start + pages * self.shape.page_bytes, 0);
        self.pages += pages as u64;
        id
    }
}

impl PageContents {
    fn has_room(&self, key: &[u8], value: &[u8], shape: BboltShape) -> bool {
        HEAD_BYTES + self.bytes + ELEMENT_BYTES + key.len() + value.len() <= shape.node_bytes
    }

    fn push(&mut self, key: Bytes, value: Bytes) {
        self.bytes += ELEMENT_BYTES + key.len() + value.len();
        self.elements.push((key, value));
    }

    /// Appends the page to `out`, without padding. `flags` are those of each element of a leaf.
    fn encode(&self, id: u64, kind: u16, flags: u32, out: &mut Vec<u8>) {
        let count = self.elements.len();
        put_head(out, id, kind, count);
        let stored_bytes = |value: &Bytes| if kind == LEAF { value.len() } else { 0 };
        let mut before = 0;
        for (at, (key, value)) in self.elements.iter().enumerate() {
            let offset = (count - at) * ELEMENT_BYTES + before;
            let [offset, key_bytes, value_bytes] =
                [offset, key.len(), value.len()].map(|number| (number as u32).to_le_bytes());
            let element: &[&[u8]] = match kind {
                LEAF => &[&flags.to_le_bytes(), &offset, &key_bytes, &value_bytes],
                _ => &[&offset, &key_bytes, value],
            };
            element.iter().for_each(|part| out.extend_from_slice(part));
            before += key.len() + stored_bytes(value);
        }
        for (key, value) in &self.elements {
            out.extend_from_slice(key);
            out.extend_from_slice(&value[..stored_bytes(value)]);
        }
    }
}

/// Appends the head of a page that has no overflow.
fn put_head(out: &mut Vec<u8>, id: u64, kind: u16, count: usize) {
    let count = u16::try_from(count).expect("the size of a page bounds its elements");
    out.extend(id.to_le_bytes());
    out.extend(kind.to_le_bytes());
    out.extend(count.to_le_bytes());
    out.extend([0; 4]);
}
