//! Finds the header of a CSV file, and maps the cells of a row to key and value.
//!
//! The header is the first row that has the wanted columns; it also determines the separator.
//! In a column whose name ends with `(escaped)`, one leading `'` is not part of a cell.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::tokenizer::{Cell, Row, Tokenizer};
use crate::{CsvOptions, ORDERED, Properties, Sink, decode, quoted};

const SEPARATORS: [u8; 4] = *b",;\t|";

const ESCAPED: &str = "(escaped)";

/// Where a header starts.
pub(super) struct HeaderStart {
    pub(super) offset: usize,
    pub(super) line: u64,
    pub(super) separator: u8,
}

/// The columns of a table, and which of them are used.
pub(super) struct Layout {
    columns: Vec<Column>,
    key: usize,
    /// The value column, or `None` if the value is the whole row.
    value: Option<usize>,
    collection: Option<usize>,
    encoding: Option<usize>,
    /// The column of an export that has the layout of the row's collection.
    collection_layout: Option<usize>,
    /// Whether the header has a space after each separator. If so, spaces around cells are trimmed.
    is_padded: bool,
}

struct Column {
    /// The name as it is written.
    title: String,
    /// The name in lower case.
    name: String,
    is_escaped: bool,
}

impl Column {
    fn parse(cell: &[u8]) -> Self {
        let text = String::from_utf8_lossy(cell);
        let title = text.trim_start_matches('\u{feff}').trim();
        let is_escaped = title.to_ascii_lowercase().ends_with(ESCAPED);
        let (title, _) = title.split_at(title.len() - if is_escaped { ESCAPED.len() } else { 0 });
        Self { title: title.trim().to_owned(), name: title.trim().to_lowercase(), is_escaped }
    }
}

/// The names of the key column and, unless the value is the whole row, the value column.
pub(super) fn wanted(options: &CsvOptions) -> (String, Option<String>) {
    let name = |name: &str| Column::parse(name.as_bytes()).name;
    let is_whole = options.whole_row || options.key_column.is_some();
    let value = options.value_column.as_deref().or((!is_whole).then_some("value"));
    (name(options.key_column.as_deref().unwrap_or("key")), value.map(name))
}

/// Finds the earliest header that any separator gives.
pub(super) fn find_header(sample: &[u8], options: &CsvOptions) -> Option<HeaderStart> {
    let (key, value) = wanted(options);
    let is_header = |row: &Row| {
        let has =
            |name: &String| row.cells.iter().any(|cell| Column::parse(&cell.bytes).name == *name);
        row.cells.len() > 1 && has(&key) && value.as_ref().is_none_or(has)
    };
    let with = |separator| {
        let mut start = HeaderStart { offset: 0, line: 1, separator };
        loop {
            let rest = sample.get(start.offset..)?;
            let mut rows = Tokenizer::new(rest, separator, !options.no_quotes, start.line);
            let row = rows.row();
            if row.is_err() {
                // A title is free text: skip its line, whatever quotes it has.
                rows = Tokenizer::new(rest, separator, false, start.line);
                rows.row().ok()?;
            } else if is_header(&row.ok()??) {
                return Some(start);
            }
            start = HeaderStart { offset: start.offset + rows.offset, line: rows.line, separator };
        }
    };
    SEPARATORS.into_iter().filter_map(with).min_by_key(|start| start.offset)
}

impl Layout {
    pub(super) fn from_header(header: &Row, sink: &mut Sink<'_>) -> Result<Self, String> {
        let options = &sink.options.csv;
        let columns: Vec<_> = header.cells.iter().map(|cell| Column::parse(&cell.bytes)).collect();
        let find = |name: &str| {
            let mut places = columns.iter().enumerate().filter(|(_, column)| column.name == name);
            match (places.next(), places.next()) {
                (first, None) => Ok(first.map(|(place, _)| place)),
                _ => Err(format!("the header has the column {} twice", quoted(name))),
            }
        };
        let require =
            |name: &str| find(name)?.ok_or(format!("there is no column {}", quoted(name)));

        let (key, value) = wanted(options);
        let key = require(&key)?;
        let value = value.as_deref().map(require).transpose()?;
        // A column that holds keys or values has no second meaning.
        let special = |name| match value {
            Some(value) => {
                find(name).map(|found| found.filter(|place| ![key, value].contains(place)))
            }
            None => Ok(None),
        };
        let collection = special("collection")?;
        let encoding = special("encoding")?;
        let is_export = columns.iter().any(|column| column.is_escaped);
        let collection_layout = if is_export { special("layout")? } else { None };
        let used = [Some(key), value, collection, encoding, collection_layout];

        if value.is_none() && !options.whole_row && find("value")?.is_some() {
            return Err("the value could be the column \"value\" or the whole row: \
                        choose with --value-column value or --whole-row"
                .to_owned());
        }

        let mut titles = BTreeSet::new();
        let named = columns.iter().enumerate().filter(|(_, column)| !column.name.is_empty());
        for (place, column) in named {
            if value.is_none() && !titles.insert(&column.title) {
                return Err(format!("the header has the column {} twice", quoted(&column.title)));
            }
            if value.is_some() && !used.contains(&Some(place)) {
                sink.leave_out("column", &column.title)?;
            }
        }

        let is_spaced = |cell: &Cell| !cell.is_quoted && cell.bytes.starts_with(b" ");
        let is_padded = header.cells.iter().skip(1).all(is_spaced);
        Ok(Self { columns, key, value, collection, encoding, collection_layout, is_padded })
    }

    /// Passes a row on, unless it is empty or repeats the header.
    pub(super) fn read(&self, row: &Row, sink: &mut Sink<'_>) -> Result<(), String> {
        if row.cells.iter().all(Cell::is_blank) || self.is_repeated_header(row, sink) {
            return Ok(());
        }

        let is_named =
            |place| self.columns.get(place).is_some_and(|column: &Column| !column.name.is_empty());
        let first = (0..self.columns.len()).position(is_named).unwrap_or(0);
        for (place, cell) in row.cells.iter().enumerate() {
            if cell.is_blank() || is_named(place) || place == self.key {
                continue;
            }
            if place > first {
                return Err("a cell has no column: put quotes around text with a separator".into());
            }
            sink.note("a column without a name is left out");
        }

        // A spreadsheet may drop empty cells at the end of a row, but an export never does.
        let optional = |place: Option<usize>| match place {
            Some(place) if place < row.cells.len() || self.is_export() => self.cell(row, place),
            _ => Ok(""),
        };
        let encoding = optional(self.encoding)?;
        if encoding.is_empty() && self.encoding.is_some() && self.is_export() {
            sink.note("rows with an empty encoding are read as text");
        }

        let key = decode(self.cell(row, self.key)?, encoding, "key")?;
        let value = match self.value {
            Some(place) => decode(self.cell(row, place)?, encoding, "value")?,
            None => self.object(row)?,
        };
        let is_ordered = optional(self.collection_layout)? == ORDERED;
        let properties = Properties { is_ordered, ..Properties::default() };
        sink.full_row(row.line, optional(self.collection)?, (key, value), properties)
    }

    /// Whether the table was written by `export`.
    pub(super) fn is_export(&self) -> bool {
        self.columns.iter().any(|column| column.is_escaped)
    }

    /// Concatenated files repeat their header.
    fn is_repeated_header(&self, row: &Row, sink: &mut Sink<'_>) -> bool {
        let mut pairs = row.cells.iter().zip(&self.columns);
        let is_same =
            |(cell, column): (&Cell, &Column)| Column::parse(&cell.bytes).name == column.name;
        if row.cells.len() != self.columns.len() || !pairs.all(is_same) {
            return false;
        }
        // Two cells alone may be data, unless a byte order mark shows that a file starts here.
        let has_mark = row.cells.iter().any(|cell| cell.bytes.starts_with("\u{feff}".as_bytes()));
        let is_header = row.cells.len() > 2 || has_mark;
        let action = if is_header { "skipped" } else { "stored as a row" };
        sink.note(&format!("a line that repeats the header is {action}"));
        is_header
    }

    fn cell<'r>(&self, row: &'r Row, place: usize) -> Result<&'r str, String> {
        let column = self.columns.get(place).expect("column indexes come from the header");
        let missing = || format!("the row has no cell for the column {}", quoted(&column.title));
        let Cell { bytes, is_quoted } = row.cells.get(place).ok_or_else(missing)?;
        let bytes = if self.is_padded && !is_quoted { bytes.trim_ascii() } else { bytes };
        let text = str::from_utf8(bytes).expect("decoded text is split only at ASCII characters");
        Ok(text.strip_prefix('\'').filter(|_| column.is_escaped).unwrap_or(text))
    }

    /// The row as a JSON object of strings, in the order of its columns.
    fn object(&self, row: &Row) -> Result<Bytes, String> {
        let string = |text: &str| serde_json::Value::from(text).to_string();
        let named = self.columns.iter().enumerate().filter(|(_, column)| !column.name.is_empty());
        let members = named.map(|(place, column)| {
            Ok(format!("{}:{}", string(&column.title), string(self.cell(row, place)?)))
        });
        Ok(format!("{{{}}}", members.collect::<Result<Vec<_>, String>>()?.join(",")).into())
    }
}
