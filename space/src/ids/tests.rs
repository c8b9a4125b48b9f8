//! Tests how many ids each account may hold.

use api::row::Lifetime;
use api::{Condition, Operation};

use super::*;
use crate::shares::Thresholds;

const SPARE_BYTES: u64 = 8 << 20;
const RECOVERY_BYTES: u64 = 512 << 20;

/// Returns the ledger of a node whose disk is full.
fn ledger() -> IdSpace {
    let thresholds = Thresholds { reserve_bytes: RECOVERY_BYTES, floor_bytes: 0 };
    IdSpace::new(Arc::new(Space::new(thresholds, 1 << 30, 0)))
}

fn write(operation: Operation) -> Action {
    Action::Write { operation, lifetime: Lifetime::Forever, ordered: false }
}

fn put() -> Action {
    write(Operation::Put { key: "k".into(), value: "v".into(), condition: Condition::Always })
}

fn delete() -> Action {
    write(Operation::Delete { key: "k".into(), condition: Condition::Always })
}

fn id(collection: u32, action: &Action) -> NewId<'_> {
    let collection = CollectionId(collection);
    NewId { tenant: Tenant::Unnamed, class: RequestClass::Client, collection, action, nodes: 1 }
}

fn admits(space: &IdSpace, id: &NewId<'_>, spare_bytes: u64) -> bool {
    let budget = IdBudget { spare_bytes, above_floor_bytes: 200 << 20, deleted_bytes: 0 };
    space.admit(id, || budget).is_ok()
}

/// Runs up to 30,000 writes with the longest result, and returns the MiB that were admitted.
fn fill(space: &IdSpace, id: &NewId<'_>, verdict: Verdict, spare_bytes: u64) -> u64 {
    let value = Value::Bytes(vec![0; REPLAY_RESULT_BYTES_MAX].into());
    let outcome = Outcome { verdict, number: 1, value };
    let mut writes = 0;
    while writes < 30_000 && admits(space, id, spare_bytes) {
        space.charge(id, &outcome);
        writes += 1;
    }
    (writes * (ID_BYTES + REPLAY_RESULT_BYTES_MAX as u64)) >> 20
}

#[tokio::test(start_paused = true)]
async fn a_heavy_tenant_waits_alone_until_its_ids_expire_or_space_is_freed() {
    let space = ledger();
    let put = put();
    let role = |name, collection| NewId { tenant: Tenant::role(name, 50), ..id(collection, &put) };
    assert_eq!(fill(&space, &role("heavy", 1), Verdict::Mismatch, SPARE_BYTES), 20);

    assert!(!admits(&space, &role("heavy", 2), SPARE_BYTES));
    assert!(admits(&space, &role("light", 1), SPARE_BYTES));
    assert!(admits(&space, &role("heavy", 1), 2 * SPARE_BYTES));

    tokio::time::advance(CLIENT_ID_TTL + CLIENT_ID_SKEW).await;
    assert!(!admits(&space, &role("heavy", 1), SPARE_BYTES));
    tokio::time::advance(CLIENT_ID_SKEW).await;
    assert!(admits(&space, &role("heavy", 1), SPARE_BYTES));
    assert!(space.ledger.lock().balances.is_empty());
}

#[tokio::test(start_paused = true)]
async fn deletes_that_remove_rows_make_only_puts_wait() {
    let space = ledger();
    assert_eq!(fill(&space, &id(1, &delete()), Verdict::Done, 0), 30);
    assert!(!admits(&space, &id(1, &put()), SPARE_BYTES));
}

#[tokio::test(start_paused = true)]
async fn on_a_full_disk_all_empty_deletes_share_a_bucket_that_refills() {
    let space = ledger();
    let delete = delete();
    assert_eq!(fill(&space, &id(1, &delete), Verdict::Mismatch, 1 << 30), 30);

    let admitted = [1, 2, 3].map(|name| fill(&space, &id(name, &delete), Verdict::Mismatch, 0));
    assert_eq!(admitted, [8, 0, 0]);
    assert_eq!(fill(&space, &id(4, &delete), Verdict::Done, 0), 30);

    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(fill(&space, &id(1, &delete), Verdict::Done, 0), 30);
}

#[tokio::test(start_paused = true)]
async fn all_nodes_together_take_no_more_than_the_share_for_empty_deletes() {
    let delete = delete();
    assert_eq!(fill(&ledger(), &NewId { nodes: 4, ..id(1, &delete) }, Verdict::Mismatch, 0), 2);
}

#[tokio::test(start_paused = true)]
async fn deletes_on_a_full_disk_wait_until_the_values_of_their_own_class_have_expired() {
    let space = ledger();
    let delete = delete();
    let ids = [RequestClass::Internal, RequestClass::Client].map(|class| NewId {
        class,
        nodes: 20,
        ..id(1, &delete)
    });
    let admitted = || ids.each_ref().map(|id| admits(&space, id, 0));

    assert_eq!(fill(&space, &ids[1], Verdict::Done, 0), 10);
    assert_eq!(admitted(), [true, false]);
    assert_eq!(fill(&space, &ids[0], Verdict::Done, 0), 10);
    assert_eq!(admitted(), [false, false]);

    tokio::time::advance(2 * lifetime(RequestClass::Internal)).await;
    assert_eq!(admitted(), [true, false]);
    tokio::time::advance(lifetime(RequestClass::Client)).await;
    assert_eq!(admitted(), [true, true]);
}
