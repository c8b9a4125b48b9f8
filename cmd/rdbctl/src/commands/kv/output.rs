//! Formats rows and the results of writes.

use bytes::Bytes;
use client::{Entry, Row, Written};
use serde_json::{Value, json};

use crate::entry::{attributes, lossy};
use crate::flags::OutputFormat;
use crate::table::{Table, plain_line};

/// The placeholder for a value that the JSON response could not carry.
const NOT_SHOWN: &str = "(not shown)";

/// Formats the key and version that a write produced.
pub(super) fn written(written: &Written, format: OutputFormat) -> String {
    let Written { key, version, replay, .. } = written;
    let mut table = Table::new(["KEY", "VERSION"]);
    table.add([key.clone(), version.to_string()]);
    match format {
        OutputFormat::Table => table.aligned(),
        OutputFormat::Plain => table.plain(),
        OutputFormat::Json | OutputFormat::Ndjson => {
            line(&json!({"key": key, "version": version, "replay": replay}))
        }
    }
}

/// Formats one row. The plain format has only the value, and is empty if that cannot be shown.
pub(super) fn one(row: &Row, format: OutputFormat) -> String {
    match format {
        OutputFormat::Table => {
            let mut table = Table::new(["KEY", "VERSION", "VALUE"]);
            let version = row.version.map_or("-".to_owned(), |version| version.to_string());
            table.add([row.key.clone(), version, value(row)]);
            table.aligned()
        }
        OutputFormat::Plain => {
            row.value.as_ref().map_or_else(String::new, |value| format!("{value}\n"))
        }
        OutputFormat::Json | OutputFormat::Ndjson => line(&object(row)),
    }
}

/// Converts a row to text. A value that is not UTF-8 becomes `None`.
pub(super) fn as_row(entry: &Entry) -> Row {
    let value = str::from_utf8(&entry.value).ok().map(str::to_owned);
    Row { key: lossy(&entry.key), value, version: Some(entry.version) }
}

/// Formats one row like [`one`], and adds its lifetime and revisions if it has any.
pub(super) fn detailed(entry: &Entry, format: OutputFormat) -> String {
    let row = as_row(entry);
    match (format, object(&row)) {
        (OutputFormat::Json | OutputFormat::Ndjson, Value::Object(mut object)) => {
            object.extend(attributes(entry));
            line(&object.into())
        }
        (OutputFormat::Table, _) => {
            let cells = [
                ("KEY", Some(row.key.clone())),
                ("VERSION", Some(entry.version.to_string())),
                ("TTL", entry.ttl.map(cli::duration::format)),
                ("LEASE", entry.lease.map(|lease| lease.to_string())),
                ("VALUE", Some(value(&row))),
            ];
            let present = cells.into_iter().filter_map(|(name, cell)| Some((name, cell?)));
            let (columns, cells): (Vec<_>, Vec<_>) = present.unzip();
            let mut table = Table::new(columns);
            table.add(cells);
            table.aligned()
        }
        _ => one(&row, format),
    }
}

/// Formats a list of rows. Only the JSON format includes the cursor.
pub(super) fn many(rows: &[Row], cursor: Option<&str>, format: OutputFormat) -> String {
    let mut table = Table::new(["KEY", "VALUE"]);
    for row in rows {
        table.add([row.key.clone(), value(row)]);
    }
    match format {
        OutputFormat::Table => table.aligned(),
        OutputFormat::Plain => table.plain(),
        OutputFormat::Json => {
            let rows: Vec<_> = rows.iter().map(object).collect();
            line(&json!({"rows": rows, "cursor": cursor}))
        }
        OutputFormat::Ndjson => rows.iter().map(|row| line(&object(row))).collect(),
    }
}

/// A key or a common prefix in a list.
pub(super) struct Item {
    pub(super) name: Bytes,
    /// The row's version, or `None` for a common prefix.
    pub(super) version: Option<u64>,
}

/// Formats keys and common prefixes. The plain format has only their names.
pub(super) fn items(items: &[Item], cursor: Option<&str>, format: OutputFormat) -> String {
    let objects = items.iter().map(|Item { name, version }| match version {
        Some(version) => json!({"key": lossy(name), "version": version}),
        None => json!({"prefix": lossy(name)}),
    });
    match format {
        OutputFormat::Table => {
            let mut table = Table::new(["KEY", "VERSION"]);
            for Item { name, version } in items {
                table.add([lossy(name), version.map_or("(prefix)".into(), |it| it.to_string())]);
            }
            table.aligned()
        }
        OutputFormat::Plain => items.iter().map(|it| plain_line(&[lossy(&it.name)])).collect(),
        OutputFormat::Json => line(&json!({"items": Vec::from_iter(objects), "cursor": cursor})),
        OutputFormat::Ndjson => objects.map(|object| line(&object)).collect(),
    }
}

fn object(row: &Row) -> Value {
    let Row { key, value, version } = row;
    match version {
        Some(version) => json!({"key": key, "value": value, "version": version}),
        None => json!({"key": key, "value": value}),
    }
}

fn value(row: &Row) -> String {
    row.value.clone().unwrap_or_else(|| NOT_SHOWN.to_owned())
}

fn line(json: &Value) -> String {
    format!("{json}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(key: &str, value: &str, version: Option<u64>) -> Row {
        Row { key: key.to_owned(), value: Some(value.to_owned()), version }
    }

    #[test]
    fn a_row_in_every_format() {
        let row = row("alice", "a\nb", Some(7));
        assert_eq!(one(&row, OutputFormat::Plain), "a\nb\n");
        assert_eq!(
            one(&row, OutputFormat::Table),
            "KEY    VERSION  VALUE\nalice  7        a\\nb\n"
        );
        let json = "{\"key\":\"alice\",\"value\":\"a\\nb\",\"version\":7}\n";
        assert_eq!(one(&row, OutputFormat::Json), json);
    }

    #[test]
    fn a_value_that_is_no_text_is_not_made_up() {
        let row = Row { key: "k".to_owned(), value: None, version: Some(1) };
        assert_eq!(one(&row, OutputFormat::Plain), "");
        assert_eq!(
            one(&row, OutputFormat::Table),
            "KEY  VERSION  VALUE\nk    1        (not shown)\n"
        );
        assert_eq!(one(&row, OutputFormat::Json), "{\"key\":\"k\",\"value\":null,\"version\":1}\n");
    }

    #[test]
    fn a_write_in_every_format() {
        let done = Written { key: "k".to_owned(), value: None, version: 12, replay: true };
        assert_eq!(written(&done, OutputFormat::Table), "KEY  VERSION\nk    12\n");
        assert_eq!(written(&done, OutputFormat::Plain), "k\t12\n");
        let json = "{\"key\":\"k\",\"replay\":true,\"version\":12}\n";
        assert_eq!(written(&done, OutputFormat::Json), json);
    }

    #[test]
    fn lists_in_every_format() {
        let rows = [row("a", "1", None), row("bob", "x\ty", None)];
        assert_eq!(
            many(&rows, Some("c1"), OutputFormat::Table),
            "KEY  VALUE\na    1\nbob  x\\ty\n"
        );
        assert_eq!(many(&rows, Some("c1"), OutputFormat::Plain), "a\t1\nbob\tx\\ty\n");
        let json = "{\"cursor\":\"c1\",\"rows\":[{\"key\":\"a\",\"value\":\"1\"},\
                    {\"key\":\"bob\",\"value\":\"x\\ty\"}]}\n";
        assert_eq!(many(&rows, Some("c1"), OutputFormat::Json), json);
        let lines = "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"bob\",\"value\":\"x\\ty\"}\n";
        assert_eq!(many(&rows, Some("c1"), OutputFormat::Ndjson), lines);
        assert_eq!(many(&[], None, OutputFormat::Plain), "");
        assert_eq!(many(&[], None, OutputFormat::Json), "{\"cursor\":null,\"rows\":[]}\n");
    }
}
