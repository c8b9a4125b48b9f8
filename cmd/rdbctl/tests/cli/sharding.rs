//! Tests the commands for groups, shards and leaders, against a stub node with canned responses.

use std::io::{BufRead, BufReader};
use std::process::Command;
use std::sync::Arc;

use client::cluster::GroupState::{self, Active, Forming, Leaving};
use client::cluster::{
    Group, Map, MapGroup, Moves, Node, Overview, Plan, Progress, Size, Stage, Transfer,
};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::change::Waiting;
use crate::cluster::interrupt;
use crate::process::{node, problem, ran, responding, started};

/// A cluster on one machine, in which every admin operation concerns group 3.
struct Stub {
    endpoint: String,
    overview: Arc<Mutex<Overview>>,
    last_request: Arc<Mutex<String>>,
}

fn transfer() -> Transfer {
    let shards = "40-63".parse().unwrap();
    Transfer { from: 1, to: 3, shards, stage: Stage::Copying, obstacle: None }
}

impl Stub {
    fn new(state: Option<GroupState>) -> Self {
        let groups = Vec::from_iter(state.map(|state| Group { gid: 3, state, ..<_>::default() }));
        let nodes = vec![Node { machine: Some("m".into()), ..Node::default() }];
        let overview = Arc::new(Mutex::new(Overview { level: 2, groups, nodes, ..<_>::default() }));
        let last_request = Arc::<Mutex<String>>::default();
        let (known, recorded) = (Arc::clone(&overview), Arc::clone(&last_request));
        let respond = move |request: &str| {
            if request.starts_with("GET /v1/cluster") {
                return json!(*known.lock());
            }
            if request.starts_with("GET /v1/map") {
                let [shards, pinned] = ["0-99", "17,500"].map(|list| list.parse().unwrap());
                let groups = vec![MapGroup { gid: 3, nodes: vec!["a".into()], shards, pinned }];
                let number = if request.contains("?number=4 ") { 4 } else { 9 };
                return json!(Map { number, groups, shards: vec![] });
            }
            request.clone_into(&mut recorded.lock());
            let (dry_run, transfers) = (request.contains("dry_run=true"), vec![transfer()]);
            json!(Plan { dry_run, group: Some(3), transfers, ..Plan::default() })
        };
        let endpoint = responding("200 OK", "", move |request| respond(request).to_string());
        Self { endpoint, overview, last_request }
    }

    fn add(&self) -> Waiting {
        Waiting::printing(&["group", "add", "-e", &self.endpoint], "created group 3")
    }
}

fn run(endpoint: &str, line: &str) -> (i32, String, String) {
    ran(&Vec::from_iter(line.split_whitespace().chain(["-e", endpoint])), b"")
}

#[test]
fn each_command_submits_its_operation_and_shows_the_plan() {
    let stub = Stub::new(Some(Active));
    for (line, sent, would) in [
        ("group add --replicas 3", r#"{"replicas":3}"#, "add group 3"),
        ("group remove 3", "DELETE /v1/groups/3?dry_run=true ", "remove group 3"),
        ("group rm 3 --last --confirm c1", "&last=true&confirm=c1", "remove group 3, and delete"),
        ("group keep 3", "POST /v1/groups/3/keep", "keep group 3"),
        ("shard move 9,8 --to 3", r#"{"shards":"8-9","to":3}"#, "pin shards 8-9 to group 3"),
        ("shard unpin all", r#"{"shards":"0-1023"}"#, "unpin shards 0-1023"),
    ] {
        let (code, out, err) = run(&stub.endpoint, &format!("{line} --dry-run"));
        assert_eq!((code, &*err), (0, ""));
        assert!(out.starts_with(&format!("dry run: would {would}")), "{out}");
        assert!(out.ends_with("FROM  TO  COUNT  SHARDS\n1     3   24     40-63\n"), "{out}");
        assert!(stub.last_request.lock().contains(sent), "{line}");
    }
}

#[test]
fn a_new_group_is_followed_until_its_shards_are_there() {
    let stub = Stub::new(Some(Forming));
    stub.overview.lock().transfers.push(transfer());
    let mut waiting = stub.add();
    assert_eq!(waiting.line(), "group 3 is forming; 24 shards left to move");
    stub.overview.lock().groups[0].state = Active;
    assert_eq!(waiting.line(), "24 shards left to move");
    stub.overview.lock().transfers.clear();
    waiting.ends(0, "added group 3\n");
}

#[test]
fn an_interrupted_addition_names_its_group() {
    let stub = Stub::new(Some(Forming));
    for signal in ["INT", "TERM"] {
        let waiting = stub.add();
        let kill = format!("kill -{signal} {}", waiting.0.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
        waiting.ends(8, "group 3 was created\n");
    }
    for (flag, expected) in [("--for 50ms", 8), ("--no-wait", 0)] {
        let (code, out, err) = run(&stub.endpoint, &format!("group add -q -o json {flag}"));
        let report: Value = serde_json::from_str(&out).unwrap();
        assert_eq!((code, &report["group"], &report["done"]), (expected, &json!(3), &json!(false)));
        assert_eq!(err.contains("adds another"), code == 8, "{err}");
    }
    let (code, _, err) = run(&node("200 OK", "", "?"), "group add");
    assert!(code == 8 && err.contains("check `rdbctl group list`"), "{err}");
}

#[test]
fn a_wait_ends_with_the_result_of_the_operation() {
    for (state, line, expected, message) in [
        (None, "group add", 6, "group 3 is gone"),
        (None, "group remove 3", 0, "removed group 3"),
        (None, "group remove 3 --no-wait", 0, "removed group 3"),
        (Some(Leaving), "group remove 3 --no-wait", 0, "will remove group 3"),
        (Some(Active), "group remove 3", 6, "cancelled the removal"),
        (Some(Leaving), "group keep 3", 6, "is being removed"),
        (Some(Active), "shard move 17 --to 3", 0, "pinned shards 17 to group 3"),
        (Some(Active), "shard move 17-19 --to 3", 6, "pins of shards 18-19"),
        (Some(Forming), "shard move 500 --to 3 --for 100ms", 8, "not done"),
        (Some(Active), "shard unpin 18", 0, "unpinned shards 18"),
        (Some(Active), "shard unpin all", 6, "pins of shards 17,500"),
        (Some(Active), "leaders balance", 0, "no leader moves\nnote: all nodes run on one machine"),
    ] {
        let (code, out, err) = run(&Stub::new(state).endpoint, line);
        assert!(code == expected && format!("{out}{err}").contains(message), "{line}: {out}{err}");
    }
}

#[test]
fn rejections_have_their_exit_codes_and_hints() {
    for (status, code, line, expected, hint) in [
        ("404 Not Found", "no_such_group", "group keep 9", 3, "`rdbctl group list`"),
        ("404 Not Found", "no_such_map", "map --number 9", 3, "`rdbctl map`"),
        ("503 Service Unavailable", "no_groups", "put c k v", 5, "`rdbctl group add`"),
    ] {
        let (exit, _, err) = run(&problem(status, "no", code, false), line);
        assert!(exit == expected && err.contains(hint), "{line}: {err}");
    }
}

#[test]
fn groups_and_maps_are_shown() {
    let endpoint = &Stub::new(Some(Leaving)).endpoint;
    assert_eq!(run(endpoint, "group list -o plain").1, "3\tleaving\t0\t-\t-\n");
    let expected = "map 9\n\ngroup 3: 100 shards\n  nodes   a\n  shards  0-99\n  pinned  17,500\n";
    assert_eq!(run(endpoint, "map").1, expected);
    assert_eq!(run(endpoint, "map --number 4 -o plain").1, "map\t4\ngroup\t3\ta\t0-99\t17,500\n");
}

#[test]
fn moves_are_shown_once_or_until_an_interrupt() {
    let of = |rows| Size { rows, bytes: rows << 10 };
    let (size, copied, waits_for) = (Some(of(90)), Some(of(30)), "the copy".into());
    let moves = vec![Progress { transfer: transfer(), size, copied, waits_for }];
    let (left, seconds_left) = (Some(of(60)), Some(6));
    let moves = Moves { moves, moved: of(30), left, per_second: of(10), seconds_left };
    let expected = "\
moved: 30 rows (30.0 KiB), at 10 rows (10.0 KiB) a second
 left: 60 rows (60.0 KiB), about 6 s

FROM  TO  SHARDS  STAGE    ROWS  COPIED  BYTES     WAITS FOR
1     3   40-63   copying  90    30      90.0 KiB  the copy
";
    assert_eq!(run(&node("200 OK", "", &json!(moves).to_string()), "moves").1, expected);
    let at_rest = node("200 OK", "", &json!(Moves::default()).to_string());
    let mut child = started(&["moves", "--watch", "--interval", "10ms", "-e", &at_rest]);
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    assert_eq!(lines.nth(2).unwrap().unwrap(), "no shard is moving");
    interrupt(child.id());
    assert!(child.wait().unwrap().success());
}
