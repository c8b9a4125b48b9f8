//! How long dedup items are kept.

use api::RequestClass;
use api::limits::{CLIENT_ID_SKEW, CLIENT_ID_TTL, INTERNAL_ID_SKEW, INTERNAL_ID_TTL};
use disk::Fault;
use disk::fault::OrFault;

use super::{KEY_SKIPPED_TO, millis, parse_key};
use crate::format::time::read_number;
use crate::read::view::View;

/// The items of a class are kept for the sum of these times (D2).
pub(super) struct Lifetime {
    pub(super) ttl_ms: u64,
    pub(super) skew_ms: u64,
}

impl Lifetime {
    pub(super) fn for_class(class: RequestClass) -> Self {
        let (ttl, skew) = match class {
            RequestClass::Internal => (INTERNAL_ID_TTL, INTERNAL_ID_SKEW),
            RequestClass::Client => (CLIENT_ID_TTL, CLIENT_ID_SKEW),
        };
        Self { ttl_ms: millis(ttl), skew_ms: millis(skew) }
    }
}

impl View {
    /// The size of the dedup table's pages.
    pub fn request_bytes(&self) -> Result<usize, Fault> {
        let stat = self.tables.dedup.stat(&self.txn).or_fault("measure dedup rows", self.path())?;
        Ok((stat.leaf_pages + stat.overflow_pages) * stat.page_size as usize)
    }

    /// Whether any log entry with the group time `now_ms` would delete some dedup items.
    pub fn has_expired_requests(&self, now_ms: u64) -> Result<bool, Fault> {
        let skipped_to_ms = read_number(&self.tables, &self.txn, KEY_SKIPPED_TO)?.unwrap_or(0);
        for class in [RequestClass::Internal, RequestClass::Client] {
            let rows = self.tables.dedup.prefix_iter(&self.txn, &[class.tag()]);
            let oldest = rows.and_then(|mut rows| rows.next().transpose());
            let Some((key, _)) = oldest.or_fault("read dedup rows", self.path())? else { continue };
            let Lifetime { ttl_ms, skew_ms } = Lifetime::for_class(class);
            let age_ms = |time_ms: u64| now_ms.saturating_sub(time_ms.max(skipped_to_ms));
            if parse_key(key).is_ok_and(|(time_ms, _)| age_ms(time_ms) > ttl_ms + skew_ms) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
