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
use std::collections::{BTreeMap, HashMap, HashSet};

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
    /// The written rows whose position the snapshot summary records for a key change. The flag says whether the same
    /// commit deletes the row.
    pub departed: BTreeMap<u32, bool>,
    /// The field id and the source of each omitted value, for the written rows that are incomplete.
    pub fills: HashMap<u32, Vec<(i32, Source)>>,
}

impl Rows {
    /// Takes a row's omitted `columns` from its `previous` version. If that version omitted a value too, its source is
    /// used instead.
    fn fill(&mut self, index: u32, columns: &[i32], previous: Source) {
        let inherited = if let Source::Buffered(row) = previous { self.fills.get(&row) } else { None };
        let fill = |column: &i32| {
            let mut inherited = inherited.into_iter().flatten();
            inherited.find(|(id, _)| id == column).copied().unwrap_or((*column, previous))
        };
        let fills = columns.iter().map(fill).collect();
        self.fills.insert(index, fills);
    }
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
    /// The first ready delete whose key change cannot be recorded, because the snapshot summary is full.
    pub first_unnoted: Option<u32>,
    /// Incomplete operations whose row has no previous version. They have no effect.
    pub unresolved: Vec<u32>,
    /// Whether a table without a key lacks a row that is to be deleted.
    pub has_unmatched: bool,
}

/// The committed rows that the buffered operations refer to.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// The live rows of their keys, sorted by key, and newest last.
    pub live: Vec<Entry>,
    /// The last versions of the moved rows whose deletes are committed.
    pub moved: HashMap<MoveId, Location>,
    /// The key changes of buffered deletes that a snapshot summary has already recorded.
    pub noted: HashSet<MoveId>,
}

impl Found {
    fn newest(&self, key: Key) -> Option<Location> {
        let last = self.live[..self.live.partition_point(|entry| entry.key <= key)].last()?;
        (last.key == key).then_some(last.location)
    }
}

pub(super) fn is_keyed(operation: &Operation) -> bool {
    matches!(operation.kind, Kind::Upsert | Kind::Delete | Kind::DeleteOne)
}

/// The operations that a plan considers, with their indexes. They start after the last truncate among the first `ready`
/// operations, and end before the first truncate among the waiting ones.
fn effective(operations: &[Operation], ready: usize) -> impl Iterator<Item = (u32, &Operation)> {
    let start = operations[..ready].iter().rposition(is_truncate).map_or(0, |index| index + 1);
    (0_u32..).zip(operations).skip(start).take_while(|(_, operation)| !is_truncate(operation))
}

fn is_truncate(operation: &Operation) -> bool {
    operation.kind == Kind::Truncate
}

/// The keys to look up, sorted and distinct. None if the table is truncated.
pub(super) fn keys_to_find(operations: &[Operation], ready: usize) -> Vec<Key> {
    if operations[..ready].iter().any(is_truncate) {
        return Vec::new();
    }
    let keyed = effective(operations, ready).filter(|(_, operation)| is_keyed(operation));
    let mut keys: Vec<_> = keyed.map(|(_, operation)| operation.key).collect();
    keys.sort_unstable();
    keys.dedup();
    keys
}

/// Plans a commit of the first `ready` operations. The other operations stay buffered, but the old rows of their key
/// changes are recorded if they are known. Otherwise tasks that wait for each other's deletes would advance by only one
/// record per commit.
///
/// The key of an `Append` matters only if upserts or deletes follow. They replace the appended row as they would a
/// committed row.
pub(super) fn plan(operations: &[Operation], ready: usize, found: &Found) -> Plan {
    let mut plan = Plan { truncates: operations[..ready].iter().any(is_truncate), ..Plan::default() };
    if operations.iter().any(|operation| operation.kind == Kind::DeleteOne) {
        plan_keyless(effective(operations, ready), found, &mut plan);
        return plan;
    }
    let is_ready = |index: u32| (index as usize) < ready;
    // `last` has the last ready upsert or delete of each key. `ahead` has each key's row after the waiting operations,
    // or `None` if that row is deleted or unknown.
    let (mut last, mut ahead) = (KeyMap::<u32>::default(), KeyMap::<Option<Source>>::default());
    last.reserve(operations[..ready].iter().filter(|operation| is_keyed(operation)).count());
    let (mut departures, mut arrivals) = (BTreeMap::<MoveId, (u32, Source)>::new(), HashMap::new());
    for (index, operation) in effective(operations, ready).filter(|(_, operation)| is_keyed(operation)) {
        let current = || match (ahead.get(&operation.key), last.get(&operation.key)) {
            (Some(source), _) => *source,
            (None, Some(&other)) => {
                (operations[other as usize].kind == Kind::Upsert).then_some(Source::Buffered(other))
            }
            (None, None) => found.newest(operation.key).map(Source::Committed),
        };
        match operation.move_id {
            Some(id) if operation.kind == Kind::Delete => {
                departures.extend(current().map(|source| (id, (index, source))));
            }
            id => arrivals.extend(id.map(|id| (id, index))),
        }
        let mut is_resolved = true;
        if let Some(incomplete) = &operation.incomplete {
            let committed = |id| found.moved.get(&id).copied().map(Source::Committed);
            let moved = |id| departures.get(&id).map(|(_, source)| *source).or_else(|| committed(id));
            match operation.move_id.map_or_else(current, moved) {
                Some(previous) => plan.rows.fill(index, &incomplete.columns, previous),
                None => is_resolved = false,
            }
        }
        if !is_ready(index) {
            ahead.insert(
                operation.key,
                (is_resolved && operation.kind == Kind::Upsert).then_some(Source::Buffered(index)),
            );
        } else if is_resolved {
            last.insert(operation.key, index);
        } else {
            plan.unresolved.push(index);
        }
    }
    let needs_note = |(id, (delete, _)): &(MoveId, (u32, Source))| match arrivals.get(id) {
        Some(insert) => is_ready(*delete) && !is_ready(*insert),
        None => is_ready(*delete) || !found.noted.contains(id),
    };
    let mut departures: Vec<_> = departures.into_iter().filter(needs_note).collect();
    departures.sort_by_key(|(id, (delete, _))| (found.noted.contains(id), *delete));
    let left_out = departures.iter().skip(MAX_NOTES).find(|(id, _)| !found.noted.contains(id));
    plan.first_unnoted = left_out.map(|(_, (delete, _))| *delete).filter(|delete| is_ready(*delete));
    plan.departures = departures.into_iter().take(MAX_NOTES).map(|(id, (_, source))| (id, source)).collect();
    let survives = |index: u32| {
        let operation = &operations[index as usize];
        match operation.kind {
            Kind::Append => is_ready(index) && last.get(&operation.key).is_none_or(|last| *last < index),
            Kind::Upsert => last.get(&operation.key) == Some(&index),
            _ => false,
        }
    };
    for (_, source) in &plan.departures {
        if let Source::Buffered(index) = *source {
            plan.rows.departed.insert(index, !survives(index));
        }
    }
    let is_written = |index: &u32| survives(*index) || plan.rows.departed.contains_key(index);
    plan.rows.operations = effective(operations, ready).map(|(index, _)| index).filter(is_written).collect();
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

/// Plans the operations of a table without a key, none of which waits. Equal rows are interchangeable, so a delete
/// cancels a buffered row if it can.
fn plan_keyless<'a>(operations: impl Iterator<Item = (u32, &'a Operation)>, found: &Found, plan: &mut Plan) {
    // For each key, its buffered rows and the number of its committed rows that are deleted.
    let mut keys = KeyMap::<(Vec<u32>, usize)>::default();
    for (index, operation) in operations {
        let (buffered, deleted) = keys.entry(operation.key).or_default();
        if operation.kind == Kind::Append {
            buffered.push(index);
        } else if operation.kind == Kind::DeleteOne && buffered.pop().is_none() {
            let next = found.live.get(found.live.partition_point(|entry| entry.key < operation.key) + *deleted);
            if let Some(Entry { location, .. }) = next.filter(|entry| entry.key == operation.key) {
                plan.deletes.entry(location.file).or_default().insert(location.position.into());
                *deleted += 1;
            } else {
                plan.has_unmatched = true;
            }
        }
    }
    plan.rows.operations = keys.into_values().flat_map(|(buffered, _)| buffered).collect();
    plan.rows.operations.sort_unstable();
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
        let planned = plan(&operations, operations.len(), &found);
        assert_eq!((planned.truncates, planned.rows.operations), (false, vec![3, 6]));
        assert_eq!(planned.deletes[&1].iter().collect::<Vec<_>>(), [10, 11, 20]);
        operations.extend([operation(Truncate, 0), operation(Upsert, 2)]);
        assert!(keys_to_find(&operations, operations.len()).is_empty());
        let planned = plan(&operations, operations.len(), &Found::default());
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
        let planned =
            plan(&operations, operations.len(), &Found { live: vec![entry(1, 10)], moved, ..Found::default() });
        let committed = |position| Source::Committed(Location { file: 1, position });
        assert_eq!((planned.rows.operations, planned.unresolved), (vec![4, 5, 6], vec![3, 7]));
        assert_eq!(planned.rows.fills[&5], [(7, committed(10)), (8, Source::Buffered(0))]);
        assert_eq!(planned.rows.fills[&6], [(7, committed(90))]);
        assert_eq!(planned.departures, [(MoveId::new(9).unwrap(), Source::Buffered(4))]);
        assert_eq!(planned.rows.departed, BTreeMap::from([(4, true)]));
    }

    #[test]
    fn waiting_deletes_are_noted_once_and_only_if_their_rows_are_known() {
        let operations = [
            operation(Kind::Upsert, 1),
            incomplete(2, &[7], 20),
            departure(1, 21),
            departure(2, 22),
            incomplete(3, &[7], 0),
            departure(3, 23),
            departure(4, 24),
        ];
        let id = |number| MoveId::new(number).unwrap();
        let live = vec![entry(2, 20), entry(3, 30), entry(4, 40)];
        let planned = plan(&operations, 1, &Found { live, noted: HashSet::from([id(24)]), ..Found::default() });
        assert_eq!(planned.departures, [(id(21), Source::Buffered(0)), (id(23), Source::Buffered(4))]);
        assert_eq!(planned.rows.departed, BTreeMap::from([(0, false), (4, true)]));
        assert!(planned.rows.operations == [0, 4] && planned.deletes.is_empty() && planned.unresolved.is_empty());
    }
}
