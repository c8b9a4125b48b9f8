//! Deduplicates requests, so that a retry never takes effect twice.
//!
//! Every executed command leaves an item with its id, fingerprint and outcome. A command whose id
//! has an item does not run again, and returns the stored outcome. Items expire, so a command that
//! is too old to check is rejected. Both state machines use this module.
//!
//! # Layout
//!
//! There is one [`row`] per entry and request class, so that a batch of commands costs one write.
//! The rows of a class are in log order, oldest first. An in-memory [`index`] points from each id
//! to the address of its item, and the item itself is read from the row.
//!
//! # Invariants
//!
//! * D1: an id that has an item in its class does not run. Only moves add more items for it.
//! * D2: an item is kept until `now > item.time + TTL + SKEW`, or it is evicted and the floor is at
//!   least its issue time.
//! * D3: a command without an item runs only if `now - TTL <= issued_at <= now + SKEW` and
//!   `issued_at > floor`.
//!
//! No request runs twice. Say it runs at group time `t1` and is retried at `t2`. It ran at `t1`, so
//! `issued_at <= t1 + SKEW` (D3). To run at `t2` it needs `t2 - TTL <= issued_at`, so
//! `t2 <= t1 + TTL + SKEW`, and its item has not expired (D2). If the item was evicted, then
//! `issued_at <= floor`, and the retry is rejected (D3). Otherwise the item supplies the outcome.
//! Neither group time (X1) nor the floor ever decreases. A wrong clock on a client or node can only
//! cause a rejection.
//!
//! The proof assumes that all attempts have the same issue time. A node never changes the issue
//! time of a request that may have run (U5). A client may send its id to a second node, which
//! stamps it with the current group time. That is safe for TTL + SKEW of group time after the
//! request ran, and group time follows real time while a majority of the nodes' clocks are correct
//! (X4). When group time skips ahead, all items are kept as if they had just run.
//!
//! # Limits
//!
//! Each class holds [`DEDUP_ITEMS_MAX`] items. On overflow, the oldest rows are evicted and the
//! floor rises to the latest issue time in them. One entry expires at most
//! [`DEDUP_ROWS_EXPIRED_PER_ENTRY`] rows per class, and overdue rows still serve retries. Values
//! above [`REPLAY_RESULT_BYTES_MAX`](api::limits::REPLAY_RESULT_BYTES_MAX) are not stored.

mod expiry;
mod export;
mod index;
mod row;

use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use api::codec::Malformed;
use api::limits::{DEDUP_ITEMS_MAX, DEDUP_ROWS_EXPIRED_PER_ENTRY};
use api::{ApplyError, CommandResult, Header, Outcome, RequestClass, RequestId};
use disk::Fault;
use disk::fault::OrFault;
use heed::{RoTxn, RwTxn};

use self::expiry::Lifetime;
use self::index::{Address, Index};
use self::row::{Item, PendingRow, item_at, malformed, missing, row_key};
pub(crate) use self::row::{RowReader, parse_key};
use crate::format::seal;
use crate::format::tables::Tables;
use crate::format::time::{read_number, write_number};

/// Imported items have their own limit, this many times the normal one. They are stored as the
/// newest rows whatever their age, and must not evict requests that just ran in this group.
const IMPORTED_TIMES: u64 = 2;

const KEY_SKIPPED_TO: &[u8] = b"time skipped to";

/// The limits of the dedup table. They are constants of the format; tests use smaller ones.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// The most items per class.
    pub items_max: u64,
    /// The most rows per class that one entry expires.
    pub expired_per_entry: usize,
}

impl Bounds {
    /// The bounds of the format.
    pub(crate) const FORMAT: Self =
        Self { items_max: DEDUP_ITEMS_MAX, expired_per_entry: DEDUP_ROWS_EXPIRED_PER_ENTRY };
}

/// The dedup table of one group.
pub(crate) struct Dedup {
    internal: Class,
    client: Class,
    pub(crate) bounds: Bounds,
    now_ms: u64,
    /// The last id that [`Self::check`] let run, until its outcome is recorded.
    admitted: Option<RequestId>,
    /// The size of the rows that were written since the store last reset this.
    pub(crate) written_bytes: usize,
}

/// The dedup items of one request class.
struct Class {
    class: RequestClass,
    ttl_ms: u64,
    skew_ms: u64,
    /// The latest issue time that was evicted.
    floor_ms: Option<u64>,
    /// The group time after the last skip, or 0. No row counts as older.
    skipped_to_ms: u64,
    /// All rows, oldest first.
    rows: VecDeque<RowMark>,
    /// The address after the last row. The item limit keeps all rows within 2 GiB of it.
    end: Address,
    index: Index,
    /// The number of items in `index`.
    items: u64,
    /// How many of the stored items were imported by moves.
    imported: u64,
    /// The items of the entry that is being applied.
    pending: PendingRow,
}

/// A dedup row's key, its item count, and the address of its first item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RowMark {
    time_ms: u64,
    index: u64,
    items: u32,
    start: Address,
}

/// What a class knows about a request.
enum Recalled {
    Nothing,
    /// The id has items, but all of them with a different fingerprint.
    Reused,
    Ran(Address, Outcome),
}

/// Caches the row whose seal was checked last: one row may hold thousands of imported requests.
type VerifiedRow<'t> = Option<(RequestClass, Address, &'t [u8])>;

impl Dedup {
    /// Reads all rows and builds the map.
    pub(crate) fn load(tables: &Tables, txn: &RoTxn<'_>) -> Result<Self, Fault> {
        Ok(Self {
            internal: Class::load(RequestClass::Internal, tables, txn)?,
            client: Class::load(RequestClass::Client, tables, txn)?,
            bounds: Bounds::FORMAT,
            now_ms: 0,
            admitted: None,
            written_bytes: 0,
        })
    }

    /// Starts the entry at `index`, and deletes expired items.
    pub(crate) fn begin(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        now_ms: u64,
        index: u64,
    ) -> Result<(), Fault> {
        assert!(now_ms >= self.now_ms, "X1: time went back from {} to {now_ms}", self.now_ms);
        self.now_ms = now_ms;
        for class in [&mut self.internal, &mut self.client] {
            assert!(class.pending.count == 0, "the previous entry was not finished");
            class.pending.mark = Some((now_ms, index));
            class.expire(self.bounds.expired_per_entry, tables, txn)?;
        }
        Ok(())
    }

    /// Returns the result of a command that must not run, or `None` if it may run. The caller must
    /// then record its outcome. A retry gets its first outcome even if its collection is now
    /// `dropping`.
    pub(crate) fn check(
        &mut self,
        tables: &Tables,
        txn: &RoTxn<'_>,
        header: &Header,
        dropping: bool,
    ) -> Result<Option<CommandResult>, Fault> {
        let class = match header.class {
            RequestClass::Internal => &self.internal,
            RequestClass::Client => &self.client,
        };
        let (issued, now_ms) = (header.issued_at_ms, self.now_ms);
        let recalled = class.recall(header, tables, txn, &mut None)?;
        let rejection = if let Recalled::Ran(_, outcome) = recalled {
            return Ok(Some(CommandResult::Executed { outcome, replay: true }));
        } else if matches!(recalled, Recalled::Reused) {
            ApplyError::IdReused
        } else if dropping {
            ApplyError::Dropping
        } else if issued.saturating_add(class.ttl_ms) < now_ms || Some(issued) <= class.floor_ms {
            // D3: the request is too old to tell whether it ran before.
            ApplyError::Stale { group_time_ms: now_ms }
        } else if issued > now_ms.saturating_add(class.skew_ms) {
            ApplyError::FromFuture { group_time_ms: now_ms }
        } else {
            self.admitted = Some(header.id);
            return Ok(None);
        };
        Ok(Some(CommandResult::Rejected(rejection)))
    }

    /// Records the outcome of a command that passed [`Self::check`], and returns its result.
    pub(crate) fn record(&mut self, header: &Header, outcome: Outcome) -> CommandResult {
        assert!(self.admitted.take() == Some(header.id), "D1: {} ran unchecked", header.id);
        self.class_mut(header.class).push(header, &outcome);
        CommandResult::Executed { outcome, replay: false }
    }

    /// Records requests that ran in another group. Skips those that this group still has from an
    /// earlier time when it owned their shard.
    pub(crate) fn import(
        &mut self,
        tables: &Tables,
        txn: &RoTxn<'_>,
        requests: &[(Header, Outcome)],
    ) -> Result<(), Fault> {
        let mut opened = None;
        for (header, outcome) in requests {
            let (now_ms, class) = (self.now_ms, self.class_mut(header.class));
            let known = class.recall(header, tables, txn, &mut opened)?;
            let is_known = matches!(known, Recalled::Ran(place, known) if known == *outcome
                && class.mark(place).is_none_or(|row| class.keeps(row, now_ms)));
            if !is_known {
                class.pending.imported = true;
                class.push(header, outcome);
            }
        }
        Ok(())
    }

    /// Raises the floors to reject requests that another group evicted (D2). 0 means no floor.
    pub(crate) fn raise_floors(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        floors_ms: [u64; 2],
    ) -> Result<(), Fault> {
        for (class, floor_ms) in [&mut self.internal, &mut self.client].into_iter().zip(floors_ms) {
            if floor_ms > class.floor_ms.unwrap_or(0) {
                class.floor_ms = Some(floor_ms);
                write_number(tables, txn, floor_key(class.class), floor_ms)?;
            }
        }
        Ok(())
    }

    /// Restarts the lifetime of all items, because group time has skipped to `to_ms`.
    pub(crate) fn skip_time(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        to_ms: u64,
    ) -> Result<(), Fault> {
        self.internal.skipped_to_ms = to_ms;
        self.client.skipped_to_ms = to_ms;
        write_number(tables, txn, KEY_SKIPPED_TO, to_ms)
    }

    fn class_mut(&mut self, class: RequestClass) -> &mut Class {
        match class {
            RequestClass::Internal => &mut self.internal,
            RequestClass::Client => &mut self.client,
        }
    }

    /// Ends the entry: writes its rows, and evicts the oldest if there are too many items.
    pub(crate) fn finish(&mut self, tables: &Tables, txn: &mut RwTxn<'_>) -> Result<(), Fault> {
        for class in [&mut self.internal, &mut self.client] {
            self.written_bytes += class.flush(tables, txn)?;
            class.evict(self.bounds.items_max, tables, txn)?;
            class.index.shrink();
        }
        Ok(())
    }

    /// Returns the number of items in both classes.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        usize::try_from(self.internal.items + self.client.items).unwrap()
    }
}

impl Class {
    fn load(class: RequestClass, tables: &Tables, txn: &RoTxn<'_>) -> Result<Self, Fault> {
        let lifetime = Lifetime::of(class);
        let mut loaded = Self {
            class,
            ttl_ms: lifetime.ttl_ms,
            skew_ms: lifetime.skew_ms,
            floor_ms: read_number(tables, txn, floor_key(class))?,
            skipped_to_ms: read_number(tables, txn, KEY_SKIPPED_TO)?.unwrap_or(0),
            rows: VecDeque::new(),
            // Close to the wraparound, so that it is not a rare event.
            end: Address::MAX - 1_000,
            index: Index::default(),
            items: 0,
            imported: 0,
            pending: PendingRow::default(),
        };
        let prefix = [class.tag()];
        let rows =
            tables.dedup.prefix_iter(txn, &prefix).or_fault("read dedup rows", tables.path())?;
        for row in rows {
            let (key, value) = row.or_fault("read dedup rows", tables.path())?;
            loaded.load_row(key, value, tables.path())?;
        }
        Ok(loaded)
    }

    fn load_row(&mut self, key: &[u8], value: &[u8], path: &Path) -> Result<(), Fault> {
        let malformed = |error: Malformed| malformed(key, &error, path);
        let (time_ms, index) = parse_key(key).map_err(malformed)?;
        let body = seal::open(key, value).ok_or_else(|| seal::broken(key, path))?;
        let mut items = 0;
        let mut row = RowReader::new(body).map_err(malformed)?;
        while let Some((offset, item)) = row.next().map_err(malformed)? {
            items += 1;
            self.insert(&item.id, offset);
        }
        self.imported += if row.imported { items.into() } else { 0 };
        self.push_row((time_ms, index), items, body.len());
        Ok(())
    }

    /// Adds an item to the current entry.
    fn push(&mut self, header: &Header, outcome: &Outcome) {
        let offset = self.pending.push(header, outcome);
        self.insert(&header.id, offset);
    }

    /// Indexes an item of the row that will be added next.
    fn insert(&mut self, id: &RequestId, offset: u32) {
        self.items += 1;
        self.index.insert(id, self.end.wrapping_add(offset));
    }

    fn push_row(&mut self, (time_ms, index): (u64, u64), items: u32, bytes: usize) {
        self.rows.push_back(RowMark { time_ms, index, items, start: self.end });
        self.end = self.end.wrapping_add(u32::try_from(bytes).expect("a row fits 4 GiB"));
    }

    /// Finds the newest item with the header's id and fingerprint.
    fn recall<'t>(
        &self,
        header: &Header,
        tables: &Tables,
        txn: &'t RoTxn<'_>,
        opened: &mut VerifiedRow<'t>,
    ) -> Result<Recalled, Fault> {
        let mut recalled = Recalled::Nothing;
        for place in self.index.candidates(&header.id) {
            let item = self.item(place, tables, txn, opened)?;
            if self.index.hash(&item.id) != self.index.hash(&header.id) {
                let what = format!("dedup item of request {} has a different id", header.id);
                return Err(Fault::corrupt("look up request", tables.path(), what));
            }
            if item.id == header.id && item.fingerprint == header.fingerprint {
                return Ok(Recalled::Ran(place, item.outcome));
            } else if item.id == header.id {
                recalled = Recalled::Reused;
            }
        }
        Ok(recalled)
    }

    /// Returns an item's row, or `None` if the item belongs to the current entry.
    fn mark(&self, place: Address) -> Option<&RowMark> {
        let first = self.rows.front()?.start;
        let is_reached = |start: Address| start.wrapping_sub(first) <= place.wrapping_sub(first);
        let reached = self.rows.partition_point(|row| is_reached(row.start));
        self.rows.get(reached - 1).filter(|_| !is_reached(self.end))
    }

    fn keeps(&self, row: &RowMark, now_ms: u64) -> bool {
        now_ms.saturating_sub(row.time_ms.max(self.skipped_to_ms)) <= self.ttl_ms + self.skew_ms
    }

    fn item<'t>(
        &self,
        place: Address,
        tables: &Tables,
        txn: &'t RoTxn<'_>,
        opened: &mut VerifiedRow<'t>,
    ) -> Result<Item, Fault> {
        let Some(mark) = self.mark(place) else {
            let item = self.pending.item(place.wrapping_sub(self.end));
            return item.map_err(|error| malformed(b"open entry", &error, tables.path()));
        };
        let key = row_key(self.class, mark.time_ms, mark.index);
        let body = match *opened {
            Some((class, row, body)) if (class, row) == (self.class, mark.start) => Some(body),
            _ => seal::read(tables.dedup, txn, &key, tables.path())?,
        };
        let body = body.ok_or_else(|| missing(&key, tables.path()))?;
        *opened = Some((self.class, mark.start, body));
        item_at(body, place.wrapping_sub(mark.start))
            .map_err(|error| malformed(&key, &error, tables.path()))
    }

    fn expire(
        &mut self,
        rows_max: usize,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
    ) -> Result<(), Fault> {
        let now_ms = self.pending.mark.map_or(0, |(time_ms, _)| time_ms);
        for _ in 0..rows_max {
            if self.rows.front().is_none_or(|oldest| self.keeps(oldest, now_ms)) {
                break;
            }
            let _latest_issued = self.forget_oldest(tables, txn)?;
        }
        Ok(())
    }

    /// Evicts the oldest rows until at most `items_max` items remain. Raises the floor, so that
    /// requests issued no later than the evicted ones are rejected (D2).
    fn evict(&mut self, items_max: u64, tables: &Tables, txn: &mut RwTxn<'_>) -> Result<(), Fault> {
        let before = self.floor_ms;
        while self.items - self.imported > items_max || self.imported > IMPORTED_TIMES * items_max {
            let latest_issued_ms = self.forget_oldest(tables, txn)?;
            self.floor_ms = self.floor_ms.max(Some(latest_issued_ms));
        }
        assert!(self.floor_ms >= before, "D2: the floor decreased");
        match self.floor_ms {
            Some(floor) if self.floor_ms != before => {
                write_number(tables, txn, floor_key(self.class), floor)
            }
            _ => Ok(()),
        }
    }

    /// Deletes the oldest row and its items. Returns the latest issue time in the row.
    fn forget_oldest(&mut self, tables: &Tables, txn: &mut RwTxn<'_>) -> Result<u64, Fault> {
        let mark = self.rows.pop_front().expect("every item is in a row");
        let key = row_key(self.class, mark.time_ms, mark.index);
        let malformed = |error: Malformed| malformed(&key, &error, tables.path());
        let body = seal::read(tables.dedup, txn, &key, tables.path())?;
        let mut row =
            RowReader::new(body.ok_or_else(|| missing(&key, tables.path()))?).map_err(malformed)?;
        let latest_issued_ms = row.latest_issued_ms;
        let mut forgotten = 0_u32;
        while let Some((offset, item)) = row.next().map_err(malformed)? {
            forgotten += 1;
            let (place, expected) = (self.index.remove(&item.id), mark.start.wrapping_add(offset));
            assert!(place == Some(expected), "D1: item of {} is at {place:?}", item.id);
        }
        assert!(forgotten == mark.items, "a row of {} items held {forgotten}", mark.items);
        self.imported -= if row.imported { forgotten.into() } else { 0 };
        self.items -= u64::from(forgotten);
        let deleted = tables.dedup.delete(txn, &key).or_fault("delete dedup row", tables.path())?;
        assert!(deleted, "a dedup row that was just read must exist");
        Ok(latest_issued_ms)
    }

    /// Writes the current entry's row, and returns its size.
    fn flush(&mut self, tables: &Tables, txn: &mut RwTxn<'_>) -> Result<usize, Fault> {
        let pending = std::mem::take(&mut self.pending);
        if pending.count == 0 {
            return Ok(0);
        }
        let (time_ms, index) = pending.mark.expect("items are recorded inside an entry");
        if let Some(last) = self.rows.back() {
            let (this, last) = ((time_ms, index), (last.time_ms, last.index));
            assert!(this > last, "dedup rows out of order: {this:?} after {last:?}");
        }
        let key = row_key(self.class, time_ms, index);
        let value = seal::seal(&key, pending.body());
        tables.dedup.put(txn, &key, &value).or_fault("write dedup row", tables.path())?;
        self.imported += if pending.imported { pending.count.into() } else { 0 };
        self.push_row((time_ms, index), pending.count, value.len());
        Ok(value.len())
    }
}

fn floor_key(class: RequestClass) -> &'static [u8] {
    match class {
        RequestClass::Internal => b"dedup floor internal",
        RequestClass::Client => b"dedup floor client",
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).expect("limits are far below 2^64 milliseconds")
}
