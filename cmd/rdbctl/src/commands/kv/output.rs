//! Formats rows and the results of writes.

use client::{Row, Written};
use serde_json::{Value, json};

use crate::flags::OutputFormat;
use crate::table::Table;

/// The placeholder for a value that the JSON response could not carry.
const NOT_SHOWN: &str = "(not shown)";

/// Formats the key and version that a write produced.
#[must_use]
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
#[must_use]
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

/// Formats a list of rows. Only the JSON format includes the cursor.
#[must_use]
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
