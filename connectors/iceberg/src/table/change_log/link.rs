//! The state of a table with `preset=changes`: it numbers the changes, and notices when they do not give all rows.
//!
//! A query takes the change with the highest `__offset` for each key. So that number only grows, also after the topic was
//! recreated or the offsets were reset.

use super::loss::Loss;
use crate::{
    assignment::{Assignment, Owned, Slot},
    config::{Settings, TableSettings},
    described::{Columns, Described},
    error::{Failure, Rejection, TableGone},
    event::Event,
    home::Home,
    offsets::{self, Numbering, Offsets, Origin},
    provisional::is_provisional,
    refill::Refill,
    resend::{self, Resend},
    row::{replacement::replaced_column, replayed::Replayed},
    staging::{RESYNC_BRANCH, Staging},
    table::{
        Services,
        buffer::Kind,
        now_ms,
        policy::Defaults,
        sink::TableSink,
        target::{Link, Target},
    },
};
use levada_connector_api::{ConnectorError, Diagnostic, Remedy, cluster::ACCEPT_KEY};
use levada_iceberg::{Change, PartitionSpec, Schema, Snapshot, TableMetadata, catalog::TableIdent};
use levada_table_format::records::{Descriptions, TableAnnouncement};
use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Instant};
use xxhash_rust::xxh3::xxh3_64;

pub(crate) type LogSink<M> = TableSink<LogLink<M>>;
pub(crate) type LogTarget<M> = Target<LogLink<M>>;

/// The state of a loaded history or current table, and what it does with its changes.
pub(crate) trait LogMode: Send + Sized {
    /// See [`Link::MAINTENANCE`].
    const MAINTENANCE: Defaults;
    /// Whether a change replaces what the table had, so that a refill replaces its rows, and former columns can go.
    const REPLACES_ROWS: bool;

    fn new(metadata: &TableMetadata) -> Self;

    /// The columns and the partitions of a new table for rows with the types of an event.
    fn define(
        event: &Event<'_>,
        table: &TableSettings,
        settings: &Settings,
    ) -> Result<(Schema, PartitionSpec), Failure>;

    /// Adds the properties that each of its commits sets.
    fn mark(_properties: &mut BTreeMap<String, String>) {}

    /// The schema that a record like `model` would give a table with rows.
    fn evolved(
        stored: &Schema,
        last_field_id: i32,
        model: &Event<'_>,
        settings: &Settings,
    ) -> Result<Option<Schema>, Rejection>;

    /// Whether the next change has to [prepare](Self::prepare) the table.
    fn needs_preparation(_target: &LogTarget<Self>) -> bool {
        false
    }

    /// Makes the requests that the next change needs.
    fn prepare(_target: &mut LogTarget<Self>, _services: &Services, _assignment: &Assignment) -> Result<(), Failure> {
        Ok(())
    }

    /// Buffers the operations of a change that the table lacks.
    fn take(
        table: &mut LogSink<Self>,
        target: &mut LogTarget<Self>,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure>;

    /// Whether the table would have the same columns after this truncation.
    fn keeps_columns(_target: &LogTarget<Self>, _truncation: &Event<'_>, _settings: &Settings) -> bool {
        false
    }

    /// Takes the former columns of the announcement at `offset`.
    fn take_former_columns(
        _table: &mut LogSink<Self>,
        _announcement: &TableAnnouncement,
        _offset: i64,
        _services: &Services,
        _assignment: &Assignment,
    ) -> Result<(), Failure> {
        Ok(())
    }

    /// Forgets what it knows by the names of columns. Returns the property that their rename has to store too.
    fn prepare_renaming(target: &mut LogTarget<Self>) -> Option<(String, String)>;

    /// Notes that the record at `offset` changes the table's columns.
    fn note_alteration(&mut self, _offset: i64) {}

    /// Whether it knows of a loss that the worker does not.
    fn has_unreported_loss(&self) -> bool {
        false
    }

    /// Completes the commit that publishes a refill with a truncation.
    fn complete_refill(_target: &mut LogTarget<Self>, _change: &mut Change) -> Result<(), Failure> {
        Ok(())
    }

    /// See [`Link::complete`].
    fn complete(_target: &mut LogTarget<Self>, _change: &mut Change) -> Result<(), Failure> {
        Ok(())
    }

    /// See [`Link::forget_keys`].
    fn forget_keys(&mut self) {}

    /// See [`Link::cut_offset`].
    fn cut_offset(&self) -> Option<i64> {
        None
    }

    /// See [`Link::note_unmatched`].
    fn note_unmatched(&mut self) {}

    /// See [`Link::skips_file`].
    fn skips_file(&self, _path: &str) -> bool {
        false
    }

    /// See [`Link::skip_lost_files`].
    fn skip_lost_files(_target: &mut LogTarget<Self>) -> Result<bool, Failure> {
        Ok(false)
    }
}

/// The link between a topic and its table.
pub(crate) struct LogLink<M> {
    pub mode: M,
    pub topic: Arc<str>,
    pub origin: Origin,
    /// See [`crate::home`].
    pub home: TableIdent,
    pub former_name: Option<TableIdent>,
    /// While the table lacks its source's name, the time of the next attempt and the number of earlier ones.
    pub name_retry: Option<(Instant, u32)>,
    /// The descriptions of the rows that are being written.
    pub described: Described,
    /// Their digest and the id of the published schema, as of the last load.
    described_version: Option<(u64, i32)>,
    /// The descriptions of the published rows and the last one that outdates views, until the worker has got them.
    pub unreported_descriptions: Option<(Descriptions, Option<i64>)>,
    /// The descriptions that the buffered changes of a rewound history are committed with.
    pub rewound: Option<Described>,
    /// Converts the rows that are read again.
    pub replayed: Option<Box<Replayed>>,
    /// Set while rows are staged.
    pub refill: Option<Refill>,
    /// Set during a refill in step that is not staged. `refill` outranks it.
    pub resend: Option<Resend>,
    /// What is added to the offsets of the buffered records.
    pub base: i64,
    /// Whether a buffered change deletes or overwrites values that an erasure has to remove.
    pub buffers_overwrite: bool,
    /// The loss that the next change reports, unless it is a truncation.
    pub unreported: Option<Loss>,
    /// Whether the table had no snapshot when it was loaded.
    pub was_empty: bool,
    /// Whether the next change defines the table's columns.
    pub is_provisional: bool,
}

impl<M: LogMode> Link for LogLink<M> {
    const MAINTENANCE: Defaults = M::MAINTENANCE;
    const IS_KNOWN_BY_TOPIC: bool = true;

    fn topic(&self) -> Option<&str> {
        Some(&self.topic)
    }

    fn refresh(
        target: &mut Target<Self>,
        metadata: &mut Arc<TableMetadata>,
        services: &Services,
    ) -> Result<bool, Failure> {
        target.link.refill = Refill::of_branch(metadata, &target.published_branch);
        target.link.resend = Resend::read(metadata, &target.published_branch);
        target.staging = target.link.refill.as_ref().map(|refill| refill.staging);

        target.link.former_name = Home::read(metadata).and_then(|home| home.former_name());
        target.link.read_descriptions(metadata, target.staging, &services.settings)?;

        if let Some(staging) = target.staging {
            staging.select_schema(metadata);
        }
        Ok(true)
    }

    /// Reads the offsets of the table's last writer, so that a sink continues there under any name.
    fn read_offsets(
        target: &Target<Self>,
        metadata: &TableMetadata,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<Offsets, ConnectorError> {
        let Self { topic, origin, .. } = &target.link;
        let connector = services.context.connector();
        let settings = &services.settings;

        let own_key = &target.offsets_key;
        let key = offsets::last_writer(metadata, &target.published_branch).unwrap_or(own_key);
        let mut offsets = Offsets::read_history(metadata, &target.branch, key)?;

        if let Some(other) = offsets.origin.as_ref().filter(|stored| stored.cluster != origin.cluster) {
            let takeover = offsets.takeovers.unwrap_or(0).saturating_add(1);
            require_acceptance(&takeover_token(other, key, takeover, settings), connector, settings)?;
            offsets.takeovers = Some(takeover);
            offsets.clear();
        }

        let partitions = assignment.of_topic(Some(topic));
        if partitions.iter().any(|(_, owned)| offsets.is_of_former_topic(topic, owned.topic_id.as_deref())) {
            if !metadata.properties.contains_key(own_key) {
                return Err(ConnectorError::config(
                    "another sink has written it from another topic of this name, which may be that of another \
                     database; change iceberg.catalog.warehouse or iceberg.tables.name-template",
                ));
            }
            offsets.clear();
        }
        Ok(offsets)
    }

    /// A new task reports the missing rows as a gap.
    fn gone(text: String) -> ConnectorError {
        ConnectorError::fatal(text).caused_by(TableGone)
    }

    fn number(&self, offsets: &mut Offsets, last_offset: i64, owned: &Owned) {
        let next = last_offset + 1;
        let has_later_records = owned.next.max(owned.replay_end) > next;
        let trailing = if has_later_records { 0 } else { (owned.consumed - next).max(0) };

        offsets.numbering = Some(Numbering { base: self.base, end: self.base.saturating_add(next), trailing });
        offsets.origin = Some(self.origin.clone());
    }

    fn complete(target: &mut Target<Self>, change: &mut Change) -> Result<(), Failure> {
        M::mark(&mut change.set_properties);
        if let Some(refill) = target.link.refill.as_ref().filter(|_| target.link.buffers_overwrite) {
            change.set_properties.extend([refill.outdating(now_ms()).property()]);
        }

        let rewound = target.link.rewound.clone();
        change.set_properties.extend(rewound.map(|described| described.property(target.staging)));

        end_truncated_resend(target, change);
        M::complete(target, change)
    }

    fn forget_keys(&mut self) {
        self.mode.forget_keys();
    }

    fn cut_offset(&self) -> Option<i64> {
        self.mode.cut_offset()
    }

    fn note_unmatched(&mut self) {
        self.mode.note_unmatched();
    }

    fn skips_file(&self, path: &str) -> bool {
        self.mode.skips_file(path)
    }

    fn skip_lost_files(target: &mut Target<Self>) -> Result<bool, Failure> {
        M::skip_lost_files(target)
    }
}

impl<M: LogMode> LogLink<M> {
    pub(super) fn new(
        topic: &Arc<str>,
        home: &TableIdent,
        metadata: &TableMetadata,
        branch: &str,
        settings: &Settings,
    ) -> Self {
        let origin = Origin { cluster: settings.cluster.id.clone(), recoveries: settings.cluster.recoveries };

        // The task that has replaced a column may have ended before it could report that.
        let replaced = match Refill::of_branch(metadata, branch).filter(Refill::has_earlier_rows) {
            Some(refill) => replaced_since_last_write(metadata, RESYNC_BRANCH, refill.staging.schema_id),
            None => replaced_since_last_write(metadata, branch, metadata.current_schema_id),
        };
        Self {
            mode: M::new(metadata),
            topic: Arc::clone(topic),
            origin,
            home: home.clone(),
            former_name: None,
            name_retry: None,
            described: Described::default(),
            described_version: None,
            unreported_descriptions: None,
            rewound: None,
            replayed: None,
            refill: None,
            resend: None,
            base: 0,
            buffers_overwrite: false,
            unreported: replaced.map(Loss::ReplacedColumn),
            was_empty: offsets::history(metadata, branch).next().is_none(),
            is_provisional: is_provisional(metadata),
        }
    }

    /// `metadata` is the catalog's.
    fn read_descriptions(
        &mut self,
        metadata: &TableMetadata,
        staging: Option<Staging>,
        settings: &Settings,
    ) -> Result<(), Failure> {
        let version = Some((Described::digest(metadata, staging), metadata.current_schema_id));
        if self.described_version == version {
            return Ok(());
        }

        let table = Columns { schema: metadata.schema()?, ignores_case: settings.keys.case_insensitive };
        let published = Described::read(metadata, None);
        let reported = published.report(table);
        let outdated_at = published.outdated_at().max(reported.outdated_at());
        self.unreported_descriptions = Some((reported, outdated_at));

        self.described = Described::read(metadata, staging);
        self.described_version = version;
        self.replayed = None;
        Ok(())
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
        self.buffers_overwrite = false;

        let is_first = stored.get(&owned.partition).is_none();
        let is_discontinuous = self.base > base || (is_first && end > 0);
        let is_restored = stored.origin.as_ref().is_some_and(|origin| *origin != self.origin);

        // The last descriptions may lie beyond the last change.
        if is_discontinuous || is_restored {
            self.base = self.base.max(self.described.end_position().saturating_sub(offset));
        } else if end == 0 {
            self.base = self.base.max(self.described.end_position().saturating_sub(offset + 1));
        }

        if is_discontinuous {
            self.unreported = Some(Loss::Discontinuity);
        } else if is_restored {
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

    /// The report of a loss that precedes a change. A truncation makes up for any loss.
    #[inline]
    pub(super) fn take_loss(&mut self, is_truncation: bool, table: &TableIdent) -> Option<Diagnostic> {
        let loss = self.unreported.take()?;
        (!is_truncation).then(|| loss.gap(&self.topic, table))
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

/// Ends a resend with the commit of a later truncation. No end marker may follow, as after a new mask.
fn end_truncated_resend<M: LogMode>(target: &LogTarget<M>, change: &mut Change) {
    let Some(resend) = target.link.resend.filter(|_| change.remove_all) else { return };

    let mut truncations = target.eligible().iter().filter(|operation| operation.kind == Kind::Truncate);
    if resend.first_position.is_some() || truncations.any(|truncation| truncation.offset != resend.offset) {
        change.remove_properties.push(resend::PROPERTY.to_owned());
    }
}
