//! Encodes the position at which a scan's next page begins, as text that is opaque to clients.
//!
//! A cursor carries a hash of its collection and range, so that a cursor from another scan is
//! rejected instead of returning wrong pages.
//!
//! The position is that of the page's last row when the page was read. If the scan is ordered by
//! value and the value is long, the cursor holds only a prefix of the value, and the row's version.
//! As long as the row has that version, the rest of the value can be read from it.

use api::CollectionId;
use api::codec::{Malformed, Reader, put_bytes};
use api::service::{Bounds, Range, Row};
use bytes::{BufMut, Bytes, BytesMut};
use state::scan::Position;

const VERSION: u8 = 1;
const WHOLE: u8 = 0;
/// Tag 1 is reserved, because clients may still hold cursors with another layout under it.
const CUT: u8 = 2;

/// The most bytes of a value that a cursor holds. Longer values are truncated to this.
const VALUE_BYTES_MAX: usize = 4 << 10;

/// A decoded cursor: the position of a row when its page was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The row's position. A long value is truncated.
    pub position: Position,
    /// The row's version, if its value was truncated. The value is unchanged while the version is.
    pub version: Option<u64>,
}

/// Encodes the cursor that continues the scan of `range` after the row `last`.
pub fn write(collection: CollectionId, range: &Range, last: &Row) -> String {
    let Position { mut value, key } = Position::for_row(range, last);
    let mut encoded = BytesMut::new();
    encoded.put_u8(VERSION);
    encoded.put_u64(scan_hash(collection, range));
    if value.len() > VALUE_BYTES_MAX {
        value.truncate(VALUE_BYTES_MAX);
        encoded.put_u8(CUT);
        encoded.put_u64(last.version);
    } else {
        encoded.put_u8(WHOLE);
    }
    put_bytes(&mut encoded, &value);
    put_bytes(&mut encoded, &key);
    hex::encode(encoded)
}

/// Decodes a cursor. Returns `None` if it is not a cursor of this scan.
pub fn read(text: &str, collection: CollectionId, range: &Range) -> Option<Place> {
    let encoded = Bytes::from(hex::decode(text).ok()?);
    let place = parse(encoded, scan_hash(collection, range)).ok()?;
    // Clients can forge cursors, and one with a version causes its row to be read whatever the
    // range is. So a version is accepted only in scans by value.
    (range.is_by_value() || place.version.is_none()).then_some(place)
}

fn parse(encoded: Bytes, expected: u64) -> Result<Place, Malformed> {
    let mut reader = Reader::new(encoded);
    let unknown = |field, tag| Err(Malformed::UnknownTag { field, tag });
    let version = reader.u8("cursor version")?;
    if version != VERSION {
        return unknown("cursor version", version.into());
    }
    let hash = reader.u64("scan")?;
    if hash != expected {
        return unknown("scan", hash);
    }

    let version = match reader.u8("place")? {
        WHOLE => None,
        CUT => Some(reader.u64("row version")?),
        tag => return unknown("place", tag.into()),
    };
    let position = Position { value: reader.bytes("value")?, key: reader.bytes("key")? };
    reader.end()?;
    Ok(Place { position, version })
}

fn scan_hash(collection: CollectionId, range: &Range) -> u64 {
    let mut encoded = BytesMut::new();
    encoded.put_u32(collection.0);
    let bounds = |encoded: &mut BytesMut, kind, bounds: &Bounds| {
        encoded.put_u8(kind);
        put_bytes(encoded, &bounds.start);
        encoded.put_u8(u8::from(bounds.end.is_some()));
        put_bytes(encoded, bounds.end.as_deref().unwrap_or_default());
        put_bytes(encoded, &bounds.prefix);
    };

    match range {
        Range::Values(values) => bounds(&mut encoded, 0, values),
        Range::Keys(keys) => bounds(&mut encoded, 1, keys),
        Range::Value(value) => {
            encoded.put_u8(2);
            put_bytes(&mut encoded, value);
        }
    }
    api::shard::hash(&encoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CID: CollectionId = CollectionId(4);

    fn by_value(start: &'static str) -> Range {
        Range::Values(Bounds { start: start.into(), ..Bounds::default() })
    }

    fn row(value: impl Into<Bytes>) -> Row {
        Row { key: "k".into(), value: value.into(), version: 7, ..Row::default() }
    }

    fn place(value: impl Into<Bytes>, version: Option<u64>) -> Option<Place> {
        let position = Position { value: value.into(), key: "k".into() };
        Some(Place { position, version })
    }

    #[test]
    fn a_cursor_reads_back_in_its_own_scan_only() {
        let text = write(CID, &by_value("a"), &row("v"));
        assert_eq!(read(&text, CID, &by_value("a")), place("v", None));
        assert_eq!(read(&text, CID, &by_value("b")), None);
        assert_eq!(read(&text, CollectionId(5), &by_value("a")), None);
    }

    #[test]
    fn of_a_long_value_a_cursor_has_the_beginning_and_the_version() {
        let longest = vec![7; VALUE_BYTES_MAX];
        let text = write(CID, &by_value("a"), &row(longest.clone()));
        assert_eq!(read(&text, CID, &by_value("a")), place(longest.clone(), None));

        let text = write(CID, &by_value("a"), &row(vec![7; 1_000_000]));
        assert!(text.len() < 3 * VALUE_BYTES_MAX);
        assert_eq!(read(&text, CID, &by_value("a")), place(longest, Some(7)));
    }

    #[test]
    fn a_cursor_with_only_the_key_of_a_long_row_is_rejected_and_others_still_work() {
        let hash = hex::encode(scan_hash(CID, &by_value("a")).to_be_bytes());
        let key = "000000016b";
        let of_long = format!("01{hash}01{key}");
        assert_eq!(read(&of_long, CID, &by_value("a")), None);
        let whole = format!("01{hash}000000000176{key}");
        assert_eq!(read(&whole, CID, &by_value("a")), place("v", None));
    }

    #[test]
    fn noise_is_no_cursor() {
        for text in ["", "zz", "01", "0100", "ff".repeat(40).as_str()] {
            assert_eq!(read(text, CID, &by_value("a")), None);
        }
    }
}
