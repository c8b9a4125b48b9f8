//! Reads pages and overflow values from a data file, without mapping it.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use super::comparison::Comparison;
use super::damage::{Damage, expect};
use super::field::{u16_at, u32_at, u64_at};
use super::lookahead::{self, Lookahead};
use super::page::{self, FLAGS_AT, Page, Value};
use crate::read;

/// The size of a page header.
pub(super) const HEADER_BYTES: usize = 16;

/// The flag of the first page of an overflow value.
pub(super) const OVERFLOW: u16 = 0x04;

/// The most that is read of an overflow value before its header has confirmed its length.
const PIECE_BYTES: usize = 256 << 10;

/// A data file, addressed by page number.
pub(super) struct Source<'f> {
    file: &'f File,
    page_bytes: usize,
    pages: u64,
    comparison: Option<&'f Comparison<'f>>,
    lookahead: RefCell<Lookahead>,
    is_interrupted: Option<&'f AtomicBool>,
}

/// A value that has pages of its own.
pub(super) struct Overflow<'b> {
    pub(super) value: &'b [u8],
    /// The number of its pages. A shorter value may have reused those of a longer one.
    pub(super) pages: u64,
}

impl<'f> Source<'f> {
    pub(super) fn new(
        file: &'f File,
        page_bytes: usize,
        comparison: Option<&'f Comparison<'f>>,
    ) -> Result<Self, Damage> {
        let bytes = file.metadata().map_err(Damage::Io)?.len();
        let pages = bytes / page_bytes as u64;
        let lookahead = RefCell::default();
        Ok(Self { file, page_bytes, pages, comparison, lookahead, is_interrupted: None })
    }

    /// Makes all reads fail once this flag is set.
    pub(super) fn until(self, is_interrupted: &'f AtomicBool) -> Self {
        Self { is_interrupted: Some(is_interrupted), ..self }
    }

    /// Returns the number of complete pages in the file.
    pub(super) fn pages(&self) -> u64 {
        self.pages
    }

    /// Reads branches or leaves into `buffer`, and parses them. The disk loads them in parallel,
    /// and then their overflow values, which the caller should read in order.
    pub(super) fn read<'b>(
        &self,
        numbers: &[u64],
        buffer: &'b mut Vec<u8>,
    ) -> Result<Vec<Page<'b>>, Damage> {
        if numbers.len() > 1 {
            self.request(numbers);
        }

        buffer.resize(numbers.len() * self.page_bytes, 0);
        let mut scratch = Vec::new();
        let mut pages = Vec::with_capacity(numbers.len());
        for (&number, bytes) in numbers.iter().zip(buffer.chunks_exact_mut(self.page_bytes)) {
            self.read_page(number, bytes)?;
            pages.push(Page::open(bytes, number, &mut scratch)?);
        }

        let leaves = pages.iter().filter(|page| !page.is_branch);
        let values = leaves.flat_map(|leaf| (0..leaf.nodes).map(|index| leaf.leaf(index).1));
        self.lookahead.borrow_mut().plan(values.filter_map(|value| match value {
            Value::Overflow { page, bytes } => self.extent(page, HEADER_BYTES + bytes),
            Value::Plain(_) | Value::Tree(_) => None,
        }));
        Ok(pages)
    }

    /// Starts to load these pages, and does not wait for them.
    pub(super) fn request(&self, numbers: &[u64]) {
        let parts = numbers.iter().filter_map(|number| self.extent(*number, self.page_bytes));
        lookahead::request(self.file, parts.collect());
    }

    /// Checks the overflow value of `value_bytes` at page `number`, and reads it into `buffer`.
    pub(super) fn read_overflow<'b>(
        &self,
        number: u64,
        value_bytes: usize,
        buffer: &'b mut Vec<u8>,
    ) -> Result<Overflow<'b>, Damage> {
        let needed_bytes = HEADER_BYTES + value_bytes;
        let past_end = || "an overflow value extends past the end of the file".to_owned();
        let extent = self.extent(number, needed_bytes);
        let extent = extent.ok_or_else(|| Damage::Page { number, what: past_end() })?;
        self.lookahead.borrow_mut().advance(self.file, extent.end - extent.start);

        let piece_bytes = needed_bytes.min(PIECE_BYTES);
        buffer.resize(piece_bytes, 0);
        self.read_at(number, 0, buffer)?;
        let own = u64_at(buffer, 0);
        let flags = u16_at(buffer, FLAGS_AT);
        expect(own == number, number, || format!("header has page number {own}"))?;
        expect(flags == OVERFLOW, number, || format!("invalid overflow page flags {flags:#x}"))?;

        let pages = u64::from(u32_at(buffer, 12));
        let needed = needed_bytes.div_ceil(self.page_bytes) as u64;
        expect(pages >= needed, number, || format!("only {pages} pages for {value_bytes} bytes"))?;
        expect(pages <= self.pages - number, number, past_end)?;

        buffer.resize(needed_bytes, 0);
        self.read_at(number, piece_bytes, buffer.split_at_mut(piece_bytes).1)?;
        self.compare(number, 0, buffer)?;
        Ok(Overflow { value: buffer.split_at(HEADER_BYTES).1, pages })
    }

    fn read_page(&self, number: u64, bytes: &mut [u8]) -> Result<(), Damage> {
        expect(number < self.pages, number, || "in use, but past the end of the file".to_owned())?;
        self.read_at(number, 0, bytes)?;

        let (lower, upper) = page::free_space(bytes);
        self.compare(number, 0, bytes.get(..lower).unwrap_or_default())?;
        self.compare(number, upper, bytes.get(upper..).unwrap_or_default())
    }

    /// The offsets of the pages that hold `bytes` from page `number` on, if the file has them.
    fn extent(&self, number: u64, bytes: usize) -> Option<Range<u64>> {
        let end = number.checked_add(bytes.div_ceil(self.page_bytes) as u64)?;
        (end <= self.pages).then(|| self.position(number, 0)..self.position(end, 0))
    }

    fn read_at(&self, number: u64, offset: usize, into: &mut [u8]) -> Result<(), Damage> {
        if self.is_interrupted.is_some_and(|flag| flag.load(Ordering::Relaxed)) {
            return Err(Damage::Io(io::Error::other("the check was interrupted")));
        }
        read::exact_at(self.file, into, self.position(number, offset)).map_err(Damage::Io)
    }

    fn compare(&self, number: u64, offset: usize, cached: &[u8]) -> Result<(), Damage> {
        let Some(comparison) = self.comparison else { return Ok(()) };
        comparison.compare(self.position(number, offset), cached).map_err(Damage::Io)
    }

    fn position(&self, number: u64, offset: usize) -> u64 {
        number * self.page_bytes as u64 + offset as u64
    }
}
