//! Samples of the encodings of cluster version 2, which pin their bytes and seed the fuzzer.

use fuzz::{Taken, Target};

use crate::moves::{Cursor, End, MoveOp, MovedRow, Part};
use crate::payload::Prepare;
use crate::replay::PayloadFormat;
use crate::reshard::{Size, Watermark};
use crate::topology::{self, TopologyChange};
use crate::{
    CollectionId, ConfigVersion, Content, Epoch, Header, MetaCommand, MetaOperation, MoveId,
    Outcome, Payload, ShardId, ShardSet, Verdict,
};

const DECISIONS: [&str; 14] = [
    r#"{"add_group":{"voters":[1,2,3],"size":3,"replaces":null}}"#,
    r#"{"add_group":{"voters":[1],"size":null,"replaces":null,"after":2}}"#,
    r#"{"add_group":{"voters":[1],"size":null,"replaces":null,"for":"events"}}"#,
    r#"{"open_group":3}"#,
    r#"{"remove_group":{"group":3,"last":false}}"#,
    r#"{"keep_group":3}"#,
    r#"{"end_group":{"group":3,"watermark":null}}"#,
    r#"{"end_group":{"group":3,"watermark":{"sequence":4,"time_ms":5}}}"#,
    r#"{"pin":{"shards":"17,40-63","to":3}}"#,
    r#"{"pin":{"shards":"17","to":null}}"#,
    r#"{"begin":{"from":1,"to":3,"shards":"17,40-63"}}"#,
    r#"{"commit":{"id":9,"size":{"rows":1,"bytes":2}}}"#,
    r#"{"abort":{"id":9,"why":"no room"}}"#,
    r#"{"finish":{"id":9,"group":1}}"#,
];

const LAST_PART: &str = "03 0000000000000001 0000000172 0000000169 0000000163 000000016e \
    0000000000000002 00000001 000000016b 0000000000000003 0000000176 \
    00000001 09090909090909090909090909090909 01 000000000000004d 0000000000000005 0003 00000008 \
    00 0000000000000004 00 \
    01 0000000000000005 0000000000000006 00000001 0007 0000000000000008 \
    00000001 00000009 000000000000000a 000000000000000b 0000000000000000000000000000000c";

pub(super) fn decisions() -> [MetaOperation; 14] {
    DECISIONS.map(|json| MetaOperation::Reshard(topology::decode(json.as_bytes()).expect(json)))
}

/// Returns sample entries, each with its kind and its body in hex.
pub(super) fn entries() -> [(Content, u8, String); 15] {
    let requests = ["i".into(), "c".into()];
    let part = Part {
        next: Cursor { parts: 1, row: "r".into(), requests, change: "n".into() },
        time_ms: 2,
        rows: vec![MovedRow {
            key: "k".into(),
            version: 3,
            value: "v".into(),
            ..MovedRow::default()
        }],
        requests: vec![(Header::sample(), Outcome::bare(Verdict::Done, 4))],
        end: Some(End {
            floors_ms: [5, 6],
            sequences: vec![(ShardId(7), 8)],
            counts: vec![(CollectionId(9), Size { rows: 10, bytes: 11 }, 12)],
            times_ms: Vec::new(),
        }),
    };
    let end = End { times_ms: vec![(ShardId(7), 8)], ..End::default() };
    let timed = Box::new(Part { end: Some(end), ..Part::default() });
    let prepare = Prepare {
        config: ConfigVersion(1),
        watermark: Watermark { sequence: 2, time_ms: 3 },
        first: CollectionId(4),
        collections: vec![Some(false), Some(true), None],
    };
    let shards = "0,9,1023".parse().unwrap();
    let set = format!("0000000000000201 {:0224} 8000000000000000", 0);
    let step = |step, body: &str| (Content::Move(MoveId(9), step), 6, format!("{:016}{body}", 9));
    [
        step(MoveOp::Send(shards), &format!("01 {set}")),
        step(MoveOp::Receive(shards), &format!("02 {set}")),
        step(MoveOp::Import(Box::default()), &format!("03 {:082}", 0)),
        step(MoveOp::Import(Box::new(part)), LAST_PART),
        step(MoveOp::Freeze, "04"),
        step(MoveOp::Activate(Epoch(10)), "05 000000000000000a"),
        step(MoveOp::Release(Epoch(10)), "06 000000000000000a"),
        step(MoveOp::Cancel, "07"),
        step(MoveOp::Clear(2_000), "08 000007d0"),
        (Content::Prepare(prepare), 7, format!("{:016}{:016}{:016} 00000004 000102", 1, 2, 3)),
        (Content::Close, 8, String::new()),
        (Content::SkipTime { to_ms: 5 }, 9, format!("{:016}", 5)),
        (Content::RaiseFloor { shard: None, version: 5 }, 10, format!("{:016}", 5)),
        (
            Content::RaiseFloor { shard: Some(ShardId(7)), version: 5 },
            10,
            format!("{:016} 0007", 5),
        ),
        step(MoveOp::Import(timed), &format!("03 {:080} 02 {:048} 00000001 0007 {:016}", 0, 0, 8)),
    ]
}

#[test]
fn the_entries_of_cluster_version_two_never_change() {
    for (content, kind, body) in entries() {
        let payload = Payload::encode_as(PayloadFormat::Unmetered, 7, &content);
        assert_eq!(
            hex::encode(&payload.0),
            format!("01{kind:02x}{:016}{body}", 7).replace(' ', "")
        );
        assert_eq!(payload.decode(), Ok((7, content)));
    }
    for (operation, json) in decisions().into_iter().zip(DECISIONS) {
        let encoded =
            MetaCommand { header: Header::sample(), operation, actor: None, wall_ms: None }
                .encode();
        let head = [8, 0, 0, 0, json.len().try_into().unwrap()];
        assert_eq!(encoded[Header::ENCODED_BYTES..], [&head, json.as_bytes()].concat());
    }
    for (version, name) in [(1, "raise"), (2, "raise_to_reshard"), (3, "raise_to_rights")] {
        let encoded = topology::encode(&TopologyChange::RaiseTo(version));
        assert_eq!(encoded, format!("{name:?}"));
        assert_eq!(topology::decode(&encoded), Ok(TopologyChange::RaiseTo(version)));
    }
    let unsupported = topology::encode(&TopologyChange::RaiseTo(crate::version::latest() + 1));
    assert!(topology::decode::<TopologyChange>(&unsupported).is_err());
}

#[test]
fn fuzz_shard_lists() {
    let seeds = ["17,40-63", " 0 - 1023,"].map(str::to_owned);
    Target::new("shard lists", seeds).words([",", "-", "64", "1024", "\u{fc}"]).run(|input| {
        let text = String::from_utf8_lossy(input.bytes);
        match input.decode(|_| text.parse::<ShardSet>()) {
            Ok(set) => {
                assert_eq!(set.to_string().parse(), Ok(set));
                Taken::Read
            }
            Err(error) => Taken::refused(error),
        }
    });
}
