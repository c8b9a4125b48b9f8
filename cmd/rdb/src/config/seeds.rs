//! Reads the seeds: the nodes that this node contacts to bootstrap or join a cluster.
//!
//! Seeds come from `peer.seeds`, `peer.seeds_file` and `peer.advertise`. If several of them name
//! the same node, the last one in that order wins.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use api::limits::{CONTROLLERS_MAX, NODES_MAX};

use crate::config::Problems;
use crate::config::check::named_address;
use crate::config::setting::PEER_SEEDS;
use crate::config::value::Value;

/// The seeds may list every member of a full cluster.
pub(crate) const SEEDS_MAX: usize = NODES_MAX + CONTROLLERS_MAX;

/// Peer addresses by node name.
pub type Seeds = BTreeMap<String, String>;

/// Where a node's seeds come from.
#[derive(Clone, Debug, Default)]
pub struct SeedSources {
    /// The node's name.
    pub name: String,
    /// The value of `peer.seeds` at startup.
    pub listed: Vec<String>,
    /// The path of the configuration file, if `peer.seeds` was set there.
    pub listed_in: Option<PathBuf>,
    /// `peer.seeds_file`.
    pub file: Option<PathBuf>,
    /// `peer.advertise`.
    pub advertise: Option<String>,
}

impl SeedSources {
    /// Reads the files again and returns the current seeds.
    pub fn read(&self) -> Result<Seeds, Problems> {
        // A configuration that came through a pipe cannot be read twice.
        let listed_in = self.listed_in.as_deref().filter(|path| path.is_file());
        let listed = listed_in.map(read_listed).transpose()?;
        let text = self.file.as_deref().map(|path| read_text("peer.seeds_file", path));
        self.merge(listed.as_ref().unwrap_or(&self.listed), &text.transpose()?.unwrap_or_default())
    }

    /// Merges `listed` (`peer.seeds`) with `text` (the seeds file), and validates the result.
    pub(super) fn merge(&self, listed: &[String], text: &str) -> Result<Seeds, Problems> {
        let source = match &self.file {
            Some(path) => format!("peer.seeds_file {}", path.display()),
            None => PEER_SEEDS.name(),
        };
        let mut problems = Vec::new();
        let mut seeds = parse("peer.seeds", listed.iter().map(String::as_str), &mut problems);
        seeds.extend(parse(&source, entries(text), &mut problems));

        let name = &self.name;
        if seeds.is_empty() {
            problems.push(format!("{source}: no nodes are listed; expected name=host:port"));
        } else if let Some(address) = &self.advertise {
            seeds.insert(name.clone(), address.clone());
        } else if !name.is_empty() && !seeds.contains_key(name) {
            let names = seeds.keys().cloned().collect::<Vec<_>>().join(", ");
            problems.push(format!(
                "node.name: `{name}` is not in {source} ({names}); add it, or set peer.advertise"
            ));
        }

        let mut owners = BTreeMap::new();
        for (name, address) in &seeds {
            if let Some(other) = owners.insert(address, name) {
                problems.push(format!("{source}: `{name}={address}` repeats {other}'s address"));
            }
        }
        if seeds.len() > SEEDS_MAX {
            problems
                .push(format!("{source}: {} nodes exceed the limit of {SEEDS_MAX}", seeds.len()));
        }

        if problems.is_empty() { Ok(seeds) } else { Err(Problems(problems)) }
    }
}

/// Splits a node list into entries, which commas or newlines separate. `#` starts a comment.
pub(crate) fn entries(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().map(|line| line.split_once('#').map_or(line, |(before, _)| before));
    lines.flat_map(|line| line.split(',')).map(str::trim).filter(|entry| !entry.is_empty())
}

fn parse<'a>(
    source: &str,
    entries: impl Iterator<Item = &'a str>,
    problems: &mut Vec<String>,
) -> Seeds {
    let mut seeds = Seeds::new();
    for entry in entries {
        let Some((name, address)) = named_address(entry) else {
            problems.push(format!("{source}: `{entry}` is not name=host:port"));
            continue;
        };
        if seeds.insert(name.to_owned(), address.to_owned()).is_some() {
            problems.push(format!("{source}: `{entry}` repeats a name"));
        }
    }
    seeds
}

fn read_text(setting: &str, path: &Path) -> Result<String, Problems> {
    text::read(path).map_err(|error| {
        Problems(vec![format!("{setting}: cannot read {}: {error}", path.display())])
    })
}

fn read_listed(path: &Path) -> Result<Vec<String>, Problems> {
    let wrong = |why| Problems(vec![format!("peer.seeds (file {}): {why}", path.display())]);
    let file = super::syntax::parse(&read_text("peer.seeds", path)?).map_err(wrong)?;
    let value = file.get(PEER_SEEDS.group).and_then(|group| group.get(PEER_SEEDS.key));
    match value.map(|value| Value::from_toml(PEER_SEEDS.kind, value)).transpose().map_err(wrong)? {
        Some(Value::List(entries)) => Ok(entries),
        _ => Ok(Vec::new()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node_a() -> SeedSources {
        SeedSources { name: "a".to_owned(), file: Some("/seeds".into()), ..SeedSources::default() }
    }

    fn shown(seeds: Result<Seeds, Problems>) -> String {
        let entries = seeds.unwrap().into_iter().map(|(name, at)| format!("{name}={at}"));
        entries.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_file_has_entries_by_commas_or_lines_as_any_editor_writes_them() {
        let text = "\u{feff}a=h:1, b=h:2,\r\n\r\n# d=h:4, e=h:5\r\n  c=[::1]:3 # the last";
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();

        let text = read_text("peer.seeds_file", file.path()).unwrap();
        assert_eq!(shown(node_a().merge(&[], &text)), "a=h:1 b=h:2 c=[::1]:3");
    }

    #[test]
    fn advertise_wins_over_the_file_and_that_over_the_list() {
        let sources = SeedSources { advertise: Some("out:1".to_owned()), ..node_a() };
        let listed = ["a=h:1", "b=h:2", "c=h:3"].map(str::to_owned);
        assert_eq!(shown(sources.merge(&listed, "a=f:1,b=f:2")), "a=out:1 b=f:2 c=h:3");
        assert_eq!(shown(sources.merge(&[], "b=f:2")), "a=out:1 b=f:2");
        // If it were its own only seed, an empty node would bootstrap a new cluster.
        assert!(sources.merge(&[], "").is_err());
    }

    #[test]
    fn a_broken_file_is_named_with_its_fault() {
        let too_many: Vec<_> = (1..=36).map(|n| format!("n{n}=h:{n}")).collect();
        for (text, fault) in [
            ("# empty", "no nodes are listed"),
            ("a=h:1\nb=h", "`b=h` is not name=host:port"),
            ("a=h:1\na=h:2", "repeats a name"),
            ("a=h:1\nb=h:1", "repeats a's address"),
            ("b=h:2", "`a` is not in"),
            (&too_many.join("\n"), "36 nodes exceed the limit of 35"),
        ] {
            let message = node_a().merge(&[], text).unwrap_err().to_string();
            assert!(
                message.contains(fault) && message.contains("peer.seeds_file /seeds"),
                "{message}"
            );
        }
    }
}
