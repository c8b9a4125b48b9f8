//! Fuzzes the configuration parsers.

use std::collections::BTreeMap;
use std::path::PathBuf;

use fuzz::{Taken, Target};

use crate::config::check;
use crate::config::example::effective;
use crate::config::merge::{Merged, Sources};
use crate::config::setting;
use crate::config::value::Value;

const COMPLETE: &str = r#"
[node]
name = "rdb_replica_0"
data_dir = "data"
[https]
listen = "127.0.0.1:8080"
cert = "a.crt"
key = "a.key"
[peer]
ca = "ca.crt"
cert = "b.crt"
key = "b.key"
seeds = ["rdb_replica_0=127.0.0.1:7402"]
advertise = "127.0.0.1:7402"
[storage]
snapshot_disk_fraction = "12.5%"
"#;

const FEW: &str = r#"
[raft]
heartbeat = "50ms"
[cluster]
groups = 3
[https]
plain = true
"#;

/// Validates the settings, and leaves out where they came from.
fn checked(merged: &Merged) -> Result<(super::Config, Vec<String>), String> {
    let (config, warnings) = check::config(merged).map_err(|why| why.to_string())?;
    Ok((super::Config { settings: Merged::default(), ..config }, warnings))
}

fn merged(text: &str) -> Result<Merged, String> {
    // The path has no directory, so relative paths in the file are left unchanged.
    let file = Some((PathBuf::from("rdb.toml"), text.to_owned()));
    Merged::from_sources(&Sources { file, ..Sources::default() }).map_err(|why| why.to_string())
}

/// The memory limit is generous, because all errors are reported and each may quote its setting.
#[test]
fn fuzz_configuration_files() {
    let words = [
        "[raft]\n",
        "heartbeat = ",
        "\"100ms\"",
        "\"64MiB\"",
        "0x",
        "1979-05-27T07:32:00Z",
        "\n",
        "= [",
        "]",
        "{",
        "}",
        "'''",
        "\"\"\"",
        "\\u0000",
        "-1",
        "1e400",
        "nan",
        "\u{feff}",
    ];
    let seeds = [COMPLETE, FEW];
    let memory = |bytes| 256 * bytes + 262_144;
    Target::new("configuration files", seeds).words(words).memory(memory).run(|input| {
        let Ok(text) = str::from_utf8(input.bytes) else { return Taken::refused("not UTF-8") };
        let read = input.decode(|_| {
            let merged = merged(text)?;
            let checked = checked(&merged);
            Ok::<_, String>((merged, checked))
        });
        let Ok((read, first)) = read else {
            return Taken::Refused;
        };
        // Printing the effective settings and parsing them again must give the same result.
        let again = merged(&effective(&read, false)).unwrap();
        for setting in setting::ALL {
            assert_eq!(again.value(setting), read.value(setting), "{}", setting.name());
        }
        assert_eq!(format!("{:?}", checked(&again)), format!("{first:?}"));
        Taken::Read
    });
}

/// Fuzzes values as flags and environment variables give them. The first byte picks the setting.
#[test]
fn fuzz_configuration_values() {
    let seeds = (0_u8..).zip(setting::ALL).map(|(number, setting)| {
        [&[number][..], setting.default.unwrap_or(setting.example).as_bytes()].concat()
    });
    let words = ["ms", "MiB", "%", "0.", "99999999999999999999", ":", "[::1]", ",", "true"];
    let memory = |bytes| 16 * bytes + 16_384;
    Target::new("configuration values", seeds).words(words).memory(memory).run(|input| {
        let Some((number, text)) = input.bytes.split_first() else {
            return Taken::refused("no setting");
        };
        let (Some(setting), Ok(text)) =
            (setting::ALL.get(usize::from(*number)), str::from_utf8(text))
        else {
            return Taken::refused("no setting or no text");
        };
        match input.decode(|_| Value::from_text(setting.kind, text)) {
            Ok(value) => {
                let shown = format!("{} = {value}", setting.key);
                let table: toml::Table = shown.parse().unwrap();
                assert_eq!(Value::from_toml(setting.kind, &table[setting.key]), Ok(value));
                let flags = BTreeMap::from([(setting.flag(), text.to_owned())]);
                assert!(Merged::from_sources(&Sources { flags, ..Sources::default() }).is_ok());
                Taken::Read
            }
            Err(_) => Taken::Refused,
        }
    });
}
