//! The state of a table with `preset=changes`: it numbers the changes, and notices when they do not give all rows. Pure.
//!
//! A query takes the change with the highest `__offset` for each key. So that number only grows, also after the topic was
//! recreated or the offsets were reset.

use crate::{
    assignment::{Assignment, Owned},
    config::{Mode, Settings},
    deleted_rows::KeyTracker,
    error::Rejection,
    event::Event,
    kinds::HISTORY_FILES_LOST,
    offsets::{self, Numbering, Offsets, Origin},
    refill::Refill,
    row::replacement::replaced_column,
    staging::RESYNC_BRANCH,
};
use levada_connector_api::{
    ConnectorError, Diagnostic, DiagnosticKind, Remedy,
    block::ValueRef,
    cluster::{ACCEPT_KEY, with_empty_start},
};
use levada_iceberg::{DataFile, Snapshot, TableMetadata, catalog::TableIdent};
use std::{ops::Range, sync::Arc};
use xxhash_rust::xxh3::xxh3_64;

/// Why the changes of a table do not give its current rows.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Loss {
    #[error("it began after some of the source table's changes")]
    LateStart {
        /// Where the sink has begun, if the table was empty.
        empty_start: Option<i64>,
    },
    #[error("some changes had expired when this sink took it over")]
    Expired,
    #[error("the sink's offset was set to {0}, past changes that it had not written")]
    Skipped(i64),
    #[error("its topic was recreated, or its offsets were changed")]
    Discontinuity,
    #[error("the cluster was restored, so the source may send some changes again")]
    Restore,
    #[error("earlier rows have no value in the new column `{0}`")]
    ReplacedColumn(String),
    #[error("it has no key, and an update or a delete has matched none of its rows")]
    UnmatchedRow,
    #[error("its data file {0} does not exist")]
    MissingFile(String),
}

impl Loss {
    pub(super) fn gap(&self, topic: &str, table: &TableIdent) -> Diagnostic {
        let text = format!("table {table} does not give all current rows, because {self}");
        let report = Diagnostic::degraded(text).with_kind(DiagnosticKind::GAP).with_topic(topic);

        // Both the check of an idle table and its next change find a skip.
        let report = report.with_occurrence(match self {
            Self::Skipped(offset) => format!("skipped to {offset}"),
            _ => super::now_ms().to_string(),
        });
        match self {
            Self::LateStart { empty_start: Some(offset) } => with_empty_start(report, *offset),
            _ => report,
        }
    }
}

/// The link between a topic and its history.
#[derive(Debug)]
pub(super) struct History {
    pub topic: Arc<str>,
    pub origin: Origin,
    /// What is added to the offsets of the buffered records.
    pub base: i64,
    /// Whether a buffered change is a truncation, so that no committed file has a current row.
    pub buffers_truncation: bool,
    /// Whether a buffered change deletes or overwrites values that an erasure has to remove.
    pub buffers_overwrite: bool,
    /// The key is followed even without an erasure, so that a later one knows which changes have it.
    pub row_key: KeyTracker,
    /// The note about the missing files that a truncation has last removed.
    pub lost_files: Option<Diagnostic>,
    /// Whether the last change was a truncation, so that no earlier row is current.
    is_truncated: bool,
    /// The index of the operation among the fields of the last change.
    operation_field: usize,
    unreported: Option<Loss>,
    /// Whether the table had no snapshot when it was loaded.
    pub was_empty: bool,
}

impl History {
    pub(super) fn new(topic: Arc<str>, metadata: &TableMetadata, branch: &str, settings: &Settings) -> Self {
        let origin = Origin { cluster: settings.cluster.id.clone(), recoveries: settings.cluster.recoveries };

        // The task that has replaced a column may have ended before it could report that.
        let replaced = match Refill::of_branch(metadata, branch).filter(Refill::has_earlier_rows) {
            Some(refill) => replaced_since_last_write(metadata, RESYNC_BRANCH, refill.staging.schema_id),
            None => replaced_since_last_write(metadata, branch, metadata.current_schema_id),
        };
        Self {
            topic,
            origin,
            base: 0,
            buffers_truncation: false,
            buffers_overwrite: false,
            row_key: KeyTracker::new(metadata),
            lost_files: None,
            is_truncated: false,
            operation_field: 0,
            unreported: replaced.map(Loss::ReplacedColumn),
            was_empty: offsets::history(metadata, branch).next().is_none(),
        }
    }

    /// Reads the offsets of the table's last writer, so that a sink continues there under any name. They are on the
    /// `written` branch, which is not the `published` one during a refill.
    pub(super) fn read_offsets(
        &self,
        metadata: &TableMetadata,
        (published, written): (&str, &str),
        connector: &str,
        settings: &Settings,
        assignment: &Assignment,
    ) -> Result<Offsets, ConnectorError> {
        let own_key = offsets::key(connector, published);
        let key = offsets::last_writer(metadata, published).unwrap_or(&own_key);
        let mut offsets = Offsets::read_history(metadata, written, key)?;

        if let Some(other) = offsets.origin.as_ref().filter(|stored| stored.cluster != self.origin.cluster) {
            let takeover = offsets.takeovers.unwrap_or(0).saturating_add(1);
            require_acceptance(&takeover_token(other, key, takeover, settings), connector, settings)?;
            offsets.takeovers = Some(takeover);
            offsets.clear();
        }

        let partitions = assignment.of_topic(Some(&self.topic));
        if partitions.iter().any(|(_, owned)| offsets.is_of_former_topic(&self.topic, owned.topic_id.as_deref())) {
            if !metadata.properties.contains_key(&own_key) {
                return Err(ConnectorError::config(
                    "another sink has written it from another topic of this name, which may be that of another \
                     database; change iceberg.catalog.warehouse or iceberg.tables.name-template",
                ));
            }
            offsets.clear();
        }
        Ok(offsets)
    }

    /// Begins a commit whose first record has `offset`. `skip` is the loss in its [skipped offsets](Self::skipped_offsets).
    pub(super) fn begin(
        &mut self,
        stored: &Offsets,
        owned: &Owned,
        offset: i64,
        skip: Option<Loss>,
    ) -> Result<(), Rejection> {
        if stored.has_other_than(&owned.partition) {
            return Err(Rejection::new(
                "it has the changes of another topic; give each topic its own table with ${topic} in \
                 iceberg.tables.name-template",
            ));
        }

        let Numbering { base, end, .. } = stored.numbering.unwrap_or_default();
        self.base = base.max(end.saturating_sub(offset));
        self.buffers_truncation = false;
        self.buffers_overwrite = false;

        let is_first = stored.get(&owned.partition).is_none();
        if self.base > base || (is_first && end > 0) {
            self.unreported = Some(Loss::Discontinuity);
        } else if stored.origin.as_ref().is_some_and(|origin| *origin != self.origin) {
            self.unreported = Some(Loss::Restore);
        } else if is_first && offset > 0 && owned.may_lack_start() {
            self.unreported = Some(Loss::LateStart { empty_start: self.was_empty.then(|| owned.begins_at(offset)) });
        } else if skip.is_some() {
            self.unreported = skip;
        } else if self.read_end_offset(stored, owned).is_some_and(|end| owned.late_start() > Some(end)) {
            self.unreported = Some(Loss::Expired);
        }
        Ok(())
    }

    /// The offset up to which the table has all records of the topic. `None` if a restore may have reused offsets.
    pub(super) fn read_end_offset(&self, stored: &Offsets, owned: &Owned) -> Option<i64> {
        if stored.origin.as_ref() != Some(&self.origin) {
            return None;
        }

        // A user may have changed the offset since the last commit.
        let next = stored.get(&owned.partition)?.next;
        let numbering = stored.numbering.filter(|numbering| numbering.base.saturating_add(next) == numbering.end);
        Some(next.saturating_add(numbering.map_or(0, |numbering| numbering.trailing)))
    }

    /// The offsets past which a user has moved the sink. Only the numbering still says where the table's changes end.
    pub(super) fn skipped_offsets(&self, stored: &Offsets, owned: &Owned) -> Option<Range<i64>> {
        let start = owned.start.filter(|_| owned.table_offsets.is_empty())?;
        if stored.origin.as_ref() != Some(&self.origin) || stored.get(&owned.partition).is_none() {
            return None;
        }

        let Numbering { base, end, trailing } = stored.numbering?;
        let written = end.saturating_sub(base).saturating_add(trailing);
        Some(written..start)
    }

    /// The numbering after a commit that ends with the record at `last_offset`.
    pub(super) fn numbering(&self, last_offset: i64, owned: &Owned) -> Numbering {
        let next = last_offset + 1;
        let has_later_records = owned.next.max(owned.replay_end) > next;
        let trailing = if has_later_records { 0 } else { (owned.consumed - next).max(0) };

        Numbering { base: self.base, end: self.base.saturating_add(next), trailing }
    }

    pub(super) fn note_lost_files(&mut self, files: &[DataFile], table: &TableIdent) {
        let Some(DataFile { path, .. }) = files.first() else { return };

        let count: u64 = files.iter().map(|file| file.record_count).sum();
        let text = format!("table {table} has lost {count} of its earlier changes with files such as {path}");
        let report = Diagnostic::note(text).with_kind(HISTORY_FILES_LOST).with_topic(&*self.topic);
        self.lost_files = Some(report.with_occurrence(path.clone()));
    }

    pub(super) fn has_unreported_loss(&self) -> bool {
        self.unreported.is_some()
    }

    pub(super) fn note_replaced(&mut self, column: String) {
        if !self.is_truncated {
            self.unreported = Some(Loss::ReplacedColumn(column));
        }
    }

    /// Notes a change, and returns the report of a loss that precedes it. A truncation makes up for any loss.
    pub(super) fn note_change(
        &mut self,
        event: &Event<'_>,
        table: &TableIdent,
        settings: &Settings,
    ) -> Option<Diagnostic> {
        let operation = event.row.member_at(&settings.added.operation, &mut self.operation_field);
        self.is_truncated = operation.is_some_and(|operation| matches!(operation.value, ValueRef::String("t")));
        self.buffers_truncation |= self.is_truncated;

        if !self.is_truncated && settings.keys.mode() == Mode::History {
            self.row_key.note(event, self.base.saturating_add(event.record.offset()), settings);
        }
        if settings.keys.erases_changes() {
            self.buffers_overwrite |= operation.is_some_and(|it| matches!(it.value, ValueRef::String("d")));
        }

        let loss = self.unreported.take()?;
        (!self.is_truncated).then(|| loss.gap(&self.topic, table))
    }
}

/// The item of `target.accept` for the tables that one sink of `other` has written in this catalog. It stays in the
/// configuration, so it must fit no other writer, catalog or cluster, and no later takeover of the same tables.
fn takeover_token(other: &Origin, writer: &str, takeover: u32, settings: &Settings) -> String {
    let facts = [writer, &other.cluster, &settings.cluster.id, &settings.catalog.identity()].join("\n");
    format!("history-{:08x}-{takeover}", xxh3_64(facts.as_bytes()) as u32)
}

fn require_acceptance(token: &str, connector: &str, settings: &Settings) -> Result<(), ConnectorError> {
    let mut tokens: Vec<&str> = settings.accepted.iter().map(String::as_str).collect();
    if tokens.contains(&token) {
        return Ok(());
    }

    // An earlier item is needed until each of its tables has had a commit.
    tokens.push(token);
    let remedy = Remedy::set("to continue in it, run", connector, &[(ACCEPT_KEY, &tokens.join(","))]);
    Err(ConnectorError::config(format!(
        "another cluster has written it, possibly from another database; change iceberg.catalog.warehouse, or, {remedy}"
    )))
}

/// A column that the schema with this id has replaced after a sink's last commit of changes.
fn replaced_since_last_write(metadata: &TableMetadata, branch: &str, schema_id: i32) -> Option<String> {
    let has_offsets = |snapshot: &&Snapshot| snapshot.summary.keys().any(|name| offsets::is_key(name));
    // If that commit has expired, the rewrite that has followed it has its schema.
    let written = offsets::history(metadata, branch).find(has_offsets).or_else(|| {
        offsets::last_writer(metadata, branch)?;
        offsets::history(metadata, branch).last()
    })?;
    let old = metadata.schemas.iter().find(|schema| Some(schema.schema_id) == written.schema_id)?;
    replaced_column(old, metadata.schemas.iter().find(|schema| schema.schema_id == schema_id)?)
}
