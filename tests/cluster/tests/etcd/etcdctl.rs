//! Tests the real `etcdctl` against rdb.

use std::process::Command;

use client::collections::Layout;
use serde_json::Value;
use tests::deadline::until;
use tests::etcd::{self, Background};
use tests::shell::ShellOutput;
use tests::{Cluster, Options};

use super::{WAIT_MAX, one_node};
use crate::auth::grant;

/// `etcdctl` with its global flags.
struct Etcdctl<'a> {
    cluster: &'a Cluster,
    flags: String,
}

impl<'a> Etcdctl<'a> {
    fn new(cluster: &'a Cluster, url: &str) -> Self {
        let mut flags = format!("--endpoints={url} --dial-timeout=30s --command-timeout=30s");
        if url.starts_with("https") {
            flags = format!("{flags} --cacert={}", cluster.ca.display());
        }
        Self { cluster, flags }
    }

    fn command(&self, words: &str) -> Command {
        let mut command = etcd::command(self.cluster.root(), "etcdctl");
        command.args(self.flags.split(' ')).args(words.split(' '));
        command
    }

    fn run(&self, words: &str) -> ShellOutput {
        ShellOutput::of(&mut self.command(words))
    }

    fn start(&self, words: &str) -> Background {
        let log = self.cluster.root().join(format!("etcdctl-{}.log", rand::random::<u64>()));
        Background::start(&mut self.command(words), &log)
    }

    #[track_caller]
    fn prints(&self, words: &str, expected: &str) {
        let output = self.run(words);
        let printed = format!("{}{}", output.out, output.err);
        assert!(output.code == Some(0) && printed.contains(expected), "{words}: {output:?}");
    }

    #[track_caller]
    fn fails(&self, words: &str, expected: &str) {
        let output = self.run(words);
        assert!(output.code != Some(0) && output.err.contains(expected), "{words}: {output:?}");
    }
}

fn keys_and_history(etcdctl: &Etcdctl<'_>) {
    let put: Value = etcdctl.run("put k/a one -w json").json();
    let first = put["header"]["revision"].as_i64().unwrap();
    let mut watch = etcdctl.start(&format!("watch k/ --prefix --rev {first}"));
    assert_eq!(etcdctl.run("put k/a two --prev-kv").ok(), "OK\nk/a\none\n");
    assert_eq!(etcdctl.run(&format!("get k/a --rev {first}")).ok(), "k/a\none\n");

    let script = etcdctl.cluster.root().join("txn");
    std::fs::write(&script, "value(\"k/a\") = \"two\"\n\nput k/b yes\n\nput k/b no\n\n").unwrap();
    let txn = ShellOutput::of(etcdctl.command("txn").stdin(std::fs::File::open(script).unwrap()));
    assert_eq!(txn.ok(), "SUCCESS\n\nOK\n");
    assert_eq!(etcdctl.run("get k/ --prefix --order DESCEND").ok(), "k/b\nyes\nk/a\ntwo\n");
    assert_eq!(etcdctl.run("del k/ --prefix").ok(), "2\n");
    watch.wait_output("PUT\nk/a\none\nPUT\nk/a\ntwo\nPUT\nk/b\nyes\nDELETE\nk/a\n\nDELETE\nk/b\n");

    etcdctl.prints(&format!("compact {}", first + 1), "compacted revision");
    etcdctl.fails(&format!("get k/a --rev {first}"), "required revision has been compacted");
    etcdctl.fails(&format!("watch k/a --rev {first}"), "required revision has been compacted");
}

fn leases(etcdctl: &Etcdctl<'_>) {
    let granted = etcdctl.run("lease grant 3600").ok();
    let id = granted.split(' ').nth(1).unwrap();
    etcdctl.prints(&format!("put leased v --lease {id}"), "OK");
    etcdctl.prints(&format!("lease keep-alive --once {id}"), "keepalived with TTL(3600)");
    etcdctl.prints(&format!("lease timetolive --keys {id}"), "attached keys([leased])");
    etcdctl.prints("lease list", id);
    etcdctl.prints(&format!("lease revoke {id}"), "revoked");
    assert_eq!(etcdctl.run("get leased").ok(), "");
    etcdctl.fails(&format!("lease revoke {id}"), "requested lease not found");
}

/// The second contender prints `won` only after the first has given way.
fn contend(etcdctl: &Etcdctl<'_>, name: &str, [first, second]: [&str; 2], won: &str) {
    let mut holder = etcdctl.start(first);
    holder.wait_output(&format!("{name}/"));
    let mut waiter = etcdctl.start(second);
    tests::deadline::until_blocking("the second contender's key", super::WAIT_MAX, || {
        let keys: Value = etcdctl.run(&format!("get {name}/ --prefix -w json")).json();
        (keys["count"] == 2).then_some(()).ok_or(keys.to_string())
    });
    assert!(!waiter.output().contains(won), "{}", waiter.output());
    tests::process::signal(holder.pid(), nix::sys::signal::Signal::SIGINT);
    waiter.wait_output(won);
}

#[tokio::test(flavor = "multi_thread")]
async fn etcdctl_works_and_is_told_which_rdbctl_command_replaces_the_rest() {
    let (cluster, url) = one_node().await;
    let etcdctl = Etcdctl::new(&cluster, &url);
    keys_and_history(&etcdctl);
    leases(&etcdctl);
    contend(&etcdctl, "door", ["lock --ttl 600 door", "lock --ttl 600 door echo inside"], "inside");
    contend(&etcdctl, "chair", ["elect chair ann", "elect chair bob"], "bob");

    etcdctl.prints("endpoint health --cluster", &format!("{url} is healthy"));
    etcdctl.prints("member list", &format!("started, {}", cluster.node(0).name));
    let status: Value = etcdctl.run("endpoint status -w json").json();
    let status = &status[0]["Status"];
    assert_eq!(status["leader"], cluster.node(0).node_id, "{status}");
    assert_eq!(status["header"]["member_id"], status["leader"], "{status}");
    assert_eq!(etcdctl.run("alarm list").ok(), "");
    etcdctl.prints("defrag", "Finished defragmenting");

    for (words, replacement) in [
        ("member remove 1", "rdbctl node remove"),
        ("user list", "rdbctl auth user"),
        ("role add app", "rdbctl auth role"),
        ("auth enable", "rdbctl auth enable"),
    ] {
        etcdctl.fails(words, replacement);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn users_reach_only_the_stores_of_their_roles() {
    let mut cluster = Cluster::start_with(Options::default().nodes(3).groups(1)).await;
    let urls = cluster.listen_etcd(0, ["red=", "blue=", "hashed="]).await;
    let [red, blue, hashed] = urls.map(|url| Etcdctl::new(&cluster, &url));
    let operator = cluster.operator();
    operator.create_collection_with("hashed", Layout::Hashed, None).await.unwrap();
    hashed.fails("get k", "FailedPrecondition");
    hashed.fails("put k v", "rdbctl import --from-etcd");

    // A node without these ports knows their stores too, and creates them as ordered.
    let other = &cluster.node(1).client;
    until("the hashed store to be a problem", WAIT_MAX, async || {
        let status = other.page("/v1/status").await.map_err(|error| error.why)?.json();
        if status["hashed_etcd_stores"][0] == "hashed" { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    for store in ["red", "etcd"] {
        cluster.shell(&format!("rdbctl -e {} put {store} k native", other.base())).ok();
        assert_eq!(operator.collection(store).await.unwrap().layout, Layout::Ordered);
    }
    red.prints("get k", "native");

    operator.enable_auth(true, None).await.unwrap();
    let user = async |name| {
        grant(&operator, name, name, "", &["read", "write"]).await;
        let secret = operator.create_token(name, Some(name), None).await.unwrap().token;
        format!("--user {name}:{secret}")
    };
    let (as_red, as_blue) = (user("red").await, user("blue").await);
    red.prints(&format!("{as_red} put k r"), "OK");
    blue.prints(&format!("{as_blue} put k b"), "OK");
    assert_eq!(red.run(&format!("{as_red} get k")).ok(), "k\nr\n");
    assert_eq!(blue.run(&format!("{as_blue} get k")).ok(), "k\nb\n");
    red.prints(&format!("{as_red} lock door echo inside"), "inside");

    for words in ["get k", "put k x", "del k", "lease grant 60", "watch k"] {
        blue.fails(&format!("{as_red} {words}"), "permission denied");
    }
    red.fails("get k", "user name is empty");
    red.fails("--user red:wrong get k", "authentication failed");
    red.fails(&format!("{} get k", as_blue.replacen("blue", "red", 1)), "authentication failed");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_member_without_a_vote_is_listed_as_a_learner() {
    let mut cluster = Cluster::start_with(Options::default().nodes(2).groups(1)).await;
    let [url] = cluster.listen_etcd(0, ["http://"]).await;
    let etcdctl = Etcdctl::new(&cluster, &url);
    etcdctl.run("put key value").ok();
    cluster.wait_idle().await;

    let list: Value = etcdctl.run("member list -w json").json();
    let members = list["members"].as_array().unwrap();
    let learners = members.iter().filter(|member| member["isLearner"] == true);
    assert_eq!((members.len(), learners.count()), (2, 1), "{list}");
}
