//! Merges settings from all sources, and records the origin of each value.
//!
//! Flags override environment variables, which override the file, which overrides the defaults.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use crate::config::Problems;
use crate::config::setting::{self, Setting};
use crate::config::suggestion;
use crate::config::value::Value;

/// Where settings come from.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// Flags, by name without dashes.
    pub flags: BTreeMap<String, String>,
    /// The environment variables that start with `RDB_`.
    pub environment: BTreeMap<String, String>,
    /// The path and contents of the configuration file.
    pub file: Option<(PathBuf, String)>,
}

/// Where a value came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A command-line flag.
    Flag(String),
    /// An environment variable.
    Environment(String),
    /// The configuration file.
    File(PathBuf),
    /// The setting's default.
    Default,
}

/// Every setting that has a value, with its origin.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Merged {
    values: BTreeMap<String, (Value, Origin)>,
    file: Option<PathBuf>,
}

impl Merged {
    /// Merges the sources, or returns all errors found in them.
    pub fn from_sources(sources: &Sources) -> Result<Self, Problems> {
        let mut problems = Vec::new();
        let mut merged = Self::default();

        // Each source overrides the earlier ones: defaults, file, environment, flags.
        for setting in setting::ALL {
            if let Some(value) = setting.default_value() {
                merged.values.insert(setting.name(), (value, Origin::Default));
            }
        }
        if let Some((path, text)) = &sources.file {
            merged.file = Some(path.clone());
            merged.take_file(path, text, &mut problems);
        }
        for setting in setting::ALL {
            let variable = setting.variable();
            let flag = setting.flag();
            // Compose passes an unset variable on as an empty one. In other tables, an empty value
            // overrides the file.
            let is_set = |text: &&String| !text.is_empty() || setting.group != "backup";
            if let Some(text) = sources.environment.get(&variable).filter(is_set) {
                let value = Value::from_text(setting.kind, text);
                problems.extend(merged.set(setting, value, Origin::Environment(variable)).err());
            }
            if let Some(text) = sources.flags.get(&flag) {
                let value = Value::from_text(setting.kind, text);
                problems.extend(merged.set(setting, value, Origin::Flag(flag)).err());
            }
        }

        if problems.is_empty() { Ok(merged) } else { Err(Problems(problems)) }
    }

    /// Returns the value of the setting, if it has one.
    pub fn value(&self, setting: &Setting) -> Option<&Value> {
        self.values.get(&setting.name()).map(|(value, _)| value)
    }

    /// Returns where the setting's value came from, if it has one.
    pub fn origin(&self, setting: &Setting) -> Option<&Origin> {
        self.values.get(&setting.name()).map(|(_, origin)| origin)
    }

    /// Returns the path of the configuration file, if there is one.
    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// Returns the settings as they would be if the file had this text.
    pub fn with_file(&self, text: String) -> Result<Self, Problems> {
        let file = self.file.clone().map(|path| (path, text));
        let mut edited = Self::from_sources(&Sources { file, ..Sources::default() })?;

        let mut overrides = self.values.clone();
        overrides.retain(|_, (_, from)| matches!(from, Origin::Flag(_) | Origin::Environment(_)));
        edited.values.extend(overrides);
        Ok(edited)
    }

    /// Returns a warning for each path that was written with a leading `~`.
    pub(super) fn path_warnings(&self) -> impl Iterator<Item = String> {
        self.values.iter().filter_map(|(name, (value, origin))| {
            let Value::Path(path) = value else { return None };
            let written = match origin {
                Origin::File(file) => path.strip_prefix(file.parent()?).ok()?,
                _ => path,
            };
            Some(format!("{name}: {}", cli::tilde::warning(written)?))
        })
    }

    /// Stores a parsed value, or returns the message for one that did not parse.
    fn set(
        &mut self,
        setting: &Setting,
        parsed: Result<Value, String>,
        origin: Origin,
    ) -> Result<(), String> {
        let value = parsed.map_err(|reason| format!("{} ({origin}): {reason}", setting.name()))?;
        let value = match (value, &origin) {
            (Value::Path(named), Origin::File(file)) => {
                Value::Path(file.parent().unwrap_or(Path::new("")).join(named))
            }
            (value, _) => value,
        };
        self.values.insert(setting.name(), (value, origin));
        Ok(())
    }

    fn take_file(&mut self, path: &Path, text: &str, problems: &mut Vec<String>) {
        let file = match super::syntax::parse(text) {
            Ok(file) => file,
            Err(error) => {
                return problems.push(format!("{} is not valid TOML: {error}", path.display()));
            }
        };

        for (group, keys) in &file {
            let known = setting::ALL.iter().any(|setting| setting.group == group);
            let Some(keys) = keys.as_table().filter(|_| known) else {
                problems.push(suggestion::unknown_group(path, group));
                continue;
            };
            for (key, value) in keys {
                let Some(setting) = Setting::find(group, key) else {
                    problems.push(suggestion::unknown_key(path, group, key));
                    continue;
                };
                let value = Value::from_toml(setting.kind, value);
                problems.extend(self.set(setting, value, Origin::File(path.to_owned())).err());
            }
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(flag) => write!(f, "flag --{flag}"),
            Self::Environment(variable) => write!(f, "environment {variable}"),
            Self::File(path) => write!(f, "file {}", path.display()),
            Self::Default => f.write_str("default"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::config::setting::{HTTPS_CERT, NODE_DATA_DIR, RAFT_HEARTBEAT};

    fn pairs(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
    }

    fn file(text: &str) -> Sources {
        Sources { file: Some(("/etc/rdb/rdb.toml".into(), text.to_owned())), ..Sources::default() }
    }

    fn heartbeat(sources: &Sources) -> (Option<Value>, Option<Origin>) {
        let merged = Merged::from_sources(sources).unwrap();
        (merged.value(&RAFT_HEARTBEAT).cloned(), merged.origin(&RAFT_HEARTBEAT).cloned())
    }

    fn millis(millis: u64) -> Option<Value> {
        Some(Value::Duration(Duration::from_millis(millis)))
    }

    #[test]
    fn flag_wins_over_environment_over_file_over_default() {
        let mut sources = Sources::default();
        assert_eq!(heartbeat(&sources), (millis(100), Some(Origin::Default)));

        sources = file("[raft]\nheartbeat = \"50ms\"");
        let origin = Origin::File("/etc/rdb/rdb.toml".into());
        assert_eq!(heartbeat(&sources), (millis(50), Some(origin)));

        sources.environment = pairs(&[("RDB_RAFT_HEARTBEAT", "60ms")]);
        let origin = Origin::Environment("RDB_RAFT_HEARTBEAT".to_owned());
        assert_eq!(heartbeat(&sources), (millis(60), Some(origin)));

        sources.flags = pairs(&[("raft-heartbeat", "70ms")]);
        let origin = Origin::Flag("raft-heartbeat".to_owned());
        assert_eq!(heartbeat(&sources), (millis(70), Some(origin)));
    }

    #[test]
    fn empty_backup_variables_count_as_unset() {
        let mut sources = file("[backup]\nevery = '2h'");
        let expected = Merged::from_sources(&sources).unwrap();
        let backup = setting::ALL.iter().filter(|setting| setting.group == "backup");
        sources.environment = backup.map(|setting| (setting.variable(), String::new())).collect();
        assert_eq!(Merged::from_sources(&sources).unwrap(), expected);
    }

    #[test]
    fn a_secret_in_a_backup_setting_is_rejected_without_being_quoted() {
        for line in [
            "to = 's3://key:HUSH@bucket/prod'",
            "s3_endpoint = 'https://key:HUSH@s3.example'",
            "recipients = ['AGE-SECRET-KEY-1HUSH']",
            "s3_credentials = 'AWS_SECRET_ACCESS_KEY=HUSH'",
        ] {
            let problems = Merged::from_sources(&file(&format!("[backup]\n{line}"))).unwrap_err();
            assert!(!problems.to_string().contains("HUSH"), "{problems}");
        }
    }

    #[test]
    fn paths_in_a_file_are_relative_to_it() {
        let mut sources = file("[https]\ncert = \"certs/a.crt\"\n[node]\ndata_dir = \"/data\"");
        let merged = Merged::from_sources(&sources).unwrap();
        assert_eq!(merged.value(&HTTPS_CERT), Some(&Value::Path("/etc/rdb/certs/a.crt".into())));
        assert_eq!(merged.value(&NODE_DATA_DIR), Some(&Value::Path("/data".into())));

        sources.flags = pairs(&[("https-cert", "certs/b.crt")]);
        let merged = Merged::from_sources(&sources).unwrap();
        assert_eq!(merged.value(&HTTPS_CERT), Some(&Value::Path("certs/b.crt".into())));
    }

    #[test]
    fn a_leading_tilde_names_a_folder_and_causes_a_warning() {
        let sources = file("[node]\ndata_dir = '~/rdb'\n[https]\ncert = 'old/~a.crt'");
        let merged = Merged::from_sources(&sources).unwrap();
        assert_eq!(merged.value(&NODE_DATA_DIR), Some(&Value::Path("/etc/rdb/~/rdb".into())));

        let warnings: Vec<_> = merged.path_warnings().collect();
        assert!(matches!(&warnings[..], [only] if only.starts_with("node.data_dir: the ~ in")));
    }

    #[test]
    fn unknown_keys_are_errors_with_a_suggestion() {
        let wrong = file("[raft]\nhartbeat = \"50ms\"\n[rafd]\nx = 1\n[log]\nzzzzzzzz = 1");
        let problems = Merged::from_sources(&wrong).unwrap_err().to_string();
        assert!(problems.contains("unknown key raft.hartbeat"), "{problems}");
        assert!(problems.contains("did you mean raft.heartbeat?"), "{problems}");
        assert!(problems.contains("did you mean [raft]?"), "{problems}");
        assert!(problems.contains("log.format, log.level"), "{problems}");
    }

    #[test]
    fn all_bad_values_are_reported_at_once_with_their_origin() {
        let mut sources = file("[raft]\nheartbeat = 50");
        sources.environment = pairs(&[("RDB_STORAGE_MAP_SIZE", "big")]);
        let Problems(problems) = Merged::from_sources(&sources).unwrap_err();
        let text = Problems(problems).to_string();
        assert!(text.contains("raft.heartbeat (file /etc/rdb/rdb.toml)"), "{text}");
        assert!(text.contains("storage.map_size (environment RDB_STORAGE_MAP_SIZE)"), "{text}");
    }

    #[test]
    fn a_file_that_is_not_toml_is_an_error() {
        let problems = Merged::from_sources(&file("raft = [")).unwrap_err().to_string();
        assert!(problems.contains("/etc/rdb/rdb.toml is not valid TOML"), "{problems}");
    }
}
