//! Restricts a scan by key to the prefixes that its principal may read.
//!
//! Each prefix is scanned separately, so no other row is read even with a forged cursor. A cursor
//! consists of the prefix in hex, a dot, and the cursor of that prefix's scan. In an ordered
//! collection all prefixes are read at one revision, which follows the hex digits after a dash.
//!
//! With a delimiter, several of the prefixes may lie within one common prefix. The first that has a
//! row stands for it, and the others are skipped.

use api::limits::RANGE_BYTES_MAX;
use api::row::KeyRange;
use api::service::{Bounds, Call, Page, Range, RequestError, Row, Scan};
use bytes::Bytes;
use tokio::time::Instant;

use crate::backend::Backend;

/// Intersects the `allowed` prefixes with the requested one. The result is sorted and disjoint.
pub(crate) fn cut<'a>(allowed: impl Iterator<Item = &'a [u8]>, requested: &'a [u8]) -> Vec<Bytes> {
    let narrower = |allowed: &'a [u8]| {
        if requested.starts_with(allowed) {
            Some(requested)
        } else {
            allowed.starts_with(requested).then_some(allowed)
        }
    };
    let mut prefixes: Vec<_> = allowed.filter_map(narrower).collect();
    prefixes.sort_unstable();
    prefixes.dedup_by(|later, kept| later.starts_with(kept));
    prefixes.into_iter().map(Bytes::copy_from_slice).collect()
}

/// Returns whether every key in the range has one of the `allowed` prefixes. Without any prefix,
/// not even an empty range is covered.
pub(crate) fn is_covered<'a>(keys: &KeyRange, allowed: impl Iterator<Item = &'a [u8]>) -> bool {
    let mut rest = keys.clone();
    for prefix in cut(allowed, b"") {
        if rest.start.starts_with(&prefix) {
            let Some(past) = KeyRange::prefix(prefix).end else { return true };
            rest.start = past;
        }
        if rest.is_empty() {
            return true;
        }
    }
    false
}

/// Reads one page of the rows within `bounds` that have one of these prefixes.
pub(crate) async fn page(
    service: &dyn Backend,
    call: Call,
    (scan, bounds): (&Scan, &Bounds),
    prefixes: &[Bytes],
) -> Result<Page, RequestError> {
    let (first, pinned, mut cursor) = match &scan.cursor {
        None => (0, None, None),
        Some(text) => resume(text, prefixes).ok_or(RequestError::BadCursor)?,
    };
    if pinned.zip(scan.revision).is_some_and(|(pinned, requested)| pinned != requested) {
        return Err(RequestError::BadCursor);
    }

    let mut revision = pinned.or(scan.revision);
    let mut rows = Vec::new();
    let deadline = Instant::now() + call.timeout;
    for prefix in prefixes.iter().skip(first) {
        let listed = rows.last().and_then(|row: &Row| scan.projection.common_prefix(&row.key));
        if listed.is_some_and(|listed| prefix.starts_with(listed)) {
            continue;
        }

        let paused = |rows, revision: Option<u64>, inner: &str| {
            let at = revision.map(|revision| format!("-{revision}")).unwrap_or_default();
            Page { rows, cursor: Some(format!("{}{at}.{inner}", hex::encode(prefix))), revision }
        };
        let limit = scan.limit - rows.len();
        if limit == 0 {
            return Ok(paused(rows, revision, ""));
        }

        let range = Range::Keys(Bounds { prefix: prefix.clone(), ..bounds.clone() });
        let part = Scan { range, limit, cursor: cursor.take(), revision, ..scan.clone() };
        let left = deadline.saturating_duration_since(Instant::now());
        let part = service.scan(call.read_within(left), part).await?;
        revision = part.revision;

        if !rows.is_empty() && bytes(&rows) + bytes(&part.rows) > RANGE_BYTES_MAX {
            return Ok(paused(rows, revision, ""));
        }
        let is_done = !part.rows.is_empty() && scan.projection.common_prefix(prefix).is_some();
        rows.extend(part.rows);
        if let Some(inner) = part.cursor.filter(|_| !is_done) {
            return Ok(paused(rows, revision, &inner));
        }
    }
    Ok(Page { rows, cursor: None, revision })
}

/// Splits a cursor into the index of its prefix, its revision and the inner cursor.
fn resume(text: &str, prefixes: &[Bytes]) -> Option<(usize, Option<u64>, Option<String>)> {
    let (prefix, inner) = text.split_once('.')?;
    let (prefix, revision) = match prefix.split_once('-') {
        Some((prefix, revision)) => (prefix, Some(revision.parse().ok()?)),
        None => (prefix, None),
    };
    let prefix = hex::decode(prefix).ok()?;
    let index = prefixes.iter().position(|allowed| *allowed == prefix)?;
    Some((index, revision, Some(inner.to_owned()).filter(|inner| !inner.is_empty())))
}

/// Returns the total size of the keys and values.
pub(crate) fn bytes(rows: &[Row]) -> usize {
    rows.iter().map(|row| row.key.len() + row.value.len()).sum()
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn a_range_is_covered_by_adjacent_prefixes_but_not_across_a_gap() {
        for (start, end, allowed, expected) in [
            ("a", Some("b"), &["a"][..], true),
            ("a1", Some("a2"), &["b", "a"], true),
            ("a", Some("c"), &["b", "a", "ab"], true),
            ("a", Some("d"), &["a", "c"], false),
            ("a", Some("b0"), &["a"], false),
            ("", Some("b"), &["a"], false),
            ("a", None, &["a"], false),
            ("a", None, &[""], true),
            ("b", Some("a"), &[], false),
        ] {
            let keys = KeyRange { start: start.into(), end: end.map(Bytes::from) };
            let covered = is_covered(&keys, allowed.iter().map(|prefix| prefix.as_bytes()));
            assert_eq!(covered, expected, "{start}..{end:?} in {allowed:?}");
        }
    }

    #[test]
    fn fuzz_restricted_cursors() {
        let seeds = ["61.", "622f-7.01ab"];
        let words = [".", "-", "18446744073709551616"];
        let prefixes = ["a", "b/"].map(Bytes::from);
        let target = Target::new("restricted cursors", seeds).words(words);
        target.memory(|bytes| 2 * bytes + 4096).run(|input| {
            let Ok(text) = str::from_utf8(input.bytes) else { return Taken::refused("no text") };
            let Some((index, _, inner)) = input.decode(|_| resume(text, &prefixes)) else {
                return Taken::refused(RequestError::BadCursor);
            };
            assert!(text.to_ascii_lowercase().starts_with(&hex::encode(&prefixes[index])));
            assert!(text.ends_with(&format!(".{}", inner.unwrap_or_default())));
            Taken::Read
        });
    }
}
