//! Puts a cluster into each situation in the manual's table, and checks every health signal.

mod relay;
mod table;

use std::time::Duration;

use api::cluster::Role;
use tests::deadline::until;
use tests::etcd::free_port;
use tests::prometheus::Prometheus;
use tests::{Client, Cluster, Command, Node, Options, Protocol};

use relay::{LARGE_BYTES, Mode, Relay};

const WAIT_MAX: Duration = Duration::from_secs(60);

/// A node with these timeouts never campaigns during a test. Nor does it stall when
/// [`Mode::SmallOnly`] keeps breaking its connections, because its stall timeout follows them.
const LONG_TIMEOUTS: [&str; 3] = ["env", "RDB_RAFT_ELECTION_MIN=5m", "RDB_RAFT_ELECTION_MAX=10m"];

/// Three nodes and a Prometheus. All traffic between node 0 and the others passes through relays.
struct Fixture {
    prometheus: Prometheus,
    cluster: Cluster,
    relays: Vec<Relay>,
    etcd_ports: [u16; 3],
}

impl Fixture {
    async fn start() -> Self {
        let options = Options::default().nodes(3).replicas(3).groups(1);
        let mut cluster = Cluster::start_with(options.set("limits.request_timeout", "2s")).await;
        cluster.kill_all();
        let mut relays = Vec::new();
        for node in &cluster.nodes {
            relays.push(Relay::to(node.peer.clone()).await);
        }
        let prometheus = Prometheus::start(&cluster);
        let etcd_ports = std::array::from_fn(|_| free_port());
        let mut fixture = Self { prometheus, cluster, relays, etcd_ports };
        (0..3).for_each(|index| fixture.start_node(index, &[0, 1, 2]));
        for node in &fixture.cluster.nodes {
            node.wait_ready(WAIT_MAX).await;
        }
        fixture
    }

    fn node(&self, index: usize) -> &Node {
        self.cluster.node(index)
    }

    /// Starts a node that advertises its relay. Nodes 1 and 2 also know each other's real address.
    fn start_node(&mut self, index: usize, seeds: &[usize]) {
        for (seed, relay) in self.cluster.nodes.iter_mut().zip(&self.relays) {
            let is_direct = matches!((index, seed.index), (1, 2) | (2, 1));
            seed.peer.clone_from(if is_direct { &relay.target } else { &relay.address });
        }
        self.cluster.set_seeds(index, seeds);
        let etcd_listen = format!("--etcd-listen=127.0.0.1:{}", self.etcd_ports[index]);
        self.cluster.nodes[index].command.push(etcd_listen);
        self.node(index).start();
    }

    fn wipe(&self, index: usize) {
        self.node(index).kill();
        self.node(index).wipe();
    }

    /// Waits until all signals of a node are as the table says.
    async fn assert_signals(&self, index: usize, name: &str) {
        let situation = table::situations().find(|row| row.name == name).expect(name);
        let node = self.node(index);
        let etcd_url = format!("https://localhost:{}", self.etcd_ports[index]);
        let etcd = Client::new(&etcd_url, &self.cluster.ca, Protocol::Http2);
        until(name, WAIT_MAX, async || {
            situation.check_alerts(&self.prometheus).await?;
            situation.check_reports(&self.cluster, node).await?;
            tokio::try_join!(situation.check_probes(&node.client), situation.check_probes(&etcd))
        })
        .await;
    }

    /// Waits until a node's response to a GET contains `text`.
    async fn wait_for_text(&self, index: usize, path: &str, text: &str) {
        until(text, WAIT_MAX, async || {
            let response = self.node(index).client.request("GET", path, "").await;
            let body = response.map_err(|none| none.why)?.text();
            if body.contains(text) { Ok(()) } else { Err(body) }
        })
        .await;
    }

    /// Waits until a node's log contains `text`.
    async fn wait_for_log(&self, index: usize, text: &str) {
        until(text, WAIT_MAX, async || {
            let log = self.node(index).log();
            if log.contains(text) { Ok(()) } else { Err(log) }
        })
        .await;
    }

    /// Stores a row that [`Mode::SmallOnly`] keeps from being copied, and returns its value.
    async fn put_large_row(&self) -> String {
        let value = hex::encode(Vec::from_iter((0..8 * LARGE_BYTES).map(|_| rand::random::<u8>())));
        self.cluster.library().kv("rows").put("k", &value).await.unwrap();
        value
    }
}

#[test]
fn every_situation_in_the_manual_is_staged_here() {
    assert!(table::situations().count() > 0);
    for situation in table::situations() {
        let call = format!(", {:?}).await", situation.name);
        assert!(include_str!("health.rs").contains(&call), "{}", situation.name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn signals_follow_the_loss_and_return_of_a_majority() {
    let fixture = Fixture::start().await;
    fixture.cluster.rdbctl_eventually("collections create etcd --ordered").await;
    fixture.node(2).kill();
    fixture.assert_signals(0, "Another node is down").await;
    fixture.node(1).kill();
    fixture.assert_signals(0, "The other two are down").await;
    fixture.wait_for_text(0, "/v1/health", "; start rdb_replica_1, rdb_replica_2").await;
    fixture.node(0).kill();
    fixture.node(0).start();
    fixture.assert_signals(0, "It restarted while the other two are down").await;
    fixture.node(1).start_ready(WAIT_MAX).await;
    fixture.node(2).start();
    fixture.assert_signals(0, "All is well").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn signals_follow_a_node_that_is_cut_off_or_out_of_space() {
    let fixture = Fixture::start().await;
    fixture.relays.iter().for_each(|relay| relay.set(Mode::Closed));
    fixture.assert_signals(0, "It is cut off from the others").await;
    fixture.relays.iter().for_each(|relay| relay.set(Mode::Open));
    fixture.assert_signals(0, "All is well").await;

    fixture.node(0).kill();
    fixture.node(0).start_through(&["env", "RDB_STORAGE_DISK_RESERVE=1000000GiB"].map(Into::into));
    fixture.assert_signals(0, "Its disk is nearly full").await;
    fixture.wait_for_text(0, "/readyz?serving&verbose", "\nready").await;
    fixture.wait_for_text(0, "/health?exclude=NOSPACE", r#""health":"true""#).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn signals_follow_a_node_that_the_others_cannot_connect_to() {
    let fixture = Fixture::start().await;
    fixture.relays[0].set(Mode::Closed);
    fixture.assert_signals(0, "It is stalled, and the others are not").await;
    fixture.wait_for_text(1, "/v1/health", "rdb_replica_0 is stalled in groups 0, 1").await;
    fixture.wait_for_text(0, "/metrics", r#"rdb_at_fault{stage="network"} 1"#).await;
    fixture.node(1).client.ok(&Command::put_key("rows", "k", "v")).await;
    fixture.wait_for_log(1, "rdb_replica_0 is stalled").await;

    fixture.relays[0].set(Mode::Open);
    fixture.assert_signals(0, "All is well").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_node_is_not_ready_until_its_leaders_can_connect_to_it() {
    let fixture = Fixture::start().await;
    // The first restart leaves the node an up-to-date follower.
    for mode in [Mode::Open, Mode::Closed] {
        fixture.node(0).wait_ready(WAIT_MAX).await;
        fixture.cluster.wait_caught_up(WAIT_MAX).await;
        fixture.node(0).terminate();
        fixture.relays[0].set(mode);
        fixture.node(0).start_through(&LONG_TIMEOUTS.map(Into::into));
    }
    fixture.wait_for_text(0, "/readyz", "have not caught up since the start").await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(!fixture.node(0).client.is_ready().await);
    fixture.relays[0].set(Mode::Open);
    fixture.node(0).wait_ready(WAIT_MAX).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn etcd_health_depends_only_on_the_group_of_its_store() {
    let fixture = Fixture::start().await;
    fixture.cluster.rdbctl_eventually("collections create etcd --ordered").await;
    // Pinned shards stay where they are when a group is added.
    fixture.cluster.rdbctl_eventually("shard move 0-1023 --to 1").await;
    fixture.cluster.rdbctl_eventually("group add --replicas 1").await;
    fixture.cluster.rdbctl_eventually("shard move 0 --to 2").await;
    let holder = fixture.cluster.voters(2).await[0];
    let observer = fixture.cluster.beside(holder).index;
    holder.kill();
    fixture.assert_signals(observer, "A group without the etcd store is down").await;
    holder.start_ready(WAIT_MAX).await;
    fixture
        .cluster
        .rdbctl_eventually(&format!("shard move {} --to 2", api::shard::for_key("etcd", b"").0))
        .await;
    holder.kill();
    fixture.assert_signals(observer, "The group of the etcd store is down").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_node_is_not_ready_even_after_a_restart_until_it_can_replace_another() {
    let fixture = Fixture::start().await;
    let value = fixture.put_large_row().await;
    fixture.wipe(0);
    fixture.relays[0].set(Mode::SmallOnly);
    fixture.node(0).start_through(&LONG_TIMEOUTS.map(Into::into));
    let waiting = "[-]joined failed: waiting for a copy of group 1\n";
    fixture.wait_for_text(0, "/readyz?verbose", waiting).await;
    fixture.node(0).kill();
    fixture.node(0).start_through(&LONG_TIMEOUTS.map(Into::into));
    fixture.wait_for_text(0, "/readyz?verbose", waiting).await;
    fixture.assert_signals(0, "It was wiped, and copies its replicas").await;

    fixture.relays[0].set(Mode::Open);
    fixture.node(0).wait_ready(WAIT_MAX).await;
    fixture.wipe(1);
    // With the long timeouts, it would not vote against a leader that it has just heard from.
    fixture.node(0).kill();
    fixture.node(0).start();
    fixture.cluster.rdbctl_eventually("put rows after v").await;
    assert_eq!(fixture.cluster.rdbctl_eventually("get rows k").await.trim(), value);
}

#[tokio::test(flavor = "multi_thread")]
async fn second_cluster_stops_serving_and_rejoins_after_a_wipe() {
    let mut fixture = Fixture::start().await;
    let value = fixture.put_large_row().await;
    fixture.wipe(0);
    fixture.cluster.keep_no_records();
    fixture.relays[0].set(Mode::Closed);
    fixture.start_node(0, &[0]);
    fixture.node(0).wait_ready(WAIT_MAX).await;
    fixture.relays[0].set(Mode::Open);
    fixture.assert_signals(0, "It bootstrapped a second cluster").await;
    fixture.assert_signals(1, "Another node bootstrapped a second cluster").await;
    fixture.wait_for_text(1, "/v1/health", "rdb_replica_0 belongs to cluster").await;
    let rejected =
        fixture.node(0).client.response_to(&Command::put_key("rows", "k", "stray")).await;
    assert_eq!((rejected.status, rejected.header("rdb-applied")), (503, "no"));

    fixture.wipe(0);
    fixture.start_node(0, &[0, 1, 2]);
    fixture.assert_signals(0, "All is well").await;
    assert_eq!(fixture.cluster.rdbctl_eventually("get rows k").await.trim(), value);
}

#[tokio::test(flavor = "multi_thread")]
async fn joined_node_stays_ready_while_it_copies_a_further_replica() {
    let mut fixture = Fixture::start().await;
    fixture.put_large_row().await;
    fixture.cluster.rdbctl_eventually("node drain rdb_replica_0 --shrink").await;
    fixture.cluster.rdbctl_eventually("node remove rdb_replica_0").await;
    let has_exited = async || fixture.node(0).ended().ok_or_else(|| "it runs".to_owned());
    until("the removed node's exit", WAIT_MAX, has_exited).await;
    fixture.cluster.rdbctl_eventually("cluster set replicas=1").await;
    fixture.node(0).wipe();
    fixture.relays[0].set(Mode::SmallOnly);
    fixture.start_node(0, &[0, 1, 2]);
    let spare = fixture.node(0);
    spare.wait_ready(WAIT_MAX).await;

    fixture.cluster.rdbctl_eventually("cluster set replicas=3 --no-wait").await;
    fixture.wait_for_text(0, "/v1/status", r#"{"gid":1,"role":"copying"}"#).await;
    assert_eq!(spare.client.page("/readyz").await.unwrap().status, 200);
    spare.kill();
    spare.start_through(&LONG_TIMEOUTS.map(Into::into));
    spare.wait_ready(WAIT_MAX).await;
    let overview = spare.client.overview().await.unwrap();
    assert!(matches!(
        overview.node(&spare.name).unwrap().replicas[1].role,
        Role::Copying | Role::Waiting
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn seed_that_does_not_resolve_is_named_in_the_log_the_probe_and_the_problems() {
    let mut fixture = Fixture::start().await;
    fixture.wipe(0);
    fixture.relays[0].set(Mode::Closed);
    // This label is too long for DNS, so the lookup fails without sending a query.
    let address = format!("{}.invalid:7402", "x".repeat(64));
    fixture.relays[1].address.clone_from(&address);
    fixture.start_node(0, &[0, 1]);
    fixture.assert_signals(0, "It is empty, and cannot resolve its seeds").await;
    let error = format!("cannot resolve {address}");
    fixture.wait_for_text(0, "/readyz?verbose", &error).await;
    fixture.wait_for_text(0, "/v1/health", &format!("to rdb_replica_1 fail: {error}")).await;
    fixture.wait_for_log(0, &error).await;
}
