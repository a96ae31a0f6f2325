//! Keeps the index's sorted runs consistent with a table's data files, and finds the live rows for given keys.

use super::{Entry, Location, Pages, runs::Runs};
use crate::{
    error::Failure,
    row::{Key, KeyHasher},
};
use levada_connector_api::ConnectorError;
use levada_iceberg::{Content, DataFile, Field, LiveFile, LiveFiles, Table, parallel};
use roaring::RoaringTreemap;
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    io,
    sync::Arc,
};

/// Entries that are sorted in memory before they become a run: 12 MiB. Tests reach the limit with small tables.
const MAX_PENDING: usize = if cfg!(test) { 3 } else { 512 * 1024 };

/// The keys of files with at most this many rows are read concurrently.
const SMALL_FILE_ROWS: u64 = if cfg!(test) { 2 } else { 16 * 1024 };
const SMALL_FILE_BYTES: u64 = 1 << 20;
/// The fewest keys that are worth a thread of their own.
const KEYS_PER_THREAD: usize = if cfg!(test) { 2 } else { 4096 };

/// What a lookup needs to read the table.
pub(crate) struct Lookup<'a> {
    pub table: &'a Table,
    pub id_fields: Vec<Field>,
    pub hasher: KeyHasher,
    /// Called with the rows read and the rows to read, before each file. An error ends the lookup; the work done is kept.
    pub progress: &'a dyn Fn(u64, u64) -> Result<(), ConnectorError>,
}

#[derive(Debug)]
struct IndexedFile {
    file: Arc<DataFile>,
    /// The delete files that have been read into `deleted`.
    delete_files: HashSet<String>,
    deleted: RoaringTreemap,
}

/// The index of one table.
#[derive(Debug)]
pub(crate) struct KeyIndex {
    runs: Runs,
    /// Entries that are in no run yet. Empty between calls.
    pending: Vec<Entry>,
    files: BTreeMap<u32, IndexedFile>,
    numbers: HashMap<String, u32>,
    next_number: u32,
}

impl KeyIndex {
    pub(crate) fn new(pages: Arc<Pages>) -> Self {
        Self {
            runs: Runs::new(pages),
            pending: Vec::new(),
            files: BTreeMap::new(),
            numbers: HashMap::new(),
            next_number: 0,
        }
    }

    /// The data file with this number. The number must come from a lookup since the last [`Self::retain`].
    pub(crate) fn file(&self, number: u32) -> Result<&DataFile, ConnectorError> {
        let file = self.files.get(&number).map(|indexed| &*indexed.file);
        file.ok_or_else(|| ConnectorError::retriable("the key index was dropped during a commit"))
    }

    /// The deleted rows of a data file, as of the last lookup.
    pub(crate) fn deleted(&self, number: u32) -> Option<&RoaringTreemap> {
        self.files.get(&number).map(|indexed| &indexed.deleted)
    }

    /// Forgets the files that are not in `live`.
    pub(crate) fn retain(&mut self, live: &LiveFiles) -> io::Result<()> {
        let paths: HashSet<&str> = live.data.iter().map(|live| live.file.path.as_str()).collect();
        self.numbers.retain(|path, _| paths.contains(path.as_str()));
        self.files.retain(|number, indexed| self.numbers.get(&indexed.file.path) == Some(number));
        let needed: u64 = self.files.values().map(|indexed| indexed.file.record_count).sum();
        if self.runs.len() > needed.saturating_mul(2) {
            self.runs.compact(&|number| self.files.contains_key(&number))?;
        }
        Ok(())
    }

    /// Whether a lookup has to read more than a few small files.
    pub(crate) fn lacks_much(&self, live: &LiveFiles) -> bool {
        let new = || live.data.iter().map(|live| &live.file).filter(|file| !self.numbers.contains_key(&file.path));
        new().map(|file| file.record_count).sum::<u64>() > SMALL_FILE_ROWS
            || new().map(|file| file.size_bytes).sum::<u64>() > SMALL_FILE_BYTES
    }

    /// The rows of `live` that have one of `keys`, which are sorted and distinct. The result is sorted by key. Where a key has
    /// several rows, the newest is last.
    pub(crate) fn find(
        &mut self,
        live: &LiveFiles,
        keys: &[Key],
        lookup: &mut Lookup<'_>,
    ) -> Result<Vec<Entry>, Failure> {
        let read = self.read_new_files(live, lookup);
        self.flush()?;
        read?;
        let number_of = |live: &LiveFile| self.numbers.get(&live.file.path).copied();
        let live: BTreeMap<u32, &LiveFile> =
            live.data.iter().filter_map(|live| Some((number_of(live)?, live))).collect();
        let table = lookup.table;
        let pairs = self.files.iter_mut().filter_map(|(number, indexed)| Some((indexed, *live.get(number)?)));
        let behind = pairs.filter(|(indexed, live)| !indexed.knows_deletes(live));
        parallel::try_map(behind, parallel::REQUESTS, |(indexed, live)| indexed.follow_deletes(live, table))?;
        let shares = keys.chunks(keys.len().div_ceil(parallel::cores()).max(KEYS_PER_THREAD));
        let found = parallel::try_map(shares, parallel::cores(), |keys| {
            let mut found = Vec::new();
            self.runs.find(keys, |entry| {
                let Location { file, position } = entry.location;
                let is_kept = |indexed: &IndexedFile| !indexed.deleted.contains(position.into());
                if self.files.get(&file).is_some_and(is_kept) && live.contains_key(&file) {
                    found.push(entry);
                }
            })?;
            Ok::<_, io::Error>(found)
        });
        let mut found = found?.concat();
        let age = |entry: &Entry| (live.get(&entry.location.file).map(|live| live.sequence_number), entry.location);
        found.sort_unstable_by(|a, b| a.key.cmp(&b.key).then_with(|| age(a).cmp(&age(b))));
        Ok(found)
    }

    /// Indexes the files that this task has just committed from the keys of their rows, so that they need not be read.
    pub(crate) fn add_written<'a>(&mut self, files: impl Iterator<Item = (&'a DataFile, &'a [Key])>) -> io::Result<()> {
        for (file, keys) in files {
            let file = self.register(Arc::new(file.clone()));
            self.pending.extend(
                (0..).zip(keys).map(|(position, key)| Entry { key: *key, location: Location { file, position } }),
            );
        }
        self.flush()
    }

    /// Registers a delete file that this task has just committed, so that it need not be read.
    pub(crate) fn add_deletes(&mut self, number: u32, delete_file: &DataFile, positions: &RoaringTreemap) {
        if let Some(indexed) = self.files.get_mut(&number) {
            // A deletion vector replaces the earlier deletes.
            if delete_file.blob.is_some() {
                indexed.delete_files.clear();
            }
            indexed.delete_files.insert(delete_file.path.clone());
            indexed.deleted |= positions;
        }
    }

    fn register(&mut self, file: Arc<DataFile>) -> u32 {
        self.numbers.insert(file.path.clone(), self.next_number + 1);
        self.number_until_retain(file)
    }

    /// Assigns a number to a file without indexing its keys.
    pub(crate) fn number_until_retain(&mut self, file: Arc<DataFile>) -> u32 {
        self.next_number += 1;
        let indexed = IndexedFile { file, delete_files: HashSet::new(), deleted: RoaringTreemap::new() };
        self.files.insert(self.next_number, indexed);
        self.next_number
    }

    fn read_new_files(&mut self, live: &LiveFiles, lookup: &mut Lookup<'_>) -> Result<(), Failure> {
        let new: Vec<_> =
            live.data.iter().map(|live| &live.file).filter(|file| !self.numbers.contains_key(&file.path)).collect();
        let (mut done, total) = (0, new.iter().map(|file| file.record_count).sum());
        let (small, large): (Vec<_>, Vec<_>) = new
            .into_iter()
            .partition(|file| file.record_count <= SMALL_FILE_ROWS && file.size_bytes <= SMALL_FILE_BYTES);
        for batch in small.chunks(parallel::REQUESTS) {
            (lookup.progress)(done, total)?;
            let (table, fields, hasher) = (lookup.table, &lookup.id_fields, &lookup.hasher);
            let read = parallel::try_map(batch, parallel::REQUESTS, |file| {
                let (mut reader, mut hasher, mut keys) = (table.read(file, fields)?, hasher.clone(), Vec::new());
                while let Some((_, values)) = reader.next_row()? {
                    keys.push(hasher.key(&values));
                }
                Ok::<_, Failure>(keys)
            })?;
            self.add_written(batch.iter().zip(&read).map(|(file, keys)| (&***file, &keys[..])))?;
            done += batch.iter().map(|file| file.record_count).sum::<u64>();
        }
        for file in large {
            (lookup.progress)(done, total)?;
            let number = self.register(Arc::clone(file));
            if let Err(failure) = self.read_keys(number, file, lookup) {
                self.files.remove(&number);
                self.numbers.remove(&file.path);
                return Err(failure);
            }
            done += file.record_count;
        }
        Ok(())
    }

    fn read_keys(&mut self, number: u32, file: &DataFile, lookup: &mut Lookup<'_>) -> Result<(), Failure> {
        let mut reader = lookup.table.read(file, &lookup.id_fields)?;
        while let Some((position, values)) = reader.next_row()? {
            let position = u32::try_from(position).map_err(|_| {
                ConnectorError::fatal(format!(
                    "data file {} has more than 2^32 rows; rewrite it into smaller files",
                    file.path
                ))
            })?;
            self.pending.push(Entry { key: lookup.hasher.key(&values), location: Location { file: number, position } });
            if self.pending.len() >= MAX_PENDING {
                self.flush()?;
            }
        }
        Ok(())
    }

    /// Writes the pending entries to a run. After a failure, entries of any file may be missing, so the whole index is
    /// dropped.
    fn flush(&mut self) -> io::Result<()> {
        self.runs.add(&mut self.pending, &|number| self.files.contains_key(&number)).inspect_err(|_| {
            self.runs.clear();
            self.files.clear();
            self.numbers.clear();
        })
    }
}

impl IndexedFile {
    fn knows_deletes(&self, live: &LiveFile) -> bool {
        let deletes = || live.deletes.iter().filter(|file| file.content == Content::PositionDeletes);
        deletes().count() == self.delete_files.len() && deletes().all(|file| self.delete_files.contains(&file.path))
    }

    /// Reads the new delete files of a data file. If a known delete file was removed, all are read again.
    fn follow_deletes(&mut self, live: &LiveFile, table: &Table) -> Result<(), Failure> {
        let deletes = || live.deletes.iter().filter(|file| file.content == Content::PositionDeletes);
        if deletes().filter(|file| self.delete_files.contains(&file.path)).count() < self.delete_files.len() {
            self.delete_files.clear();
            self.deleted.clear();
        }
        let new: Vec<_> = deletes().filter(|file| !self.delete_files.contains(&file.path)).cloned().collect();
        if !new.is_empty() {
            let new = LiveFile { file: Arc::clone(&live.file), sequence_number: live.sequence_number, deletes: new };
            self.deleted |= table.deleted_positions(&new)?;
            self.delete_files.extend(new.deletes.iter().map(|file| file.path.clone()));
        }
        Ok(())
    }
}
