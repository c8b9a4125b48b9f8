//! Tests the S3 destination by itself, without a cluster.

use std::fs;
use std::process::Command;
use std::time::Duration;

use api::ClusterId;
use archive::testing::{Sample, put, store_empty};
use archive::{
    Error, ErrorKind, Identities, Location, Retention, S3Options, Source, SourceOptions,
    StoreOptions, list,
};
use backup::Summary;
use bytes::Bytes;
use futures::future::try_join_all;
use tests::deadline::until;
use tests::s3::{KEY_ID, S3Server, SECRET_KEY, program};

const CLUSTER: ClusterId = ClusterId([0; 16]);
const SCHEDULED: StoreOptions = StoreOptions { recipients: Vec::new(), scheduled: true };

fn verify(url: &str, s3: S3Options) -> Result<Summary, Error> {
    let options = SourceOptions { now_ms: u64::MAX, s3, ..SourceOptions::default() };
    Ok(backup::verify(Source::resolve(&url.parse()?, options)?.open()?, |_| {})?)
}

fn stdout(command: &mut Command) -> Vec<u8> {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

#[tokio::test(flavor = "multi_thread")]
async fn a_multipart_upload_is_either_completed_or_aborted() {
    let server = S3Server::start().await;
    let prefix = "a b/100%+\u{e9}";
    let to = server.destination(prefix);
    let sample = Sample::with_rows(280);
    for is_dropped in [false, true] {
        let unfinished = sample.write(to.clone(), &SCHEDULED).await.unwrap();
        assert_eq!(server.open_uploads(), 1);
        if is_dropped {
            drop(unfinished)
        } else {
            unfinished.abort().await
        }
        until("the abort", Duration::from_secs(60), || async {
            if server.open_uploads() == 0 { Ok(()) } else { Err("it is still open".to_owned()) }
        })
        .await;
        assert!(to.list(&CLUSTER.to_string()).await.unwrap().files.is_empty());
    }

    let stored = sample.store(to.clone(), &SCHEDULED).await.unwrap();
    assert!(stored.record.file_bytes > 16 << 20, "the file has three parts");
    for url in [server.url(prefix), to.location().join(&stored.key).to_string()] {
        assert_eq!(verify(&url, server.options()).unwrap(), stored.record.summary);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_leaves_a_thousand_foreign_objects_and_a_similar_prefix_alone() {
    let server = S3Server::start().await;
    let prod = server.destination("prod");
    let prod2 = server.destination("prod2");
    // These names sort first, so the backups are on the second page of a listing.
    let foreign = Vec::from_iter((0..1_001).map(|index| format!("{CLUSTER}/a{index}.json")));
    for keys in foreign.chunks(32) {
        try_join_all(keys.iter().map(|key| put(&*prod, key, Bytes::new()))).await.unwrap();
    }
    let neighbour = store_empty(prod2.clone(), CLUSTER, 1, &SCHEDULED).await.unwrap();
    let manual = store_empty(prod.clone(), CLUSTER, 2, &StoreOptions::default()).await.unwrap();
    store_empty(prod.clone(), CLUSTER, 3, &SCHEDULED).await.unwrap();
    let newest = store_empty(prod.clone(), CLUSTER, 1 << 42, &SCHEDULED).await.unwrap();

    assert_eq!(Retention { keep_last: 1, keep_daily: 0 }.apply(&*prod, &newest).await, Ok(2));
    assert_eq!(list(&*prod, None).await.unwrap().backups, [manual, newest]);
    assert_eq!(list(&*prod2, None).await.unwrap().backups, [neighbour]);
    assert_eq!(prod.list(&CLUSTER.to_string()).await.unwrap().files.len(), foreign.len() + 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn s3_errors_name_their_cause_and_no_secret() {
    let server = S3Server::start_with_tls().await;
    let prod = server.url("prod");
    let stored = store_empty(server.destination("prod"), CLUSTER, 1, &SCHEDULED).await.unwrap();
    let check = |error: Error, kind, cause: &str| {
        let message = error.to_string();
        assert_eq!(error.kind(), kind, "{message}");
        assert!(message.contains(cause) && !message.contains(SECRET_KEY), "{message}");
    };
    let read_error = |url: &str| verify(url, server.options()).unwrap_err();
    check(read_error("s3://missing/prod"), ErrorKind::NotFound, "NoSuchBucket");
    check(read_error(&server.url("prod/x.backup")), ErrorKind::NotFound, "NoSuchKey");
    check(read_error(&server.url("pro")), ErrorKind::NotFound, "no complete backup");
    put(&*server.destination(""), "empty.backup", Bytes::new()).await.unwrap();
    check(read_error(&server.url("empty.backup")), ErrorKind::Damaged, "truncated");
    let untrusting = S3Options { ca: None, ..server.options() };
    check(verify(&prod, untrusting).unwrap_err(), ErrorKind::Io, "certificate");

    let file = server.credentials_file();
    let correct = fs::read_to_string(&file).unwrap();
    fs::write(&file, correct.replace(KEY_ID, "unknown")).unwrap();
    check(read_error(&prod), ErrorKind::Denied, "InvalidAccessKeyId");
    fs::write(&file, correct.replace(SECRET_KEY, &SECRET_KEY.repeat(2))).unwrap();
    let denied = store_empty(server.destination("prod"), CLUSTER, 2, &SCHEDULED).await;
    check(denied.unwrap_err(), ErrorKind::Denied, "SignatureDoesNotMatch");
    fs::write(&file, "").unwrap();
    let no_client = prod.parse::<Location>().unwrap().connect(&server.options());
    check(no_client.unwrap_err(), ErrorKind::Denied, "AWS_ACCESS_KEY_ID is not set");

    fs::write(&file, correct).unwrap();
    assert_eq!(verify(&prod, server.options()), Ok(stored.record.summary));
}

#[tokio::test]
async fn the_age_program_and_rdb_decrypt_each_others_files() {
    let folder = tempfile::tempdir().unwrap();
    let run =
        |name, args: &[&str]| stdout(Command::new(program(name)).current_dir(&folder).args(args));
    run("age-keygen", &["-o", "key.txt"]);
    let recipient = String::from_utf8(run("age-keygen", &["-y", "key.txt"])).unwrap();
    let options = StoreOptions { recipients: vec![recipient.parse().unwrap()], scheduled: false };
    let to = Location::Path(folder.path().into()).connect(&S3Options::default()).unwrap();
    let stored = Sample::with_rows(3).store(to, &options).await.unwrap();

    run("age", &["-d", "-i", "key.txt", "-o", "plain", &stored.key]);
    run("age", &["-r", recipient.trim(), "-o", "encrypted", "plain"]);
    let identities = Identities::load(&[folder.path().join("key.txt")]).unwrap();
    for (name, keys) in [("plain", Identities::default()), ("encrypted", identities)] {
        let input = keys.decrypt(fs::File::open(folder.path().join(name)).unwrap()).unwrap();
        assert_eq!(backup::verify(input, |_| {}).unwrap(), stored.record.summary);
    }
}
