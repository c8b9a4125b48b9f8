//! Tests that the writer and the reader reject the rows that a restore would reject.

use api::backup::LAST_FRAME;
use api::limits::{ENTRY_BYTES_MAX, KEY_BYTES_MAX};
use api::row::Lineage;
use ring::digest::{SHA256, digest};

use super::*;

const FIRST: CollectionId = CollectionId(1);
const SECOND: CollectionId = CollectionId(2);

fn two_collections() -> Manifest {
    let mut manifest = manifest();
    manifest.collections.push(Collection { name: "d".to_owned(), id: SECOND.0, indexed: false });
    manifest
}

/// Writes a file with a valid SHA-256 and no other check, as an older release could.
fn unchecked(parts: &[Part], extension: Option<&Extension>) -> Vec<u8> {
    let mut headers = vec![serde_json::to_vec(&two_collections()).unwrap()];
    headers.extend(extension.map(|extension| serde_json::to_vec(extension).unwrap()));

    let mut bytes = MAGIC.to_vec();
    bytes.push(if extension.is_some() { 2 } else { 1 });
    for header in headers {
        bytes.extend(u32::try_from(header.len()).unwrap().to_be_bytes());
        bytes.extend(header);
    }
    parts.iter().for_each(|part| bytes.extend_from_slice(&frame(part)));
    bytes.extend(LAST_FRAME);
    packed(&[&bytes, digest(&SHA256, &bytes).as_ref()].concat())
}

#[track_caller]
fn assert_rejected(parts: &[Part], extension: Option<&Extension>, words: &str) {
    let mut writer = Writer::begin(Vec::new(), &two_collections(), extension).unwrap();
    let added = parts.iter().try_for_each(|part| writer.add(frame(part)).map(drop));
    for error in [added.unwrap_err().to_string(), why(&unchecked(parts, extension))] {
        assert!(error.contains(words), "{error}");
    }
}

fn counts(parts: &mut [Part]) -> &mut Vec<(CollectionId, Size, u128)> {
    &mut parts[1 + 7].end.as_mut().unwrap().counts
}

/// One row in each of the two collections.
fn two_rows() -> Vec<Part> {
    parts_of(vec![user_row(), row(SECOND, b"key", b"other value")])
}

/// Y1.
#[test]
fn rows_that_do_not_match_their_digests_are_neither_written_nor_verified() {
    let changes: [fn(&mut [Part]); 6] = [
        |parts| parts[0].rows[0].value = "older".into(),
        |parts| parts[0].rows[0].version -= 1,
        |parts| parts[0].rows[0] = row(FIRST, b"kex", b"value"),
        |parts| counts(parts)[1].2 ^= 1 << 127,
        // The totals of the shard stay the same.
        |parts| {
            counts(parts)[0].0 = SECOND;
            counts(parts)[1].0 = FIRST;
        },
        |parts| {
            counts(parts)[0].1.bytes += 1;
            counts(parts)[1].1.bytes -= 1;
        },
    ];
    for extension in [None, Some(&Extension::default())] {
        verify(&unchecked(&two_rows(), extension)[..], |_| {}).unwrap();
        for change in changes {
            let mut parts = two_rows();
            change(&mut parts);
            assert_rejected(&parts, extension, "the rows of shard 7 do not match their digests");
        }
    }
}

#[test]
fn digests_cover_attributes_and_system_rows() {
    let changes: [fn(&mut [MovedRow]); 3] = [
        |rows| rows[0].attributes.expiry_ms = None,
        |rows| rows[0].attributes.lineage = Some(Lineage::default()),
        |rows| rows[1].value = LeaseRecord::new(5, String::new()).to_bytes(),
    ];
    for change in changes {
        let mut parts = parts_with(RowKind::Lease);
        change(&mut parts[0].rows);
        assert_rejected(&parts, Some(&Extension::default()), "do not match their digests");
    }
}

/// Y1.
#[test]
fn rows_that_a_restore_cannot_store_are_rejected_even_if_their_digests_match() {
    let lease = LeaseRecord::default().to_bytes();
    let leases = FIRST.with_kind(RowKind::Lease);
    for (rows, words) in [
        (vec![row(FIRST, &[1; KEY_BYTES_MAX + 1], b"")], "malformed"),
        (vec![MovedRow { version: 0, ..user_row() }], "malformed"),
        (vec![row(leases, &[0; 8], &lease)], "malformed"),
        (vec![row(leases, &[1; 8], &lease[1..])], "malformed"),
        (vec![row(FIRST.with_kind(RowKind::Expiry), &[1; 7], b"")], "malformed"),
        (vec![user_row(), user_row()], "a row twice"),
        (vec![user_row(), row(FIRST, b"later", b""), user_row()], "a row twice"),
        (vec![row(FIRST, b"key", &vec![0; ENTRY_BYTES_MAX])], "too long for a restore"),
    ] {
        assert_rejected(&parts_of(rows), Some(&Extension::default()), words);
    }

    let mut parts = parts();
    counts(&mut parts).push((SECOND, Size::default(), 0));
    assert_rejected(&parts, None, "too few or too many rows");
}

#[test]
fn a_collection_can_be_read_although_another_does_not_match_its_digest() {
    let mut parts = two_rows();
    parts[0].rows[0].value = "older".into();
    let file = unchecked(&parts, None);
    let read = |collection| {
        let mut reader = Reader::open(&file[..]).unwrap().with_digests_of(collection);
        std::iter::from_fn(|| reader.part().transpose()).collect::<Result<Vec<_>, _>>()
    };

    assert_eq!(read(SECOND).unwrap(), parts);
    assert!(read(FIRST).unwrap_err().to_string().contains("do not match their digests"));
}
