//! Tests `du`, `log-level` and `debug` against a fake node.

use std::fs::File;
use std::os::unix::fs::PermissionsExt;

use api::limits::RANGE_ROWS_MAX;
use api::service::RequestError;
use fake::Fault;
use flate2::read::GzDecoder;
use serde_json::{Value, json};

use crate::process::{ran, unused_address};
use crate::rows::{run, stdout};
use crate::servers::Servers;

#[test]
fn du_shows_keys_of_any_bytes_as_text() {
    let servers = Servers::open(1);
    servers.fake.plant("c", b"\x1b[2J/\n", b"1234567890");
    servers.fake.plant("c", b"\xff/1", b"12");
    servers.fake.plant("c", b"\xff/2", b"12");

    assert_eq!(stdout(&servers, "du c -o plain"), "16\t1\t\\u{1b}[2J/\n10\t2\t\\xff/\n");
    let shown = stdout(&servers, "du c \\xff --escaped --limit 1 -o json");
    let expected = json!({
        "rows": 2,
        "bytes": 10,
        "prefixes": [{"prefix": "/y8=", "encoding": "base64", "rows": 2, "bytes": 10}],
        "keys": [{"key": "/y8x", "encoding": "base64", "bytes": 5}],
    });
    assert_eq!(serde_json::from_str::<Value>(&shown).unwrap(), expected);
}

#[test]
fn du_counts_each_row_once_if_its_revision_is_compacted() {
    let servers = Servers::open(1);
    let rows = RANGE_ROWS_MAX + 5;
    (0..rows).for_each(|row| servers.fake.plant("c", format!("a/{row:06}").as_bytes(), b""));
    servers.fake.plan([Fault::Smooth, Fault::Fail(RequestError::Compacted { oldest: Some(9) })]);

    assert_eq!(stdout(&servers, "du c a -o plain"), format!("{}\t{rows}\ta/\n", 8 * rows));
    assert_eq!(servers.fake.calls(), 3);
}

#[test]
fn log_level_changes_every_endpoint_and_warns_of_a_dead_one() {
    let servers = Servers::open(2);
    let dead = unused_address();
    let (code, out, err) = run(&servers, &format!("log-level debug --slow 0s --for 1h -e {dead}"));
    assert_eq!((code, out.as_str()), (0, "changed n0, n1 for 1h: level debug, slow 0ms\n"));
    assert!(err.contains(&format!("{dead} did not confirm")), "{err}");
    assert!(stdout(&servers, "log-level -o plain").contains("\tdebug\toff\t"));

    assert_eq!(stdout(&servers, "log-level --reset"), "reset n0, n1\n");
    assert!(stdout(&servers, "log-level -o plain").ends_with("\t500ms\t-\n"));
    for wrong in ["--for 1m", "debug --for 2h", "debug --reset", "warn"] {
        assert_eq!(run(&servers, &format!("log-level {wrong}")).0, 2, "{wrong}");
    }
}

#[test]
fn debug_writes_a_private_file_with_keys_only_on_request() {
    let servers = Servers::open(1);
    let folder = tempfile::tempdir().unwrap();
    servers.fake.plan([Fault::Slow(std::time::Duration::from_millis(500))]);
    stdout(&servers, "put c secret-key secret-value");

    for flag in ["--quiet", "--keys"] {
        let path = folder.path().join(flag);
        let line = format!("debug {} {flag}", path.display());
        stdout(&servers, &line);
        let (code, _, err) = run(&servers, &line);
        assert!(code == 1 && err.contains("already exists"), "{err}");

        let file = File::open(path).unwrap();
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        let bundle: Value = serde_json::from_reader(GzDecoder::new(file)).unwrap();
        assert_eq!(bundle["slow"]["nodes"][0]["report"]["requests"][0]["op"], "put");
        assert_eq!(bundle.to_string().contains("secret-key"), flag == "--keys");
        assert!(!bundle.to_string().contains("secret-value"));
    }
}

#[test]
fn debug_leaves_no_file_if_no_node_responds() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("bundle").display().to_string();
    let (code, _, err) = ran(&["debug", &path, "-e", &unused_address(), "--timeout", "200ms"], b"");
    assert!(code != 0 && err.contains("nothing was written"), "{err}");
    assert_eq!(folder.path().read_dir().unwrap().count(), 0);
}
