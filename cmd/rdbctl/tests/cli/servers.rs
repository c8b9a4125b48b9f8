//! Runs real API servers in the test process, in front of one in-memory fake node.

#![allow(unreachable_pub, reason = "pub reads as 'for the tests' here")]

use std::path::Path;
use std::sync::Arc;

use api::status::{
    GroupStatus, NodeStatus, ReplicaState, ReplicaStatus, SnapshotStatus, Status, StorageStatus,
};
use fake::Fake;
use server::Options;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use crate::process::ran;

/// Servers that share one fake node, and therefore the same rows.
pub struct Servers {
    pub fake: Arc<Fake>,
    /// The addresses, as `--endpoints` takes them.
    pub endpoints: String,
    /// Dropping the runtime stops the servers.
    _runtime: Runtime,
}

impl Servers {
    pub fn open(count: usize) -> Self {
        Self::open_with(count, None)
    }

    /// Starts servers that keep the operator's one-time code in the file `code`.
    pub fn open_with(count: usize, code: Option<&Path>) -> Self {
        let runtime = Runtime::new().unwrap();
        let fake = Arc::new(Fake::default());
        let endpoints = runtime.block_on(async {
            let mut endpoints = Vec::new();
            for n in 0..count {
                let admin_code_file = code.map(Path::to_owned);
                let options = Options { admin_code_file, ..Options::new(format!("n{n}")) };
                let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
                endpoints.push(format!("http://{}", listener.local_addr().unwrap()));
                fake::serve(Arc::clone(&fake), options, listener, None, CancellationToken::new());
            }
            endpoints.join(",")
        });
        Self { fake, endpoints, _runtime: runtime }
    }

    /// Sets the status that the node reports from now on.
    pub fn knows(&self, status: Status) {
        *self.fake.known.lock() = Some(status);
    }

    /// Starts another node of [`whole`], whose status these servers relay.
    pub fn add_peer(&self, node_id: u64) -> Self {
        let peer = Self::open(1);
        peer.knows(Status { node: format!("n{}", node_id - 1), node_id, ..whole() });
        // A server can report to its peers once it responds.
        assert_eq!(ran(&["nodes", "-e", &peer.endpoints], b"").0, 0);

        self.fake.peers.lock().push(Arc::clone(&peer.fake));
        peer
    }
}

/// The status of a healthy cluster of three nodes and one data group, as its first node reports it.
pub fn whole() -> Status {
    let names = ["n0", "n1", "n2"];
    let node = |(name, node_id): (&str, u64)| NodeStatus {
        name: name.to_owned(),
        node_id,
        reachable: true,
    };
    let group = |gid, shards| GroupStatus {
        gid,
        leader: Some("n0".to_owned()),
        term: 1,
        committed: 9,
        applied: 9,
        shards,
        state_bytes: Some(4 << 20),
        snapshot: (gid == 1).then(|| SnapshotStatus {
            index: 7,
            bytes: 5_000,
            file: "state_7.gz".to_owned(),
        }),
        replicas: names
            .map(|name| ReplicaStatus {
                node: name.to_owned(),
                applied: Some(9),
                state: if name == "n0" { ReplicaState::Leader } else { ReplicaState::Follower },
            })
            .into(),
    };
    Status {
        cluster_id: "c1".to_owned(),
        node: "n0".to_owned(),
        node_id: 1,
        ready: true,
        reason: None,
        cluster: None,
        auth: None,
        storage: Some(StorageStatus {
            log_bytes: Some(3 << 20),
            free_bytes: 5 << 30,
            reserve_bytes: 512 << 20,
        }),
        nodes: names.into_iter().zip(1..).map(node).collect(),
        groups: vec![group(0, 0), group(1, 1024)],
    }
}
