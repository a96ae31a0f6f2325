//! The changes that records would add to a table's files, and those that the files hold.

use super::{
    changes::{RecordedChange, RecordedChanges, StoredChanges},
    files::{StoredFile, StoredFiles},
    links::Links,
    rows::{Fields, Picker, RowFormat},
    scan::Scan,
};
use crate::{
    native::Rewriter,
    partition::Partitioner,
    sink::{
        Content, Field, Folders, MissingBucket, WrittenFiles,
        descriptions::{History, MAX_HISTORY_BYTES},
        settings,
    },
};
use levada_connector_api::{
    Config, ConnectorError, Preset, Result, SinkRecord, TopicPartition,
    verify::{Effect, FileCount, FileCoverage, Layout, LoggedChange, Presence, Row, ScanOptions, TargetCheck, Usage},
};
use levada_formats::{DecimalFormat, FormatError, write_json};
use levada_table_format::records::Descriptions;
use std::{collections::HashMap, mem, sync::Arc};

/// A longer listing is read in parts of this many files (invariant 9).
const MAX_LISTED: usize = 200_000;
/// The files in one response of a bucket's listing.
const FILES_PER_REQUEST: u64 = 1000;

/// Creates the check of a sink's files, or says which key prevents one.
pub fn verifier(
    settings: settings::Settings,
    config: &Config,
    files: Box<dyn StoredFiles>,
) -> Result<Box<dyn TargetCheck>> {
    let (format, rewriter) = row_form(&settings, config)?;
    Ok(Box::new(Verifier {
        files,
        folders: Folders::of(&settings, config),
        original_topics: HashMap::new(),
        naming: settings.layout,
        format,
        rewriter,
        changes: RecordedChanges::new(config),
        picker: None,
        coverage: FileCoverage::default(),
        options: ScanOptions::default(),
        usage: Usage::default(),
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
    folders: Option<Folders>,
    /// The topics that the sink reads, by the other names to which it routes them.
    original_topics: HashMap<Arc<str>, Arc<str>>,
    naming: settings::Layout,
    format: RowFormat,
    rewriter: Rewriter,
    changes: RecordedChanges,
    /// For the layout of the last record.
    picker: Option<(Arc<Layout>, Picker)>,
    /// That of the last scan.
    coverage: FileCoverage,
    options: ScanOptions,
    usage: Usage,
}

impl Verifier {
    fn effect(&mut self, record: &SinkRecord) -> Effect {
        if let Some(original) = &record.original_topic
            && !self.original_topics.contains_key(&record.topic)
        {
            self.original_topics.insert(Arc::clone(&record.topic), Arc::clone(original));
        }

        match self.changes.of(&record.topic, record) {
            RecordedChange::Table(effect) => effect,
            RecordedChange::Row { layout, effect } => match self.row(record, &layout) {
                Ok(row) => effect(layout, row),
                Err(error) => Effect::Rejected(Some(layout), error.to_string()),
            },
        }
    }

    /// What the target has stored about the columns of a table, which is named after its routed topic.
    fn descriptions(&mut self, table: &str) -> Result<Descriptions> {
        let Some(folders) = &self.folders else { return Ok(Descriptions::default()) };
        let topic = self.original_topics.get(table).cloned().unwrap_or_else(|| table.into());

        let name = folders.history_name(&TopicPartition { topic, partition: 0 });
        let stored = self.files.target_record(&name, MAX_HISTORY_BYTES)?;
        if self.files.is_remote() {
            self.usage.add(Usage::new(stored.as_ref().map_or(0, |bytes| bytes.len() as u64), 1));
        }

        Ok(stored.and_then(|bytes| History::decode(&bytes)).unwrap_or_default().descriptions)
    }

    /// The values that a file would have for a record.
    fn row(&mut self, record: &SinkRecord, layout: &Arc<Layout>) -> Result<Row, FormatError> {
        self.picker.take_if(|(planned, _)| !Arc::ptr_eq(planned, layout));
        let (_, picker) = self.picker.get_or_insert_with(|| (Arc::clone(layout), Picker::new(&layout.columns)));

        let mut row = Row::with_capacity(layout.columns.len(), 32 * layout.columns.len());
        if self.format == RowFormat::JsonLines {
            let SinkRecord { value_schema: schema, value, .. } = self.rewriter.rewrite(record)?;
            let mut line = Vec::new();
            write_json(schema.as_deref(), &value, DecimalFormat::Numeric, &mut line)?;
            picker.pick(&Fields::parse(&line)?, &mut row);
        } else {
            picker.pick(&Fields::of(&record.value)?, &mut row);
        }
        Ok(row)
    }
}

/// Passes the files of a topic's table. Like a query, this reads its whole folder, where a user may have merged files under
/// other names.
fn list_table(
    files: &dyn StoredFiles,
    naming: &settings::Layout,
    format: RowFormat,
    topic: &str,
    each: &mut dyn FnMut(StoredFile) -> Result<()>,
) -> Result<()> {
    let partition = TopicPartition { topic: topic.into(), partition: 0 };
    let names = naming.name_range(&partition).ok_or_else(|| {
        ConnectorError::config("its files cannot be found; file.name.template needs the topic and the partition")
    })?;

    let prefix = names.prefix();
    let is_wanted = |name: &str| match naming {
        settings::Layout::Directories { .. } => {
            format.is_format_of(name) && (prefix.ends_with('/') || names.holds(name))
        }
        settings::Layout::Template { .. } => names.holds(name),
    };
    files.each_file(&prefix, &mut |file| if is_wanted(&file.name) { each(file) } else { Ok(()) })
}

/// What it costs at most to list and read these files. A local directory has no such cost.
fn cost_of(files: &dyn StoredFiles, format: RowFormat, listed: &[StoredFile]) -> Usage {
    if !files.is_remote() {
        return Usage::default();
    }

    // The other formats have their link in the object's metadata.
    let requests_per_file = if format == RowFormat::Parquet { 1 } else { 2 };
    let count = listed.len() as u64;
    Usage::new(
        listed.iter().filter_map(|file| file.size).sum(),
        1 + count / FILES_PER_REQUEST + requests_per_file * count,
    )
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

    fn set_options(&mut self, options: &ScanOptions) -> Result<()> {
        self.options.clone_from(options);
        Ok(())
    }

    fn usage(&mut self) -> Result<Usage> {
        Ok(self.usage)
    }

    fn presence(&mut self, topic: &str, earlier: Option<FileCount>) -> Result<Option<Presence>> {
        let Some(names) = WrittenFiles::new(&self.naming) else { return Ok(None) };
        let last = earlier.unwrap_or_default();

        let mut count = FileCount::default();
        let mut remaining = 0;
        let listed = list_table(&*self.files, &self.naming, self.format, topic, &mut |file| {
            if let Some(start) = names.parse(&file.name).map(|parsed| parsed.1) {
                count = FileCount { last_start: count.last_start.max(start), files: count.files + 1 };
                remaining += u64::from(start <= last.last_start);
            }
            Ok(())
        });

        // A loader may move files, but it does not delete their bucket.
        if listed.as_ref().is_err_and(MissingBucket::has_caused) {
            let table = topic.to_owned();
            return Ok(Some(Presence { table, has_lost_metadata: true, count: earlier, ..Presence::default() }));
        }
        listed?;

        if self.files.is_remote() {
            self.usage.add(Usage::new(0, 1 + count.files / FILES_PER_REQUEST));
        }
        let has_moved_files = remaining < last.files;
        Ok(Some(Presence { table: topic.to_owned(), has_moved_files, count: Some(count), ..Presence::default() }))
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
        let descriptions = self.descriptions(&layout.table)?;
        let mut scan = Scan {
            files: &*self.files,
            format: self.format,
            added: &self.changes.added,
            columns: &layout.columns,
            descriptions: &descriptions,
            names: WrittenFiles::new(&self.naming),
            is_sequential: matches!(self.naming, settings::Layout::Directories { partitioner: Partitioner::Flat, .. }),
            changes: StoredChanges::new(layout, each),
            links: Links::default(),
        };

        let mut listed = Vec::new();
        let mut read = |listed: Vec<StoredFile>| {
            self.options.admit(cost_of(&*self.files, self.format, &listed), &mut self.usage)?;
            scan.read(listed)
        };
        list_table(&*self.files, &self.naming, self.format, &layout.table, &mut |file| {
            listed.push(file);
            if listed.len() < MAX_LISTED { Ok(()) } else { read(mem::take(&mut listed)) }
        })?;
        read(listed)?;

        self.coverage = scan.finish()?;
        Ok(())
    }
}
