//! Stores, finds and deletes the dedup items of one request class.

use api::codec::Malformed;
use api::{Header, Outcome, RequestClass};
use disk::Fault;

use super::expiry::Lifetime;
use super::index::Index;
use super::row::{Item, PendingRow, RowReader, item_at, malformed};
use super::rows::{Address, OpenRow, Rows};
use super::run::Damaged;
use super::{KEY_SKIPPED_TO, floor_key};
use crate::format::tables::Tables;
use crate::format::time::{read_number, write_number};
use crate::overlay::{RoTxn, RwTxn};

/// Imported items have their own limit, this many times the normal one. They are stored as the
/// newest rows whatever their age, and must not evict requests that just ran in this group.
const IMPORTED_TIMES: usize = 2;

/// The heap that an index may take while it is built.
const BUILD_BYTES: usize = 16 << 20;

/// The dedup items of one request class.
pub(super) struct Class {
    class: RequestClass,
    pub(super) lifetime: Lifetime,
    /// The latest issue time whose item may be missing.
    pub(super) floor_ms: Option<u64>,
    /// The group time after the last skip, or 0. No row counts as older.
    pub(super) skipped_to_ms: u64,
    rows: Rows,
    pub(super) index: Index,
    /// The number of items in `rows`.
    pub(super) items: usize,
    /// How many of them were imported by moves.
    imported: usize,
    /// The items of the entry that is being applied.
    pub(super) pending: PendingRow,
}

/// What a class knows about a request.
pub(super) enum Recalled {
    Nothing,
    /// The id has items, but all of them with a different fingerprint.
    Reused,
    /// The request ran. Its item has this time, unless it belongs to the current entry.
    Ran(Option<u64>, Outcome),
}

/// Caches the row whose seal was checked last: one row may hold thousands of imported requests.
pub(super) type LastRow<'t> = Option<(RequestClass, OpenRow<'t>)>;

impl Class {
    pub(super) fn load(
        class: RequestClass,
        tables: &Tables,
        txn: &RoTxn<'_>,
    ) -> Result<Self, Fault> {
        let mut loaded = Self {
            class,
            lifetime: Lifetime::for_class(class),
            floor_ms: read_number(tables, txn, floor_key(class))?,
            skipped_to_ms: read_number(tables, txn, KEY_SKIPPED_TO)?.unwrap_or(0),
            rows: Rows::load(class, tables, txn)?,
            index: Index::new(),
            items: 0,
            imported: 0,
            pending: PendingRow::default(),
        };
        loaded.build_index(tables, txn)?;
        Ok(loaded)
    }

    /// Indexes and counts all items.
    fn build_index(&mut self, tables: &Tables, txn: &RoTxn<'_>) -> Result<(), Fault> {
        let path = tables.path();
        self.index = Index::new();
        self.items = 0;
        self.imported = 0;

        for row in self.rows.iter(tables, txn)? {
            let OpenRow { key, mark, body, .. } = row?;
            let read = self.index_row(body, mark.start);
            let read = read.map_err(|error| malformed(key, &error, path))?;
            self.count(read.items, read.imported);
            self.try_compact(BUILD_BYTES, tables).map_err(|_| damaged_again(tables))?;
        }
        // The next entry applies the state's own limit, but an idle group gets none.
        self.try_compact(0, tables).map_err(|_| damaged_again(tables))?;

        self.index_row(&self.pending.body(), self.rows.end).expect("it was just encoded");
        Ok(())
    }

    fn index_row(&mut self, body: &[u8], start: Address) -> Result<RowReader, Malformed> {
        let mut row = RowReader::new(body)?;
        while let Some((offset, item)) = row.next()? {
            self.index.insert(&item.id, start + u64::from(offset));
        }
        Ok(row)
    }

    fn rebuild_index(&mut self, tables: &Tables, txn: &RoTxn<'_>) -> Result<(), Fault> {
        let path = tables.path().display();
        tracing::warn!(%path, "{Damaged}, and is being rebuilt; check this disk");
        self.build_index(tables, txn)
    }

    /// Keeps the index within `heap_bytes`.
    pub(super) fn compact(
        &mut self,
        heap_bytes: usize,
        tables: &Tables,
        txn: &RoTxn<'_>,
    ) -> Result<(), Fault> {
        self.try_compact(heap_bytes, tables).or_else(|Damaged| self.rebuild_index(tables, txn))
    }

    fn try_compact(&mut self, heap_bytes: usize, tables: &Tables) -> Result<(), Damaged> {
        self.index.compact(self.items, self.rows.start(), heap_bytes, tables.path())
    }

    /// Adds an item to the current entry.
    pub(super) fn push(&mut self, header: &Header, outcome: &Outcome) {
        let offset = self.pending.push(header, outcome);
        self.index.insert(&header.id, self.rows.end + u64::from(offset));
    }

    /// Writes the current entry's row, and returns its size.
    pub(super) fn flush(&mut self, tables: &Tables, txn: &mut RwTxn<'_>) -> Result<usize, Fault> {
        let pending = std::mem::take(&mut self.pending);
        if pending.count == 0 {
            return Ok(0);
        }
        self.count(pending.count, pending.imported);
        let mark = pending.mark.expect("items are recorded inside an entry");
        self.rows.push(mark, pending.body(), tables, txn)
    }

    fn count(&mut self, items: u32, are_imported: bool) {
        self.items += items as usize;
        self.imported += if are_imported { items as usize } else { 0 };
    }

    /// Finds the newest item with the header's id and fingerprint.
    pub(super) fn recall<'t>(
        &mut self,
        header: &Header,
        tables: &Tables,
        txn: &'t RoTxn<'_>,
        last: &mut LastRow<'t>,
    ) -> Result<Recalled, Fault> {
        let oldest = self.rows.start();
        let candidates = self.index.candidates(&header.id, oldest).or_else(|Damaged| {
            self.rebuild_index(tables, txn)?;
            self.index.candidates(&header.id, oldest).map_err(|_| damaged_again(tables))
        })?;

        let mut recalled = Recalled::Nothing;
        for address in candidates {
            let (time_ms, item) = self.item(address, tables, txn, last)?;
            if self.index.hash(&item.id) != self.index.hash(&header.id) {
                let what = format!("dedup item of request {} has a different id", header.id);
                return Err(Fault::corrupt("look up request", tables.path(), what));
            }
            if item.id == header.id && item.fingerprint == header.fingerprint {
                return Ok(Recalled::Ran(time_ms, item.outcome));
            } else if item.id == header.id {
                recalled = Recalled::Reused;
            }
        }
        Ok(recalled)
    }

    /// Reads an item, and the time of its row if that is stored.
    fn item<'t>(
        &self,
        address: Address,
        tables: &Tables,
        txn: &'t RoTxn<'_>,
        last: &mut LastRow<'t>,
    ) -> Result<(Option<u64>, Item), Fault> {
        let offset = |start| u32::try_from(address - start).expect("a row fits 4 GiB");
        if address >= self.rows.end {
            let item = self.pending.item(offset(self.rows.end)).expect("it was just encoded");
            return Ok((None, item));
        }

        let has_item = |row: &OpenRow<'_>| (row.mark.start..row.end).contains(&address);
        let row = match *last {
            Some((class, row)) if class == self.class && has_item(&row) => row,
            _ => self.rows.get(address, tables, txn)?,
        };
        *last = Some((self.class, row));

        let item = item_at(row.body, offset(row.mark.start));
        let item = item.map_err(|error| malformed(row.key, &error, tables.path()))?;
        Ok((Some(row.mark.time_ms), item))
    }

    /// Whether a row of this time is still needed (D2).
    pub(super) fn keeps(&self, time_ms: u64, now_ms: u64) -> bool {
        let Lifetime { ttl_ms, skew_ms } = self.lifetime;
        now_ms.saturating_sub(time_ms.max(self.skipped_to_ms)) <= ttl_ms + skew_ms
    }

    /// Deletes up to `rows_max` rows that are no longer needed.
    pub(super) fn expire(
        &mut self,
        now_ms: u64,
        rows_max: usize,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
    ) -> Result<(), Fault> {
        for _ in 0..rows_max {
            if self.rows.oldest().is_none_or(|oldest| self.keeps(oldest.time_ms, now_ms)) {
                break;
            }
            self.delete_oldest(tables, txn)?;
        }
        Ok(())
    }

    /// Evicts the oldest rows until at most `items_max` items remain, and raises the floor (D2).
    pub(super) fn evict(
        &mut self,
        items_max: u64,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
    ) -> Result<(), Fault> {
        let items_max = usize::try_from(items_max).expect("the limit is small");
        while self.items - self.imported > items_max || self.imported > IMPORTED_TIMES * items_max {
            let latest_issued_ms = self.delete_oldest(tables, txn)?;
            self.raise_floor(latest_issued_ms, tables, txn)?;
        }
        Ok(())
    }

    /// Rejects new requests that were issued up to `floor_ms`.
    pub(super) fn raise_floor(
        &mut self,
        floor_ms: u64,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
    ) -> Result<(), Fault> {
        if Some(floor_ms) <= self.floor_ms {
            return Ok(());
        }
        self.floor_ms = Some(floor_ms);
        write_number(tables, txn, floor_key(self.class), floor_ms)
    }

    /// Deletes the oldest row, and returns the latest issue time in it.
    fn delete_oldest(&mut self, tables: &Tables, txn: &mut RwTxn<'_>) -> Result<u64, Fault> {
        let OpenRow { key, end, body, .. } = self.rows.get(self.rows.start(), tables, txn)?;
        let row = RowReader::new(body).map_err(|error| malformed(key, &error, tables.path()))?;

        self.items -= row.items as usize;
        self.imported -= if row.imported { row.items as usize } else { 0 };
        self.rows.pop(end, tables, txn)?;
        Ok(row.latest_issued_ms)
    }
}

fn damaged_again(tables: &Tables) -> Fault {
    Fault::corrupt("index request ids", tables.path(), "a new file does not match its checksum")
}
