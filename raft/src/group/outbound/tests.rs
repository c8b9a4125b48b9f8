//! Tests of the commands that the source of a move rejects before they are proposed.

use bytes::BytesMut;
use tokio::time::advance;

use api::{CollectionId, CommandResult, Fingerprint, RequestClass, RequestId, ShardId};

use super::*;

fn command(shard: u16) -> Bytes {
    let header = Header {
        id: RequestId([1; 16]),
        class: RequestClass::Client,
        issued_at_ms: 1,
        fingerprint: Fingerprint(1),
        shard: ShardId(shard),
        collection: CollectionId(1),
    };
    let mut encoded = BytesMut::new();
    header.encode(&mut encoded);
    encoded.freeze()
}

#[tokio::test(start_paused = true)]
async fn commands_for_frozen_shards_are_not_proposed_and_results_keep_their_positions() {
    let outbound = Outbound::default();
    outbound.set_frozen("0".parse().unwrap());
    let result = |tag: u64| CommandResult::Rejected(ApplyError::NotOwner { epoch: Epoch(tag) });
    for (returned, known) in [(3, 7), (1, 4), (0, 1)] {
        let mut batch = Vec::from([0, 1, 0, 0, 2, 0].map(command));
        batch.insert(5, "malformed".into());
        let rejected = outbound.filter(&mut batch);
        assert_eq!(batch, [command(1), command(2), "malformed".into()]);
        let results = rejected.merge((1..=returned).map(result).collect());
        assert_eq!(results, [0, 1, 0, 0, 2, 3, 0].map(result)[..known]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejection_expires_and_throttled_writers_get_a_fifth_of_the_time() {
    let outbound = Outbound::default();
    let proposed = || {
        let mut batch = vec![command(0)];
        outbound.filter(&mut batch);
        batch.len()
    };
    outbound.set_frozen(ShardSet::ALL);
    assert_eq!(proposed(), 0);
    advance(Duration::from_secs(2)).await;
    assert_eq!(proposed(), 1);
    let mut served = 0;
    for _ in 0..500 {
        outbound.throttle(ShardSet::ALL, Duration::ZERO);
        served += proposed();
        advance(Duration::from_millis(1)).await;
    }
    assert_eq!(served, 110, "100 ms, and the batch that begins each of ten rejections");
}

#[tokio::test(start_paused = true)]
async fn a_throttle_slows_down_writers_whose_batches_take_a_round_trip() {
    let (outbound, round_trip) = (Outbound::default(), Duration::from_millis(150));
    let mut served = 0;
    for _ in 0..100 {
        outbound.throttle(ShardSet::ALL, round_trip);
        let mut batch = vec![command(0)];
        outbound.filter(&mut batch);
        served += batch.len();
        advance(round_trip).await;
    }
    assert!((20..40).contains(&served), "{served} of 100 batches were served");
}

#[tokio::test(start_paused = true)]
async fn only_a_further_part_or_a_later_move_is_progress() {
    let outbound = Outbound::default();
    for (id, parts, seconds) in [(5, 1, 0), (5, 1, 1), (5, 0, 2), (5, 2, 0), (6, 0, 0)] {
        assert_eq!(outbound.progress(MoveId(id), parts).as_secs(), seconds);
        advance(Duration::from_secs(1)).await;
    }
}
