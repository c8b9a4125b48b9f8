//! Tests the files, the periods and the retention of a log in memory.

use std::io::Cursor;
use std::sync::Arc;

use api::{ClusterId, GroupId};
use bytes::Bytes;
use fuzz::{Taken, Target, every_damage};
use sha2::{Digest, Sha256};

use super::catalogue::key;
use super::file::Verifier;
use super::*;
use crate::source::blocking;
use crate::testing::{Fault, KeyPair, Memory};
use crate::{Error, ErrorKind, Identities, Location, Recipient, Source, SourceOptions};

const CLUSTER: ClusterId = ClusterId([7; 16]);
const FIRST: Segment = Segment { series: 1, from_ms: 10, to_ms: 10 };

fn frames(bytes: usize) -> Vec<Frame> {
    let frame = |n| Frame { group: GroupId(n), time_ms: 5, data: b"secret".repeat(bytes).into() };
    (0..3).map(frame).collect()
}

fn store(to: &Memory, segment: Segment, bytes: usize, keys: &[Recipient]) -> Result<Bytes, Error> {
    let ends = [(GroupId(1), GroupEnd { next: segment.to_ms, is_confirmed: true })].into();
    blocking::run(async {
        let file = LogWriter::segment(Arc::new(to.clone()), CLUSTER, segment, keys).await?;
        file.add(&frames(bytes)).await?.finish(ends).await
    })?;
    Ok(to.get(&key(CLUSTER, &segment.name())).unwrap())
}

fn read(file: &[u8], name: &str, identities: &Identities) -> Result<Vec<Frame>, Error> {
    let verified = Verifier::default().with(file).finish(CLUSTER, name)?;
    let mut file = LogFile::open(Cursor::new(file.to_vec()), verified, identities)?;
    std::iter::from_fn(|| file.frame().transpose()).collect()
}

/// Stores a series with segments between these times, and bases with their `from` and ready times.
fn series(to: &Memory, series: u32, times: &[u64], bases: &[(u64, u64)]) {
    for (&from_ms, &to_ms) in [times[0]].iter().chain(times).zip(times) {
        store(to, Segment { series, from_ms, to_ms }, 1, &[]).unwrap();
    }
    for &(from_ms, ready_ms) in bases {
        let base = Base { series, from_ms, id: 0 };
        to.insert(&key(CLUSTER, &base.name()), "state".into());
        blocking::run(mark_ready(to, CLUSTER, base, ready_ms)).unwrap();
    }
}

/// Two series. The first has two bases.
fn sample() -> Memory {
    let files = Memory::default();
    series(&files, 1, &[10, 20, 30, 40, 50], &[(10, 10), (30, 40)]);
    series(&files, 2, &[100, 110, 120], &[(100, 110)]);
    files
}

fn periods(files: &Memory) -> Vec<(u64, u64)> {
    let periods = blocking::run(Catalogue::list(files, CLUSTER)).unwrap().periods();
    periods.iter().map(|period| (period.from_ms, period.to_ms)).collect()
}

fn choose(files: &Memory, at_ms: Option<u64>) -> Result<Replay, Error> {
    let options = SourceOptions { at_ms, now_ms: 1_000, ..SourceOptions::default() };
    Replay::choose(Arc::new(files.clone()), &options, None).map(Option::unwrap)
}

fn delete(files: &Memory, name: &str) {
    blocking::run(crate::Destination::delete(files, &key(CLUSTER, name))).unwrap();
}

#[test]
fn a_file_gives_back_its_frames_and_hides_them_if_it_is_encrypted() {
    let KeyPair { recipient, identity } = KeyPair::generate();
    let identities = Identities::parse(&identity).unwrap();
    for bytes in [0, 1, 200_000] {
        let plain = store(&Memory::default(), FIRST, bytes, &[]).unwrap();
        assert_eq!(read(&plain, &FIRST.name(), &Identities::default()), Ok(frames(bytes)));

        let file = store(&Memory::default(), FIRST, bytes, std::slice::from_ref(&recipient));
        let file = file.unwrap();
        assert_eq!(read(&file, &FIRST.name(), &identities), Ok(frames(bytes)));
        let locked = read(&file, &FIRST.name(), &Identities::default());
        assert_eq!(locked.unwrap_err().kind(), ErrorKind::Identity);
    }
}

#[test]
fn every_damage_and_a_wrong_name_are_found() {
    let file = store(&Memory::default(), FIRST, 1, &[]).unwrap();
    let kind =
        |file: &[u8], name: &str| read(file, name, &Identities::default()).unwrap_err().kind();

    every_damage(&file, |what, bytes| {
        assert_eq!(kind(bytes, &FIRST.name()), ErrorKind::Damaged, "{what}");
    });
    assert_eq!(kind(&file, &Segment { to_ms: 11, ..FIRST }.name()), ErrorKind::Damaged);
}

#[test]
fn fuzz_log_files_and_their_names() {
    let file = store(&Memory::default(), FIRST, 1, &[]).unwrap();
    let unhashed = file[..file.len() - 32].to_vec();
    Target::new("log files", [unhashed]).memory(|bytes| (1 << 20) + 4_096 * bytes).run(|input| {
        // With a correct hash, the damage reaches the decoders.
        let decode = |bytes: &[u8]| {
            let file = [bytes, &Sha256::digest(bytes)[..]].concat();
            read(&file, &FIRST.name(), &Identities::default())
        };
        input.decode(decode).map_or_else(Taken::refused, |_| Taken::Read)
    });

    Target::new("log names", [FIRST.name()]).memory(|bytes| 4_096 + 128 * bytes).run(|input| {
        let name = input.decode(|bytes| String::from_utf8_lossy(bytes).into_owned());
        let Some(segment) = Segment::parse(&name) else { return Taken::refused("foreign") };
        assert_eq!(segment.name(), name);
        Taken::Read
    });
}

#[test]
fn a_file_that_reads_back_wrong_is_deleted() {
    let files = Memory::default();
    files.set_fault(Some(Fault::FlipByte));
    assert_eq!(store(&files, FIRST, 1, &[]).unwrap_err().kind(), ErrorKind::Damaged);
    assert_eq!(files.keys(), Vec::<String>::new());
}

#[test]
fn an_instant_takes_the_newest_base_and_the_segments_up_to_it() {
    let files = sample();
    assert_eq!(periods(&files), [(10, 50), (110, 120)]);

    for (at_ms, time_ms, ends) in [
        (Some(10), 10, &[10][..]),
        (Some(39), 39, &[10, 20, 30, 40]),
        (Some(41), 41, &[30, 40, 50]),
        (Some(900), 120, &[100, 110, 120]),
        (None, 120, &[100, 110, 120]),
    ] {
        let replay = choose(&files, at_ms).unwrap();
        let planned: Vec<_> = replay.plan().unwrap().segments.iter().map(|it| it.1).collect();
        assert_eq!((replay.time_ms, &planned[..]), (time_ms, ends));
    }
}

#[test]
fn an_instant_that_lacks_a_file_names_the_nearest_ones() {
    let files = sample();
    let nearest = |at_ms| {
        let error = choose(&files, at_ms).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Gap);
        error.to_string().split_once("nearest ").unwrap().1.replace("1970-01-01T00:00:00.", "")
    };
    assert_eq!(nearest(Some(105)), "instants are 050Z and 110Z");
    assert_eq!(nearest(Some(5)), "instant is 010Z");

    delete(&files, &Segment { series: 1, from_ms: 20, to_ms: 30 }.name());
    assert_eq!(nearest(Some(25)), "instants are 020Z and 040Z");
    delete(&files, &Base { series: 2, from_ms: 100, id: 0 }.name());
    assert_eq!(nearest(None), "instant is 050Z");
}

#[test]
fn an_older_base_or_an_overlapping_segment_stands_in_for_a_damaged_file() {
    let files = sample();
    store(&files, Segment { series: 1, from_ms: 10, to_ms: 35 }, 1, &[]).unwrap();
    let mut replay = choose(&files, Some(50)).unwrap();

    replay.discard(&replay.plan().unwrap().base);
    replay.discard(&Segment { series: 1, from_ms: 20, to_ms: 30 }.name());
    let planned: Vec<_> = replay.plan().unwrap().segments.iter().map(|it| it.1).collect();
    assert_eq!(planned, [10, 20, 35, 40, 50]);
}

#[test]
fn the_last_series_is_the_latest_even_if_the_clocks_were_set_back() {
    let files = sample();
    series(&files, 3, &[15, 25], &[(15, 15)]);

    let replay = choose(&files, None).unwrap();
    assert_eq!(replay.time_ms, 25);
    assert!(replay.plan().unwrap().base.starts_with("000003"));
}

#[test]
fn retention_keeps_every_instant_from_its_horizon_on() {
    for (horizon_ms, expected, files_left) in [
        (5, &[(10, 50), (110, 120)][..], 14),
        (39, &[(10, 50), (110, 120)], 14),
        (40, &[(40, 50), (110, 120)], 10),
        (109, &[(40, 50), (110, 120)], 10),
        (900, &[(110, 120)], 5),
    ] {
        let files = sample();
        let prune =
            async { Catalogue::list(&files, CLUSTER).await?.prune(&files, horizon_ms).await };
        blocking::run(prune).unwrap();
        assert_eq!((&periods(&files)[..], files.keys().len()), (expected, files_left));
    }
}

#[test]
fn a_node_resumes_at_the_last_intact_segment_and_notices_a_missing_one() {
    let files = sample();
    let resumed = || {
        let Resumed { series, head, base, .. } =
            blocking::run(resume(&files, CLUSTER, &[])).unwrap();
        (series, head.map(|(_, ends)| ends[&GroupId(1)].next), base.map(|(ready_ms, _)| ready_ms))
    };
    assert_eq!(resumed(), (2, Some(120), Some(110)));

    let damaged = Segment { series: 2, from_ms: 120, to_ms: 130 };
    files.insert(&key(CLUSTER, &damaged.name()), "cut".into());
    assert_eq!(resumed(), (2, Some(120), Some(110)));

    delete(&files, &Segment { series: 2, from_ms: 100, to_ms: 110 }.name());
    assert_eq!(resumed(), (2, Some(120), None));
}

#[test]
fn a_node_with_other_recipients_does_not_continue_the_series() {
    let [old, new] = [(); 2].map(|()| KeyPair::generate().recipient);
    let files = Memory::default();
    store(&files, FIRST, 1, &[old.clone(), new.clone()]).unwrap();
    let continues =
        |keys: &[Recipient]| blocking::run(resume(&files, CLUSTER, keys)).unwrap().head.is_some();

    assert!(continues(&[new.clone(), old]));
    assert!(!continues(&[new]) && !continues(&[]));
}

#[test]
fn the_segments_of_a_lost_base_are_not_passed_over_for_an_older_backup() {
    let files = sample();
    delete(
        &files,
        &names::Ready { base: Base { series: 1, from_ms: 10, id: 0 }, time_ms: 10 }.name(),
    );
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("old.backup");
    std::fs::write(&file, "").unwrap();
    let mut backup = Source::resolve(&Location::Path(file), SourceOptions::default()).unwrap();
    backup.chosen = Some((Some(CLUSTER), 2));

    let choose = |at_ms| {
        let options = SourceOptions { at_ms: Some(at_ms), ..SourceOptions::default() };
        Replay::choose(Arc::new(files.clone()), &options, Some(&backup))
    };
    assert!(choose(5).unwrap().is_none());
    assert_eq!(choose(25).unwrap_err().kind(), ErrorKind::Gap);
}
