//! The offsets topic, which stores the positions of source connectors.
//!
//! The state in memory is a replay keyed by the raw key bytes, as in compaction. It catches up before a lookup, at
//! least once in each poll, so other writes to the topic, such as a manual reset, apply from a task's next start. Source
//! partitions are compared as parsed objects: if one was stored with several field orders, the newest record wins.

use super::{
    offset_delta::{base_owner, is_base_owner, is_delta, resolve},
    position_form::{self, decode_position, is_position},
    record,
    table_cache::TableCache,
    topic::InternalTopic,
    write_lease::WriteMode,
};
use bytes::Bytes;
use levada_bus::{OwnerToken, TopicReader, TopicRecord, WriteRecord};
use levada_connector_api::{OffsetMap, SourceOffset, SourcePartition};
use levada_table_sync::{TABLE_KEY, TableRecord};
use parking_lot::Mutex;
use serde_json::Value;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// The member of the partitions in which a CDC source stores the state of its masks.
pub(crate) const REDACTION_KEY: &str = "levada_redaction";

/// Writes and replays the offsets topic.
pub struct OffsetStore {
    topic: Arc<InternalTopic>,
    replay: tokio::sync::Mutex<Replay>,
    /// How the commits of tasks are written.
    write_mode: Mutex<WriteMode>,
    /// Allows one writer or reader per connector at a time. A write from a task's previous run either completes before
    /// the next run reads, or is rejected (invariant 8).
    turns: Mutex<HashMap<String, Arc<tokio::sync::Mutex<()>>>>,
    /// The tables among the offsets that this worker writes.
    pub tables: TableCache,
}

/// The read position in the topic, and the state up to it.
#[derive(Default)]
struct Replay {
    reader: Option<Box<dyn TopicReader>>,
    state: State,
}

#[derive(Debug, Default)]
struct State {
    /// All stored encodings of each partition, by connector and by the partition's canonical JSON.
    connectors: HashMap<String, HashMap<String, Vec<Entry>>>,
    /// Those of the partitions that have a delta. Each lookup checks them, and an import has a partition for every file.
    deltas: HashMap<String, HashSet<String>>,
    next: u64,
    /// Whether the topic has been read to its end since the replay began.
    is_complete: bool,
}

/// One key of the topic that has a value.
#[derive(Debug)]
struct Entry {
    key: Bytes,
    partition: SourcePartition,
    offset: SourceOffset,
    /// The record's timestamp, then the order of reading.
    written: (i64, u64),
    /// The order of first appearance, which keeps responses stable.
    since: u64,
}

impl OffsetStore {
    /// A store on `topic`.
    pub fn new(topic: InternalTopic) -> Self {
        Self {
            topic: Arc::new(topic),
            replay: tokio::sync::Mutex::default(),
            write_mode: Mutex::default(),
            turns: Mutex::default(),
            tables: TableCache::default(),
        }
    }

    /// Sets how tasks commit from now on.
    pub(crate) fn set_write_mode(&self, write_mode: WriteMode) {
        *self.write_mode.lock() = write_mode;
    }

    /// Stores a connector's positions in their encoded form, unless they have it. No commit of the connector may be in progress,
    /// because this would undo it.
    pub(crate) async fn convert_positions(&self, connector: &str, owner: &OwnerToken) -> levada_bus::Result<()> {
        let turn = self.turn(connector).lock_owned().await;
        let converted = self.read_on(connector).await?.converted_positions(connector);
        drop(turn);

        if converted.is_empty() { Ok(()) } else { self.put(connector, &converted, Some(owner)).await }
    }

    /// All offsets of a connector.
    pub async fn all(&self, connector: &str) -> levada_bus::Result<Vec<(SourcePartition, SourceOffset)>> {
        self.of_tables(connector, |_, _| true).await
    }

    /// The offsets of a connector, without those of the tables that are not wanted. `is_wanted` gets a table's name and topic.
    pub async fn of_tables(
        &self,
        connector: &str,
        is_wanted: impl Fn(&str, &str) -> bool,
    ) -> levada_bus::Result<Vec<(SourcePartition, SourceOffset)>> {
        let turn = self.turn(connector);
        let _turn = turn.lock().await;
        let state = self.read_on(connector).await?;
        let forms = state.connectors.get(connector).into_iter().flat_map(HashMap::values);
        let mut entries: Vec<&Entry> = forms.filter_map(|forms| newest(forms)).collect();

        // A table's offset is never a delta.
        entries.retain(|Entry { partition, offset, .. }| {
            TableRecord::name_and_topic(partition, offset).is_none_or(|(table, topic)| is_wanted(table, topic))
        });

        // Scripts take the first offset of a CDC source for its position.
        entries.sort_by_key(|Entry { partition, since, .. }| {
            (partition.contains_key(TABLE_KEY), partition.contains_key(REDACTION_KEY), *since)
        });
        Ok(entries.into_iter().map(|entry| (entry.partition.clone(), state.whole(connector, entry))).collect())
    }

    /// The connectors that have an offset for which `counts` holds, whether they exist or not.
    pub async fn connectors(&self, counts: fn(&SourceOffset) -> bool) -> levada_bus::Result<Vec<String>> {
        let mut replay = self.replay.lock().await;
        self.read(&mut replay).await?;

        let state = &replay.state;
        let with_offset = state.connectors.iter().filter(|(name, partitions)| {
            let mut entries = partitions.values().filter_map(|forms| newest(forms));
            !is_base_owner(name) && entries.any(|entry| counts(&state.whole(name, entry)))
        });
        Ok(with_offset.map(|(name, _)| name.clone()).collect())
    }

    /// The offsets of some partitions, in order.
    pub async fn get(
        &self,
        connector: &str,
        partitions: &[SourcePartition],
    ) -> levada_bus::Result<Vec<Option<SourceOffset>>> {
        let turn = self.turn(connector);
        let _turn = turn.lock().await;
        Ok(self.read_on(connector).await?.get(connector, partitions))
    }

    /// Like [`Self::get`], but it may miss what was written since the last lookup.
    pub(crate) async fn get_replayed(
        &self,
        connector: &str,
        partitions: &[SourcePartition],
    ) -> levada_bus::Result<Vec<Option<SourceOffset>>> {
        // Another connector's lookup may have failed, and left the replay at any point.
        let replay = self.replay.lock().await;
        if replay.state.is_complete && !replay.state.lacks_base(connector) {
            return Ok(replay.state.get(connector, partitions));
        }

        drop(replay);
        self.get(connector, partitions).await
    }

    /// Sets (`Some`) or removes (`None`) offsets, and completes when the log has acknowledged them. A revoked owner
    /// writes nothing. If the caller stops waiting (invariant 7: a commit has a timeout), the write continues and holds
    /// the connector's lock until it completes, so the next reader sees it.
    pub async fn put(
        &self,
        connector: &str,
        offsets: &[(SourcePartition, Option<SourceOffset>)],
        owner: Option<&OwnerToken>,
    ) -> levada_bus::Result<()> {
        // A write without an owner comes from a user's request, which any worker may write.
        let write_mode = if owner.is_some() { self.write_mode.lock().clone() } else { WriteMode::Plain };
        let turn = self.turn(connector).lock_owned().await;
        let (records, former) = self.records(connector, offsets).await?;
        let (topic, owner) = (Arc::clone(&self.topic), owner.cloned());
        let write = tokio::spawn(async move {
            let _turn = turn;
            topic.write_as(&write_mode, records, owner.as_ref()).await?;
            // Delete the other encodings last, so that a crash in between leaves at least one.
            if former.is_empty() { Ok(()) } else { topic.write_as(&write_mode, former, owner.as_ref()).await }
        });
        // The join fails only when the runtime shuts down.
        write.await.unwrap_or(Err(levada_bus::BusError::Closed))
    }

    /// The topic's name and the records that set these offsets, for a task that writes them in its own transaction.
    /// Creates the topic if necessary.
    pub(crate) async fn transaction_records(
        &self,
        connector: &str,
        offsets: &[(SourcePartition, Option<SourceOffset>)],
    ) -> levada_bus::Result<(Arc<str>, Vec<WriteRecord>)> {
        self.topic.ensure().await?;
        let (mut records, former) = self.records(connector, offsets).await?;
        records.extend(former);
        Ok((self.topic.name().into(), records))
    }

    /// The records to write, and tombstones for other encodings of their keys, which would otherwise survive
    /// compaction.
    async fn records(
        &self,
        connector: &str,
        offsets: &[(SourcePartition, Option<SourceOffset>)],
    ) -> levada_bus::Result<(Vec<WriteRecord>, Vec<WriteRecord>)> {
        let mut replay = self.replay.lock().await;
        if replay.reader.is_none() {
            self.read(&mut replay).await?;
        }
        let known = replay.state.connectors.get(connector);
        let (mut records, mut former) = (Vec::with_capacity(offsets.len()), Vec::new());
        self.tables.written(connector, offsets);
        for (partition, offset) in offsets {
            let key = record::offset_key(connector, partition);
            let forms = known.and_then(|known| known.get(&canonical(partition))).into_iter().flatten();
            let others = forms.filter(|form| form.key != key).map(|form| form.key.clone());
            former.extend(others.map(|key| WriteRecord { partition: None, key, value: None }));
            if offset.is_none()
                && let Some(base) = replay.state.base(connector, partition)
            {
                former.push(WriteRecord { partition: None, key: base.key.clone(), value: None });
            }
            let value = offset.as_ref().map(|offset| record::to_bytes(&Value::Object(offset.clone())));
            records.push(WriteRecord { partition: None, key, value });
        }
        Ok((records, former))
    }

    /// Reads the topic to its end and returns the state, for a lookup of this connector's offsets.
    async fn read_on(&self, connector: &str) -> levada_bus::Result<tokio::sync::MappedMutexGuard<'_, State>> {
        let mut replay = self.replay.lock().await;
        self.read(&mut replay).await?;

        // The topic's partitions are not read at one moment, so a running task may have been between two bases.
        if replay.state.lacks_base(connector) {
            self.read(&mut replay).await?;
        }
        Ok(tokio::sync::MutexGuard::map(replay, |replay| &mut replay.state))
    }

    async fn read(&self, replay: &mut Replay) -> levada_bus::Result<()> {
        if replay.reader.is_none() {
            replay.state = State::default();
            replay.reader = self.topic.reader().await?;
        }
        let Replay { reader: Some(reader), state } = replay else {
            // The topic does not exist yet.
            replay.state.is_complete = true;
            return Ok(());
        };
        // Apply each record at once: if the read ends early, the reader does not return it again.
        let read = reader.read_to_end(&mut |record| state.apply(&record)).await;
        state.is_complete |= read.is_ok();
        if read.as_ref().is_err_and(|error| !error.is_retriable()) {
            // The topic may have been recreated.
            *replay = Replay::default();
        }
        read
    }

    fn turn(&self, connector: &str) -> Arc<tokio::sync::Mutex<()>> {
        Arc::clone(self.turns.lock().entry(connector.to_owned()).or_default())
    }
}

/// The encoding of a partition that was written last.
fn newest(forms: &[Entry]) -> Option<&Entry> {
    forms.iter().max_by_key(|entry| entry.written)
}

impl State {
    fn get(&self, connector: &str, partitions: &[SourcePartition]) -> Vec<Option<SourceOffset>> {
        let known = self.connectors.get(connector);
        let find = |partition| newest(known?.get(&canonical(partition))?).map(|entry| self.whole(connector, entry));
        partitions.iter().map(find).collect()
    }

    fn base(&self, connector: &str, partition: &SourcePartition) -> Option<&Entry> {
        newest(self.connectors.get(&base_owner(connector))?.get(&canonical(partition))?)
    }

    /// The whole offset, if the entry is a delta whose base is stored.
    fn resolved(&self, connector: &str, entry: &Entry) -> Option<SourceOffset> {
        if !is_delta(&entry.offset) {
            return None;
        }
        resolve(&entry.offset, &self.base(connector, &entry.partition)?.offset)
    }

    /// An entry's offset. A delta without its base is returned as it is, so that its connector rejects it.
    fn whole(&self, connector: &str, entry: &Entry) -> SourceOffset {
        let mut offset = self.resolved(connector, entry).unwrap_or_else(|| entry.offset.clone());
        decode_position(&mut offset);
        offset
    }

    /// The positions of a connector that are not stored in their encoded form, converted to it.
    fn converted_positions(&self, connector: &str) -> Vec<(SourcePartition, Option<SourceOffset>)> {
        let convert = |entry: &Entry| {
            let mut offset = self.whole(connector, entry);
            position_form::encode(&entry.partition, &mut offset);
            (offset != entry.offset).then(|| (entry.partition.clone(), Some(offset)))
        };

        let partitions = self.connectors.get(connector).into_iter().flat_map(HashMap::values);
        let entries = partitions.filter_map(|forms| newest(forms));
        entries.filter(|entry| is_position(&entry.partition)).filter_map(convert).collect()
    }

    fn lacks_base(&self, connector: &str) -> bool {
        let Some((partitions, deltas)) = self.connectors.get(connector).zip(self.deltas.get(connector)) else {
            return false;
        };

        let mut entries = deltas.iter().filter_map(|name| partitions.get(name)).flatten();
        entries.any(|entry| is_delta(&entry.offset) && self.resolved(connector, entry).is_none())
    }

    fn apply(&mut self, record: &TopicRecord) {
        let Some(key) = &record.key else { return };
        let Some((connector, partition)) = record::parse_offset_key(key) else { return };
        let name = canonical(&partition);
        let deltas = self.deltas.entry(connector.clone()).or_default();
        let forms = self.connectors.entry(connector).or_default().entry(name.clone()).or_default();

        match record.value.as_deref().map(record::parse_object) {
            Some(Some(offset)) => {
                self.next += 1;
                let since = forms.iter().map(|form| form.since).min().unwrap_or(self.next);
                forms.retain(|form| form.key != *key);
                // Copy the key, so that it does not retain the buffer of a large fetch.
                let key = Bytes::copy_from_slice(key);
                forms.push(Entry { key, partition, offset, written: (record.timestamp, self.next), since });
            }
            Some(None) => {}
            None => forms.retain(|form| form.key != *key),
        }

        if forms.iter().any(|form| is_delta(&form.offset)) {
            deltas.insert(name);
        } else {
            deltas.remove(&name);
        }
    }
}

/// A partition as JSON with its fields sorted at every level, so equal objects yield equal strings.
fn canonical(partition: &OffsetMap) -> String {
    fn sorted(value: &Value) -> Value {
        match value {
            Value::Object(map) => {
                let mut fields: Vec<(&String, &Value)> = map.iter().collect();
                fields.sort_by_key(|(name, _)| *name);
                Value::Object(fields.into_iter().map(|(name, value)| (name.clone(), sorted(value))).collect())
            }
            Value::Array(items) => Value::Array(items.iter().map(sorted).collect()),
            other => other.clone(),
        }
    }
    let mut fields: Vec<(&String, &Value)> = partition.iter().collect();
    fields.sort_by_key(|(name, _)| *name);
    Value::Object(fields.into_iter().map(|(name, value)| (name.clone(), sorted(value))).collect()).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{store::TopicSpec, testing::MemoryBus};
    use levada_bus::Bus;
    use std::slice;

    fn object(key: &str, value: i64) -> OffsetMap {
        OffsetMap::from_iter([(key.to_owned(), Value::from(value))])
    }

    fn store(bus: &Arc<MemoryBus>) -> OffsetStore {
        let name = "connect-offsets".to_owned();
        let spec = TopicSpec { name, partitions: 1, replication_factor: 1, exact_partitions: false };
        OffsetStore::new(InternalTopic::new(bus.clone(), spec))
    }

    fn parsed(text: &str) -> OffsetMap {
        serde_json::from_str(text).unwrap()
    }

    fn written(partition: i32, timestamp: i64, key: &str, value: Option<&str>) -> TopicRecord {
        let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        TopicRecord { partition, offset: 0, timestamp, key: Some(bytes(key)), value: value.map(bytes) }
    }

    /// The encodings of a key are in different partitions of the topic, which are read in any order.
    #[test]
    fn a_partition_stored_under_two_orders_of_its_fields_survives_a_replay_in_any_order() {
        let (old, new) = (r#"["c",{"a":1,"b":2}]"#, r#"["c",{"b":2,"a":1}]"#);
        let records = [
            written(0, 10, old, Some(r#"{"p":1}"#)),
            written(0, 30, old, None),
            written(1, 20, new, Some(r#"{"p":2}"#)),
        ];
        for order in [[0, 1, 2], [2, 0, 1], [0, 2, 1]] {
            let mut state = State::default();
            for at in order {
                state.apply(&records[at]);
            }
            let forms = &state.connectors["c"][&canonical(&parsed(r#"{"a":1,"b":2}"#))];
            assert_eq!(newest(forms).unwrap().offset, parsed(r#"{"p":2}"#), "{order:?}");
        }
        // A crash has left both encodings. The newer record wins, whichever is read last.
        for order in [[0, 2], [2, 0]] {
            let mut state = State::default();
            for at in order {
                state.apply(&records[at]);
            }
            let forms = &state.connectors["c"][&canonical(&parsed(r#"{"a":1,"b":2}"#))];
            assert_eq!(newest(forms).unwrap().offset, parsed(r#"{"p":2}"#), "{order:?}");
        }
    }

    #[tokio::test]
    async fn the_next_lookup_sees_external_writes() {
        let bus = MemoryBus::new();
        let store = store(&bus);
        let partition = parsed(r#"{"a":1,"b":2}"#);
        store.put("c", &[(partition.clone(), Some(object("p", 5)))], None).await.unwrap();
        assert_eq!(store.get("c", slice::from_ref(&partition)).await.unwrap(), [Some(object("p", 5))]);
        let by_hand = async |key: &'static str, value: Option<&'static str>| {
            let value = value.map(|value| Bytes::from_static(value.as_bytes()));
            let record = WriteRecord { partition: None, key: Bytes::from_static(key.as_bytes()), value };
            bus.write_as("connect-offsets", vec![record], None).await.unwrap();
        };
        by_hand(r#"["c",{"b":2,"a":1}]"#, Some(r#"{"p":1}"#)).await;
        assert_eq!(store.get("c", slice::from_ref(&partition)).await.unwrap(), [Some(object("p", 1))]);
        // A removal deletes all encodings.
        store.put("c", &[(partition.clone(), None)], None).await.unwrap();
        assert_eq!(store.all("c").await.unwrap(), []);
        by_hand(r#"["c",{"a":1,"b":2}]"#, Some(r#"{"p":7}"#)).await;
        by_hand(r#"["c",{"a":1,"b":2}]"#, None).await;
        assert_eq!(store.get("c", &[partition]).await.unwrap(), [None]);
    }

    #[tokio::test]
    async fn a_replayed_lookup_reads_the_topic_only_until_the_replay_is_complete() {
        let bus = MemoryBus::new();
        let partitions = [object("file", 1)];
        store(&bus).put("c", &[(object("file", 1), Some(object("p", 5)))], None).await.unwrap();

        let store = store(&bus);
        bus.cut_reads(true);
        assert!(store.get("c", &partitions).await.is_err());
        assert!(store.get_replayed("c", &partitions).await.is_err());

        bus.cut_reads(false);
        assert_eq!(store.get_replayed("c", &partitions).await.unwrap(), [Some(object("p", 5))]);

        bus.cut_reads(true);
        assert_eq!(store.get_replayed("c", &partitions).await.unwrap(), [Some(object("p", 5))]);
    }

    #[tokio::test]
    async fn a_position_is_listed_before_the_state_of_masks_and_tables() {
        let store = store(&MemoryBus::new());
        let expected = ["server", REDACTION_KEY, TABLE_KEY].map(|key| (object(key, 1), object("p", 1)));
        for (partition, offset) in expected.iter().rev().cloned() {
            store.put("c", &[(partition, Some(offset))], None).await.unwrap();
        }
        assert_eq!(store.all("c").await.unwrap(), expected);
    }

    #[tokio::test]
    async fn a_selection_of_tables_keeps_the_position() {
        let store = store(&MemoryBus::new());
        let table = |name: &str| {
            (parsed(&format!(r#"{{"{TABLE_KEY}":"{name}"}}"#)), parsed(&format!(r#"{{"levada_topic":"p.{name}"}}"#)))
        };
        let position = (object("server", 1), object("p", 1));
        for (partition, offset) in [position.clone(), table("a"), table("b"), table("c")] {
            store.put("c", &[(partition, Some(offset))], None).await.unwrap();
        }

        let selected = store.of_tables("c", |name, topic| name == "a" || topic == "p.c").await.unwrap();
        assert_eq!(selected, [position, table("a"), table("c")]);
    }

    #[tokio::test]
    async fn a_cancelled_write_still_takes_effect() {
        let bus = MemoryBus::new();
        let name = "connect-offsets".to_owned();
        let store = store(&bus);
        let offsets = [(object("file", 1), Some(object("position", 5)))];
        let held = bus.hold_responses().await;
        let appended = async {
            while bus.records(&name).is_empty() {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            result = store.put("c", &offsets, None) => panic!("answered although answers are held: {result:?}"),
            () = appended => {}
        }
        drop(held);
        assert_eq!(store.all("c").await.unwrap(), [(object("file", 1), object("position", 5))]);
    }
}
