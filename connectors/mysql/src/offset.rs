//! The source's offset: Debezium's members, and Levada's own, whose names begin with `levada_`.

use crate::{
    binlog::GtidSet,
    flavor::Flavor,
    position::{LogPosition, Position},
};
use levada_connector_api::{SourceOffset, Str};
use levada_connector_debezium::{
    offset::{self, Incremental},
    refills::{REFILLS, Refills},
    repair::REPAIRED,
    signal::TableRequest,
    transaction::TransactionCount,
};
use levada_table_sync::CommitClock;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The prefix of the members that count a transaction's events for each table.
const COLLECTION_ORDER: &str = "transaction_data_collection_order_";

/// How much of the transaction after the position has been emitted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Emitted {
    /// Its binlog events, counted from the one that begins it.
    pub events: u64,
    /// The rows of the next event.
    pub rows: u64,
}

/// The tables that wait to be read whole, as one snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WholeReads {
    /// The next tables. The first one may be partly read.
    pub tables: VecDeque<TableRequest>,
    /// All captured tables from this name on wait too. So the offset stays small with any number of tables.
    pub rest_from: Option<String>,
    /// The exceptions to that: names that tables have taken after their turn has come.
    pub passed: BTreeSet<String>,
    /// The tables that `snapshot.new.tables=reload` has requested, unlike those of a user's blocking snapshot.
    pub resynced: BTreeSet<String>,
    /// The tables whose rows follow a truncation event.
    pub truncated: BTreeSet<String>,
    /// Whether those of every table do.
    pub truncates_all: bool,
    /// Whether only the tables' definitions are emitted.
    pub omits_rows: bool,
    /// Whether the definition of the first table has been emitted.
    pub is_announced: bool,
    /// Whether rows of the first table may have been emitted, although it has no key to continue from.
    pub has_keyless_rows: bool,
    /// The key of the last emitted row of the first table.
    pub last: Option<Vec<String>>,
    /// The columns of that key.
    pub key: Vec<String>,
    /// The number of finished tables.
    pub done: u64,
}

impl WholeReads {
    /// A snapshot of all captured tables.
    pub(crate) fn all(omits_rows: bool) -> Self {
        Self { rest_from: Some(String::new()), omits_rows, ..Self::default() }
    }

    /// Whether a table waits because of `rest_from`.
    pub(crate) fn has_in_rest(&self, table: &str) -> bool {
        self.rest_from.as_deref().is_some_and(|from| table >= from) && !self.passed.contains(table)
    }

    /// Follows a rename, so that the table is read exactly once.
    fn rename_table(&mut self, from: &str, to: &str) {
        rename_requests(self.tables.iter_mut(), from, to);
        for names in [&mut self.resynced, &mut self.truncated] {
            if names.remove(from) {
                names.insert(to.to_owned());
            }
        }

        match (self.has_in_rest(from), self.has_in_rest(to)) {
            (true, false) => self.tables.push_back(TableRequest { table: to.to_owned(), filter: None }),
            (false, true) => _ = self.passed.insert(to.to_owned()),
            _ => {}
        }
    }

    /// Removes the first table.
    pub(crate) fn finish_table(&mut self) {
        let finished = self.tables.pop_front().map(|request| request.table);
        if let Some(table) = finished.filter(|table| self.tables.iter().all(|later| later.table != *table)) {
            self.truncated.remove(&table);
            self.resynced.remove(&table);
        }
        (self.is_announced, self.has_keyless_rows, self.last, self.key) = (false, false, None, Vec::new());
        self.done += 1;
    }

    fn to_json(&self) -> Value {
        let tables: Vec<_> = self.tables.iter().map(TableRequest::to_json).collect();
        let mut stored = json!({
            "tables": tables, "rest_from": self.rest_from, "omits_rows": self.omits_rows, "announced": self.is_announced,
            "keyless_rows": self.has_keyless_rows, "last": self.last, "key": self.key, "done": self.done,
            "truncated": self.truncated, "truncates_all": self.truncates_all, "reloaded": self.resynced,
        });

        if !self.passed.is_empty() {
            stored["passed"] = json!(self.passed);
        }
        stored
    }

    fn from_json(value: &Value) -> Option<Self> {
        Some(Self {
            tables: value.get("tables")?.as_array()?.iter().map(TableRequest::from_json).collect::<Option<_>>()?,
            rest_from: value.get("rest_from").and_then(Value::as_str).map(str::to_owned),
            passed: value.get("passed").and_then(texts).into_iter().flatten().collect(),
            resynced: value.get("reloaded").and_then(texts).into_iter().flatten().collect(),
            truncated: value.get("truncated").and_then(texts).into_iter().flatten().collect(),
            truncates_all: value.get("truncates_all").is_some_and(|all| *all == true),
            omits_rows: value.get("omits_rows")?.as_bool()?,
            is_announced: value.get("announced")?.as_bool()?,
            has_keyless_rows: value.get("keyless_rows").is_some_and(|has_rows| *has_rows == true),
            last: value.get("last").and_then(texts),
            key: texts(value.get("key")?)?,
            done: value.get("done")?.as_u64()?,
        })
    }
}

fn rename_requests<'a>(requests: impl Iterator<Item = &'a mut TableRequest>, from: &str, to: &str) {
    for request in requests.filter(|request| request.table == from) {
        to.clone_into(&mut request.table);
    }
}

/// A table whose rows are read beside the stream, for a log of changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Load {
    pub table: String,
    /// How far the table is read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cursor: Option<Value>,
    /// Whether its rows are only checked. The truncation and the load itself follow if all can be sent.
    #[serde(default, rename = "trial", skip_serializing_if = "std::ops::Not::not")]
    pub is_trial: bool,
}

/// Everything that a task needs to resume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Offset {
    /// All transactions before it have been emitted.
    pub position: Position,
    pub emitted: Emitted,
    /// The tables without a key that have events among those.
    pub keyless: BTreeSet<String>,
    /// The time and the originating server of the last transaction.
    pub ts_sec: Option<i64>,
    pub server_id: Option<i64>,
    /// With a preset, the highest commit time so far, including that of a partly emitted transaction.
    pub clock: CommitClock,
    /// The events of the open transaction, with `provide.transaction.metadata`.
    pub transaction: Option<TransactionCount<String>>,
    /// The rest of the initial snapshot.
    pub initial: Option<WholeReads>,
    /// Whether Debezium was interrupted in its snapshot, which has no progress to resume from.
    pub is_snapshot_lost: bool,
    /// The rest of a blocking snapshot.
    pub blocking: Option<WholeReads>,
    /// The unfinished loads, by ids that give their order.
    pub loads: BTreeMap<u64, Load>,
    /// The refills that still need their end markers.
    pub refills: Refills,
    /// The rest of an incremental snapshot, and the columns of its cursor.
    pub incremental: Incremental,
    pub incremental_key: Vec<String>,
    /// The end of the binlog after the last snapshot. A table that got its name before it may have been read under that name
    /// as it was before the rename.
    pub read_until: Option<LogPosition>,
    /// The changes before this position may have been emitted already, as rows of a snapshot or from another server.
    pub repeats_until: Option<LogPosition>,
    /// The end of MariaDB's binlog at the last failover. Before it, emitted transactions of one GTID domain can follow new
    /// transactions of another.
    pub interleaved_until: Option<LogPosition>,
    /// Whether a change of a table that is not captured was logged as a statement, and is not reported yet.
    pub has_statement: bool,
    /// The lists that selected the tables, with `snapshot.new.tables=incremental`.
    pub selection: Option<Value>,
    /// The next offset in each partition of the signal topic.
    pub signals: BTreeMap<i32, i64>,
    /// The id of the last finished repair.
    pub repaired: Option<String>,
}

impl Offset {
    /// Whether the position is that of a transaction whose events are partly emitted.
    pub(crate) fn is_in_transaction(&self) -> bool {
        self.emitted != Emitted::default()
    }

    /// Whether a stream that has come to `next` has left the file without the partly emitted transaction. A server that
    /// has lost the end of a file continues in a new one.
    pub(crate) fn has_lost_transaction(&self, next: &Position) -> bool {
        self.is_in_transaction() && self.position.server == next.server && self.position.log.file != next.log.file
    }

    /// Whether a snapshot or a load is requested or unfinished.
    pub(crate) fn has_whole_reads(&self) -> bool {
        self.initial.is_some() || self.blocking.is_some() || !self.loads.is_empty()
    }

    /// Lets the reads of a table continue under its new name.
    pub(crate) fn rename_table(&mut self, from: &str, to: &str) {
        for queue in self.initial.iter_mut().chain(&mut self.blocking) {
            queue.rename_table(from, to);
        }
        for load in self.loads.values_mut().filter(|load| load.table == from) {
            to.clone_into(&mut load.table);
        }

        rename_requests(self.incremental.tables.iter_mut(), from, to);
        self.refills.rename(from, to);
    }

    /// Changes the [key signature](crate::table::Table::key_signature) in each cursor of a table.
    pub(crate) fn change_cursor_keys(&mut self, table: &str, change: impl Fn(&mut [String])) {
        let is_table = |request: &TableRequest| request.table == table;

        for queue in self.initial.iter_mut().chain(&mut self.blocking) {
            if queue.tables.front().is_some_and(is_table) {
                change(&mut queue.key);
            }
        }
        if self.incremental.tables.first().is_some_and(is_table) {
            change(&mut self.incremental_key);
        }

        let loads = self.loads.values_mut().filter(|load| load.table == table);
        for stored in loads.filter_map(|load| load.cursor.as_mut()?.get_mut("key")) {
            let mut key = texts(stored).unwrap_or_default();
            change(&mut key);
            *stored = json!(key);
        }
    }

    /// The stored form.
    pub(crate) fn to_stored(&self) -> SourceOffset {
        let mut stored = SourceOffset::new();
        let mut put = |name: &str, value: Option<Value>| stored.extend(value.map(|value| (name.to_owned(), value)));
        let Position { log, gtids, server, file_created } = &self.position;
        let positive = |number: u64| (number > 0).then(|| json!(number));
        put("ts_sec", self.ts_sec.map(Value::from));
        put("file", Some(json!(log.file.as_str())));
        put("pos", Some(json!(log.offset)));
        put("gtids", gtids.as_ref().map(|gtids| json!(gtids.to_string())));
        put("row", positive(self.emitted.rows));
        put("server_id", self.server_id.map(Value::from));
        put("event", positive(self.emitted.events));
        put("snapshot", self.initial.as_ref().map(|_| json!("INITIAL")));
        put("snapshot_completed", self.initial.as_ref().map(|_| json!(false)));
        if let Some(count) = &self.transaction {
            put("transaction_id", Some(json!(count.xid)));
            for (table, events) in &count.collections {
                put(&format!("{COLLECTION_ORDER}{table}"), Some(json!(events)));
            }
        }
        put("levada_server", server.as_ref().map(|server| json!(server.as_str())));
        put("levada_file_created", file_created.map(Value::from));
        put("levada_commit_us", self.clock.0.map(Value::from));
        put("levada_snapshot", self.initial.as_ref().map(WholeReads::to_json));
        put("levada_blocking", self.blocking.as_ref().map(WholeReads::to_json));
        put("levada_loads", (!self.loads.is_empty()).then(|| self.loads.values().map(|load| json!(load)).collect()));
        put(REFILLS, self.refills.to_json());
        if !self.incremental.tables.is_empty() {
            put("levada_incremental", Some(self.incremental.to_json()));
            put("levada_incremental_key", Some(json!(self.incremental_key)));
        }
        let until = |end: &Option<LogPosition>| end.as_ref().map(|end| json!([end.file.as_str(), end.offset]));
        put("levada_read_until", until(&self.read_until));
        put("levada_repeats_until", until(&self.repeats_until));
        put("levada_interleaved_until", until(&self.interleaved_until));
        put("levada_keyless", (!self.keyless.is_empty()).then(|| json!(self.keyless)));
        put("levada_statement", self.has_statement.then_some(Value::Bool(true)));
        put("levada_selection", self.selection.clone());
        put("levada_signals", (!self.signals.is_empty()).then(|| json!(Vec::from_iter(&self.signals))));
        put(REPAIRED, self.repaired.clone().map(Value::from));
        stored
    }

    /// Parses the stored form, which Debezium may have written. The error is a clause about the offset.
    pub(crate) fn from_stored(stored: &SourceOffset, flavor: Flavor) -> Result<Self, InvalidOffset> {
        let text = |name: &str| stored.get(name).and_then(Value::as_str);
        let number = |name: &'static str| match stored.get(name) {
            None | Some(Value::Null) => Ok(None),
            Some(value) => {
                let parsed = value.as_u64().or_else(|| value.as_str()?.parse().ok());
                parsed.map(Some).ok_or(InvalidOffset::Member(name))
            }
        };
        let whole = |name: &'static str| {
            stored.get(name).map(|value| WholeReads::from_json(value).ok_or(InvalidOffset::Member(name))).transpose()
        };
        let file = text("file").ok_or(InvalidOffset::Member("file"))?;
        let gtids = text("gtids").map(|gtids| GtidSet::parse(flavor, gtids)).transpose();
        let position = Position {
            log: LogPosition { file: file.into(), offset: number("pos")?.ok_or(InvalidOffset::Member("pos"))? },
            gtids: gtids.map_err(|_| InvalidOffset::Member("gtids"))?,
            server: text("levada_server").map(Str::from),
            file_created: number("levada_file_created")?.map(|seconds| seconds as u32),
        };
        let initial = whole("levada_snapshot")?;
        let loads = match stored.get("levada_loads") {
            Some(value) => Vec::<Load>::deserialize(value).map_err(|_| InvalidOffset::Member("levada_loads"))?,
            None => Vec::new(),
        };
        let incremental = match stored.get("levada_incremental") {
            Some(value) => Incremental::from_json(value).ok_or(InvalidOffset::Member("levada_incremental"))?,
            None => Incremental { tables: debezium_incremental(stored).unwrap_or_default(), ..Incremental::default() },
        };
        let until =
            |value: &Value| Some(LogPosition { file: value.get(0)?.as_str()?.into(), offset: value.get(1)?.as_u64()? });
        Ok(Self {
            position,
            emitted: Emitted { events: number("event")?.unwrap_or(0), rows: number("row")?.unwrap_or(0) },
            keyless: stored.get("levada_keyless").and_then(texts).into_iter().flatten().collect(),
            ts_sec: number("ts_sec")?.map(|seconds| seconds as i64),
            server_id: number("server_id")?.map(|id| id as i64),
            clock: CommitClock(number("levada_commit_us")?.map(|micros| micros as i64)),
            transaction: text("transaction_id").map(|id| transaction(id, stored)),
            is_snapshot_lost: initial.is_none() && is_in_snapshot(stored),
            initial,
            blocking: whole("levada_blocking")?,
            loads: (0..).zip(loads).collect(),
            refills: Refills::from_json(stored.get(REFILLS)),
            incremental,
            incremental_key: stored.get("levada_incremental_key").and_then(texts).unwrap_or_default(),
            read_until: stored.get("levada_read_until").and_then(until),
            repeats_until: stored.get("levada_repeats_until").and_then(until),
            interleaved_until: stored.get("levada_interleaved_until").and_then(until),
            has_statement: stored.contains_key("levada_statement"),
            selection: stored.get("levada_selection").cloned(),
            signals: offset::signals(stored),
            repaired: text(REPAIRED).map(str::to_owned),
        })
    }
}

/// Why a stored offset cannot be used.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidOffset {
    #[error("its member `{0}` is missing or malformed")]
    Member(&'static str),
}

fn texts(value: &Value) -> Option<Vec<String>> {
    value.as_array()?.iter().map(|text| text.as_str().map(str::to_owned)).collect()
}

fn transaction(id: &str, stored: &SourceOffset) -> TransactionCount<String> {
    let count =
        |(name, events): (&String, &Value)| Some((name.strip_prefix(COLLECTION_ORDER)?.to_owned(), events.as_i64()?));
    let collections: Vec<_> = stored.iter().filter_map(count).collect();
    TransactionCount { xid: id.to_owned(), total: collections.iter().map(|(_, events)| events).sum(), collections }
}

/// Debezium's releases write `true` or `INITIAL`.
fn is_in_snapshot(stored: &SourceOffset) -> bool {
    let is_true = |value: &Value| *value == true || *value == "true";
    stored.get("snapshot").is_some_and(|value| is_true(value) || *value == "INITIAL")
        && !stored.get("snapshot_completed").is_some_and(is_true)
}

/// The tables of Debezium's unfinished incremental snapshot. Its cursor is a serialized Java object, so the first table is read
/// from its beginning.
fn debezium_incremental(stored: &SourceOffset) -> Option<Vec<TableRequest>> {
    let list: Value = serde_json::from_str(stored.get("incremental_snapshot_collections")?.as_str()?).ok()?;
    let request = |entry: &Value| {
        let text = |name: &str| entry.get(name).and_then(Value::as_str).filter(|text| !text.is_empty());
        Some(TableRequest {
            table: text("incremental_snapshot_collections_id")?.to_owned(),
            filter: text("incremental_snapshot_collections_additional_condition").map(str::to_owned),
        })
    };
    Some(list.as_array()?.iter().filter_map(request).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(stored: Value) -> Result<Offset, InvalidOffset> {
        Offset::from_stored(stored.as_object().unwrap(), Flavor::MySql)
    }

    #[test]
    fn debeziums_offset_is_written_back_unchanged() {
        let stored = json!({"ts_sec": 1798268615, "file": "binlog.000002", "pos": 1840,
            "gtids": "3e11fa47-71ca-11e1-9e33-c80aa9429562:1-16", "row": 1, "server_id": 1, "event": 2});
        let offset = parse(stored.clone()).unwrap();
        assert_eq!(offset.emitted, Emitted { events: 2, rows: 1 });
        assert_eq!(Value::Object(offset.to_stored()).to_string(), stored.to_string());
    }

    #[test]
    fn debeziums_unfinished_snapshots_are_recognized() {
        let is_lost = |snapshot: Value, completed: Value| {
            let stored = json!({"file": "b.1", "pos": 4, "snapshot": snapshot, "snapshot_completed": completed});
            parse(stored).unwrap().is_snapshot_lost
        };
        assert!(is_lost(json!("INITIAL"), json!(false)) && is_lost(json!(true), json!(null)));
        assert!(!is_lost(json!("INITIAL"), json!(true)) && !is_lost(json!("INCREMENTAL"), json!(null)));
        let list = r#"[{"incremental_snapshot_collections_id":"d.t",
            "incremental_snapshot_collections_additional_condition":"id > 5"}]"#;
        let offset = parse(json!({"file": "b.1", "pos": 4, "incremental_snapshot_collections": list})).unwrap();
        assert_eq!(offset.incremental.tables, [TableRequest { table: "d.t".into(), filter: Some("id > 5".into()) }]);
    }

    #[test]
    fn every_member_survives_storage() {
        let table = TableRequest { table: "d.t".into(), filter: None };
        let (log, key) = (LogPosition::start_of("b.1".into()), vec!["id".to_owned()]);
        let last = Some(vec!["7".to_owned()]);
        let whole = WholeReads { tables: [table.clone()].into(), last, key: key.clone(), ..WholeReads::all(false) };
        let offset = Offset {
            keyless: ["d.t".to_owned()].into(),
            repeats_until: Some(log.clone()),
            interleaved_until: Some(log.clone()),
            has_statement: true,
            clock: CommitClock(Some(5)),
            refills: Refills::from_json(Some(&json!({"open": {"d.t": "one_percent"}}))),
            loads: [(0, Load { table: "d.t".to_owned(), cursor: Some(json!({"rows": 1})), is_trial: true })].into(),
            position: Position { log: log.clone(), gtids: None, server: Some("7".into()), file_created: Some(9) },
            transaction: Some(TransactionCount { xid: "x".into(), total: 2, collections: vec![("d.t".into(), 2)] }),
            initial: Some(WholeReads { truncates_all: true, passed: ["d.u".to_owned()].into(), ..whole.clone() }),
            blocking: Some(WholeReads { has_keyless_rows: true, truncated: ["d.t".to_owned()].into(), ..whole }),
            incremental: Incremental { tables: vec![table], paused: true, ..Incremental::default() },
            incremental_key: key,
            read_until: Some(log),
            selection: Some(json!([])),
            signals: [(0, 5)].into(),
            repaired: Some("r".into()),
            ..Offset::default()
        };
        assert_eq!(Offset::from_stored(&offset.to_stored(), Flavor::MySql), Ok(offset));
    }

    #[test]
    fn a_renamed_table_waits_for_a_snapshot_exactly_if_it_has_before() {
        for (from, expected) in [("d.done", 0), ("d.named", 1), ("d.waiting", 1)] {
            for to in ["d.a", "d.z"] {
                let tables = [TableRequest { table: "d.named".to_owned(), filter: None }].into();
                let mut queue = WholeReads { tables, rest_from: Some("d.r".to_owned()), ..WholeReads::default() };

                queue.rename_table(from, to);

                let named = queue.tables.iter().filter(|request| request.table == to).count();
                assert_eq!(named + usize::from(queue.has_in_rest(to)), expected, "{from} to {to}");
            }
        }
    }

    #[test]
    fn a_load_keeps_its_cursor_through_the_renames_of_its_table_and_its_key() {
        let load = |table: &str, key: [&str; 2]| Load {
            table: table.to_owned(),
            cursor: Some(json!({"key": key, "rows": 5})),
            is_trial: false,
        };
        let mut offset = Offset { loads: [(0, load("d.a", ["Id int ", "the day date "]))].into(), ..Offset::default() };
        let names = [("id", "the day"), ("the day", "Code")].map(|(old, new)| (old.to_owned(), new.to_owned())).into();

        offset.rename_table("d.a", "d.b");
        offset.change_cursor_keys("d.b", |key| crate::table::rename_in_signature(key, &names));

        assert_eq!(offset.loads[&0], load("d.b", ["the day int ", "Code date "]));
    }

    #[test]
    fn a_malformed_member_is_named() {
        assert_eq!(parse(json!({"pos": 4})), Err(InvalidOffset::Member("file")));
        assert_eq!(parse(json!({"file": "b.1", "pos": -4})), Err(InvalidOffset::Member("pos")));
        assert_eq!(parse(json!({"file": "b.1", "pos": 4, "gtids": "x"})), Err(InvalidOffset::Member("gtids")));
    }
}
