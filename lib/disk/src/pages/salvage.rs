//! Rewrites a damaged data file as a sound one, with the pairs of the pages that can be read.
//!
//! LMDB never maps the damaged file. Pages have no checksums, so the pairs may be damaged or stale.

use std::cmp::Reverse;
use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use heed::types::Bytes;

use super::census::Census;
use super::damage::Damage;
use super::meta::{Meta, NO_PAGE, TREE_BYTES, Tree};
use super::page::Value;
use super::source::Source;
use crate::environment::{DATA_FILE, LOCK_FILE};
use crate::fault::{Fault, OrFault};
use crate::file::remove_if_present;
use crate::{Environment, Options, Sync};

const OPERATION: &str = "salvage data file";

/// The map has the largest `storage.map_size`. That only reserves address space.
const OPTIONS: Options =
    Options { map_bytes: 1 << 40, databases: 16, readers: 1, sync: Sync::OnRequest };

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// A place at which a salvaged file lacks pairs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gap {
    /// The table's name. It is empty if the file may have gone back by a whole transaction.
    pub table: String,
    /// The key before the gap, which is empty at the start of the table. `None` if it is unknown.
    pub after: Option<Vec<u8>>,
}

/// Reads each page at most once, so that a damaged page number cannot cause a loop.
struct Reader<'f> {
    source: Source<'f>,
    census: Census,
}

/// Replaces the data file in `directory`, which must be a disposable copy. A value that cannot be
/// read becomes empty.
pub fn salvage(directory: &Path) -> Result<Vec<Gap>, Fault> {
    let path = directory.join(DATA_FILE);
    let file = File::open(&path).or_fault("open data file", &path)?;
    let mut metas = Meta::readable(&file);
    metas.sort_by_key(|meta| Reverse(meta.transaction));

    // LMDB keeps the pages of the previous transaction too.
    let found = metas.iter().find_map(|meta| Some((meta, Reader::open(&file, meta)?)));
    let unusable = || Fault::corrupt(OPERATION, &path, "no meta page leads to the tables");
    let (meta, (mut reader, tables)) = found.ok_or_else(unusable)?;
    let mut gaps = Vec::new();
    if !matches!(&metas[..], [_, older] if meta.follows(older)) {
        gaps.push(Gap::default());
    }

    fs::remove_file(&path).or_fault("remove data file", &path)?;
    remove_if_present(&directory.join(LOCK_FILE))?;
    let environment = Environment::open(directory, &OPTIONS)?;
    for (table, tree) in tables {
        let places = reader.copy(tree, &environment, &table).or_fault(OPERATION, &path)?;
        gaps.extend(places.into_iter().map(|after| Gap { table: table.clone(), after }));
    }

    let is_closed = environment.close(Duration::from_secs(1));
    assert!(is_closed, "a salvaged file has no open transactions");
    Ok(gaps)
}

impl<'f> Reader<'f> {
    /// Returns a reader with the names and descriptors of the tables, which fit into one page.
    fn open(file: &'f File, meta: &Meta) -> Option<(Self, Vec<(String, Tree)>)> {
        let source = Source::new(file, meta.page_bytes, None).ok()?;
        let census = Census::new(source.pages(), NO_PAGE).ok()?;
        let mut reader = Self { source, census };

        let mut tables = Vec::new();
        for (name, descriptor) in reader.read(meta.main.root, &mut Vec::new()).ok()? {
            if name.contains(&0) || descriptor.len() != TREE_BYTES {
                return None;
            }
            tables.push((
                String::from_utf8(name).ok()?,
                Tree::read(&descriptor, meta.main.root).ok()?,
            ));
        }
        (!tables.is_empty()).then_some((reader, tables))
    }

    /// Copies a tree to the table `name`, and returns the [`Gap::after`] of each gap.
    fn copy(
        &mut self,
        tree: Tree,
        to: &Environment,
        name: &str,
    ) -> heed::Result<Vec<Option<Vec<u8>>>> {
        let mut txn = to.heed().write_txn()?;
        let table = to.heed().create_database::<Bytes, Bytes>(&mut txn, Some(name))?;
        txn.commit()?;

        let mut gaps = Vec::new();
        let mut last_key = Vec::new();
        let mut pending = Vec::from_iter((tree.root != NO_PAGE).then_some(tree.root));
        while let Some(number) = pending.pop() {
            let Ok(pairs) = self.read(number, &mut pending) else {
                gaps.push(Some(last_key.clone()));
                continue;
            };

            // A commit for each page bounds the memory, and needs no sync.
            let mut txn = to.heed().write_txn()?;
            for (key, value) in pairs {
                if (1..=to.heed().max_key_size()).contains(&key.len()) {
                    table.put(&mut txn, &key, &value)?;
                    last_key = key;
                }
            }
            txn.commit()?;
        }

        let txn = to.heed().read_txn()?;
        if gaps.is_empty() && table.len(&txn)? != tree.entries {
            gaps.push(None);
        }
        Ok(gaps)
    }

    /// Returns the pairs of a leaf. The children of a branch go to `pending`, the first one last.
    fn read(&mut self, number: u64, pending: &mut Vec<u64>) -> Result<Pairs, Damage> {
        self.census.claim(number)?;
        let mut buffer = Vec::new();
        let page = self.source.read(&[number], &mut buffer)?.pop().expect("one page was read");
        if page.is_branch {
            pending.extend(page.children().into_iter().rev());
            return Ok(Pairs::new());
        }

        let nodes = (0..page.nodes).map(|index| page.leaf(index));
        Ok(nodes
            .map(|(key, value)| (key.to_vec(), self.value(&value).unwrap_or_default()))
            .collect())
    }

    fn value(&self, value: &Value<'_>) -> Result<Vec<u8>, Damage> {
        match *value {
            Value::Plain(bytes) | Value::Tree(bytes) => Ok(bytes.to_vec()),
            Value::Overflow { page, bytes } => {
                Ok(self.source.read_overflow(page, bytes, &mut Vec::new())?.value.to_vec())
            }
        }
    }
}
