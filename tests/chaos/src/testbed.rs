//! The cluster under test: five nodes, a guest node and the proxy, with checks of their status.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::cluster::Overview;
use api::status::Status;
use futures::future::join_all;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use tests::ca::{Leaf, TestCa};
use tests::node::Described;
use tests::{Client, Credentials, Node, Protocol, binary};
use tokio::time::sleep;

use crate::archive::Archive;
use crate::clock::WallClock;
use crate::context::Context;
use crate::gateway_launcher;
use crate::member::Member;
use crate::plan::{GUEST, HOSTS, NODES, Plan, Settings, Slow};
use crate::proxy::ProxyProcess;
use crate::sandbox::{self, Sandbox};
use crate::topology;
use crate::upgrade::Release;

const HTTPS_PORT: u16 = 8443;
const PEER_PORT: u16 = 7402;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long finding a leader may take, under load and after a fault.
const LEADER_MAX: Duration = Duration::from_secs(20);

/// The cluster of a run. Dropping it kills all processes and removes the sandbox.
#[derive(Debug)]
pub struct Testbed {
    /// The state shared with the clients.
    pub context: Arc<Context>,
    /// The nodes and the guest. Declared before the sandbox, so that they are dropped first.
    pub hosts: Vec<Member>,
    /// The nodes' network, file systems and cgroups.
    pub sandbox: Sandbox,
    /// The proxy, if HAProxy is installed.
    pub proxy: Option<ProxyProcess>,
    /// The destination of the continuous backup, if the plan has one.
    pub archive: Option<Archive>,
    /// The node with a permanently slow clock, if any.
    pub slow: Option<usize>,
    /// Only the holder of this lock submits operations on groups and shards.
    pub(crate) resharding: tokio::sync::Mutex<()>,
    /// `cluster.replicas`.
    pub(crate) replicas: usize,
    /// An operator's certificate.
    operator: Credentials,
    /// The newest overview that any node has reported.
    overview: Mutex<Overview>,
}

impl Testbed {
    /// Creates the sandbox and the certificates below `root`, and starts every node.
    ///
    /// # Errors
    ///
    /// If the sandbox, the proxy or the slow clock cannot be set up.
    pub fn start(plan: &Plan, root: &Path) -> Result<Self, String> {
        let testbed = Self::make(plan, root)?;
        if let Some(Slow { node, seconds }) = plan.slow {
            let member = testbed.member(node);
            let clock = WallClock::of(member)?;
            clock.set(-seconds)?;
            member.set_environment(clock.environment());
        }
        testbed.start_stopped();
        Ok(testbed)
    }

    /// Creates the sandbox and the certificates below `root`, without starting any node.
    ///
    /// # Errors
    ///
    /// If the sandbox or the proxy cannot be set up.
    pub fn make(plan: &Plan, root: &Path) -> Result<Self, String> {
        let sandbox = Sandbox::make(root)?;
        let authority = TestCa::new(root, "ca");
        let names: Vec<_> = (0..HOSTS).map(|n| format!("rdb_replica_{n}")).collect();
        let base = |n| format!("https://{}:{HTTPS_PORT}", sandbox.address(n));
        let proxy = ProxyProcess::is_offered().then(|| make_proxy(root, &authority, &sandbox));
        let proxy = proxy.transpose()?;
        let nodes = names.iter().enumerate().map(|(n, name)| (name.clone(), base(n)));
        let endpoints = nodes.chain(proxy.as_ref().map(|proxy| ("proxy".to_owned(), proxy.base())));
        let endpoints = endpoints.collect();
        let context = Arc::new(Context::new(endpoints, authority.ca.clone(), plan.load.clone()));
        let archive = plan.settings.archives.then(|| Archive::make(root)).transpose()?;
        let seed = |n| format!("rdb_replica_{n}={}:{PEER_PORT}", sandbox.host(n));
        let mut hosts = Vec::new();
        for (n, name) in names.iter().enumerate() {
            // The guest has one initial member as a seed, and is not a seed of any other node.
            let seeds = if n == GUEST { NODES - 1..HOSTS } else { 0..NODES };
            let seeds = seeds.map(seed).collect::<Vec<_>>().join(",");
            let address = sandbox.address(n).to_string();
            let _files =
                authority.issue(name, &Leaf { address: Some(&address), ..Leaf::node(name) });
            let mut command = command(root, (n, name), &address, &seeds, &plan.settings);
            command.extend(archive.iter().flat_map(Archive::flags));
            let described = Described {
                name: name.clone(),
                node_id: 0,
                pid: 0,
                https: base(n),
                peer: format!("{address}:{PEER_PORT}"),
                data: sandbox::disk(root, n).join("data"),
                command,
            };
            let log = root.join(format!("{name}.log"));
            let node = Node::new(n, &described, &authority.ca, log);
            let member = Member::new(n, node, root, Arc::clone(&context));
            let release = if n == GUEST { Release::This } else { Release::Previous };
            member.set_program(&plan.program(release))?;
            hosts.push(member);
        }
        let slow = plan.slow.map(|slow| slow.node);
        let (replicas, (resharding, overview)) = (plan.settings.replicas, Default::default());
        let leaf = Leaf { role: Some("admin"), ..Leaf::node("operator") };
        let operator = Credentials {
            certificate: Some(authority.issue("operator", &leaf)),
            ..Credentials::default()
        };
        Ok(Self {
            context,
            hosts,
            sandbox,
            proxy,
            archive,
            slow,
            resharding,
            replicas,
            operator,
            overview,
        })
    }

    /// Returns a client of node `n` that has an operator's certificate.
    pub fn operator(&self, n: usize) -> Client {
        Client::with_credentials(
            self.member(n).node.client.base(),
            &self.context.ca,
            Protocol::Http1,
            &self.operator,
        )
    }

    /// The nodes that take part.
    pub fn members(&self) -> impl DoubleEndedIterator<Item = &Member> {
        self.hosts.iter().take(self.context.nodes())
    }

    /// Starts every node that does not run.
    pub fn start_stopped(&self) {
        self.members().for_each(|member| member.start(&self.sandbox));
    }

    /// Returns node `n`.
    pub fn member(&self, n: usize) -> &Member {
        self.hosts.get(n).expect("the index is below HOSTS")
    }

    /// Fetches each node's status. A node that does not respond yields `None`.
    pub async fn statuses(&self) -> Vec<Option<Status>> {
        let requests = self.members().map(|member| member.node.status());
        let statuses: Vec<_> = join_all(requests).await.into_iter().map(Result::ok).collect();
        let mut newest = self.overview.lock();
        for shown in statuses.iter().flatten().filter_map(|status| status.cluster.as_ref()) {
            if (shown.version, shown.config) >= (newest.version, newest.config) {
                newest.clone_from(shown);
            }
        }
        statuses
    }

    /// The newest overview among all [`statuses`](Self::statuses) so far.
    pub fn overview(&self) -> Overview {
        self.overview.lock().clone()
    }

    /// The voters of a group, according to the newest overview.
    pub fn voters(&self, gid: u32) -> Vec<usize> {
        let overview = self.overview.lock();
        let names = topology::voters(&overview, gid);
        let voters = self.members().filter(|member| names.contains(&member.node.name.as_str()));
        voters.map(|member| member.n).collect()
    }

    /// Whether every group has a majority without these nodes.
    pub fn is_minority(&self, nodes: &[usize]) -> bool {
        let mut groups = self.groups().into_iter().map(|gid| self.voters(gid));
        groups.all(|voters| 2 * voters.iter().filter(|n| nodes.contains(n)).count() < voters.len())
    }

    /// All groups in the newest overview, oldest first: the meta group, then the data groups.
    pub fn groups(&self) -> Vec<u32> {
        self.overview.lock().groups.iter().map(|group| group.gid).collect()
    }

    /// The groups that own shards.
    pub fn owners(&self) -> Vec<u32> {
        let overview = self.overview.lock();
        overview.groups.iter().filter(|group| group.shards > 0).map(|group| group.gid).collect()
    }

    /// Waits until a majority of a group's replicas name the same leader, and returns it.
    ///
    /// # Errors
    ///
    /// If the replicas do not agree in time, or the group is removed.
    pub async fn leader(&self, gid: u32) -> Result<usize, String> {
        let start = Instant::now();
        loop {
            let statuses = self.statuses().await;
            let named = |member: &&Member| {
                let name = Some(member.node.name.as_str());
                let says = |status: &&Status| status.leader(gid) == name;
                statuses.iter().flatten().filter(says).count() > self.replicas / 2
            };
            if let Some(leader) = self.members().find(named) {
                return Ok(leader.n);
            }
            if start.elapsed() > LEADER_MAX || !self.groups().contains(&gid) {
                return Err(format!("no agreement on the leader of group {gid}"));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns all nodes except those in `than`, in random order.
    pub fn others(&self, rng: &mut SmallRng, than: &[usize]) -> Vec<usize> {
        let mut order: Vec<usize> = (0..NODES).filter(|n| !than.contains(n)).collect();
        order.shuffle(rng);
        order
    }

    /// Waits until every node is ready, no replica moves, and the replicas of every group agree
    /// on a leader.
    ///
    /// # Errors
    ///
    /// If `limit` expires. The error names the unmet condition.
    pub async fn wait_serving(&self, limit: Duration) -> Result<Duration, String> {
        self.wait(limit, Self::is_serving).await
    }

    /// Waits until the cluster serves, no shard or group is changing, and each disk holds only its
    /// assigned groups.
    ///
    /// # Errors
    ///
    /// If `limit` expires. The error names the unmet condition.
    pub async fn wait_settled(&self, limit: Duration) -> Result<Duration, String> {
        self.wait(limit, Self::is_settled).await
    }

    /// Waits until the cluster is settled and every replica has applied all entries. Clients must
    /// have stopped writing.
    ///
    /// # Errors
    ///
    /// If `limit` expires. The error names the unmet condition.
    pub async fn wait_converged(&self, limit: Duration) -> Result<Duration, String> {
        self.wait(limit, Self::is_converged).await
    }

    async fn wait(
        &self,
        limit: Duration,
        holds: impl Fn(&Self, &[Option<Status>]) -> Result<(), String>,
    ) -> Result<Duration, String> {
        let start = Instant::now();
        loop {
            match holds(self, &self.statuses().await) {
                Ok(()) => return Ok(start.elapsed()),
                Err(why) if start.elapsed() > limit => return Err(why),
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    fn is_serving(&self, statuses: &[Option<Status>]) -> Result<(), String> {
        let overview = self.overview();
        topology::is_stable(&overview, self.replicas)?;
        for (member, status) in self.members().zip(statuses) {
            let name = &member.node.name;
            let Some(status) = status else { return Err(format!("{name} does not respond")) };
            if !status.ready {
                return Err(format!("{name} is not ready: {:?}", status.reason));
            }
            topology::is_followed(&overview, status)?;
        }
        if overview.nodes.len() != statuses.len() {
            return Err(format!("{} nodes run, of {:?}", statuses.len(), overview.nodes));
        }
        for gid in self.groups() {
            let replicas = statuses.iter().flatten().filter_map(|status| status.group(gid));
            let mut leaders: Vec<_> = replicas.map(|group| group.leader.as_deref()).collect();
            leaders.dedup();
            let voters = topology::voters(&overview, gid);
            if !matches!(*leaders, [Some(leader)] if voters.contains(&leader)) {
                return Err(format!("group {gid}: leaders are {leaders:?}, voters {voters:?}"));
            }
        }
        Ok(())
    }

    fn is_settled(&self, statuses: &[Option<Status>]) -> Result<(), String> {
        self.is_serving(statuses)?;
        let overview = self.overview();
        for member in self.members() {
            let (name, stored) = (&member.node.name, member.stored_groups());
            let placed = overview.node(name).map(topology::groups).unwrap_or_default();
            if stored != placed {
                return Err(format!("{name} has folders of groups {stored:?}, not {placed:?}"));
            }
        }
        topology::is_settled(&overview)
    }

    fn is_converged(&self, statuses: &[Option<Status>]) -> Result<(), String> {
        self.is_settled(statuses)?;
        for gid in self.groups() {
            let at: Vec<_> = statuses
                .iter()
                .flatten()
                .filter_map(|status| status.group(gid))
                .map(|group| (group.committed, group.applied))
                .collect();
            let first = at.first().map(|(committed, _)| *committed);
            let equal = |(c, a): &(u64, u64)| Some(*c) == first && Some(*a) == first;
            if !at.iter().all(equal) {
                return Err(format!("group {gid}: committed and applied are {at:?}"));
            }
        }
        Ok(())
    }
}

fn make_proxy(root: &Path, authority: &TestCa, sandbox: &Sandbox) -> Result<ProxyProcess, String> {
    let gateway = match sandbox.name_servers() {
        Some(servers) => {
            let listed = |n| format!("rdb_replica_{n}={}:{HTTPS_PORT}", sandbox.host(n));
            let nodes = Vec::from_iter((0..NODES).map(listed)).join(",");
            gateway_launcher::write(root, &servers.resolver, &nodes)?
        }
        None => binary::path(),
    };

    let listens = |n| format!("{}:{HTTPS_PORT}", sandbox.address(n));
    ProxyProcess::make(root, authority, std::array::from_fn(listens), gateway)
}

fn command(
    root: &Path,
    (n, name): (usize, &str),
    address: &str,
    seeds: &str,
    settings: &Settings,
) -> Vec<String> {
    let data = sandbox::disk(root, n).join("data");
    // The node needs an existing directory, and its file system starts empty.
    fs::create_dir_all(&data).expect("the node's file system is writable");
    let file = |ending| root.join(format!("{name}.{ending}")).display().to_string();
    let ca = root.join("ca.crt").display().to_string();
    let set = [
        ("node-name", name.to_owned()),
        ("node-data-dir", data.display().to_string()),
        ("https-listen", format!("{address}:{HTTPS_PORT}")),
        ("https-cert", file("crt")),
        ("https-key", file("key")),
        ("https-client-ca", ca.clone()),
        ("limits-connections-max", "512".to_owned()),
        ("peer-listen", format!("{address}:{PEER_PORT}")),
        ("peer-ca", ca),
        ("peer-cert", file("crt")),
        ("peer-key", file("key")),
        ("peer-seeds", seeds.to_owned()),
        ("cluster-groups", settings.groups.to_string()),
        ("cluster-replicas", settings.replicas.to_string()),
        ("storage-snapshot-log-bytes", format!("{}B", settings.snapshot_log_bytes)),
        ("storage-log-keep-entries", settings.log_keep_entries.to_string()),
        ("storage-disk-reserve", "64MiB".to_owned()),
        ("storage-disk-floor", "16MiB".to_owned()),
        ("runtime-workers", "2".to_owned()),
    ];
    let mut command = vec![file("rdb"), "node".to_owned()];
    for (flag, value) in set {
        command.extend([format!("--{flag}"), value]);
    }
    command
}
