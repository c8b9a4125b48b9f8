//! Formats rows under named columns as aligned text, tab-separated fields or JSON.
//!
//! Cells contain user data, so characters that would break a line or move a terminal's cursor are
//! escaped.

use cli::terminal::Text;
use serde_json::Value;

use crate::escape::escape;
use crate::flags::OutputFormat;

/// The longest cell in an aligned table. The other formats never truncate.
const CELL_CHARS_MAX: usize = 80;

/// The columns that identify a row. They are never truncated, so that rows do not look alike.
const NAME_COLUMNS: [&str; 4] = ["KEY", "COLLECTION", "LOCK", "NAME"];

/// The suffix of a truncated cell.
const CUT: &str = "...";

/// Rows under named columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Table {
    columns: Vec<String>,
    /// The escaped cells.
    rows: Vec<Vec<String>>,
}

impl Table {
    /// Creates a table without rows.
    pub(crate) fn new(columns: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self { columns: columns.into_iter().map(Into::into).collect(), rows: Vec::new() }
    }

    /// Adds a row, which must have one cell per column.
    pub(crate) fn add(&mut self, row: impl IntoIterator<Item = String>) {
        self.add_bytes(row);
    }

    /// Adds a row whose cells may be any bytes.
    pub(crate) fn add_bytes(&mut self, row: impl IntoIterator<Item = impl AsRef<[u8]>>) {
        let row: Vec<_> = row.into_iter().map(|cell| escape_field(&cell)).collect();
        debug_assert_eq!(row.len(), self.columns.len(), "a row has a cell per column");
        self.rows.push(row);
    }

    /// Whether the table has no rows.
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Formats the table. For the JSON formats, `objects` returns the same rows as JSON values.
    pub(crate) fn render(
        &self,
        format: OutputFormat,
        objects: impl FnOnce() -> Vec<Value>,
    ) -> String {
        match format {
            OutputFormat::Table => self.aligned(),
            OutputFormat::Plain => self.plain(),
            OutputFormat::Json => format!("{}\n", Value::Array(objects())),
            OutputFormat::Ndjson => objects().iter().map(|object| format!("{object}\n")).collect(),
        }
    }

    /// Formats the rows under a header, in columns as wide as their widest cell.
    pub(crate) fn aligned(&self) -> String {
        self.aligned_with_names(&NAME_COLUMNS)
    }

    /// Formats the rows like [`Self::aligned`], and shows the columns `names` exactly.
    pub(crate) fn aligned_with_names(&self, names: &[&str]) -> String {
        let rows = self.rows.iter().map(|row| {
            row.iter().zip(&self.columns).map(|(cell, column)| {
                if names.contains(&column.as_str()) { mark_end(cell) } else { cut(cell) }
            })
        });
        cli::table::align(&self.columns, rows, 0)
    }

    /// Formats each row as a line of tab-separated fields, without a header.
    pub(crate) fn plain(&self) -> String {
        self.rows.iter().map(|row| row.join("\t") + "\n").collect()
    }
}

/// Formats the fields as one tab-separated line.
pub(crate) fn plain_line(fields: &[impl AsRef<[u8]>]) -> String {
    fields.iter().map(escape_field).collect::<Vec<_>>().join("\t") + "\n"
}

/// The cell for a value that may be missing.
pub(crate) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or("-".to_owned(), |value| value.to_string())
}

/// The cell for a list that may be empty.
pub(crate) fn comma_list(items: impl Iterator<Item = impl ToString>) -> String {
    or_dash(items.map(|item| item.to_string()).reduce(|all, item| format!("{all},{item}")))
}

/// Escapes backslashes, control characters and invalid UTF-8, so that the field is one line.
pub(crate) fn escape_field(field: &(impl AsRef<[u8]> + ?Sized)) -> String {
    escape(field.as_ref(), Text::Field)
}

/// Escapes trailing whitespace, which would look like the column's padding.
fn mark_end(cell: &str) -> String {
    let (visible, spaces) = cell.split_at(cell.trim_end().len());
    format!("{visible}{}", spaces.escape_unicode())
}

fn cut(cell: &str) -> String {
    let mut offsets = cell.char_indices().map(|(offset, _)| offset);
    match (offsets.nth(CELL_CHARS_MAX - CUT.len()), offsets.nth(CUT.len() - 1)) {
        (Some(end), Some(_)) => [cell.split_at(end).0, CUT].concat(),
        _ => cell.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> Table {
        let mut table = Table::new(["KEY", "VALUE"]);
        table.add(["alice".to_owned(), "a\tb\n\u{1b}[2J\\".to_owned()]);
        table.add(["b".to_owned(), String::new()]);
        table
    }

    #[test]
    fn a_table_is_aligned_and_harmless() {
        let expected = "KEY    VALUE\nalice  a\\tb\\n\\u{1b}[2J\\\\\nb\n";
        assert_eq!(table().aligned(), expected);
        assert_eq!(Table::new(["KEY"]).aligned(), "KEY\n");
    }

    #[test]
    fn plain_fields_are_separated_by_tabs() {
        assert_eq!(table().plain(), "alice\ta\\tb\\n\\u{1b}[2J\\\\\nb\t\n");
    }

    #[test]
    fn programs_get_one_array_or_an_object_per_line() {
        let objects = || vec![Value::from(1), Value::from("x")];
        assert_eq!(table().render(OutputFormat::Json, objects), "[1,\"x\"]\n");
        assert_eq!(table().render(OutputFormat::Ndjson, objects), "1\n\"x\"\n");
        assert_eq!(table().render(OutputFormat::Ndjson, Vec::new), "");
    }

    #[test]
    fn different_keys_never_look_alike() {
        let long = "x".repeat(200);
        let mut table = Table::new(["KEY"]);
        for key in [long.as_bytes(), b"k", b"k ", b"k\xfe", b"k\xff"] {
            table.add_bytes([key]);
        }
        assert_eq!(table.aligned(), format!("KEY\n{long}\nk\nk\\u{{20}}\nk\\xfe\nk\\xff\n"));
    }

    #[test]
    fn only_tables_cut_long_cells() {
        let mut table = Table::new(["V"]);
        table.add(["x".repeat(81)]);
        assert_eq!(table.aligned(), format!("V\n{}...\n", "x".repeat(77)));
        assert_eq!(table.plain(), format!("{}\n", "x".repeat(81)));
    }
}
