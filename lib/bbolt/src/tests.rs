//! Tests the reader against the writer. The cluster tests check both against etcd.

use std::io::Cursor;

use bytes::BufMut;
use fuzz::{Taken, Target};

use crate::page::{Element, Header, LEAF};
use crate::{BucketSize, Error, Reader, Writer, has_signature};

/// A file with a bucket that has values of these lengths under the keys 0, 1 and so on.
fn file(page_bytes: usize, lengths: &[usize]) -> Vec<u8> {
    let bytes = lengths.iter().map(|length| 8 + *length as u64).sum();
    let mut writer =
        Writer::new(page_bytes, &[BucketSize { entries: lengths.len() as u64, bytes }]);
    let mut file = Vec::new();
    for (key, length) in lengths.iter().enumerate() {
        writer.put(&key.to_be_bytes(), &vec![7; *length]);
        file.put(writer.take(1000));
    }
    writer.end_bucket(b"b");
    file.put(writer.take(usize::MAX));
    assert_eq!(file.len() as u64, writer.file_bytes());
    file
}

/// A file whose bucket is inline, which only bbolt writes. Its one value has three bytes.
fn inline_file() -> Vec<u8> {
    let mut file = file(512, &[]);
    let mut root = &mut file[3 * 512..];
    let header = Header { page: 3, kind: LEAF, elements: 1, overflow: 0 };
    let element = Element { distance: 16, key_bytes: 1, ..Element::default() };
    header.encode(&mut root);
    Element { flags: 1, value_bytes: 52, ..element }.encode(LEAF, &mut root);
    root.put_u8(b'b');
    root.put_bytes(0, 16);
    Header { page: 0, ..header }.encode(&mut root);
    Element { value_bytes: 3, ..element }.encode(LEAF, &mut root);
    root.put_slice(b"kvvv");
    file
}

fn lengths(file: &[u8]) -> Result<Vec<usize>, Error> {
    let mut lengths = Vec::new();
    Reader::open(Cursor::new(file), file.len() as u64)?.visit(|entry| {
        assert!(file[usize::try_from(entry.offset).unwrap()..].starts_with(entry.value));
        lengths.push(entry.value.len());
        Ok::<_, Error>(())
    })?;
    Ok(lengths)
}

#[test]
fn files_of_any_shape_and_page_size_are_read_back() {
    let mixed = Vec::from_iter((0..400).map(|n| n * n % 9_001));
    // With pages of 512 bytes, these are one leaf more than two levels of branches hold.
    let deep = vec![8_192; 145];
    for page_bytes in [512, 4_096, 65_536] {
        for written in [&vec![], &vec![0], &vec![0; 70_000], &vec![1, 3 << 20, 1], &mixed, &deep] {
            let file = file(page_bytes, written);
            assert!(has_signature(&file));
            assert_eq!(lengths(&file).unwrap(), *written);
        }
    }
    assert_eq!(lengths(&inline_file()).unwrap(), [3]);
}

#[test]
fn damage_is_reported_with_its_page() {
    // Pages 2 to 18 are a leaf with two keys, page 19 is another leaf, and page 20 their branch.
    let whole = file(512, &[1, 8_192, 1]);
    for (page, offset, byte, error) in [
        (0, 40, 1, "page 0 has a wrong checksum"),
        (1, 40, 1, "page 1 has a wrong checksum"),
        (2, 0, 3, "page 2 has an invalid header"),
        (2, 8, 4, "page 2 has an invalid header"),
        (2, 10, 1, "page 2 has a key or value out of bounds"),
        (2, 12, 17, "page 19 is used twice"),
        (2, 16, 1, "page 2 has a nested bucket"),
        (2, 55, 1, "page 2 has a key out of order"),
        (19, 10, 0, "page 19 is empty"),
        (19, 31, 1, "page 19 has a key or value out of bounds"),
        (20, 24, 20, "page 20 is used twice"),
        (20, 24, 99, "page 99 is referenced"),
    ] {
        let mut damaged = whole.clone();
        damaged[page * 512 + offset] = byte;
        let found = lengths(&damaged).unwrap_err().to_string();
        assert!(found.starts_with(error), "{found} is not {error}");
    }
    assert!(matches!(lengths(&whole[..whole.len() - 512]), Err(Error::Truncated { .. })));
}

#[test]
fn fuzz_bbolt_files() {
    let seeds = [inline_file(), file(512, &[0, 5, 20]), file(512, &[1, 8_192, 1])];
    Target::new("bbolt files", seeds)
        .memory(|bytes| 4_096 + 8 * bytes)
        .run(|input| input.decode(lengths).map_or_else(Taken::refused, |_| Taken::Read));
}
