//! Tests `rdbctl import` and `rdbctl export` against a fake node.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::MetadataExt;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use api::auth::{Change, TokenHash};
use api::limits::VALUE_BYTES_DEFAULT;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::process::{command, ran, unused_address};
use crate::servers::Servers;

/// A node, and a folder for the command's files and temporary files.
struct Setup {
    servers: Servers,
    folder: TempDir,
}

/// How the command gets its input.
#[derive(Clone, Copy)]
enum Via {
    File,
    Pipe,
}

impl Setup {
    fn new() -> Self {
        Self { servers: Servers::open(1), folder: tempfile::tempdir().unwrap() }
    }

    /// Enables auth, and gives the command's token this role.
    fn with_role(role: Value) -> Self {
        let (setup, name) = (Self::new(), "app".to_owned());
        let change = serde_json::from_value(role).unwrap();
        for change in [
            Change::Enable { hash: TokenHash::of("admin"), closed: true },
            Change::PutRole { name: name.clone(), change, replace: true },
            Change::CreateToken {
                hash: TokenHash::of("app"),
                role: name,
                name: None,
                ttl_ms: None,
            },
        ] {
            setup.servers.fake.grant(&change).unwrap();
        }
        setup
    }

    fn start(&self, line: &str) -> Child {
        let mut command = command(&Vec::from_iter(line.split_whitespace()));
        command.env("RDBCTL_ENDPOINTS", &self.servers.endpoints).env("RDBCTL_TIMEOUT", "60s");
        command.env("RDBCTL_TOKEN", "app").env("TMPDIR", self.folder.path());
        command.current_dir(self.folder.path()).spawn().unwrap()
    }

    /// Asserts the exit code, and returns stdout and stderr.
    #[track_caller]
    fn run(&self, line: &str, stdin: &str, code: i32) -> (String, String) {
        let mut child = self.start(line);
        let _closed = child.stdin.take().unwrap().write_all(stdin.as_bytes());
        let output = child.wait_with_output().unwrap();
        let [out, err] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
        assert_eq!(output.status.code(), Some(code), "{line}: {err}");
        (out, err)
    }

    #[track_caller]
    fn import(&self, via: Via, input: &str, flags: &str, code: i32) -> (String, String) {
        match via {
            Via::Pipe => self.run(&format!("import {flags}"), input, code),
            Via::File => {
                fs::write(self.folder.path().join("rows"), input).unwrap();
                self.run(&format!("import rows {flags}"), "", code)
            }
        }
    }

    fn value(&self, collection: &str, key: &str) -> Option<String> {
        let value = self.servers.fake.value(collection, key.as_bytes())?;
        Some(String::from_utf8(value.into()).unwrap())
    }
}

fn rule(collection: &str, allow: &[&str]) -> Value {
    json!({"collection": collection, "prefix": "", "allow": allow})
}

#[test]
fn collection_fails_before_any_write_if_it_applies_to_no_row_and_into_copies() {
    // More than a batch, so that a pipe would have been written by its end.
    let row = |n| format!("{}\n", json!({"collection": "users", "key": n, "value": "old"}));
    let export = String::from_iter((0..3_000).map(row));
    for via in [Via::File, Via::Pipe] {
        let setup = Setup::new();
        let (_, err) = setup.import(via, &export, "--collection copy", 2);
        assert!(err.contains("applies to no row") && err.contains("--into"), "{err}");
        setup.import(via, &export, "--into copy", 0);
        assert_eq!(setup.value("copy", "7").as_deref(), Some("old"));
        assert!(!setup.servers.fake.has_collection("users"));

        let mixed = format!("{export}{{\"key\":\"bob\",\"value\":\"1\"}}");
        assert_eq!(setup.import(via, &mixed, "--collection rest", 0).0, "imported 3001 rows\n");
        assert!(setup.value("users", "7").is_some() && setup.value("rest", "bob").is_some());
        setup.import(via, &export, "--collection users", 0);
    }
}

#[test]
fn a_file_fails_before_the_first_write_and_a_pipe_at_the_invalid_line() {
    let oversized = format!("big,{}", "x".repeat(VALUE_BYTES_DEFAULT + 1));
    for (row, code, cause) in
        [(&*oversized, 9, "line 4: the value of `big`"), (",1", 2, "line 4: the key")]
    {
        // The limit is visible to a role that may only write.
        let setup = Setup::with_role(json!({"rules": [rule("c", &["write"])]}));
        let input = format!("key,value\na,1\nb,2\n{row}\nd,4\n");
        for (via, flags) in [(Via::File, "-c c"), (Via::Pipe, "-c c --dry-run")] {
            let (_, err) = setup.import(via, &input, flags, code);
            assert!(err.contains(cause) && !err.contains("--skip"), "{err}");
            assert!(!setup.servers.fake.has_collection("c"));
        }
        let (_, err) = setup.import(Via::Pipe, &input, "-c c", code);
        assert!(err.contains(cause) && err.contains("2 rows are stored;"), "{err}");
        assert!(setup.value("c", "b").is_some() && setup.value("c", "d").is_none());
        let fixed = input.replace(&format!("\n{row}\n"), "\nc,3\n");
        assert_eq!(setup.import(Via::Pipe, &fixed, "-c c --skip 2", 0).0, "imported 2 rows\n");
    }
}

#[test]
fn a_key_may_occur_twice_only_on_request() {
    let setup = Setup::new();
    let input = "collection,key,value\nc,a,1\nd,a,2\nc,a,3\n";
    for (flags, cause) in [("", "line 4: the key \"a\" is also on line 2"), ("--into c", "line 3")]
    {
        let (_, err) = setup.import(Via::File, input, flags, 2);
        assert!(err.contains(cause) && err.contains("--last-wins"), "{err}");
        assert!(!setup.servers.fake.has_collection("c"));
    }

    setup.import(Via::File, input, "--last-wins", 0);
    assert_eq!(setup.value("c", "a").as_deref(), Some("3"));
}

#[test]
fn a_rejected_write_names_its_line_and_where_to_continue() {
    let setup = Setup::with_role(json!({"rules": [rule("c", &["write"])]}));
    let (_, err) = setup.import(Via::File, "collection,key,value\nc,a,1\nsecret,b,2\n", "", 7);
    assert!(err.contains("line 3, row secret/b") && err.contains("--skip 1"), "{err}");
}

#[test]
fn a_dry_run_needs_no_cluster_and_says_what_it_read() {
    let args = ["import", "-c", "c", "--dry-run", "-o", "json", "-e", &unused_address()];
    let (code, out, err) = ran(&args, br#"{"a":"1","b":2}"#);
    assert_eq!(code, 0, "{err}");
    let report: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(report, json!({"rows": 2, "dry_run": true, "format": "object"}));
    assert!(err.contains("read stdin as a JSON object") && err.contains("8388608"), "{err}");
}

#[test]
fn import_and_export_slow_down_under_the_limits_of_a_role() {
    let value = "v".repeat(500);
    let rows = String::from_iter((0..2_500).map(|n| format!("k{},{n}{value}\n", n % 2_400)));
    for limits in [
        json!({"requests_per_second": 1_000}),
        json!({"bytes_per_second": 400_000, "queue_percent": 1}),
    ] {
        let setup =
            Setup::with_role(json!({"rules": [rule("c", &["read", "write"])], "limits": limits}));
        let (out, _) =
            setup.import(Via::Pipe, &format!("key,value\n{rows}"), "-c c --last-wins", 0);
        assert_eq!(out, "imported 2500 rows\n");
        assert_eq!(setup.value("c", "k0"), Some(format!("2400{value}")));
        assert_eq!(setup.run("export", "", 0).0.lines().count(), 2_400);
    }
}

#[test]
fn an_export_that_cannot_read_everything_fails_and_keeps_the_previous_file() {
    let readable = [".", "..", "a\tb", "ab", "z"].map(|name| rule(name, &["read"]));
    let rules = [&readable[..], &[rule("inbox", &["write"])]].concat();
    let setup = Setup::with_role(json!({"rules": rules}));
    for name in [".", "..", "a\tb", "ab", "inbox", "z"] {
        setup.servers.fake.plant(name, b"k", name.as_bytes());
    }
    let exported = |out: &str| {
        let rows = out.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let own = rows.inspect(|row| assert_eq!(row["collection"], row["value"]));
        Vec::from_iter(own.map(|row| row["collection"].clone()))
    };
    let file = setup.folder.path().join("all.jsonl");
    setup.run("export . .. ab z --file all.jsonl", "", 0);
    let whole = fs::read_to_string(&file).unwrap();
    assert_eq!(exported(&whole), [".", "..", "ab", "z"]);
    assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600);

    let (_, err) = setup.run("export --file all.jsonl", "", 7);
    assert!(err.contains("name the collections"), "{err}");
    let partial = fs::read_to_string(file.with_added_extension("partial")).unwrap();
    assert_eq!(exported(&partial), [".", "..", "a\tb", "ab"]);

    setup.servers.fake.plant(".", b"binary", b"\xff");
    let (_, err) = setup.run("export . --file all.jsonl", "", 1);
    assert!(err.contains("not UTF-8"), "{err}");
    assert_eq!(fs::read_to_string(&file).unwrap(), whole);
}

#[test]
fn csv_loses_a_ttl_only_on_request() {
    let setup = Setup::new();
    setup.run("put c k v --ttl 1h", "", 0);
    let (_, err) = setup.run("export --format csv", "", 2);
    assert!(err.contains("--drop-ttls"), "{err}");

    for format in ["csv", "jsonl"] {
        let (out, _) = setup.run(&format!("export --format {format} --drop-ttls"), "", 0);
        assert!(out.contains("\"k\"") && !out.contains("ttl_ms"), "{out}");
    }
}

/// Sends the signal while the pipes stay open, and returns the exit code and stderr.
fn stop(mut child: Child, signal: &str) -> (Option<i32>, String) {
    let kill = Command::new("sh").arg("-c").arg(format!("kill -{signal} {}", child.id())).status();
    assert!(kill.unwrap().success());
    let deadline = Instant::now() + Duration::from_secs(60);
    while child.try_wait().unwrap().is_none() {
        if Instant::now() > deadline {
            child.kill().unwrap();
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    let output = child.wait_with_output().unwrap();
    (output.status.code(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn a_signal_stops_an_import_whose_input_stalls() {
    let setup = Setup::new();
    // More than a pipe holds, so the command is reading by the time it is written.
    let rows =
        format!("collection,key,value\n{}", format!("c,k,{}\n", "v".repeat(1_000)).repeat(300));
    for (flags, signal) in [("", "INT"), ("--dry-run", "TERM"), ("-c other", "TERM")] {
        let mut child = setup.start(&format!("import --last-wins {flags}"));
        child.stdin.as_mut().unwrap().write_all(rows.as_bytes()).unwrap();
        let (code, err) = stop(child, signal);
        assert!(code == Some(8) && err.contains("interrupted"), "{flags}: {code:?}, {err}");
    }
    assert_eq!(fs::read_dir(setup.folder.path()).unwrap().count(), 0);
}

#[test]
fn a_signal_stops_an_export_whose_output_stalls() {
    let setup = Setup::new();
    setup.servers.fake.plant("c", b"k", &vec![b'v'; 500_000]);
    for signal in ["INT", "TERM"] {
        let mut child = setup.start("export");
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        let (code, err) = stop(child, signal);
        assert!(code == Some(130) && err.contains("incomplete"), "{code:?}, {err}");
    }
}
