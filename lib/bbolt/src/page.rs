//! The byte layout of pages. Numbers are little-endian.
//!
//! * Header: `page:8 | kind:2 | elements:2 | further pages:4`.
//! * Meta page: `header | magic:4 | version:4 | page size:4 | flags:4 | root bucket:16 |
//!   free list:8 | pages:8 | transaction:8 | FNV-1a:8`.
//! * Node: `header | elements | the key and value of each element`.
//! * Branch element: `distance to its key:4 | key length:4 | child:8`.
//! * Leaf element: `flags:4 | distance to its key:4 | key length:4 | value length:4`.
//! * Bucket: `root page:8 | sequence:8`. If the root is 0, the bucket's only leaf follows inline.

use bytes::{Buf, BufMut};

pub(crate) const HEADER_BYTES: usize = 16;
pub(crate) const ELEMENT_BYTES: usize = 16;
pub(crate) const BUCKET_BYTES: usize = 16;
pub(crate) const META_BYTES: usize = HEADER_BYTES + 64;
pub(crate) const META_PAGES: u64 = 2;

pub(crate) const BRANCH: u16 = 1;
pub(crate) const LEAF: u16 = 2;
const META: u16 = 4;

/// The flags of a leaf element whose value is a bucket.
pub(crate) const BUCKET_FLAGS: u32 = 1;

const MAGIC: u32 = 0xed0c_daed;
const VERSION: u32 = 2;

/// With this as its free list, bbolt finds the free pages when it opens the file.
const NO_FREE_LIST: u64 = u64::MAX;

/// How much of a file [`has_signature`] needs.
pub const SIGNATURE_BYTES: usize = HEADER_BYTES + 4;

/// Whether a file that starts with these bytes is a bbolt file. Either the header or the magic
/// number is enough, so that a file is still recognized if one of them is damaged.
pub fn has_signature(start: &[u8]) -> bool {
    start.split_first_chunk().is_some_and(|(header, mut rest)| {
        Header::decode(header) == Header::for_meta(0) || rest.try_get_u32_le() == Ok(MAGIC)
    })
}

/// The start of a meta page or a node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) page: u64,
    pub(crate) kind: u16,
    pub(crate) elements: u16,
    /// The number of pages after the first.
    pub(crate) overflow: u32,
}

impl Header {
    fn for_meta(page: u64) -> Self {
        Self { page, kind: META, elements: 0, overflow: 0 }
    }

    pub(crate) fn decode(bytes: &[u8; HEADER_BYTES]) -> Self {
        let mut from = &bytes[..];
        Self {
            page: from.get_u64_le(),
            kind: from.get_u16_le(),
            elements: from.get_u16_le(),
            overflow: from.get_u32_le(),
        }
    }

    pub(crate) fn encode(self, to: &mut impl BufMut) {
        to.put_u64_le(self.page);
        to.put_u16_le(self.kind);
        to.put_u16_le(self.elements);
        to.put_u32_le(self.overflow);
    }
}

/// One key of a node. The fields that its kind of node lacks are 0.
#[derive(Clone, Copy, Default)]
pub(crate) struct Element {
    pub(crate) flags: u32,
    /// The number of bytes from the start of the element to its key.
    pub(crate) distance: u32,
    pub(crate) key_bytes: u32,
    pub(crate) value_bytes: u32,
    pub(crate) child: u64,
}

impl Element {
    pub(crate) fn decode(kind: u16, bytes: &[u8; ELEMENT_BYTES]) -> Self {
        let mut from = &bytes[..];
        Self {
            flags: if kind == LEAF { from.get_u32_le() } else { 0 },
            distance: from.get_u32_le(),
            key_bytes: from.get_u32_le(),
            value_bytes: if kind == LEAF { from.get_u32_le() } else { 0 },
            child: if kind == LEAF { 0 } else { from.get_u64_le() },
        }
    }

    pub(crate) fn encode(self, kind: u16, to: &mut impl BufMut) {
        if kind == LEAF {
            to.put_u32_le(self.flags);
        }
        to.put_u32_le(self.distance);
        to.put_u32_le(self.key_bytes);
        if kind == LEAF { to.put_u32_le(self.value_bytes) } else { to.put_u64_le(self.child) }
    }
}

/// The state of the file after one transaction.
#[derive(Clone, Copy)]
pub(crate) struct Meta {
    pub(crate) page_bytes: u32,
    /// The root page of the root bucket.
    pub(crate) root: u64,
    /// The number of pages, including free ones. The file may be longer.
    pub(crate) pages: u64,
    pub(crate) transaction: u64,
}

impl Meta {
    pub(crate) fn decode(bytes: &[u8; META_BYTES]) -> Result<Self, &'static str> {
        let (_header, body) = bytes.split_at(HEADER_BYTES);
        let (mut fields, mut checksum) = body.split_at(body.len() - size_of::<u64>());
        if checksum.get_u64_le() != fnv1a(fields) || fields.get_u32_le() != MAGIC {
            return Err("has a wrong checksum");
        }
        if fields.get_u32_le() != VERSION {
            return Err("has an unknown format version");
        }
        let page_bytes = fields.get_u32_le();
        if page_bytes < 512 {
            return Err("has an invalid page size");
        }
        let _flags = fields.get_u32_le();
        let root = fields.get_u64_le();
        let _sequence = fields.get_u64_le();
        let _free_list = fields.get_u64_le();
        Ok(Self { page_bytes, root, pages: fields.get_u64_le(), transaction: fields.get_u64_le() })
    }

    /// Writes a whole page. Transactions alternate between the meta pages.
    pub(crate) fn encode(self, to: &mut impl BufMut) {
        let mut fields = Vec::new();
        for field in [MAGIC, VERSION, self.page_bytes, 0] {
            fields.put_u32_le(field);
        }
        for field in [self.root, 0, NO_FREE_LIST, self.pages, self.transaction] {
            fields.put_u64_le(field);
        }
        Header::for_meta(self.transaction % META_PAGES).encode(to);
        to.put_slice(&fields);
        to.put_u64_le(fnv1a(&fields));
        to.put_bytes(0, self.page_bytes as usize - META_BYTES);
    }
}

fn fnv1a(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}
