//! Generates configuration files from the table of settings.

use crate::config::merge::Merged;
use crate::config::setting::{self, Setting};
use crate::config::value::Value;

const WIDTH: usize = 76;

const HEAD: &str = "\
# Configuration of an rdb node, with the default values. After a change, run
# `rdb config check --config FILE`. Flags override environment variables, which
# override this file. Relative paths are resolved from this file's directory.
";

/// Returns a configuration file with every setting, its description and its default.
pub fn example() -> String {
    let tables = tables(|setting| {
        let line = match setting.default_value() {
            Some(value) => format!("{} = {value}", setting.key),
            None => {
                let shown = Value::from_text(setting.kind, setting.example)
                    .expect("a test checks that every example parses");
                format!("# {} = {shown}", setting.key)
            }
        };
        let doc = wrap(setting.doc).join("\n# ");
        let flag = setting.flag();
        let variable = setting.variable();
        Some(format!("# {doc}\n# Flag --{flag}, environment {variable}.\n{line}\n"))
    });
    format!("{HEAD}\n{tables}")
}

/// Returns the effective settings as a configuration file, with their sources if `origin` is set.
pub fn effective(merged: &Merged, origin: bool) -> String {
    tables(|setting| {
        Some(match (merged.value(setting), merged.origin(setting).filter(|_| origin)) {
            (Some(value), Some(origin)) => format!("{} = {value} # {origin}", setting.key),
            (Some(value), None) => format!("{} = {value}", setting.key),
            (None, _) => format!("# {} is not set", setting.key),
        })
    })
}

/// Formats TOML tables from the text that `entry` returns for each setting. Omits empty tables.
pub(crate) fn tables(entry: impl Fn(&Setting) -> Option<String>) -> String {
    let tables = setting::ALL.chunk_by(|a, b| a.group == b.group).filter_map(|settings| {
        let entries = settings.iter().filter_map(&entry).collect::<Vec<_>>().join("\n");
        let group = settings.first()?.group;
        (!entries.is_empty()).then(|| format!("[{group}]\n{}\n", entries.trim_end()))
    });
    tables.collect::<Vec<_>>().join("\n")
}

fn wrap(text: &str) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let line = lines.last_mut().expect("there is always a line");
        if line.is_empty() {
            line.push_str(word);
        } else if line.len() + 1 + word.len() <= WIDTH {
            line.push(' ');
            line.push_str(word);
        } else {
            lines.push(word.to_owned());
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::merge::{Origin, Sources};

    fn from_file(text: String) -> Merged {
        let file = Some(("rdb.toml".into(), text));
        Merged::from_sources(&Sources { file, ..Sources::default() }).unwrap()
    }

    #[test]
    fn the_example_sets_every_default_and_nothing_else() {
        let defaults = Merged::from_sources(&Sources::default()).unwrap();
        let merged = from_file(example());
        for setting in setting::ALL {
            assert_eq!(merged.value(setting), defaults.value(setting), "{}", setting.name());
            if setting.default.is_some() {
                assert_eq!(merged.origin(setting), Some(&Origin::File("rdb.toml".into())));
            }
        }
    }

    #[test]
    fn the_example_with_every_line_in_use_is_valid() {
        let is_setting = |line: &str| line.contains(" = ") && line.starts_with("# ");
        let lines = example();
        let lines = lines.lines().map(|line| if is_setting(line) { &line[2..] } else { line });
        let merged = from_file(lines.collect::<Vec<_>>().join("\n"));
        for setting in setting::ALL {
            assert!(merged.value(setting).is_some(), "{}", setting.name());
        }
    }

    #[test]
    fn values_in_force_are_a_file_that_gives_them_again() {
        let merged = from_file("[peer]\nseeds = [\"a=b:1\", \"c=d:2\"]".to_owned());
        let again = from_file(effective(&merged, true));
        for setting in setting::ALL {
            assert_eq!(merged.value(setting), again.value(setting), "{}", setting.name());
        }
        assert!(effective(&merged, true).contains("heartbeat = \"100ms\" # default"));
        assert!(!effective(&merged, false).contains("# default"));
    }
}
