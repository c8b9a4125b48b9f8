//! Tests that rows of any bytes pass through the data commands exactly, against a fake node.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader};
use std::os::unix::ffi::OsStrExt;

use api::row::KeyRange;
use fake::Received;
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, any, proptest};
use serde_json::{Value, json};

use crate::process::{command, ran, rdbctl, started};
use crate::servers::Servers;

pub(crate) fn run(servers: &Servers, line: &str) -> (i32, String, String) {
    ran(&Vec::from_iter(line.split(' ').chain(["-e", &servers.endpoints])), b"")
}

/// Returns the stdout of a command that must succeed.
pub(crate) fn stdout(servers: &Servers, line: &str) -> String {
    let (code, out, err) = run(servers, line);
    assert_eq!(code, 0, "{line}: {err}");
    out
}

proptest! {
    // Each case starts four processes.
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn any_row_survives_put_scan_and_get(
        key in vec(any::<u8>(), 1..400),
        value in vec(any::<u8>(), 0..400),
    ) {
        let servers = Servers::open(1);
        let run = |args: &[&str], stdin: &[u8]| {
            let output = rdbctl(&[&["-e", &servers.endpoints], args].concat(), stdin);
            assert!(output.status.success(), "{output:?}");
            output.stdout
        };
        let hex = Vec::from_iter(key.iter().map(|byte| format!("\\x{byte:02x}"))).concat();
        run(&["put", "c", &hex, "-", "--escaped", "--allow-empty"], &value);
        let line = String::from_utf8(run(&["scan", "c", "-oplain"], b"")).unwrap();
        let (shown_key, shown_value) = line.trim_end_matches('\n').split_once('\t').unwrap();
        assert_eq!(run(&["get", "c", "-n", "--escaped", "--", shown_key], b""), value);
        // Stdin is read only if the value happens to be `-`.
        run(&["put", "copy", "--escaped", "--", shown_key, shown_value], b"-");
        assert_eq!(servers.fake.value("copy", &key).unwrap(), value);
    }
}

#[test]
fn every_command_takes_and_prints_a_binary_key() {
    let servers = Servers::open(1);
    let mut put = command(&["put", "c", "-e", &servers.endpoints]);
    assert!(put.arg(OsStr::from_bytes(b"k\xff")).arg("").output().unwrap().status.success());
    let text = |line: &str| stdout(&servers, &format!("{line} --escaped"));
    let json = |line: &str| text(&format!("{line} -w json")).parse::<Value>().unwrap();
    let empty = json!({"key": "a/8=", "value": "", "encoding": "base64", "version": 1});
    assert_eq!(json(r"get c k\xff"), empty);
    assert_eq!(json("list c")["items"][0]["key"], "a/8=");
    assert_eq!(text(r"append c k\xff \x00\xfe"), "KEY    VERSION\nk\\xff  2\n");
    let place = json(r"inspect-key c k\xff --replicas");
    assert_eq!(place["shard"], api::shard::for_key("c", b"k\xff").0);
    assert_eq!(place["replicas"][0]["bytes"], 2);
    text(r"cas c k\xff 1 --expect \x00\xfe");
    assert_eq!(text(r"incr c k\xff"), "2\n");
    assert_eq!(run(&servers, r"rm c k\xff --escaped --if-version 1").0, 6);
    text(r"rm c k\xff");
    assert_eq!(servers.fake.value("c", b"k\xff"), None);
}

#[test]
fn put_takes_conditions_and_keeps_backslashes() {
    let servers = Servers::open(1);
    assert_eq!(run(&servers, "set c k a --if-absent --ttl 1h30m").0, 0);
    assert_eq!(run(&servers, "put c k b --if-absent").0, 6);
    assert_eq!(run(&servers, r"put c k \n --if-version 1").0, 0);
    assert_eq!(run(&servers, "put c k d --if-version 1").0, 6);
    assert!(run(&servers, "put c k - --expect -").2.contains("only one value"));
    assert_eq!(servers.fake.value("c", b"k").unwrap(), r"\n");
}

#[test]
fn set_rejects_an_option_of_redis_as_its_value_and_put_stores_it() {
    let servers = Servers::open(1);
    for (option, flag) in [("NX", "--if-absent"), ("xx", "--if-version"), ("KEEPTTL", "--ttl")] {
        let (code, _, err) = run(&servers, &format!("-o json set foo bar {option}"));
        assert!(code == 2 && err.contains(flag), "{code}: {err}");
    }
    assert_eq!(servers.fake.value("foo", b"bar"), None);
    stdout(&servers, "put set bar NX");
    assert_eq!(servers.fake.value("set", b"bar").unwrap(), "NX");
}

#[test]
fn a_prefix_has_the_same_spellings_in_every_command() {
    let servers = Servers::open(1);
    servers.fake.plant("c", b"b", b"2");
    for prefix in ["a --prefix", "--prefix a", "--prefix=a"] {
        servers.fake.plant("c", b"ab", b"1");
        for (name, expected) in [
            ("get", "ab\t1\n"),
            ("scan", "ab\t1\n"),
            ("list", "ab\n"),
            ("count", "1\n"),
            ("del", "1\n"),
        ] {
            let line = format!("{name} c {prefix} -o plain");
            assert_eq!(stdout(&servers, &line), expected, "{line}");
        }
    }
    assert_eq!(run(&servers, "del c a --prefix=b").0, 2);
}

#[test]
fn an_empty_end_selects_no_row_in_a_scan_and_every_row_in_a_count() {
    let servers = Servers::open(1);
    servers.fake.plant("c", b"k", b"v");
    assert_eq!(stdout(&servers, "scan c --end= -o plain"), "");
    assert_eq!(stdout(&servers, "scan c --end= --by value -o plain"), "");
    assert_eq!(stdout(&servers, "count c --end="), "1\n");
}

#[test]
fn an_empty_result_has_a_note_only_if_the_collection_is_missing() {
    let servers = Servers::open(1);
    servers.fake.plant("users", b"k", b"v");
    for name in ["scan", "count"] {
        let (code, _, err) = run(&servers, &format!("{name} usres"));
        assert!(code == 0 && err.contains("\"usres\" does not exist"), "{err}");
        assert_eq!(run(&servers, &format!("{name} users x")).2, "");
    }
}

#[test]
fn the_table_of_collections_has_layouts_and_scripts_get_only_names() {
    let servers = Servers::open(1);
    servers.fake.plant("c", b"k", b"v");
    let table = stdout(&servers, "collections list");
    assert!(table.contains("\nc           hashed  1 "), "{table}");
    assert_eq!(stdout(&servers, "collections list -o plain"), "c\n");
    assert_eq!(stdout(&servers, "collections list -o json"), "[\"c\"]\n");
    assert_eq!(stdout(&servers, "collections list -o ndjson"), "{\"collection\":\"c\"}\n");
}

#[test]
fn a_watch_includes_its_first_revision_and_ends_with_its_reader() {
    let servers = Servers::open(1);
    let line = format!(r"watch c --prefix=\xff --escaped --rev 7 -o json -e {}", servers.endpoints);
    let mut watch = started(&Vec::from_iter(line.split(' ')));
    BufReader::new(watch.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    assert!(watch.wait().unwrap().success());
    let Some(Received::Watch(request)) = servers.fake.received.lock().pop() else { panic!() };
    assert_eq!(request.range, KeyRange::prefix(vec![0xff].into()));
    assert_eq!(request.cursor.as_deref(), Some("6"));
}

#[test]
fn a_candidate_notes_that_it_created_the_collection() {
    let servers = Servers::open(1);
    let mut elect = started(&["elect", "c", "boss", "me", "--ttl", "1h", "-e", &servers.endpoints]);
    let _elected = BufReader::new(elect.stdout.take().unwrap()).lines().next();
    elect.kill().unwrap();
    let err = String::from_utf8(elect.wait_with_output().unwrap().stderr).unwrap();
    assert!(err.contains("created the ordered collection \"c\""), "{err}");
}
