//! Deduplicates requests, so that a retry never takes effect twice.
//!
//! Every executed command leaves an item with its id, fingerprint and outcome. A command whose id
//! has an item does not run again, and returns the stored outcome. Items expire, so a command that
//! is too old to check is rejected. Both state machines use this module.
//!
//! # Layout
//!
//! There is one [`row`] per entry and request class, so that a batch of commands costs one write.
//! The [`rows`] of a class are in log order, oldest first. An [`index`] points from each id to the
//! address of its item. It is built from the rows when the state is opened, and if it is damaged.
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
//! The number of items has no limit here: the router admits writes by the space that is left. Only
//! up to cluster version 5, a class evicts its oldest rows beyond [`DEDUP_ITEMS_MAX`] items, as the
//! replicas of older releases do. A retry with a new issue time can then run again.
//!
//! One entry expires at most [`DEDUP_ROWS_EXPIRED_PER_ENTRY`] rows per class, and overdue rows
//! still serve retries. Values above
//! [`REPLAY_RESULT_BYTES_MAX`](api::limits::REPLAY_RESULT_BYTES_MAX) are not stored.

mod class;
mod expiry;
mod export;
mod index;
mod row;
mod rows;
mod run;

#[cfg(test)]
mod tests;

use std::time::Duration;

use api::limits::{DEDUP_ITEMS_MAX, DEDUP_ROWS_EXPIRED_PER_ENTRY};
use api::{ApplyError, CommandResult, Header, Outcome, RequestClass, RequestId};
use disk::Fault;
use failpoints::bounds::or_tiny;

use self::class::{Class, Recalled};
use self::expiry::Lifetime;
use self::row::malformed;
pub(crate) use self::row::{RowReader, parse_key};
use crate::format::tables::Tables;
use crate::format::time::{read_number, write_number};
use crate::overlay::{RoTxn, RwTxn};

const KEY_KEPT_SINCE: &[u8] = b"ids kept since";
const KEY_SKIPPED_TO: &[u8] = b"time skipped to";

/// The limits of the dedup table. They are constants of the format; tests use smaller ones.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// The most items per class, while the group evicts.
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
    /// Whether the group has applied no entry of cluster version 6 yet.
    evicts: bool,
    now_ms: u64,
    /// The last id that [`Self::check`] let run, until its outcome is recorded.
    admitted: Option<RequestId>,
    /// The size of the rows that were written since the store last reset this.
    pub(crate) written_bytes: usize,
}

impl Dedup {
    /// Reads all rows and builds the indexes.
    pub(crate) fn load(tables: &Tables, txn: &RoTxn<'_>) -> Result<Self, Fault> {
        Ok(Self {
            internal: Class::load(RequestClass::Internal, tables, txn)?,
            client: Class::load(RequestClass::Client, tables, txn)?,
            bounds: or_tiny(Bounds::FORMAT, Bounds { items_max: 16, expired_per_entry: 2 }),
            evicts: read_number(tables, txn, KEY_KEPT_SINCE)?.is_none(),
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
            class.expire(now_ms, self.bounds.expired_per_entry, tables, txn)?;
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
        let issued = header.issued_at_ms;
        let now_ms = self.now_ms;
        let class = self.class_mut(header.class);
        let Lifetime { ttl_ms, skew_ms } = class.lifetime;

        let recalled = class.recall(header, tables, txn, &mut None)?;
        let rejection = if let Recalled::Ran(_, outcome) = recalled {
            return Ok(Some(CommandResult::Executed { outcome, replay: true }));
        } else if matches!(recalled, Recalled::Reused) {
            ApplyError::IdReused
        } else if dropping {
            ApplyError::Dropping
        } else if issued.saturating_add(ttl_ms) < now_ms || Some(issued) <= class.floor_ms {
            // D3: the request is too old to tell whether it ran before.
            ApplyError::Stale { group_time_ms: now_ms }
        } else if issued > now_ms.saturating_add(skew_ms) {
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
            let now_ms = self.now_ms;
            let class = self.class_mut(header.class);
            let known = class.recall(header, tables, txn, &mut opened)?;
            let is_known = matches!(known, Recalled::Ran(time_ms, known) if known == *outcome
                && time_ms.is_none_or(|time_ms| class.keeps(time_ms, now_ms)));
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
                class.raise_floor(floor_ms, tables, txn)?;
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

    /// Ends eviction for good at the entry `index`. A later leader may not know the cluster version
    /// yet, and its entries must not evict either.
    pub(crate) fn stop_evicting(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        index: u64,
    ) -> Result<(), Fault> {
        if std::mem::take(&mut self.evicts) {
            write_number(tables, txn, KEY_KEPT_SINCE, index)?;
        }
        Ok(())
    }

    /// Ends the entry: writes its rows, and keeps the indexes within `heap_bytes`.
    pub(crate) fn finish(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        heap_bytes: usize,
    ) -> Result<(), Fault> {
        for class in [&mut self.internal, &mut self.client] {
            self.written_bytes += class.flush(tables, txn)?;
            if self.evicts {
                class.evict(self.bounds.items_max, tables, txn)?;
            }
        }

        // The classes share the heap by their sizes.
        let items = self.len() + 1;
        for class in [&mut self.internal, &mut self.client] {
            class.compact(heap_bytes.saturating_mul(class.items) / items, tables, txn)?;
        }
        Ok(())
    }

    /// Returns the number of items in both classes.
    pub(crate) fn len(&self) -> usize {
        self.internal.items + self.client.items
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
