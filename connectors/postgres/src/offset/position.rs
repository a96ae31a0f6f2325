//! A position as it is stored, and its keys in an offset.

use super::{
    loaded::Loaded,
    log::{LogPosition, Resume},
    pages::{PageProgress, distances, from_distances},
};
use crate::{event::TransactionCount, signal::TableRequest};
use levada_connector_api::{OffsetMap, SourceOffset};
use levada_connector_debezium::{
    offset::{Incremental, Resync, signals},
    refills::{REFILLS, Refills},
};
use levada_table_sync::CommitClock;
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// How far a snapshot has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The tables that a signal has requested for a blocking snapshot. Empty in a snapshot of all tables.
    pub requested: Vec<TableRequest>,
    /// The finished tables.
    pub done: Vec<String>,
    /// The tables that are being read.
    pub current: Vec<Current>,
}

/// How far a table is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Current {
    /// Table.
    pub table: String,
    /// Its finished pages.
    pub pages: PageProgress,
}

/// A read that waits until the role may read all rows of its table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeniedRead {
    /// The table, and which of its rows.
    pub request: TableRequest,
    /// Whether a blocking snapshot reads it, and not the incremental one.
    pub is_blocking: bool,
}

/// Changes that the slot will deliver although the snapshot already contains them, because the slot is older than the
/// snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Covered {
    /// The snapshot, as `pg_current_snapshot` shows it: which transactions it saw.
    pub snapshot: String,
    /// The end of the WAL after it. It saw nothing that committed later.
    pub until: u64,
    /// The OIDs of the tables that were read in full.
    pub tables: Arc<BTreeSet<u32>>,
}

/// How far a mirror is with what the stream does not carry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MirrorProgress {
    /// The position before which every change of the catalog was seen.
    pub scanned: u64,
    /// Whether tables wait for a read, not counting those that cannot be read.
    pub is_loading: bool,
}

/// A position in a database's changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    /// How far the WAL is processed.
    pub log: LogPosition,
    /// A snapshot that has begun, and whether it is complete.
    pub snapshot: Option<bool>,
    /// How far the snapshot has come.
    pub progress: Option<Progress>,
    /// The upcoming changes that the snapshot already contains.
    pub covered: Option<Covered>,
    /// The position up to which a snapshot's rows can be ahead of the stream.
    pub read_until: Option<u64>,
    /// How far an incremental snapshot has come.
    pub incremental: Option<Incremental>,
    /// The reads that wait for a grant.
    pub denied: Vec<DeniedRead>,
    /// The latest resynchronization.
    pub resync: Option<Resync>,
    /// The progress of a mirror.
    pub mirror: Option<MirrorProgress>,
    /// The OIDs of the captured tables, if they are remembered.
    pub tables: Option<BTreeSet<u32>>,
    /// The tables that `snapshot.new.tables=reload` has read.
    pub loaded: Option<Loaded>,
    /// The refills that still need their end markers.
    pub refills: Refills,
    /// The OIDs of the captured tables in the publication, unless it is a publication of all tables.
    pub published: Option<Arc<BTreeSet<u32>>>,
    /// The next offset in each partition of the signal topic.
    pub signals: BTreeMap<i32, i64>,
    /// The server's identity.
    pub system: Option<String>,
    /// With a preset, the OID of the database.
    pub database: Option<u32>,
    /// The server's timeline.
    pub timeline: Option<i64>,
    /// When the server was started, in microseconds since 1970, if it was a primary when the stream began.
    pub started_micros: Option<i64>,
    /// The same if it was a standby.
    pub standby_started_micros: Option<i64>,
    /// The publication's OID.
    pub publication: Option<u32>,
    /// The open transaction.
    pub transaction: Option<TransactionCount>,
}

const TRANSACTION_ORDER: &str = "transaction_data_collection_order_";

impl Position {
    /// Whether a snapshot has begun and is not complete.
    pub(crate) fn in_snapshot(&self) -> bool {
        self.snapshot == Some(false)
    }

    /// Where streaming resumes.
    pub(crate) fn resume(&self) -> Resume {
        self.log.resume(self.system.is_some())
    }

    /// The stored form.
    pub(crate) fn to_offset(&self) -> SourceOffset {
        let mut map = OffsetMap::new();
        let mut set = |key: &str, value: Value| drop(map.insert(key.to_owned(), value));
        let number = |number: u64| json!(number as i64);
        set("ts_usec", json!(self.log.micros));
        if let Some(tx_id) = self.log.tx_id {
            set("txId", json!(tx_id));
        }
        set("lsn", number(self.log.lsn));
        if let Some(complete) = self.snapshot {
            set("snapshot", json!("INITIAL"));
            set("last_snapshot_record", json!(complete));
            set("snapshot_completed", json!(complete));
        }
        if let Some(processed) = self.log.processed {
            set("lsn_proc", number(processed));
        }
        if let Some(commit) = self.log.commit {
            set("lsn_commit", number(commit));
        }
        if let Some(kind) = &self.log.message_type {
            set("messageType", json!(kind));
        }
        if self.log.events > 0 {
            set("lsn_events_processed", json!(self.log.events));
        }
        if let Some(end) = self.log.last_change {
            set("levada_last_change", number(end));
        }
        if let Some(micros) = self.log.clock.0 {
            set("levada_commit_us", json!(micros));
        }
        if let Some(count) = &self.transaction {
            set("transaction_id", json!(count.xid.to_string()));
            for (table, events) in &count.collections {
                set(&format!("{TRANSACTION_ORDER}{table}"), json!(events));
            }
        }
        if let Some(system) = &self.system {
            set("levada_system", json!(system));
        }
        if let Some(database) = self.database {
            set("levada_database", json!(database));
        }
        if let Some(timeline) = self.timeline {
            set("levada_timeline", json!(timeline));
        }
        if let Some(started) = self.started_micros {
            set("levada_started", json!(started));
        }
        if let Some(started) = self.standby_started_micros {
            set("levada_standby_started", json!(started));
        }
        if let Some(publication) = self.publication {
            set("levada_publication", json!(publication));
        }
        if let Some(progress) = &self.progress {
            set("levada_snapshot", progress.to_json());
        }
        if let Some(covered) = &self.covered {
            set("levada_covered", covered.to_json());
        }
        if let Some(until) = self.read_until {
            set("levada_read_until", until.into());
        }
        if let Some(incremental) = &self.incremental {
            set("levada_incremental", incremental.to_json());
        }
        if !self.denied.is_empty() {
            set("levada_denied", self.denied.iter().map(DeniedRead::to_json).collect());
        }
        if let Some(resync) = &self.resync {
            let is_done = self.incremental.is_none()
                && self.progress.is_none()
                && !self.loaded.as_ref().is_some_and(Loaded::is_busy)
                && self.mirror.is_none_or(|mirror| !mirror.is_loading);
            set("levada_resync", resync.to_json(is_done));
        }
        if let Some(MirrorProgress { scanned, is_loading }) = self.mirror {
            set("levada_mirror", json!({ "scanned": number(scanned), "loading": is_loading }));
        }
        if let Some(tables) = &self.tables {
            set("levada_tables", distances(tables));
        }
        if let Some(loaded) = &self.loaded {
            set("levada_loaded", loaded.to_json());
        }
        if let Some(refills) = self.refills.to_json() {
            set(REFILLS, refills);
        }
        if let Some(published) = &self.published {
            set("levada_published", distances(published));
        }
        if !self.signals.is_empty() {
            let signals: Vec<_> = self.signals.iter().collect();
            set("levada_signals", json!(signals));
        }

        // A delta spells out the names that its base lacks, and a base may precede the first change (ADR 29).
        if self.loaded.is_some() {
            for key in ["txId", "levada_last_change", "levada_commit_us"] {
                map.entry(key).or_insert(Value::Null);
            }
        }
        map
    }

    /// Parses a stored offset. The error says why it is invalid.
    pub(crate) fn from_offset(offset: &SourceOffset) -> Result<Self, String> {
        let number = |key: &str| match offset.get(key) {
            None | Some(Value::Null) => Ok(None),
            Some(value) => value.as_i64().map(Some).ok_or_else(|| format!("its `{key}` is not an integer")),
        };
        let place = |key: &str| Ok::<_, String>(number(key)?.map(|lsn| lsn as u64));
        let text = |key: &str| offset.get(key).and_then(Value::as_str).map(str::to_owned);
        let flag = |key: &str| offset.get(key).and_then(Value::as_bool).unwrap_or(false);
        let started = matches!(offset.get("snapshot"), Some(Value::String(_) | Value::Bool(true)));
        let denied = offset.get("levada_denied").and_then(Value::as_array).into_iter().flatten();
        Ok(Self {
            log: LogPosition {
                lsn: place("lsn")?.ok_or("it has no `lsn`")?,
                processed: place("lsn_proc")?,
                commit: place("lsn_commit")?,
                tx_id: number("txId")?,
                micros: number("ts_usec")?.unwrap_or(0),
                clock: CommitClock(number("levada_commit_us")?),
                message_type: text("messageType"),
                events: number("lsn_events_processed")?.unwrap_or(0).max(0) as u64,
                last_change: place("levada_last_change")?,
            },
            snapshot: started.then(|| flag("last_snapshot_record") || flag("snapshot_completed")),
            progress: offset.get("levada_snapshot").and_then(Progress::from_json),
            covered: offset.get("levada_covered").and_then(Covered::from_json),
            read_until: offset.get("levada_read_until").and_then(|until| until.as_u64()),
            incremental: offset.get("levada_incremental").and_then(Incremental::from_json),
            denied: denied.filter_map(DeniedRead::from_json).collect(),
            resync: offset.get("levada_resync").and_then(Resync::from_json),
            mirror: offset.get("levada_mirror").and_then(MirrorProgress::from_json),
            tables: offset.get("levada_tables").and_then(from_distances),
            loaded: offset.get("levada_loaded").and_then(Loaded::from_json),
            refills: Refills::from_json(offset.get(REFILLS)),
            published: offset.get("levada_published").and_then(from_distances).map(Arc::new),
            signals: signals(offset),
            system: text("levada_system"),
            database: number("levada_database")?.and_then(|oid| u32::try_from(oid).ok()),
            timeline: number("levada_timeline")?,
            started_micros: number("levada_started")?,
            standby_started_micros: number("levada_standby_started")?,
            publication: number("levada_publication")?.and_then(|oid| u32::try_from(oid).ok()),
            transaction: transaction(offset),
        })
    }
}

fn transaction(offset: &SourceOffset) -> Option<TransactionCount> {
    let id = offset.get("transaction_id")?;
    let id = id.as_str().map_or_else(|| id.to_string(), str::to_owned);
    // Debezium appends the position to the transaction id.
    let xid = id.split(':').next()?.parse().ok()?;
    let count =
        |(key, value): (&String, &Value)| Some((key.strip_prefix(TRANSACTION_ORDER)?.to_owned(), value.as_i64()?));
    let collections: Vec<_> = offset.iter().filter_map(count).collect();
    let total = collections.iter().map(|(_, count)| count).sum();
    Some(TransactionCount { xid, total, collections })
}

impl DeniedRead {
    fn to_json(&self) -> Value {
        let mut value = self.request.to_json();
        value["blocking"] = self.is_blocking.into();
        value
    }

    fn from_json(value: &Value) -> Option<Self> {
        Some(Self { request: TableRequest::from_json(value)?, is_blocking: value["blocking"] == true })
    }
}

impl MirrorProgress {
    fn from_json(value: &Value) -> Option<Self> {
        Some(Self {
            scanned: value.get("scanned")?.as_i64()?.cast_unsigned(),
            is_loading: value.get("loading")?.as_bool()?,
        })
    }
}

impl Covered {
    fn to_json(&self) -> Value {
        json!({ "snapshot": self.snapshot, "until": self.until.cast_signed(), "tables": distances(&self.tables) })
    }

    fn from_json(value: &Value) -> Option<Self> {
        Some(Self {
            snapshot: value.get("snapshot")?.as_str()?.to_owned(),
            until: value.get("until")?.as_i64()?.cast_unsigned(),
            tables: Arc::new(from_distances(value.get("tables")?)?),
        })
    }
}

impl Progress {
    fn to_json(&self) -> Value {
        let current = |current: &Current| {
            let mut value = current.pages.to_json();
            value["table"] = json!(current.table);
            value
        };
        let current: Vec<_> = self.current.iter().map(current).collect();
        let mut value = json!({ "done": self.done, "current": current });
        if !self.requested.is_empty() {
            value["asked"] = self.requested.iter().map(TableRequest::to_json).collect();
        }
        value
    }

    fn from_json(value: &Value) -> Option<Self> {
        let done =
            value.get("done")?.as_array()?.iter().filter_map(|table| table.as_str().map(str::to_owned)).collect();
        let current = |current: &Value| {
            Some(Current {
                table: current.get("table")?.as_str()?.to_owned(),
                pages: PageProgress::from_json(current)?,
            })
        };
        let current = match value.get("current") {
            Some(Value::Array(tables)) => tables.iter().filter_map(current).collect(),
            // The form of earlier versions, which read one table at a time.
            other => other.and_then(current).into_iter().collect(),
        };
        let requested = value.get("asked").and_then(Value::as_array).into_iter().flatten();
        Some(Self { requested: requested.filter_map(TableRequest::from_json).collect(), done, current })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offset::Sent;

    fn read(value: Value) -> Position {
        Position::from_offset(value.as_object().unwrap()).unwrap()
    }

    #[test]
    fn an_offset_round_trips() {
        let mut pages = PageProgress::new(3);
        pages.add(9, 4..8);
        let position = Position {
            log: LogPosition {
                lsn: u64::MAX - 5,
                processed: Some(30),
                commit: Some(20),
                tx_id: Some(7),
                micros: 5,
                clock: CommitClock(Some(6)),
                message_type: Some("INSERT".to_owned()),
                events: 2,
                last_change: Some(10),
            },
            snapshot: Some(false),
            progress: Some(Progress {
                requested: vec![TableRequest { table: "a.b".to_owned(), filter: Some("x".to_owned()) }],
                done: vec!["a.b".to_owned()],
                current: vec![Current { table: "c.d".to_owned(), pages }],
            }),
            covered: Some(Covered {
                snapshot: "5:9:6,7".to_owned(),
                until: u64::MAX - 3,
                tables: Arc::new(BTreeSet::from([16_384, 16_390])),
            }),
            read_until: Some(77),
            incremental: Some(Incremental {
                tables: vec![TableRequest { table: "a.b".to_owned(), filter: Some("x".to_owned()) }],
                last: Some(vec!["1".to_owned()]),
                max: None,
                paused: true,
                read: 7,
                done: 2,
            }),
            denied: vec![DeniedRead {
                request: TableRequest { table: "e.f".to_owned(), filter: None },
                is_blocking: true,
            }],
            resync: Some(Resync {
                id: "r".to_owned(),
                unread: vec!["a.b".to_owned()],
                causes: [("a.b".to_owned(), "it is locked".to_owned())].into(),
            }),
            mirror: Some(MirrorProgress { scanned: 9, is_loading: true }),
            tables: Some(BTreeSet::from([16_384, u32::MAX, 16_390])),
            loaded: Some(Loaded {
                members: Arc::new([1, u32::MAX].into()),
                used_names: Arc::new([2].into()),
                reading: Some(3),
                loads: [
                    (4, crate::offset::Load::First),
                    (5, crate::offset::Load::Replacing),
                    (6, crate::offset::Load::Begun(json!({}))),
                ]
                .into(),
                is_loading: true,
                requested: ["c.d".to_owned()].into(),
                to_truncate: ["a.b".to_owned()].into(),
            }),
            refills: Refills::from_json(Some(&json!({"open": {"a.b": "one_percent"}}))),
            published: Some(Arc::new((20_000..21_000).collect())),
            signals: BTreeMap::from([(0, 5)]),
            system: Some("1".to_owned()),
            database: Some(5),
            timeline: Some(1),
            started_micros: Some(8),
            standby_started_micros: Some(9),
            publication: Some(u32::MAX),
            transaction: Some(TransactionCount { xid: 7, total: 3, collections: vec![("a.b".to_owned(), 3)] }),
        };
        let offset = position.to_offset();
        assert_eq!(Position::from_offset(&offset).unwrap(), position);
        assert!(offset["levada_published"].to_string().len() < 2100, "a thousand tables are little");
    }

    #[test]
    fn finds_the_sent_part_of_a_transaction_before_or_after_the_last_commit() {
        let resume = |processed, system: Option<&str>| {
            let position = Position {
                log: LogPosition {
                    lsn: processed,
                    processed: Some(processed),
                    commit: Some(100),
                    tx_id: Some(7),
                    events: 2,
                    ..LogPosition::default()
                },
                system: system.map(str::to_owned),
                ..Position::default()
            };
            position.resume().sent
        };
        let sent = |until| Some(Sent { xid: Some(7), until, count: 2 });
        assert_eq!(resume(120, Some("1")), sent(120));
        assert_eq!(resume(80, Some("1")), sent(80));
        assert_eq!(resume(100, Some("1")), None, "between two transactions");
        assert_eq!(resume(80, None), None, "Debezium's may be of the one before");
        let mut sent = sent(80).unwrap();
        assert!(sent.is_of(7) && !sent.is_of(8));
        let requested: Vec<_> = [70, 80, 80, 80, 90].into_iter().map(|lsn| sent.has(lsn)).collect();
        assert_eq!(requested, [true, true, true, false, false]);
    }

    #[test]
    fn an_idle_position_does_not_pass_for_that_of_a_change() {
        let mut position = read(json!({"lsn_proc": 500, "messageType": "INSERT", "lsn_commit": 500, "lsn": 500}));
        position.log.pass_idle(600, 1);
        assert_eq!(position.to_offset()["messageType"], "COMMIT");
    }

    #[test]
    fn debeziums_offsets_are_understood() {
        let streaming = read(json!({
            "transaction_id": null, "lsn_proc": 24_023_128, "messageType": "INSERT", "lsn_commit": 24_023_000,
            "lsn": 24_023_128, "txId": 555, "ts_usec": 1_700_000_000_000_000_i64, "lsn_events_processed": 3
        }));
        assert_eq!(
            streaming.resume(),
            Resume { from: 24_023_000, sent: Some(Sent { xid: Some(555), until: 24_023_128, count: 3 }) }
        );
        let first = read(json!({
            "lsn_proc": 500, "messageType": "INSERT", "lsn_commit": 500, "lsn": 500, "lsn_events_processed": 1
        }));
        let behind = Some(Sent { xid: None, until: 500, count: 1 });
        assert_eq!(first.resume(), Resume { from: 500, sent: behind }, "a change right behind the commit");
        let between = Position { log: LogPosition { message_type: Some("COMMIT".to_owned()), ..first.log }, ..first };
        assert_eq!(between.resume(), Resume { from: 500, sent: None });
        let done = read(
            json!({"lsn": 5, "txId": 1, "ts_usec": 1, "snapshot": "INITIAL", "last_snapshot_record": true, "snapshot_completed": true}),
        );
        assert!(!done.in_snapshot());
        assert_eq!(done.resume(), Resume { from: 5, sent: None });
        let midway = read(json!({"lsn": 5, "snapshot": true, "last_snapshot_record": false}));
        assert!(midway.in_snapshot());
        assert!(Position::from_offset(json!({"lsn": "x"}).as_object().unwrap()).is_err());
        assert!(Position::from_offset(json!({"a": 1}).as_object().unwrap()).is_err());
    }
}
