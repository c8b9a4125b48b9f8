//! Snapshots that arrive, and that are asked for, at a node whose only peer is a test.

use std::collections::BTreeMap;

use api::wire::peer::snapshot_server::Snapshot as _;
use api::{ClusterId, GroupId, Incarnation, Member, NodeId};
use tempfile::TempDir;
use tonic::Code;

use super::*;
use crate::membership::generations::Generations;
use crate::membership::identity::{Adopted, Founder, Identity};
use crate::membership::registry::Registry;
use crate::node::Timers;
use crate::node::clock::{ClusterClock, SystemClock};
use crate::node::maps::Maps;
use crate::node::opening::{self, Opened, Site};
use crate::node::space::Space;
use crate::node::storage::{MachineStorage, SnapshotTrigger, StorageOptions};
use crate::transport::peers::{Roster, Seeds};
use crate::transport::switchboard::{PeerName, Running};
use crate::transport::{BoxFuture, BoxStream, Incoming, Transport};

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
async fn chunks_that_lead_elsewhere_are_refused() {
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

/// Leads nowhere.
struct Nowhere;

impl Transport for Nowhere {
    fn dial<'a>(&'a self, _: &'a str, _: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        Box::pin(async { Err(io::ErrorKind::NotConnected.into()) })
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<Box<dyn Incoming>>> {
        Box::pin(std::future::pending())
    }
}

/// The groups of one node, and who takes its peer's calls.
struct Stand {
    group: Arc<Group>,
    transferring: Transferring,
    opened: Opened,
    _data: TempDir,
}

impl Stand {
    async fn open() -> Self {
        let data = tempfile::tempdir().unwrap();
        let mut identity =
            Identity::load_or_create(data.path(), "n1", || Incarnation([1; 16])).unwrap();
        let member = |node_id: NodeId| {
            let name = format!("n{node_id}");
            let incarnation = Incarnation([1; 16]);
            (node_id, Member { peer: format!("{name}:1"), name, incarnation })
        };
        let members = BTreeMap::from([ME, PEER].map(member));
        let founders = members.clone().into_iter();
        let adopted = Adopted {
            cluster_id: CLUSTER,
            node_id: ME,
            groups: 1,
            members: founders.map(|(node_id, member)| Founder { node_id, member }).collect(),
            started: false,
            founded: false,
        };
        identity.adopted = Some(adopted.clone());
        let generations = Generations::load(data.path(), 1).unwrap();
        let transport: Arc<dyn Transport> = Arc::new(Nowhere);
        let seeds = Seeds::new(&transport, "n1", BTreeMap::new());
        let roster = Arc::new(Roster::new(CLUSTER, ME, members, &transport, &seeds));
        let (disk, maps) = (Arc::new(MachineStorage), Maps::of(1 << 26));
        let space = Space::measure(disk.clone(), data.path().to_owned(), (0, 0), maps).unwrap();
        let no_fault = |fault: &disk::Fault| panic!("{fault}");
        let site = Site {
            data: data.path().to_owned(),
            timers: TIMERS,
            storage: STORAGE,
            roster: Arc::clone(&roster),
            clock: Arc::new(ClusterClock::new(Arc::new(SystemClock))),
            space: Arc::new(space),
            disk,
            registry: Registry::new(data.path().to_owned(), identity, generations, no_fault),
            on_fault: Arc::new(no_fault),
        };
        let opened = opening::open(site, adopted).await.unwrap();
        let switchboard = Arc::<Switchboard>::default();
        switchboard.connect(Arc::new(Running { roster, groups: opened.groups.clone() }));
        let group = Arc::clone(&opened.groups[&GROUP]);
        Self { group, transferring: Transferring(switchboard), opened, _data: data }
    }

    async fn offer(&self, name: &str) -> Result<u64, Status> {
        let offer = peer::SnapshotOfferRequest { route: route(), file: name.to_owned(), bytes: 9 };
        let offered = self.transferring.offer(from_peer(offer)).await;
        offered.map(|response| response.into_inner().have_bytes)
    }

    async fn close(self) {
        let Self { group, transferring, opened, _data } = self;
        drop((group, transferring));
        opened.close().await;
    }
}

const TIMERS: Timers = Timers {
    heartbeat: Duration::from_millis(50),
    election_min: Duration::from_millis(200),
    election_max: Duration::from_millis(400),
};

const STORAGE: StorageOptions = StorageOptions {
    map_bytes: 1 << 26,
    log_keep_entries: 10,
    snapshot: SnapshotTrigger { log_bytes: 1, log_bytes_max: 1, disk_millionths: 1 },
    disk_reserve_bytes: 0,
    disk_floor_bytes: 0,
    scrub_window: Duration::from_secs(1),
};

fn route() -> Option<peer::Route> {
    Some(peer::Route::between(CLUSTER, GROUP, PEER, ME))
}

fn from_peer<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.extensions_mut().insert(PeerName("n2".to_owned()));
    request
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offer_touches_nothing_while_another_snapshot_arrives() {
    let stand = Stand::open().await;
    let [one, other] = ["ab", "cd"].map(|digits| format!("state_{}.gz", digits.repeat(32)));
    let arriving = stand.group.store.incoming(&one).unwrap();
    std::fs::write(&arriving, b"half").unwrap();
    assert_eq!(stand.offer(&one).await.unwrap(), 4);

    let alone = Arc::clone(&stand.group.arrival).try_acquire_owned().unwrap();
    assert_eq!(stand.offer(&other).await.unwrap_err().code(), Code::Unavailable);
    assert!(arriving.exists());
    drop(alone);
    assert_eq!(stand.offer(&other).await.unwrap(), 0);
    assert!(!arriving.exists(), "one transfer at a time");
    stand.close().await;
}

#[tokio::test]
async fn what_arrived_is_installed_though_its_sender_went_away() {
    let arrival = Arc::new(tokio::sync::Semaphore::new(1));
    let alone = Arc::clone(&arrival).try_acquire_owned().unwrap();
    let (end, ended) = tokio::sync::oneshot::channel::<()>();
    let mut arriving = Box::pin(to_its_end(alone, async { ended.await.map_err(failed_to_end) }));
    assert!(futures::poll!(&mut arriving).is_pending());
    drop(arriving);
    tokio::task::yield_now().await;
    assert_eq!(arrival.available_permits(), 0, "nobody else may come");
    end.send(()).unwrap();
    let _free = arrival.acquire().await.unwrap();
}

fn failed_to_end(_: tokio::sync::oneshot::error::RecvError) -> Status {
    Status::aborted("the test is over")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_without_a_snapshot_takes_one_for_who_lost_its_state() {
    let stand = Stand::open().await;
    assert!(stand.group.store.newest_snapshot().unwrap().is_none());
    let request = peer::SnapshotFetchRequest { route: route(), at_least: 0 };
    let mut chunks = stand.transferring.fetch(from_peer(request)).await.unwrap().into_inner();
    let header = chunks.next().await.unwrap().unwrap().header.unwrap();
    assert_eq!(header.file, stand.group.store.newest_snapshot().unwrap().unwrap().name());
    drop(chunks);
    stand.close().await;
}
