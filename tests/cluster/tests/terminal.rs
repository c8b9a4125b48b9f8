//! Tests that text chosen by a client never reaches the operator's terminal as control characters.

use serde_json::Value;
use tests::deadline::until_blocking;
use tests::{Cluster, Options};

/// ESC, CR, DEL, CSI and a right-to-left override.
const TEXT: &str = "odd\u{1b}[1m\r\u{7f}\u{9b}0m\u{202e}";

#[track_caller]
fn assert_escaped(line: &str, shown: &str) {
    assert!(shown.contains("odd"), "{line} does not show the text: {shown:?}");
    let is_plain = |c: char| c.is_ascii_graphic() || " \t\n".contains(c);
    assert!(shown.chars().all(is_plain), "{line}: {shown:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn control_characters_are_escaped_except_in_a_value_that_is_piped() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let admin = cluster.operator().enable_auth(false, None).await.unwrap().token;
    cluster.library().kv(TEXT).put(TEXT, TEXT).await.unwrap();
    let run =
        |line: &str| cluster.shell(&format!("export RDBCTL_TOKEN={admin} T='{TEXT}'; {line}"));
    let inspect = "rdb inspect cluster/rdb_replica_0";
    until_blocking("a commit of the state", std::time::Duration::from_secs(60), || {
        let state = run(&format!("{inspect} state")).out;
        if state.contains("odd") { Ok(()) } else { Err(state) }
    });
    for line in [
        &format!("{inspect} state"),
        &format!("{inspect} state -o json"),
        &format!("{inspect} log"),
        "rdb inspect $T",
        "rdb --$T",
        "rdb restore $T --config cluster/node-0.toml",
        "rdbctl --$T",
        "rdbctl auth audit",
        "rdbctl auth audit -o table",
        "rdbctl collections list",
        "rdbctl collections list -o json",
        "rdbctl collections drop $T",
        "rdbctl scan $T -o plain",
        "rdbctl scan $T -o ndjson",
        "rdbctl get $T $T -o json",
        "rdbctl backup verify $T",
        // This one writes to a terminal.
        r#"script -qec 'rdbctl get "$T" "$T"' /dev/null | sed 's/\r$//'"#,
    ] {
        let ran = run(line);
        assert_escaped(line, &(ran.out + &ran.err));
    }
    assert_eq!(run("rdbctl get $T $T -o json").json::<Value>()["value"], TEXT);
    assert_eq!(run("rdbctl get $T $T -n").ok(), TEXT);
    assert_eq!(run("rdbctl del $T $T").ok(), format!("{TEXT}\n"));
}
