//! Formats rows and the results of writes.

use bytes::Bytes;
use client::{Entry, Row};
use serde_json::{Map, Value, json};

use crate::entry::{attributes, fields};
use crate::flags::OutputFormat;
use crate::output::Output;
use crate::table::{Table, or_dash, plain_line};

/// The placeholder for a value that the response does not have.
const NOT_SHOWN: &[u8] = b"(not shown)";

/// The parts of a row that a command prints.
pub(super) struct PrintedRow {
    pub(super) key: Bytes,
    pub(super) value: Option<Bytes>,
    pub(super) version: Option<u64>,
}

impl From<Row> for PrintedRow {
    fn from(row: Row) -> Self {
        Self { key: row.key.into(), value: row.value.map(Bytes::from), version: row.version }
    }
}

impl From<Entry> for PrintedRow {
    fn from(row: Entry) -> Self {
        Self { key: row.key, value: Some(row.value), version: Some(row.version) }
    }
}

/// Formats the key and version that a write produced.
pub(super) fn written(key: &[u8], version: u64, replay: bool, format: OutputFormat) -> String {
    let mut table = Table::new(["KEY", "VERSION"]);
    table.add_bytes([key, version.to_string().as_bytes()]);
    match format {
        OutputFormat::Table => table.aligned(),
        OutputFormat::Plain => table.plain(),
        OutputFormat::Json | OutputFormat::Ndjson => {
            let mut object = fields(&[("key", key)]);
            object.insert("version".to_owned(), version.into());
            object.insert("replay".to_owned(), replay.into());
            line(object)
        }
    }
}

/// Formats one row. The plain format has only the value, and is empty if that cannot be shown.
pub(super) fn one(row: &PrintedRow, format: OutputFormat) -> Output {
    match format {
        OutputFormat::Table => {
            let mut table = Table::new(["KEY", "VERSION", "VALUE"]);
            table.add_bytes([&*row.key, or_dash(row.version).as_bytes(), value(row)]);
            table.aligned().into()
        }
        OutputFormat::Plain => match row.value.as_deref() {
            Some(value) => Output::bytes([value, b"\n"].concat()),
            None => Output::default(),
        },
        OutputFormat::Json | OutputFormat::Ndjson => line(object(row)).into(),
    }
}

/// Formats one row like [`one`], and adds its lifetime and revisions if it has any.
pub(super) fn detailed(entry: &Entry, format: OutputFormat) -> Output {
    let row = PrintedRow::from(entry.clone());
    match format {
        OutputFormat::Json | OutputFormat::Ndjson => {
            let mut object = object(&row);
            object.extend(attributes(entry));
            line(object).into()
        }
        OutputFormat::Table => {
            let cells = [
                ("KEY", Some(row.key)),
                ("VERSION", Some(entry.version.to_string().into())),
                ("TTL", entry.ttl.map(|ttl| format!("{:.1}s", ttl.as_secs_f64()).into())),
                ("LEASE", entry.lease.map(|lease| lease.to_string().into())),
                ("VALUE", row.value),
            ];
            let present = cells.into_iter().filter_map(|(name, cell)| Some((name, cell?)));
            let (columns, cells): (Vec<_>, Vec<_>) = present.unzip();
            let mut table = Table::new(columns);
            table.add_bytes(cells);
            table.aligned().into()
        }
        OutputFormat::Plain => one(&row, format),
    }
}

/// Formats a list of rows. Only the JSON format includes the cursor.
pub(super) fn many(rows: &[PrintedRow], cursor: Option<&str>, format: OutputFormat) -> String {
    let cells = rows.iter().map(|row| [&*row.key, value(row)]);
    let objects = rows.iter().map(object);
    match format {
        OutputFormat::Table => {
            let mut table = Table::new(["KEY", "VALUE"]);
            cells.for_each(|row| table.add_bytes(row));
            table.aligned()
        }
        OutputFormat::Plain => cells.map(|row| plain_line(&row)).collect(),
        OutputFormat::Json => line(json!({"rows": objects.collect::<Vec<_>>(), "cursor": cursor})),
        OutputFormat::Ndjson => objects.map(line).collect(),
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
    let objects = items.iter().map(|Item { name, version }| {
        let field = if version.is_some() { "key" } else { "prefix" };
        let mut object = fields(&[(field, &name[..])]);
        object.extend(version.map(|version| ("version".to_owned(), version.into())));
        object
    });
    match format {
        OutputFormat::Table => {
            let mut table = Table::new(["KEY", "VERSION"]);
            for Item { name, version } in items {
                let version = version.map_or("(prefix)".to_owned(), |version| version.to_string());
                table.add_bytes([&name[..], version.as_bytes()]);
            }
            table.aligned()
        }
        OutputFormat::Plain => items.iter().map(|item| plain_line(&[&item.name])).collect(),
        OutputFormat::Json => line(json!({"items": objects.collect::<Vec<_>>(), "cursor": cursor})),
        OutputFormat::Ndjson => objects.map(line).collect(),
    }
}

fn object(row: &PrintedRow) -> Map<String, Value> {
    let mut named = vec![("key", &*row.key)];
    named.extend(row.value.as_deref().map(|value| ("value", value)));
    let mut object = fields(&named);
    object.entry("value").or_insert(Value::Null);
    object.extend(row.version.map(|version| ("version".to_owned(), version.into())));
    object
}

fn value(row: &PrintedRow) -> &[u8] {
    row.value.as_deref().unwrap_or(NOT_SHOWN)
}

fn line(json: impl Into<Value>) -> String {
    format!("{}\n", json.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(key: &'static str, value: &'static str, version: Option<u64>) -> PrintedRow {
        PrintedRow { key: key.into(), value: Some(value.into()), version }
    }

    #[test]
    fn a_row_in_every_format() {
        let row = row("alice", "a\nb", Some(7));
        assert_eq!(one(&row, OutputFormat::Plain).raw.unwrap(), b"a\nb\n");
        assert_eq!(
            one(&row, OutputFormat::Table).text,
            "KEY    VERSION  VALUE\nalice  7        a\\nb\n"
        );
        let json = "{\"key\":\"alice\",\"value\":\"a\\nb\",\"version\":7}\n";
        assert_eq!(one(&row, OutputFormat::Json).text, json);
    }

    #[test]
    fn a_value_that_the_response_lacks_is_not_made_up() {
        let row = PrintedRow { key: "k".into(), value: None, version: Some(1) };
        assert_eq!(one(&row, OutputFormat::Plain), Output::default());
        assert_eq!(
            one(&row, OutputFormat::Table).text,
            "KEY  VERSION  VALUE\nk    1        (not shown)\n"
        );
        assert_eq!(
            one(&row, OutputFormat::Json).text,
            "{\"key\":\"k\",\"value\":null,\"version\":1}\n"
        );
    }

    #[test]
    fn a_write_in_every_format() {
        assert_eq!(written(b"k", 12, true, OutputFormat::Table), "KEY  VERSION\nk    12\n");
        assert_eq!(written(b"k", 12, true, OutputFormat::Plain), "k\t12\n");
        let json = "{\"key\":\"k\",\"replay\":true,\"version\":12}\n";
        assert_eq!(written(b"k", 12, true, OutputFormat::Json), json);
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
