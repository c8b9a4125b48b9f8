//! Walks one B+ tree from its root to its leaves, checking key order and counts (B2, B3).

use std::cmp::Ordering;

use super::census::Census;
use super::damage::{Damage, expect};
use super::field::u64_at;
use super::free::FreeList;
use super::meta::{NO_PAGE, TREE_BYTES, Tree};
use super::page::{Page, Value};
use super::source::Source;

/// The most named tables accepted. Environments are opened with a far lower limit.
const TABLES_MAX: usize = 1_000;

/// Receives the key and the value of each row of a table, in order.
pub type VisitRow<'v> = dyn FnMut(&[u8], &[u8]) + 'v;

/// What the leaves of a tree contain.
pub(super) enum Leaves<'t> {
    /// Rows of a table, which are passed on.
    Rows(&'t mut VisitRow<'t>),
    /// Table descriptors, which are collected here with their names.
    Tables(&'t mut Vec<(Vec<u8>, Tree)>),
    /// Free list records, which have integer keys.
    Free(&'t mut FreeList),
}

/// A walk through one tree.
struct Walk<'w> {
    source: &'w Source<'w>,
    census: &'w mut Census,
    counted: Tree,
    /// Idle buffers, kept for reuse.
    spare: Vec<Vec<u8>>,
}

/// The half-open range of keys that a page may hold.
#[derive(Clone, Copy)]
struct Bounds<'k> {
    from: Option<&'k [u8]>,
    below: Option<&'k [u8]>,
}

/// Checks every page of a tree, and that the recorded counts are correct (B3).
pub(super) fn walk(
    source: &Source<'_>,
    census: &mut Census,
    tree: &Tree,
    mut leaves: Leaves<'_>,
) -> Result<(), Damage> {
    let counted = Tree { branches: 0, leaves: 0, overflows: 0, entries: 0, ..*tree };
    let mut walk = Walk { source, census, counted, spare: Vec::new() };
    if tree.root != NO_PAGE {
        let all = Bounds { from: None, below: None };
        for root in source.read(&[tree.root], &mut Vec::new())? {
            walk.page(&root, tree.depth, all, &mut leaves)?;
        }
    }
    if walk.counted != *tree {
        return Err(Damage::File(format!("expected {tree:?}, but counted {:?}", walk.counted)));
    }
    Ok(())
}

impl Walk<'_> {
    /// Walks the subtree at `page`, which has this many levels (1 for a leaf).
    fn page(
        &mut self,
        page: &Page<'_>,
        levels: u16,
        bounds: Bounds<'_>,
        leaves: &mut Leaves<'_>,
    ) -> Result<(), Damage> {
        let number = page.number;
        self.census.claim(number)?;
        page.expect_levels(levels)?;
        // LMDB may leave one child in a branch of the free list.
        let least = if page.is_branch && !matches!(leaves, Leaves::Free(_)) { 2 } else { 1 };
        expect(page.nodes >= least, number, || format!("only {} nodes", page.nodes))?;
        expect_order(page, number, bounds, leaves)?;

        let mut buffer = self.spare.pop().unwrap_or_default();
        if page.is_branch {
            self.counted.branches += 1;
            let children = self.source.read(&page.children(), &mut buffer)?;
            for (index, child) in children.iter().enumerate() {
                let from = if index == 0 { bounds.from } else { Some(page.key(index)) };
                let next = index + 1;
                let below = if next < page.nodes { Some(page.key(next)) } else { bounds.below };
                self.page(child, levels - 1, Bounds { from, below }, leaves)?;
            }
        } else {
            self.counted.leaves += 1;
            self.counted.entries += page.nodes as u64;
            for index in 0..page.nodes {
                self.leaf(page, index, &mut buffer, leaves)?;
            }
        }

        self.spare.push(buffer);
        Ok(())
    }

    fn leaf(
        &mut self,
        page: &Page<'_>,
        index: usize,
        buffer: &mut Vec<u8>,
        leaves: &mut Leaves<'_>,
    ) -> Result<(), Damage> {
        let number = page.number;
        let kind = || format!("node {index} has the wrong type");
        let (key, value) = page.leaf(index);
        let is_table = matches!(value, Value::Tree(_));
        expect(is_table == matches!(leaves, Leaves::Tables(_)), number, kind)?;

        let value = match value {
            Value::Plain(value) | Value::Tree(value) => value,
            Value::Overflow { page, bytes } => {
                let overflow = self.source.read_overflow(page, bytes, buffer)?;
                self.census.claim_run(page, overflow.pages)?;
                self.counted.overflows += overflow.pages;
                overflow.value
            }
        };

        match leaves {
            Leaves::Rows(visit) => visit(key, value),
            Leaves::Free(list) => list.record(u64_at(key, 0), value, self.census)?,
            Leaves::Tables(tables) => {
                expect(value.len() == TREE_BYTES, number, kind)?;
                let tree = Tree::read(value, number)?;
                tree.expect_plain(number)?;
                expect(tables.len() < TABLES_MAX, number, || "too many tables".to_owned())?;
                tables.push((key.to_vec(), tree));
            }
        }
        Ok(())
    }
}

/// Checks that the page's keys ascend and lie within `bounds` (B2).
fn expect_order(
    page: &Page<'_>,
    number: u64,
    bounds: Bounds<'_>,
    leaves: &Leaves<'_>,
) -> Result<(), Damage> {
    let as_numbers = matches!(leaves, Leaves::Free(_));
    // LMDB ignores the key of a branch's first node.
    let first = usize::from(page.is_branch);
    let mut last = bounds.from;
    for index in first..page.nodes {
        let key = page.key(index);
        expect(!as_numbers || key.len() == 8, number, || format!("bad key size in node {index}"))?;
        expect(!key.is_empty(), number, || format!("node {index} has no key"))?;

        let order = last.map_or(Ordering::Less, |last| compare(last, key, as_numbers));
        // A separator may equal the first key of its subtree.
        let may_equal = index == first && !page.is_branch;
        let ascends = order.is_lt() || (may_equal && order.is_eq());
        expect(ascends, number, || format!("node {index} is out of order"))?;

        let below = bounds.below.is_none_or(|below| compare(key, below, as_numbers).is_lt());
        expect(below, number, || format!("node {index} exceeds the page's upper bound"))?;
        last = Some(key);
    }
    Ok(())
}

fn compare(left: &[u8], right: &[u8], as_numbers: bool) -> Ordering {
    if as_numbers { u64_at(left, 0).cmp(&u64_at(right, 0)) } else { left.cmp(right) }
}
