//! Reads the changes in a table's files, from the newest back to the last truncation, and in the earlier files that
//! another program has rewritten.

use super::{
    changes::{Image, StoredChanges},
    files::{MAX_DOWNLOADS, StoredFile, StoredFiles, download_count, open_all, split_by_write_order},
    links::Links,
    periods::PeriodPickers,
    rows::{Fields, Picker, RowFormat},
    shape::AddedColumns,
};
use crate::sink::{Link, WrittenFiles};
use levada_connector_api::{
    ConnectorError, Result,
    verify::{Cell, Column, FileCoverage, Kind, Row},
};
use levada_formats::{FormatError, RecordReader};
use levada_table_format::records::Descriptions;
use std::{cmp::Reverse, fs::File, ops::RangeInclusive};

/// One scan of a table.
pub(super) struct Scan<'a> {
    pub files: &'a dyn StoredFiles,
    pub format: RowFormat,
    pub added: &'a AddedColumns,
    /// The columns, under their present names.
    pub columns: &'a [Column],
    pub descriptions: &'a Descriptions,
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
                let first_named = listed.partition_point(|file| self.start(file).is_none());
                return self.read_rewritten(&listed[first_named..index], &listed[index..]);
            }
            if opened.len() == 0 {
                let count = if files.is_remote() { download_count(&listed[index..needed], index) } else { 1 };
                opened = open_all(&listed[index..index + count], |file| open(files, format, file)).into_iter();
            }
            let Some((content, stored_link)) = opened.next().transpose()? else { break };

            let link = self.read_file(file, content, stored_link)?;
            let start = self.start(file);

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
        if self.links.ends_within_read(self.changes.last_truncation()) {
            return Err(ConnectorError::config(
                "its files end within a resynchronization, so its view has the previous rows; if none is running, run \
                 `levada resync`",
            ));
        }
        self.changes.finish(self.added)?;

        let mut coverage = self.links.coverage();
        coverage.fails_view = self.format == RowFormat::Parquet;
        Ok(coverage)
    }

    /// The position in a file's name.
    fn start(&self, file: &StoredFile) -> Option<i64> {
        Some(self.names.as_ref()?.parse(&file.name)?.1)
    }

    /// Reads those of the files before a truncation that may not be as the sink wrote them. A view opens them too, so it
    /// fails at a damaged one, and sees the later rows that a user has merged into one.
    ///
    /// Neither sign of a rewrite is enough alone. Some tools keep a file's metadata, and the times do not show a rewrite
    /// that preceded the next file.
    fn read_rewritten(&mut self, later: &[StoredFile], earlier: &[StoredFile]) -> Result<()> {
        let Self { files, format, .. } = *self;
        let (in_order, mut rewritten) = split_by_write_order(later, earlier);

        for group in in_order.chunks(MAX_DOWNLOADS) {
            self.changes.check_cancelled()?;

            let results = open_all(group, |file| lacks_sink_metadata(files, format, file));
            for (file, lacks_metadata) in group.iter().zip(results) {
                if lacks_metadata? {
                    rewritten.push(file.clone());
                }
            }
        }

        let mut rest = rewritten.as_slice();
        while !rest.is_empty() {
            let (group, others) = rest.split_at(download_count(rest, MAX_DOWNLOADS));
            rest = others;

            let results = open_all(group, |file| open(files, format, file));
            for (file, opened) in group.iter().zip(results) {
                let (content, stored_link) = opened?;
                self.read_file(file, content, stored_link)?;
            }
        }
        Ok(())
    }

    /// Adds a file's changes and its link, and returns that link.
    fn read_file(&mut self, file: &StoredFile, content: File, stored_link: Option<Link>) -> Result<Option<Link>> {
        let (reader, link) = self.format.reader(content).map_err(|error| unreadable(file, &error))?;
        let link = link.or(stored_link);

        let start = self.start(file);
        let rows = self.read_rows(file, reader)?;
        self.links.add(start, link, rows);
        Ok(link)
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
        let mut period: Option<PeriodPickers> = None;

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

            // A user may have merged the files of several periods.
            period.take_if(|period| !period.range.contains(&offset));
            let PeriodPickers { own_rows, old_rows, .. } =
                period.get_or_insert_with(|| PeriodPickers::at(self.descriptions, self.columns, offset));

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

/// Whether a file lacks what the sink stores with each of its own. It downloads nothing.
fn lacks_sink_metadata(files: &dyn StoredFiles, format: RowFormat, file: &StoredFile) -> Result<bool> {
    // On S3, GCS and Azure, an upload replaces the object's metadata. An object that has just expired affects no view.
    if files.is_remote() {
        return Ok(files.attributes(&file.name)?.is_some_and(|attributes| attributes.start_time.is_none()));
    }

    // A local file keeps its attributes when it is overwritten in place, so it is opened.
    let (content, stored_link) = open(files, format, file)?;
    let (_, link) = format.reader(content).map_err(|error| unreadable(file, &error))?;
    Ok(link.or(stored_link).is_none())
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
