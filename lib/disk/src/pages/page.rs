//! Parses, checks and rewrites the nodes of one branch or leaf page.

#![expect(clippy::host_endian_bytes, reason = "LMDB files use native byte order")]

use super::damage::{Damage, expect};
use super::field::{put, u16_at, u32_at, u64_at};
use super::meta::ROOT_AT;
use super::source::HEADER_BYTES;

const BRANCH: u16 = 0x01;
const LEAF: u16 = 0x02;

/// Where a page has its flags. The two bytes before them are unused.
pub(super) const FLAGS_AT: usize = 10;

/// The size of a node's header, which precedes its key.
const NODE_BYTES: usize = 8;

/// Node flag: the value is stored on overflow pages.
const OVERFLOW: u16 = 0x01;
/// Node flag: the value is a tree descriptor.
const TREE: u16 = 0x02;

/// A page whose nodes are known to be in bounds.
pub(super) struct Page<'b> {
    bytes: &'b [u8],
    pub(super) number: u64,
    pub(super) is_branch: bool,
    pub(super) nodes: usize,
}

/// The value of a leaf node.
pub(super) enum Value<'b> {
    /// The value is stored inline.
    Plain(&'b [u8]),
    /// The value is stored on overflow pages.
    Overflow {
        /// The first overflow page.
        page: u64,
        /// The length of the value.
        bytes: usize,
    },
    /// The value is a tree descriptor.
    Tree(&'b [u8]),
}

/// Returns the end of a page's node offsets and the start of its nodes.
pub(super) fn free_space(bytes: &[u8]) -> (usize, usize) {
    (u16_at(bytes, 12).into(), u16_at(bytes, 14).into())
}

impl<'b> Page<'b> {
    /// Parses and checks page `number`. `scratch` is a buffer to reuse.
    pub(super) fn open(
        bytes: &'b [u8],
        number: u64,
        scratch: &mut Vec<u16>,
    ) -> Result<Self, Damage> {
        let own = u64_at(bytes, 0);
        expect(own == number, number, || format!("header has page number {own}"))?;
        let flags = u16_at(bytes, FLAGS_AT);
        expect(matches!(flags, BRANCH | LEAF), number, || format!("invalid flags {flags:#x}"))?;
        let (lower, upper) = free_space(bytes);
        let bounds = HEADER_BYTES <= lower && lower <= upper && upper <= bytes.len();
        expect(bounds && lower % 2 == 0 && upper % 2 == 0, number, || {
            format!("invalid free space bounds {lower}..{upper}")
        })?;
        let nodes = (lower - HEADER_BYTES) / 2;
        let page = Self { bytes, number, is_branch: flags == BRANCH, nodes };
        page.expect_tiled(upper, scratch)?;
        Ok(page)
    }

    /// Checks that the nodes cover the page from `upper` to its end, without gaps or overlaps.
    fn expect_tiled(&self, upper: usize, scratch: &mut Vec<u16>) -> Result<(), Damage> {
        // For each even offset, the length of the node that starts there.
        scratch.clear();
        scratch.resize(self.bytes.len() / 2, 0);
        for index in 0..self.nodes {
            let (at, length) = self.extent(index)?;
            let place = scratch.get_mut(at / 2).filter(|_| at >= upper && at % 2 == 0);
            let fits = place.map(|place| std::mem::replace(place, length)) == Some(0);
            expect(fits, self.number, || format!("node {index} has invalid offset {at}"))?;
        }
        let mut at = upper;
        let mut seen = 0;
        while at < self.bytes.len() {
            let length = scratch.get(at / 2).copied().unwrap_or_default();
            expect(length > 0, self.number, || format!("no node at offset {at}"))?;
            at += usize::from(length);
            seen += 1;
        }
        let whole = at == self.bytes.len() && seen == self.nodes;
        expect(whole, self.number, || format!("{seen} of {} nodes end at offset {at}", self.nodes))
    }

    /// Returns the offset and length of a node.
    fn extent(&self, index: usize) -> Result<(usize, u16), Damage> {
        let at = self.at(index);
        let bad = || format!("node {index} at offset {at} extends past the page");
        expect(at + NODE_BYTES <= self.bytes.len(), self.number, bad)?;
        let mut length = NODE_BYTES + usize::from(u16_at(self.bytes, at + 6));
        if !self.is_branch {
            let flags = u16_at(self.bytes, at + 4);
            expect(matches!(flags, 0 | OVERFLOW | TREE), self.number, || {
                format!("node {index} has invalid flags {flags:#x}")
            })?;
            let value = usize::try_from(u32_at(self.bytes, at)).unwrap_or(usize::MAX);
            length = length.saturating_add(if flags == OVERFLOW { 8 } else { value });
        }
        expect(length <= self.bytes.len() - at, self.number, bad)?;
        let length = u16::try_from(length.next_multiple_of(2));
        let length = length.map_err(|_| Damage::Page { number: self.number, what: bad() })?;
        Ok((at, length))
    }

    /// Checks that the page can be the root of a subtree with this many levels (1 for a leaf).
    pub(super) fn expect_levels(&self, levels: u16) -> Result<(), Damage> {
        expect(self.is_branch == (levels > 1), self.number, || {
            format!("wrong page type for a subtree of {levels} levels")
        })
    }

    fn at(&self, index: usize) -> usize {
        usize::from(u16_at(self.bytes, HEADER_BYTES + 2 * index))
    }

    fn take(&self, at: usize, bytes: usize) -> &'b [u8] {
        self.bytes.get(at..at + bytes).expect("node bounds were checked when the page was opened")
    }

    /// Returns the key of a node. LMDB ignores the key of a branch's first node.
    pub(super) fn key(&self, index: usize) -> &'b [u8] {
        let at = self.at(index);
        self.take(at + NODE_BYTES, usize::from(u16_at(self.bytes, at + 6)))
    }

    /// Returns the child page of a branch node.
    pub(super) fn child(&self, index: usize) -> u64 {
        let at = self.at(index);
        let low = u32_at(self.bytes, at);
        let high = u16_at(self.bytes, at + 4);
        u64::from(high) << 32 | u64::from(low)
    }

    /// Returns the child pages of a branch.
    pub(super) fn children(&self) -> Vec<u64> {
        (0..self.nodes).map(|index| self.child(index)).collect()
    }

    /// Returns the key and value of a leaf node.
    pub(super) fn leaf(&self, index: usize) -> (&'b [u8], Value<'b>) {
        let at = self.at(index);
        let key = self.key(index);
        let bytes = usize::try_from(u32_at(self.bytes, at)).unwrap_or(usize::MAX);
        let from = at + NODE_BYTES + key.len();
        let value = match u16_at(self.bytes, at + 4) {
            OVERFLOW => Value::Overflow { page: u64_at(self.bytes, from), bytes },
            TREE => Value::Tree(self.take(from, bytes)),
            _ => Value::Plain(self.take(from, bytes)),
        };
        (key, value)
    }

    /// Writes this page as page `number` to `to`, which must be all zeros. Unused bytes stay zero.
    ///
    /// `targets` has the new page of each node that refers to one: its child, its overflow value or
    /// the root of its tree.
    pub(super) fn write_moved(&self, number: u64, targets: &[Option<u64>], to: &mut [u8]) {
        let (lower, _) = free_space(self.bytes);
        put(to, 0, &number.to_ne_bytes());
        put(to, FLAGS_AT, self.take(FLAGS_AT, lower - FLAGS_AT));

        for (index, target) in targets.iter().enumerate() {
            let at = self.at(index);
            let value_at = at + NODE_BYTES + self.key(index).len();
            put(to, at, self.take(at, value_at - at));

            let target = target.unwrap_or_default();
            if self.is_branch {
                let low = u32::try_from(target & u64::from(u32::MAX)).expect("it has 32 bits");
                let high = u16::try_from(target >> 32).expect("a page number has 48 bits");
                put(to, at, &low.to_ne_bytes());
                put(to, at + 4, &high.to_ne_bytes());
                continue;
            }
            match self.leaf(index).1 {
                Value::Plain(value) => put(to, value_at, value),
                Value::Overflow { .. } => put(to, value_at, &target.to_ne_bytes()),
                Value::Tree(described) => {
                    put(to, value_at, described);
                    put(to, value_at + ROOT_AT, &target.to_ne_bytes());
                }
            }
        }
    }
}
