//! Checks that blobs change where long rows are stored, and nothing else.

use api::{ConfigVersion, Content};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::format::{blob, key};

impl Harness {
    fn blobs(&self) -> u64 {
        let view = self.view();
        blob::count(&view.tables, &view.txn).unwrap()
    }

    fn act_metered(&mut self, actions: impl IntoIterator<Item = Action>) -> Vec<CommandResult> {
        let entry = Vec::from_iter(actions.into_iter().map(|action| self.request(action)));
        self.apply_metered(&commands(&entry))
    }
}

/// Puts a value of this size. Consecutive numbers have scattered keys.
fn put_sized(number: u32, bytes: usize) -> Action {
    let key = format!("{:08x}", number.wrapping_mul(2_654_435_761));
    let value = key.repeat(bytes / key.len());
    set(key, value)
}

fn random_action(random: &mut StdRng, revision: u64) -> Action {
    match random.random_range(0..40) {
        0 => Action::Maintain(Maintenance::Trim { before_ms: u64::MAX, through: revision / 2 }),
        1 | 2 => {
            let prefix = format!("{:x}", random.random_range(0..16));
            let range = KeyRange::prefix(prefix.into());
            txn([TxnOp::Delete { range, previous: false }])
        }
        _ => {
            let sizes = [8, 900, 1_000, 1_500, 3_000, 3_000, 9_000, 33_000];
            put_sized(random.random_range(0..200), sizes[random.random_range(0..sizes.len())])
        }
    }
}

#[test]
fn a_state_that_is_upgraded_to_blobs_has_the_rows_of_one_without() {
    let mut random = StdRng::seed_from_u64(1);
    let mut old = Harness::serving(&[0]);
    let mut upgraded = Harness::serving(&[0]);
    for entry in 0..300 {
        let actions = [(); 3].map(|()| random_action(&mut random, 3 * entry));
        let expected = old.act_all(actions.clone());
        let results =
            if entry < 60 { upgraded.act_all(actions) } else { upgraded.act_metered(actions) };
        assert_eq!(results, expected);
        match entry % 50 {
            20 => upgraded.reopen(),
            30 => upgraded.install_copy(),
            49 => assert!(upgraded.dump() == old.dump(), "entry {entry}"),
            _ => {}
        }
    }
    assert_eq!(old.blobs(), 0, "older releases must be able to install this state");
    assert!(upgraded.blobs() > 100, "{}", upgraded.blobs());
    upgraded.assert_reproducible();

    let collection = PARTITION.collection;
    upgraded.apply_metered(&Content::Fence { collection, config: ConfigVersion(2) });
    upgraded.apply_metered(&Content::Sweep { collection, rows_max: 10_000 });
    assert_eq!(upgraded.blobs(), 0);
    upgraded.assert_sound();
}

fn pointers(group: &Harness) -> Vec<Vec<u8>> {
    let view = group.view();
    view.tables.meta.iter(&view.txn).unwrap().map(|blob| blob.unwrap().0.to_vec()).collect()
}

#[test]
fn a_missing_swapped_or_leaked_blob_is_found() {
    let filled = || {
        let mut group = Harness::serving(&[0]);
        group.act_metered([put_sized(0, 3_000), put_sized(1, 3_000)]);
        group.assert_sound();
        group
    };
    let row_key = key::row(PARTITION.shard, PARTITION.collection, b"00000000");
    let pointer = |number: usize| pointers(&filled()).remove(number);
    let assert_unreadable = |group: &Harness| {
        let view = group.view();
        assert!(view.rows.get(&view.txn, &row_key).unwrap_err().is_corruption());
        assert!(view.expect_sound().unwrap_err().is_corruption());
    };

    let mut missing = filled();
    missing.damage("meta", &pointer(0), None);
    assert_unreadable(&missing);

    let mut swapped = filled();
    swapped.damage("rows", &row_key, Some(&pointer(1)));
    assert_unreadable(&swapped);

    let mut leaked = filled();
    leaked.damage("meta", &[255; 9], Some(&[0; 3_000]));
    assert_eq!(leaked.verify().described, ["K9: 2 rows point to 3 blobs"]);
}

#[cfg(target_os = "linux")]
#[test]
fn a_scan_of_uncached_blobs_does_not_wait_for_each_of_them() {
    use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
    use nix::sys::resource::{UsageWho, getrusage};

    let mut group = Harness::serving(&[0]);
    group.act_metered((0..1_000).map(|number| put_sized(number, 3_000)));
    assert_eq!(group.blobs(), 1_000);
    let view = group.view();
    let file = std::fs::File::open(view.path().join(disk::environment::DATA_FILE)).unwrap();
    file.sync_all().unwrap();
    posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED).unwrap();

    let faults = || getrusage(UsageWho::RUSAGE_THREAD).unwrap().major_page_faults();
    let before = faults();
    let rows = view.reader(PARTITION).user_rows(&KeyRange::default()).unwrap();
    let keys = Vec::from_iter(rows.map(|row| row.unwrap().0));
    let waits = faults() - before;
    assert!(keys.len() == 1_000 && keys.is_sorted());
    assert!(waits < 900, "{waits} faults");
}

#[test]
fn a_new_key_reads_no_blob_of_its_neighbours() {
    let mut group = Harness::serving(&[0]);
    group.act_metered([put_sized(2, 3_000), put_sized(0, 3_000)]);

    // The lookup would fail if it verified the neighbours by their values.
    let [first, second] = &pointers(&group)[..] else { panic!("both rows are blobs") };
    group.damage("meta", first, Some(&[0; 3_000]));
    group.damage("meta", second, Some(&[0; 3_000]));
    let view = group.view();
    let between = key::row(PARTITION.shard, PARTITION.collection, b"00000001");
    assert_eq!(view.rows.get(&view.txn, &between).unwrap(), None);
}
