//! `rdbctl import --follow` copies a real etcd while it is written, and switches when told to.

use std::fs::{self, File};
use std::future::ready;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::Duration;

use api::wire::etcd::lease_client::LeaseClient;
use api::wire::etcd::request_op::Request;
use api::wire::etcd::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RequestOp, TxnRequest,
};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tests::deadline::until;
use tests::etcd::Etcd;
use tests::{Cluster, Options, shell};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::etcd_import::{Store, etcdctl};

const WAIT_MAX: Duration = Duration::from_secs(120);

/// A running `rdbctl import --follow`.
pub(crate) struct Follower {
    process: Child,
    output: PathBuf,
}

impl Follower {
    pub(crate) fn start(cluster: &Cluster, url: &str) -> Self {
        Self::start_with(cluster, url, &[])
    }

    fn start_with(cluster: &Cluster, url: &str, flags: &[&str]) -> Self {
        let output = cluster.root().join(format!("follow-{}.out", rand::random::<u32>()));
        let file = File::create(&output).unwrap();
        let mut command = shell::program(cluster.root(), "rdbctl");
        command.args(["import", "--from-etcd", url, "--follow", "-q", "--timeout", "10s"]);
        command.arg("--cacert").arg(&cluster.ca).args(["-e", cluster.node(0).client.base()]);
        command.args(flags);
        command.stdin(Stdio::piped()).stdout(file.try_clone().unwrap()).stderr(file);
        Self { process: command.spawn().unwrap(), output }
    }

    fn output(&self) -> String {
        fs::read_to_string(&self.output).unwrap()
    }

    pub(crate) async fn wait_output(&mut self, words: &str) {
        until(words, WAIT_MAX, || {
            let has_ended = self.process.try_wait().unwrap().is_some();
            let output = self.output();
            assert!(output.contains(words) || !has_ended, "{output}");
            ready(output.contains(words).then_some(()).ok_or(output))
        })
        .await;
    }

    pub(crate) fn press_enter(&mut self) {
        self.process.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.process.id().cast_signed()), signal).unwrap();
    }

    pub(crate) async fn ends_with(mut self, code: i32, words: &str) {
        let ended = || ready(self.process.try_wait().unwrap().ok_or_else(|| self.output()));
        let status = until("the import ends", WAIT_MAX, ended).await;
        let output = self.output();
        assert!(status.code() == Some(code) && output.contains(words), "{status}: {output}");
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let _has_ended = self.process.kill().and_then(|()| self.process.wait());
    }
}

/// Makes random changes, some of which fail because their lease has expired.
async fn churn(source: &Store, rng: &mut SmallRng, transactions: usize) {
    for _ in 0..transactions {
        let lease = rng.random_range(1..30);
        if rng.random_ratio(1, 5) {
            let grant = LeaseGrantRequest { id: lease, ttl: if lease % 2 == 0 { 2 } else { 600 } };
            let _may_exist = LeaseClient::new(source.0.clone()).lease_grant(grant).await;
        }

        let first = rng.random_range(0..6_000);
        let key = |offset: u32| format!("key/{:05}", first + offset).into();
        let put = |offset, lease| {
            let value = vec![7; 1 + offset as usize].into();
            Request::RequestPut(PutRequest { key: key(offset), value, lease, ..<_>::default() })
        };
        let range = DeleteRangeRequest { key: key(10), range_end: key(13), ..<_>::default() };
        let ops = match rng.random_range(0..3) {
            0 => vec![put(0, lease), put(1, lease)],
            1 => vec![put(0, 0), put(5, 0)],
            _ => vec![Request::RequestDeleteRange(range), put(2, 0)],
        };

        let success = ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect();
        let done = source.kv().txn(TxnRequest { success, ..<_>::default() }).await;
        assert!(done.as_ref().err().is_none_or(|it| it.message().contains("lease")), "{done:?}");
    }
}

async fn compact(source: &Store, revision: i64) {
    source.kv().compact(CompactionRequest { revision, physical: true }).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_is_written_compacted_and_restarted_ends_up_equal() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let mut etcd = Etcd::start();
    let source = Store::of_etcd(&etcd);
    let mut rng = SmallRng::seed_from_u64(1);
    churn(&source, &mut rng, 2_000).await;
    let begun = source.put("large", vec![7; (3 << 19) - 64], 0).await;

    let mut follower = Follower::start(&cluster, etcd.url());
    churn(&source, &mut rng, 300).await;
    compact(&source, begun).await;
    follower.wait_output("caught up").await;

    etcd.stop();
    follower.wait_output("still trying").await;
    etcd.resume();
    let source = Store::of_etcd(&etcd);
    cluster.node(0).kill();
    churn(&source, &mut rng, 300).await;
    // The watch is behind, so etcd sends these revisions in one large response.
    for n in 0..4 {
        source.put(format!("large/{n}"), vec![n; 1 << 20], 0).await;
    }
    cluster.node(0).start_ready(WAIT_MAX).await;

    // An order while clients still write is rejected, and the next one works.
    follower.press_enter();
    while !follower.output().contains("not switched, because etcd is still in use") {
        churn(&source, &mut rng, 10).await;
        assert!(follower.process.try_wait().unwrap().is_none(), "{}", follower.output());
    }
    until("the short leases expire", WAIT_MAX, async || {
        let leases = source.leases().await;
        leases.iter().all(|(_, ttl, _)| *ttl == 600).then_some(()).ok_or(format!("{leases:?}"))
    })
    .await;
    source.grant(99, 700).await;
    let revision = source.put("last", "1", 0).await;
    follower.press_enter();
    follower.ends_with(0, &format!("leases at revision {revision} into etcd")).await;

    let target = Store::of_rdb(&cluster);
    assert!(target.contents().await == source.contents().await);
    assert_eq!(target.put("after", "1", 0).await, revision + 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_that_cannot_follow_is_dropped_and_says_why() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let mut etcd = Etcd::start();
    let source = Store::of_etcd(&etcd);
    source.put("a", "1", 0).await;
    let caught_up = async |url: &str| {
        assert_eq!(cluster.library().collections().await.unwrap(), []);
        let mut follower = Follower::start(&cluster, url);
        follower.wait_output("caught up").await;
        follower
    };

    let line = format!("rdbctl import --from-etcd {} --follow </dev/null", etcd.url());
    cluster.shell(&line).fails(1, "standard input was closed");

    let follower = caught_up(etcd.url()).await;
    follower.signal(Signal::SIGTERM);
    follower.ends_with(130, "the unfinished import was removed").await;

    let follower = caught_up(etcd.url()).await;
    source.put(format!("long/{}", "x".repeat(1_532)), "", 0).await;
    follower.ends_with(9, "the key \"long/xxx").await;
    cluster.shell(&format!("{} del long/ --prefix", etcdctl(etcd.url()))).ok();

    let follower = caught_up(etcd.url()).await;
    follower.signal(Signal::SIGSTOP);
    etcd.stop();
    etcd.resume();
    let source = Store::of_etcd(&etcd);
    source.put("a", "2", 0).await;
    compact(&source, source.put("a", "3", 0).await).await;
    follower.signal(Signal::SIGCONT);
    follower.ends_with(6, "it has compacted revision").await;

    let wipe = |etcd: &mut Etcd| {
        etcd.stop();
        fs::remove_dir_all(etcd.db_file().ancestors().nth(3).unwrap()).unwrap();
        etcd.resume();
    };
    source.put("a", "4", 0).await;
    let follower = caught_up(etcd.url()).await;
    follower.signal(Signal::SIGSTOP);
    wipe(&mut etcd);
    for _ in 0..20 {
        Store::of_etcd(&etcd).put("a", "another history", 0).await;
    }
    follower.signal(Signal::SIGCONT);
    follower.ends_with(6, "is no longer the one that was copied").await;

    let follower = caught_up(etcd.url()).await;
    wipe(&mut etcd);
    follower.ends_with(6, "its revision went back").await;
    assert_eq!(cluster.library().collections().await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_during_the_last_step_is_reported() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let etcd = Etcd::start();
    let source = Store::of_etcd(&etcd);
    let mut follower = Follower::start(&cluster, etcd.url());
    follower.wait_output("caught up").await;

    // The command has found etcd quiet once it waits for rdb, where it has nothing else to send.
    cluster.node(0).kill();
    follower.press_enter();
    follower.wait_output("cannot write to rdb").await;
    let late = source.put("late", "1", 0).await;
    cluster.node(0).start_ready(WAIT_MAX).await;
    follower.ends_with(6, &format!("its revisions {late} to {late} are not copied")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forgotten_follower_neither_writes_into_a_new_load_nor_drops_it() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let [rehearsal, production] = [(); 2].map(|()| Etcd::start());
    let mut forgotten = Follower::start(&cluster, rehearsal.url());
    forgotten.wait_output("caught up").await;
    cluster.shell("rdbctl collections drop etcd --yes").ok();

    let source = Store::of_etcd(&production);
    source.put("config", "production", 0).await;
    let mut follower = Follower::start(&cluster, production.url());
    follower.wait_output("caught up").await;
    Store::of_etcd(&rehearsal).put("config", "test", 0).await;
    forgotten.ends_with(6, "another client has dropped the collection").await;

    // etcd would need minutes to split this revision into fragments.
    for batch in 0..400 {
        let key = |n| format!("{batch:052}/{n}").into();
        let put = |n| Request::RequestPut(PutRequest { key: key(n), ..<_>::default() });
        let success = (0..100).map(|n| RequestOp { request: Some(put(n)) }).collect();
        source.kv().txn(TxnRequest { success, ..<_>::default() }).await.unwrap();
    }
    cluster.shell(&format!("{} del 0 --prefix", etcdctl(production.url()))).ok();
    follower.press_enter();
    follower.ends_with(0, "imported 1 rows").await;
    assert_eq!(cluster.shell("rdbctl get etcd config").ok(), "production\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_jwt_is_renewed_after_a_change_of_etcds_roles() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let secret = cluster.root().join("secret");
    fs::write(&secret, "password").unwrap();
    let jwt = format!("--auth-token=jwt,priv-key={},sign-method=HS256", secret.display());
    let etcd = Etcd::start_with(vec![jwt, "--bcrypt-cost=4".to_owned()]);
    for step in ["user add root:password", "auth enable"] {
        cluster.shell(&format!("{} {step}", etcdctl(etcd.url()))).ok();
    }

    let login = ["--etcd-user", "root", "--etcd-password-file", "secret", "--allow-open"];
    let mut follower = Follower::start_with(&cluster, etcd.url(), &login);
    follower.wait_output("caught up").await;
    for step in ["role add reader", "put a 1"] {
        cluster.shell(&format!("{} --user root:password {step}", etcdctl(etcd.url()))).ok();
    }

    follower.press_enter();
    follower.ends_with(0, "imported 1 rows").await;
}

/// Relays connections to etcd. Each message makes the open ones silent, without closing them.
async fn relay_until_silenced(listener: TcpListener, to: String, silence: watch::Sender<()>) {
    loop {
        let (mut client, _) = listener.accept().await.unwrap();
        let mut etcd = TcpStream::connect(&to).await.unwrap();
        let mut silenced = silence.subscribe();
        tokio::spawn(async move {
            tokio::select! {
                _closed = copy_bidirectional(&mut client, &mut etcd) => {}
                _ = silenced.changed() => std::future::pending().await,
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_has_died_in_silence_is_replaced() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let etcd = Etcd::start();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let to = etcd.url().trim_start_matches("http://").to_owned();
    let silence = watch::Sender::new(());
    tokio::spawn(relay_until_silenced(listener, to, silence.clone()));

    let mut follower = Follower::start(&cluster, &url);
    follower.wait_output("caught up").await;
    silence.send(()).unwrap();
    Store::of_etcd(&etcd).put("a", "1", 0).await;
    follower.wait_output("etcd is back").await;

    follower.press_enter();
    follower.ends_with(0, "imported 1 rows").await;
}
