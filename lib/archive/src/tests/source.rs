//! Tests how a backup is chosen, opened and decrypted.

use std::fs;
use std::io::{Cursor, Write, read_to_string};
use std::path::Path;

use age::secrecy::ExposeSecret;

use super::*;
use crate::directory::Directory;
use crate::record::record_key;
use crate::testing::{KeyPair, Sample};
use crate::{Encryptor, Error, ErrorKind, Identities, Location, Recipient, Source, SourceOptions};

async fn store(folder: &Path, cluster: ClusterId, taken_ms: u64) -> Stored {
    store_empty(Arc::new(Directory(folder.into())), cluster, taken_ms, &SCHEDULED).await.unwrap()
}

/// Reads the chosen backup twice, and returns the time in it.
fn choose(path: &Path, at_ms: Option<u64>, cluster: Option<ClusterId>) -> Result<u64, Error> {
    let options = SourceOptions { at_ms, cluster, now_ms: DAY, ..SourceOptions::default() };
    let source = Source::resolve(&Location::from_path(path)?, options)?;
    backup::verify(source.open()?, |_| {})?;
    Ok(backup::verify(source.open()?, |_| {})?.taken_ms)
}

fn encrypt(text: &str, recipient: Recipient) -> Cursor<Vec<u8>> {
    let mut encryptor = Encryptor::new(Vec::new(), &[recipient]).unwrap();
    encryptor.write_all(text.as_bytes()).unwrap();
    Cursor::new(encryptor.finish().unwrap())
}

#[tokio::test]
async fn a_destination_means_its_newest_backup_at_or_before_the_time() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    assert_eq!(choose(root, None, None).unwrap_err().kind(), ErrorKind::NotFound);
    for taken_ms in [10, 20, 30, 365 * DAY] {
        store(root, CLUSTER, taken_ms).await;
    }
    let error = choose(root, None, None).unwrap_err().to_string();
    assert!(error.contains("newer than this machine's clock"), "{error}");
    assert_eq!(choose(root, Some(365 * DAY), None), Ok(365 * DAY));
    assert_eq!(choose(root, Some(DAY), None), Ok(30));
    assert_eq!(choose(root, Some(20), None), Ok(20));
    assert_eq!(choose(root, Some(19), None), Ok(10));
    let error = choose(root, Some(9), None).unwrap_err().to_string();
    assert!(error.contains("the oldest is from 1970-01-01T00:00:00.010Z"), "{error}");
}

#[tokio::test]
async fn the_backup_of_a_wiped_cluster_is_not_chosen_silently() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    let original = store(root, CLUSTER, 10).await;
    assert_eq!(choose(root, None, Some(OTHER_CLUSTER)).unwrap_err().kind(), ErrorKind::NotFound);
    store(root, OTHER_CLUSTER, 20).await;
    let error = choose(root, None, None).unwrap_err().to_string();
    for cluster in [CLUSTER, OTHER_CLUSTER] {
        assert!(error.contains(&format!("{cluster} (0 rows as of")), "{error}");
    }
    assert_eq!(choose(root, None, Some(CLUSTER)), Ok(10));
    for cluster in [None, Some(CLUSTER)] {
        assert_eq!(choose(&root.join(CLUSTER.to_string()), None, cluster), Ok(10));
    }
    fs::write(root.join(record_key(&original.key)), "").unwrap();
    assert_eq!(choose(root, None, None).unwrap_err().kind(), ErrorKind::Ambiguous);
}

#[tokio::test]
async fn a_damaged_backup_is_an_error_instead_of_a_fallback() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    store(root, CLUSTER, 10).await;
    let newest = store(root, CLUSTER, 20).await;
    fs::write(root.join(&newest.key), "").unwrap();
    let error = choose(root, None, None).unwrap_err().to_string();
    assert!(error.contains(newest.name()) && error.contains("truncated"), "{error}");
    assert_eq!(choose(root, Some(19), None), Ok(10));

    fs::remove_file(root.join(&newest.key)).unwrap();
    let error = choose(root, None, None).unwrap_err().to_string();
    assert!(
        error.contains("missing") && error.contains("--at 1970-01-01T00:00:00.010Z"),
        "{error}"
    );
}

#[tokio::test]
async fn a_newer_file_without_a_record_is_chosen_or_is_an_error() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    store(root, CLUSTER, 10).await;
    fs::write(root.join("postgres.backup"), "PGDMP").unwrap();
    let newest = store(root, CLUSTER, DAY + 1).await;
    let bytes = fs::read(root.join(&newest.key)).unwrap();
    fs::remove_file(root.join(record_key(&newest.key))).unwrap();

    for name in [&newest.key, "rdb-19700102T000000.001Z.backup", "night.backup"] {
        fs::write(root.join(name), &bytes).unwrap();
        for cluster in [None, Some(CLUSTER)] {
            assert_eq!(choose(root, None, cluster), Ok(DAY + 1), "{name}");
        }
        assert_eq!(choose(root, Some(DAY), None), Ok(10));

        fs::write(root.join(name), &bytes[..20]).unwrap();
        assert_eq!(choose(root, None, None).unwrap_err().kind(), ErrorKind::Damaged);
        fs::remove_file(root.join(name)).unwrap();
    }

    let encrypted = encrypt("", KeyPair::generate().recipient).into_inner();
    fs::write(root.join("before-upgrade"), encrypted).unwrap();
    assert_eq!(choose(root, None, None).unwrap_err().kind(), ErrorKind::Identity);
    fs::remove_file(root.join("before-upgrade")).unwrap();

    let foreign = store(root, OTHER_CLUSTER, 5).await;
    fs::remove_file(root.join(record_key(&foreign.key))).unwrap();
    fs::rename(root.join(foreign.key), root.join("saved.bak")).unwrap();
    assert_eq!(choose(root, None, None).unwrap_err().kind(), ErrorKind::Ambiguous);
    assert_eq!(choose(root, None, Some(CLUSTER)), Ok(10));
}

#[tokio::test]
async fn a_stale_copy_is_outdated_by_its_destination_unless_a_time_is_given() {
    let [copy, original] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    store(copy.path(), CLUSTER, 10).await;
    store(original.path(), CLUSTER, 20).await;
    store(original.path(), OTHER_CLUSTER, 30).await;

    for (at_ms, expected) in [(None, vec![CLUSTER]), (Some(10), vec![])] {
        let options = SourceOptions { at_ms, ..SourceOptions::default() };
        let source = Source::resolve(&Location::Path(copy.path().into()), options).unwrap();
        let newer = source.successors(Some(&Location::Path(original.path().into()))).unwrap();
        assert_eq!(Vec::from_iter(newer.iter().map(|cluster| cluster.id)), expected);
    }
}

#[tokio::test]
async fn a_file_needs_no_record_and_takes_no_time() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("copy");
    fs::rename(folder.path().join(store(folder.path(), CLUSTER, 10).await.key), &file).unwrap();
    assert_eq!(choose(&file, None, None), Ok(10));
    assert_eq!(choose(&file, Some(5), None).unwrap_err().kind(), ErrorKind::Invalid);
    assert_eq!(choose(Path::new("-"), None, None).unwrap_err().kind(), ErrorKind::Invalid);
}

#[tokio::test]
async fn a_truncated_or_modified_encrypted_file_is_rejected() {
    let key = KeyPair::generate();
    let options = StoreOptions { recipients: vec![key.recipient], scheduled: false };
    let to = Arc::<Memory>::default();
    let stored = Sample::with_rows(2).store(to.clone(), &options).await.unwrap();
    let file = to.get(&stored.key).unwrap();
    let identities = Identities::parse(&key.identity).unwrap();
    let verify = |bytes: Vec<u8>| -> Result<_, Error> {
        Ok(backup::verify(identities.decrypt(Cursor::new(bytes))?, |_| {})?)
    };
    for position in [30, 1_000, 70_000, file.len() - 1] {
        let error = verify(file[..position].to_vec()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Damaged, "{position}: {error}");
        assert!(error.to_string().contains("truncated"), "{position}: {error}");
        let mut modified = file.to_vec();
        modified[position] ^= 1;
        verify(modified).unwrap_err();
    }
}

#[test]
fn identity_files_may_come_from_age_keygen_or_a_windows_editor() {
    let KeyPair { recipient, identity } = KeyPair::generate();
    let unix = format!("# created: 2027-01-05T10:00:00Z\n# public key: {recipient}\n{identity}");
    let windows = format!("\u{feff}{}", unix.replace('\n', " \r\n"));
    let utf16 = windows.encode_utf16().flat_map(|unit| unit.swap_bytes().to_be_bytes()).collect();
    let several = format!("{}\nPublic key: {recipient}\n{unix}", KeyPair::generate().identity);
    let encrypted = encrypt("rows", recipient);
    let file = tempfile::NamedTempFile::new().unwrap();
    for content in [unix.into_bytes(), windows.into_bytes(), utf16, several.into_bytes()] {
        fs::write(&file, content).unwrap();
        let identities = Identities::load(&[file.path().into()]).unwrap();
        assert_eq!(read_to_string(identities.decrypt(encrypted.clone()).unwrap()).unwrap(), "rows");
    }
}

#[test]
fn an_identity_file_that_is_not_text_is_rejected_with_its_cause() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (content, cause) in [
        (&b"age-encryption.org/v1\n\xff"[..], "decrypt it with `age -d`"),
        (b"# key\nAGE-SECRET-KEY-1HUSH\xff", "line 2: the text is not valid UTF-8"),
    ] {
        fs::write(&file, content).unwrap();
        let error = Identities::load(&[file.path().into()]).err().unwrap().to_string();
        assert!(error.contains(cause) && !error.contains("HUSH"), "{error}");
    }
}

#[test]
fn post_quantum_keys_work_unless_they_are_mixed_with_others() {
    let key = age::pq::Identity::generate();
    let recipient: Recipient = key.to_public().to_string().parse().unwrap();
    let identities = Identities::parse(key.to_string().expose_secret()).unwrap();
    let input = identities.decrypt(encrypt("rows", recipient.clone())).unwrap();
    assert_eq!(read_to_string(input).unwrap(), "rows");
    let mixed = Encryptor::new(Vec::new(), &[recipient, KeyPair::generate().recipient]);
    assert!(mixed.err().unwrap().to_string().contains("all recipients or none"));
}
