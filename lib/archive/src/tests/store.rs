//! Tests that only verified backups become complete, whatever the destination does.

use std::fs;
use std::io::Cursor;
use std::os::unix::fs::PermissionsExt;

use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep, timeout};

use super::*;
use crate::destination::Download;
use crate::directory::Directory;
use crate::record::record_key;
use crate::testing::{Fault, KeyPair, Sample};
use crate::{ErrorKind, Identities, STALL_TIMEOUT};

#[tokio::test]
async fn a_directory_gets_a_private_file_and_a_record_with_its_hash() {
    let folder = tempfile::tempdir().unwrap();
    let to = Arc::new(Directory(folder.path().into()));
    let new = Sample::with_rows(140).write(to.clone(), &SCHEDULED).await.unwrap();
    assert_eq!(new.rows(), 140);
    assert!(times(&*to).await.is_empty());
    let mut progress = Vec::new();
    let stored = new.finish(|bytes| progress.push(bytes)).await.unwrap();

    let path = folder.path().join(&stored.key);
    let file = fs::read(&path).unwrap();
    assert_eq!(progress, [8 << 20, file.len() as u64]);
    assert_eq!(stored.record.sha256, hex::encode(Sha256::digest(&file)));
    assert_eq!(stored.record.summary, backup::verify(&file[..], |_| {}).unwrap());
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(list(&*to, None).await.unwrap().backups, [stored]);

    Sample::with_rows(2).write(to, &SCHEDULED).await.unwrap().abort().await;
    // On a slow disk, the abort returns before the draft is gone.
    let deadline = Instant::now() + STALL_TIMEOUT;
    while fs::read_dir(path.parent().unwrap()).unwrap().count() != 2 {
        assert!(Instant::now() < deadline, "the aborted backup left a file");
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_missing_directory_is_reported_and_not_created() {
    let folder = tempfile::tempdir().unwrap();
    let to = Arc::new(Directory(folder.path().join("unmounted")));
    let listed = list(&*to, Some(CLUSTER)).await.unwrap_err();
    let stored = store_empty(to.clone(), CLUSTER, 1, &SCHEDULED).await.unwrap_err();
    for error in [listed, stored] {
        assert_eq!(error.kind(), ErrorKind::NotFound);
        assert!(error.to_string().contains("unmounted"), "{error}");
    }
    assert!(!to.0.exists());
}

#[tokio::test(start_paused = true)]
async fn a_faulty_destination_fails_the_backup_and_keeps_its_files() {
    for (fault, kind, cause) in [
        (Fault::Full, ErrorKind::Full, "no space"),
        (Fault::Denied, ErrorKind::Denied, "denied"),
        (Fault::Hang, ErrorKind::Stalled, "no progress for 60 s"),
        (Fault::FlipByte, ErrorKind::Damaged, "differs from what was written"),
    ] {
        let to = Arc::<Memory>::default();
        scheduled(&to, 1).await;
        let before = to.keys();
        to.set_fault(Some(fault));
        let error = store_empty(to.clone(), CLUSTER, 2, &SCHEDULED).await.unwrap_err();
        assert_eq!(error.kind(), kind);
        assert!(error.to_string().contains(cause), "{error}");
        assert_eq!(to.keys(), before);

        to.set_fault(None);
        scheduled(&to, 3).await;
        assert_eq!(times(&*to).await, [1, 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_hangs_in_any_operation_fails_and_is_not_listed() {
    for operations in 0.. {
        let to = Arc::<Memory>::default();
        to.set_fault(Some(Fault::HangAfter(operations)));
        let result = Sample::with_rows(2).store(to.clone(), &SCHEDULED).await;
        assert_eq!(times(&to.handle()).await.len(), usize::from(result.is_ok()));
        let Err(error) = result else { return assert!(operations > 8) };
        assert_eq!(error.kind(), ErrorKind::Stalled);
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_backup_may_take_longer_than_the_stall_timeout() {
    let to = Arc::<Memory>::default();
    to.set_fault(Some(Fault::Slow(STALL_TIMEOUT * 3 / 4)));
    let start = Instant::now();
    Sample::with_rows(4).store(to, &SCHEDULED).await.unwrap();
    assert!(start.elapsed() > 5 * STALL_TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn a_download_resumes_after_a_short_outage_but_not_after_a_long_one() {
    let from = Memory::default();
    from.insert("file", [[1_u8; 64 << 10], [2; 64 << 10], [3; 64 << 10]].concat().into());
    let mut download = Download::new(&from, "file");
    download.next().await.unwrap();
    from.set_fault(Some(Fault::Unreachable));
    let (second, ()) = tokio::join!(download.next(), async {
        sleep(STALL_TIMEOUT / 3).await;
        from.set_fault(None);
    });
    assert_eq!(second.unwrap().unwrap()[0], 2);
    from.set_fault(Some(Fault::Unreachable));
    let third = timeout(STALL_TIMEOUT, download.next()).await.unwrap();
    assert_eq!(third.unwrap_err().kind(), ErrorKind::Io);
}

#[tokio::test]
async fn only_the_recipients_can_read_an_encrypted_backup() {
    let keys = [KeyPair::generate(), KeyPair::generate()];
    let recipients = keys.iter().map(|key| key.recipient.clone()).collect();
    let options = StoreOptions { recipients, scheduled: true };
    let to = Arc::<Memory>::default();
    let stored = Sample::with_rows(2).store(to.clone(), &options).await.unwrap();
    assert!(stored.is_encrypted());
    assert_eq!(to.keys(), [stored.key.clone(), record_key(&stored.key)]);

    let record = to.get(&record_key(&stored.key)).unwrap();
    let record: serde_json::Map<_, _> = serde_json::from_slice(&record).unwrap();
    for (name, value) in record {
        let is_id = ["id", "cluster", "sha256"].contains(&name.as_str());
        assert!(is_id || value.is_u64() || value.is_boolean(), "{name} may reveal data");
    }
    let open = |keys: Identities| keys.decrypt(Cursor::new(to.get(&stored.key).unwrap()));
    for key in keys {
        let input = open(Identities::parse(&key.identity).unwrap()).unwrap();
        assert_eq!(backup::verify(input, |_| {}).unwrap(), stored.record.summary);
    }
    let wrong = Identities::parse(&KeyPair::generate().identity).unwrap();
    for (keys, cause) in [(wrong, "does not match"), (Identities::default(), "no identity")] {
        let error = open(keys).err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Identity);
        assert!(error.to_string().contains(cause), "{error}");
    }
}
