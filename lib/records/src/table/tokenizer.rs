//! Splits CSV into rows and cells.
//!
//! The `csv` crate accepts any quoting and any cell size, so that one stray quote swallows the
//! rows after it. This tokenizer rejects both. A quote inside an unquoted cell (`5" disk`) has
//! only one reading and is kept.

use std::io::BufRead;

use crate::{ROW_BYTES_MAX, at_line};

/// The maximum number of cells in a row, several times the columns of a spreadsheet. It bounds
/// memory, which empty cells take too.
const CELLS_MAX: usize = 1 << 16;

const QUOTE: u8 = b'"';

const NO_QUOTES: &str = "fix the quotes, or read them as ordinary characters with --no-quotes";

/// One cell, without its quotes.
#[derive(Debug, Default)]
pub(super) struct Cell {
    pub(super) bytes: Vec<u8>,
    pub(super) is_quoted: bool,
}

/// One row. An empty line is a row of one empty cell.
#[derive(Debug)]
pub(super) struct Row {
    /// The line on which the row starts.
    pub(super) line: u64,
    pub(super) cells: Vec<Cell>,
}

/// Reads rows that end with LF, CRLF or CR.
pub(super) struct Tokenizer<R> {
    from: R,
    separator: u8,
    has_quotes: bool,
    /// The current line.
    pub(super) line: u64,
    /// The number of bytes consumed.
    pub(super) offset: usize,
    /// The bytes that the cells of the current row may still take.
    budget: usize,
    /// The line on which the quoted cell that is being read starts.
    open_quote: Option<u64>,
}

impl Cell {
    /// Whether the cell has no data. White space in quotes is data.
    pub(super) fn is_blank(&self) -> bool {
        self.bytes.is_empty() || !self.is_quoted && self.bytes.trim_ascii().is_empty()
    }
}

impl<R: BufRead> Tokenizer<R> {
    /// `line` is the number of the first line in `from`.
    pub(super) fn new(from: R, separator: u8, has_quotes: bool, line: u64) -> Self {
        Self { from, separator, has_quotes, line, offset: 0, budget: 0, open_quote: None }
    }

    /// Returns the next row, or `None` at the end of the input.
    pub(super) fn row(&mut self) -> Result<Option<Row>, String> {
        if self.peek()?.is_none() {
            return Ok(None);
        }
        let mut row = Row { line: self.line, cells: Vec::new() };
        self.budget = ROW_BYTES_MAX;
        while row.cells.len() < CELLS_MAX {
            let is_quoted = self.has_quotes && self.eat(QUOTE)?;
            let bytes = if is_quoted { self.quoted()? } else { self.unquoted()? };
            row.cells.push(Cell { bytes, is_quoted });
            if !self.eat(self.separator)? {
                self.line_end()?;
                return Ok(Some(row));
            }
        }
        Err(at_line(row.line, format!("the row has more than {CELLS_MAX} cells")))
    }

    fn unquoted(&mut self) -> Result<Vec<u8>, String> {
        let mut cell = Vec::new();
        self.read_until(self.separator, &mut cell)?;
        if self.has_quotes && cell.trim_ascii_start().starts_with(&[QUOTE]) {
            return Err(at_line(
                self.line,
                format!("a space precedes an opening quote; {NO_QUOTES}"),
            ));
        }
        Ok(cell)
    }

    /// Reads a cell from after its opening quote.
    fn quoted(&mut self) -> Result<Vec<u8>, String> {
        let mut cell = Vec::new();
        let start = self.line;
        self.open_quote = Some(start);
        loop {
            self.read_until(QUOTE, &mut cell)?;
            let bytes = match self.line_end()? {
                [] if !self.eat(QUOTE)? => {
                    return Err(at_line(start, format!("a quote is never closed; {NO_QUOTES}")));
                }
                [] if self.eat(QUOTE)? => &[QUOTE][..],
                [] => break,
                line_end => line_end,
            };
            self.spend(bytes.len())?;
            cell.extend(bytes);
        }
        self.open_quote = None;
        if self.peek()?.is_none_or(|next| [self.separator, b'\n', b'\r'].contains(&next)) {
            return Ok(cell);
        }
        let place =
            if self.line == start { String::new() } else { format!(" on line {}", self.line) };
        Err(at_line(start, format!("text follows the cell's closing quote{place}; {NO_QUOTES}")))
    }

    /// Appends to `cell` up to `stop`, the end of the line or the end of the input.
    fn read_until(&mut self, stop: u8, cell: &mut Vec<u8>) -> Result<(), String> {
        loop {
            let buffer = self.buffer()?;
            let end = buffer.iter().position(|byte| *byte == stop || matches!(byte, b'\n' | b'\r'));
            let (text, _) = buffer.split_at(end.unwrap_or(buffer.len()));
            cell.extend_from_slice(text);
            let length = text.len();
            self.consume(length);
            self.spend(length)?;
            if end.is_some() || length == 0 {
                return Ok(());
            }
        }
    }

    fn spend(&mut self, bytes: usize) -> Result<(), String> {
        self.budget = self.budget.checked_sub(bytes).ok_or_else(|| {
            let cause = format!("the row is longer than {ROW_BYTES_MAX} bytes");
            match self.open_quote {
                Some(line) => {
                    at_line(line, format!("{cause}; if a quote is not closed, {NO_QUOTES}"))
                }
                None => at_line(self.line, cause),
            }
        })?;
        Ok(())
    }

    /// Consumes a line end and returns it. Returns an empty slice if no line end is next.
    fn line_end(&mut self) -> Result<&'static [u8], String> {
        let end: &[u8] = match (self.eat(b'\r')?, self.eat(b'\n')?) {
            (false, false) => return Ok(b""),
            (false, true) => b"\n",
            (true, false) => b"\r",
            (true, true) => b"\r\n",
        };
        self.line += 1;
        Ok(end)
    }

    /// Consumes `byte` if it is next.
    fn eat(&mut self, byte: u8) -> Result<bool, String> {
        let is_next = self.peek()? == Some(byte);
        self.consume(is_next.into());
        Ok(is_next)
    }

    fn peek(&mut self) -> Result<Option<u8>, String> {
        Ok(self.buffer()?.first().copied())
    }

    fn buffer(&mut self) -> Result<&[u8], String> {
        self.from.fill_buf().map_err(|error| at_line(self.line, error))
    }

    fn consume(&mut self, bytes: usize) {
        self.from.consume(bytes);
        self.offset += bytes;
    }
}
