//! Assigns each node of a dev cluster its name, ports, files and data directory.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use api::topology::Zone;

use crate::dev::marker::{self, Added, Marker};
use crate::dev::port::PORTS_END;
use crate::dev::{DevArgs, etcd};
use crate::exit::Failure;

/// The options of a first run without arguments.
pub(super) const DEFAULT: Marker = Marker {
    format: marker::FORMAT,
    nodes: 5,
    zones: Vec::new(),
    https_port: 8443,
    peer_port: 7420,
    etcd_port: None,
    groups: 2,
    set: Vec::new(),
    added: Vec::new(),
};

/// The layout of a dev cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The absolute path of the directory that holds all of the cluster's files.
    pub root: PathBuf,
    /// The original nodes, followed by the added nodes. Includes removed nodes.
    pub nodes: Vec<NodePlan>,
    /// The options that a later run inherits.
    pub marker: Marker,
    /// Whether `--program` was given. It may be an older release, which rejects newer settings.
    pub has_other_program: bool,
    program: String,
}

/// The layout of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodePlan {
    /// The node's name.
    pub name: String,
    /// The node's zone, if it has one.
    pub zone: Option<Zone>,
    /// The port for clients.
    pub https_port: u16,
    /// The port for other nodes.
    pub peer_port: u16,
    /// The configuration file.
    pub config: PathBuf,
    /// The data directory.
    pub data: PathBuf,
    /// The file that receives the node's stdout and stderr.
    pub log: PathBuf,
    /// The command line that starts the node.
    pub command: Vec<String>,
}

impl Plan {
    /// Builds the plan from the arguments. Omitted options come from the marker of an earlier run,
    /// or else from the defaults.
    pub fn resolve(
        root: PathBuf,
        args: &DevArgs,
        earlier: Option<&Marker>,
    ) -> Result<Self, Failure> {
        if let Some(earlier) = earlier {
            reject_changed(&root, "peer-port", args.peer_port, earlier.peer_port)?;
            reject_changed(&root, "groups", args.groups, earlier.groups).map_err(|error| {
                let hint = "use `rdbctl group` to add or remove groups in a running cluster";
                Failure::usage(format!("{error}\nhint: {hint}"))
            })?;
        }

        let first = Marker { nodes: args.nodes.unwrap_or(DEFAULT.nodes), ..DEFAULT };
        let earlier = earlier.cloned().unwrap_or(first);
        let marker = Marker {
            https_port: args.https_port.unwrap_or(earlier.https_port),
            peer_port: args.peer_port.unwrap_or(earlier.peer_port),
            etcd_port: etcd::recorded(args, earlier.etcd_port),
            groups: args.groups.unwrap_or(earlier.groups),
            set: if args.set.is_empty() { earlier.set } else { args.set.clone() },
            zones: if args.zones.is_empty() { earlier.zones } else { args.zones.clone() },
            ..earlier
        };
        check_ports(marker.https_port, marker.peer_port, marker.nodes)?;

        let has_other_program = args.program.is_some();
        let plan = Self { has_other_program, ..Self::new(root, marker, program(args)?) };
        if let Some(port) = etcd::port(&plan).filter(|port| plan.uses(*port)) {
            let message = format!("a node uses port {port} already; choose another --etcd-port");
            return Err(Failure::usage(message));
        }
        let mut seen = BTreeSet::new();
        if let Some(port) = plan.nodes.iter().flat_map(NodePlan::ports).find(|p| !seen.insert(*p)) {
            let message = format!("an added node uses port {port}; choose another --https-port");
            return Err(Failure::usage(message));
        }
        Ok(plan)
    }

    /// Builds the plan of the cluster that the marker records. `program` runs the nodes.
    pub fn new(root: PathBuf, marker: Marker, program: String) -> Self {
        let initial = (0..marker.nodes).map(|number| Added {
            number,
            https_port: marker.https_port.saturating_add(number),
            peer_port: marker.peer_port.saturating_add(number),
            zone: None,
        });
        let all = initial.chain(marker.added.iter().cloned());
        let nodes = all.map(|node| NodePlan::new(&root, node, &marker.zones, &program)).collect();
        Self { root, nodes, marker, has_other_program: false, program }
    }

    /// Whether `port` is the client port or the peer port of a node.
    pub fn uses(&self, port: u16) -> bool {
        self.nodes.iter().any(|node| node.ports().contains(&port))
    }

    /// Adds a node to the plan. The caller must store the updated marker.
    pub fn add(&mut self, added: Added) -> &NodePlan {
        self.marker.format = marker::FORMAT_GROWN;
        self.marker.added.push(added.clone());
        self.nodes.push(NodePlan::new(&self.root, added, &self.marker.zones, &self.program));
        self.nodes.last().expect("a node was just pushed")
    }

    /// Rejects a `--nodes` that matches neither the original number of nodes nor `present`.
    pub fn reject_other_count(&self, given: Option<u16>, present: usize) -> Result<(), Failure> {
        let given = given.filter(|given| usize::from(*given) != present);
        reject_changed(&self.root, "nodes", given, self.marker.nodes).map_err(|error| {
            Failure::usage(format!(
                "{error}\nhint: use `rdb dev add-node` to grow a running cluster"
            ))
        })
    }

    /// The directory that holds the certificates.
    pub fn certificates(&self) -> PathBuf {
        self.root.join("certs")
    }

    /// The path of the CA certificate.
    pub fn ca(&self) -> PathBuf {
        self.certificates().join("ca.crt")
    }
}

impl NodePlan {
    fn new(root: &Path, node: Added, zones: &[Zone], program: &str) -> Self {
        let Added { number, https_port, peer_port, zone } = node;
        let config = root.join(format!("node-{number}.toml"));
        let command = [program, "node", "--config", &config.display().to_string()];
        Self {
            name: node_name(number),
            zone: zone.or_else(|| zones.iter().cycle().nth(number.into()).cloned()),
            https_port,
            peer_port,
            data: root.join(node_name(number)),
            log: root.join(format!("node-{number}.log")),
            command: command.map(str::to_owned).into(),
            config,
        }
    }

    /// The client port and the peer port.
    pub fn ports(&self) -> [u16; 2] {
        [self.https_port, self.peer_port]
    }

    /// The path of the file that exists until `rdb dev add-node` has finished adding this node.
    pub fn adding(&self) -> PathBuf {
        self.config.with_extension("adding")
    }

    /// The URL for clients.
    pub fn url(&self) -> String {
        format!("https://localhost:{}", self.https_port)
    }

    /// The address for other nodes.
    pub fn peer(&self) -> String {
        format!("localhost:{}", self.peer_port)
    }
}

/// The name of node N.
pub fn node_name(n: u16) -> String {
    format!("rdb_replica_{n}")
}

/// The path of `dev.json`, which describes the cluster in `root` to other programs.
pub fn report_file(root: &Path) -> PathBuf {
    root.join("dev.json")
}

fn reject_changed<T>(root: &Path, option: &str, given: Option<T>, made: T) -> Result<(), Failure>
where
    T: PartialEq + std::fmt::Display,
{
    match given {
        Some(given) if given != made => Err(Failure::usage(format!(
            "the cluster in {} was created with --{option} {made}, which cannot be changed; \
             omit --{option}, start over with --fresh, or use a different --data-dir",
            root.display()
        ))),
        _ => Ok(()),
    }
}

fn check_ports(https: u16, peer: u16, count: u16) -> Result<(), Failure> {
    for (option, first) in [("https-port", https), ("peer-port", peer)] {
        if first == 0 || first.checked_add(count).is_none_or(|end| end > PORTS_END) {
            return Err(Failure::usage(format!(
                "--{option} {first}: the ports of all nodes must be between 1 and {}",
                PORTS_END - 1
            )));
        }
    }
    if https.abs_diff(peer) < count {
        return Err(Failure::usage(format!(
            "--https-port {https} and --peer-port {peer} overlap: each needs {count} ports"
        )));
    }
    Ok(())
}

fn program(args: &DevArgs) -> Result<String, Failure> {
    let path = match &args.program {
        Some(path) => std::path::absolute(path),
        None => std::env::current_exe(),
    };
    let path = path.map_err(Failure::cannot("find the rdb binary"))?;
    Ok(path.display().to_string())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn args() -> DevArgs {
        DevArgs {
            data_dir: "d".into(),
            nodes: None,
            zones: Vec::new(),
            https_port: None,
            peer_port: None,
            etcd_port: None,
            groups: None,
            set: Vec::new(),
            fresh: false,
            restore: None,
            source: cli::backup::SourceArgs::default(),
            tokens: crate::restore::TokenFlags::default(),
            bump: cli::backup::BumpFlag::default(),
            copy: crate::restore::CopyFlag::default(),
            timeout: Duration::ZERO,
            program: Some("/bin/rdb".into()),
        }
    }

    #[test]
    fn nodes_are_numbered_from_0_on_neighbouring_ports() {
        let plan = Plan::resolve("/dev".into(), &args(), None).unwrap();
        assert_eq!((plan.nodes.len(), plan.marker.groups), (5, 2));
        let node = &plan.nodes[4];
        assert_eq!(node.name, "rdb_replica_4");
        assert_eq!((node.https_port, node.peer_port), (8447, 7424));
        assert_eq!(node.data, Path::new("/dev/rdb_replica_4"));
        assert_eq!(node.command, ["/bin/rdb", "node", "--config", "/dev/node-4.toml"]);
    }

    #[test]
    fn a_later_run_takes_over_what_is_not_given() {
        let first = DevArgs { https_port: Some(9000), set: vec!["a.b=c".into()], ..args() };
        let first = Plan::resolve("/dev".into(), &first, None).unwrap();
        let again = Plan::resolve("/dev".into(), &args(), Some(&first.marker)).unwrap();
        assert_eq!(again, first);

        let other = DevArgs { groups: Some(3), ..args() };
        let error = Plan::resolve("/dev".into(), &other, Some(&first.marker)).unwrap_err();
        assert!(error.to_string().contains("was created with --groups 2"), "{error}");
    }

    #[test]
    fn a_later_run_has_the_added_nodes_on_their_ports() {
        let one = DevArgs { nodes: Some(1), ..args() };
        let mut grown = Plan::resolve("/dev".into(), &one, None).unwrap();
        grown.add(Added { number: 1, https_port: 9000, peer_port: 9001, zone: None });
        assert_eq!(Plan::resolve("/dev".into(), &one, Some(&grown.marker)).unwrap(), grown);
        let accepted = [1, 2, 3].map(|nodes| grown.reject_other_count(Some(nodes), 2).is_ok());
        assert_eq!(accepted, [true, true, false]);
        let onto_it = DevArgs { https_port: Some(9001), ..args() };
        assert!(Plan::resolve("/dev".into(), &onto_it, Some(&grown.marker)).is_err());
    }

    #[test]
    fn zones_are_assigned_in_turn_and_kept_until_others_are_given() {
        let zone = |name: &str| name.parse::<Zone>().unwrap();
        let zones_of = |plan: &Plan| {
            String::from_iter(plan.nodes.iter().flat_map(|node| &node.zone).map(Zone::as_str))
        };
        let first = DevArgs { nodes: Some(3), zones: vec![zone("a"), zone("b")], ..args() };
        let mut plan = Plan::resolve("/dev".into(), &first, None).unwrap();
        plan.add(Added { number: 3, https_port: 9000, peer_port: 9001, zone: None });
        plan.add(Added { number: 4, https_port: 9002, peer_port: 9003, zone: Some(zone("x")) });
        assert_eq!(zones_of(&plan), "ababx");
        assert_eq!(Plan::resolve("/dev".into(), &args(), Some(&plan.marker)).unwrap(), plan);

        let other = DevArgs { zones: vec![zone("c")], ..args() };
        let changed = Plan::resolve("/dev".into(), &other, Some(&plan.marker)).unwrap();
        assert_eq!(zones_of(&changed), "ccccx");
    }

    #[test]
    fn the_etcd_port_is_on_by_default_only_in_a_plain_run_and_is_inherited() {
        let plain = DevArgs { program: None, ..args() };
        for (https_port, etcd_port, expected) in [
            (None, None, Some(2379)),
            (None, Some(0), None),
            (Some(9000), None, None),
            (Some(8443), None, None),
            (Some(9000), Some(2479), Some(2479)),
        ] {
            let given = DevArgs { https_port, etcd_port, ..plain.clone() };
            let first = Plan::resolve("/dev".into(), &given, None).unwrap();
            let again = Plan::resolve("/dev".into(), &plain, Some(&first.marker)).unwrap();
            assert_eq!([&first, &again].map(etcd::port), [expected; 2], "{given:?}");
        }
        assert_eq!(etcd::port(&Plan::resolve("/dev".into(), &args(), None).unwrap()), None);
        let clash = DevArgs { etcd_port: Some(8445), ..plain };
        assert!(Plan::resolve("/dev".into(), &clash, None).is_err());
    }

    #[test]
    fn ports_neither_overlap_nor_leave_the_safe_range() {
        for (https, peer) in [(8443, 8446), (8443, 8439), (32_764, 7420), (0, 7420)] {
            let args = DevArgs { https_port: Some(https), peer_port: Some(peer), ..args() };
            assert!(Plan::resolve("/dev".into(), &args, None).is_err(), "{https} {peer}");
        }
        let args = DevArgs { https_port: Some(32_763), peer_port: Some(32_758), ..args() };
        Plan::resolve("/dev".into(), &args, None).unwrap();
    }
}
