//! Reads CSV as people and spreadsheets save it, and writes CSV that is safe to open in one.

mod layout;
mod tokenizer;

use std::io::{self, Read};

use crate::sample::Sample;
use crate::{CsvOptions, InputFormat, ORDERED, Sink, at_line, quoted};
use layout::{HeaderStart, Layout};
use tokenizer::Tokenizer;

/// The columns that every export has. The byte order mark makes spreadsheets read UTF-8.
pub(crate) const HEADER: &str =
    "\u{feff}collection (escaped),key (escaped),value (escaped),encoding";

/// The characters that start a formula in a spreadsheet, also in full width.
const FORMULA_STARTS: [char; 8] =
    ['=', '+', '-', '@', '\u{ff1d}', '\u{ff0b}', '\u{ff0d}', '\u{ff20}'];

/// Where a spreadsheet that does not split at commas may start a cell. To such a reader only the
/// first cell of our rows is quoted.
const FOREIGN_BREAKS: [char; 4] = [';', '\t', '|', '\n'];

/// Whether a key or value can be exported as text. Otherwise its row is written in base64.
pub(crate) fn is_safe(text: &str) -> bool {
    // Spreadsheets lose other control characters, and turn a carriage return into a line feed.
    let is_lost = |c: char| c.is_control() && !"\n\t".contains(c);
    !text.contains(is_lost) && !text.split(FOREIGN_BREAKS).skip(1).any(is_formula)
}

fn is_formula(cell: &str) -> bool {
    cell.trim_start_matches(|c: char| c.is_whitespace() || c == '"').starts_with(FORMULA_STARTS)
}

pub(crate) fn write(to: &mut Vec<u8>, cells: [&str; 4], is_ordered: Option<bool>) {
    let escape = |cell: &str| {
        let starts_with_escape = cell.trim_start().starts_with('\'');
        let is_escaped =
            is_formula(cell) || starts_with_escape || cell.starts_with(['\t', '\r', '\n']);
        format!("{}{cell}", if is_escaped { "'" } else { "" })
    };
    let mut table = csv::WriterBuilder::new();
    let mut table = table.quote_style(csv::QuoteStyle::Always).buffer_capacity(256).from_writer(to);
    let layout = is_ordered.map(|is_ordered| if is_ordered { ORDERED } else { "hashed" });
    table
        .write_record(cells.into_iter().chain(layout).map(escape))
        .expect("writing to memory does not fail");
}

pub(crate) fn read(sample: Sample<'_>, sink: &mut Sink<'_>) -> Result<(), String> {
    let options = &sink.options.csv;
    let Some(HeaderStart { offset, line, separator }) =
        layout::find_header(sample.bytes(), options)
    else {
        return Err(sample.error().unwrap_or_else(|| no_header(sample.bytes(), options)));
    };
    sink.format = Some(InputFormat::Csv);
    if sample.bytes().iter().take(offset).any(|byte| !byte.is_ascii_whitespace()) {
        sink.note(&format!("the header is on line {line}; the lines above it are left out"));
    }

    let mut from = sample.into_reader();
    io::copy(&mut (&mut from).take(offset as u64), &mut io::sink())
        .expect("the bytes before the header are in the sample");
    let mut rows = Tokenizer::new(from, separator, !options.no_quotes, line);
    let header = rows.row()?.expect("the header is in the sample");
    let layout = Layout::from_header(&header, sink).map_err(|cause| at_line(line, cause))?;

    // Two stray quotes can make well-formed CSV, so the first row that spans lines is pointed out.
    let mut is_noted = layout.is_export();
    while let Some(row) = rows.row()? {
        if !is_noted && rows.line > row.line + 1 {
            is_noted = true;
            sink.note(&format!("line {}: a quoted cell spans several lines", row.line));
        }
        layout.read(&row, sink).map_err(|cause| at_line(row.line, cause))?;
    }
    Ok(())
}

fn no_header(sample: &[u8], options: &CsvOptions) -> String {
    let columns = match layout::wanted(options) {
        (key, Some(value)) => format!("the columns {} and {}", quoted(&key), quoted(&value)),
        (key, None) => format!("the column {} and at least one more", quoted(&key)),
    };
    let text = String::from_utf8_lossy(sample);
    let advice = if text.contains('\0') {
        "if it is UTF-16, add --charset utf-16le"
    } else {
        "if it is a table, choose the columns with --key-column and --value-column; \
         convert other formats, such as .env, properties or YAML, to a JSON object"
    };
    let first = quoted(text.lines().next().unwrap_or_default());
    format!("found neither JSON nor a CSV header with {columns} (line 1 is {first}); {advice}")
}
