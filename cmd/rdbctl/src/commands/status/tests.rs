//! Tests of `rdbctl status`, from the nodes' responses to the printed text.

use std::time::Duration;

use api::health::{LAG_ENTRIES_MAX, RECENT_ELECTIONS_MAX, Report, UNAPPLIED_ENTRIES_MAX, problems};
use client::Error;
use client::cluster::{
    self, Action, GroupState, NodeState, Overview, Removed, Role, Step, Transfer, Warning,
    WarningCode,
};
use client::status::{
    Diagnostics, GroupStatus, NodeStatus, PeerLatency, ReplicaState, ReplicaStatus, Seen,
    SnapshotStatus, Status, StorageStatus,
};

use crate::commands::status::report;
use crate::commands::status::screen::render;
use crate::commands::wait::missing;
use crate::flags::OutputFormat;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// The view that `me` has of a group with a replica on every node. The leader is `a`.
fn group(me: &str, gid: u32, committed: u64) -> GroupStatus {
    let leads = me == "a";
    let replicas = NAMES.map(|name| ReplicaStatus {
        node: name.to_owned(),
        applied: (leads || name == me).then_some(committed),
        state: if name == "a" { ReplicaState::Leader } else { ReplicaState::Follower },
    });
    GroupStatus {
        gid,
        leader: Some("a".to_owned()),
        term: 2,
        committed,
        applied: committed,
        shards: if gid == 0 { 0 } else { 1024 },
        // Replicas with the same state may use different amounts of space.
        state_bytes: Some(if leads { 1_300_000 } else { 2 << 20 }),
        snapshot: (gid == 1).then(|| snapshot(if leads { 40 } else { 70 })),
        replicas: replicas.into(),
    }
}

fn snapshot(index: u64) -> SnapshotStatus {
    SnapshotStatus { index, bytes: 5_000, file: format!("state_{index}.gz") }
}

/// The status of `me` while it reaches only the nodes in `reached`.
fn status(me: &str, reached: &[&str], committed: u64) -> Status {
    let nodes = NAMES.iter().zip(1..).map(|(name, node_id)| {
        let reachable = *name == me || reached.contains(name);
        NodeStatus { name: (*name).to_owned(), node_id, reachable }
    });
    let place = NAMES.iter().position(|name| *name == me).unwrap();
    Status {
        auth: None,
        cluster_id: "c1".to_owned(),
        node: me.to_owned(),
        node_id: place as u64 + 1,
        ready: true,
        reason: None,
        cluster: None,
        storage: Some(StorageStatus {
            log_bytes: Some(70 << 20),
            free_bytes: 5 << 30,
            reserve_bytes: 512 << 20,
        }),
        nodes: nodes.collect(),
        groups: vec![group(me, 0, 10), group(me, 1, committed)],
    }
}

fn seen(status: Status) -> Seen {
    Seen { endpoint: format!("https://{}:1", status.node), status: Ok(status) }
}

fn silent(name: &str) -> Seen {
    let error = Error::NotApplied { code: "unreachable".to_owned(), message: "refused".to_owned() };
    Seen { endpoint: format!("https://{name}:1"), status: Err(error) }
}

fn shown(seen: &[Seen], format: OutputFormat) -> String {
    let report = report::from_statuses(seen);
    render(&report, &problems(&report), format)
}

fn problem_texts(seen: &[Seen]) -> Vec<String> {
    problems(&report::from_statuses(seen)).into_iter().map(|problem| problem.what).collect()
}

#[test]
fn a_healthy_cluster_is_one_screen() {
    let all = [
        seen(status("a", &NAMES, 99)),
        seen(status("b", &NAMES, 97)),
        seen(status("c", &NAMES, 99)),
    ];
    let expected = "\
cluster c1: 3 nodes, 1 data groups, 1024 shards
healthy; tolerates the loss of 1 more node

NODE  ID  READY  REACHABLE  LOG       FREE     RELEASE  LAG 0  LAG 1
a     1   yes    yes        70.0 MiB  5.0 GiB  -        0      0
b     2   yes    yes        70.0 MiB  5.0 GiB  -        0      2
c     3   yes    yes        70.0 MiB  5.0 GiB  -        0      0

GROUP     LEADER  TERM  COMMITTED  APPLIED  SHARDS  REPLICAS  SIZE     SNAPSHOT
0 (meta)  a       2     10         10       0       3 of 3    1.2 MiB  -
1         a       2     99         99       1024    3 of 3    1.2 MiB  40
";
    assert_eq!(shown(&all, OutputFormat::Table), expected);
}

#[test]
fn a_node_that_is_gone_is_the_first_thing_one_reads() {
    let rest = [seen(status("a", &["b"], 99)), seen(status("b", &["a"], 99)), silent("c")];
    let expected = "\
cluster c1: 3 nodes, 1 data groups, 1024 shards
3 problems; tolerates no further loss

NODE  ID  READY  REACHABLE  LOG       FREE     RELEASE  LAG 0  LAG 1
a     1   yes    yes        70.0 MiB  5.0 GiB  -        0      0
b     2   yes    yes        70.0 MiB  5.0 GiB  -        0      0
c     3   ?      no         -         -        -        ?      ?

GROUP     LEADER  TERM  COMMITTED  APPLIED  SHARDS  REPLICAS  SIZE     SNAPSHOT
0 (meta)  a       2     10         10       0       2 of 3    1.2 MiB  -
1         a       2     99         99       1024    2 of 3    1.2 MiB  40

problem: group 0 loses its majority if one of its 2 live replicas fails
         group 1 loses its majority if one of its 2 live replicas fails
   hint: start these nodes: c

problem: c is not reachable
   hint: check that its process is running, and read its log
";
    assert_eq!(shown(&rest, OutputFormat::Table), expected);
}

#[test]
fn a_silent_endpoint_is_a_problem_unless_a_node_that_is_down_explains_it() {
    let silence = "https://c:1 returned no status: refused".to_owned();
    assert!(problem_texts(&[seen(status("a", &NAMES, 99)), silent("c")]).contains(&silence));
    let two_silent = [seen(status("a", &["b"], 99)), silent("c"), silent("d")];
    assert!(problem_texts(&two_silent).contains(&silence));
}

#[test]
fn plain_has_a_line_per_thing() {
    let expected = "\
cluster\tc1
spare\t1
node\ta\t1\tnot asked\tyes\t-\t-
node\tb\t2\tyes\tyes\t73400320\t5368709120
node\tc\t3\tnot asked\tyes\t-\t-
group\t0\ta\t2\t10\t10\t0\t2097152\t-
replica\t0\ta\tleader\t-\t-
replica\t0\tb\tfollower\t10\t0
replica\t0\tc\tfollower\t-\t-
group\t1\ta\t2\t99\t99\t1024\t2097152\t70
replica\t1\ta\tleader\t-\t-
replica\t1\tb\tfollower\t99\t0
replica\t1\tc\tfollower\t-\t-
";
    assert_eq!(shown(&[seen(status("b", &NAMES, 99))], OutputFormat::Plain), expected);
}

#[test]
fn json_has_everything_and_what_is_wrong_with_it() {
    let text = shown(&[seen(status("a", &["b"], 99)), silent("c")], OutputFormat::Json);
    let json: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!(json["cluster_id"], "c1");
    assert_eq!(json["spare"], 0);
    assert_eq!(json["nodes"][2]["reachable"], false);
    assert_eq!(json["groups"][1]["replicas"][0]["state"], "leader");
    assert_eq!(json["nodes"][0]["storage"]["free_bytes"], 5_368_709_120_u64);
    assert_eq!(json["nodes"][1]["storage"], serde_json::Value::Null);
    assert_eq!(json["groups"][1]["state_bytes"], 1_300_000);
    assert_eq!(json["groups"][1]["snapshot"]["file"], "state_40.gz");
    assert_eq!(json["endpoints"][1]["node"], serde_json::Value::Null);
    assert_eq!(json["problems"].as_array().unwrap().len(), 3);
}

#[test]
fn a_lost_majority_is_said_before_all_else() {
    let text = shown(&[seen(status("b", &[], 99))], OutputFormat::Table);
    assert!(text.contains("\nunavailable: no group has a majority; start a, c\n"), "{text}");
    let problem_texts = problem_texts(&[seen(status("b", &[], 99))]);
    assert_eq!(problem_texts[0], "group 0 has no majority: 1 of 3 replicas are up");
}

#[test]
fn nodes_that_respond_but_are_partitioned_do_not_count_towards_a_majority() {
    let all_apart = NAMES.map(|name| seen(status(name, &[], 99)));
    let text = shown(&all_apart, OutputFormat::Table);
    assert!(text.contains("\nunavailable: no group has a majority\n"), "{text}");
    assert!(text.contains("3 of 3 replicas are up, but partitioned"), "{text}");

    let one_apart = [status("a", &["b"], 99), status("b", &["a"], 99), status("c", &[], 99)];
    let text = shown(&one_apart.map(seen), OutputFormat::Table);
    assert!(text.contains("; tolerates no further loss\n"), "{text}");
    assert!(text.contains("group 1 is partitioned"), "{text}");
}

#[test]
fn of_two_views_the_higher_term_wins() {
    let mut new = status("b", &NAMES, 50);
    new.groups[1].term = 3;
    new.groups[1].leader = Some("b".to_owned());
    let report = report::from_statuses(&[seen(status("a", &NAMES, 60)), seen(new)]);
    let group = &report.groups[1];
    assert_eq!(
        (group.leader.as_deref(), group.term, group.committed),
        (Some("b"), Some(3), Some(60))
    );
}

#[test]
fn a_missing_leader_is_not_reported_as_a_lost_majority() {
    let mut leaderless = status("b", &NAMES, 50);
    leaderless.groups[1].leader = None;
    let problem_texts = problem_texts(&[seen(leaderless)]);
    assert_eq!(problem_texts, ["group 1 has no leader, though 3 of 3 replicas are up"]);
}

#[test]
fn of_sizes_the_leaders_counts_or_else_the_most_that_is_known() {
    let sizes = |seen: &[Seen]| {
        let group = report::from_statuses(seen).groups.remove(1);
        (group.state_bytes.unwrap(), group.snapshot.unwrap().index)
    };
    let [a, b] = ["a", "b"].map(|name| seen(status(name, &NAMES, 99)));
    let mut newer = status("c", &NAMES, 99);
    newer.groups[1].snapshot = Some(snapshot(80));
    assert_eq!(sizes(&[a, b.clone(), seen(newer.clone())]), (1_300_000, 40));
    assert_eq!(sizes(&[b, seen(newer)]), (2 << 20, 80));
}

#[test]
fn a_node_below_its_reserve_is_a_problem() {
    let with_free = |free_bytes| {
        let mut status = status("b", &NAMES, 9);
        status.storage = status.storage.map(|storage| StorageStatus { free_bytes, ..storage });
        problem_texts(&[seen(status)])
    };
    assert_eq!(with_free(512 << 20), [""; 0]);
    let expected = "b has 511.9 MiB of free disk space, less than its reserve of 512.0 MiB";
    assert_eq!(with_free((512 << 20) - 1), [expected]);
}

#[test]
fn sizes_that_a_node_omits_are_shown_as_dashes() {
    let mut bare = status("a", &NAMES, 9);
    bare.storage = None;
    for group in &mut bare.groups {
        (group.state_bytes, group.snapshot) = (None, None);
    }
    let text = shown(&[seen(bare)], OutputFormat::Table);
    assert!(
        text.contains("\na     1   yes    yes        -    -     -        0      0\n"),
        "{text}"
    );
    assert!(text.contains("3 of 3    -     -\n"), "{text}");
}

/// The node responds but runs no groups, because its directory is empty or must not be used.
#[test]
fn a_node_that_takes_no_part_counts_for_no_group() {
    let lost = Status {
        node_id: 0,
        cluster_id: String::new(),
        ready: false,
        reason: Some("this node's data was wiped".to_owned()),
        groups: Vec::new(),
        ..status("c", &[], 99)
    };
    let idle = Status { node_id: 3, cluster_id: "c1".to_owned(), ..lost.clone() };
    for (out, reached) in [(lost, vec!["a", "b"]), (idle, NAMES.into())] {
        let all = [status("a", &reached, 99), status("b", &reached, 99), out].map(seen);
        let report = report::from_statuses(&all);
        assert_eq!(report.spare(), Some(0));
        let replica = &report.groups[1].replicas[2];
        assert_eq!((replica.up, replica.applied, replica.lag), (false, None, None));
        let expected = [
            "group 0 loses its majority if one of its 2 live replicas fails",
            "group 1 loses its majority if one of its 2 live replicas fails",
            "c is not ready: this node's data was wiped",
        ];
        assert_eq!(problem_texts(&all), expected);
        let text = shown(&all, OutputFormat::Table);
        assert!(text.contains("problems; tolerates no further loss\n"), "{text}");
        assert!(text.contains("  2 of 3  "), "{text}");
        assert!(text.contains("hint: running but not participating (see below): c\n"), "{text}");
        assert!(missing(&report, Some(2)).is_none());
        // A second node fails.
        let [_, _, out] = all;
        assert_eq!(
            report::from_statuses(&[seen(status("a", &[], 99)), silent("b"), out]).spare(),
            None
        );
    }
}

#[test]
fn a_cut_between_two_nodes_is_seen_from_a_third() {
    let all = [seen(status("a", &["b"], 9)), seen(status("b", &NAMES, 9))];
    assert_eq!(problem_texts(&all), ["c is up, but not reachable from a"]);
}

#[test]
fn a_small_lag_is_not_a_problem() {
    let behind = |lag| {
        problem_texts(&[seen(status("a", &NAMES, 10_000)), seen(status("b", &NAMES, 10_000 - lag))])
    };
    assert_eq!(behind(LAG_ENTRIES_MAX), [""; 0]);
    assert_eq!(behind(LAG_ENTRIES_MAX + 1), ["b is 1001 entries behind in group 1"]);
}

#[test]
fn a_replica_may_put_off_what_it_has_and_not_too_much_of_it() {
    const COMMITTED: u64 = 50_000;
    let unapplied = |entries| {
        let mut late = status("b", &NAMES, COMMITTED);
        let group = &mut late.groups[1];
        group.applied = COMMITTED - entries;
        group.replicas[1].applied = Some(group.applied);
        problem_texts(&[seen(status("a", &NAMES, COMMITTED)), seen(late)])
    };
    assert_eq!(unapplied(UNAPPLIED_ENTRIES_MAX), [""; 0]);
    let expected = "b has 10001 entries of group 1 to apply";
    assert_eq!(unapplied(UNAPPLIED_ENTRIES_MAX + 1), [expected]);
}

#[test]
fn a_node_that_waits_says_why() {
    let mut waiting = status("c", &NAMES, 9);
    waiting.ready = false;
    waiting.reason = Some("catching\nup".to_owned());
    let text = shown(&[seen(waiting)], OutputFormat::Table);
    assert!(text.contains("problem: c is not ready: catching\\nup\n"), "{text}");
}

#[test]
fn two_clusters_are_not_mixed() {
    let mut foreign = status("c", &[], 5_000_000);
    foreign.cluster_id = "c2".to_owned();
    let all = [seen(status("a", &NAMES, 9)), seen(foreign), seen(status("b", &NAMES, 9))];
    assert_eq!(problem_texts(&all), ["https://c:1 belongs to another cluster: c2"]);
    assert_eq!(report::from_statuses(&all).groups[1].committed, Some(9));
}

#[test]
fn a_cluster_that_is_not_bootstrapped_is_a_problem() {
    let empty = Status { node: "a".to_owned(), ..Status::default() };
    let text = shown(&[seen(empty)], OutputFormat::Table);
    let start = "cluster (none): 1 nodes, 0 data groups, 0 shards\nunavailable: no responding node";
    assert!(text.starts_with(start), "{text}");
    assert!(
        text.contains("problem: none of the responding nodes is part of a cluster yet\n"),
        "{text}"
    );
}

fn member(name: &str, node_id: u64, state: NodeState, roles: &[Role]) -> cluster::Node {
    let replicas = roles.iter().zip(0..).map(|(&role, gid)| cluster::Replica { gid, role });
    let (name, replicas) = (name.to_owned(), replicas.collect());
    cluster::Node { name, node_id, state, reachable: true, replicas, ..<_>::default() }
}

/// Three voters, and the spare `d`.
fn overview() -> Overview {
    let voter = |(name, id)| member(name, id, NodeState::Active, &[Role::Voter; 2]);
    let spare = member("d", 4, NodeState::Spare, &[Role::Learner]);
    let group = |gid, shards| cluster::Group {
        gid,
        leader: Some("a".to_owned()),
        shards,
        ..<_>::default()
    };
    let nodes = NAMES.into_iter().zip(1..).map(voter).chain([spare]).collect();
    Overview { nodes, groups: vec![group(0, 0), group(1, 1024)], ..Overview::default() }
}

/// The status of `me` with this overview.
fn knowing(me: &str, overview: &Overview) -> Seen {
    let own = overview.node(me).unwrap();
    let nodes = overview.nodes.iter().cloned();
    let listed =
        |cluster::Node { name, node_id, reachable, .. }| NodeStatus { name, node_id, reachable };
    seen(Status {
        node: me.to_owned(),
        node_id: own.node_id,
        nodes: nodes.map(listed).collect(),
        groups: own.replicas.iter().map(|held| group(me, held.gid, 9_000)).collect(),
        cluster: Some(overview.clone()),
        ..status("a", &NAMES, 0)
    })
}

/// What a wait is missing once the other reachable nodes have said that they are ready.
fn still_missing(mut report: Report, nodes: Option<u32>) -> Option<String> {
    for node in report.nodes.iter_mut().filter(|node| node.reachable) {
        node.ready.get_or_insert(true);
    }
    missing(&report, nodes)
}

#[test]
fn a_spare_shows_all_groups_and_adds_no_tolerance() {
    let seen = [knowing("d", &overview())];
    let expected = "\
cluster c1: 4 nodes, 1 data groups, 1024 shards
healthy; tolerates the loss of 1 more node

NODE  ID  READY  REACHABLE  LOG       FREE     RELEASE  LAG 0  LAG 1  STATE
a     1   ?      yes        -         -        -        ?      ?      active
b     2   ?      yes        -         -        -        ?      ?      active
c     3   ?      yes        -         -        -        ?      ?      active
d     4   yes    yes        70.0 MiB  5.0 GiB  -        0      -      spare

GROUP     LEADER  TERM  COMMITTED  APPLIED  SHARDS  REPLICAS           SIZE     SNAPSHOT
0 (meta)  a       2     9000       9000     0       3 of 3, 1 learner  2.0 MiB  -
1         a       -     -          -        1024    3 of 3             -        -
";
    assert_eq!(shown(&seen, OutputFormat::Table), expected);
    assert_eq!(still_missing(report::from_statuses(&seen), None), None);
}

#[test]
fn a_wiped_node_does_not_count_for_its_old_id_and_may_lag_while_it_copies() {
    let mut overview = overview();
    (overview.nodes[2].state, overview.nodes[2].reachable) = (NodeState::Leaving, false);
    overview.nodes.push(member("c", 5, NodeState::Joining, &[Role::Learner, Role::Copying]));
    overview.steps.push(Step { gid: 1, node: "c".into(), node_id: 5, action: Action::Copy });
    let mut seen = ["a", "c"].map(|me| knowing(me, &overview));
    seen[1].status.as_mut().unwrap().groups[1].committed = 1;
    let at_risk =
        |gid| format!("group {gid} loses its majority if one of its 2 live replicas fails");
    assert_eq!(problem_texts(&seen), [0, 1].map(at_risk));
    let report = report::from_statuses(&seen);
    assert_eq!(problems(&report)[0].hint, "replicas being replaced: c");
    assert_eq!(
        still_missing(report::from_statuses(&seen), None).unwrap(),
        "1 step left: copy group 1 to c"
    );
    assert_eq!(still_missing(report::from_statuses(&seen), Some(3)), None);
}

#[test]
fn a_removed_node_is_no_member_whatever_it_believes() {
    let removed = vec![Removed { name: "d".to_owned(), node_id: 4 }];
    let mut newer = Overview { version: 1, removed, ..overview() };
    newer.nodes.pop();
    let seen = [knowing("a", &newer), knowing("b", &overview()), knowing("d", &overview())];
    assert_eq!(problem_texts(&seen), ["https://d:1 is d, which was removed from the cluster"]);
    assert_eq!(report::from_statuses(&seen).nodes.len(), 3);
}

#[test]
fn a_missing_spare_is_a_problem_and_an_upgrade_only_a_warning() {
    let warning = |code: WarningCode| Warning { code, message: code.to_string() };
    let warnings = [WarningCode::NoSpare, WarningCode::UpgradePending].map(warning).into();
    let seen = [knowing("a", &Overview { warnings, ..overview() })];
    assert_eq!(problem_texts(&seen), ["no_spare"]);
    assert!(shown(&seen, OutputFormat::Table).ends_with("\nwarning: upgrade_pending\n"));
}

#[test]
fn a_group_that_forms_is_no_problem_and_its_shards_are_waited_for() {
    let mut newer = Overview { version: 1, config: 9, ..overview() };
    newer.groups.push(cluster::Group { gid: 7, state: GroupState::Forming, ..<_>::default() });
    for node in &mut newer.nodes[..3] {
        node.replicas.push(cluster::Replica { gid: 7, role: Role::Voter });
    }
    let shards = "512-1023".parse().unwrap();
    newer.transfers.push(Transfer { from: 1, to: 7, shards, ..<_>::default() });
    let seen = [knowing("d", &newer), knowing("a", &overview()), knowing("b", &overview())];
    let (text, left) =
        (shown(&seen, OutputFormat::Table), "group 7 is forming; 512 shards left to move");
    for part in ["\nhealthy; ", "\nshards are moving; ", left, "\n7 (forming) "] {
        assert!(text.contains(part), "{text}");
    }
    assert_eq!(still_missing(report::from_statuses(&seen), None).unwrap(), left);
    assert_eq!(still_missing(report::from_statuses(&seen), Some(3)), None);
}

#[test]
fn the_last_group_has_ended_whatever_a_node_that_lags_believes() {
    let warnings = vec![Warning { code: WarningCode::NoGroups, message: "none".to_owned() }];
    let mut newer = Overview { version: 1, config: 9, warnings, ..overview() };
    newer.groups.pop();
    newer.nodes.iter_mut().for_each(|node| node.replicas.truncate(1));
    let seen = [knowing("a", &newer), knowing("b", &overview())];
    assert_eq!(problem_texts(&seen), ["none"]);
    assert_eq!(
        (
            report::from_statuses(&seen).groups.len(),
            still_missing(report::from_statuses(&seen), None)
        ),
        (1, None)
    );
}

/// This happens if a removal was accepted just before the group lost its majority.
#[test]
fn without_a_majority_nothing_is_said_to_be_replaced_and_the_disks_are_needed() {
    let mut overview = overview();
    (overview.nodes[1].state, overview.nodes[1].reachable) = (NodeState::Dead, false);
    (overview.nodes[2].state, overview.nodes[2].reachable) = (NodeState::Leaving, false);
    overview.steps.push(Step { gid: 1, node: "d".into(), node_id: 4, action: Action::Copy });
    let text = shown(&[knowing("a", &overview)], OutputFormat::Table);
    for misleading in ["being replaced", "are moving", "node remove"] {
        assert!(!text.contains(misleading), "{text}");
    }
    assert!(text.contains("hint: start these nodes: b, c"), "{text}");
    let problems = text.split("problem: ").find(|problems| problems.contains("keep its disk"));
    let nodes = problems.unwrap().lines().take_while(|line| !line.contains("hint: "));
    assert_eq!(nodes.count(), 2, "both nodes share the hint: {text}");
}

/// A healthy cluster whose first node has measured the clocks of the other two.
fn diagnosed(offsets_ms: [i64; 2], elections: u32) -> Report {
    let mut diagnostics = Diagnostics::default();
    for ((name, round_trip_us), offset) in [("b", 340), ("c", 150_000)].into_iter().zip(offsets_ms)
    {
        let latency = PeerLatency::new(Duration::from_micros(round_trip_us), offset);
        diagnostics.peers.insert(name.to_owned(), latency);
    }
    diagnostics.recent_elections.insert(1, elections);
    diagnostics.controllers.insert("c".to_owned());
    // Only the first node reports diagnostics.
    let diagnostics = [diagnostics, Diagnostics::default(), Diagnostics::default()];
    let seen = NAMES.map(|me| knowing(me, &overview()));
    report::diagnosed(seen.into_iter().zip(diagnostics).collect())
}

#[test]
fn round_trips_clock_offsets_and_controllers_are_shown() {
    let report = diagnosed([2, -40], 1);
    let table = render(&report, &[], OutputFormat::Table);
    let row = |start: &str| table.lines().rfind(|line| line.starts_with(start)).unwrap();
    assert_eq!(
        Vec::from_iter(row("1 ").split_whitespace())[..4],
        ["1", "-", "0.3/+2", "150.0/-40"]
    );
    assert!(row("c ").ends_with(", controller") && !row("b ").contains("controller"), "{table}");
    let plain = render(&report, &[], OutputFormat::Plain);
    assert!(plain.contains("peer\ta\tc\t150.0\t-40\n") && plain.contains("controller\tc\n"));
}

#[test]
fn a_wrong_clock_and_frequent_elections_are_problems() {
    let found = |offsets_ms, elections| -> Vec<_> {
        problems(&diagnosed(offsets_ms, elections)).into_iter().map(|it| it.what).collect()
    };
    assert_eq!(found([1_000, -1_000], RECENT_ELECTIONS_MAX), [""; 0]);
    assert_eq!(found([3, 2_503], 1), ["the clock of c is 2.5 s ahead of the cluster's"]);
    assert_eq!(found([60_000, 60_010], 1), ["the clock of a is 60.0 s behind the cluster's"]);
    assert_eq!(found([0, 0], 25), ["group 1 has had 25 leaders in the last 120 s"]);
}

#[test]
fn a_short_history_is_one_warning_and_no_problem() {
    let mut diagnostics = Diagnostics::default();
    diagnostics.short_histories.insert("jobs".to_owned());
    let seen = NAMES.map(|me| (knowing(me, &overview()), diagnostics.clone()));
    let report = report::diagnosed(seen.into());
    assert_eq!(problems(&report), []);
    let table = render(&report, &[], OutputFormat::Table);
    assert_eq!(table.matches("\"jobs\" keeps less than ten minutes").count(), 1, "{table}");
}

#[test]
fn a_shared_destination_gets_one_line_with_its_newest_backup() {
    let seen = NAMES.map(|me| {
        let mut diagnostics = Diagnostics::default();
        let backups = diagnostics.backups.insert(Default::default());
        backups.name = me.to_owned();
        backups.to = "s3://bucket".to_owned();
        backups.last.insert(Default::default()).taken_ms = if me == "b" { 9_000 } else { 1_000 };
        (knowing(me, &overview()), diagnostics)
    });
    let table = render(&report::diagnosed(seen.into()), &[], OutputFormat::Table);
    assert_eq!(table.matches("newest backup").count(), 1, "{table}");
    assert!(table.contains("in s3://bucket: 1970-01-01T00:00:09.000Z, 0 rows"), "{table}");
}

#[test]
fn plaintext_is_one_warning_and_no_problem() {
    let mut diagnostics = Diagnostics::default();
    diagnostics.etcd_plaintext_ports.insert(2379);
    diagnostics.etcd_plaintext_proxy = true;
    let seen = NAMES.map(|me| (knowing(me, &overview()), diagnostics.clone()));
    let report = report::diagnosed(seen.into());
    assert_eq!(problems(&report), []);
    let table = render(&report, &[], OutputFormat::Table);
    assert!(table.contains("a:2379, b:2379, c:2379, the proxy: etcd's API is served"), "{table}");
}

#[test]
fn an_etcd_port_with_different_collections_is_a_problem_but_a_missing_one_is_not() {
    let found = |stores: [Option<&str>; 3]| {
        let responses = NAMES.into_iter().zip(stores).map(|(me, store)| {
            let mut diagnostics = Diagnostics::default();
            diagnostics.etcd_ports.insert(2379, "etcd".to_owned());
            diagnostics.etcd_ports.extend(store.map(|store| (2381, store.to_owned())));
            (knowing(me, &overview()), diagnostics)
        });
        problems(&report::diagnosed(responses.collect()))
    };
    assert_eq!(found([Some("events"), None, Some("events")]), []);
    let [problem] = &found([Some("events"), Some("jobs"), Some("events")])[..] else { panic!() };
    let what = r#"etcd port 2381 serves different collections: "events" on a, c; "jobs" on b"#;
    assert_eq!(problem.what, what);
    assert!(problem.hint.contains("etcd.listen"), "{problem:?}");
}

#[test]
fn relayed_statuses_complete_the_report_but_are_not_endpoints() {
    let mut diagnostics = Diagnostics::default();
    diagnostics.release = Some("1.2.3".to_owned());
    let direct = vec![(seen(status("a", &NAMES, 9)), diagnostics.clone())];
    let mut relayed = NAMES.map(|me| (status(me, &NAMES, 9_000), diagnostics.clone())).to_vec();
    let foreign = Status { cluster_id: "c2".to_owned(), ..status("c", &[], 1) };
    relayed.extend(vec![(foreign, Diagnostics::default()); 5]);
    let report = report::with_relayed("c1", direct, relayed);
    assert_eq!(problems(&report), []);
    assert_eq!(report.endpoints.len(), 1);
    let table = render(&report, &[], OutputFormat::Table);
    assert_eq!(table.matches("yes        70.0 MiB  5.0 GiB  1.2.3").count(), 3, "{table}");
}

#[test]
fn a_node_that_rejects_entries_above_its_reserve_is_a_problem() {
    let seen = NAMES.map(|me| {
        let mut diagnostics = Diagnostics::default();
        diagnostics.waiting_for_space.extend((me == "b").then_some(1));
        (knowing(me, &overview()), diagnostics)
    });
    let [problem] = &problems(&report::diagnosed(seen.into()))[..] else { panic!() };
    assert!(problem.what.starts_with("b lacks the disk space"), "{problem:?}");
}

#[test]
fn a_hashed_etcd_store_is_one_problem() {
    let mut diagnostics = Diagnostics::default();
    diagnostics.hashed_etcd_stores.insert("etcd".to_owned());
    let seen = NAMES.map(|me| (knowing(me, &overview()), diagnostics.clone()));
    let [problem] = &problems(&report::diagnosed(seen.into()))[..] else { panic!() };
    assert!(problem.what.contains(r#""etcd", because it is hashed"#), "{problem:?}");
}

#[test]
fn the_status_says_which_zones_can_be_lost_and_a_wait_ignores_that() {
    let mut diagnostics = Diagnostics::default();
    for (node, zone) in [("a", "x"), ("b", "x"), ("c", "y"), ("d", "z")] {
        diagnostics.placement.node_zones.insert(node.to_owned(), zone.to_owned());
    }
    diagnostics.placement.settings.leader_zone = Some("x".to_owned());
    diagnostics.placement.dedicated_groups.insert(1);
    let report = report::diagnosed(vec![(knowing("a", &overview()), diagnostics)]);
    let zones = "\
ZONE  NODES  LEADERS        SAFE TO LOSE
x     2      2 (preferred)  no, needed by groups 0,1
y     1      0              yes
z     1      0              yes
";
    let table = render(&report, &problems(&report), OutputFormat::Table);
    for part in [zones, "spare   z\n", "\n1 (dedicated)", "problem: losing zone x"] {
        assert!(table.contains(part), "{part} is not in\n{table}");
    }
    let plain = render(&report, &[], OutputFormat::Plain);
    for line in ["zone\tx\t2\t2\tno\t0,1", "located\td\tz", "dedicated\t1"] {
        assert!(plain.lines().any(|shown| shown == line), "{line} is not in\n{plain}");
    }
    assert_eq!(still_missing(report, None), None);
}
