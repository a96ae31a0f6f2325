//! Decides whether a dead letter record is superseded: whether its topic has a later record with the same key. Pure.

use ring::digest::{Context, SHA256};
use serde_json::Value;
use std::collections::HashMap;

/// Identifies a key within a topic. A digest, so that the index does not grow with the size of keys.
pub(super) type KeyId = [u8; 16];

/// Length of the registry's prefix: a zero byte and a schema id.
const SCHEMA_PREFIX: usize = 5;

fn digest(topic: &str, kind: u8, bytes: &[u8]) -> KeyId {
    let mut context = Context::new(&SHA256);
    for part in [topic.as_bytes(), &[0, kind], bytes] {
        context.update(part);
    }
    let mut id = KeyId::default();
    id.iter_mut().zip(context.finish().as_ref()).for_each(|(to, from)| *to = *from);
    id
}

/// The id of a record key. It ignores the schema in a JSON envelope, which changes with the table while the key does not.
pub(super) fn key_id(topic: &str, key: &[u8]) -> KeyId {
    let envelope = key.starts_with(b"{\"schema\"").then(|| serde_json::from_slice::<Value>(key).ok()).flatten();
    match envelope {
        Some(envelope) => digest(topic, 0, payload(&envelope).to_string().as_bytes()),
        None => digest(topic, 0, key),
    }
}

/// Identifies the schema of a key, if the key names or carries one.
pub(super) fn schema_id(key: &[u8], in_registry: bool) -> Option<KeyId> {
    const PAYLOAD: &[u8] = b",\"payload\":";
    let length = if key.starts_with(b"{\"schema\"") {
        key.windows(PAYLOAD.len()).position(|part| part == PAYLOAD)?
    } else {
        in_registry.then_some(SCHEMA_PREFIX)?
    };
    Some(digest("", 0, key.get(..length)?))
}

/// The last record of each key schema in each partition of one topic. The same key may be encoded differently under another schema.
#[derive(Debug, Default)]
pub(super) struct KeySchemas(HashMap<(KeyId, Option<i32>), Position>);

impl KeySchemas {
    /// The maximum number of entries. At this limit, every key's schema counts as changed.
    const MAX: usize = 10_000;

    pub(super) fn observe(&mut self, schema: KeyId, position: Position) {
        if self.0.len() < Self::MAX {
            self.0.insert((schema, position.partition()), position);
        }
    }

    pub(super) fn changed_after(&self, schema: KeyId, position: Position) -> bool {
        self.0.len() >= Self::MAX || self.0.iter().any(|((other, _), last)| *other != schema && last.is_after(position))
    }
}

/// The id of a key that names its schema in the registry, without the schema's id.
pub(super) fn registry_key_id(topic: &str, key: &[u8]) -> KeyId {
    digest(topic, 1, key.get(SCHEMA_PREFIX..).unwrap_or_default())
}

/// The id of the primary key that a sink takes from `fields` of a value, or of the row in a change event.
pub(super) fn value_key_id(topic: &str, value: &Value, fields: &[String]) -> Option<KeyId> {
    let value = payload(value);
    let row = match operation(value) {
        Some("d") => &value["before"],
        Some(_) => &value["after"],
        None => value,
    };
    let key: Vec<Value> = fields.iter().map(|field| row.get(field).cloned()).collect::<Option<_>>()?;
    (!key.is_empty()).then(|| digest(topic, 2, Value::Array(key).to_string().as_bytes()))
}

/// The id under which a topic's truncate events are indexed. A truncate event supersedes all earlier change events.
pub(super) fn truncate_id(topic: &str) -> KeyId {
    digest(topic, 3, &[])
}

/// The id under which all of a topic's records are indexed. Any record supersedes an earlier truncate event.
pub(super) fn any_record_id(topic: &str) -> KeyId {
    digest(topic, 4, &[])
}

/// The content of Connect's JSON envelope, or the value itself if it has none.
pub(super) fn payload(value: &Value) -> &Value {
    match value.as_object() {
        Some(members) if members.len() == 2 && members.contains_key("schema") => {
            members.get("payload").unwrap_or(value)
        }
        _ => value,
    }
}

/// The `op` of a Debezium change event.
pub(super) fn operation(payload: &Value) -> Option<&str> {
    payload.get("op").filter(|_| payload["source"].is_object())?.as_str()
}

/// Where a record is in its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    /// Partition and offset; `None` for a dead letter record without context headers.
    pub(super) place: Option<(i32, i64)>,
    pub(super) timestamp: i64,
}

impl Position {
    /// Compares by offset within a partition. A key moves to another partition when partitions are added or its schema
    /// changes, and then only timestamps can be compared.
    fn is_after(self, other: Self) -> bool {
        match (self.place, other.place) {
            (Some((partition, offset)), Some((of_other, other_offset))) if partition == of_other => {
                offset > other_offset
            }
            _ => self.timestamp > other.timestamp,
        }
    }

    fn partition(self) -> Option<i32> {
        self.place.map(|(partition, _)| partition)
    }
}

/// The last records of the watched keys: for each partition, the last tombstone and the last other record.
#[derive(Debug, Default)]
pub(super) struct KeyIndex {
    last: HashMap<KeyId, Vec<(Position, bool)>>,
}

impl KeyIndex {
    pub(super) fn watch(&mut self, key: KeyId) {
        self.last.entry(key).or_default();
    }

    /// Records the next record of a partition.
    pub(super) fn observe(&mut self, key: &KeyId, position: Position, is_tombstone: bool) {
        let Some(last) = self.last.get_mut(key) else { return };
        let same =
            |known: &&mut (Position, bool)| known.0.partition() == position.partition() && known.1 == is_tombstone;
        match last.iter_mut().find(same) {
            Some((known, _)) => *known = Position { timestamp: known.timestamp.max(position.timestamp), ..position },
            None => last.push((position, is_tombstone)),
        }
    }

    /// Whether the key has a later record. A tombstone does not supersede a delete event, because a tombstone follows
    /// every delete event, and a sink may be configured to ignore tombstones.
    pub(super) fn has_later(&self, key: &KeyId, position: Position, is_delete: bool) -> bool {
        let supersedes =
            |(last, is_tombstone): &(Position, bool)| last.is_after(position) && !(*is_tombstone && is_delete);
        self.last.get(key).is_some_and(|last| last.iter().any(supersedes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn at(partition: i32, offset: i64, timestamp: i64) -> Position {
        Position { place: Some((partition, offset)), timestamp }
    }

    #[test]
    fn only_a_later_record_of_the_same_key_supersedes() {
        let (one, two, mut index) = (key_id("t", b"1"), key_id("t", b"2"), KeyIndex::default());
        index.watch(one);
        index.watch(two);
        index.observe(&one, at(0, 5, 100), false);
        index.observe(&key_id("other", b"2"), at(0, 9, 100), false);
        assert!(index.has_later(&one, at(0, 4, 200), false), "offsets count, not clocks");
        assert!(!index.has_later(&one, at(0, 5, 100), false), "a record does not supersede itself");
        assert!(!index.has_later(&two, at(0, 0, 0), false));
        assert!(index.has_later(&one, at(1, 70, 99), false) && !index.has_later(&one, at(1, 0, 100), false));
        assert!(index.has_later(&one, Position { place: None, timestamp: 99 }, false));
    }

    #[test]
    fn a_tombstone_supersedes_an_update_but_not_its_own_delete_event() {
        let (key, mut index) = (key_id("t", b"1"), KeyIndex::default());
        index.watch(key);
        index.observe(&key, at(0, 6, 0), true);
        assert!(index.has_later(&key, at(0, 5, 0), false) && !index.has_later(&key, at(0, 5, 0), true));
        index.observe(&key, at(0, 7, 0), false);
        assert!(index.has_later(&key, at(0, 5, 0), true), "the row was inserted again");
    }

    #[test]
    fn a_key_keeps_its_id_when_its_schema_changes() {
        let json = |kind| format!(r#"{{"schema":{{"type":"{kind}"}},"payload":{{"id":1}}}}"#);
        assert_eq!(key_id("t", json("int32").as_bytes()), key_id("t", json("int64").as_bytes()));
        assert_eq!(registry_key_id("t", &[0, 0, 0, 0, 1, 2]), registry_key_id("t", &[0, 0, 0, 0, 7, 2]));
        assert_ne!(registry_key_id("t", &[0, 0, 0, 0, 1, 2]), registry_key_id("t", &[0, 0, 0, 0, 1, 4]));
    }

    #[test]
    fn a_later_key_of_another_schema_may_be_the_same_key() {
        let json = |kind, id| {
            schema_id(format!(r#"{{"schema":{{"type":"{kind}"}},"payload":{id}}}"#).as_bytes(), false).unwrap()
        };
        let mut schemas = KeySchemas::default();
        schemas.observe(json("int32", 2), at(0, 5, 0));
        assert!(!schemas.changed_after(json("int32", 1), at(0, 4, 0)));
        schemas.observe(json("int64", 2), at(0, 6, 0));
        assert!(
            schemas.changed_after(json("int32", 1), at(0, 4, 0))
                && !schemas.changed_after(json("int64", 1), at(0, 6, 0))
        );
        assert_ne!(schema_id(&[0, 0, 0, 0, 1, 2], true), schema_id(&[0, 0, 0, 0, 7, 2], true));
        assert_eq!(schema_id(b"plain key", false), None);
    }

    #[test]
    fn a_primary_key_is_found_in_rows_and_in_change_events() {
        let id = |value| value_key_id("t", &value, &["id".to_owned()]);
        let row = id(json!({"id": 1, "v": "a"}));
        assert!(row.is_some());
        assert_eq!(row, id(json!({"schema": {}, "payload": {"op": "u", "source": {}, "after": {"id": 1}}})));
        assert_eq!(row, id(json!({"op": "d", "source": {}, "before": {"id": 1}, "after": null})));
        assert_ne!(row, id(json!({"id": 2, "v": "a"})));
        assert_eq!(id(json!({"v": "a"})), None);
    }
}
