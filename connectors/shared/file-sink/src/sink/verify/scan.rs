//! Reads the changes in a table's files, from the newest back to the last truncation.

use super::{
    changes::{Image, StoredChanges},
    files::{StoredFile, StoredFiles, download_count, open_all},
    links::Links,
    rows::{Fields, Picker, RowFormat},
    shape::AddedColumns,
};
use crate::sink::{Link, WrittenFiles};
use levada_connector_api::{
    ConnectorError, Result,
    verify::{Cell, Column, FileCoverage, Kind, Row},
};
use levada_formats::{FormatError, RecordReader};
use std::{cmp::Reverse, fs::File, ops::RangeInclusive};

/// One scan of a table.
pub(super) struct Scan<'a> {
    pub files: &'a dyn StoredFiles,
    pub format: RowFormat,
    pub added: &'a AddedColumns,
    pub columns: &'a [Column],
    pub names: Option<WrittenFiles>,
    /// Whether each file ends before the next one begins. Otherwise only their links show that.
    pub is_sequential: bool,
    pub changes: StoredChanges<'a>,
    pub links: Links,
}

impl Scan<'_> {
    /// Reads those of the `listed` files that can have a current row.
    pub(super) fn read(&mut self, mut listed: Vec<StoredFile>) -> Result<()> {
        // A user may have merged any rows into a file with another name, so those come first.
        listed.sort_by_cached_key(|file| self.start(file).map(Reverse));

        let Self { files, format, .. } = *self;
        let mut needed = listed.len();
        let mut has_passed_truncation = false;
        let mut opened = Vec::new().into_iter();

        for (index, file) in listed.iter().enumerate() {
            if index >= needed {
                return self.check_earlier(&listed[index..]);
            }
            if opened.len() == 0 {
                let count = if files.is_remote() { download_count(&listed[index..needed], index) } else { 1 };
                opened = open_all(&listed[index..index + count], |file| open(files, format, file)).into_iter();
            }
            let Some((content, stored_link)) = opened.next().transpose()? else { break };

            let (reader, link) = format.reader(content).map_err(|error| unreadable(file, &error))?;
            let link = link.or(stored_link);
            let start = self.start(file);
            let rows = self.read_rows(file, reader)?;
            self.links.add(start, link, rows);

            let earlier_end = link.map(|link| link.previous_end).or(start.filter(|_| self.is_sequential));
            if let (Some(start), Some(end), Some(truncation)) = (start, earlier_end, self.changes.last_truncation())
                && end <= truncation
                && !has_passed_truncation
            {
                has_passed_truncation = true;

                // A later file that seems to be missing may have been merged into an earlier one.
                if self.links.coverage().missing.is_none_or(|missing| missing.end <= truncation) {
                    needed = listed.partition_point(|file| self.start(file).is_none_or(|own| own >= start));
                }
            }
        }
        Ok(())
    }

    /// Fails if the changes do not show which rows are current. Otherwise returns what the files prove.
    pub(super) fn finish(mut self) -> Result<FileCoverage> {
        self.changes.finish(self.added)?;

        let mut coverage = self.links.coverage();
        coverage.fails_view = self.format == RowFormat::Parquet;
        Ok(coverage)
    }

    /// The position in a file's name.
    fn start(&self, file: &StoredFile) -> Option<i64> {
        Some(self.names.as_ref()?.parse(&file.name)?.1)
    }

    /// A view opens the files before a truncation too, and fails at a damaged one. That is not worth their download.
    fn check_earlier(&mut self, skipped: &[StoredFile]) -> Result<()> {
        if self.files.is_remote() {
            return Ok(());
        }

        for file in skipped {
            let (content, stored_link) = open(self.files, self.format, file)?;
            let (reader, link) = self.format.reader(content).map_err(|error| unreadable(file, &error))?;

            // A user may have merged the last files into one without a link, and no later file shows their absence.
            if link.or(stored_link).is_none() {
                let start = self.start(file);
                let rows = self.read_rows(file, reader)?;
                self.links.add(start, None, rows);
            }
        }
        Ok(())
    }

    /// Passes the changes of one file, and returns the range of their positions.
    fn read_rows(
        &mut self,
        file: &StoredFile,
        mut reader: Box<dyn RecordReader>,
    ) -> Result<Option<RangeInclusive<i64>>> {
        let added = self.added;
        let mut heads =
            Picker::new(&[Column::new(&added.operation, Kind::Text), Column::new(&added.offset, Kind::Number)]);
        let mut own_rows = Picker::new(self.columns);
        let mut old_rows = Picker::new(self.columns);

        let mut head = Row::default();
        let mut first = i64::MAX;
        let mut last = i64::MIN;
        while let Some((_, value)) = reader.next().map_err(|error| unreadable(file, &error))? {
            let fields = Fields::of(&value).map_err(|error| unreadable(file, &error))?;
            heads.pick(&fields, &mut head);
            let (Cell::Text(operation), Some(offset)) = (head.get(0), number(head.get(1))) else {
                let reason = format!("a row lacks {} or {}", added.operation, added.offset);
                return Err(unreadable(file, &FormatError::record(reason)));
            };

            first = first.min(offset);
            last = last.max(offset);
            self.changes.push(offset, operation, |image, row| {
                match image {
                    Image::Own => own_rows.pick(&fields, row),
                    Image::Old => {
                        let Some(old) = fields.nested(&added.old_row) else { return false };
                        old_rows.pick(&old, row);
                    }
                }
                true
            })?;
        }
        Ok((first <= last).then_some(first..=last))
    }
}

/// Opens a file, and reads its link unless its footer has that.
fn open(files: &dyn StoredFiles, format: RowFormat, file: &StoredFile) -> Result<(File, Option<Link>)> {
    let content = files.open_file(file)?;
    let attributes = if format == RowFormat::Parquet { None } else { files.attributes(&file.name)? };
    Ok((content, attributes.and_then(|attributes| attributes.range?.link)))
}

fn number(cell: Cell<'_>) -> Option<i64> {
    let Cell::Text(digits) = cell else { return None };
    str::from_utf8(digits).ok()?.parse().ok()
}

/// By a data error, the worker knows that the table is unreadable.
fn unreadable(file: &StoredFile, error: &FormatError) -> ConnectorError {
    let message = format!("file {} can't be read: {error}", file.name);
    if matches!(error, FormatError::File(_)) { ConnectorError::data(message) } else { ConnectorError::fatal(message) }
}
