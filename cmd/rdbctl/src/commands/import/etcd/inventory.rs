//! Counts the rows and leases of an etcd store, and checks them against the limits of a bulk load.

use std::collections::BTreeMap;
use std::time::Duration;

use api::limits::{KEY_BYTES_MAX, LEASE_TTL_MS, LEASES_MAX, TXN_CHANGED_BYTES_MAX, TXN_ROWS_MAX};
use bytes::Bytes;
use client::LeaseId;
use client::load::Row;
use records::quoted_key;

use super::server::changed;
use crate::entry::millis;
use crate::error::{CommandError, usage};
use crate::exit::Exit;

/// What a source holds. Its size depends only on the number of leases, which is limited.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    pub(super) revision: u64,
    pub(super) rows: u64,
    pub(super) bytes: u64,
    pub(super) leases: BTreeMap<LeaseId, Lease>,
    /// Whether the leases are known only from the rows that name them.
    is_dump: bool,
    /// The TTL of such leases.
    assumed_ttl: Option<Duration>,
    last_key: Bytes,
    newest_version: u64,
}

/// A lease, and the size of its rows.
#[derive(Debug)]
pub(super) struct Lease {
    pub(super) ttl: Duration,
    rows: u64,
    bytes: u64,
}

impl Inventory {
    /// Starts the inventory of a source that lists its leases.
    pub(super) fn with_leases(ttls: &BTreeMap<LeaseId, Duration>) -> Self {
        let leases = ttls.iter().map(|(id, ttl)| (*id, Lease::new(loaded_ttl(*ttl))));
        Self { leases: leases.collect(), ..Self::default() }
    }

    /// Starts the inventory of a dump, whose leases all get this TTL.
    pub(super) fn for_dump(assumed_ttl: Option<Duration>) -> Self {
        Self { is_dump: true, assumed_ttl, ..Self::default() }
    }

    /// Validates and counts the next row.
    pub(super) fn add(&mut self, row: &Row, value_bytes_max: usize) -> Result<(), CommandError> {
        check_size(row, value_bytes_max)?;

        let key = || quoted_key(&row.key);
        if row.key <= self.last_key {
            let message = format!("the key {} is repeated or out of order", key());
            return Err(usage(message, super::dump::HOW));
        }
        if !(1..=row.version).contains(&row.created) || row.writes == 0 {
            return Err(usage(
                format!("the key {} has invalid revisions", key()),
                super::dump::HOW,
            ));
        }

        let bytes = (row.key.len() + row.value.len()) as u64;
        if let Some(id) = row.lease {
            self.bind(id, bytes)?;
        }

        self.last_key = row.key.clone();
        self.newest_version = self.newest_version.max(row.version);
        self.rows += 1;
        self.bytes += bytes;
        Ok(())
    }

    fn bind(&mut self, id: LeaseId, bytes: u64) -> Result<(), CommandError> {
        if self.is_dump && !self.leases.contains_key(&id) {
            let ttl = self.assumed_ttl.ok_or_else(|| {
                usage(
                    format!("the dump has keys with the lease {id}, but no TTLs"),
                    "give all leases a TTL with --lease-ttl, or import from etcd's URL",
                )
            })?;
            if !LEASE_TTL_MS.contains(&millis(ttl)) {
                let least = LEASE_TTL_MS.start() / 1000;
                let most = LEASE_TTL_MS.end() / 1000;
                let message = format!("--lease-ttl must be from {least}s to {most}s");
                return Err(usage(message, "use the longest TTL that etcd's clients grant"));
            }
            self.leases.insert(id, Lease::new(ttl));
            check_lease_count(self.leases.len())?;
        }

        let lease = self.leases.get_mut(&id);
        let lease = lease.ok_or_else(|| changed(&format!("the lease {id} is new or has ended")))?;
        lease.rows += 1;
        lease.bytes += bytes;
        if lease.rows > TXN_ROWS_MAX || lease.bytes > TXN_CHANGED_BYTES_MAX {
            let most = format!("{TXN_ROWS_MAX} keys or {TXN_CHANGED_BYTES_MAX} bytes");
            return Err(over_limit(
                format!("the lease {id} has over {most}, which is rdb's limit"),
                "spread its keys over several leases, or delete them with `etcdctl lease revoke`",
            ));
        }
        Ok(())
    }

    /// Completes the inventory with the source's revision.
    pub(super) fn finish(self, revision: u64) -> Result<Self, CommandError> {
        if self.newest_version > revision {
            let message = format!("a key is newer than the source's revision {revision}");
            return Err(usage(message, super::dump::HOW));
        }
        Ok(Self { revision, ..self })
    }
}

impl Lease {
    fn new(ttl: Duration) -> Self {
        Self { ttl, rows: 0, bytes: 0 }
    }
}

/// Fails if a row's key or value is too long.
pub(super) fn check_size(row: &Row, value_bytes_max: usize) -> Result<(), CommandError> {
    let key = || quoted_key(&row.key);
    if row.key.len() > KEY_BYTES_MAX {
        let size = row.key.len();
        return Err(over_limit(
            format!("the key {} has {size} bytes, and rdb allows {KEY_BYTES_MAX}", key()),
            "delete that key in etcd, or move its value to a shorter key",
        ));
    }
    if row.value.len() > value_bytes_max {
        let size = row.value.len();
        return Err(over_limit(
            format!("the value of {} has {size} bytes, and rdb allows {value_bytes_max}", key()),
            "raise limits.value_bytes_max on every node, or delete that key in etcd",
        ));
    }
    Ok(())
}

/// Returns a lease's TTL in rdb. etcd's shortest depends on its election timeout, and may be lower.
pub(super) fn loaded_ttl(ttl: Duration) -> Duration {
    ttl.max(Duration::from_millis(*LEASE_TTL_MS.start()))
}

/// Fails if a collection cannot have this many leases.
pub(super) fn check_lease_count(count: usize) -> Result<(), CommandError> {
    if count as u64 <= LEASES_MAX {
        return Ok(());
    }
    Err(over_limit(
        format!("the source has over {LEASES_MAX} leases, which is rdb's limit"),
        "let some expire, or revoke them with `etcdctl lease revoke`",
    ))
}

fn over_limit(message: String, hint: &str) -> CommandError {
    CommandError { exit: Exit::Limit, ..usage(message, hint) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_above_the_size_limit_is_named() {
        let mut inventory = Inventory::for_dump(Some(Duration::from_secs(5)));
        let value = Bytes::from(vec![0; 1 << 20]);
        let failure = (0..64_u8).find_map(|key| {
            let mut row = Row::new(vec![key], value.clone(), 2);
            row.lease = LeaseId::new(255);
            inventory.add(&row, value.len()).err()
        });
        assert_eq!(inventory.rows, 63);
        assert!(failure.unwrap().message.contains("the lease 00000000000000ff has over"));
    }

    #[test]
    fn rows_that_a_load_would_reject_fail_the_inventory() {
        let mut inventory = Inventory::with_leases(&BTreeMap::new());
        inventory.add(&Row::new("b", "", 5), 1).unwrap();
        let mut leased = Row::new("c", "", 5);
        leased.lease = LeaseId::new(1);
        for (row, words) in [
            (Row::new("b", "", 5), "repeated"),
            (Row::new("c", "12", 5), "has 2 bytes"),
            (Row::new("c", "", 0), "invalid revisions"),
            (leased, "is new or has ended"),
        ] {
            assert!(inventory.add(&row, 1).unwrap_err().message.contains(words), "{words}");
        }
        assert!(inventory.finish(4).unwrap_err().message.contains("newer"));
    }
}
