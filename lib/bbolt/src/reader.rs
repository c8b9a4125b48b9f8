//! Walks all buckets of a file, and checks their structure on the way.
//!
//! Only the meta pages have checksums, so the reader insists on everything else that bbolt
//! guarantees: each page names itself and is used once, a node's data has no gaps, and keys ascend.

use std::io::{Read, Seek, SeekFrom};

use bytes::Buf;

use crate::Error;
use crate::page::{
    BRANCH, BUCKET_BYTES, BUCKET_FLAGS, ELEMENT_BYTES, Element, HEADER_BYTES, Header, LEAF,
    META_BYTES, META_PAGES, Meta,
};

/// A branch has at least two children, so no valid tree is deeper.
const DEPTH_MAX: usize = 64;

/// An open file.
pub struct Reader<R> {
    from: R,
    meta: Meta,
    /// Whether each page belongs to a node that was read.
    used: Vec<bool>,
}

/// A key of a bucket.
pub struct Entry<'e> {
    /// The name of the bucket.
    pub bucket: &'e [u8],
    /// The key.
    pub key: &'e [u8],
    /// The value.
    pub value: &'e [u8],
    /// Where the value is in the file.
    pub offset: u64,
}

/// A node whose elements match its data.
struct Node {
    /// The page that it starts in.
    page: u64,
    kind: u16,
    elements: Vec<Element>,
    data: Vec<u8>,
    data_offset: u64,
}

/// The position of a walk through one bucket.
#[derive(Default)]
struct Walk {
    /// `None` for the root bucket.
    bucket: Option<Vec<u8>>,
    /// The lowest key that may come next.
    lowest: Vec<u8>,
    /// The buckets that the root bucket has listed.
    names: Vec<Vec<u8>>,
}

impl<R: Read + Seek> Reader<R> {
    /// Reads the meta pages of the file in the first `length` bytes of `from`.
    ///
    /// Both must be valid. bbolt falls back to the other one, but that may lose a transaction.
    pub fn open(mut from: R, length: u64) -> Result<Self, Error> {
        let require = |expected| {
            if length < expected {
                Err(Error::Truncated { found: length, expected })
            } else {
                Ok(())
            }
        };
        let mut read_meta = |page, offset| {
            require(offset + META_BYTES as u64)?;
            Meta::decode(&read_at(&mut from, offset)?).map_err(|problem| damaged(page, problem))
        };

        let first = read_meta(0, 0)?;
        let second = read_meta(1, first.page_bytes.into())?;
        let meta = if second.transaction > first.transaction { second } else { first };
        require(meta.pages.saturating_mul(meta.page_bytes.into()))?;
        Ok(Self { from, meta, used: vec![false; index(meta.pages)] })
    }

    /// The id of the last transaction. Every change to the file raises it.
    pub fn transaction(&self) -> u64 {
        self.meta.transaction
    }

    /// Passes every entry to `visit`, sorted by bucket and key. Returns the names of all buckets.
    pub fn visit<E: From<Error>>(
        mut self,
        mut visit: impl FnMut(Entry<'_>) -> Result<(), E>,
    ) -> Result<Vec<Vec<u8>>, E> {
        let root = self.read_page(self.meta.root)?;
        let mut walk = Walk::default();
        self.descend(&root, 0, &mut walk, &mut visit)?;
        Ok(walk.names)
    }

    fn descend<E: From<Error>>(
        &mut self,
        node: &Node,
        depth: usize,
        walk: &mut Walk,
        visit: &mut impl FnMut(Entry<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let fail = |problem| Err(damaged(node.page, problem).into());
        if depth > DEPTH_MAX {
            return fail("is too deep in its tree");
        }
        if node.elements.is_empty() && (depth > 0 || node.kind == BRANCH) {
            return fail("is empty");
        }

        let mut data = &node.data[..];
        for element in &node.elements {
            let (key, rest) = data.split_at(element.key_bytes as usize);
            let offset = node.data_offset + (node.data.len() - rest.len()) as u64;
            let (value, rest) = rest.split_at(element.value_bytes as usize);
            data = rest;

            if *key < *walk.lowest {
                return fail("has a key out of order");
            }
            key.clone_into(&mut walk.lowest);

            if node.kind == BRANCH {
                let child = self.read_page(element.child)?;
                self.descend(&child, depth + 1, walk, visit)?;
                continue;
            }

            // A branch's key may recur in its child, but the key after a leaf's must be greater.
            walk.lowest.push(0);
            match (&walk.bucket, element.flags) {
                (Some(bucket), 0) => visit(Entry { bucket, key, value, offset })?,
                (None, BUCKET_FLAGS) => {
                    let root = self.read_bucket(node.page, value, offset)?;
                    let mut inner = Walk { bucket: Some(key.to_vec()), ..Walk::default() };
                    self.descend(&root, 0, &mut inner, visit)?;
                    walk.names.push(key.to_vec());
                }
                _ => return fail("has a nested bucket, or a key with invalid flags"),
            }
        }
        Ok(())
    }

    /// Reads the root node of the bucket that `value`, which is at `offset` in `page`, describes.
    fn read_bucket(&mut self, page: u64, mut value: &[u8], offset: u64) -> Result<Node, Error> {
        let length = value.len();
        match value.try_get_u64_le() {
            Ok(root @ 1..) if length == BUCKET_BYTES => return self.read_page(root),
            Ok(0) if length >= BUCKET_BYTES + HEADER_BYTES => {
                let start = offset + BUCKET_BYTES as u64;
                let end = offset + length as u64;
                let header = Header::decode(&read_at(&mut self.from, start)?);
                let node = self.read_node(Header { page, ..header }, start, end)?;
                if node.kind == LEAF && node.data_offset + node.data.len() as u64 == end {
                    return Ok(node);
                }
            }
            _ => {}
        }
        Err(damaged(page, "has an invalid bucket"))
    }

    fn read_page(&mut self, page: u64) -> Result<Node, Error> {
        if !(META_PAGES..self.meta.pages).contains(&page) {
            return Err(damaged(page, "is referenced, but is not a data page of the file"));
        }
        let page_bytes = u64::from(self.meta.page_bytes);
        let header = Header::decode(&read_at(&mut self.from, page * page_bytes)?);
        let past = page + 1 + u64::from(header.overflow);
        let used = self.used.get_mut(index(page)..index(past)).filter(|_| header.page == page);
        let used = used.ok_or_else(|| damaged(page, "has an invalid header"))?;
        if used.contains(&true) {
            return Err(damaged(page, "is used twice"));
        }
        used.fill(true);
        self.read_node(header, page * page_bytes, past * page_bytes)
    }

    /// Reads the rest of a node after its header. It must lie between `start` and `end`.
    fn read_node(&mut self, header: Header, start: u64, end: u64) -> Result<Node, Error> {
        let Header { page, kind, .. } = header;
        let table_bytes = usize::from(header.elements) * ELEMENT_BYTES;
        let table_offset = start + HEADER_BYTES as u64;
        let data_offset = table_offset + table_bytes as u64;
        if !matches!(kind, BRANCH | LEAF) || data_offset > end {
            return Err(damaged(page, "has an invalid header"));
        }

        let mut table = vec![0; table_bytes];
        self.from.read_exact(&mut table)?;
        let elements: Vec<_> =
            table.as_chunks().0.iter().map(|bytes| Element::decode(kind, bytes)).collect();

        let mut data_end = data_offset;
        for (element, offset) in elements.iter().zip((table_offset..).step_by(ELEMENT_BYTES)) {
            let is_adjacent = offset + u64::from(element.distance) == data_end;
            data_end += u64::from(element.key_bytes) + u64::from(element.value_bytes);
            if !is_adjacent || data_end > end {
                return Err(damaged(page, "has a key or value out of bounds"));
            }
        }

        let mut data = vec![0; index(data_end - data_offset)];
        self.from.read_exact(&mut data)?;
        Ok(Node { page, kind, elements, data, data_offset })
    }
}

fn read_at<const N: usize>(from: &mut (impl Read + Seek), offset: u64) -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    from.seek(SeekFrom::Start(offset))?;
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn index(number: u64) -> usize {
    usize::try_from(number).expect("rdb runs on 64-bit machines")
}

fn damaged(page: u64, problem: &'static str) -> Error {
    Error::Damaged { page, problem }
}
