//! Writes a script that starts the gateway with host names, and with the run's resolver.
//!
//! [`tests::proxy`] gives HAProxy and the gateway the same list of nodes. HAProxy must keep IP
//! addresses, because it would ask the machine's name servers. So the script stands in for `rdb`,
//! and replaces the gateway's list.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use ::tests::binary;

use crate::resolver::Resolver;

/// Writes the script below `root`, and returns its path. `nodes` is the value for `--nodes`.
///
/// # Errors
///
/// If the script cannot be written.
pub fn write(root: &Path, resolver: &Resolver, nodes: &str) -> Result<PathBuf, String> {
    let mut command = resolver.wrapper();
    command.push(binary::path().display().to_string());

    let path = root.join("gateway.sh");
    let describe = |error| format!("{}: {error}", path.display());
    fs::write(&path, script(&command, nodes)).map_err(describe)?;
    fs::set_permissions(&path, Permissions::from_mode(0o755)).map_err(describe)?;
    Ok(path)
}

fn script(command: &[String], nodes: &str) -> String {
    let command = Vec::from_iter(command.iter().map(|word| quoted(word))).join(" ");
    let nodes = quoted(nodes);
    format!(
        r#"#!/bin/sh
previous=
for word; do
    shift
    if [ "$previous" = --nodes ]; then word={nodes}; fi
    set -- "$@" "$word"
    previous=$word
done
exec {command} "$@"
"#
    )
}

fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shell;

    #[test]
    fn the_script_replaces_the_nodes_and_keeps_the_other_arguments() {
        let script = script(&["printf", "%s|", "it's"].map(str::to_owned), "a=name:1");
        let words = ["sh", "-c", &script, "sh", "gateway", "--nodes", "a=ip:1", "--ca", "x y"];
        assert_eq!(shell::run(&words).unwrap(), "it's|gateway|--nodes|a=name:1|--ca|x y|");
    }
}
