//! Settings: the configuration of each node, as a file that can be read and changed.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use api::limits::NODES_MAX;
use disk::fault::OrFault;
use toml::Spanned;

use crate::config::check::named_address;
use crate::config::setting::{self, Setting};
use crate::config::value::Value;
use crate::config::{self, Merged, Sources};
use crate::dev::plan::{NodePlan, Plan};
use crate::dev::roster::Roster;
use crate::exit::Failure;

const HEAD: &str = "# Made by `rdb dev`, which keeps it until its own options change.\n\
                    # It updates peer.seeds when nodes come and go.\n";

// `rdb dev` decides these, and `cluster.groups`; everything else may be set.
const DECIDED: [&str; 3] = ["node", "https", "peer"];

/// Refuses settings that no node would start with.
pub fn check(plan: &Plan, roster: &Roster) -> Result<(), Failure> {
    for node in roster.present(plan) {
        let file = Some((node.config.clone(), file(plan, roster, node)?));
        let merged = Merged::from_sources(&Sources { file, ..Sources::default() });
        merged.and_then(|merged| config::check::config(&merged)).map_err(Failure::usage)?;
    }
    Ok(())
}

/// A warning for each new `--set` that only the founding of a cluster reads.
pub fn too_late<'a>(set: &'a [String], earlier: &'a [String]) -> impl Iterator<Item = String> + 'a {
    set.iter().filter(|given| !earlier.contains(given)).filter_map(|given| {
        let (setting, _) = parse(given).ok()?;
        [setting::CLUSTER_REPLICAS, setting::CLUSTER_REPLACE_AFTER].contains(setting).then(|| {
            format!("--set {given}: the cluster is founded; change it with `rdbctl cluster set`")
        })
    })
}

/// Writes the nodes' configurations: all of them if the options changed, else
/// those that are missing, and the seeds of the others. Makes the data directories.
pub fn write(plan: &Plan, roster: &Roster, changed: bool) -> Result<(), Failure> {
    for node in roster.present(plan) {
        if changed || !node.config.exists() {
            create(plan, roster, node)?;
        }
        fs::create_dir_all(&node.data).or_fault("make directory", &node.data)?;
    }
    update_seeds(plan, roster)
}

/// Writes the configuration of one node anew.
pub fn create(plan: &Plan, roster: &Roster, node: &NodePlan) -> Result<(), Failure> {
    Ok(disk::file::write_durably(&node.config, file(plan, roster, node)?.as_bytes())?)
}

/// Brings `peer.seeds` in the nodes' files up to date; running nodes read it again by themselves.
pub fn update_seeds(plan: &Plan, roster: &Roster) -> Result<(), Failure> {
    for node in roster.present(plan) {
        // A file that cannot be read is for its node to complain about.
        let text = fs::read_to_string(&node.config).unwrap_or_default();
        if let Some(text) = with_seeds(&text, |listed| seeds(plan, roster, listed)) {
            disk::file::write_durably(&node.config, text.as_bytes())?;
        }
    }
    Ok(())
}

/// The file with other seeds and all else as its user left it, if the seeds differ.
fn with_seeds(text: &str, change: impl FnOnce(Vec<String>) -> Vec<String>) -> Option<String> {
    #[derive(serde::Deserialize)]
    struct File {
        peer: Peer,
    }
    #[derive(serde::Deserialize)]
    struct Peer {
        seeds: Spanned<Vec<String>>,
    }
    let listed = toml::from_str::<File>(text).ok()?.peer.seeds;
    let seeds = change(listed.get_ref().clone());
    let (before, after) = (text.get(..listed.span().start)?, text.get(listed.span().end..)?);
    (seeds != *listed.get_ref()).then(|| format!("{before}{}{after}", Value::List(seeds)))
}

/// The `listed` seeds without removed nodes, and with those that they lack.
fn seeds(plan: &Plan, roster: &Roster, mut listed: Vec<String>) -> Vec<String> {
    listed.retain(|entry| named_address(entry).is_none_or(|(name, _)| !roster.is_removed(name)));
    for (name, address) in roster.seeds(plan) {
        let mut known = listed.iter().filter_map(|entry| named_address(entry));
        if listed.len() < NODES_MAX && !known.any(|it| it.0 == name || it.1 == address) {
            listed.push(format!("{name}={address}"));
        }
    }
    listed
}

fn file(plan: &Plan, roster: &Roster, node: &NodePlan) -> Result<String, Failure> {
    let values = values(plan, roster, node)?;
    let entry = |it: &Setting| Some(format!("{} = {}", it.key, values.get(&it.name())?));
    Ok(format!("{HEAD}\n{}", config::example::tables(entry)))
}

fn values(
    plan: &Plan,
    roster: &Roster,
    node: &NodePlan,
) -> Result<BTreeMap<String, Value>, Failure> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let workers = u64::try_from(cores / roster.present(plan).count().max(1)).unwrap_or(1).max(1);
    // Relative to the file, so that the directory may be moved.
    let path = |path: &Path| Value::Path(path.strip_prefix(&plan.root).unwrap_or(path).to_owned());
    let certificate = |ending| path(&plan.certificates().join(format!("{}.{ending}", node.name)));
    let listen = |port| Value::Address((std::net::Ipv4Addr::LOCALHOST, port).into());
    let mut seeds = seeds(plan, roster, vec![format!("{}={}", node.name, node.peer())]);
    seeds.sort();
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
        (setting::PEER_SEEDS, Value::List(seeds)),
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
    if *setting == setting::CLUSTER_GROUPS {
        return Err(format!("--set {given}: use --groups"));
    }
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
            restore: None,
            keep_tokens: false,
            timeout: Duration::ZERO,
            program: Some("/bin/rdb".into()),
        };
        Plan::resolve("/the \"dev\" dir".into(), &args, None).unwrap()
    }

    #[test]
    fn every_node_gets_a_valid_configuration() {
        let plan = plan(&["raft.heartbeat=50ms", "runtime.workers=2"]);
        check(&plan, &Roster::default()).unwrap();
        let node = &plan.nodes[1];
        let file = Some((node.config.clone(), file(&plan, &Roster::default(), node).unwrap()));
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
        let file = Some((
            "/moved/node-1.toml".into(),
            file(&plan, &Roster::default(), &plan.nodes[1]).unwrap(),
        ));
        let merged = Merged::from_sources(&Sources { file, ..Sources::default() }).unwrap();
        let (config, _warnings) = config::check::config(&merged).unwrap();
        assert_eq!(config.node.data, Path::new("/moved/rdb_replica_1"));
        assert_eq!(config.peer.tls.chain, Path::new("/moved/certs/rdb_replica_1.crt"));
    }

    #[test]
    fn new_seeds_leave_the_rest_of_a_file_as_its_user_wrote_it() {
        let change = |listed| seeds(&plan(&[]), &Roster::default(), listed);
        let text = "# mine\n[peer]\nseeds = [\n 'rdb_replica_0=relay:1',\n] # too\n[log]\n";
        let text = with_seeds(text, change).unwrap();
        assert!(text.starts_with("# mine\n[peer]\nseeds = [\"rdb_replica_0=relay:1\", "), "{text}");
        assert!(text.ends_with("\"rdb_replica_4=localhost:7424\"] # too\n[log]\n"), "{text}");
        assert_eq!(with_seeds(&text, change), None);
    }

    #[test]
    fn wrong_settings_are_refused_before_anything_starts() {
        for (set, reason) in [
            ("raft.heartbeat", "GROUP.KEY=VALUE"),
            ("raft.hartbeat=1s", "no such setting"),
            ("raft.heartbeat=fast", "not a duration"),
            ("raft.heartbeat=1s", "three heartbeats"),
            ("cluster.groups=3", "use --groups"),
            ("cluster.replicas=0", "0 is not in 1 to 9"),
            ("node.name=x", "decides [node]"),
        ] {
            let refused = check(&plan(&[set]), &Roster::default()).unwrap_err().to_string();
            assert!(refused.contains(reason), "{set}: {refused}");
        }
    }
}
