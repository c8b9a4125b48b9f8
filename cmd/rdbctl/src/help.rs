//! Groups the commands in `rdbctl --help` by task, because clap can only print one list.

use clap::Command;

/// Each heading with its commands. `nodes` and `groups` print parts of `status`, and are left out
/// because they are easily confused with `node list` and `group list`.
const GROUPS: [(&str, &[&str]); 10] = [
    ("Read and write rows", &["put", "get", "del", "append", "increment", "cas", "txn"]),
    ("List and watch rows", &["scan", "list", "find", "count", "watch"]),
    ("Repair mistakes", &["history", "undo"]),
    ("Coordinate processes", &["lease", "lock", "locks", "elect"]),
    ("Manage collections and access", &["collections", "auth", "apply"]),
    ("Back up and migrate", &["backup", "backups", "export", "import"]),
    ("Inspect the cluster", &["status", "health", "wait", "map", "moves", "inspect-key", "bench"]),
    ("Diagnose load and disk use", &["top", "slow", "du", "log-level", "debug"]),
    ("Change the cluster", &["node", "group", "shard", "leaders", "cluster", "snapshot"]),
    ("Set up rdbctl", &["config", "completion", "man", "version"]),
];

/// Replaces the list of commands in the help of `root`.
pub(crate) fn grouped(root: Command) -> Command {
    let header = *root.get_styles().get_header();
    let literal = *root.get_styles().get_literal();
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let name = command.get_name();
            template += &format!("  {literal}{name:11}{literal:#}  {}\n", summary(command));
        }
    }
    template += &format!("\n{header}Global options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}

/// Returns a command's description up to the first period or colon.
fn summary(command: &Command) -> String {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    about.split(['.', ':']).next().unwrap_or_default().to_owned()
}
