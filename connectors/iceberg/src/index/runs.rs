//! A multimap from keys to locations, as sorted runs of pages. Each run is less than half as long as the one before.

use super::pages::{PAGE_BYTES, Pages};
use crate::row::Key;
use std::{io, sync::Arc};

const ENTRY_BYTES: usize = 24;
const PAGE_ENTRIES: usize = PAGE_BYTES / ENTRY_BYTES;

/// A row of a data file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Location {
    /// The index's number for the file.
    pub file: u32,
    pub position: u32,
}

/// A key and a row that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry {
    pub key: Key,
    pub location: Location,
}

impl Entry {
    fn write(self, out: &mut Vec<u8>) {
        let location = u64::from(self.location.file) << 32 | u64::from(self.location.position);
        out.extend_from_slice([self.key.0, self.key.1, location].map(u64::to_ne_bytes).as_flattened());
    }

    fn read(bytes: &[u8; ENTRY_BYTES]) -> Self {
        let word = |index: usize| u64::from_ne_bytes(bytes.as_chunks::<8>().0[index]);
        Self {
            key: Key(word(0), word(1)),
            location: Location { file: (word(2) >> 32) as u32, position: word(2) as u32 },
        }
    }
}

/// All entries of one index.
#[derive(Debug)]
pub(super) struct Runs {
    pages: Arc<Pages>,
    runs: Vec<Run>,
}

impl Runs {
    pub(super) fn new(pages: Arc<Pages>) -> Self {
        Self { pages, runs: Vec::new() }
    }

    pub(super) fn len(&self) -> u64 {
        self.runs.iter().map(|run| run.len).sum()
    }

    pub(super) fn clear(&mut self) {
        self.runs.clear();
    }

    /// Moves `entries` into a run. A merge drops the entries of files for which `is_known` returns false.
    pub(super) fn add(&mut self, entries: &mut Vec<Entry>, is_known: &dyn Fn(u32) -> bool) -> io::Result<()> {
        if entries.is_empty() {
            return Ok(());
        }
        entries.sort_unstable();
        let (mut first, mut merged) = (self.runs.len(), entries.len() as u64);
        while first > 0 && merged * 2 >= self.runs[first - 1].len {
            first -= 1;
            merged += self.runs[first].len;
        }
        self.merge(first, std::mem::take(entries), is_known)
    }

    /// Merges all runs into one.
    pub(super) fn compact(&mut self, is_known: &dyn Fn(u32) -> bool) -> io::Result<()> {
        self.merge(0, Vec::new(), is_known)
    }

    /// Visits all entries in order.
    pub(super) fn for_each(mut self, mut visit: impl FnMut(Entry)) -> io::Result<()> {
        self.compact(&|_| true)?;
        let mut cursor = Cursor { run: self.runs.first(), next_page: 0, entries: Vec::new(), at: 0 };
        while let Some(entry) = cursor.advance()? {
            visit(entry);
        }
        Ok(())
    }

    /// Replaces the runs from `first` on by one that also has the sorted `entries`.
    fn merge(&mut self, first: usize, entries: Vec<Entry>, is_known: &dyn Fn(u32) -> bool) -> io::Result<()> {
        let mut cursors = vec![Cursor { run: None, next_page: 0, entries, at: 0 }];
        cursors.extend(self.runs[first..].iter().map(|run| Cursor {
            run: Some(run),
            next_page: 0,
            entries: Vec::new(),
            at: 0,
        }));
        let mut heads = cursors.iter_mut().map(Cursor::advance).collect::<io::Result<Vec<_>>>()?;
        let mut merged = Run { store: Arc::clone(&self.pages), pages: Vec::new(), len: 0 };
        let mut page = Vec::with_capacity(PAGE_BYTES);
        while let Some((entry, index)) = heads.iter().zip(0..).filter_map(|(head, index)| Some(((*head)?, index))).min()
        {
            heads[index] = cursors[index].advance()?;
            if is_known(entry.location.file) {
                entry.write(&mut page);
                if page.len() == PAGE_ENTRIES * ENTRY_BYTES {
                    merged.append(&mut page)?;
                }
            }
        }
        merged.append(&mut page)?;
        self.runs.truncate(first);
        self.runs.extend(Some(merged).filter(|run| run.len > 0));
        Ok(())
    }

    /// Visits the entries of `keys`, which are sorted and distinct. No page is read twice.
    pub(super) fn find(&self, keys: &[Key], mut visit: impl FnMut(Entry)) -> io::Result<()> {
        let mut bytes = Vec::new();
        for run in &self.runs {
            let mut keys = keys;
            for (index, page) in run.pages.iter().enumerate() {
                keys = &keys[keys.partition_point(|key| *key < page.first)..];
                // The entries of one key can continue on the next page.
                let end =
                    run.pages.get(index + 1).map_or(keys.len(), |next| keys.partition_point(|key| *key <= next.first));
                if end == 0 {
                    continue;
                }
                let entries = run.read(page, &mut bytes)?;
                for key in &keys[..end] {
                    let start = entries.partition_point(|entry| Entry::read(entry).key < *key);
                    entries[start..].iter().map(Entry::read).take_while(|entry| entry.key == *key).for_each(&mut visit);
                }
            }
        }
        Ok(())
    }
}

#[derive(Debug)]
struct Page {
    first: Key,
    number: u32,
    len: u32,
}

#[derive(Debug)]
struct Run {
    store: Arc<Pages>,
    pages: Vec<Page>,
    len: u64,
}

impl Run {
    /// Moves `bytes` into a new last page.
    fn append(&mut self, bytes: &mut Vec<u8>) -> io::Result<()> {
        let Some(first) = bytes.first_chunk().map(Entry::read) else { return Ok(()) };
        let len = (bytes.len() / ENTRY_BYTES) as u32;
        self.pages.push(Page { first: first.key, number: self.store.write(bytes)?, len });
        self.len += u64::from(len);
        bytes.clear();
        Ok(())
    }

    fn read<'a>(&self, page: &Page, bytes: &'a mut Vec<u8>) -> io::Result<&'a [[u8; ENTRY_BYTES]]> {
        bytes.resize(page.len as usize * ENTRY_BYTES, 0);
        self.store.read(page.number, bytes)?;
        Ok(bytes.as_chunks().0)
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.store.free(self.pages.iter().map(|page| page.number));
    }
}

/// Reads a run, or entries in memory, in order.
struct Cursor<'a> {
    run: Option<&'a Run>,
    next_page: usize,
    entries: Vec<Entry>,
    at: usize,
}

impl Cursor<'_> {
    fn advance(&mut self) -> io::Result<Option<Entry>> {
        if self.at == self.entries.len() {
            let Some((run, page)) = self.run.and_then(|run| Some((run, run.pages.get(self.next_page)?))) else {
                return Ok(None);
            };
            self.entries = run.read(page, &mut Vec::new())?.iter().map(Entry::read).collect();
            (self.next_page, self.at) = (self.next_page + 1, 0);
        }
        self.at += 1;
        Ok(self.entries.get(self.at - 1).copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_every_entry_across_pages_and_merges() {
        let directory = tempfile::tempdir().unwrap();
        let pages = Arc::new(Pages::new(directory.path().to_owned()));
        let (mut runs, mut all) = (Runs::new(Arc::clone(&pages)), Vec::new());
        // Key 0 has more entries than a page holds.
        let key = |number: u32| Key(u64::from(number % 2 * (number % 1999)).wrapping_mul(0x9e37_79b9_7f4a_7c15), 1);
        for (file, count) in (0..).zip([5000, 1, 700, 682, 3, 2000, 90, 1]) {
            let entry = |position| Entry { key: key(position * 7 + file), location: Location { file, position } };
            let mut entries: Vec<_> = (0..count).map(entry).collect();
            all.extend_from_slice(&entries);
            runs.add(&mut entries, &|_| true).unwrap();
        }
        assert!(runs.runs.len() > 1 && runs.runs.windows(2).all(|pair| pair[0].len > 2 * pair[1].len));
        let mut keys: Vec<_> = (0..4000).step_by(3).map(key).chain([Key(1, 1), Key(u64::MAX, 0)]).collect();
        keys.sort_unstable();
        keys.dedup();
        all.retain(|entry| keys.binary_search(&entry.key).is_ok());
        all.sort_unstable();
        let found = |runs: &Runs| {
            let mut found = Vec::new();
            runs.find(&keys, |entry| found.push(entry)).unwrap();
            found.sort_unstable();
            found
        };
        assert_eq!(found(&runs), all);
        runs.compact(&|file| file != 0).unwrap();
        all.retain(|entry| entry.location.file != 0);
        assert_eq!(found(&runs), all);
        drop(runs);
        assert_eq!(pages.size_bytes(), 0);
    }
}
