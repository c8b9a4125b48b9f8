//! Suggests corrections for misspelled setting names, environment variables and log levels.

use std::path::Path;

use strsim::levenshtein;

use crate::config::setting;

/// Returns the error message for an unknown key in a known table.
pub(crate) fn unknown_key(path: &Path, group: &str, key: &str) -> String {
    let names = || setting::ALL.iter().map(|setting| (setting.group, setting.key));
    let here = names().filter(|(table, _)| *table == group).map(|(_, name)| name);
    let hint = if let Some(near) = nearest(key, here) {
        format!("did you mean {group}.{near}?")
    } else if let Some((table, name)) = names().find(|(_, name)| *name == key) {
        format!("did you mean {table}.{name}?")
    } else {
        let known = names().filter(|(table, _)| *table == group);
        let known: Vec<_> = known.map(|(table, name)| format!("{table}.{name}")).collect();
        format!("known keys are {}", known.join(", "))
    };
    format!("unknown key {group}.{key} in {}; {hint}", path.display())
}

/// Returns the error message for a top-level name that is not a table of settings.
pub(crate) fn unknown_group(path: &Path, group: &str) -> String {
    let mut groups: Vec<_> = setting::ALL.iter().map(|setting| setting.group).collect();
    groups.dedup();
    let owner = setting::ALL.iter().find(|setting| setting.key == group);
    let hint = match (nearest(group, groups.iter().copied()), owner) {
        (Some(near), _) => format!("did you mean [{near}]?"),
        (None, Some(setting)) => format!("did you mean {}?", setting.name()),
        (None, None) => format!("known tables are [{}]", groups.join("], [")),
    };
    format!("unknown table [{group}] in {}; {hint}", path.display())
}

/// Returns the known environment variable that `variable` is probably a misspelling of.
pub(crate) fn near_variable(variable: &str) -> Option<String> {
    if is_service_link(variable) {
        return None;
    }
    let variables: Vec<_> = setting::ALL.iter().map(setting::Setting::variable).collect();
    let near = nearest(variable, variables.iter().map(String::as_str))?;
    Some(near.to_owned())
}

/// Whether the name is like those that Kubernetes sets for a Service such as `rdb-peer`:
/// `RDB_PEER_PORT`, `RDB_PEER_PORT_7402_TCP` or `RDB_PEER_SERVICE_HOST`.
fn is_service_link(variable: &str) -> bool {
    variable.ends_with("_SERVICE_HOST") || variable.split('_').any(|word| word == "PORT")
}

/// Returns the log level that `word` probably means, if `word` is a near miss such as `warning`.
pub(crate) fn near_level(word: &str) -> Option<&'static str> {
    const LEVELS: [&str; 6] = ["error", "warn", "info", "debug", "trace", "off"];
    let word = word.to_lowercase();
    let longer = || LEVELS.into_iter().find(|level| *level != "off" && word.starts_with(level));
    let meant = match word.as_str() {
        "" | "0" | "1" | "2" | "3" | "4" | "5" => None,
        "err" | "fatal" | "critical" => Some("error"),
        "notice" => Some("info"),
        "verbose" | "all" => Some("debug"),
        _ => longer().or_else(|| nearest(&word, LEVELS.into_iter())),
    };
    meant.filter(|level| *level != word)
}

/// Returns the candidate with the smallest edit distance, if that is small for its length.
fn nearest<'a>(word: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    candidates
        .map(|candidate| (levenshtein(word, candidate), candidate))
        .filter(|(edits, candidate)| *edits <= 1 + candidate.len() / 5)
        .min_by_key(|(edits, _)| *edits)
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edits_are_counted() {
        for (from, to, count) in
            [("", "abc", 3), ("abc", "", 3), ("abc", "abc", 0), ("kitten", "sitting", 3)]
        {
            assert_eq!(levenshtein(from, to), count, "{from} -> {to}");
        }
    }

    #[test]
    fn only_near_misses_are_suggested() {
        let words = ["heartbeat", "election_min"];
        assert_eq!(nearest("hartbeet", words.into_iter()), Some("heartbeat"));
        assert_eq!(nearest("snapshot", words.into_iter()), None);
        assert_eq!(near_variable("RDB_RAFT_HEARBEAT").as_deref(), Some("RDB_RAFT_HEARTBEAT"));
        assert_eq!(near_variable("RDB_HOME"), None);
    }

    #[test]
    fn service_links_of_kubernetes_are_not_misspelled_settings() {
        for service in ["RDB", "RDB_PEER", "RDB_HTTPS", "RDB_ETCD", "RDB_BACKUP"] {
            for link in ["PORT", "PORT_7402_TCP_ADDR", "SERVICE_HOST", "SERVICE_PORT_PEER"] {
                assert_eq!(near_variable(&format!("{service}_{link}")), None);
            }
        }
        assert!(!setting::ALL.iter().any(|setting| is_service_link(&setting.variable())));
    }

    #[test]
    fn misspelled_levels_are_distinguished_from_module_names() {
        for (word, level) in [("warning", "warn"), ("err", "error"), ("inf", "info")] {
            assert_eq!(near_level(word), Some(level));
        }
        for word in ["warn", "INFO", "off", "3", "raft", "server", "openraft=error", "wal", "h2"] {
            assert_eq!(near_level(word), None, "{word}");
        }
    }
}
