//! Checks that every page is accounted for exactly once, as either used or free (B1).

use super::damage::{Damage, expect};
use super::meta::NO_PAGE;

/// Tracks which pages have been seen.
pub(super) struct Census {
    /// One bit for each page of the file.
    seen: Vec<u64>,
    file_pages: u64,
    last_page: u64,
    /// The highest page that has been seen.
    highest: u64,
    used: u64,
    free: u64,
    /// Free pages past the end of the file. LMDB does not write a page that it allocated and freed
    /// in the same transaction.
    beyond: Vec<u64>,
}

impl Census {
    /// Creates a census in which only the meta pages have been seen. `last_page` is [`NO_PAGE`] if
    /// it is unknown.
    pub(super) fn new(file_pages: u64, last_page: u64) -> Result<Self, Damage> {
        let pages = usize::try_from(file_pages).expect("the page count fits in usize");
        let seen = vec![0; pages.div_ceil(64)];
        let beyond = Vec::new();
        let mut census = Self { seen, file_pages, last_page, highest: 0, used: 0, free: 0, beyond };
        census.claim(0)?;
        census.claim(1)?;
        Ok(census)
    }

    /// Records a page that a tree uses.
    pub(super) fn claim(&mut self, page: u64) -> Result<(), Damage> {
        let last = self.last_page;
        expect(page <= last, page, || format!("in use, but {last} is the last page"))?;
        expect(page < self.file_pages, page, || "in use, but past the end of the file".to_owned())?;
        self.used += 1;
        self.highest = self.highest.max(page);
        self.mark(page)
    }

    /// Records consecutive pages that a tree uses.
    pub(super) fn claim_run(&mut self, first: u64, pages: u64) -> Result<(), Damage> {
        (first..first + pages).try_for_each(|page| self.claim(page))
    }

    /// Records a page on the free list.
    pub(super) fn free(&mut self, page: u64) -> Result<(), Damage> {
        let last = self.last_page;
        expect(page <= last, page, || format!("free, but {last} is the last page"))?;
        self.free += 1;
        self.highest = self.highest.max(page);
        if page < self.file_pages {
            return self.mark(page);
        }
        self.beyond.push(page);
        Ok(())
    }

    /// Checks that every page was seen. Returns the numbers of used and of free pages.
    pub(super) fn finish(mut self) -> Result<(u64, u64), Damage> {
        self.beyond.sort_unstable();
        if let Some(twice) = self.beyond.windows(2).find(|pair| pair.first() == pair.last()) {
            let number = twice.first().copied().unwrap_or_default();
            return Err(Damage::Page { number, what: "on the free list twice".to_owned() });
        }
        let seen = self.used + self.free;
        let last = if self.last_page == NO_PAGE { self.highest } else { self.last_page };
        if seen == last.saturating_add(1) {
            return Ok((self.used, self.free));
        }
        let in_file = (0..self.file_pages.min(last)).find(|page| !self.has(*page));
        let example = in_file.map_or_else(String::new, |page| format!(", such as page {page}"));
        let lost = last - seen + 1;
        Err(Damage::File(format!("{lost} pages are neither in use nor free{example}")))
    }

    fn mark(&mut self, page: u64) -> Result<(), Damage> {
        expect(!self.has(page), page, || "referenced twice".to_owned())?;
        let (word, bit) = place(page);
        if let Some(word) = self.seen.get_mut(word) {
            *word |= bit;
        }
        Ok(())
    }

    fn has(&self, page: u64) -> bool {
        let (word, bit) = place(page);
        self.seen.get(word).is_some_and(|word| word & bit != 0)
    }
}

fn place(page: u64) -> (usize, u64) {
    let word = usize::try_from(page / 64).expect("the page count fits in usize");
    (word, 1 << (page % 64))
}
