//! The changes that records would add to a table's files, and those that the files hold.

use super::{
    changes::{Image, RecordedChange, RecordedChanges, StoredChanges},
    links::Links,
    rows::{Fields, RowFormat},
};
use crate::{
    native::Rewriter,
    sink::{Content, Existing, Field, Link, WrittenFiles, settings},
};
use levada_connector_api::{
    Config, ConnectorError, Preset, Result, SinkRecord, TopicPartition,
    verify::{Cell, Column, Effect, FileCoverage, Kind, Layout, LoggedChange, Row, TargetCheck},
};
use levada_formats::{DecimalFormat, FormatError, write_json};
use std::{fs::File, ops::RangeInclusive};

/// The complete files of a directory or a bucket.
pub trait StoredFiles: Send {
    /// Opens each wanted file whose name begins with `prefix`, one at a time and in any order. Ends with the first error
    /// of `each`. The error is retriable if a file disappears meanwhile.
    fn read(
        &self,
        prefix: &str,
        is_wanted: &dyn Fn(&str) -> bool,
        each: &mut dyn FnMut(&str, File) -> Result<()>,
    ) -> Result<()>;

    /// What is stored with a file; `None` if it does not exist.
    fn attributes(&self, name: &str) -> Result<Option<Existing>>;
}

/// Creates the check of a sink's files, or says which key prevents one.
pub fn verifier(
    settings: settings::Settings,
    config: &Config,
    files: Box<dyn StoredFiles>,
) -> Result<Box<dyn TargetCheck>> {
    let (format, rewriter) = row_form(&settings, config)?;
    Ok(Box::new(Verifier {
        files,
        naming: settings.layout,
        format,
        rewriter,
        changes: RecordedChanges::new(config),
        coverage: FileCoverage::default(),
    }))
}

/// Whether [`verifier`] accepts these settings.
pub fn can_verify(settings: &settings::Settings, config: &Config) -> bool {
    row_form(settings, config).is_ok()
}

/// How the files hold rows, or the key that prevents reading them back.
fn row_form(settings: &settings::Settings, config: &Config) -> Result<(RowFormat, Rewriter)> {
    let needs = |what: &str| ConnectorError::config(format!("files can be verified only with {what}"));
    if !Preset::Changes.is_selected(config) {
        return Err(needs("preset=changes"));
    }

    let kind = settings.kinds.first().filter(|kind| is_bare_value(&kind.content));
    let kind = kind.ok_or_else(|| needs("format.output.fields=value and format.output.envelope=false"))?;
    let format = RowFormat::of(&kind.format).ok_or_else(|| needs("the formats Parquet, Avro and JSON Lines"))?;
    let rewriter = settings.rewriter(kind).ok_or_else(|| needs("native.types=true"))?;

    Ok((format, rewriter))
}

fn is_bare_value(content: &Content) -> bool {
    match content {
        Content::Document { fields, envelope } | Content::Row { fields, envelope } => {
            !envelope && *fields == [Field::Value]
        }
        other => matches!(other, Content::Value),
    }
}

struct Verifier {
    files: Box<dyn StoredFiles>,
    naming: settings::Layout,
    format: RowFormat,
    rewriter: Rewriter,
    changes: RecordedChanges,
    /// That of the last scan.
    coverage: FileCoverage,
}

impl Verifier {
    fn effect(&mut self, record: &SinkRecord) -> Effect {
        match self.changes.of(&record.topic, record) {
            RecordedChange::Table(effect) => effect,
            RecordedChange::Row { layout, effect } => match self.row(record, &layout.columns) {
                Ok(row) => effect(layout, row),
                Err(error) => Effect::Rejected(Some(layout), error.to_string()),
            },
        }
    }

    /// The values that a file would have for a record.
    fn row(&mut self, record: &SinkRecord, columns: &[Column]) -> Result<Row, FormatError> {
        let mut row = Row::with_capacity(columns.len(), 16 * columns.len());
        if self.format == RowFormat::JsonLines {
            let SinkRecord { value_schema: schema, value, .. } = self.rewriter.rewrite(record)?;
            let mut line = Vec::new();
            write_json(schema.as_deref(), &value, DecimalFormat::Numeric, &mut line)?;
            Fields::parse(&line)?.pick(columns, &mut row);
        } else {
            Fields::of(&record.value)?.pick(columns, &mut row);
        }
        Ok(row)
    }

    /// Passes the changes of one file. Returns its link, and the range of their positions.
    fn read_file(
        &self,
        name: &str,
        file: File,
        layout: &Layout,
        changes: &mut StoredChanges<'_>,
    ) -> Result<(Option<Link>, Option<RangeInclusive<i64>>)> {
        let unreadable = |error: FormatError| {
            let message = format!("file {name} can't be read: {error}");
            // By a data error, the worker knows that the table is unreadable.
            if matches!(error, FormatError::File(_)) {
                ConnectorError::data(message)
            } else {
                ConnectorError::fatal(message)
            }
        };

        let added = &self.changes.added;
        let head_columns = [Column::new(&added.operation, Kind::Text), Column::new(&added.offset, Kind::Number)];
        let (mut reader, mut link) = self.format.reader(file).map_err(unreadable)?;
        if self.format != RowFormat::Parquet {
            link = self.files.attributes(name)?.and_then(|file| file.range?.link);
        }

        let mut head = Row::default();
        let mut first = i64::MAX;
        let mut last = i64::MIN;
        while let Some((_, value)) = reader.next().map_err(unreadable)? {
            let fields = Fields::of(&value).map_err(unreadable)?;
            fields.pick(&head_columns, &mut head);
            let offset = head.text(1).and_then(|text| text.parse::<i64>().ok());
            let (Cell::Text(operation), Some(offset)) = (head.get(0), offset) else {
                let reason = format!("a row lacks {} or {}", added.operation, added.offset);
                return Err(unreadable(FormatError::record(reason)));
            };

            first = first.min(offset);
            last = last.max(offset);
            changes.push(offset, operation, |image, row| {
                match image {
                    Image::Own => fields.pick(&layout.columns, row),
                    Image::Old => {
                        let Some(old) = fields.nested(&added.old_row) else { return false };
                        old.pick(&layout.columns, row);
                    }
                }
                true
            })?;
        }
        Ok((link, (first <= last).then_some(first..=last)))
    }
}

impl TargetCheck for Verifier {
    fn project(&mut self, records: &[SinkRecord]) -> Result<Vec<(usize, Effect)>> {
        let rows = records.iter().enumerate().filter(|(_, record)| !record.value.is_null());
        Ok(rows.map(|(index, record)| (index, self.effect(record))).collect())
    }

    fn scan(&mut self, _layout: &Layout, _page_rows: usize, _each: &mut dyn FnMut(&Row) -> Result<()>) -> Result<()> {
        Err(ConnectorError::config("the files hold changes instead of rows"))
    }

    fn is_change_log(&self) -> bool {
        true
    }

    fn file_coverage(&mut self) -> Result<FileCoverage> {
        Ok(self.coverage.clone())
    }

    fn scan_changes(
        &mut self,
        layout: &Layout,
        _page_rows: usize,
        each: &mut dyn FnMut(i64, LoggedChange<'_>) -> Result<()>,
    ) -> Result<()> {
        let partition = TopicPartition { topic: layout.table.as_str().into(), partition: 0 };
        let names = self.naming.name_range(&partition).ok_or_else(|| {
            ConnectorError::config("its files cannot be found; file.name.template needs the topic and the partition")
        })?;

        // Like a query, this reads a table's whole folder, where a user may have merged files under other names.
        let prefix = names.prefix();
        let is_wanted = |name: &str| match self.naming {
            settings::Layout::Directories { .. } => {
                self.format.is_format_of(name) && (prefix.ends_with('/') || names.holds(name))
            }
            settings::Layout::Template { .. } => names.holds(name),
        };

        let mut changes = StoredChanges::new(layout, each);
        let mut links = Links::default();
        let pattern = WrittenFiles::new(&self.naming);
        self.files.read(&prefix, &is_wanted, &mut |name, file| {
            let (link, rows) = self.read_file(name, file, layout, &mut changes)?;
            let named = pattern.as_ref().and_then(|pattern| pattern.parse(name));
            links.add(named.map(|(_, start)| start), link, rows);
            Ok(())
        })?;

        self.coverage = links.coverage();
        self.coverage.fails_view = self.format == RowFormat::Parquet;
        changes.finish(&self.changes.added)
    }
}
