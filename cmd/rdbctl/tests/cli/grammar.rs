//! Tests which command lines are accepted, and what `--help` prints.

use std::time::Duration;

use clap::{CommandFactory, Parser};
use rdbctl::Cli;
use rdbctl::flags::OutputFormat;

use crate::process::ran;

/// The top-level commands, in the order of the manual.
const COMMANDS: &[&str] = &[
    "put",
    "get",
    "del",
    "append",
    "increment",
    "cas",
    "scan",
    "list",
    "find",
    "count",
    "txn",
    "watch",
    "lease",
    "lock",
    "locks",
    "elect",
    "collections",
    "status",
    "node",
    "group",
    "shard",
    "moves",
    "map",
    "leaders",
    "cluster",
    "nodes",
    "groups",
    "health",
    "top",
    "slow",
    "du",
    "log-level",
    "debug",
    "wait",
    "snapshot",
    "inspect-key",
    "bench",
    "backup",
    "backups",
    "export",
    "import",
    "history",
    "undo",
    "auth",
    "apply",
    "completion",
    "man",
    "version",
    "config",
];

fn parsed(args: &[&str]) -> Option<Cli> {
    Cli::try_parse_from(["rdbctl"].iter().chain(args)).ok()
}

#[test]
fn the_list_of_commands_is_stable() {
    let command = Cli::command();
    let names: Vec<_> = command.get_subcommands().map(clap::Command::get_name).collect();
    assert_eq!(names, COMMANDS);
}

#[test]
fn the_command_line_is_well_formed() {
    Cli::command().debug_assert();
}

#[test]
fn no_command_hides_a_global_flag() {
    let cli = Cli::command();
    let globals = cli.get_arguments().filter(|arg| arg.is_global_set());
    let globals: Vec<_> = globals.filter_map(clap::Arg::get_long).collect();

    let mut commands: Vec<_> = cli.get_subcommands().collect();
    while let Some(command) = commands.pop() {
        for flag in command.get_arguments().filter_map(clap::Arg::get_long) {
            assert!(!globals.contains(&flag), "{} --{flag}", command.get_name());
        }
        commands.extend(command.get_subcommands());
    }
}

#[test]
fn global_flags_work_before_and_after_the_command() {
    let before = ["-e", "a:1,http://b:2", "--timeout", "250ms", "-o", "json", "get", "c", "k"];
    let after = ["get", "c", "k", "--endpoints", "a:1,http://b:2", "--timeout=250ms", "-ojson"];
    for args in [&before[..], &after] {
        let global = parsed(args).unwrap().global;
        assert_eq!(global.endpoints, ["https://a:1", "http://b:2"]);
        assert_eq!(global.timeout, Duration::from_millis(250));
        assert_eq!(global.output, Some(OutputFormat::Json));
    }
}

#[test]
fn every_command_accepts_its_arguments() {
    for args in [
        &["put", "c", "k", "v"][..],
        &["put", "c", "k", "-"],
        &["put", "c", "k", "-5"],
        &["put", "c", "--value", "v"],
        &["get", "c", "k", "-n"],
        &["get", "c", "--value", "v"],
        &["del", "c", "k", "--if-version", "7"],
        &["append", "c", "k", "v", "--idempotency-key", "order-1"],
        &["cas", "c", "k", "v", "--if-absent"],
        &["cas", "c", "k", "v", "--expect", "-"],
        &["cas", "c", "k", "v", "--if-version", "0"],
        &["scan", "c", "--by", "value", "--prefix", "a", "--limit", "20000"],
        &["scan", "--prefix", "a", "c"],
        &["watch", "--prefix", "c", "a"],
        &["range", "c", "-o", "ndjson"],
        &["find", "c", "v", "--cursor=-x"],
        &["cas", "c", "k", "v", "--if-absent", "--ttl", "30m"],
        &["increment", "c", "k", "--lease", "ff"],
        &["lock", "c", "n", "--", "ls", "-l"],
        &["elect", "c", "n", "--observe"],
        &["collections", "set", "c", "--max-bytes", "1GiB", "--max-age", "none"],
        &["collections", "list"],
        &["collection", "create", "c"],
        &["collections", "drop", "c", "--yes"],
        &["status", "--check"],
        &["status", "--watch", "--interval", "250ms"],
        &["nodes", "-o", "ndjson"],
        &["groups"],
        &["health", "--live", "-q"],
        &["wait", "--nodes", "3", "--for", "2m"],
        &["snapshot", "--for", "2m", "-o", "ndjson"],
        &["inspect-key", "c", "k", "--replicas"],
        &[
            "bench",
            "--seconds",
            "1",
            "--workload",
            "put",
            "--spread",
            "zipf",
            "--rate",
            "5",
            "--keep",
        ],
        &["completion", "zsh"],
        &["man"],
        &["man", "pages"],
        &["version"],
        &["config"],
        &["get", "c", "k", "--cert", "c.pem", "--key", "k.pem"],
    ] {
        assert!(parsed(args).is_some(), "{args:?}");
    }
}

#[test]
fn invalid_arguments_are_rejected_before_any_request() {
    for args in [
        &[][..],
        &["put", "c"],
        &["put", "c", "k"],
        &["put", "c", "k", "--value", "v"],
        &["get", "c"],
        &["get", "c", "k", "--value", "v"],
        &["del", "c", "--value", "v", "--if-version", "7"],
        &["cas", "c", "k", "v"],
        &["cas", "c", "k", "v", "--if-absent", "--expect", "w"],
        &["put", "c", "k", "v", "--ttl", "1s", "--lease", "ff"],
        &["put", "c", "k", "v", "--lease", "0"],
        &["get", "c", "--value", "v", "--revision", "1"],
        &["watch", "c", "--prefix"],
        &["watch", "c", "--rev", "0"],
        &["del", "c", "--prefix"],
        &["del", "c", "k", "--prefix", "--idempotency-key", "a"],
        &["put", "c", "--value", "v", "--if-absent"],
        &["lock", "c", "n"],
        &["elect", "c", "n"],
        &["elect", "c", "n", "v", "--observe"],
        &["collections", "set", "c"],
        &["scan", "c", "--limit", "0"],
        &["status", "--watch", "--check"],
        &["status", "--interval", "1s"],
        &["group", "add", "--replicas", "0"],
        &["group", "remove", "1", "--last"],
        &["group", "remove", "1", "--confirm", "c1"],
        &["shard", "move", "17"],
        &["shard", "move", "1024", "--to", "1"],
        &["shard", "unpin", ""],
        &["wait", "--nodes", "0"],
        &["bench", "--seconds", "0"],
        &["bench", "--seconds", "301"],
        &["bench", "--workload", "everything"],
        &["bench", "--rate", "0"],
        &["bench", "--collections", "17"],
        &["bench", "--value-bytes", "0"],
        &["completion", "tcsh"],
        &["snapshot", "c"],
        &["snapshot", "--for", "0"],
        &["get", "c", "k", "--cert", "c.pem"],
        &["get", "c", "k", "--key", "k.pem"],
        &["get", "c", "k", "-q", "-v"],
        &["get", "c", "k", "--timeout", "10"],
        &["get", "c", "k", "-e", ""],
        &["get", "c", "k", "-o", "yaml"],
        &["append", "c", "k", "v", "--idempotency-key", "a b"],
    ] {
        assert!(parsed(args).is_none(), "{args:?}");
    }
}

#[test]
fn the_first_screen_of_the_help_has_only_what_a_newcomer_needs() {
    let (_, help, _) = ran(&["--help"], b"");
    let screen = Vec::from_iter(help.lines().take(24)).join("\n");
    assert!(screen.contains("--ordered") && screen.contains("\n  backup "), "{screen}");
    for concept in ["shard", "group", "hash", "revision", "without a key"] {
        assert!(!screen.contains(concept), "{concept} in {screen}");
    }
}

#[test]
fn every_command_has_help_with_an_example() {
    let (code, help, _) = ran(&["--help"], b"");
    assert_eq!(code, 0);
    for &name in COMMANDS {
        let is_listed = !matches!(name, "nodes" | "groups");
        assert_eq!(help.contains(&format!("\n  {name} ")), is_listed, "{name} in {help}");
        let (code, help, _) = ran(&[name, "--help"], b"");
        assert!(code == 0 && help.contains("Example"), "{help}");
    }
    assert!(help.contains("RDBCTL_ENDPOINTS") && help.contains("RDBCTL_CACERT"), "{help}");
    assert!(help.contains("    8  outcome unknown"), "{help}");
}
