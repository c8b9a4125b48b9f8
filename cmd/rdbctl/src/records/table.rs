//! Table: CSV as people and spreadsheets save it.
//!
//! The header is the first row that has the cells `key` and `value`; it also tells the separator.
//! In a column whose name ends with `(escaped)`, one `'` in front of a cell is not part of it.

use std::io::Read;

use csv::{ByteRecord, ReaderBuilder};

use super::Sink;

/// Ours. The byte order mark makes spreadsheets read UTF-8.
pub(super) const HEADER: &str =
    "\u{feff}collection (escaped),key (escaped),value (escaped),encoding\n";

const ESCAPED: &str = "(escaped)";

const COLUMNS: [&str; 4] = ["collection", "key", "value", "encoding"];

/// What may start a formula in a spreadsheet, also in full width, and the escape itself.
const DANGEROUS: &str = "=+-@'\u{ff1d}\u{ff0b}\u{ff0d}\u{ff20}\t\r\n";

/// Follows the file as a row of its own. If that is not seen, an open quote has swallowed it.
const END: &[u8] = b"\n\0end\0\n";

/// Where the columns are.
struct Layout {
    separator: u8,
    header: ByteRecord,
    /// In the order of [`COLUMNS`]: the place, and whether it is escaped.
    columns: [Option<(usize, bool)>; 4],
}

pub(super) fn write(to: &mut Vec<u8>, cells: [&str; 4]) {
    let escape = |cell: &str| {
        let starts = |text: &str| text.starts_with(|first| DANGEROUS.contains(first));
        format!("{}{cell}", if starts(cell) || starts(cell.trim_start()) { "'" } else { "" })
    };
    // Whatever separator a spreadsheet splits at, no cell begins in the middle of ours.
    let mut table = csv::WriterBuilder::new();
    let mut table = table.quote_style(csv::QuoteStyle::Always).buffer_capacity(256).from_writer(to);
    table.write_record(cells.map(escape)).expect("memory takes it");
}

fn rows<R: Read>(from: R, separator: u8) -> csv::ByteRecordsIntoIter<R> {
    let mut table = ReaderBuilder::new();
    table
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(from)
        .into_byte_records()
}

/// A header's cell as a name, and whether it says that its column is escaped.
fn name(cell: &[u8]) -> (String, bool) {
    let name = String::from_utf8_lossy(cell).to_lowercase();
    let name = name.trim_start_matches('\u{feff}').trim();
    name.strip_suffix(ESCAPED).map_or((name.to_owned(), false), |it| (it.trim().to_owned(), true))
}

/// By the earliest header that any separator gives.
fn layout(sample: &[u8]) -> Option<Layout> {
    let with = |separator| {
        rows(sample, separator).map_while(Result::ok).find_map(|header| {
            let names = Vec::from_iter(header.iter().map(name));
            let place = |column| names.iter().enumerate().find(|it| it.1.0 == column);
            let columns = COLUMNS.map(|column| place(column).map(|(at, name)| (at, name.1)));
            let [_, key, value, _] = columns;
            key.and(value).map(|_| Layout { separator, header, columns })
        })
    };
    b",;\t|"
        .map(with)
        .into_iter()
        .flatten()
        .min_by_key(|it| it.header.position().map(csv::Position::byte))
}

pub(super) fn read(sample: &[u8], from: impl Read, sink: &mut Sink<'_>) -> Result<(), String> {
    let layout = layout(sample)
        .ok_or("it is neither JSON nor CSV with a header that has the columns `key` and `value`")?;
    let mut seen = Vec::new();
    for (name, _) in layout.header.iter().map(name).filter(|it| !it.0.is_empty()) {
        if !COLUMNS.contains(&name.as_str()) {
            sink.note(format!("the column {name:.40?} is left out"));
        } else if seen.contains(&name) {
            return Err(format!("the header has the column `{name}` twice"));
        }
        seen.push(name);
    }
    let mut rows = rows(from.chain(END), layout.separator).enumerate().peekable();
    let header = layout.header.position().map_or(0, csv::Position::record);
    while let Some((number, row)) = rows.next() {
        let row = row.map_err(|error| error.to_string())?;
        let taken = match rows.peek() {
            None if row.as_slice() == END.trim_ascii() => Ok(()),
            None => Err("a quote is never closed".to_owned()),
            Some(_) if number as u64 <= header => Ok(()),
            Some(_) => layout.give(&row, sink),
        };
        let line = row.position().map_or(0, csv::Position::line);
        taken.map_err(|why| format!("{why}, in the row at or after line {line}"))?;
    }
    Ok(())
}

impl Layout {
    fn give(&self, row: &ByteRecord, sink: &mut Sink<'_>) -> Result<(), String> {
        let is_blank = |cell: &[u8]| cell.trim_ascii().is_empty();
        // Files that were joined repeat their header. Two cells alone may be a row.
        let is_header = row.len() > 2 && row.iter().map(name).eq(self.header.iter().map(name));
        if row.iter().all(is_blank) || is_header {
            return Ok(());
        }
        let named = |at| self.header.get(at).is_some_and(|name| !is_blank(name));
        let first = (0..self.header.len()).position(named).unwrap_or(0);
        if row.iter().enumerate().skip(first).any(|(at, cell)| !named(at) && !is_blank(cell)) {
            return Err("a cell has no column: put quotes around text with a separator".to_owned());
        }
        // If the header has spaces around its separators, all rows have.
        let is_padded = self.header.iter().skip(1).all(|name| name.starts_with(b" "));
        let cell = |column: Option<(usize, bool)>| {
            let Some((cell, is_escaped)) = column.and_then(|it| Some((row.get(it.0)?, it.1)))
            else {
                return Ok(None);
            };
            let text = str::from_utf8(if is_padded { cell.trim_ascii() } else { cell });
            let text = text.map_err(|_| "it is not UTF-8: try --charset windows-1252")?;
            if is_padded && cell.starts_with(b" ") && text.starts_with('"') {
                return Err("a space stands before a quote: remove it");
            }
            Ok(Some(text.strip_prefix('\'').filter(|_| is_escaped).unwrap_or(text)))
        };
        let [collection, key, value, encoding] = self.columns.map(cell);
        let pair = [key?.ok_or("the key is missing")?, value?.ok_or("the value is missing")?];
        sink.row(collection?.unwrap_or_default(), pair, encoding?.unwrap_or_default())
    }
}
