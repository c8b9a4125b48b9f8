//! Tests the digests by which replicas are compared, and the views from which they are taken.

use api::{Content, GroupId, MetaOperation, NodeId, Payload};
use openraft::EntryPayload;

use super::data::{self, GROUP};
use super::fixture::{self, Fixture, THIS_BOOT};
use crate::digest::Digest;
use crate::format::membership::log_id;
use crate::format::seal;
use crate::overlay::RwTxn;
use crate::store::{Entry, Store};

/// The first entry of the period after that of [`data::log_to`].
const NEXT_PERIOD_INDEX: u64 = 10_000;

fn digest(store: &Store) -> Digest {
    store.view().unwrap().digest(store.group()).unwrap()
}

fn different_parts(first: &Digest, second: &Digest) -> Vec<&'static str> {
    assert_eq!(first.index, second.index);
    let mut names: Vec<_> = first.parts.keys().chain(second.parts.keys()).copied().collect();
    names.retain(|name| first.parts.get(name) != second.parts.get(name));
    names.sort_unstable();
    names.dedup();
    names
}

fn data_digest(log: &[Entry]) -> Digest {
    let fixture = Fixture::new();
    let store = data::open(&fixture, THIS_BOOT);
    fixture.apply(&store, log);
    digest(&store)
}

fn with_last(mut log: Vec<Entry>, payload: Payload) -> Vec<Entry> {
    log.last_mut().unwrap().payload = EntryPayload::Normal(payload);
    log
}

#[test]
fn a_period_begins_with_the_same_digest_however_the_entries_are_batched() {
    let mut log = data::log_to(60);
    log.extend((NEXT_PERIOD_INDEX..NEXT_PERIOD_INDEX + 20).map(data::entry));
    let (first, rest) = log.split_at(3);
    let expected = data_digest(&log[..62]);
    assert_eq!(expected.index, NEXT_PERIOD_INDEX);

    for batch in [1, 7, 59, 100] {
        let fixture = Fixture::new();
        let store = data::open(&fixture, THIS_BOOT);
        fixture.apply(&store, first);
        let mut view = store.next_period();

        for entries in rest.chunks(batch) {
            fixture.wait(store.apply(entries.to_vec(), drop)).unwrap();
        }

        assert_eq!(view.try_recv().unwrap().digest(GROUP).unwrap(), expected, "batches of {batch}");
    }
}

#[test]
fn a_period_begins_with_the_same_entry_on_a_replica_whose_time_is_ahead() {
    let fixture = Fixture::new();
    let store = data::open(&fixture, THIS_BOOT);
    let skip = Payload::encode(1_000_020, &Content::SkipTime { to_ms: 9_000_000 });
    fixture.apply(&store, &with_last(data::log_to(20), skip));
    let mut view = store.next_period();

    fixture.apply(&store, &[21, NEXT_PERIOD_INDEX, NEXT_PERIOD_INDEX + 1].map(data::entry));

    assert_eq!(view.try_recv().unwrap().digest(GROUP).unwrap().index, NEXT_PERIOD_INDEX);
}

#[test]
fn the_meta_group_shows_the_start_of_a_period_in_the_middle_of_a_batch() {
    let fixture = Fixture::new();
    let store = fixture.open();
    fixture.apply(&store, &fixture::log_to(5));
    let mut view = store.next_period();

    fixture.apply(&store, &[6, NEXT_PERIOD_INDEX, NEXT_PERIOD_INDEX + 1].map(fixture::entry));

    let begun = view.try_recv().unwrap().digest(GroupId::META).unwrap();
    assert_eq!(different_parts(&begun, &Digest { index: begun.index, ..digest(&store) }).len(), 2);
    assert_eq!(begun.index, NEXT_PERIOD_INDEX);
}

#[test]
fn a_digest_names_the_part_of_a_data_group_that_differs() {
    let log = data::log_to(20);
    let differs = |payload| {
        different_parts(&data_digest(&log), &data_digest(&with_last(log.clone(), payload)))
    };

    let EntryPayload::Normal(other_put) = data::entry(21).payload else { unreachable!() };
    assert_eq!(differs(other_put), ["rows", "time"]);

    let fence = Content::Fence { collection: api::CollectionId(9), config: api::ConfigVersion(1) };
    assert_eq!(differs(Payload::encode(1_000_020, &fence)), ["fences", "rows", "shards"]);
}

#[test]
fn a_digest_shows_a_different_collection_in_the_meta_group() {
    let digest_with = |name: &str| {
        let create = MetaOperation::CreateCollection { name: name.to_owned() };
        let fixture = Fixture::new();
        let store = fixture.open();
        fixture.apply(&store, &with_last(fixture::log_to(5), fixture::payload(5, create)));
        digest(&store)
    };

    assert_eq!(digest_with("books"), digest_with("books"));
    assert_eq!(different_parts(&digest_with("books"), &digest_with("films")), ["collections"]);
}

#[test]
fn a_meta_row_that_another_release_has_encoded_differently_is_no_difference() {
    let fixture = Fixture::new();
    let store = fixture.open();
    fixture.apply(&store, &fixture::log_to(5));
    fixture
        .apply(&store, &[Entry { log_id: log_id(1, NodeId(1), 6), payload: EntryPayload::Blank }]);
    let before = digest(&store);

    // Spell out the default settings of a collection, which its row leaves out.
    let (environment, tables) = store.shared.gate.tables().unwrap();
    let key = b"\x06collection 2";
    let mut txn = RwTxn::direct(&environment).unwrap();
    let mut body = seal::read(tables.meta, &txn, key, tables.path()).unwrap().unwrap().to_vec();
    let settings = api::topology::encode(&api::collection::Settings::default());
    body.extend(u32::try_from(settings.len()).unwrap().to_be_bytes());
    body.extend(settings);
    tables.meta.put(&mut txn, key, &seal::seal(key, body)).unwrap();
    txn.commit().unwrap();

    assert_eq!(digest(&store), before);
}
