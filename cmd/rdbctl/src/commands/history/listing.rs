//! Formats what `rdbctl history` has found.

use api::auth::audit::time_text;
use bytes::Bytes;
use client::watch::{Cause, Event};
use serde_json::Value;

use crate::commands::watch;
use crate::entry;
use crate::flags::OutputFormat;
use crate::table::{Table, or_dash};

/// What one revision did to the selected keys.
pub(super) struct Revision {
    first: Event,
    puts: u64,
    deletes: u64,
    expired: u64,
}

impl Revision {
    /// Starts with the revision's first event, which is yet to be counted.
    pub(super) fn new(first: &Event, keeps_value: bool) -> Self {
        let mut first = first.clone();
        if !keeps_value {
            first.row.value = Bytes::new();
        }
        Self { first, puts: 0, deletes: 0, expired: 0 }
    }

    pub(super) fn count(&mut self, event: &Event) {
        match event.cause {
            None => self.puts += 1,
            Some(Cause::Client) => self.deletes += 1,
            Some(_) => self.expired += 1,
        }
    }
}

/// Formats one line for each revision.
pub(super) fn revisions<'a>(
    all: impl Iterator<Item = &'a Revision>,
    format: OutputFormat,
) -> String {
    // Scripts rely on the columns of plain output.
    let has_origin = format != OutputFormat::Plain;
    let origin_columns = has_origin.then_some(["TIME", "AUTHOR"]).into_iter().flatten();
    let header = ["REVISION", "PUTS", "DELETES", "EXPIRED"].into_iter().chain(origin_columns);
    let mut table = Table::new(header.chain(["KEY"]));

    let mut objects = Vec::new();
    for Revision { first, puts, deletes, expired } in all {
        let numbers = [
            ("revision", first.row.version),
            ("puts", *puts),
            ("deletes", *deletes),
            ("expired", *expired),
        ];
        let cells = numbers.into_iter().map(|(_, number)| Bytes::from(number.to_string()));
        let origin = has_origin.then(|| origin(first)).into_iter().flatten();
        table.add_bytes(cells.chain(origin).chain([first.row.key.clone()]));

        let mut object = entry::fields(&[("key", &first.row.key[..])]);
        object.extend(numbers.map(|(name, number)| (name.to_owned(), Value::from(number))));
        object.insert("time_ms".to_owned(), first.time_ms().into());
        object.insert("author".to_owned(), first.author.clone().into());
        objects.push(Value::from(object));
    }
    table.render(format, || objects)
}

/// Formats one line for each change of a single key. A revision changes a key at most once.
pub(super) fn changes<'a>(all: impl Iterator<Item = &'a Revision>, format: OutputFormat) -> String {
    let events = Vec::from_iter(all.map(|revision| &revision.first));
    let mut table = Table::new(["REVISION", "TIME", "AUTHOR", "CHANGE", "VALUE"]);
    for event in &events {
        let change = match event.cause {
            None => "put",
            Some(Cause::Client) => "delete",
            Some(Cause::Ttl) => "expired",
            Some(_) => "lease ended",
        };
        let revision = Bytes::from(event.row.version.to_string());
        let [time, author] = origin(event);
        table.add_bytes([revision, time, author, change.into(), event.row.value.clone()]);
    }
    table.render(format, || events.iter().map(|event| watch::object(event)).collect())
}

/// Returns the cells for the time and the author.
fn origin(event: &Event) -> [Bytes; 2] {
    [or_dash(event.time_ms().map(time_text)), or_dash(event.author.as_ref())].map(Bytes::from)
}
