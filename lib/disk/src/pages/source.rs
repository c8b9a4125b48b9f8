//! Source: the pages of one file, read one by one.

use std::fs::File;
use std::os::unix::fs::FileExt;

use super::damage::{Damage, expect};
use super::field::{u16_at, u32_at, u64_at};

/// Bytes in front of what a page holds.
pub(super) const HEADER_BYTES: usize = 16;

/// The flag of a page that begins a long value.
const OVERFLOW: u16 = 0x04;

/// A data file as pages.
pub(super) struct Source<'f> {
    file: &'f File,
    page_bytes: usize,
    pages: u64,
}

impl<'f> Source<'f> {
    pub(super) fn new(file: &'f File, page_bytes: usize) -> Result<Self, Damage> {
        let bytes = file.metadata().map_err(Damage::Unread)?.len();
        Ok(Self { file, page_bytes, pages: bytes / page_bytes as u64 })
    }

    /// Whole pages in the file.
    pub(super) fn pages(&self) -> u64 {
        self.pages
    }

    /// Reads a page that is in the file.
    pub(super) fn read(&self, number: u64, page: &mut Vec<u8>) -> Result<(), Damage> {
        page.resize(self.page_bytes, 0);
        self.read_at(number, 0, page)
    }

    /// Pages of the long value that begins at `number` and has `value_bytes`.
    pub(super) fn run(&self, number: u64, value_bytes: u64) -> Result<u64, Damage> {
        expect(number < self.pages, number, || "a long value behind the file's end".to_owned())?;
        let mut header = [0; HEADER_BYTES];
        self.read_at(number, 0, &mut header)?;
        let (own, flags) = (u64_at(&header, 0), u16_at(&header, 10));
        expect(own == number, number, || format!("says that it is {own}"))?;
        expect(flags == OVERFLOW, number, || format!("flags {flags:#x} where a value begins"))?;
        let pages = u64::from(u32_at(&header, 12));
        let needed = (HEADER_BYTES as u64 + value_bytes).div_ceil(self.page_bytes as u64);
        // A shorter value may have taken the pages of a longer one.
        expect(pages >= needed, number, || format!("{pages} pages for {value_bytes} bytes"))?;
        let fits = pages <= self.pages - number;
        expect(fits, number, || format!("{pages} pages, beyond the file's end"))?;
        Ok(pages)
    }

    /// The long value itself, whose run was found to be long enough.
    pub(super) fn value(&self, number: u64, bytes: usize) -> Result<Vec<u8>, Damage> {
        let mut value = vec![0; bytes];
        self.read_at(number, HEADER_BYTES as u64, &mut value)?;
        Ok(value)
    }

    fn read_at(&self, number: u64, offset: u64, into: &mut [u8]) -> Result<(), Damage> {
        let at = number * self.page_bytes as u64 + offset;
        self.file.read_exact_at(into, at).map_err(Damage::Unread)
    }
}
