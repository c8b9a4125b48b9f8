//! Describes the running dev cluster: a table and example commands for the user, and `dev.json`
//! for programs.

use std::path::Path;
use std::{env, fs};

use api::topology::Zone;
use serde::{Deserialize, Serialize};

use crate::dev::plan::{NodePlan, Plan, report_file};
use crate::exit::Failure;

/// The content of `dev.json`.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    cluster_id: String,
    ca: String,
    client_cert: String,
    client_key: String,
    /// The nodes, including dead ones but not removed ones.
    pub nodes: Vec<NodeReport>,
    /// The names of the removed nodes.
    pub removed: Vec<String>,
}

/// One node in `dev.json`.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// The node's name.
    pub name: String,
    /// The node id, or 0 if none has been assigned yet.
    pub node_id: u64,
    /// The pid of the node's current or most recent process.
    pub pid: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    zone: Option<Zone>,
    https: String,
    peer: String,
    data: String,
    /// The command line that starts the node.
    pub command: Vec<String>,
}

impl Report {
    /// Creates a report that lists `nodes` as present, and the plan's other nodes as removed.
    pub fn new(plan: &Plan, cluster_id: &str, nodes: Vec<NodeReport>) -> Self {
        let file = |name| plan.certificates().join(name).display().to_string();
        let names = plan.nodes.iter().map(|node| node.name.clone());
        Self {
            cluster_id: cluster_id.to_owned(),
            ca: plan.ca().display().to_string(),
            client_cert: file("client.crt"),
            client_key: file("client.key"),
            removed: names.filter(|name| nodes.iter().all(|node| node.name != *name)).collect(),
            nodes,
        }
    }
}

impl NodeReport {
    /// Creates the entry for a planned node with this id and pid.
    pub fn new(node: &NodePlan, node_id: u64, pid: u32) -> Self {
        Self {
            name: node.name.clone(),
            node_id,
            pid,
            zone: node.zone.clone(),
            https: node.url(),
            peer: node.peer(),
            data: node.data.display().to_string(),
            command: node.command.clone(),
        }
    }
}

/// Writes `dev.json` atomically.
pub fn write(root: &Path, report: &Report) -> Result<(), Failure> {
    let text = serde_json::to_vec_pretty(report).expect("numbers and strings always serialize");
    Ok(disk::file::write_durably(&report_file(root), &text)?)
}

/// Reads `dev.json`. Returns `None` if it is missing or invalid.
pub fn read(root: &Path) -> Option<Report> {
    serde_json::from_slice(&fs::read(report_file(root)).ok()?).ok()
}

/// Formats the nodes as a table.
pub fn table(report: &Report) -> String {
    let rows =
        report.nodes.iter().map(|NodeReport { name, node_id, pid, https, peer, data, .. }| {
            let cells: [&dyn ToString; 6] = [name, node_id, pid, https, peer, data];
            cells.map(|cell| cell.to_string())
        });
    let header = ["NAME", "NODE ID", "PID", "HTTPS", "PEER", "DATA"];
    cli::table::align(header, rows, 1).trim_end().to_owned()
}

/// Returns commands that write a row, read it and show the cluster, ready to be pasted into a
/// shell. They have flags for whatever `rdbctl` cannot discover itself.
pub fn commands(root: &Path, report: &Report) -> String {
    let rdbctl = rdbctl_beside(&env::current_exe().unwrap_or_default());
    let url = report.nodes.first().map(|node| node.https.as_str()).unwrap_or_default();
    let ca = quoted(&report.ca);
    let is_discovered = fs::canonicalize("rdb-dev").is_ok_and(|found| found == root);
    let place = if is_discovered { ", in this directory" } else { "" };
    let flags = if is_discovered { String::new() } else { format!(" --cacert {ca} -e {url}") };
    let lines = [
        format!("Try it in another terminal{place}:"),
        format!("{rdbctl} put greetings en hello{flags}"),
        format!("{rdbctl} get greetings en{flags}"),
        format!("curl --cacert {ca} {url}/v1/kv/greetings/en"),
        format!("{rdbctl} status{flags}"),
    ];
    lines.join("\n  ")
}

/// Returns the address of the web console, and how to make a browser trust its certificate.
pub fn console(report: &Report) -> String {
    let url = report.nodes.first().map(|node| node.https.as_str()).unwrap_or_default();
    format!(
        "The web console is at {url}/console/\n  Accept the browser's certificate warning, or \
         import this CA in its settings:\n  {}",
        report.ca
    )
}

/// Returns the path of the `rdbctl` next to the `rdb` binary, because a build directory is not on
/// the user's `PATH`. Falls back to the bare name if there is none.
fn rdbctl_beside(rdb: &Path) -> String {
    let path = rdb.with_file_name("rdbctl");
    if path.is_file() { quoted(&path.display().to_string()) } else { "rdbctl".to_owned() }
}

/// Joins the words into a shell command, quoting them where necessary.
pub fn command_line(words: &[String]) -> String {
    shlex::try_join(words.iter().map(String::as_str)).expect("an argument has no NUL")
}

/// Quotes a path if necessary, so that a shell reads it as one word.
pub fn quoted(path: &str) -> String {
    shlex::try_quote(path).expect("a path has no NUL").into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rdbctl_is_named_by_its_path_if_it_is_next_to_rdb() {
        let dir = tempfile::tempdir().unwrap();
        let [rdb, rdbctl] = ["rdb", "rdbctl"].map(|name| dir.path().join(name));
        assert_eq!(rdbctl_beside(&rdb), "rdbctl");
        fs::write(&rdbctl, "").unwrap();
        assert_eq!(rdbctl_beside(&rdb), quoted(rdbctl.to_str().unwrap()));
    }

    #[test]
    fn paths_with_blanks_and_quotes_are_one_word() {
        assert_eq!(quoted("/tmp/a-b/ca.crt"), "/tmp/a-b/ca.crt");
        assert_eq!(quoted("/my dir/it's"), r#""/my dir/it's""#);
        assert_eq!(quoted(""), "''");
    }
}
