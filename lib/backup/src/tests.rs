//! Tests that only complete and intact backups are written and accepted.

use std::io::{Read, Write};

use api::backup::{Collection, Manifest, frame};
use api::moves::{End, Part, Row};
use api::reshard::Size;
use api::{CollectionId, ShardId, ShardSet};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use fuzz::{Taken, Target};

use super::*;

/// One row in shard 7, and the ends of all shards.
fn parts() -> Vec<Part> {
    let row =
        Row { key: b"\0\x07\0\0\0\x01key".to_vec().into(), version: 3, value: "value".into() };
    let end = |shard| {
        let counts = [(CollectionId(1), Size { rows: 1, bytes: 8 }, 0)];
        let counts = counts.into_iter().filter(|_| shard == ShardId(7)).collect();
        let end = End { sequences: vec![(shard, 3)], counts, ..End::default() };
        Part { end: Some(end), ..Part::default() }
    };
    [Part { rows: vec![row], ..Part::default() }]
        .into_iter()
        .chain(ShardSet::ALL.iter().map(end))
        .collect()
}

fn written(parts: &[Part]) -> Result<Vec<u8>, Error> {
    let collections = vec![Collection { name: "c".to_owned(), id: 1, indexed: false }];
    let mut file = Vec::new();
    let mut writer = Writer::begin(&mut file, &Manifest { collections, ..Manifest::default() })?;
    parts.iter().try_for_each(|part| writer.add(frame(part)).map(drop))?;
    writer.finish()?;
    Ok(file)
}

fn unpacked() -> Vec<u8> {
    let mut bytes = Vec::new();
    GzDecoder::new(&written(&parts()).unwrap()[..]).read_to_end(&mut bytes).unwrap();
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
fn y1_no_file_is_written_without_every_shard_once_and_whole() {
    let all = parts();
    for (parts, words) in [
        (all[1..].to_vec(), "shard 7 has too few"),
        (all[..1_024].to_vec(), "shards 1023 are missing"),
        ([&all[..1], &all[..]].concat(), "or too many rows"),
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
    assert!(why(&packed(&bytes)).contains("SHA-256"));
    bytes[MAGIC.len()] = 2;
    assert_eq!(
        why(&packed(&bytes)),
        "the backup has format 2, but this release only reads format 1"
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
