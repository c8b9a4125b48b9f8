//! Reads pages and overflow values from a data file, without mapping it.

use std::fs::File;

use super::comparison::Comparison;
use super::damage::{Damage, expect};
use super::field::{u16_at, u32_at, u64_at};
use super::page;
use crate::read;

/// The size of a page header.
pub(super) const HEADER_BYTES: usize = 16;

/// The flag of the first page of an overflow value.
pub(super) const OVERFLOW: u16 = 0x04;

/// The most that is read of an overflow value at a time.
const PIECE_BYTES: usize = 256 << 10;

/// A data file, addressed by page number.
pub(super) struct Source<'f> {
    file: &'f File,
    page_bytes: usize,
    pages: u64,
    comparison: Option<&'f Comparison<'f>>,
}

impl<'f> Source<'f> {
    pub(super) fn new(
        file: &'f File,
        page_bytes: usize,
        comparison: Option<&'f Comparison<'f>>,
    ) -> Result<Self, Damage> {
        let bytes = file.metadata().map_err(Damage::Io)?.len();
        Ok(Self { file, page_bytes, pages: bytes / page_bytes as u64, comparison })
    }

    /// Returns the number of complete pages in the file.
    pub(super) fn pages(&self) -> u64 {
        self.pages
    }

    /// Reads a branch or a leaf, which must lie within the file.
    pub(super) fn read(&self, number: u64, bytes: &mut Vec<u8>) -> Result<(), Damage> {
        bytes.resize(self.page_bytes, 0);
        self.read_at(number, 0, bytes)?;

        let (lower, upper) = page::free_space(bytes);
        self.compare(number, 0, bytes.get(..lower).unwrap_or_default())?;
        self.compare(number, upper, bytes.get(upper..).unwrap_or_default())
    }

    /// Checks the overflow value of `value_bytes` at page `number`, and returns its page count.
    pub(super) fn run(&self, number: u64, value_bytes: usize) -> Result<u64, Damage> {
        expect(number < self.pages, number, || "overflow page is past end of file".to_owned())?;
        let mut header = [0; HEADER_BYTES];
        self.read_at(number, 0, &mut header)?;
        let own = u64_at(&header, 0);
        let flags = u16_at(&header, 10);
        expect(own == number, number, || format!("header has page number {own}"))?;
        expect(flags == OVERFLOW, number, || format!("invalid overflow page flags {flags:#x}"))?;
        let pages = u64::from(u32_at(&header, 12));
        let needed_bytes = HEADER_BYTES + value_bytes;
        let needed = needed_bytes.div_ceil(self.page_bytes) as u64;
        // A shorter value may have reused the pages of a longer one.
        expect(pages >= needed, number, || format!("only {pages} pages for {value_bytes} bytes"))?;
        let fits = pages <= self.pages - number;
        expect(fits, number, || format!("{pages} overflow pages extend past the end of the file"))?;

        self.read_through(number, needed_bytes)?;
        Ok(pages)
    }

    /// Reads the `bytes` from page `number` on. Through the map, a bad sector would be a SIGBUS.
    fn read_through(&self, number: u64, bytes: usize) -> Result<(), Damage> {
        let mut piece = vec![0; bytes.min(PIECE_BYTES)];
        for offset in (0..bytes).step_by(PIECE_BYTES) {
            piece.truncate(bytes - offset);
            self.read_at(number, offset, &mut piece)?;
            self.compare(number, offset, &piece)?;
        }
        Ok(())
    }

    /// Reads an overflow value whose pages [`Self::run`] has checked.
    pub(super) fn value(&self, number: u64, bytes: usize) -> Result<Vec<u8>, Damage> {
        let mut value = vec![0; bytes];
        self.read_at(number, HEADER_BYTES, &mut value)?;
        Ok(value)
    }

    fn read_at(&self, number: u64, offset: usize, into: &mut [u8]) -> Result<(), Damage> {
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
