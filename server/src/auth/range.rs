//! Restricts a scan by key to the prefixes that its principal may read.
//!
//! Each prefix is scanned separately, so no other row is read even with a forged cursor. A cursor
//! consists of the prefix in hex, a dot, and the cursor of that prefix's scan.

use api::limits::RANGE_BYTES_MAX;
use api::service::{Bounds, Call, Page, Range, RequestError, Row, Scan, Service};
use bytes::Bytes;
use tokio::time::Instant;

/// Intersects the `allowed` prefixes with the requested one. The result is sorted and disjoint.
pub(super) fn cut<'a>(allowed: impl Iterator<Item = &'a [u8]>, requested: &'a [u8]) -> Vec<Bytes> {
    let narrower = |allowed: &'a [u8]| match requested.starts_with(allowed) {
        true => Some(requested),
        false => allowed.starts_with(requested).then_some(allowed),
    };
    let mut prefixes = Vec::from_iter(allowed.filter_map(narrower));
    prefixes.sort_unstable();
    prefixes.dedup_by(|later, kept| later.starts_with(kept));
    prefixes.into_iter().map(Bytes::copy_from_slice).collect()
}

/// Reads one page of the rows within `bounds` that have one of these prefixes.
pub(super) async fn page(
    service: &impl Service,
    call: Call,
    (scan, bounds): (&Scan, &Bounds),
    prefixes: &[Bytes],
) -> Result<Page, RequestError> {
    let (first, mut cursor) = match &scan.cursor {
        None => (0, None),
        Some(text) => resume(text, prefixes).ok_or(RequestError::BadCursor)?,
    };
    let (mut rows, deadline) = (Vec::new(), Instant::now() + call.timeout);
    for prefix in prefixes.iter().skip(first) {
        let at = |inner: &str| Some(format!("{}.{inner}", hex::encode(prefix)));
        let limit = scan.limit - rows.len();
        if limit == 0 {
            return Ok(Page { rows, cursor: at("") });
        }
        let range = Range::Keys(Bounds { prefix: prefix.clone(), ..bounds.clone() });
        let part = Scan { range, limit, cursor: cursor.take(), ..scan.clone() };
        let left = deadline.saturating_duration_since(Instant::now());
        let part = service.scan(Call::within(left), part).await?;
        if !rows.is_empty() && bytes(&rows) + bytes(&part.rows) > RANGE_BYTES_MAX {
            return Ok(Page { rows, cursor: at("") });
        }
        rows.extend(part.rows);
        if let Some(inner) = part.cursor {
            return Ok(Page { rows, cursor: at(&inner) });
        }
    }
    Ok(Page { rows, cursor: None })
}

/// Splits a cursor into the index of its prefix and the inner cursor.
fn resume(text: &str, prefixes: &[Bytes]) -> Option<(usize, Option<String>)> {
    let (prefix, inner) = text.split_once('.')?;
    let prefix = hex::decode(prefix).ok()?;
    let index = prefixes.iter().position(|it| *it == prefix)?;
    Some((index, Some(inner.to_owned()).filter(|inner| !inner.is_empty())))
}

/// Returns the total size of the keys and values.
pub(super) fn bytes(rows: &[Row]) -> usize {
    rows.iter().map(|row| row.key.len() + row.value.len()).sum()
}
