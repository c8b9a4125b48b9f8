//! Reads a compacted copy of an environment while LMDB writes it.
//!
//! LMDB copies only the used parts of a page into a buffer that it reuses, so the free space of a
//! copied page holds parts of earlier pages. A half-empty page would then compress as slowly as a
//! full one, and to the same size. The reader fills that space with zeros.

use std::io::{self, Cursor, Read};
use std::path::Path;

use super::field::{u16_at, u32_at};
use super::source::{HEADER_BYTES, OVERFLOW};
use super::{meta, page};
use crate::fault::Fault;

/// A reader of a compacted copy, which knows the length of the copy before it is complete.
#[derive(Debug)]
pub struct CompactCopy<R> {
    source: R,
    page_bytes: usize,
    file_bytes: u64,
    /// The pages that are being returned.
    current: Cursor<Vec<u8>>,
    /// How many of the next pages continue an overflow value, and so have no header.
    headless: u32,
}

impl<R: Read> CompactCopy<R> {
    /// Reads the meta pages from `source`. `path` names the copied environment in errors.
    pub fn open(mut source: R, path: &Path) -> Result<Self, Fault> {
        let (metas, file_bytes) = meta::read_start(&mut source)
            .map_err(|damage| damage.into_fault("copy environment", path))?;
        let page_bytes = metas.len() / 2;
        Ok(Self { source, page_bytes, file_bytes, current: Cursor::new(metas), headless: 0 })
    }

    /// The length of the complete copy, including the meta pages.
    pub fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    fn read_page(&mut self) -> io::Result<()> {
        self.current.set_position(0);
        let bytes = self.current.get_mut();
        bytes.clear();
        self.source.by_ref().take(self.page_bytes as u64).read_to_end(bytes)?;
        if self.headless > 0 || bytes.len() < HEADER_BYTES {
            self.headless = self.headless.saturating_sub(1);
        } else if u16_at(bytes, 10) == OVERFLOW {
            self.headless = u32_at(bytes, 12).saturating_sub(1);
        } else {
            page::clear_free_space(bytes);
        }
        Ok(())
    }
}

impl<R: Read> Read for CompactCopy<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.current.position() == self.current.get_ref().len() as u64 {
            self.read_page()?;
        }
        self.current.read(buffer)
    }
}
