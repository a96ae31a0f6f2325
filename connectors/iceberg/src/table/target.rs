//! A table that exists: what the task knows of it, and how each load is reconciled with the buffer.

use super::{
    Services,
    buffer::{Buffer, Operation},
    now_ms,
    pacing::Pacing,
    pending::Pending,
    policy::Defaults,
    turns::Turns,
};
use crate::{
    assignment::{Assignment, Owned, Slot},
    compatibility,
    config::TableSettings,
    current::check_kind,
    error::{Failure, Rejection, restart},
    index::KeyIndex,
    offsets::{self, Offsets},
    row::Mapper,
    staging::{RESYNC_BRANCH, Staging},
};
use levada_connector_api::{ConnectorError, Diagnostic, TopicPartition};
use levada_iceberg::{
    Change, Partitioner, Table, TableMetadata,
    catalog::{CatalogError, LoadedTable, TableIdent},
};
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Instant,
};
use xxhash_rust::xxh3::xxh3_64;

/// How far the table is in one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor {
    /// The stored offset at the last load, if there was one.
    pub committed: Option<i64>,
    /// Records below this offset are committed or buffered.
    pub next: i64,
}

/// What one mode knows of a loaded table, and how it takes part in that table's loads and commits.
pub(crate) trait Link: Send + Sized {
    /// How the table is maintained, unless a user has chosen that.
    const MAINTENANCE: Defaults = Defaults::OF_TABLE;
    /// Whether the table has a [home](crate::home), by which the task knows it under any name.
    const HAS_HOME: bool = true;
    /// Whether the worker knows the table by its topic.
    const IS_KNOWN_BY_TOPIC: bool = false;
    /// Whether its source may update a row that a resynchronization has yet to bring.
    const AWAITS_ROWS: bool = false;
    /// Whether its staged rows need their earlier snapshots, for the values of a changed key.
    const KEEPS_STAGED_SNAPSHOTS: bool = false;

    /// The only topic that feeds the table, if no other ever does.
    fn topic(&self) -> Option<&str>;

    /// Reads the mode's state from newer metadata, and selects the schema that records are written in. Returns whether
    /// the rows keep their keys.
    fn refresh(
        target: &mut Target<Self>,
        metadata: &mut Arc<TableMetadata>,
        services: &Services,
    ) -> Result<bool, Failure>;

    /// The offsets from which the table continues.
    fn read_offsets(
        target: &Target<Self>,
        metadata: &TableMetadata,
        _services: &Services,
        _assignment: &Assignment,
    ) -> Result<Offsets, ConnectorError> {
        Ok(Offsets::read(metadata, &target.branch, &target.offsets_key)?)
    }

    /// The error for a dropped or replaced table. It prevents an automatic restart: the table may return, and its
    /// missing rows would go unnoticed.
    fn gone(text: String) -> ConnectorError {
        ConnectorError::fatal(format!(
            "{text}. A restart continues with the uncommitted records; to write all records again, stop the connector \
             and run `levada offsets reset` first"
        ))
    }

    /// Notes that the table's records may differ from those that this task has buffered.
    fn forget_keys(&mut self) {}

    /// The offset from which records stay in the buffer during this round.
    fn cut_offset(&self) -> Option<i64> {
        None
    }

    /// Notes that a table without a key lacks a row that is to be deleted.
    fn note_unmatched(&mut self) {}

    /// Whether commits leave out this data file, because it is lost.
    fn skips_file(&self, _path: &str) -> bool {
        false
    }

    /// Called after a lookup has failed for good. Returns whether it now [skips](Self::skips_file) further files.
    fn skip_lost_files(_target: &mut Target<Self>) -> Result<bool, Failure> {
        Ok(false)
    }

    /// Completes the offsets of a commit whose last record has `last_offset`.
    fn number(&self, offsets: &mut Offsets, _last_offset: i64, _owned: &Owned) {
        offsets.numbering = None;
        offsets.origin = None;
    }

    /// Adds the mode's own properties and removals to a commit of rows.
    fn complete(_target: &mut Target<Self>, _change: &mut Change) -> Result<(), Failure> {
        Ok(())
    }
}

pub(crate) struct Target<L> {
    pub link: L,
    pub ident: TableIdent,
    /// Whether a rename has begun that may have left the table under two names. Nothing may be committed meanwhile.
    pub is_renaming: bool,
    /// The branch that readers use.
    pub published_branch: String,
    /// The branch that rows are committed to. It is another one while they are staged.
    pub branch: String,
    pub staging: Option<Staging>,
    /// When this task last published the refill of a history or a current table.
    pub published_at: Option<Instant>,
    pub offsets_key: String,
    pub uuid: String,
    /// Identifies the table and branch in the consumer group's offset metadata.
    pub fingerprint: u32,
    pub(super) turns: Arc<Turns>,
    pub(super) pacing: Pacing,
    /// The metadata of the last load, unless it was released to save memory.
    pub table: Option<Table>,
    pub offsets: Offsets,
    /// When a load last showed a new commit of this connector.
    pub offsets_changed_at: Instant,
    /// The epoch of the offsets when the task first saw the table.
    epoch: Option<u64>,
    pub cursors: BTreeMap<Slot, Cursor>,
    pub mapper: Mapper,
    /// `None` if the table is not partitioned.
    pub partitioner: Option<Partitioner>,
    /// The ids of the columns that cannot be dropped, because the table is or was partitioned by them.
    pub partition_columns: Vec<i32>,
    /// Whether any record has omitted unchanged values. Only then is a commit split so that every key change can be
    /// recorded.
    pub has_omitted_values: bool,
    /// The first column that was written as null because its unchanged value could not be found.
    pub incomplete_column: OnceLock<String>,
    pub(super) buffer: Buffer,
    pub index: KeyIndex,
    pub(super) pending: Option<Pending>,
    /// Whether a load has shown that `REPLACE TABLE` started a new history.
    pub was_replaced: bool,
    /// What the last load has shown that readers cannot take, or that the sink does not do.
    pub incompatibilities: Vec<Diagnostic>,
}

impl<L: Link> Target<L> {
    /// Creates the state of a table. The caller must call [`Self::refresh`] next.
    pub(super) fn new(
        [ident, home]: [&TableIdent; 2],
        settings: &TableSettings,
        loaded: &LoadedTable,
        link: L,
        services: &Services,
    ) -> Result<Self, Failure> {
        loaded.metadata.check_version()?;
        check_kind(&loaded.metadata, &services.settings.keys)?;

        let uuid = &loaded.metadata.table_uuid;
        // Reject a second name for the same table. Both names would share one set of offsets, so a commit under one
        // name would drop the other's buffered records.
        let mut names = services.names.lock();
        let other = names.entry((uuid.clone(), settings.branch.clone())).or_insert_with(|| home.clone());
        if other != home && L::HAS_HOME {
            let reason = format!("it is the same table as {other}; route the records of one table by one name");
            return Err(Rejection::new(reason).into());
        }

        let keys = &services.settings.keys;
        Ok(Self {
            pacing: if link.topic().is_some() {
                Pacing::paced(keys.commit_interval, now_ms())
            } else {
                Pacing::default()
            },
            fingerprint: fingerprint(home, &settings.branch),
            turns: Turns::of(uuid),
            ident: ident.clone(),
            is_renaming: false,
            published_branch: settings.branch.clone(),
            branch: settings.branch.clone(),
            staging: None,
            link,
            published_at: None,
            offsets_key: offsets::key(services.context.connector(), &settings.branch),
            uuid: loaded.metadata.table_uuid.clone(),
            table: None,
            offsets: Offsets::default(),
            offsets_changed_at: Instant::now(),
            epoch: None,
            cursors: BTreeMap::new(),
            mapper: Mapper::new(
                loaded.metadata.schema()?.clone(),
                &loaded.metadata.table_uuid,
                &settings.id_columns,
                keys,
            ),
            partitioner: None,
            partition_columns: Vec::new(),
            has_omitted_values: false,
            incomplete_column: OnceLock::new(),
            buffer: Buffer::default(),
            pending: None,
            was_replaced: false,
            incompatibilities: Vec::new(),
            index: KeyIndex::new(Arc::clone(&services.pages)),
        })
    }

    /// The buffered operations that a commit may include.
    pub(super) fn eligible(&self) -> &[Operation] {
        &self.buffer.operations[..self.buffer.count_below(self.link.cut_offset())]
    }

    pub(super) fn is_staging(&self) -> bool {
        self.staging.is_some()
    }

    /// Whether the table has records of an owned partition.
    pub(super) fn has_offset(&self) -> bool {
        self.cursors.values().any(|cursor| cursor.committed.is_some())
    }

    /// Whether the table has neither committed nor buffered this record, or a later one.
    pub(super) fn lacks_record(&self, slot: Slot, offset: i64) -> bool {
        self.cursors.get(&slot).is_none_or(|cursor| cursor.next <= offset)
    }

    /// Loads the table again. Returns its metadata as the catalog has it.
    pub(super) fn reload(
        &mut self,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<Arc<TableMetadata>, Failure> {
        match services.catalog.load_table(&self.ident) {
            Ok(loaded) => {
                let metadata = Arc::clone(&loaded.metadata);
                self.refresh(loaded, services, assignment).map(|()| metadata)
            }
            Err(CatalogError::NotFound(_)) => Err(Self::gone("dropped or renamed")),
            Err(error) => Err(error.into()),
        }
    }

    fn gone(how: &str) -> Failure {
        Failure::Task(L::gone(format!("it was {how} while the connector was writing to it")))
    }

    /// Adopts newer metadata, and drops the buffered records that the table now has.
    pub(super) fn refresh(
        &mut self,
        loaded: LoadedTable,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let LoadedTable { mut metadata, storage, .. } = loaded;
        if metadata.table_uuid != self.uuid {
            return Err(Self::gone("replaced by another table of the same name"));
        }
        check_kind(&metadata, &services.settings.keys)?;
        services.timeline.note(&metadata.snapshot_log);
        services.timeline.note_version(metadata.last_updated_ms);

        let keeps_keys = L::refresh(self, &mut metadata, services)?;
        self.branch = if self.is_staging() { RESYNC_BRANCH } else { &self.published_branch }.to_owned();

        let (shared, properties) = (Arc::clone(&metadata), &services.settings.write_properties);
        match &mut self.table {
            Some(table) => table.refresh(shared, storage)?,
            absent => *absent = Some(Table::new(shared, storage, properties.clone())?),
        }
        let (schema, spec) = (metadata.schema()?, metadata.default_spec()?);
        if schema != &**self.mapper.schema() && !self.mapper.set_schema(schema) {
            return Err(restart("one of its id columns was dropped".to_owned()).into());
        }
        self.partitioner = if spec.fields.is_empty() { None } else { Some(Partitioner::new(schema, spec)?) };
        self.partition_columns = metadata.partition_columns();

        let mut offsets = L::read_offsets(self, &metadata, services, assignment)?;
        for (_, owned) in assignment.of_topic(self.link.topic()) {
            if let Some(id) = &owned.topic_id {
                offsets.forget_lost_topic(&owned.partition.topic, id);
            }
        }
        self.check_offsets(&offsets, assignment, services.context.connector())?;
        for (slot, owned) in assignment.of_topic(self.link.topic()) {
            let committed = offsets.get(&owned.partition).map(|position| position.next);
            let cursor = self.cursors.entry(slot).or_insert(Cursor { committed, next: 0 });
            if committed > Some(cursor.next) {
                // Another task has written records that this one will skip.
                self.link.forget_keys();
            }
            *cursor = Cursor { committed, next: cursor.next.max(committed.unwrap_or(0)) };
        }
        let cursors = &self.cursors;
        self.buffer.retain(|operation| {
            cursors.get(&operation.slot).is_some_and(|cursor| cursor.committed <= Some(operation.offset))
        });
        if !keeps_keys && !self.buffer.operations.is_empty() {
            return Err(restart("one of its id columns was dropped".to_owned()).into());
        }
        self.was_replaced |= offsets.is_replaced;
        if offsets.sequence() != self.offsets.sequence() {
            self.offsets_changed_at = Instant::now();
        }
        let has_changes = std::mem::replace(&mut self.offsets, offsets).has_changes;
        self.offsets.has_changes |= has_changes;
        self.incompatibilities =
            compatibility::findings(&self.ident, &metadata, schema, &services.settings, self.offsets.has_changes);
        Ok(())
    }

    /// Checks that there is no gap between the table's stored offsets and the first record that this task has buffered
    /// or will receive.
    fn check_offsets(&mut self, offsets: &Offsets, assignment: &Assignment, connector: &str) -> Result<(), Failure> {
        if *self.epoch.get_or_insert(offsets.epoch) != offsets.epoch {
            return Err(restart("its offsets were changed while this task was running".to_owned()).into());
        }
        let mut rewinds = Vec::new();
        for (slot, owned) in assignment.of_topic(self.link.topic()) {
            let TopicPartition { topic, partition } = &owned.partition;
            if offsets.is_of_former_topic(topic, owned.topic_id.as_deref()) {
                return Err(Failure::Task(ConnectorError::fatal(format!(
                    "its offsets belong to another topic named {topic}, which was deleted or is on another cluster. To \
                     read the current topic, stop the connector (PUT /connectors/{connector}/stop), delete its offsets \
                     (DELETE /connectors/{connector}/offsets) and resume it"
                ))));
            }
            let seen = self.cursors.get(&slot).and_then(|cursor| cursor.committed);
            match offsets.get(&owned.partition) {
                Some(stored) => {
                    // A table that was restored from a backup has no trace of its lost commits, but the group's offset
                    // metadata does.
                    let had = owned.table_offsets.get(&self.fingerprint).copied();
                    let has_lost = stored.lost_until.is_some() || had > Some(stored.next);
                    let begins_at = seen.or(owned.start.filter(|_| has_lost));
                    rewinds.extend((Some(stored.next) < begins_at).then_some((slot, stored.next)));
                }
                None if seen.is_some() => {
                    return Err(Failure::Task(ConnectorError::fatal(format!(
                        "it has lost its offset for partition {topic}-{partition}, as after a restore from a backup. A \
                         restart resumes from the consumer group's offset; to write earlier records again, run `levada \
                         offsets set` or `levada offsets reset` first"
                    ))));
                }
                None => {}
            }
        }
        if rewinds.is_empty() { Ok(()) } else { Err(Failure::Rewind(rewinds)) }
    }
}

/// Identifies a table and its branch in the consumer group's offset metadata.
pub(crate) fn fingerprint(ident: &TableIdent, branch: &str) -> u32 {
    xxh3_64(format!("{ident}/{branch}").as_bytes()) as u32
}

/// The table of the last load.
pub(super) fn loaded(table: Option<&Table>) -> Result<&Table, ConnectorError> {
    table.ok_or_else(|| ConnectorError::retriable("its metadata is not loaded"))
}
