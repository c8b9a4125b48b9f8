//! Warns of paths that start with `~`, which only a shell expands.
//!
//! They keep naming a folder `~`, because a node may already have its data there.

use std::path::{Path, PathBuf};

use clap::ArgMatches;

/// Returns the warning for a path, if it needs one.
pub fn warning(path: &Path) -> Option<String> {
    path.as_os_str().as_encoded_bytes().starts_with(b"~").then(|| {
        format!("the ~ in {} is not expanded; write out the home directory", path.display())
    })
}

/// Returns the warnings for all paths on a command line.
pub fn warnings(matches: &ArgMatches) -> Vec<String> {
    let commands = std::iter::successors(Some(matches), |matches| Some(matches.subcommand()?.1));
    let mut warnings = Vec::new();
    for matches in commands {
        let values = matches.ids().filter_map(|id| matches.try_get_many(id.as_str()).ok()?);
        warnings.extend(values.flatten().filter_map(|path: &PathBuf| warning(path)));
    }

    // Every subcommand repeats the global flags.
    warnings.sort();
    warnings.dedup();
    warnings
}

#[cfg(test)]
mod tests {
    use clap::{Arg, Command, value_parser};

    use super::*;

    #[test]
    fn each_path_with_a_leading_tilde_is_named_once() {
        let path = |name| Arg::new(name).long(name).value_parser(value_parser!(PathBuf));
        let put = Command::new("put").arg(Arg::new("key")).args([path("from"), path("to")]);
        let root = Command::new("tool").arg(path("ca").global(true)).subcommand(put);

        let line = ["tool", "--ca=~/ca", "put", "~key", "--from=./~", "--to=~old/file"];
        let expected = ["~/ca", "~old/file"].map(|path| warning(Path::new(path)).unwrap());
        assert_eq!(warnings(&root.get_matches_from(line)), expected);
    }
}
