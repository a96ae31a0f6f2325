//! The tables' identities, and the state of their scans.

use super::{approvals::Approvals, cascades::Cascades, command::CatalogScan};
use crate::{
    binlog::TableName, config::SourceConfig, flavor::Flavor, history::Tracker, offset::Offset, position::LogPosition,
};
use levada_connector_api::{SourceOffset, verify::StoredOffsets};
use levada_connector_debezium::offset::{Resync, histories};
use levada_table_sync::{Continuity, Histories, Outline, Unread, UnreadTables, source::Phase};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The member of an offset that says that the tables' histories or copies are behind the position. It is `true` if the
/// histories are.
pub(crate) const UNSETTLED: &str = "levada_unsettled";
const RESYNC: &str = "levada_resync";
/// The member that a change log's offset has while rows of cascades are missing: the ordinal before which none are.
const CASCADED: &str = "levada_cascaded";

/// The ordinal of the position up to which an offset covers all changes, unless the histories are behind it.
pub(crate) fn covered_position(offset: &SourceOffset) -> Option<u64> {
    let position = LogPosition { file: offset.get("file")?.as_str()?.into(), offset: offset.get("pos")?.as_u64()? };
    let cascaded = offset.get(CASCADED).and_then(serde_json::Value::as_u64).unwrap_or(u64::MAX);
    offset.get(UNSETTLED).is_none_or(|unsettled| *unsettled != true).then_some(position.ordinal().min(cascaded))
}

/// The tables whose rows a change log has yet to read after an offset.
pub(crate) fn unread_tables(offset: &SourceOffset) -> UnreadTables {
    let parsed = Offset::from_stored(offset, Flavor::MySql).or_else(|_| Offset::from_stored(offset, Flavor::MariaDb));
    let Ok(Offset { initial: None, blocking, loads, refills, .. }) = parsed else { return UnreadTables::Unknown };

    let blocking = blocking.unwrap_or_default();
    if blocking.rest_from.is_some() {
        return UnreadTables::Unknown;
    }

    let waiting = blocking.tables.into_iter().map(|request| request.table);
    // A refill stays open if its snapshot is aborted.
    let waiting = waiting.chain(refills.open().cloned());
    let unread = loads.into_values().map(|load| load.table).chain(waiting).map(|table| {
        let unread = Unread::of(refills.is_in_step(&table));
        (table, unread)
    });
    UnreadTables::Named(unread.collect())
}

/// The state.
pub(super) struct History {
    pub tracker: Tracker,
    pub cascades: Cascades,
    pub approvals: Approvals,
    /// The estimated rows of each table.
    pub estimates: BTreeMap<String, u64>,
    /// The latest `levada resync`.
    pub resync: Option<Resync>,
    /// The tables with a row that could not be sent, and without a successful trial since.
    pub untried: BTreeSet<String>,
    /// How the next complete scan relates to the earlier events.
    pub continuity: Continuity,
    /// A gap that the next step has to pass on, and whether the log is another one after it.
    pub gap: Option<bool>,
    /// How often the cluster has been restored.
    pub recoveries: u16,
    /// Whether the server may have restarted or failed over since the stored position.
    pub was_interrupted: bool,
    pub is_enabled: bool,
    /// Whether the source has `preset=changes`.
    pub is_change_log: bool,
    /// Whether a statement has asked for a scan since the last step.
    pub is_touched: bool,
    /// Since when a scan is needed, and when it is due.
    pub needed: Option<(Duration, Duration)>,
    pub refresh_at: Duration,
    /// The earliest time for the next report of a change that was logged as a statement.
    pub statements_at: Duration,
    pub held: Option<Box<CatalogScan>>,
    /// The tables of a change log that scans have described since the last complete one, by their qualified names.
    pub outlines: BTreeMap<String, Outline>,
    /// When the announcements are checked next.
    pub announce_at: Duration,
    /// The position of the last statement that has changed a table.
    pub changed_at: LogPosition,
    /// The position of the last statement that has created, renamed or dropped any table, captured or not.
    pub named_at: LogPosition,
    /// The names in the catalog, for the event that is being handled.
    pub names: Option<BTreeSet<TableName>>,
    /// The tables that may have taken the name of that event's table.
    pub vanished: Option<BTreeSet<TableName>>,
    /// The tables that the last scan has shown otherwise than the statements had left them.
    pub doubtful: BTreeSet<TableName>,
    /// The tables that cannot be captured, each with the reason.
    pub unusable: BTreeMap<TableName, String>,
    /// Whether a scan was complete since this machine began, and whether none ever was.
    pub has_observed: bool,
    pub is_fresh: bool,
}

impl History {
    pub(super) fn new(config: &SourceConfig, position: Option<&SourceOffset>, offsets: &StoredOffsets) -> Self {
        let stored = Histories::load(histories(&config.capture.topic_prefix, offsets));

        Self {
            tracker: Tracker::load(config, offsets),
            cascades: Cascades::default(),
            approvals: Approvals::default(),
            estimates: BTreeMap::new(),
            resync: position.and_then(|position| Resync::from_json(position.get(RESYNC)?)),
            untried: stored.with_omitted_rows().map(str::to_owned).collect(),
            continuity: Continuity::Streamed,
            gap: None,
            recoveries: 0,
            was_interrupted: false,
            is_enabled: config.streams(),
            is_change_log: config.preset.is_changes(),
            is_touched: false,
            needed: config.streams().then_some((Duration::ZERO, Duration::ZERO)),
            refresh_at: Duration::ZERO,
            statements_at: Duration::ZERO,
            held: None,
            outlines: BTreeMap::new(),
            announce_at: Duration::ZERO,
            changed_at: LogPosition::default(),
            named_at: LogPosition::default(),
            names: None,
            vanished: None,
            doubtful: BTreeSet::new(),
            unusable: BTreeMap::new(),
            has_observed: false,
            is_fresh: offsets.is_empty(),
        }
    }

    pub(super) fn estimate(&self, table: &str) -> u64 {
        self.estimates.get(table).copied().unwrap_or(0)
    }

    pub(super) fn request_scan(&mut self) {
        self.is_touched = self.is_enabled;
    }

    /// Called when the stream begins again at the present.
    pub(super) fn start_over(&mut self, gap: Option<bool>) {
        (self.held, self.changed_at, self.named_at) = Default::default();
        self.needed = self.is_enabled.then_some((Duration::ZERO, Duration::ZERO));
        self.continuity = if gap.is_some() { Continuity::Gap } else { Continuity::Snapshot };
        self.gap = self.gap.max(gap);
    }

    /// Whether the source is a mirror or a change log.
    pub(super) fn has_preset(&self) -> bool {
        self.is_change_log || self.tracker.copies.is_some()
    }

    /// Whether a scan is needed.
    pub(super) fn is_behind(&self) -> bool {
        self.is_touched || self.needed.is_some()
    }

    /// Adds the members that the worker waits for to an offset. `is_loading` says that a mirror has tables to read.
    pub(super) fn store(&self, offset: &mut SourceOffset, is_loading: bool, has_reads: bool) {
        if self.is_change_log
            && let Some(ordinal) = self.cascades.followed_until()
        {
            offset.insert(CASCADED.to_owned(), ordinal.into());
        }

        let is_unsettled = is_loading || (self.is_behind() && self.has_preset());
        offset.extend(
            is_unsettled.then(|| (UNSETTLED.to_owned(), if self.is_behind() { true.into() } else { "reading".into() })),
        );
        offset.extend(
            self.resync.as_ref().map(|resync| (RESYNC.to_owned(), resync.to_json(!is_unsettled && !has_reads))),
        );
    }

    /// Notes that an incremental snapshot has skipped a table. That does not matter if a mirror resynchronizes it.
    pub(super) fn note_skipped(&mut self, table: &str) {
        let copy = self.tracker.copies.as_ref().and_then(|copies| copies.named(table));
        if copy.is_none_or(|copy| copy.phase() == Phase::Following) {
            self.note_unread(table);
        }
    }

    /// Notes that the read of a table has failed, with the cause as a clause.
    pub(super) fn note_failed(&mut self, table: &str, cause: &str) {
        if let Some(resync) = &mut self.resync {
            resync.note_failed(table.to_owned(), cause);
        }
    }

    /// Notes that a table of the latest resynchronization could not be read.
    pub(super) fn note_unread(&mut self, table: &str) {
        if let Some(resync) = &mut self.resync {
            resync.note_unread(table.to_owned());
        }
    }
}
