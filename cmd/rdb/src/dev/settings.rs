//! Settings: the configuration of each node, as a file that can be read and changed.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use disk::fault::OrFault;

use crate::config::setting::{self, Setting};
use crate::config::value::Value;
use crate::config::{self, Merged, Sources};
use crate::dev::plan::{NodePlan, Plan};
use crate::exit::Failure;

const HEAD: &str = "# Made by `rdb dev`, which keeps it until its own options change.\n";

// `rdb dev` decides these; everything else may be set.
const DECIDED: [&str; 4] = ["node", "https", "peer", "cluster"];

/// Refuses settings that no node would start with.
pub fn check(plan: &Plan) -> Result<(), Failure> {
    for node in &plan.nodes {
        let file = Some((node.config.clone(), file(plan, node)?));
        let merged = Merged::from_sources(&Sources { file, ..Sources::default() });
        merged.and_then(|merged| config::check::config(&merged)).map_err(Failure::usage)?;
    }
    Ok(())
}

/// Writes the nodes' configurations: all of them if the options changed, else
/// those that are missing. Makes the data directories.
pub fn write(plan: &Plan, changed: bool) -> Result<(), Failure> {
    for node in &plan.nodes {
        if changed || !node.config.exists() {
            disk::file::write_durably(&node.config, file(plan, node)?.as_bytes())?;
        }
        fs::create_dir_all(&node.data).or_fault("make directory", &node.data)?;
    }
    Ok(())
}

fn file(plan: &Plan, node: &NodePlan) -> Result<String, Failure> {
    let values = values(plan, node)?;
    let entry = |it: &Setting| Some(format!("{} = {}", it.key, values.get(&it.name())?));
    Ok(format!("{HEAD}\n{}", config::example::tables(entry)))
}

fn values(plan: &Plan, node: &NodePlan) -> Result<BTreeMap<String, Value>, Failure> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let workers = u64::try_from(cores / plan.nodes.len()).unwrap_or(1).max(1);
    // Relative to the file, so that the directory may be moved.
    let path = |path: &Path| Value::Path(path.strip_prefix(&plan.root).unwrap_or(path).to_owned());
    let certificate = |ending| path(&plan.certificates().join(format!("{}.{ending}", node.name)));
    let listen = |port| Value::Address((std::net::Ipv4Addr::LOCALHOST, port).into());
    let seeds = plan.nodes.iter().map(|seed| format!("{}={}", seed.name, seed.peer()));
    let mut values: BTreeMap<String, Value> = [
        (setting::NODE_NAME, Value::Text(node.name.clone())),
        (setting::NODE_DATA_DIR, path(&node.data)),
        (setting::HTTPS_LISTEN, listen(node.https_port)),
        (setting::HTTPS_CERT, certificate("crt")),
        (setting::HTTPS_KEY, certificate("key")),
        (setting::HTTPS_CLIENT_CA, path(&plan.ca())),
        (setting::PEER_LISTEN, listen(node.peer_port)),
        (setting::PEER_CA, path(&plan.ca())),
        (setting::PEER_CERT, certificate("crt")),
        (setting::PEER_KEY, certificate("key")),
        (setting::PEER_SEEDS, Value::List(seeds.collect())),
        (setting::CLUSTER_GROUPS, Value::Count(plan.marker.groups.into())),
        (setting::RUNTIME_WORKERS, Value::Count(workers)),
    ]
    .map(|(setting, value)| (setting.name(), value))
    .into();
    for given in &plan.marker.set {
        let (setting, value) = parse(given).map_err(Failure::usage)?;
        values.insert(setting.name(), value);
    }
    Ok(values)
}

/// Reads one `--set`.
fn parse(given: &str) -> Result<(&'static Setting, Value), String> {
    let named = given.split_once('=').and_then(|(name, text)| Some((name.split_once('.')?, text)));
    let ((group, key), text) =
        named.ok_or_else(|| format!("--set {given}: GROUP.KEY=VALUE is expected"))?;
    if DECIDED.contains(&group) {
        return Err(format!("--set {given}: `rdb dev` decides [{group}] itself"));
    }
    let setting = Setting::find(group, key).ok_or_else(|| {
        format!("--set {given}: there is no such setting; `rdb config example` shows all")
    })?;
    let value = Value::from_text(setting.kind, text);
    value.map(|value| (setting, value)).map_err(|reason| format!("--set {given}: {reason}"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::dev::DevArgs;

    fn plan(set: &[&str]) -> Plan {
        let args = DevArgs {
            data_dir: "d".into(),
            nodes: None,
            https_port: None,
            peer_port: None,
            groups: Some(3),
            set: set.iter().map(|&text| text.to_owned()).collect(),
            fresh: false,
            timeout: Duration::ZERO,
            program: Some("/bin/rdb".into()),
        };
        Plan::resolve("/the \"dev\" dir".into(), &args, None).unwrap()
    }

    #[test]
    fn every_node_gets_a_valid_configuration() {
        let plan = plan(&["raft.heartbeat=50ms", "runtime.workers=2"]);
        check(&plan).unwrap();
        let node = &plan.nodes[1];
        let file = Some((node.config.clone(), file(&plan, node).unwrap()));
        let merged = Merged::from_sources(&Sources { file, ..Sources::default() }).unwrap();
        let (config, warnings) = config::check::config(&merged).unwrap();
        assert_eq!(warnings, Vec::<String>::new());
        assert_eq!(config.node.data, node.data);
        assert_eq!(config.node.seeds[&node.name], "localhost:7421");
        assert_eq!(config.node.seeds.len(), 5);
        assert_eq!(config.node.groups, 3);
        assert_eq!(config.node.timers.heartbeat, Duration::from_millis(50));
        assert_eq!(config.workers, 2);
    }

    #[test]
    fn a_directory_that_was_moved_still_works() {
        let plan = plan(&[]);
        let file = Some(("/moved/node-1.toml".into(), file(&plan, &plan.nodes[1]).unwrap()));
        let merged = Merged::from_sources(&Sources { file, ..Sources::default() }).unwrap();
        let (config, _warnings) = config::check::config(&merged).unwrap();
        assert_eq!(config.node.data, Path::new("/moved/rdb_replica_1"));
        assert_eq!(config.peer.tls.chain, Path::new("/moved/certs/rdb_replica_1.crt"));
    }

    #[test]
    fn wrong_settings_are_refused_before_anything_starts() {
        for (set, reason) in [
            ("raft.heartbeat", "GROUP.KEY=VALUE"),
            ("raft.hartbeat=1s", "no such setting"),
            ("raft.heartbeat=fast", "not a duration"),
            ("raft.heartbeat=1s", "three heartbeats"),
            ("node.name=x", "decides [node]"),
        ] {
            let refused = check(&plan(&[set])).unwrap_err().to_string();
            assert!(refused.contains(reason), "{set}: {refused}");
        }
    }
}
