//! Tests which reads wait for each other, and when they stop.

use std::time::Duration;

use futures::future::join_all;

use super::*;

const SOON: Duration = Duration::from_millis(50);
const LATE: Duration = Duration::from_secs(60);

fn job(role: &str, timeout: Duration) -> ReadJob {
    ReadJob {
        class: ReadClass::Rows,
        tenant: Tenant::role(role, 50),
        collection: CollectionId(1),
        group: GroupId(1),
        deadline: Instant::now() + timeout,
    }
}

fn endless(interrupt: &Interrupt) {
    while interrupt.allows_row(1 << 20) {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Returns whether it ran to its end.
fn long(interrupt: &Interrupt) -> bool {
    interrupt.allows_row(1 << 30)
}

#[test]
fn an_inline_read_has_a_result_only_if_it_was_not_interrupted() {
    assert_eq!(try_inline(|interrupt| interrupt.allows_row(3_000)), Some(true));
    assert_eq!(try_inline(endless), None);
}

#[tokio::test]
async fn a_read_stops_at_its_deadline() {
    let scheduler = ReadScheduler::new(2);
    let expired = scheduler.run(job("bulk", SOON), endless).await;
    assert!(matches!(expired, Err(Unavailable::Expired { .. })), "{expired:?}");
    assert_eq!(scheduler.run(job("bulk", LATE), long).await, Ok(true));
}

#[tokio::test]
async fn endless_reads_delay_only_long_reads_of_their_role_and_stop_when_dropped() {
    let scheduler = ReadScheduler::new(2);
    let bulk = job("bulk", LATE);
    let others = async {
        assert_eq!(scheduler.run(bulk, |interrupt| interrupt.allows_row(1)).await, Ok(true));
        for other in [
            job("other", LATE),
            ReadJob { class: ReadClass::Results, ..bulk },
            ReadJob { class: ReadClass::Changes, ..bulk },
            ReadJob { tenant: Tenant::Operator, ..bulk },
        ] {
            assert_eq!(scheduler.run(other, long).await, Ok(true));
        }
        assert!(scheduler.run(job("bulk", SOON), long).await.is_err());
    };
    let flood = join_all((0..=SCANS_MAX).map(|_| scheduler.run(bulk, endless)));
    tokio::select! {
        biased;
        ended = flood => panic!("{ended:?}"),
        () = others => {}
    }
    assert_eq!(scheduler.run(bulk, long).await, Ok(true));
}

#[tokio::test]
async fn a_read_that_is_stuck_on_the_disk_keeps_its_slot() {
    let scheduler = ReadScheduler::new(2);
    let (release, disk) = std::sync::mpsc::sync_channel::<()>(0);
    assert!(scheduler.run(job("bulk", SOON), move |_| disk.recv()).await.is_err());
    assert!(scheduler.run(job("bulk", SOON), long).await.is_err());
    drop(release);
    assert_eq!(scheduler.run(job("bulk", LATE), long).await, Ok(true));
}

#[tokio::test]
async fn a_long_page_of_changes_keeps_its_place_in_the_queue_after_its_deadline() {
    let scheduler = ReadScheduler::new(2);
    let changes = ReadJob { class: ReadClass::Changes, ..job("bulk", SOON) };
    let earlier = tokio::time::timeout(4 * SOON, scheduler.run(changes, endless));
    let (_, page) = tokio::join!(biased; earlier, scheduler.run(changes, long));
    assert_eq!(page, Ok(true));
}
