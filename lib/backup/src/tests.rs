//! Tests that only complete and intact backups are written and accepted.

mod encoding;
mod restorable;

use std::collections::BTreeMap;
use std::io::{Read, Write};

use api::backup::{Collection, Extension, Manifest, frame};
use api::collection::Settings;
use api::encode::Encode;
use api::moves::{End, MovedRow, Part};
use api::reshard::Size;
use api::row::{LeaseRecord, checksum};
use api::{CollectionId, RowKind, ShardId, ShardSet};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use fuzz::{Taken, Target};

use super::*;

/// A row in shard 7.
fn row(collection: CollectionId, key: &[u8], value: &[u8]) -> MovedRow {
    let key = [b"\0\x07", &collection.0.to_be_bytes()[..], key].concat();
    MovedRow { key: key.into(), version: 3, value: value.to_vec().into(), ..MovedRow::default() }
}

/// A row of 8 bytes in collection 1.
fn user_row() -> MovedRow {
    row(CollectionId(1), b"key", b"value")
}

/// These rows of shard 7, and the ends of all shards with the counts of those rows.
fn parts_of(rows: Vec<MovedRow>) -> Vec<Part> {
    let mut counts = BTreeMap::<_, (Size, u128)>::new();
    for row in &rows {
        let (_, collection, key) = row.place().unwrap();
        let (size, digest) = counts.entry(collection).or_default();
        size.rows += 1;
        size.bytes += (key.len() + row.value.len()) as u64;
        let check = checksum(collection, key, row.version, row.attributes, &row.value);
        *digest = digest.wrapping_add(check);
    }

    let end = |shard| {
        let counts = counts.iter().map(|(id, (size, digest))| (*id, *size, *digest));
        let counts = if shard == ShardId(7) { counts.collect() } else { Vec::new() };
        let end = End { sequences: vec![(shard, 3)], counts, ..End::default() };
        Part { end: Some(end), ..Part::default() }
    };
    [Part { rows, ..Part::default() }].into_iter().chain(ShardSet::ALL.iter().map(end)).collect()
}

/// One row in shard 7, and the ends of all shards.
fn parts() -> Vec<Part> {
    parts_of(vec![user_row()])
}

/// Like [`parts`], but the row has a TTL, and a system row of this kind follows it.
fn parts_with(kind: RowKind) -> Vec<Part> {
    let mut expiring = user_row();
    expiring.attributes.expiry_ms = Some(9);
    let value = LeaseRecord::default().to_bytes();
    parts_of(vec![expiring, row(CollectionId(1).with_kind(kind), &9_u64.to_be_bytes(), &value)])
}

fn ordered(name: &str) -> Extension {
    let mut extension = Extension::default();
    extension.settings.insert(name.to_owned(), Settings::ORDERED);
    extension
}

fn written(parts: &[Part]) -> Result<Vec<u8>, Error> {
    written_with(parts, None)
}

fn manifest() -> Manifest {
    let collections = vec![Collection { name: "c".to_owned(), id: 1, indexed: false }];
    Manifest { collections, ..Manifest::default() }
}

fn written_with(parts: &[Part], extension: Option<&Extension>) -> Result<Vec<u8>, Error> {
    let mut file = Vec::new();
    let mut writer = Writer::begin(&mut file, &manifest(), extension)?;
    parts.iter().try_for_each(|part| writer.add(frame(part)).map(drop))?;
    writer.finish()?;
    Ok(file)
}

fn unpacked() -> Vec<u8> {
    let mut bytes = Vec::new();
    let file = written_with(&parts_with(RowKind::Lease), Some(&ordered("c"))).unwrap();
    GzDecoder::new(&file[..]).read_to_end(&mut bytes).unwrap();
    bytes
}

fn packed(bytes: &[u8]) -> Vec<u8> {
    let mut file = GzEncoder::new(Vec::new(), Compression::none());
    file.write_all(bytes).unwrap();
    file.finish().unwrap()
}

fn why(file: &[u8]) -> String {
    verify(file, |_| {}).unwrap_err().to_string()
}

#[test]
fn a_file_gives_back_its_parts() {
    let file = written(&parts()).unwrap();
    let mut reader = Reader::open(&file[..]).unwrap();
    assert_eq!(Vec::from_iter(std::iter::from_fn(|| reader.part().unwrap())), parts());
    let Summary { rows, bytes, collections, .. } = verify(&file[..], |_| {}).unwrap();
    assert_eq!((rows, bytes, collections), (1, 8, 1));
}

#[test]
fn a_second_pass_fails_if_a_value_has_changed_since_the_first() {
    let mut bytes = unpacked();
    let verified = Verified::read(&packed(&bytes)[..], |_| {}).unwrap();
    let count_parts = |bytes: &[u8]| {
        let file = packed(bytes);
        let mut reader = verified.reopen(&file[..]).unwrap();
        std::iter::from_fn(|| reader.part().transpose()).try_fold(0, |n, part| part.map(|_| n + 1))
    };
    assert_eq!(count_parts(&bytes).unwrap(), 1 + 1_024);

    let value_at = bytes.windows(5).rposition(|window| window == b"value").unwrap();
    bytes[value_at] ^= 1;
    let error = count_parts(&bytes).unwrap_err().to_string();
    assert!(error.contains("changed since it was verified"), "{error}");
}

#[test]
fn format_2_keeps_settings_and_system_rows_but_reports_only_user_rows() {
    let (parts, extension) = (parts_with(RowKind::Lease), ordered("c"));
    let file = written_with(&parts, Some(&extension)).unwrap();
    let mut reader = Reader::open(&file[..]).unwrap();
    assert_eq!(reader.extension, Some(extension));
    assert_eq!(Vec::from_iter(std::iter::from_fn(|| reader.part().unwrap())), parts);
    let Summary { format, rows, bytes, leases, .. } = verify(&file[..], |_| {}).unwrap();
    assert_eq!((format, rows, bytes, leases), (2, 1, 8, 1));
}

#[test]
fn no_file_is_written_with_content_that_its_format_cannot_hold() {
    let mut lacking = parts_with(RowKind::Expiry);
    lacking[0].rows.pop();
    for (parts, extension, words) in [
        (parts_with(RowKind::Expiry), None, "needs format 2"),
        (parts_with(RowKind::Undo), Some(ordered("c")), "a row of a wrong kind"),
        (lacking, Some(ordered("c")), "shard 7 has too few"),
        (parts(), Some(ordered("other")), "\"other\" is not in the manifest"),
    ] {
        let error = written_with(&parts, extension.as_ref()).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn no_file_is_written_without_every_shard_once_and_whole() {
    let all = parts();
    let extra = Part { rows: vec![row(CollectionId(1), b"extra", b"")], ..Part::default() };
    for (parts, words) in [
        (all[1..].to_vec(), "shard 7 has too few"),
        (all[..1_024].to_vec(), "shards 1023 are missing"),
        ([&[extra], &all[..]].concat(), "or too many rows"),
        ([&all[..1], &all[..]].concat(), "shard 7 has a row twice"),
        ([&all[..], &all[..1]].concat(), "shard 7 appears twice"),
    ] {
        let error = written(&parts).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn each_fault_of_a_file_is_named() {
    let (file, mut bytes) = (written(&parts()).unwrap(), unpacked());
    for length in (0..file.len()).step_by(97).chain(file.len() - 20..file.len()) {
        assert_eq!(why(&file[..length]), "the backup is truncated", "{length}");
    }
    assert!(why(&[&file[..], b"x"].concat()).contains("unexpected bytes after the end"));
    let value = bytes.windows(5).position(|it| it == b"value").unwrap();
    bytes[value] ^= 1;
    assert!(why(&packed(&bytes)).contains("do not match their digests"));
    bytes[value] ^= 1;
    let name = bytes.windows(8).position(|window| window == b"taken_ms").unwrap();
    bytes[name + br#"taken_ms":"#.len()] ^= 1;
    assert!(why(&packed(&bytes)).contains("SHA-256"));
    bytes[MAGIC.len()] = 3;
    assert_eq!(
        why(&packed(&bytes)),
        "the backup has format 3, but this release only reads formats 1 to 2"
    );
}

#[test]
fn fuzz_backup_files() {
    let whole = unpacked();
    Target::new("backup files", [whole.clone()]).memory(|bytes| (1 << 20) + 64 * bytes).run(
        |input| {
            let file = packed(input.bytes);
            match input.decode(|_| verify(&file[..], |_| {})) {
                Ok(_) => {
                    assert!(input.bytes == whole, "a modified file was accepted");
                    Taken::Read
                }
                Err(why) => Taken::refused(why),
            }
        },
    );
}

#[test]
fn a_file_of_a_related_format_is_named() {
    let gzip = |bytes: &[u8]| {
        let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        std::io::Write::write_all(&mut packed, bytes).unwrap();
        packed.finish().unwrap()
    };
    let snapshot = [&[0; 16][..], &[0xed, 0xda, 0x0c, 0xed]].concat();
    for (file, cause) in [
        (gzip(&snapshot), "etcd snapshot"),
        (snapshot, "etcd snapshot"),
        (b"rdb-backup\x02".to_vec(), "unpacked"),
        (gzip(&gzip(b"rdb-backup\x02")), "a second time"),
        (b"-----BEGIN AGE ENCRYPTED FILE-----".to_vec(), "armored"),
    ] {
        let error = crate::verify(&file[..], |_| {}).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}
