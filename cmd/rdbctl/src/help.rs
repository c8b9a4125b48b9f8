//! Groups the commands in `rdbctl --help` by task, because clap can only print one list.

use clap::Command;

/// Each heading with its commands. The first one, with the examples, fills a newcomer's screen.
///
/// `nodes` and `groups` print parts of `status`, and are left out because they are easily confused
/// with `node list` and `group list`.
const GROUPS: [(&str, &[&str]); 10] = [
    (
        "Common commands",
        &["collections", "put", "get", "del", "scan", "watch", "txn", "lock", "status", "backup"],
    ),
    ("Work with rows", &["increment", "cas", "append", "count", "list", "find"]),
    ("Repair mistakes", &["history", "undo"]),
    ("Coordinate processes", &["lease", "locks", "elect"]),
    ("Manage access", &["auth", "apply"]),
    ("Check backups and migrate", &["backups", "export", "import"]),
    ("Inspect the cluster", &["health", "wait", "map", "moves", "inspect-key", "bench"]),
    ("Diagnose load and disk use", &["top", "slow", "du", "log-level", "debug"]),
    ("Change the cluster", &["node", "group", "shard", "leaders", "cluster", "snapshot"]),
    ("Set up rdbctl", &["config", "completion", "man", "version"]),
];

/// Replaces the list of commands in the help of `root`.
pub(crate) fn grouped(root: Command) -> Command {
    let header = *root.get_styles().get_header();
    let literal = *root.get_styles().get_literal();
    let mut template = "{about}\n\n{usage-heading} {usage}\n\n{before-help}".to_owned();
    for (heading, names) in GROUPS {
        template += &format!("{header}{heading}:{header:#}\n");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let name = command.get_name();
            template += &format!("  {literal}{name:11}{literal:#}  {}\n", summary(command));
        }
        template += "\n";
    }
    template += &format!("{header}Global options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}

/// Returns a command's description up to the first period or colon.
fn summary(command: &Command) -> String {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    about.split(['.', ':']).next().unwrap_or_default().to_owned()
}
