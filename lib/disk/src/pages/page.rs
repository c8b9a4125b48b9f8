//! Page: the nodes of one branch or leaf.

use super::damage::{Damage, expect};
use super::field::{u16_at, u32_at, u64_at};
use super::source::HEADER_BYTES;

const BRANCH: u16 = 0x01;
const LEAF: u16 = 0x02;

/// Bytes of a node in front of its key.
const NODE_BYTES: usize = 8;

/// The value stands on pages of its own.
const LONG: u16 = 0x01;
/// The value describes a tree.
const TREE: u16 = 0x02;

/// A page whose nodes can be read.
pub(super) struct Page<'b> {
    bytes: &'b [u8],
    number: u64,
    pub(super) is_branch: bool,
    pub(super) nodes: usize,
}

/// Where a leaf's value stands.
pub(super) enum Value<'b> {
    /// Here.
    Plain(&'b [u8]),
    /// On pages of its own.
    Long {
        /// The first.
        page: u64,
        /// Its length.
        bytes: usize,
    },
    /// It is a tree's description.
    Tree(&'b [u8]),
}

impl<'b> Page<'b> {
    /// Opens page `number`. `scratch` is a buffer to reuse.
    pub(super) fn open(
        bytes: &'b [u8],
        number: u64,
        scratch: &mut Vec<u16>,
    ) -> Result<Self, Damage> {
        let own = u64_at(bytes, 0);
        expect(own == number, number, || format!("says that it is {own}"))?;
        let flags = u16_at(bytes, 10);
        expect(matches!(flags, BRANCH | LEAF), number, || format!("flags {flags:#x} in a tree"))?;
        let (lower, upper) = (usize::from(u16_at(bytes, 12)), usize::from(u16_at(bytes, 14)));
        let bounds = HEADER_BYTES <= lower && lower <= upper && upper <= bytes.len();
        expect(bounds && lower % 2 == 0 && upper % 2 == 0, number, || {
            format!("free space from {lower} to {upper}")
        })?;
        let nodes = (lower - HEADER_BYTES) / 2;
        let page = Self { bytes, number, is_branch: flags == BRANCH, nodes };
        page.expect_tiled(upper, scratch)?;
        Ok(page)
    }

    /// The nodes take all of the page from `upper` on, each once.
    fn expect_tiled(&self, upper: usize, scratch: &mut Vec<u16>) -> Result<(), Damage> {
        // For every second byte: the length of the node that begins there.
        scratch.clear();
        scratch.resize(self.bytes.len() / 2, 0);
        for index in 0..self.nodes {
            let (at, length) = self.extent(index)?;
            let place = scratch.get_mut(at / 2).filter(|_| at >= upper && at % 2 == 0);
            let fits = place.map(|place| std::mem::replace(place, length)) == Some(0);
            expect(fits, self.number, || format!("node {index} at {at}"))?;
        }
        let (mut at, mut met) = (upper, 0);
        while at < self.bytes.len() {
            let length = scratch.get(at / 2).copied().unwrap_or_default();
            expect(length > 0, self.number, || format!("no node at {at}"))?;
            at += usize::from(length);
            met += 1;
        }
        let whole = at == self.bytes.len() && met == self.nodes;
        expect(whole, self.number, || format!("{met} of {} nodes, to {at}", self.nodes))
    }

    /// Where a node begins, and its length.
    fn extent(&self, index: usize) -> Result<(usize, u16), Damage> {
        let at = self.at(index);
        let bad = || format!("node {index} at {at} does not end in the page");
        expect(at + NODE_BYTES <= self.bytes.len(), self.number, bad)?;
        let mut length = NODE_BYTES + usize::from(u16_at(self.bytes, at + 6));
        if !self.is_branch {
            let flags = u16_at(self.bytes, at + 4);
            expect(matches!(flags, 0 | LONG | TREE), self.number, || {
                format!("node {index} has flags {flags:#x}")
            })?;
            let value = usize::try_from(u32_at(self.bytes, at)).unwrap_or(usize::MAX);
            length = length.saturating_add(if flags == LONG { 8 } else { value });
        }
        expect(length <= self.bytes.len() - at, self.number, bad)?;
        let length = u16::try_from(length.next_multiple_of(2));
        let length = length.map_err(|_| Damage::Page { number: self.number, what: bad() })?;
        Ok((at, length))
    }

    fn at(&self, index: usize) -> usize {
        usize::from(u16_at(self.bytes, HEADER_BYTES + 2 * index))
    }

    fn take(&self, at: usize, bytes: usize) -> &'b [u8] {
        self.bytes.get(at..at + bytes).expect("the page's nodes were found to be in it")
    }

    /// The key of a node. The first of a branch has none that counts.
    pub(super) fn key(&self, index: usize) -> &'b [u8] {
        let at = self.at(index);
        self.take(at + NODE_BYTES, usize::from(u16_at(self.bytes, at + 6)))
    }

    /// The page below a node of a branch.
    pub(super) fn child(&self, index: usize) -> u64 {
        let at = self.at(index);
        let (low, high) = (u32_at(self.bytes, at), u16_at(self.bytes, at + 4));
        u64::from(high) << 32 | u64::from(low)
    }

    /// The key and the value of a node of a leaf.
    pub(super) fn leaf(&self, index: usize) -> (&'b [u8], Value<'b>) {
        let at = self.at(index);
        let key = self.key(index);
        let bytes = usize::try_from(u32_at(self.bytes, at)).unwrap_or(usize::MAX);
        let from = at + NODE_BYTES + key.len();
        let value = match u16_at(self.bytes, at + 4) {
            LONG => Value::Long { page: u64_at(self.bytes, from), bytes },
            TREE => Value::Tree(self.take(from, bytes)),
            _ => Value::Plain(self.take(from, bytes)),
        };
        (key, value)
    }
}
