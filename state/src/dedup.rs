//! Dedup: did this request run before, and what did it come to?
//!
//! Every command that ran leaves an item: its id, its fingerprint and its
//! outcome. A command whose id has an item is not run again; it is answered
//! with the stored outcome. Items are forgotten after a time, so a command
//! that is too old to tell is refused. Both state machines use this.
//!
//! # Layout
//!
//! One [`row`] per entry and class, so that a batch of commands costs one write.
//! Rows of a class are in the order of their entries, so the oldest are at the
//! left edge of the class. In memory there is a map from id to its item's place;
//! the item itself is read from the row.
//!
//! # Invariants
//!
//! * D1: an id that has an item in its class does not run. Only moves bring it more items.
//! * D2: an item is kept until `now > item.time + TTL + SKEW`, or it is evicted
//!   and the floor is at least its issue time.
//! * D3: a command without an item runs only if
//!   `now - TTL <= issued_at <= now + SKEW` and `issued_at > floor`.
//!
//! Why no request runs twice. Let it run first at group time `t1` and be tried
//! again at `t2`. It ran at `t1`, so `issued_at <= t1 + SKEW` (D3). If it may run
//! at `t2` then `t2 - TTL <= issued_at`, so `t2 <= t1 + TTL + SKEW`, so its item
//! did not expire (D2). If the item was evicted, then `issued_at <= floor`, and
//! it may not run (D3). So the item is there, and it is answered from it. Group
//! time never goes back (X1), neither does the floor. No clock of a client or a
//! node matters: a wrong one only gets a request refused. The proof is for tries
//! with the same issue time. A node gives no other one to a request that may have
//! run (U5). An id from outside may come to a second node, which stamps it by the
//! group's time then: it is safe for TTL + SKEW of that time after it ran, and group
//! time passes as time does while a majority of the nodes' clocks is right (X4).
//!
//! # Limits
//!
//! [`DEDUP_ITEMS_MAX`] items per class: on overflow the oldest rows are evicted
//! and the floor rises to the latest issue time in them. An entry expires at
//! most [`DEDUP_ROWS_EXPIRED_PER_ENTRY`] rows per class; what stays longer is
//! still answered from. Results above
//! [`REPLAY_RESULT_BYTES_MAX`](api::limits::REPLAY_RESULT_BYTES_MAX) are left out.

mod export;
mod row;

use std::collections::{HashMap, VecDeque};
use std::path::Path;
use std::time::Duration;

use api::codec::Malformed;
use api::limits::{
    CLIENT_ID_SKEW, CLIENT_ID_TTL, DEDUP_ITEMS_MAX, DEDUP_ROWS_EXPIRED_PER_ENTRY, INTERNAL_ID_SKEW,
    INTERNAL_ID_TTL,
};
use api::{ApplyError, CommandResult, Header, Outcome, RequestClass, RequestId};
use disk::Fault;
use disk::fault::OrFault;
use heed::{RoTxn, RwTxn};

use self::row::{Item, Pending, item_at, row_key};
pub(crate) use self::row::{RowReader, parse_key};
use crate::seal;
use crate::tables::Tables;
use crate::time::{read_number, write_number};

/// Imported items have a bound of their own, so many times as large. They are the youngest rows
/// however old they are, and must not push out what ran here a moment ago.
const IMPORTED_TIMES: u64 = 2;

/// How much is remembered: constants of the format, smaller in tests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// Items per class.
    pub items_max: u64,
    /// Rows of a class that one entry expires.
    pub expired_per_entry: usize,
}

impl Bounds {
    /// The bounds of the format.
    pub(crate) const FORMAT: Self =
        Self { items_max: DEDUP_ITEMS_MAX, expired_per_entry: DEDUP_ROWS_EXPIRED_PER_ENTRY };
}

/// The memory of requests of one group.
pub(crate) struct Dedup {
    internal: Class,
    client: Class,
    pub(crate) bounds: Bounds,
    now_ms: u64,
}

/// The memory of one class of requests.
struct Class {
    class: RequestClass,
    ttl_ms: u64,
    skew_ms: u64,
    /// The latest issue time that was evicted.
    floor_ms: Option<u64>,
    /// All rows, oldest first.
    rows: VecDeque<RowMark>,
    /// The number of the oldest row. Rows are numbered in order, wrapping.
    first_row: u32,
    /// Where each id's last item is. A hash map, because half a million random ids in
    /// a tree cost several times as much to find; it is looked up, never iterated.
    places: HashMap<RequestId, ItemAddress>,
    /// Its older items, oldest first: groups do not know which ids the others have.
    older: HashMap<RequestId, Vec<ItemAddress>>,
    /// How many items there are in both.
    items: u64,
    /// How many of those in rows came with shards.
    imported: u64,
    /// The items of the entry that is being applied.
    pending: Pending,
}

/// A row's key and size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RowMark {
    time_ms: u64,
    index: u64,
    items: u32,
}

/// Where an item is: in which row, how far behind the row's first item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ItemAddress {
    row: u32,
    offset: u32,
}

/// The row whose seal was checked last: thousands of imported requests may be in one row.
type Opened<'t> = Option<(RequestClass, u32, &'t [u8])>;

impl Dedup {
    /// Reads all rows and builds the map.
    pub(crate) fn load(tables: &Tables, txn: &RoTxn<'_>) -> Result<Self, Fault> {
        Ok(Self {
            internal: Class::load(RequestClass::Internal, tables, txn)?,
            client: Class::load(RequestClass::Client, tables, txn)?,
            bounds: Bounds::FORMAT,
            now_ms: 0,
        })
    }

    /// Starts the entry at `index`; forgets what is past its time.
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
            assert!(class.pending.count == 0, "an entry begins while another is open");
            class.pending.mark = Some((now_ms, index));
            class.expire(self.bounds.expired_per_entry, tables, txn)?;
        }
        Ok(())
    }

    /// The answer to a command that must not run now; `None` if it may, and then its outcome must
    /// be recorded. A retry gets its first outcome even if its collection is `dropping` by now.
    pub(crate) fn judge(
        &self,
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
        let rejection = if class.places.contains_key(&header.id) {
            if let Some((_, outcome)) = class.recall(header, tables, txn, &mut None)? {
                return Ok(Some(CommandResult::Executed { outcome, replay: true }));
            }
            ApplyError::IdReused
        } else if dropping {
            ApplyError::Dropping
        } else if issued.saturating_add(class.ttl_ms) < now_ms || Some(issued) <= class.floor_ms {
            // D3: too old to tell whether it ran before.
            ApplyError::Stale { group_time_ms: now_ms }
        } else if issued > now_ms.saturating_add(class.skew_ms) {
            ApplyError::FromFuture { group_time_ms: now_ms }
        } else {
            return Ok(None);
        };
        Ok(Some(CommandResult::Rejected(rejection)))
    }

    /// Remembers the outcome of a command that [`Self::judge`] let run, and returns its answer.
    pub(crate) fn record(&mut self, header: &Header, outcome: Outcome) -> CommandResult {
        let is_first = self.class_mut(header.class).push(header, &outcome);
        assert!(is_first, "D1: request {} ran twice", header.id);
        CommandResult::Executed { outcome, replay: false }
    }

    /// Remembers requests that ran in another group, but not those that are remembered from an
    /// earlier stay of their shard here.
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
            let is_known = known.is_some_and(|(place, known)| {
                known == *outcome && class.mark(place).is_none_or(|row| class.keeps(row, now_ms))
            });
            if !is_known {
                class.pending.imported = true;
                class.push(header, outcome);
            }
        }
        Ok(())
    }

    /// Refuses from here on what another group has forgotten (D2). 0 is no floor.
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

    fn class_mut(&mut self, class: RequestClass) -> &mut Class {
        match class {
            RequestClass::Internal => &mut self.internal,
            RequestClass::Client => &mut self.client,
        }
    }

    /// Ends the entry: writes its rows, and evicts the oldest if there are too many items.
    pub(crate) fn finish(&mut self, tables: &Tables, txn: &mut RwTxn<'_>) -> Result<(), Fault> {
        for class in [&mut self.internal, &mut self.client] {
            class.flush(tables, txn)?;
            class.evict(self.bounds.items_max, tables, txn)?;
        }
        Ok(())
    }

    /// The items remembered now, of both classes.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        usize::try_from(self.internal.items + self.client.items).unwrap()
    }
}

impl Class {
    fn load(class: RequestClass, tables: &Tables, txn: &RoTxn<'_>) -> Result<Self, Fault> {
        let (ttl, skew) = match class {
            RequestClass::Internal => (INTERNAL_ID_TTL, INTERNAL_ID_SKEW),
            RequestClass::Client => (CLIENT_ID_TTL, CLIENT_ID_SKEW),
        };
        let mut loaded = Self {
            class,
            ttl_ms: millis(ttl),
            skew_ms: millis(skew),
            floor_ms: read_number(tables, txn, floor_key(class))?,
            rows: VecDeque::new(),
            first_row: 0,
            places: HashMap::new(),
            older: HashMap::new(),
            items: 0,
            imported: 0,
            pending: Pending::default(),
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
        let number = self.next_row();
        let mut items = 0;
        let mut row = RowReader::new(body).map_err(malformed)?;
        while let Some((offset, item)) = row.next().map_err(malformed)? {
            items += 1;
            self.insert(item.id, ItemAddress { row: number, offset });
        }
        self.imported += if row.imported { items.into() } else { 0 };
        self.rows.push_back(RowMark { time_ms, index, items });
        Ok(())
    }

    /// Adds an item to the open entry. Returns whether it is the only one of its id.
    fn push(&mut self, header: &Header, outcome: &Outcome) -> bool {
        let offset = self.pending.push(header, outcome);
        self.insert(header.id, ItemAddress { row: self.next_row(), offset })
    }

    fn insert(&mut self, id: RequestId, place: ItemAddress) -> bool {
        self.items += 1;
        let Some(before) = self.places.insert(id, place) else { return true };
        self.older.entry(id).or_default().push(before);
        false
    }

    /// Takes the id's oldest item out of the maps.
    fn remove(&mut self, id: &RequestId) -> Option<ItemAddress> {
        self.items -= 1;
        let Some(older) = self.older.get_mut(id) else { return self.places.remove(id) };
        let oldest = older.remove(0);
        if older.is_empty() {
            self.older.remove(id);
        }
        Some(oldest)
    }

    /// The last item with the header's id and fingerprint.
    fn recall<'t>(
        &self,
        header: &Header,
        tables: &Tables,
        txn: &'t RoTxn<'_>,
        opened: &mut Opened<'t>,
    ) -> Result<Option<(ItemAddress, Outcome)>, Fault> {
        let older = self.older.get(&header.id).into_iter().flatten();
        for place in older.chain(self.places.get(&header.id)).rev() {
            let item = self.item(*place, tables, txn, opened)?;
            if item.id != header.id {
                let what = format!("item of request {} is another's", header.id);
                return Err(Fault::corrupt("recall request", tables.path(), what));
            }
            if item.fingerprint == header.fingerprint {
                return Ok(Some((*place, item.outcome)));
            }
        }
        Ok(None)
    }

    /// An item's row; `None` in the open entry.
    fn mark(&self, place: ItemAddress) -> Option<&RowMark> {
        self.rows.get(place.row.wrapping_sub(self.first_row) as usize)
    }

    fn keeps(&self, row: &RowMark, now_ms: u64) -> bool {
        now_ms <= row.time_ms.saturating_add(self.ttl_ms).saturating_add(self.skew_ms)
    }

    /// The number of the row after the last.
    fn next_row(&self) -> u32 {
        let rows = u32::try_from(self.rows.len()).expect("rows hold items, which are bounded");
        self.first_row.wrapping_add(rows)
    }

    fn item<'t>(
        &self,
        place: ItemAddress,
        tables: &Tables,
        txn: &'t RoTxn<'_>,
        opened: &mut Opened<'t>,
    ) -> Result<Item, Fault> {
        let Some(mark) = self.mark(place) else {
            assert!(place.row == self.next_row(), "an item is in a row or in the open entry");
            let item = self.pending.item(place.offset);
            return item.map_err(|error| malformed(b"open entry", &error, tables.path()));
        };
        let key = row_key(self.class, mark.time_ms, mark.index);
        let body = match *opened {
            Some((class, row, body)) if (class, row) == (self.class, place.row) => Some(body),
            _ => seal::read(tables.dedup, txn, &key, tables.path())?,
        };
        let body = body.ok_or_else(|| missing(&key, tables.path()))?;
        *opened = Some((self.class, place.row, body));
        item_at(body, place.offset).map_err(|error| malformed(&key, &error, tables.path()))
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

    /// Forgets the oldest rows until at most `items_max` items are left, and
    /// refuses from then on whatever was issued when they were (D2).
    fn evict(&mut self, items_max: u64, tables: &Tables, txn: &mut RwTxn<'_>) -> Result<(), Fault> {
        let before = self.floor_ms;
        while self.items - self.imported > items_max || self.imported > IMPORTED_TIMES * items_max {
            let latest_issued_ms = self.forget_oldest(tables, txn)?;
            self.floor_ms = self.floor_ms.max(Some(latest_issued_ms));
        }
        assert!(self.floor_ms >= before, "D2: the floor sank");
        match self.floor_ms {
            Some(floor) if self.floor_ms != before => {
                write_number(tables, txn, floor_key(self.class), floor)
            }
            _ => Ok(()),
        }
    }

    /// Removes the oldest row and its items; returns the latest issue time in it.
    fn forget_oldest(&mut self, tables: &Tables, txn: &mut RwTxn<'_>) -> Result<u64, Fault> {
        let mark = self.rows.pop_front().expect("items are in rows");
        let key = row_key(self.class, mark.time_ms, mark.index);
        let malformed = |error: Malformed| malformed(&key, &error, tables.path());
        let body = seal::read(tables.dedup, txn, &key, tables.path())?;
        let mut row =
            RowReader::new(body.ok_or_else(|| missing(&key, tables.path()))?).map_err(malformed)?;
        let latest_issued_ms = row.latest_issued_ms;
        let mut forgotten = 0;
        while let Some((offset, item)) = row.next().map_err(malformed)? {
            forgotten += 1;
            let place = self.remove(&item.id);
            let expected = ItemAddress { row: self.first_row, offset };
            assert!(place == Some(expected), "D1: item of {} is at {place:?}", item.id);
        }
        assert!(forgotten == mark.items, "a row of {} items held {forgotten}", mark.items);
        self.imported -= if row.imported { forgotten.into() } else { 0 };
        self.first_row = self.first_row.wrapping_add(1);
        let deleted = tables.dedup.delete(txn, &key).or_fault("delete dedup row", tables.path())?;
        assert!(deleted, "a row that was read is deleted");
        Ok(latest_issued_ms)
    }

    fn flush(&mut self, tables: &Tables, txn: &mut RwTxn<'_>) -> Result<(), Fault> {
        let pending = std::mem::take(&mut self.pending);
        if pending.count == 0 {
            return Ok(());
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
        self.rows.push_back(RowMark { time_ms, index, items: pending.count });
        Ok(())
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

fn malformed(key: &[u8], error: &Malformed, path: &Path) -> Fault {
    let what = format!("dedup row {}: {error}", hex::encode(key));
    Fault::corrupt("read dedup row", path, what)
}

fn missing(key: &[u8], path: &Path) -> Fault {
    let what = format!("dedup row {} is gone", hex::encode(key));
    Fault::corrupt("read dedup row", path, what)
}
