//! Tests of receiving and fetching snapshots, on a node whose only peer is the test.

use std::collections::BTreeMap;

use api::wire::peer::snapshot_server::Snapshot as _;
use api::{ClusterId, GroupId, Incarnation, Member, NodeId};
use tempfile::TempDir;
use tonic::Code;

use super::*;
use crate::consensus::Timers;
use crate::group::view::Cluster;
use crate::host::clock::{ClusterClock, SystemClock};
use crate::host::storage::{MachineStorage, Storage};
use crate::identity::{Adopted, InitialMember};
use crate::start::{self, Surroundings, Watermark};
use crate::transport::peers::Peers;
use crate::transport::{BoxFuture, BoxStream, Incoming, PeerName, Transport};

const CLUSTER: ClusterId = ClusterId([1; 16]);
const GROUP: GroupId = GroupId(1);
const ME: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);

async fn received(bytes: u64, chunks: &[(u64, &'static [u8])]) -> Result<Vec<u8>, Status> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("arriving");
    let chunks = chunks.iter().map(|(offset, data)| {
        Ok(peer::SnapshotChunk { header: None, offset: *offset, data: (*data).into() })
    });
    receive(&path, bytes, stream::iter(chunks)).await?;
    Ok(std::fs::read(&path).unwrap())
}

#[tokio::test]
async fn chunks_add_up_and_may_overlap() {
    let whole = received(5, &[(0, b"abc"), (1, b"bcd"), (4, b"e")]).await;
    assert_eq!(whole.unwrap(), b"abcde");
}

#[tokio::test]
async fn chunks_that_do_not_continue_the_transfer_are_rejected() {
    let wrong: [&[(u64, &[u8])]; 6] = [
        &[],
        &[(1, b"a")],
        &[(0, b"")],
        &[(0, b"abcdef")],
        &[(0, b"abc"), (4, b"e")],
        &[(u64::MAX, b"ab")],
    ];
    for chunks in wrong {
        assert!(received(5, chunks).await.is_err(), "{chunks:?}");
    }
}

/// A transport that never connects.
struct Nowhere;

impl Transport for Nowhere {
    fn dial<'a>(&'a self, _: &'a str, _: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        Box::pin(async { Err(io::ErrorKind::NotConnected.into()) })
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<Box<dyn Incoming>>> {
        Box::pin(std::future::pending())
    }
}

/// One replica, and the service that handles its peer's calls.
struct Fixture {
    group: Arc<Group>,
    transferring: SnapshotService,
    wal: wal::Wal,
    _data: TempDir,
}

impl Fixture {
    async fn open() -> Self {
        let data = tempfile::tempdir().unwrap();
        let member = |node_id: NodeId| {
            let name = format!("n{node_id}");
            let incarnation = Incarnation([1; 16]);
            (node_id, Member { peer: format!("{name}:1"), name, incarnation })
        };
        let members = BTreeMap::from([ME, PEER].map(member));
        let initial_members = members.clone().into_iter();
        let adopted = Adopted {
            cluster_id: CLUSTER,
            node_id: ME,
            groups: 1,
            members: initial_members
                .map(|(node_id, member)| InitialMember { node_id, member })
                .collect(),
            started: false,
            founded: false,
            topology: None,
        };
        let peers = Peers::new(Arc::new(Nowhere), "n1", BTreeMap::new());
        let cluster = Arc::new(Cluster::new(&adopted, Arc::new(peers)));

        let incarnation = Incarnation([1; 16]);
        let identity = wal::Identity { cluster: CLUSTER, incarnation };
        let options = wal::Options { map_bytes: MAP_BYTES, ..wal::Options::default() };
        let stored = MachineStorage.open_log(&data.path().join("log"), MAP_BYTES).unwrap();
        let driver = MachineStorage.log_driver();
        let wal = wal::Wal::on_store(stored, identity, options, driver, |fault| panic!("{fault}"));
        let wal = wal.unwrap();

        let log = start::open_log(&wal, GROUP).unwrap();
        let watermark =
            Arc::new(Watermark { flushed: wal.flushed(GROUP), log: Some(log.reader()) });
        let options =
            state::OpenOptions::new(CLUSTER, GROUP, incarnation, String::new(), watermark);
        let options = state::OpenOptions { map_bytes: MAP_BYTES, ..options };
        let space = Arc::new(space::Space::new(options.thresholds, MAP_BYTES as u64, u64::MAX));
        let store = state::Store::open(&data.path().join("state"), options).unwrap();

        let surroundings = Surroundings {
            cluster: Arc::clone(&cluster),
            adopted,
            space,
            clock: Arc::new(ClusterClock::new(Arc::new(SystemClock))),
            timers: TIMERS,
            may_lack_writes: false,
        };
        let group = start::replica(surroundings, log, store).await.unwrap();
        let transferring = SnapshotService(Arc::default());
        transferring.0.set(Some(cluster));
        Self { group, transferring, wal, _data: data }
    }

    async fn offer(&self, name: &str) -> Result<u64, Status> {
        let offer = peer::SnapshotOfferRequest {
            route: route(),
            file: name.to_owned(),
            bytes: 9,
            raw_bytes: 9,
        };
        let offered = self.transferring.offer(from_peer(offer)).await;
        offered.map(|response| response.into_inner().have_bytes)
    }

    async fn close(self) {
        assert!(start::stop(&self.group).await);
        self.wal.close().unwrap();
    }
}

const TIMERS: Timers = Timers {
    heartbeat: Duration::from_millis(50),
    election_min: Duration::from_millis(200),
    election_max: Duration::from_millis(400),
};

const MAP_BYTES: usize = 1 << 26;

fn route() -> Option<peer::Route> {
    Some(peer::Route::between(CLUSTER, GROUP, PEER, ME))
}

fn from_peer<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    let name = PeerName("n2".to_owned());
    request
        .extensions_mut()
        .insert(crate::transport::Connection { name, open: Default::default() });
    request
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offer_touches_nothing_while_another_snapshot_arrives() {
    let fixture = Fixture::open().await;
    let [one, other] = ["ab", "cd"].map(|digits| format!("state_{}.gz", digits.repeat(32)));
    let arriving = fixture.group.store.incoming(&one).unwrap();
    std::fs::write(&arriving, b"half").unwrap();
    assert_eq!(fixture.offer(&one).await.unwrap(), 4);

    let permit = Arc::clone(&fixture.group.arrival).try_acquire_owned().unwrap();
    assert_eq!(fixture.offer(&other).await.unwrap_err().code(), Code::Unavailable);
    assert!(arriving.exists());
    drop(permit);
    assert_eq!(fixture.offer(&other).await.unwrap(), 0);
    assert!(!arriving.exists(), "one transfer at a time");
    fixture.close().await;
}

#[tokio::test]
async fn a_snapshot_install_continues_after_its_sender_disconnects() {
    let arrival = Arc::new(tokio::sync::Semaphore::new(1));
    let permit = Arc::clone(&arrival).try_acquire_owned().unwrap();
    let (end, ended) = tokio::sync::oneshot::channel::<()>();
    let mut arriving = Box::pin(run_detached(permit, async { ended.await.map_err(failed_to_end) }));
    assert!(futures::poll!(&mut arriving).is_pending());
    drop(arriving);
    tokio::task::yield_now().await;
    assert_eq!(arrival.available_permits(), 0, "no other transfer may start");
    end.send(()).unwrap();
    let _free = arrival.acquire().await.unwrap();
}

fn failed_to_end(_: tokio::sync::oneshot::error::RecvError) -> Status {
    Status::aborted("the test is over")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_without_a_snapshot_takes_one_for_who_lost_its_state() {
    let fixture = Fixture::open().await;
    assert!(fixture.group.store.newest_snapshot().unwrap().is_none());
    let request = peer::SnapshotFetchRequest { route: route(), ..Default::default() };
    let mut chunks = fixture.transferring.fetch(from_peer(request)).await.unwrap().into_inner();
    let header = chunks.next().await.unwrap().unwrap().header.unwrap();
    assert_eq!(header.file, fixture.group.store.newest_snapshot().unwrap().unwrap().name());
    drop(chunks);
    fixture.close().await;
}

/// openraft panics if it purges entries that wait to be applied (its issue 2116). That requires a
/// second install while the first one's purge is pending, and our installs run sequentially.
#[tokio::test(flavor = "multi_thread")]
async fn snapshots_that_overtake_commits_are_installed() {
    use openraft::entry::RaftEntry;
    use openraft::raft::AppendEntriesRequest;

    use crate::consensus::{Entry, EntryContent};

    let (ahead, behind) = (Fixture::open().await, Fixture::open().await);
    let vote = Vote::new_committed(1, PEER);
    let id = |index| state::membership::log_id(1, PEER, index);
    let commit = async |node: &Fixture, first: u64, last: u64| {
        let entries = (first..=last).map(|at| Entry::new(id(at), EntryContent::Blank)).collect();
        let (prev_log_id, leader_commit) = (first.checked_sub(1).map(id), Some(id(last)));
        let request = AppendEntriesRequest { vote, prev_log_id, entries, leader_commit };
        node.group.handle.append(stream::iter([request])).next().await.unwrap().unwrap().unwrap();
    };
    for first in (0..1_000).step_by(50) {
        commit(&ahead, first, first + 49).await;
        let deadline = tokio::time::Instant::now() + STALL_MAX;
        ahead.group.wait_applied(id(first + 49).into(), deadline).await.unwrap();
        let file = ahead.group.store.take_snapshot().await.unwrap();
        std::fs::copy(file.path(), behind.group.store.incoming(&file.name()).unwrap()).unwrap();
        let snapshot = accept(&behind.group, vote.leader_id.node_id, file.name()).await.unwrap();
        let install = async {
            tokio::time::sleep(Duration::from_micros(first % 200 * 10)).await;
            behind.group.handle.install(vote, snapshot).await.unwrap();
        };
        tokio::join!(commit(&behind, first, first + 20), install);
        assert_eq!(behind.group.applied_index(), first + 49);
    }
    tokio::join!(ahead.close(), behind.close());
}

#[test]
fn a_deposed_leader_sends_no_state_of_a_later_term() {
    let vote = Vote::new_committed(2, ME);
    let may_send = |term| send::check_term(Some(state::membership::log_id(term, ME, 9)), &vote);
    assert_eq!([1, 2, 3].map(|term| may_send(term).is_ok()), [true, true, false]);
}
