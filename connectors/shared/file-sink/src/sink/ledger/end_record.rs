//! States where a table's files end, if the last one does not. The metadata of a multipart object precedes its records,
//! and releases up to 0.3.0 stored only a file's last record.

use crate::sink::{Author, Catalog, CatalogError, Existing, Range, StoredRecord, target::MAX_RECORD_BYTES};
use serde::{Deserialize, Serialize};

/// It has no effect once another file is the last one, so it is never removed. It is a stored format.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EndRecord {
    file: String,
    /// A rewind can replace the file by a shorter one.
    size: u64,
    /// After a restore, the offsets may be those of other records.
    recoveries: u16,
    /// That file and the earlier ones have all records below this offset.
    read_end_offset: i64,
}

impl EndRecord {
    pub(super) fn read(catalog: &dyn Catalog, name: &str) -> Result<Option<Self>, CatalogError> {
        let StoredRecord::Found(bytes) = catalog.read_record(name, MAX_RECORD_BYTES)? else { return Ok(None) };
        Ok(serde_json::from_slice(&bytes).ok())
    }

    /// Stores the end of `file` under `name`, unless the target lacks that file or knows its end.
    pub(super) fn store(
        catalog: &dyn Catalog,
        name: &str,
        file: &str,
        author: Author,
        read_end_offset: i64,
    ) -> Result<(), CatalogError> {
        let Some(existing) = catalog.inspect(file)?.filter(|existing| Self::is_needed_by(existing, author)) else {
            return Ok(());
        };

        let record =
            Self { file: file.to_owned(), size: existing.size, recoveries: author.recoveries, read_end_offset };
        if Self::read(catalog, name)?.as_ref() == Some(&record) {
            return Ok(());
        }
        catalog.write_record(name, &serde_json::to_vec_pretty(&record).unwrap_or_default())
    }

    /// Whether a file is of the topic of `author`, and does not say how far that had been read.
    pub(super) fn is_needed_by(file: &Existing, author: Author) -> bool {
        file.author.is_some_and(|own| own.has_same_topic(author))
            && file.range.is_none_or(|range| range.read_end_offset.is_none())
    }

    /// Completes the range of the file with this name, if it is the one that the record describes.
    pub(super) fn complete(&self, name: &str, file: &mut Existing, author: Author) {
        if self.file != name || self.size != file.size || self.recoveries != author.recoveries {
            return;
        }

        let last = self.read_end_offset.saturating_sub(1);
        let range = file.range.get_or_insert(Range { last, ..Range::default() });
        range.complete_below = self.read_end_offset;
        range.read_end_offset = Some(self.read_end_offset);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_describes_only_its_own_file() {
        let record = EndRecord { file: "a".to_owned(), size: 5, recoveries: 0, read_end_offset: 9 };

        for (name, size, recoveries, end) in
            [("a", 5, 0, Some(9)), ("b", 5, 0, None), ("a", 4, 0, None), ("a", 5, 1, None)]
        {
            let mut file = Existing { size, ..Existing::default() };
            record.complete(name, &mut file, Author { recoveries, ..Author::default() });
            assert_eq!(file.range.and_then(|range| range.read_end_offset), end);
        }
    }
}
