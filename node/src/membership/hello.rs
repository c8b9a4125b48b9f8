//! The hello exchange, by which nodes identify themselves to each other.
//!
//! It carries a node's wall time, free space, waits, cluster version and directory generation.
//! The response includes the topology if the caller's is older, so a node learns of new nodes, and
//! of its own removal, without the meta group. The timing of the exchange gives the round trip time
//! to the peer.
//!
//! # Invariants
//!
//! * UPGRADE-3: a peer that supports less than the cluster version, or than the minimum version,
//!   counts as absent. Its responses are ignored, and it exchanges no messages of any group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tonic::{Request, Response, Status};

use api::topology::{self};
use api::version;
use api::wire::peer;
use api::wire::peer::founding_client::FoundingClient;
use api::wire::peer::founding_server::Founding;
use api::wire::peer::hello_response::State;
use api::{ClusterId, GroupId, Incarnation, majority};
use raft::group::registry::{connection, peer_name};
use raft::group::view::Cluster;
use raft::identity::generations::Generation;
use raft::identity::registry::is_same_incarnation;
use raft::identity::{Identity, invitation};
use raft::transport::Connection;
use raft::transport::latency::Latency;
use raft::transport::peers::Peer;
use runtime::throttle::Throttle;

use crate::membership::{bootstrap, joining};
use crate::shared::Node;
use crate::shared::Router;

/// How long a hello may take on a local network.
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the timeout of a hello to this peer, which allows for connection setup.
pub(super) fn hello_timeout(peer: &Peer) -> Duration {
    HELLO_TIMEOUT + 3 * peer.round_trip()
}

/// The hello responses by node name. A node that did not respond has `None`.
pub type HelloResponses = BTreeMap<String, Option<peer::HelloResponse>>;

/// Handles hello, adopt and join requests.
pub(crate) struct MembershipService {
    router: Arc<Router>,
    /// Rate-limits the log lines about rejected callers.
    log: Throttle,
}

#[tonic::async_trait]
impl Founding for MembershipService {
    async fn hello(
        &self,
        request: Request<peer::HelloRequest>,
    ) -> Result<Response<peer::HelloResponse>, Status> {
        let node = &self.router.node;
        let shown = peer_name(&request)?.0;
        let caller = request.get_ref();
        if caller.name != shown {
            if let Some(left_out) = self.log.pass(Instant::now()) {
                let claimed = &caller.name;
                tracing::warn!(claimed, shown, left_out, "rejected a hello with the wrong name");
            }
            return Err(Status::permission_denied("hello name does not match the certificate"));
        }
        let incarnation = read_incarnation(&caller.incarnation)?;

        let mut hello = hello_of(&node.registry.identity(), node.wall_ms());
        node.space.report().add_to(&mut hello);
        hello.shrinking = *node.shrinking_until.lock() > Some(tokio::time::Instant::now());
        let restoring = node
            .member
            .get()
            .map_or(node.options.restoring, |cluster| cluster.topology().restoring);
        hello.restoring = bootstrap::named(restoring);
        hello.slow_disk = node.avoids_leading();
        let round_trip = node.peers.round_trips().own;
        hello.round_trip_ms = u32::try_from(round_trip.as_millis()).unwrap_or(u32::MAX);
        hello.machine.clone_from(&node.machine);
        hello.zone = node.options.zone.as_ref().map(ToString::to_string).unwrap_or_default();
        hello.process = node.registry.generation().process;
        hello.etcd_stores.clone_from(&node.options.etcd_stores);
        hello.ips = node.peers.report_ips(&caller.wanted_ips);
        // Without this, a starting node of release 0.6.0 would not wait for a majority's consent.
        hello.checks_starts = true;
        hello.running = node.running_processes();
        let meta = node.member.get().and_then(|cluster| cluster.meta().ok());
        hello.rights_version = meta.map_or(0, |meta| meta.auth.version());

        // Only members have a generation.
        let is_ours = caller.cluster == hello.cluster;
        let has_generation = caller.generation > 0 || caller.unraised_generation.is_some();
        let is_member = has_generation && shown != hello.name;
        match node.member.get() {
            Some(cluster) if is_member && is_ours => {
                let connection = connection(&request)?;
                self.handle_member(cluster, connection, caller, incarnation, &mut hello).await?;
            }
            Some(cluster) => {
                if let Some(other) = other_cluster(cluster, &caller.cluster) {
                    node.foreign.record(&shown, other);
                    if caller.claims_receiver {
                        node.foreign.record_claim(&shown, other, cluster.view().nodes.len());
                    }
                }
            }
            None => {
                if is_member {
                    let peer = node.peers.register(&shown);
                    peer.contact.called(incarnation, caller.topology_version);
                    peer.set_address(&caller.address);
                }
                hello.knows_member = node.peers.knows_member() || node.former_cluster.is_some();
                hello.bootstrap_veto = node.options.bootstrap_veto.clone().unwrap_or_default();
            }
        }
        Ok(Response::new(hello))
    }

    async fn adopt(
        &self,
        request: Request<peer::AdoptRequest>,
    ) -> Result<Response<peer::AdoptResponse>, Status> {
        let node = &self.router.node;
        let shown = peer_name(&request)?.0;
        if !node.peers.seeds().contains_key(&shown) {
            return Err(Status::permission_denied(format!("{shown} is not in peer.seeds")));
        }
        if let Some(cluster) = node.former_cluster {
            let why_not = format!("this node joins only cluster {cluster}, which removed it");
            return Ok(Response::new(peer::AdoptResponse { adopted: false, why_not }));
        }

        let adopted = invitation::read(request.into_inner())?;
        let done = node.registry.write(move |registry| registry.adopt(adopted)).await;
        let why_not = done.err().unwrap_or_default();
        Ok(Response::new(peer::AdoptResponse { adopted: why_not.is_empty(), why_not }))
    }

    async fn join(
        &self,
        request: Request<peer::JoinRequest>,
    ) -> Result<Response<peer::JoinResponse>, Status> {
        let name = peer_name(&request)?.0;
        let peer::JoinRequest { cluster, incarnation, address } = request.into_inner();
        let member =
            api::Member { name, peer: address, incarnation: read_incarnation(&incarnation)? };
        let admitted = joining::admit(&self.router, &cluster, member).await;
        admitted.map(Response::new).map_err(Status::failed_precondition)
    }

    async fn echo(
        &self,
        request: Request<peer::Padding>,
    ) -> Result<Response<peer::Padding>, Status> {
        Ok(Response::new(request.into_inner()))
    }
}

impl MembershipService {
    pub(crate) fn new(router: Arc<Router>) -> Self {
        Self { router, log: Throttle::default() }
    }

    /// Handles a hello from a member of this cluster: checks its generation, and adds the topology
    /// to the response if the caller's is older.
    async fn handle_member(
        &self,
        cluster: &Cluster,
        connection: &Connection,
        caller: &peer::HelloRequest,
        incarnation: Incarnation,
        hello: &mut peer::HelloResponse,
    ) -> Result<(), Status> {
        let node = &self.router.node;
        let view = cluster.view();
        let required = required_version(Some(cluster));
        if caller.level < required {
            hello.required_level = required;
            return Ok(());
        }

        let member = view.nodes.iter().find(|(_, member)| {
            member.name == caller.name && is_same_incarnation(member.incarnation, incarnation)
        });
        if let Some((id, _)) = member {
            let checked = node.check_process(cluster, *id, incarnation, caller, hello).await;
            checked.map_err(Status::unavailable)?;
        }
        if hello.contested {
            return Ok(());
        }

        hello.lone_seeds = cluster.has_lone_seeds();
        if caller.topology_version < view.topology.version {
            hello.topology = topology::encode(&*view.topology);
        }
        // A caller with a newer topology is greeted in return, even if this node does not know it.
        if hello.remembered || (member.is_none() && caller.topology_version > view.topology.version)
        {
            let peer = node.peers.register(&caller.name);
            if hello.remembered && caller.unraised_generation.is_none() {
                peer.contact.called_on(connection.open.clone());
                peer.contact.reported(incarnation, caller.progress.as_ref());
                hello.progress = node.progress_report(&peer);
            }
            peer.contact.called(incarnation, caller.topology_version);
            peer.contact.set_etcd_stores(&caller.etcd_stores);
            peer.set_address(&caller.address);
        }
        Ok(())
    }
}

/// Returns the cluster version that a peer must support to take part (UPGRADE-3).
fn required_version(cluster: Option<&Cluster>) -> u32 {
    let current = cluster.map_or(0, |cluster| cluster.topology().cluster_version);
    current.max(version::MINIMUM)
}

/// Returns the cluster id in a hello, if there is one and it is not that of `own`.
fn other_cluster(own: &Cluster, id: &[u8]) -> Option<ClusterId> {
    ClusterId::try_from(id).ok().filter(|id| *id != own.id)
}

/// Whether the cluster has a member with this name, and a meta majority. The leftovers of a cluster
/// that was replaced by a restore have no majority, and so cannot stop its successor.
fn claims(cluster: &Cluster, name: &str) -> bool {
    let view = cluster.view();
    let voters = view.voters(GroupId::META);
    view.nodes.values().any(|member| member.name == name)
        && !voters.is_empty()
        && majority::agrees(voters, |id| cluster.is_reachable(id))
}

pub(super) fn read_incarnation(bytes: &[u8]) -> Result<Incarnation, Status> {
    Incarnation::try_from(bytes).map_err(|_| Status::invalid_argument("invalid incarnation"))
}

pub(super) fn hello_of(identity: &Identity, wall_ms: u64) -> peer::HelloResponse {
    let mut hello = peer::HelloResponse {
        name: identity.name.clone(),
        incarnation: Bytes::copy_from_slice(&identity.incarnation.0),
        wall_ms,
        level: version::latest(),
        ..peer::HelloResponse::default()
    };
    hello.set_state(State::Empty);

    if let Some(adopted) = &identity.adopted {
        hello.set_state(if adopted.founded { State::Founded } else { State::Adopted });
        hello.cluster = Bytes::copy_from_slice(&adopted.cluster_id.0);
        hello.node = adopted.node_id.0;
        hello.members = adopted.members().map(peer::Member::from).collect();
        hello.groups = adopted.groups;
    }
    hello
}

impl Node {
    /// Sends a hello concurrently to the seeds, the members, and callers with a newer topology.
    pub async fn greet_all(&self) -> HelloResponses {
        let seeds = self.peers.seeds();
        let view = self.member.get().map(|cluster| cluster.view());
        let version = view.as_ref().map(|view| view.topology.version);
        let mut peers = self.peers.all();
        peers.retain(|peer| {
            let mut members = view.iter().flat_map(|view| view.nodes.values());
            seeds.contains_key(&peer.name)
                || members.any(|member| member.name == peer.name)
                || peer.contact.version() > version
        });
        drop(view);
        let greet = |peer: Arc<Peer>| async move { (peer.name.clone(), self.greet(&peer).await) };
        let responses = futures::future::join_all(peers.iter().cloned().map(greet)).await;
        self.peers.update_round_trips(&peers);
        responses.into_iter().collect()
    }

    /// Sends a hello to one node and records the response. A response under another node name, from
    /// a clone, or from a release that is too old, is ignored.
    pub async fn greet(&self, peer: &Peer) -> Option<peer::HelloResponse> {
        let is_asking = self.is_asking.load(Ordering::Relaxed);
        let Generation { incarnation, number, process } = self.registry.generation();
        let cluster = self.member.get();
        let sent = tokio::time::Instant::now();
        let sent_ms = self.wall_ms();
        let request = peer::HelloRequest {
            name: self.options.name.clone(),
            address: self.peers.own_address(),
            incarnation: Bytes::copy_from_slice(&incarnation.0),
            wall_ms: sent_ms,
            generation: if is_asking { 0 } else { number },
            unraised_generation: is_asking.then_some(number),
            running: self.running_processes(),
            progress: self.progress_report(peer),
            process,
            cluster: cluster
                .map(|cluster| Bytes::copy_from_slice(&cluster.id.0))
                .unwrap_or_default(),
            topology_version: cluster.map_or(0, |cluster| cluster.topology().version),
            level: version::latest(),
            claims_receiver: cluster.is_some_and(|cluster| claims(cluster, &peer.name)),
            etcd_stores: self.options.etcd_stores.clone(),
            wanted_ips: self.peers.wanted_ips(),
        };

        let mut client = FoundingClient::new(peer.control.clone());
        let response = tokio::time::timeout(hello_timeout(peer), client.hello(request)).await;
        let hello = response.ok().and_then(Result::ok).map(Response::into_inner);
        let mut hello = hello.filter(|hello| hello.name == peer.name && !self.is_from_clone(hello));

        let required = required_version(cluster.map(Arc::as_ref));
        if let Some(too_old) = hello.take_if(|hello| hello.level < required) {
            if peer.contact.responded_too_old(too_old) {
                let name = &peer.name;
                let advice =
                    version::upgrade_advice(cluster.map_or(0, |it| it.topology().cluster_version));
                tracing::warn!(peer = name, "the release of {name} is too old; {advice}");
            }
            return None;
        }

        let accepted = hello.as_ref().filter(|hello| !hello.contested);
        let traffic = self.peers.traffic(&peer.name);
        if let Some(hello) = accepted {
            peer.blockages.control.clear();
            if let Ok(incarnation) = read_incarnation(&hello.incarnation) {
                peer.contact.reported(incarnation, hello.progress.as_ref());
            }
            traffic.round_trips.record(sent.elapsed());
            peer.contact.measured(Latency::from_hello(sent_ms, sent.elapsed(), hello.wall_ms));
            if let Some(other) = cluster.and_then(|own| other_cluster(own, &hello.cluster)) {
                self.foreign.record(&peer.name, other);
            } else {
                self.peers.learn_ips(&hello.ips);
            }
        } else {
            traffic.failed_hellos.add();
        }

        peer.contact.responded(accepted);
        hello
    }
}
