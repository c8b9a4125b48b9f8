//! Samples of the encodings of cluster version 4, which pin their bytes and seed the fuzzer.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use fuzz::{Taken, Target};

use crate::action::{Action, LeaseOp, Maintenance};
use crate::codec::Reader;
use crate::encode::Encode;
use crate::limits::TXN_DEPTH_MAX;
use crate::listing::Delimiter;
use crate::load::Load;
use crate::moves::{self, Part};
use crate::query::{
    Lease, Lock, LockFilter, LockPage, Query, QueryError, Read, ReadOutput, Reply, Stats,
};
use crate::row::{Attributes, KeyRange, LeaseId, Lifetime, Lineage, Row};
use crate::topology::{self, TopologyChange};
use crate::txn::{Compare, Keep, OpResult, Operand, Push, RangeRead, Relation, Txn, TxnOp};
use crate::txn::{TxnOutcome, TxnResults};
use crate::watch::{Cause, Event, EventKind, Positions};
use crate::{
    ApplyError, CollectionId, Command, CommandResult, CommandResults, Condition, Header,
    MetaCommand, MetaOperation, Operation, Outcome, ShardId, ShardSet, Verdict,
};

/// The smallest items of a list take a few bytes, and a vector grows by doubling.
const LISTS_MEMORY: fn(usize) -> usize = |bytes| 128 * bytes + 4096;

const CATALOG_CHANGES: [&str; 4] = [
    r#"{"create":{"name":"c","settings":{"layout":"ordered","history":"unset"}}}"#,
    r#"{"create":{"name":"c","settings":{"layout":"hashed","history":"disabled"}}}"#,
    concat!(
        r#"{"set_history":{"name":"c","history":"#,
        r#"{"kept":{"max_bytes":1,"max_age_ms":2}},"if_unset":true}}"#
    ),
    concat!(
        r#"{"set_history":{"name":"c","history":"#,
        r#"{"kept":{"max_bytes":1,"max_age_ms":null}},"if_unset":false}}"#
    ),
];

/// Converts a sample to hex. `#N` stands for the number N in eight bytes.
fn hex_of(sample: &str) -> String {
    let word = |word: &str| match word.strip_prefix('#') {
        Some(number) => format!("{:016x}", number.parse::<u64>().unwrap()),
        None => word.to_owned(),
    };
    sample.split_whitespace().map(word).collect()
}

fn lease() -> LeaseId {
    LeaseId::new(9).unwrap()
}

fn lineage() -> Lineage {
    Lineage { created: 1, writes: 2, lease: Some(lease()) }
}

fn put() -> Operation {
    Operation::Put { key: "k".into(), value: "v".into(), condition: Condition::Always }
}

fn read() -> RangeRead {
    RangeRead { range: KeyRange::key("k".into()), revision: Some(4), limit: 5, keys_only: true }
}

fn txn() -> Txn {
    let compares = [
        (Relation::Equal, Operand::Value("v".into())),
        (Relation::NotEqual, Operand::Version(1)),
        (Relation::Less, Operand::Created(2)),
        (Relation::LessOrEqual, Operand::Writes(3)),
        (Relation::Greater, Operand::Lease(None)),
        (Relation::GreaterOrEqual, Operand::Lease(Some(lease()))),
    ];
    let compare = |(relation, operand)| Compare { range: KeyRange::default(), relation, operand };
    let write = TxnOp::Write {
        operation: put(),
        lifetime: Lifetime::Ttl(6),
        keep: Keep::NOTHING,
        previous: true,
    };
    let delete = TxnOp::Delete { range: KeyRange::default(), previous: false };
    Txn {
        compare: compares.map(compare).into(),
        then: vec![TxnOp::Read(read()), write],
        otherwise: vec![delete, TxnOp::Txn(Txn::default())],
    }
}

const TXN: &str = "07 01 02 00000006 \
    00000000 00 01 01 0000000176  00000000 00 02 02 #1  00000000 00 03 03 #2 \
    00000000 00 04 04 #3  00000000 00 05 05 00  00000000 00 06 05 01 #9 \
    00000002 01 000000016b 01 000000026b00 01 #4 00000005 01 \
    02 01 000000016b 0000000176 00 01 #6 00 00 01 \
    00000002 03 00000000 00 00  04 00000000 00000000 00000000";

fn guarded_push() -> Txn {
    let operand = Operand::Number(-2);
    let compare = Compare { range: KeyRange::default(), relation: Relation::Less, operand };
    let push = Push { key: "k".into(), values: vec!["v".into()], lifetime: Lifetime::Ttl(6) };
    Txn { compare: vec![compare], then: vec![TxnOp::Push(push)], otherwise: Vec::new() }
}

const GUARDED_PUSH: &str = "07 01 02 00000001 00000000 00 03 06 fffffffffffffffe \
    00000001 06 000000016b 00000001 0000000176 01 #6  00000000";

fn actions() -> [(Action, &'static str); 26] {
    let write = |lifetime, ordered| Action::Write { operation: put(), lifetime, ordered };
    let grant = |id| Action::Lease(LeaseOp::Grant { id, ttl_ms: 7, owner: "o".into() });
    let maintain = Action::Maintain;
    let lineage = Some(Lineage { created: 2, writes: 1, lease: None });
    let scope = crate::action::Scope { prefixes: vec!["k".into()] };
    let loaded = Row { key: "k".into(), version: 3, lineage, ..Row::default() };
    [
        (write(Lifetime::Forever, false), "01 000000016b 0000000176 00"),
        (write(Lifetime::Forever, true), "07 01 01 01 000000016b 0000000176 00 00 01"),
        (write(Lifetime::Ttl(6), false), "07 01 01 01 000000016b 0000000176 00 01 #6 00"),
        (write(Lifetime::Lease(lease()), true), "07 01 01 01 000000016b 0000000176 00 02 #9 01"),
        (Action::Txn(txn()), TXN),
        (Action::Txn(guarded_push()), GUARDED_PUSH),
        (grant(None), "07 01 03 01 00 #7 000000016f"),
        (grant(Some(lease())), "07 01 03 01 01 #9 #7 000000016f"),
        (Action::Lease(LeaseOp::Renew(lease())), "07 00 03 02 #9"),
        (Action::Lease(LeaseOp::Revoke(lease())), "07 00 03 03 #9"),
        (
            Action::Lease(LeaseOp::RevokeWithin { id: lease(), scope }),
            "07 00 03 04 #9 00000001 000000016b",
        ),
        (Action::Compact(4), "07 00 04 #4"),
        (
            Action::Txn(Txn { then: vec![TxnOp::Select(read())], ..Txn::default() }),
            "07 00 02 00000000 00000001 05 000000016b 01 000000026b00 01 #4 00000005 01 00000000",
        ),
        (Action::Load(Load::Begin { revision: 4 }), "07 01 06 01 #4"),
        (
            Action::Load(Load::Leases(vec![(lease(), 2_000)])),
            "07 01 06 02 00000001 #9 00000000000007d0",
        ),
        (
            Action::Load(Load::Rows(vec![loaded.clone()])),
            "07 01 06 03 00000001 000000016b 00000000 #3 00 01 #2 #1 00",
        ),
        (Action::Load(Load::Finish { rows: 1, leases: 2 }), "07 01 06 04 #1 #2"),
        (
            Action::Load(Load::Update {
                collection: None,
                revision: 4,
                rows: vec![loaded],
                deleted: vec!["d".into()],
            }),
            "07 01 06 05 00 #4 00000001 000000016b 00000000 #3 00 01 #2 #1 00 00000001 0000000164",
        ),
        (
            Action::Load(Load::SetLeases(vec![(lease(), 2_000)])),
            "07 01 06 06 00000001 #9 00000000000007d0",
        ),
        (maintain(Maintenance::Expire), "07 00 05 01"),
        (maintain(Maintenance::ExpireKey("k".into())), "07 00 05 02 000000016b"),
        (
            maintain(Maintenance::Elapse { lease: lease(), renewal: 1, ms: 2 }),
            "07 00 05 03 #9 #1 #2",
        ),
        (maintain(Maintenance::StartHistory { ordered: true }), "07 00 05 04 01"),
        (maintain(Maintenance::StopHistory), "07 00 05 05"),
        (maintain(Maintenance::Trim { before_ms: 1, through: 2 }), "07 00 05 06 #1 #2"),
        (maintain(Maintenance::DiscardHistory(3)), "07 00 05 07 #3"),
    ]
}

fn command(action: Action) -> Bytes {
    Command { header: Header::sample(), action, author: None }.encode()
}

pub(super) fn catalog_changes() -> [MetaOperation; 4] {
    CATALOG_CHANGES
        .map(|json| MetaOperation::Collection(topology::decode(json.as_bytes()).expect(json)))
}

fn part() -> Bytes {
    let row =
        |attributes| moves::MovedRow { key: "k".into(), version: 3, value: "v".into(), attributes };
    let rows = vec![
        row(Attributes { expiry_ms: Some(6), lineage: None }),
        row(Attributes { expiry_ms: None, lineage: Some(lineage()) }),
    ];
    let mut encoded = BytesMut::new();
    Part { rows, ..Part::default() }.encode(&mut encoded);
    encoded.freeze()
}

#[test]
fn the_entries_from_cluster_version_four_on_never_change() {
    for (action, sample) in actions() {
        let encoded = command(action.clone());
        assert_eq!(hex::encode(&encoded[Header::ENCODED_BYTES..]), hex_of(sample), "{action:?}");
        assert_eq!(Command::grows_state(&encoded), action.grows_state());
        assert_eq!(Command::decode(encoded).unwrap().action, action);
    }
    for (operation, json) in catalog_changes().into_iter().zip(CATALOG_CHANGES) {
        let encoded =
            MetaCommand { header: Header::sample(), operation, actor: None, wall_ms: None }
                .encode();
        let head = [11, 0, 0, 0, json.len().try_into().unwrap()];
        assert_eq!(encoded[Header::ENCODED_BYTES..], [&head, json.as_bytes()].concat());
    }
    assert_eq!(topology::encode(&TopologyChange::RaiseTo(4)), r#"{"raise_to":4}"#);
    let rows = "#0 #0 #0 #0 00000002  000000016b 8000000000000003 01 #6 00 0000000176 \
        000000016b 8000000000000003 00 01 #1 #2 01 #9 0000000176  00000000 00";
    assert_eq!(hex::encode(part()), hex_of(rows));
}

#[test]
fn the_outcomes_of_cluster_version_four_never_change() {
    use Verdict::{Compacted, FutureRevision, LeaseFull, NoSuchLease, NotANumber, Overflow};
    let tag = |verdict: Verdict| verdict.to_bytes()[0];
    let verdicts = [NoSuchLease, LeaseFull, Compacted, FutureRevision, NotANumber, Overflow];
    assert_eq!(verdicts.map(tag), [6, 7, 8, 9, 10, 11]);
    assert_eq!([Verdict::NoSuchKey, Verdict::Loading, Verdict::KeyTaken].map(tag), [12, 13, 14]);
    let ran = TxnOutcome { revision: 4, changed: true, branches: vec![true, false] };
    let outcome = Outcome::from(ran.clone());
    assert_eq!(TxnOutcome::decode(&outcome), Ok(ran));
    let executed = |outcome| CommandResult::Executed { outcome, replay: false };
    let results = [executed(outcome), CommandResult::Rejected(ApplyError::Overloaded)];
    let encoded = hex::encode(CommandResults(results.into()).encode());
    assert!(encoded.ends_with(&hex_of("00 00 #4 01 00000006 00000002 01 00  07")), "{encoded}");
    let results = CommandResults(verdicts.map(|it| executed(Outcome::bare(it, 1))).into());
    assert_eq!(CommandResults::decode(results.encode()), Ok(results));
}

#[test]
fn the_deepest_transaction_decodes_and_no_deeper_one() {
    let nest = |txn, _| Txn { then: vec![TxnOp::Txn(txn)], ..Txn::default() };
    let decodes =
        |depth| Command::decode(command(Action::Txn((1..depth).fold(txn_of_a_read(), nest))));
    assert!(decodes(TXN_DEPTH_MAX).is_ok());
    assert!(decodes(TXN_DEPTH_MAX + 1).is_err());
    let rows = OpResult::Read { rows: vec![Row::default()], more: false };
    let of = |result| TxnResults { succeeded: true, results: vec![result] };
    let results = (1..TXN_DEPTH_MAX).fold(of(rows), |inner, _| of(OpResult::Txn(inner)));
    assert_eq!(TxnResults::from_bytes(results.to_bytes()), Ok(results));
    let endless = hex::decode("000000000000000104".repeat(100_000)).unwrap();
    assert!(Txn::from_bytes(endless.into()).is_err());
}

fn txn_of_a_read() -> Txn {
    Txn { then: vec![TxnOp::Read(read())], ..Txn::default() }
}

#[test]
fn fuzz_actions() {
    let seeds = actions().map(|(action, _)| command(action));
    Target::new("actions", seeds).memory(LISTS_MEMORY).run(|input| {
        let encoded = Bytes::copy_from_slice(input.bytes);
        match input.decode(|_| Command::decode(encoded.clone())) {
            Ok(command) => {
                assert_eq!(command.encode(), encoded);
                assert_eq!(Command::grows_state(&encoded), command.action.grows_state());
                Taken::Read
            }
            Err(malformed) => Taken::refused(malformed),
        }
    });
}

/// Checks that the samples decode to themselves, and that whatever decodes is canonical.
fn fuzz_encoding<T: Encode + PartialEq + Debug>(name: &'static str, samples: &[T]) {
    for sample in samples {
        assert_eq!(T::from_bytes(sample.to_bytes()).as_ref(), Ok(sample));
    }
    Target::new(name, samples.iter().map(T::to_bytes)).memory(LISTS_MEMORY).run(|input| {
        let encoded = Bytes::copy_from_slice(input.bytes);
        match input.decode(|_| T::from_bytes(encoded.clone())) {
            Ok(decoded) => {
                assert_eq!(decoded.to_bytes(), encoded);
                Taken::Read
            }
            Err(malformed) => Taken::refused(malformed),
        }
    });
}

fn positions() -> Positions {
    let mut positions = Positions::uniform(ShardSet::ALL, 3);
    positions.advance("7,512-1023".parse().unwrap(), 8);
    positions
}

#[test]
fn fuzz_queries() {
    let outcome = Some(TxnOutcome { revision: 4, changed: true, branches: vec![false, true] });
    let reads = [
        Read::Stats,
        Read::Count { range: KeyRange::prefix("k".into()), revision: Some(4) },
        Read::Rows(read()),
        Read::Txn { txn: txn(), outcome },
        Read::Leases { after: Some(lease()) },
        Read::Lease { id: lease(), keys: true },
        Read::Changes { range: KeyRange::default(), after: Some(positions()), previous: true },
        Read::RetainedChanges { range: KeyRange::default(), after: None, previous: false },
        Read::Delimited { read: read(), delimiter: Delimiter { text: "/".into(), offset: 1 } },
        Read::Locks(LockFilter {
            names: KeyRange::default(),
            readable: vec!["a".into()],
            limit: 3,
        }),
    ];
    let query = |read| Query { collection: CollectionId(8), shards: ShardSet::ALL, read };
    fuzz_encoding("queries", &reads.map(query));
}

#[test]
fn fuzz_replies() {
    let (key, value, lineage) = (Bytes::from("k"), Bytes::from("v"), Some(lineage()));
    let row =
        || Row { key: key.clone(), value: value.clone(), version: 3, ttl_ms: Some(6), lineage };
    let (owner, keys) = ("o".into(), vec![key.clone()]);
    let lease = Lease { id: lease(), ttl_ms: 7, remaining_ms: 5, owner, rows: 1, keys, renewal: 0 };
    let event = |kind| Event {
        shard: ShardId(3),
        kind,
        row: row(),
        previous: Some(row()),
        time_ms: 0,
        author: None,
    };
    let results = vec![
        OpResult::Read { rows: vec![row()], more: true },
        OpResult::Written { value: Some(value.clone()), previous: Some(row()) },
        OpResult::Selected { rows: vec![row()], count: 2 },
        OpResult::Deleted { count: 1, previous: vec![row()] },
        OpResult::Txn(TxnResults::default()),
    ];
    let events = [EventKind::Put, EventKind::Delete(Cause::Ttl)].map(event).into();
    let lock = Lock { name: "l".into(), holder: row(), queue: vec![row()], waiting: 2 };
    let found = [
        ReadOutput::Locks(LockPage { locks: vec![lock], more: true }),
        ReadOutput::Stats(Stats::default()),
        ReadOutput::Count(2),
        ReadOutput::Rows { rows: vec![row()], more: false },
        ReadOutput::Txn(TxnResults { succeeded: true, results }),
        ReadOutput::Leases { leases: vec![lease.clone()], more: true },
        ReadOutput::Lease(Some(lease)),
        ReadOutput::Changes { events, position: 3, more: false },
    ];
    let reply = |found| Reply { served: ShardSet::ALL, applied: 1, term: 2, revision: 4, found };
    fuzz_encoding("query replies", &found.map(reply));
    fuzz_encoding("query errors", &[QueryError::Due, QueryError::Compacted { oldest: 4 }]);
}

/// Cursors come from clients. Their runs need not be canonical, but their meaning must be stable.
#[test]
fn fuzz_packed_positions() {
    let pack = |positions: &Positions| {
        let mut packed = BytesMut::new();
        positions.pack(&mut packed);
        packed.freeze()
    };
    let unpack = |packed| Positions::unpack(&mut Reader::new(packed));
    Target::new("packed positions", [pack(&positions())]).memory(LISTS_MEMORY).run(|input| {
        let packed = Bytes::copy_from_slice(input.bytes);
        let Some(positions) = input.decode(|_| unpack(packed)) else {
            return Taken::refused("no positions");
        };
        assert!(pack(&positions).len() <= input.bytes.len());
        assert_eq!(unpack(pack(&positions)), Some(positions));
        Taken::Read
    });
}

#[test]
fn fuzz_moved_rows_with_attributes() {
    Target::new("moved rows", [part()]).memory(LISTS_MEMORY).run(|input| {
        let mut reader = Reader::new(Bytes::copy_from_slice(input.bytes));
        match input.decode(|_| Part::decode(&mut reader)) {
            Ok(part) => {
                let mut again = BytesMut::new();
                part.encode(&mut again);
                assert!(input.bytes.starts_with(&again));
                Taken::Read
            }
            Err(malformed) => Taken::refused(malformed),
        }
    });
}
