//! Skips of group time, which must not age anything.

use api::Content;

use super::*;

const HOUR_MS: u64 = 3_600_000;

fn skip_an_hour(group: &mut Harness) {
    let skip = Content::SkipTime { to_ms: group.time_ms + HOUR_MS };
    // A leader may propose a step twice.
    group.apply(&skip);
    group.apply(&skip);
    group.time_ms += HOUR_MS;
    group.assert_reproducible();
}

/// TTL-3.
#[test]
fn rows_written_before_and_after_a_skip_expire_on_time() {
    let mut group = Harness::serving(&[0]);
    let start = group.act(write(put("a", "1"), Lifetime::Ttl(100))).number - 1;
    skip_an_hour(&mut group);
    group.act(write(put("b", "1"), Lifetime::Ttl(100)));
    assert_eq!(group.view().summary().expiries().next(), Some((group.time_ms + 100, PARTITION)));
    group.time_ms += 99;
    group.act(EXPIRE);
    let mut rows = group.rows_at(None).unwrap();
    rows.extend(group.get(0, 1, b"a").unwrap());
    rows.extend(group.events(start).unwrap().into_iter().map(|event| event.row));
    assert_eq!(Vec::from_iter(rows.iter().map(|row| row.ttl_ms)), [Some(1); 5]);
    group.time_ms += 1;
    group.act(EXPIRE);
    assert!(group.keys().is_empty());
}

#[test]
fn a_skip_ages_neither_history_nor_leases() {
    let mut group = Harness::serving(&[0]);
    let start = group.act(set("a", "1")).number - 1;
    group.act_all([set("a", "2"), grant(1, 5_000)]);
    skip_an_hour(&mut group);
    let now_ms = group.time_ms;
    assert_eq!(group.view().summary().oldest_changes().next().unwrap().1.time_ms, now_ms);
    for (before_ms, is_kept) in [(now_ms, true), (now_ms + 1, false)] {
        group.act(Action::Maintain(Maintenance::Trim { before_ms, through: u64::MAX }));
        assert_eq!(group.events(start).is_ok(), is_kept);
    }
    let found = group.query(Read::Lease { id: lease(1), keys: false }).unwrap().found;
    assert!(matches!(found, ReadOutput::Lease(Some(lease)) if lease.remaining_ms == 5_000));
}

#[test]
fn a_retry_with_a_new_issue_time_is_replayed_after_a_skip() {
    let mut group = Harness::serving(&[0]);
    let Command { mut header, action, .. } = group.request(append("a").into());
    let outcome = first(group.command(header, action.clone()));
    skip_an_hour(&mut group);
    header.issued_at_ms = group.time_ms;
    assert_eq!(group.command(header, action), CommandResult::Executed { outcome, replay: true });
    group.time_ms += HOUR_MS;
    group.act(EXPIRE);
    assert_eq!(group.remembered(), 0);
}
