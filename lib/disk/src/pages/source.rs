//! Reads pages and overflow values from a data file, without mapping it.

use std::fs::File;
use std::os::unix::fs::FileExt;

use super::damage::{Damage, expect};
use super::field::{u16_at, u32_at, u64_at};

/// The size of a page header.
pub(super) const HEADER_BYTES: usize = 16;

/// The flag of the first page of an overflow value.
pub(super) const OVERFLOW: u16 = 0x04;

/// A data file, addressed by page number.
pub(super) struct Source<'f> {
    file: &'f File,
    page_bytes: usize,
    pages: u64,
}

impl<'f> Source<'f> {
    pub(super) fn new(file: &'f File, page_bytes: usize) -> Result<Self, Damage> {
        let bytes = file.metadata().map_err(Damage::Io)?.len();
        Ok(Self { file, page_bytes, pages: bytes / page_bytes as u64 })
    }

    /// Returns the number of complete pages in the file.
    pub(super) fn pages(&self) -> u64 {
        self.pages
    }

    /// Reads a page, which must lie within the file.
    pub(super) fn read(&self, number: u64, page: &mut Vec<u8>) -> Result<(), Damage> {
        page.resize(self.page_bytes, 0);
        self.read_at(number, 0, page)
    }

    /// Checks the overflow value of `value_bytes` at page `number`, and returns its page count.
    pub(super) fn run(&self, number: u64, value_bytes: u64) -> Result<u64, Damage> {
        expect(number < self.pages, number, || "overflow page is past end of file".to_owned())?;
        let mut header = [0; HEADER_BYTES];
        self.read_at(number, 0, &mut header)?;
        let own = u64_at(&header, 0);
        let flags = u16_at(&header, 10);
        expect(own == number, number, || format!("header has page number {own}"))?;
        expect(flags == OVERFLOW, number, || format!("invalid overflow page flags {flags:#x}"))?;
        let pages = u64::from(u32_at(&header, 12));
        let needed = (HEADER_BYTES as u64 + value_bytes).div_ceil(self.page_bytes as u64);
        // A shorter value may have reused the pages of a longer one.
        expect(pages >= needed, number, || format!("only {pages} pages for {value_bytes} bytes"))?;
        let fits = pages <= self.pages - number;
        expect(fits, number, || format!("{pages} overflow pages extend past the end of the file"))?;
        Ok(pages)
    }

    /// Reads an overflow value whose pages [`Self::run`] has checked.
    pub(super) fn value(&self, number: u64, bytes: usize) -> Result<Vec<u8>, Damage> {
        let mut value = vec![0; bytes];
        self.read_at(number, HEADER_BYTES as u64, &mut value)?;
        Ok(value)
    }

    fn read_at(&self, number: u64, offset: u64, into: &mut [u8]) -> Result<(), Damage> {
        let at = number * self.page_bytes as u64 + offset;
        self.file.read_exact_at(into, at).map_err(Damage::Io)
    }
}
