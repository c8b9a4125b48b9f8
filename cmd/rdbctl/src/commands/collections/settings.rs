//! Changes and shows the settings of a collection.

use std::time::Duration;

use clap::{Args, ValueEnum};
use client::collections::{Collection, History, Retention};
use serde_json::json;

use crate::error::{CommandError, usage};
use crate::flags::OutputFormat;
use crate::table::Table;
use crate::{size, value};

/// The flags of `collections set`. At least one must be given.
#[derive(Debug, Args)]
#[group(required = true)]
pub(crate) struct SettingFlags {
    /// Size at which writes that add data are rejected, such as 8GiB, or `none`.
    #[arg(long, value_name = "SIZE", value_parser = quota)]
    pub(super) quota: Option<Quota>,
    /// Whether to record changes, which watches need. An ordered collection always does.
    #[arg(long, value_enum)]
    history: Option<Switch>,
    /// Maximum size of the history, such as 512MiB.
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    max_bytes: Option<u64>,
    /// Maximum age of the history, such as 1h, or `none`.
    #[arg(long, value_name = "DURATION", value_parser = age)]
    max_age: Option<Age>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Switch {
    On,
    Off,
}

/// An age limit, or `None` for no limit.
#[derive(Clone, Copy, Debug)]
struct Age(Option<Duration>);

/// A quota in bytes, or `None` for no limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quota(pub(super) Option<u64>);

impl SettingFlags {
    pub(super) fn changes_history(&self) -> bool {
        self.history.is_some() || self.max_bytes.is_some() || self.max_age.is_some()
    }

    /// Returns the new history setting. A limit without a flag keeps its `current` value.
    pub(super) fn history(&self, current: Option<Retention>) -> Result<History, CommandError> {
        if self.history == Some(Switch::Off) {
            if self.max_bytes.is_some() || self.max_age.is_some() {
                let message = "--history off cannot be combined with limits".to_owned();
                return Err(usage(message, "omit --max-bytes and --max-age"));
            }
            return Ok(History::disabled());
        }
        let mut history = History::kept();
        if let Some(bytes) = self.max_bytes.or(current.map(|limits| limits.max_bytes)) {
            history = history.max_bytes(bytes);
        }
        let current_age = current.map(|limits| Age(limits.max_age_ms.map(Duration::from_millis)));
        if let Some(Age(age)) = self.max_age.or(current_age) {
            history = history.max_age(age);
        }
        Ok(history)
    }
}

/// Formats a collection's settings and size, one per line.
pub(super) fn show(collection: &Collection, format: OutputFormat) -> String {
    let bytes = |bytes| size::shown(bytes, format);
    let age = |ms| cli::duration::format(Duration::from_millis(ms));
    let number = |number: Option<u64>| number.map(|number| number.to_string());
    let fields = [
        ("name", Some(collection.name.clone())),
        ("layout", Some(collection.layout.name().to_owned())),
        ("rows", Some(collection.rows.to_string())),
        ("size", Some(bytes(collection.bytes))),
        ("quota", collection.quota.map(|usage| bytes(usage.max_bytes))),
        ("quota used", collection.quota.map(|usage| bytes(usage.used_bytes))),
        (
            "quota exceeded",
            collection.quota.filter(|usage| usage.exceeded).map(|_| "yes".to_owned()),
        ),
        ("revision", number(collection.revision)),
        ("oldest revision", number(collection.oldest_revision)),
        ("leases", number(collection.leases)),
        ("history", Some(if collection.history.is_some() { "on" } else { "off" }.to_owned())),
        ("history size", Some(bytes(collection.history_bytes))),
        ("history max size", collection.history.map(|limits| bytes(limits.max_bytes))),
        (
            "history max age",
            collection.history.map(|limits| limits.max_age_ms.map_or("none".to_owned(), age)),
        ),
    ];

    let mut table = Table::new(["FIELD", "VALUE"]);
    for (name, value) in fields.into_iter().filter_map(|(name, value)| Some((name, value?))) {
        table.add([name.to_owned(), value]);
    }
    match format {
        OutputFormat::Table => table.aligned(),
        OutputFormat::Plain => table.plain(),
        OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", json!(collection)),
    }
}

fn bytes(text: &str) -> Result<u64, String> {
    let bytes = text.parse().ok().or_else(|| cli::size::parse(text));
    bytes.ok_or_else(|| "expected a size such as 512MiB or 2GiB".to_owned())
}

fn quota(text: &str) -> Result<Quota, String> {
    match bytes(text) {
        Ok(bytes @ 1..) => Ok(Quota(Some(bytes))),
        _ if text == "none" => Ok(Quota(None)),
        _ => Err("expected a positive size such as 8GiB, or `none` to remove the quota".to_owned()),
    }
}

fn age(text: &str) -> Result<Age, String> {
    if text == "none" { Ok(Age(None)) } else { value::duration(text).map(Some).map(Age) }
}
