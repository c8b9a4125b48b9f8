//! `rdbctl import --from-etcd` copies a real etcd with its revisions and leases, or leaves nothing.

use std::fs;
use std::time::Duration;

use api::wire::etcd::kv_client::KvClient;
use api::wire::etcd::lease_client::LeaseClient;
use api::wire::etcd::watch_client::WatchClient;
use api::wire::etcd::watch_request::RequestUnion;
use api::wire::etcd::{
    DeleteRangeRequest, KeyValue, LeaseGrantRequest, LeaseLeasesRequest, LeaseTimeToLiveRequest,
    PutRequest, RangeRequest, WatchCreateRequest, WatchRequest,
};
use bytes::Bytes;
use futures::{StreamExt, stream};
use serde_json::{Value, json};
use tests::ca::{Leaf, TestCa};
use tests::deadline::until;
use tests::etcd::{self, Background, Etcd};
use tests::shell::ShellOutput;
use tests::{Cluster, Options};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tonic::Status;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};

/// An etcd, or rdb's collection `etcd`.
pub(crate) struct Store(pub(crate) Channel);

impl Store {
    pub(crate) fn of_etcd(etcd: &Etcd) -> Self {
        Self(Endpoint::from_shared(etcd.url().to_owned()).unwrap().connect_lazy())
    }

    pub(crate) fn of_rdb(cluster: &Cluster) -> Self {
        Self::of_node(cluster, 0)
    }

    pub(crate) fn of_node(cluster: &Cluster, index: usize) -> Self {
        let ca = Certificate::from_pem(fs::read(&cluster.ca).unwrap());
        let endpoint = Endpoint::from_shared(cluster.node(index).client.base().to_owned()).unwrap();
        Self(endpoint.tls_config(ClientTlsConfig::new().ca_certificate(ca)).unwrap().connect_lazy())
    }

    pub(crate) fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.0.clone()).max_decoding_message_size(usize::MAX)
    }

    /// Returns the revision of the write.
    pub(crate) async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        lease: i64,
    ) -> i64 {
        let put = PutRequest { key: key.into(), value: value.into(), lease, ..<_>::default() };
        self.kv().put(put).await.unwrap().into_inner().header.unwrap().revision
    }

    pub(crate) async fn grant(&self, id: i64, ttl: i64) {
        LeaseClient::new(self.0.clone()).lease_grant(LeaseGrantRequest { ttl, id }).await.unwrap();
    }

    pub(crate) async fn keys_at(&self, revision: i64) -> Result<Vec<KeyValue>, Status> {
        let all =
            RangeRequest { key: "\0".into(), range_end: "\0".into(), revision, ..<_>::default() };
        Ok(self.kv().range(all).await?.into_inner().kvs)
    }

    /// Returns the id, the granted TTL and the keys of each lease.
    pub(crate) async fn leases(&self) -> Vec<(i64, i64, Vec<Bytes>)> {
        let (mut client, mut all) = (LeaseClient::new(self.0.clone()), Vec::new());
        for it in client.lease_leases(LeaseLeasesRequest {}).await.unwrap().into_inner().leases {
            let request = LeaseTimeToLiveRequest { id: it.id, keys: true };
            let mut lease = client.lease_time_to_live(request).await.unwrap().into_inner();
            lease.keys.sort();
            all.push((lease.id, lease.granted_ttl, lease.keys));
        }
        all.sort();
        all
    }
}

pub(crate) fn etcdctl(url: &str) -> String {
    let program = etcd::program("etcdctl");
    format!("{} --endpoints {url} --dial-timeout 60s --command-timeout 60s", program.display())
}

fn import(cluster: &Cluster, arguments: &str) -> ShellOutput {
    cluster.shell(&format!("rdbctl import --timeout 60s --from-etcd {arguments}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_keeps_its_keys_revisions_and_leases() {
    let (cluster, etcd) = (Cluster::start_with(Options::default().nodes(1)).await, Etcd::start());
    let (source, target, url) = (Store::of_etcd(&etcd), Store::of_rdb(&cluster), etcd.url());
    for (id, ttl) in [(7, 600), (i64::MAX, 9_000_000_000), (-2, 900)] {
        source.grant(id, ttl).await;
    }
    for n in 0..150 {
        source.put(format!("key/{:03}", n % 100), n.to_string(), [0, 7, 0, -2][n % 4]).await;
    }
    let delete = DeleteRangeRequest { key: "key/007".into(), ..<_>::default() };
    source.kv().delete_range(delete).await.unwrap();
    source.put(&b"\0"[..], "", 0).await;
    source.put(vec![0xff; 1_536], &b"\xfe\0"[..], 7).await;
    // etcd's limit of 1.5 MiB includes the key and some framing.
    let revision = source.put("large", vec![7; (3 << 19) - 64], 0).await;

    let dry = import(&cluster, &format!("{url} --dry-run")).ok();
    let what = format!("102 rows and 3 leases at revision {revision} into etcd\n");
    assert_eq!(dry, format!("dry run: would import {what}"));
    let result: Value = import(&cluster, &format!("{url} -o json")).json();
    assert_eq!((&result["rows"], &result["source_revision"]), (&json!(102), &json!(revision)));
    assert!(target.keys_at(0).await.unwrap() == source.keys_at(0).await.unwrap());
    assert_eq!(target.leases().await, source.leases().await);
    assert!(target.keys_at(revision).await.unwrap_err().message().contains("compacted"));

    let written = target.put("after", "1", 0).await;
    let create =
        WatchCreateRequest { key: "after".into(), start_revision: revision + 1, ..<_>::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = stream::iter([request]).chain(stream::pending());
    let mut watch = WatchClient::new(target.0.clone()).watch(requests).await.unwrap().into_inner();
    assert!(watch.message().await.unwrap().unwrap().created);
    let events = watch.message().await.unwrap().unwrap().events;
    assert_eq!(events[0].kv.as_ref().unwrap().mod_revision, written);

    import(&cluster, url).fails(6, "has been written");
    assert_eq!(target.keys_at(0).await.unwrap().len(), 103);
    cluster.library().drop_collection("etcd").await.unwrap();
    a_dump_keeps_revisions_and_its_leases_expire(&cluster, &etcd).await;
}

async fn a_dump_keeps_revisions_and_its_leases_expire(cluster: &Cluster, etcd: &Etcd) {
    let (source, target, ctl) = (Store::of_etcd(etcd), Store::of_rdb(cluster), etcdctl(etcd.url()));
    cluster.shell(&format!("{ctl} del large && {ctl} get '' --from-key -w json >dump.json")).ok();
    import(cluster, "dump.json").fails(2, "--lease-ttl");
    import(cluster, "dump.json --lease-ttl 1h").ok();
    assert_eq!(target.keys_at(0).await.unwrap(), source.keys_at(0).await.unwrap());

    import(cluster, "- short --lease-ttl 2s <dump.json").ok();
    until("the leases expire", Duration::from_secs(60), || async {
        let rows = cluster.library().collection("short").await.unwrap().rows;
        if rows == 51 { Ok(()) } else { Err(format!("{rows} rows")) }
    })
    .await;

    cluster.shell("rdbctl import dump.json -c plain").fails(2, "has a lease");
    let plain = cluster.shell("rdbctl import dump.json -c plain --skip-leased");
    assert_eq!(plain.ok(), "imported 51 rows\n");
    import(cluster, "dump.json plain --lease-ttl 1h").fails(6, "is hashed");
    cluster.shell(&format!("{ctl} get '' --from-key --limit 1 -w json >part.json")).ok();
    import(cluster, "part.json other").fails(2, "incomplete");
    cluster.shell(&format!("{ctl} snapshot save snapshot.db")).ok();
    import(cluster, "snapshot.db other --lease-ttl 1h").fails(2, "only applies to a dump");
    assert!(
        import(cluster, "snapshot.db other").ok().starts_with("imported 101 rows and 3 leases")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_import_leaves_no_collection() {
    let (cluster, etcd) = (Cluster::start_with(Options::default().nodes(1)).await, Etcd::start());
    let (source, library) = (Store::of_etcd(&etcd), cluster.library());
    source.put("a", "1", 0).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let command = format!("rdbctl import --from-etcd http://{}", listener.local_addr().unwrap());
    let command = format!("{command} --timeout 60s");

    let write = async || _ = source.put("a", "2", 0).await;
    let changed = tokio::select! {
        output = cluster.shell_beside(&command) => output,
        () = relay(&listener, &etcd, &library, write) => unreachable!(),
    };
    assert!(changed.err.contains("the unfinished import was removed"), "{changed:?}");
    changed.fails(6, "stop everything that writes");
    assert_eq!(library.collections().await.unwrap(), []);

    let stall = async || {
        fs::write(cluster.root().join("stalled"), "").unwrap();
        std::future::pending().await
    };
    let line = format!("{command} & until [ -e stalled ]; do sleep 0.05; done; kill $!; wait $!");
    let interrupted = tokio::select! {
        output = cluster.shell_beside(&line) => output,
        () = relay(&listener, &etcd, &library, stall) => unreachable!(),
    };
    interrupted.fails(130, "the unfinished import was removed");
    assert_eq!(library.collections().await.unwrap(), []);

    library.begin_load("begun", 1).await.unwrap();
    import(&cluster, &format!("{} begun", etcd.url())).fails(6, "has an unfinished import");
    source.put(format!("long/{}", "x".repeat(1_532)), "", 0).await;
    import(&cluster, etcd.url()).fails(9, "the key \"long/xxx");
    assert_eq!(library.collections().await.unwrap().len(), 1);
}

/// Relays one connection to etcd. Once the load has begun, it runs `action` before each request.
async fn relay(
    listener: &TcpListener,
    etcd: &Etcd,
    library: &client::Client,
    action: impl AsyncFn(),
) {
    let (mut from_client, mut to_client) = listener.accept().await.unwrap().0.into_split();
    let upstream = TcpStream::connect(etcd.url().trim_start_matches("http://")).await.unwrap();
    let (mut from_etcd, mut to_etcd) = upstream.into_split();
    let requests = async {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from_client.read(&mut buffer).await {
            if library.kv("etcd").get("a").await.is_err_and(|it| it.code() == Some("loading")) {
                action().await;
            }
            let _closed = to_etcd.write_all(&buffer[..length]).await;
        }
    };
    let _closed = tokio::join!(requests, tokio::io::copy(&mut from_etcd, &mut to_client));
    std::future::pending().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_may_need_a_certificate_or_a_password() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let authority = TestCa::new(cluster.root(), "etcd-ca");
    let _files = ["member", "root"].map(|name| authority.issue(name, &Leaf::node(name)));
    let [secure, plain, peer] = [(); 3].map(|()| format!("127.0.0.1:{}", etcd::free_port()));
    let urls = format!("https://{secure},http://{plain}");
    let flags = format!(
        "--data-dir=source --unsafe-no-fsync --bcrypt-cost=4 --listen-client-urls={urls} \
         --advertise-client-urls={urls} --listen-peer-urls=http://{peer} \
         --initial-advertise-peer-urls=http://{peer} --initial-cluster=default=http://{peer} \
         --cert-file=member.crt --key-file=member.key --trusted-ca-file=etcd-ca.crt \
         --client-cert-auth"
    );
    let mut command = etcd::command(cluster.root(), "etcd");
    let mut process =
        Background::start(command.args(flags.split(' ')), &cluster.root().join("source.log"));
    process.wait_output("serving client traffic securely");
    let (secure, plain) =
        (secure.replace("127.0.0.1", "https://localhost"), format!("http://{plain}"));
    for step in ["put a 1", "lease grant 600", "user add 'root:pass word'", "auth enable"] {
        cluster.shell(&format!("{} {step}", etcdctl(&plain))).ok();
    }

    let trusting = format!("{secure} --etcd-cacert etcd-ca.crt");
    import(&cluster, &trusting).fails(4, "--etcd-cert");
    let with_certificate = format!("{trusting} --etcd-cert root.crt --etcd-key root.key one");
    import(&cluster, &with_certificate).fails(2, "--allow-open");
    let with_certificate = format!("{with_certificate} --allow-open");
    assert!(import(&cluster, &with_certificate).ok().starts_with("imported 1 rows and 1 leases"));

    import(&cluster, &plain).fails(7, "--etcd-user");
    let as_root = format!("rdbctl import --timeout 60s --from-etcd {plain} --etcd-user root");
    cluster.shell(&as_root).fails(2, "needs a password");
    cluster.shell(&format!("RDBCTL_ETCD_PASSWORD=no {as_root}")).fails(7, "authentication failed");
    let save = format!("{} --user 'root:pass word' snapshot save auth.db", etcdctl(&plain));
    for line in [
        format!("RDBCTL_ETCD_PASSWORD='pass word' {as_root} two"),
        format!("{save} && rdbctl import auth.db --into saved"),
    ] {
        cluster.shell(&line).fails(2, "rdbctl auth enable --closed");
        cluster.shell(&format!("{line} --allow-open")).ok();
    }
    let from_file = "--etcd-password-file <(echo pass word) --allow-open";
    cluster.shell(&format!("{as_root} {from_file} --into three")).ok();
    assert_eq!(cluster.shell("rdbctl export one two three").ok().lines().count(), 3);
}
