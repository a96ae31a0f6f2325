//! Decides what a commit writes and deletes, from the buffered operations and the rows that their keys have. Pure.

use super::{
    buffer::{Kind, Operation},
    moves::MAX_NOTES,
};
use crate::{
    index::{Entry, Location},
    row::{Key, KeyMap, MoveId},
};
use roaring::RoaringTreemap;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// Where an unchanged value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The row of this operation.
    Buffered(u32),
    Committed(Location),
}

/// The content of the new data files.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Rows {
    /// The operations whose rows are written, in order.
    pub operations: Vec<u32>,
    /// Those among them that the same commit deletes. They are written for the inserts of their key changes.
    pub departed: BTreeSet<u32>,
    /// For incomplete rows among them: the field id and source of each missing value.
    pub fills: HashMap<u32, Vec<(i32, Source)>>,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    /// Whether all committed rows are removed.
    pub truncates: bool,
    pub rows: Rows,
    /// The positions to delete, by the index's number of the data file.
    pub deletes: BTreeMap<u32, RoaringTreemap>,
    /// The last versions of the rows whose key has changed and whose insert is not in this commit.
    pub departures: Vec<(MoveId, Source)>,
    /// Incomplete operations whose row has no previous version. They have no effect.
    pub unresolved: Vec<u32>,
}

/// What the table has for the operations.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// The live rows of their keys, sorted by key, and newest last.
    pub live: Vec<Entry>,
    /// The last versions of the moved rows whose deletes are committed.
    pub moved: HashMap<MoveId, Location>,
}

impl Found {
    fn newest(&self, key: Key) -> Option<Location> {
        let last = self.live[..self.live.partition_point(|entry| entry.key <= key)].last()?;
        (last.key == key).then_some(last.location)
    }
}

pub(super) fn is_keyed(operation: &Operation) -> bool {
    matches!(operation.kind, Kind::Upsert | Kind::Delete)
}

/// The keys to look up, sorted and distinct. None if the table is truncated.
pub(super) fn keys_to_find(operations: &[Operation]) -> Vec<Key> {
    if operations.iter().any(|operation| operation.kind == Kind::Truncate) {
        return Vec::new();
    }
    let mut keys: Vec<_> =
        operations.iter().filter(|operation| is_keyed(operation)).map(|operation| operation.key).collect();
    keys.sort_unstable();
    keys.dedup();
    keys
}

/// The key of an `Append` only matters if keyed operations follow: they replace that row like a committed one.
pub(super) fn plan(operations: &[Operation], found: &Found) -> Plan {
    let truncate = operations.iter().rposition(|operation| operation.kind == Kind::Truncate);
    let effective = || (0_u32..).zip(operations).skip(truncate.map_or(0, |index| index + 1));
    let mut plan = Plan { truncates: truncate.is_some(), ..Plan::default() };
    // The last upsert or delete of each key.
    let mut last = KeyMap::<u32>::default();
    let (mut departures, mut arrivals) = (BTreeMap::<MoveId, Source>::new(), HashSet::new());
    for (index, operation) in effective().filter(|(_, operation)| is_keyed(operation)) {
        let current = || match last.get(&operation.key) {
            Some(&other) => (operations[other as usize].kind == Kind::Upsert).then_some(Source::Buffered(other)),
            None => found.newest(operation.key).map(Source::Committed),
        };
        match operation.move_id {
            Some(id) if operation.kind == Kind::Delete => departures.extend(current().map(|source| (id, source))),
            id => arrivals.extend(id),
        }
        if let Some(incomplete) = &operation.incomplete {
            let moved =
                |id| departures.get(&id).copied().or_else(|| found.moved.get(&id).copied().map(Source::Committed));
            let Some(previous) = operation.move_id.map_or_else(current, moved) else {
                plan.unresolved.push(index);
                continue;
            };
            let inherited = if let Source::Buffered(row) = previous { plan.rows.fills.get(&row) } else { None };
            let fill = |column: &i32| {
                let mut inherited = inherited.into_iter().flatten();
                inherited.find(|(id, _)| id == column).copied().unwrap_or((*column, previous))
            };
            let fills = incomplete.columns.iter().map(fill).collect();
            plan.rows.fills.insert(index, fills);
        }
        last.insert(operation.key, index);
    }
    plan.departures = departures.into_iter().filter(|(id, _)| !arrivals.contains(id)).take(MAX_NOTES).collect();
    let buffered =
        |(_, source): &(MoveId, Source)| if let Source::Buffered(index) = source { Some(*index) } else { None };
    plan.rows.departed = plan.departures.iter().filter_map(buffered).collect();
    let is_written = |(index, operation): &(u32, &Operation)| match operation.kind {
        Kind::Append => last.get(&operation.key).is_none_or(|last| last < index),
        Kind::Upsert => last.get(&operation.key) == Some(index) || plan.rows.departed.contains(index),
        _ => false,
    };
    plan.rows.operations = effective().filter(is_written).map(|(index, _)| index).collect();
    plan.rows.fills.retain(|index, _| plan.rows.operations.binary_search(index).is_ok());
    // Bitmaps are fastest in ascending order.
    let mut replaced: Vec<_> =
        found.live.iter().filter(|entry| last.contains_key(&entry.key)).map(|entry| entry.location).collect();
    replaced.sort_unstable();
    for Location { file, position } in replaced {
        plan.deletes.entry(file).or_default().insert(position.into());
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::{super::buffer::Incomplete, *};
    use levada_connector_api::{Value, testkit::record};

    fn operation(kind: Kind, key: u64) -> Operation {
        Operation::new(kind, Key(key, key), None, 0, 0)
    }

    /// A `move_id` of 0 is none.
    fn incomplete(key: u64, columns: &[i32], move_id: u64) -> Operation {
        let (buffered_at, record) = (std::time::Instant::now(), record("t", 0, 0, Value::Null));
        let mut operation = operation(Kind::Upsert, key);
        operation.incomplete = Some(Box::new(Incomplete { columns: columns.to_vec(), buffered_at, record }));
        operation.move_id = MoveId::new(move_id);
        operation
    }

    fn departure(key: u64, move_id: u64) -> Operation {
        let mut operation = operation(Kind::Delete, key);
        operation.move_id = MoveId::new(move_id);
        operation
    }

    fn entry(key: u64, position: u32) -> Entry {
        Entry { key: Key(key, key), location: Location { file: 1, position } }
    }

    #[test]
    fn the_last_operation_of_a_key_wins_and_deletes_all_its_committed_rows() {
        use Kind::{Append, Delete, Truncate, Upsert};
        let mut operations = Vec::from(
            [(Upsert, 1), (Upsert, 2), (Append, 3), (Upsert, 1), (Delete, 2), (Delete, 3), (Append, 4)]
                .map(|(kind, key)| operation(kind, key)),
        );
        let found = Found { live: vec![entry(1, 10), entry(1, 11), entry(2, 20), entry(4, 40)], ..Found::default() };
        let planned = plan(&operations, &found);
        assert_eq!((planned.truncates, planned.rows.operations), (false, vec![3, 6]));
        assert_eq!(planned.deletes[&1].iter().collect::<Vec<_>>(), [10, 11, 20]);
        operations.extend([operation(Truncate, 0), operation(Upsert, 2)]);
        assert!(keys_to_find(&operations).is_empty());
        let planned = plan(&operations, &Found::default());
        assert_eq!((planned.truncates, planned.rows.operations), (true, vec![8]));
    }

    #[test]
    fn unchanged_values_come_from_the_last_version_that_has_them() {
        let operations = [
            incomplete(1, &[7], 0),
            incomplete(1, &[7, 8], 0),
            departure(1, 5),
            incomplete(1, &[7], 0),
            operation(Kind::Upsert, 1),
            incomplete(2, &[7, 8], 5),
            incomplete(3, &[7], 6),
            incomplete(4, &[7], 0),
            departure(1, 9),
        ];
        let moved = HashMap::from([(MoveId::new(6).unwrap(), entry(0, 90).location)]);
        let planned = plan(&operations, &Found { live: vec![entry(1, 10)], moved });
        let committed = |position| Source::Committed(Location { file: 1, position });
        assert_eq!((planned.rows.operations, planned.unresolved), (vec![4, 5, 6], vec![3, 7]));
        assert_eq!(planned.rows.fills[&5], [(7, committed(10)), (8, Source::Buffered(0))]);
        assert_eq!(planned.rows.fills[&6], [(7, committed(90))]);
        assert_eq!(planned.departures, [(MoveId::new(9).unwrap(), Source::Buffered(4))]);
        assert_eq!(planned.rows.departed, BTreeSet::from([4]));
    }
}
