//! Produces a file from start to end, so that it can be sent while it is written.
//!
//! The meta pages come first, but must name the root page and the length of the file. The length is
//! therefore an upper bound from the sizes of the buckets. The root bucket is the last page, and
//! the unused pages before it are free.

use std::mem;

use bytes::{BufMut, Bytes, BytesMut};

use crate::page::{
    BRANCH, BUCKET_FLAGS, ELEMENT_BYTES, Element, HEADER_BYTES, Header, LEAF, META_PAGES, Meta,
};

/// A leaf ends once it fills this many pages. The length of the file allows for one more page per
/// leaf, so small leaves would waste space. bbolt splits a leaf when it first changes it.
const LEAF_PAGES: usize = 16;

/// The longest key. etcd's keys are revisions, ids and a few names.
const KEY_BYTES_MAX: usize = 24;

/// Upper bounds for the contents of a bucket.
#[derive(Clone, Copy, Debug, Default)]
pub struct BucketSize {
    /// The number of keys.
    pub entries: u64,
    /// The length of all keys and values.
    pub bytes: u64,
}

/// Encodes buckets and their keys, which must both be added in ascending order.
pub struct Writer {
    page_bytes: usize,
    root_page: u64,
    next_page: u64,
    /// The encoded bytes that were not taken yet.
    output: BytesMut,
    leaf: NodeBuilder,
    /// The finished leaves of the current bucket.
    leaves: Vec<Child>,
    root: NodeBuilder,
    buckets_left: usize,
}

#[derive(Default)]
struct NodeBuilder {
    /// Their distances count from the start of `data`.
    elements: Vec<Element>,
    data: Vec<u8>,
}

struct Child {
    first_key: Vec<u8>,
    page: u64,
}

impl Writer {
    /// Starts a file with these buckets, whose names must fit one page. `page_bytes` is a power of
    /// two from 512 to 65,536.
    pub fn new(page_bytes: usize, buckets: &[BucketSize]) -> Self {
        let data_pages: u64 = buckets.iter().map(|size| size.pages_max(page_bytes)).sum();
        let root = META_PAGES + data_pages;
        let mut output = BytesMut::new();
        for transaction in 0..META_PAGES {
            let page_bytes = length(page_bytes);
            Meta { page_bytes, root, pages: root + 1, transaction }.encode(&mut output);
        }
        Self {
            page_bytes,
            root_page: root,
            next_page: META_PAGES,
            output,
            leaf: NodeBuilder::default(),
            leaves: Vec::new(),
            root: NodeBuilder::default(),
            buckets_left: buckets.len(),
        }
    }

    /// The length of the whole file.
    pub fn file_bytes(&self) -> u64 {
        (self.root_page + 1) * self.page_bytes as u64
    }

    /// Adds a key of 1 to 24 bytes to the current bucket.
    pub fn put(&mut self, key: &[u8], value: &[u8]) {
        self.leaf.push(Element::default(), key, value);
        if self.leaf.body_bytes() >= LEAF_PAGES * self.page_bytes {
            self.end_leaf();
        }
    }

    /// Ends the current bucket, and gives it its name.
    ///
    /// # Panics
    ///
    /// If the buckets exceed the sizes that were announced.
    pub fn end_bucket(&mut self, name: &[u8]) {
        if self.leaves.is_empty() || !self.leaf.elements.is_empty() {
            self.end_leaf();
        }
        let mut level = mem::take(&mut self.leaves);
        while level.len() > 1 {
            level = self.write_branches(&level);
        }
        assert!(self.next_page <= self.root_page, "the buckets exceed their sizes");
        let mut bucket = Vec::new();
        bucket.put_u64_le(level.first().expect("a bucket has a leaf").page);
        bucket.put_u64_le(0);
        self.root.push(Element { flags: BUCKET_FLAGS, ..Element::default() }, name, &bucket);
        assert!(HEADER_BYTES + self.root.body_bytes() <= self.page_bytes, "too many buckets");
        self.buckets_left -= 1;
    }

    /// Returns up to `bytes_max` further bytes of the file. There are none if the file is complete,
    /// or if more keys are needed first.
    pub fn take(&mut self, bytes_max: usize) -> Bytes {
        while self.buckets_left == 0
            && self.next_page <= self.root_page
            && self.output.len() < bytes_max
        {
            if self.next_page == self.root_page {
                let root = mem::take(&mut self.root);
                self.write_node(LEAF, &root);
            } else {
                self.output.put_bytes(0, self.page_bytes);
                self.next_page += 1;
            }
        }
        self.output.split_to(bytes_max.min(self.output.len())).freeze()
    }

    fn end_leaf(&mut self) {
        let leaf = mem::take(&mut self.leaf);
        let child = self.write_node(LEAF, &leaf);
        self.leaves.push(child);
    }

    /// Writes the level above `children`. They are spread evenly, because bbolt panics when it
    /// deletes below a branch that has a single child.
    fn write_branches(&mut self, mut children: &[Child]) -> Vec<Child> {
        let mut level = Vec::new();
        for branches_left in (1..=children.len().div_ceil(fanout(self.page_bytes))).rev() {
            let (own, rest) = children.split_at(children.len() / branches_left);
            children = rest;
            let mut branch = NodeBuilder::default();
            for Child { first_key, page } in own {
                branch.push(Element { child: *page, ..Element::default() }, first_key, &[]);
            }
            level.push(self.write_node(BRANCH, &branch));
        }
        level
    }

    fn write_node(&mut self, kind: u16, node: &NodeBuilder) -> Child {
        let page = self.next_page;
        let bytes = HEADER_BYTES + node.body_bytes();
        let pages = bytes.div_ceil(self.page_bytes);
        let elements = u16::try_from(node.elements.len()).expect("a leaf ends at 1 MiB");
        self.output.reserve(pages * self.page_bytes);
        Header { page, kind, elements, overflow: length(pages - 1) }.encode(&mut self.output);
        for (number, element) in node.elements.iter().enumerate() {
            let to_data = length((node.elements.len() - number) * ELEMENT_BYTES);
            let element = Element { distance: to_data + element.distance, ..*element };
            element.encode(kind, &mut self.output);
        }
        self.output.put_slice(&node.data);
        self.output.put_bytes(0, pages * self.page_bytes - bytes);
        self.next_page += pages as u64;
        let key_bytes = node.elements.first().map_or(0, |first| first.key_bytes as usize);
        Child { first_key: node.data.split_at(key_bytes).0.to_vec(), page }
    }
}

impl NodeBuilder {
    fn push(&mut self, element: Element, key: &[u8], value: &[u8]) {
        assert!((1..=KEY_BYTES_MAX).contains(&key.len()), "a key has {} bytes", key.len());
        self.elements.push(Element {
            distance: length(self.data.len()),
            key_bytes: length(key.len()),
            value_bytes: length(value.len()),
            ..element
        });
        self.data.put_slice(key);
        self.data.put_slice(value);
    }

    fn body_bytes(&self) -> usize {
        self.elements.len() * ELEMENT_BYTES + self.data.len()
    }
}

impl BucketSize {
    fn pages_max(self, page_bytes: usize) -> u64 {
        let body_bytes = self.entries * ELEMENT_BYTES as u64 + self.bytes;
        let mut nodes = (body_bytes / (LEAF_PAGES * page_bytes) as u64).min(self.entries) + 1;
        let mut pages = (body_bytes + nodes * HEADER_BYTES as u64) / page_bytes as u64 + nodes;
        while nodes > 1 {
            nodes = nodes.div_ceil(fanout(page_bytes) as u64);
            pages += nodes;
        }
        pages
    }
}

/// The number of children that always fit a branch of one page.
fn fanout(page_bytes: usize) -> usize {
    (page_bytes - HEADER_BYTES) / (ELEMENT_BYTES + KEY_BYTES_MAX)
}

fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a value is far below 4 GiB")
}
