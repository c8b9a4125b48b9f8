//! Runs the `rdb` binary as a script would, and checks its help, exit codes, stdout and stderr.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output};

use api::Incarnation;
use raft::identity::Identity;

fn rdb(args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_rdb"));
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("RDB_")) {
        command.env_remove(name);
    }
    command.args(args).output().expect("the binary is built with the test")
}

fn code(args: &[&str]) -> Option<i32> {
    rdb(args).status.code()
}

fn stdout(args: &[&str]) -> String {
    let output = rdb(args);
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("stdout is UTF-8")
}

fn stderr(args: &[&str]) -> String {
    let output = rdb(args);
    assert!(!output.status.success(), "{args:?}");
    assert!(output.stdout.is_empty(), "{args:?}: data goes to stdout, errors do not");
    String::from_utf8(output.stderr).expect("stderr is UTF-8")
}

fn text(path: &Path) -> &str {
    path.to_str().expect("the path is UTF-8")
}

#[test]
fn every_verb_has_help_with_an_example() {
    let help = stdout(&["--help"]);
    for subcommand in ["node", "dev", "inspect", "config", "rebuild-state", "version"] {
        assert!(help.contains(&format!("\n  {subcommand}")), "{subcommand} in {help}");
        if subcommand != "version" {
            let help = stdout(&[subcommand, "--help"]);
            assert!(help.contains("Example"), "{help}");
        }
    }
    assert!(help.contains(" 22  refused"), "{help}");
}

#[test]
fn help_of_a_node_names_every_spelling_of_a_setting() {
    let help = stdout(&["node", "--help"]);
    assert!(help.contains("--raft-election-min"), "{help}");
    assert!(help.contains("RDB_RAFT_ELECTION_MIN"), "{help}");
    assert!(help.contains("[default: 400ms]"), "{help}");
}

#[test]
fn the_version_is_printed() {
    assert_eq!(stdout(&["version"]), format!("rdb {}\n", env!("CARGO_PKG_VERSION")));
    assert_eq!(stdout(&["--version"]), stdout(&["version"]));
}

#[test]
fn a_wrong_command_line_is_a_usage_error() {
    for args in [&[][..], &["nodes"], &["node", "--no-such-flag"], &["inspect"]] {
        assert_eq!(code(args), Some(2), "{args:?}");
    }
}

#[test]
fn the_example_shows_the_settings_in_force_by_default() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("node.toml");
    fs::write(&file, stdout(&["config", "example"])).unwrap();
    let shown = stdout(&["config", "show", "--config", text(&file)]);
    let defaults = stdout(&["config", "show"]);
    let data_dir = format!("data_dir = \"{}/rdb-data\"", text(dir.path()));
    assert_eq!(shown.replace(&data_dir, "data_dir = \"rdb-data\""), defaults);
}

#[test]
fn origins_are_shown() {
    let args = ["config", "show", "--origin", "--raft-heartbeat", "50ms"];
    let shown = stdout(&args);
    assert!(shown.contains("heartbeat = \"50ms\" # flag --raft-heartbeat"), "{shown}");
    assert!(shown.contains("election_min = \"400ms\" # default"), "{shown}");
}

#[test]
fn a_wrong_configuration_is_a_usage_error_with_all_its_problems() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("node.toml");
    fs::write(&file, "[raft]\nhartbeat = \"50ms\"\n[limits]\nconnections_max = \"many\"\n")
        .unwrap();
    for subcommand in [&["config", "check"][..], &["config", "show"], &["node"]] {
        let args = [subcommand, &["--config", text(&file)]].concat();
        assert_eq!(code(&args), Some(2), "{args:?}");
        let problems = stderr(&args);
        assert!(problems.contains("did you mean raft.heartbeat?"), "{problems}");
        assert!(problems.contains("limits.connections_max (file"), "{problems}");
    }
    assert!(stderr(&["config", "check"]).contains("node.name is not set"));
    assert!(stderr(&["config", "check", "--config", "/no/such"]).contains("cannot read /no/such"));
}

#[test]
fn the_check_rejects_a_data_directory_that_is_not_the_nodes() {
    let folder = tempfile::tempdir().unwrap();
    let setup = "$RDB dev certs db1 db2 --data-dir dev; cp dev/certs/* .; mkdir data";
    assert!(shell(folder.path(), setup).status.success());
    let problems = |name: &str| {
        let line = format!(
            "$RDB config check --node-name {name} --node-data-dir data --https-plain \
             --https-listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 --peer-seeds {name}=127.0.0.1:1 \
             --peer-ca ca.crt --peer-cert {name}.crt --peer-key {name}.key"
        );
        let output = shell(folder.path(), &line);
        (!output.status.success()).then(|| String::from_utf8(output.stderr).unwrap())
    };
    assert_eq!(problems("db1"), None);

    let data = folder.path().join("data");
    Identity::load_or_create(&data, "db1", || Incarnation([1; 16])).unwrap();
    assert_eq!(problems("db1"), None);
    assert!(problems("db2").unwrap().contains("belongs to node db1"));

    fs::rename(data.join("identity"), data.join("notes")).unwrap();
    assert!(problems("db1").unwrap().contains("has files but no identity"));
}

#[test]
fn a_directory_without_a_node_is_not_found() {
    let dir = tempfile::tempdir().unwrap();
    for path in [text(dir.path()), "/no/such/directory"] {
        let args = ["inspect", path];
        assert_eq!(code(&args), Some(3), "{path}");
        assert!(stderr(&args).contains("is not a data directory"), "{path}");
    }
}

#[test]
fn inspection_writes_json_and_finds_a_damaged_identity() {
    let dir = tempfile::tempdir().unwrap();
    disk::sealed::write(&dir.path().join("identity"), br#"{"name": "a"}"#).unwrap();
    let shown = stdout(&["inspect", text(dir.path()), "-o", "json"]);
    let shown: serde_json::Value = serde_json::from_str(&shown).unwrap();
    assert_eq!(shown["identity"][1]["value"], "a");
    assert_eq!(shown["problems"], serde_json::json!([]));

    fs::write(dir.path().join("identity"), "{").unwrap();
    assert_eq!(code(&["inspect", text(dir.path())]), Some(20));
}

/// No node starts, because the port of one of them is in use.
#[test]
fn dev_says_which_port_is_taken_and_by_whom() {
    let dir = tempfile::tempdir().unwrap();
    let (port, _held) = (20_000..32_000)
        .find_map(|port| Some((port, TcpListener::bind(("127.0.0.1", port)).ok()?)))
        .unwrap();
    let first = (port - 1).to_string();
    let args = ["dev", "--data-dir", text(dir.path()), "--https-port", &first];
    assert_eq!(code(&args), Some(22));
    let message = stderr(&args);
    assert!(message.contains(&format!("port {port} is in use by")), "{message}");
    assert!(message.contains(&format!("pid {}", std::process::id())), "{message}");
    assert!(message.contains("--https-port"), "{message}");
}

#[test]
fn dev_leaves_alone_what_it_did_not_make() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("rdb_replica_0");
    fs::create_dir(&data).unwrap();
    assert_eq!(code(&["dev", "--data-dir", text(dir.path()), "--fresh"]), Some(22));
    assert!(data.exists());
}

/// The nodes run `/bin/false`, so they exit immediately.
#[test]
fn dev_reports_nodes_that_die_and_gives_up_without_a_majority() {
    let dir = tempfile::tempdir().unwrap();
    let root = text(dir.path());
    let args = ["dev", "--data-dir", root, "--nodes", "3", "--program", "/bin/false"];
    let ports = ["--https-port", "32110", "--peer-port", "32210"];
    let output = rdb(&[&args[..], &ports].concat());
    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(5), "{message}");
    assert!(message.contains("died: exit status: 1"), "{message}");
    assert!(message.contains("a majority is needed"), "{message}");
    assert!(!dir.path().join("dev.json").exists());
}

#[test]
fn dev_checks_settings_before_anything_starts() {
    let dir = tempfile::tempdir().unwrap();
    let args = ["dev", "--data-dir", text(dir.path()), "--set", "raft.hartbeat=1s"];
    assert_eq!(code(&args), Some(2));
    assert_eq!(code(&["dev", "--data-dir", text(dir.path()), "--nodes", "33"]), Some(2));
}

#[test]
fn add_node_needs_a_running_dev_and_makes_nothing_without_one() {
    let dir = tempfile::tempdir().unwrap();
    for root in [dir.path(), &dir.path().join("absent")].map(text) {
        let message = stderr(&["dev", "add-node", "--data-dir", root]);
        assert!(message.contains(&format!("no `rdb dev` is running in {root}")), "{message}");
        assert_eq!(stderr(&["dev", "--data-dir", root, "add-node"]), message);
        assert_eq!(code(&["dev", "add-node", "--data-dir", root]), Some(5));
        assert_eq!(code(&["dev", "--fresh", "add-node", "--data-dir", root]), Some(2));
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn manual_pages_and_completions_are_written() {
    for shell in ["bash", "zsh", "fish"] {
        assert!(stdout(&["completion", shell]).contains("raft-election-min"), "{shell}");
    }
    assert!(stdout(&["man"]).contains(".TH rdb 1"));
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().join("man1");
    assert_eq!(stdout(&["man", text(&dir)]), "");
    assert!(dir.join("rdb-node.1").exists() && !dir.join("rdb-down.1").exists());
    assert_eq!(code(&["man", text(&dir.join("rdb.1"))]), Some(1));
}

/// Runs a shell line in `folder`, with the binary under test as `$RDB`.
fn shell(folder: &Path, line: &str) -> Output {
    let mut shell = Command::new("sh");
    shell.args(["-ec", line]).current_dir(folder).env("RDB", env!("CARGO_BIN_EXE_rdb"));
    shell.output().expect("sh is installed")
}

#[test]
fn settings_in_utf_16_are_read_and_a_malformed_byte_is_located() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("node.toml");
    let show = ["config", "show", "--config", text(&file)];
    let settings = "[node]\nname = \"db1\"\n";
    fs::write(&file, settings).unwrap();
    let expected = stdout(&show);
    assert!(expected.contains("db1"), "{expected}");

    let marked = format!("\u{feff}{settings}");
    let wide = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_be_bytes));
    fs::write(&file, wide).unwrap();
    assert_eq!(stdout(&show), expected);

    fs::write(&file, b"[node]\n# Z\xfcrich\n").unwrap();
    let output = rdb(&show);
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2));
    assert!(error.contains("node.toml: line 2: the text is not valid UTF-8"), "{error}");
}

#[test]
fn a_malformed_byte_in_the_environment_matters_only_in_a_setting() {
    let folder = tempfile::tempdir().unwrap();
    let show = |name| shell(folder.path(), &format!(r"{name}=$(printf 'Z\374') $RDB config show"));
    assert!(show("CITY").status.success());

    let output = show("RDB_NODE_ZONE");
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("RDB_NODE_ZONE is not valid UTF-8"));
}

#[test]
fn certs_reads_a_ca_with_a_byte_order_mark_and_writes_it_without() {
    let folder = tempfile::tempdir().unwrap();
    let script = r"$RDB dev certs db1 --data-dir dev
        for file in ca.crt ca.key; do printf '\357\273\277' | cat - dev/certs/$file >$file; done
        $RDB certs --ca-cert ca.crt --ca-key ca.key --out out --node db2
        cmp dev/certs/ca.crt out/ca.crt";
    let output = shell(folder.path(), script);
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn certs_writes_nothing_with_an_unusable_ca() {
    let folder = tempfile::tempdir().unwrap();
    let setup = "$RDB dev certs db1 --data-dir dev; cp dev/certs/* .; cat ca.crt ca.key >both";
    assert!(shell(folder.path(), setup).status.success());
    for (cert, key, cause) in [
        ("ca.crt", "db1.key", "--ca-key must belong to"),
        ("db1.crt", "db1.key", "is not a CA"),
        ("ca.crt", "ca.crt", "expected an RSA"),
        ("both", "both", "has a private key"),
        ("missing", "ca.key", "cannot use missing"),
    ] {
        let line = format!("$RDB certs --ca-cert {cert} --ca-key {key} --out out --node db2");
        let output = shell(folder.path(), &line);
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(cause), "{output:?}");
        assert!(!folder.path().join("out/node.crt").exists());
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_result_that_does_not_fit_on_the_disk_is_an_error() {
    let full = fs::File::create("/dev/full").unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_rdb"));

    let output = command.args(["config", "example"]).stdout(full).output().unwrap();

    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("No space left"), "{output:?}");
}
