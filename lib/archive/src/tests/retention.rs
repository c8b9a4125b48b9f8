//! Tests which files retention deletes, and which it must leave.

use std::fs::File;
use std::time::{Duration, UNIX_EPOCH};

use api::backup::BackupId;

use super::*;
use crate::directory::Directory;
use crate::record::{backup_name, record_key};
use crate::testing::Fault;
use crate::{ErrorKind, Policy, Retention};

const ONE: Retention = Retention { keep_last: 1, keep_daily: 0 };

/// Takes a backup at each time and applies retention, as a node does. Returns what is left.
async fn run(to: &Arc<Memory>, retention: Retention, schedule: &[u64]) -> Vec<u64> {
    for &taken_ms in schedule {
        let newest = scheduled(to, taken_ms).await;
        let kept = retention.apply(&**to, &newest).await.unwrap();
        assert_eq!(kept, times(&**to).await.len());
    }
    times(&**to).await
}

#[tokio::test]
async fn retention_keeps_the_newest_backups_and_the_first_of_each_day() {
    let to = Arc::default();
    let schedule = Vec::from_iter((0..16).map(|index| index * 6 * HOUR));
    let kept = run(&to, Retention { keep_last: 2, keep_daily: 3 }, &schedule).await;
    assert_eq!(kept, [DAY, 2 * DAY, 3 * DAY, 3 * DAY + 12 * HOUR, 3 * DAY + 18 * HOUR]);
    assert_eq!(to.keys().len(), 2 * kept.len());
}

#[tokio::test]
async fn an_outage_or_a_clock_that_is_a_year_ahead_expires_only_one_backup() {
    let to = Arc::default();
    let retention = Retention { keep_last: 2, keep_daily: 3 };
    let kept = run(&to, retention, &[DAY, 2 * DAY, 3 * DAY, 368 * DAY]).await;
    assert_eq!(kept, [2 * DAY, 3 * DAY, 368 * DAY]);
    // Once the clock is corrected, the backup from the future displaces no other.
    assert_eq!(run(&to, retention, &[4 * DAY]).await, [2 * DAY, 3 * DAY, 4 * DAY, 368 * DAY]);
    assert_eq!(run(&to, retention, &[5 * DAY]).await, [3 * DAY, 4 * DAY, 5 * DAY, 368 * DAY]);
}

#[tokio::test]
async fn retention_deletes_only_scheduled_backups_of_its_own_cluster() {
    let to = Arc::<Memory>::default();
    store_empty(to.clone(), CLUSTER, 1, &StoreOptions::default()).await.unwrap();
    let other = store_empty(to.clone(), OTHER_CLUSTER, 2, &SCHEDULED).await.unwrap();
    let copied = format!("{CLUSTER}/{}", other.name());
    to.insert(&copied, to.get(&other.key).unwrap());
    to.insert(&record_key(&copied), to.get(&record_key(&other.key)).unwrap());
    to.insert(&record_key(&scheduled(&to, 3).await.key), "{".into());
    let unrecorded = backup_name(4, BackupId::default(), false);
    let nested = format!("old/{unrecorded}.json");
    for name in ["notes.json", "rdb-old.backup.json", "copy.partial", &unrecorded, &nested] {
        to.insert(&format!("{CLUSTER}/{name}"), "foreign".into());
    }
    let before = to.keys();

    assert_eq!(run(&to, ONE, &[5 * DAY, 6 * DAY]).await, [1, 6 * DAY]);
    assert!(before.iter().all(|key| to.get(key).is_some()), "{:?}", to.keys());
    assert_eq!(list(&*to, None).await.unwrap().damaged.len(), 2);
}

#[tokio::test]
async fn a_truncated_or_vanished_backup_displaces_no_good_one() {
    let to = Arc::<Memory>::default();
    scheduled(&to, 1).await;
    to.insert(&scheduled(&to, 2).await.key, "short".into());
    assert_eq!(run(&to, Retention { keep_last: 2, ..ONE }, &[3]).await, [1, 3]);
    let vanished = scheduled(&to, 4).await;
    to.delete(&vanished.key).await.unwrap();
    assert_eq!(ONE.apply(&*to, &vanished).await, Ok(2));
}

#[tokio::test]
async fn two_backups_of_the_same_millisecond_do_not_expire_each_other() {
    let first = scheduled(&Arc::default(), 1).await;
    let key = format!("{CLUSTER}/{}", backup_name(1, BackupId([0xff; 16]), false));
    let both = [first.clone(), Stored { key, ..first }];
    assert!(ONE.expired(&both, &both[0]).is_empty());
    assert_eq!(ONE.expired(&both, &both[1]), [&both[0]]);
}

#[tokio::test(start_paused = true)]
async fn the_next_backup_finishes_denied_or_interrupted_deletes() {
    for fault in (0..5).map(Fault::HangAfter).chain([Fault::DenyDeletes]) {
        let to = Arc::<Memory>::default();
        scheduled(&to, 1).await;
        let newest = scheduled(&to, 2).await;
        to.set_fault(Some(fault));
        let kind = if fault == Fault::DenyDeletes { ErrorKind::Denied } else { ErrorKind::Stalled };
        assert_eq!(ONE.apply(&*to, &newest).await.unwrap_err().kind(), kind);
        to.set_fault(None);
        assert!(times(&*to).await.contains(&2));
        assert_eq!(run(&to, ONE, &[2 * DAY]).await, [2 * DAY]);
        assert_eq!(to.keys().len(), 2, "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_backup_is_deleted_after_a_day_unless_it_is_complete() {
    let all = Retention { keep_last: 100, keep_daily: 0 };
    for operations in 0..100 {
        let to = Arc::<Memory>::default();
        to.set_fault(Some(Fault::HangAfter(operations)));
        let result = store_empty(to.clone(), CLUSTER, DAY, &SCHEDULED).await;
        to.set_fault(None);
        let left = to.keys();
        run(&to, all, &[DAY + HOUR]).await;
        assert!(left.iter().all(|key| to.get(key).is_some()), "{left:?}");
        assert_eq!(run(&to, all, &[3 * DAY]).await.contains(&DAY), result.is_ok());
        run(&to, ONE, &[4 * DAY, 5 * DAY]).await;
        assert_eq!(to.keys().len(), 2, "{left:?}");
        if result.is_ok() {
            return;
        }
    }
    panic!("no backup was completed");
}

#[tokio::test]
async fn drafts_and_lone_records_are_deleted_after_a_day() {
    let folder = tempfile::tempdir().unwrap();
    let to = Arc::new(Directory(folder.path().into()));
    let newest = store_empty(to.clone(), CLUSTER, 9 * DAY, &SCHEDULED).await.unwrap();
    let leftovers = |modified_ms: u64| {
        let record = record_key(&backup_name(modified_ms - DAY, BackupId::default(), true));
        [format!(".rdb-{modified_ms:016x}.partial"), record].map(|name| {
            let path = folder.path().join(format!("{CLUSTER}/{name}"));
            let modified = UNIX_EPOCH + Duration::from_millis(modified_ms);
            File::create(&path).unwrap().set_modified(modified).unwrap();
            path
        })
    };
    let old = leftovers(8 * DAY - HOUR);
    let recent = leftovers(8 * DAY + HOUR);
    assert_eq!(ONE.apply(&*to, &newest).await, Ok(1));
    assert_eq!(old.map(|path| path.exists()), [false; 2]);
    assert_eq!(recent.map(|path| path.exists()), [true; 2]);
}

#[tokio::test]
async fn joint_retention_keeps_what_any_member_keeps() {
    let to = Memory::default();
    let joint = async |node: &str, retention, members: &str| {
        let members = members.split(' ').map(str::to_owned).collect();
        let policies = Policy::new(retention, &[]).exchange(&to, CLUSTER, node, &members).await;
        policies.map(|policies| (policies.retention(), policies.conflicts().len())).unwrap()
    };
    let keep = |keep_last, keep_daily| Some(Retention { keep_last, keep_daily });

    assert_eq!(joint("a", keep(9, 1), "a b c").await, (keep(9, 1), 0));
    assert_eq!(joint("b", keep(2, 7), "a b c").await, (keep(9, 7), 1));
    assert_eq!(joint("c", None, "a b c").await, (None, 2));
    assert_eq!(joint("b", keep(9, 1), "a b c").await, (None, 1));
    assert_eq!(joint("a", keep(9, 1), "a b").await, (keep(9, 1), 0));

    to.insert(&format!("{CLUSTER}/.policy-b"), "{".into());
    assert_eq!(joint("a", keep(9, 1), "a b").await, (None, 1));
    assert_eq!(joint("b", keep(9, 1), "a b").await, (keep(9, 1), 0));

    to.set_fault(Some(Fault::Full));
    assert_eq!(joint("a", keep(2, 0), "a").await, (keep(2, 0), 1));
}
