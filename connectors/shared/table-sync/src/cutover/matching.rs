//! Pairs the objects of a source with those of its target, and decides which differences fail a check. Pure.
//!
//! An object is its index in its inventory.

use super::{
    findings::{CHANGED, EXTRA, Finding, MISSING},
    graph::{Graph, reachable},
    inventory::{Name, Object, ObjectKind},
    qualifiers::is_abbreviation,
    sides::Sides,
};
use std::collections::{BTreeMap, BTreeSet};

/// What the target has for an object of the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Counterpart {
    /// The same definition, possibly under another name.
    Equal(usize),
    /// Another definition under the same name.
    Changed(usize),
    /// An index that the sink has built for it.
    StandIn(usize),
    Missing,
}

impl Counterpart {
    pub(super) fn index(self) -> Option<usize> {
        match self {
            Self::Equal(index) | Self::Changed(index) | Self::StandIn(index) => Some(index),
            Self::Missing => None,
        }
    }
}

pub(super) struct Matching {
    /// The source's objects that the target has to have.
    pub counterparts: BTreeMap<usize, Counterpart>,
    /// The target's objects that it must not have.
    pub extras: BTreeSet<usize>,
    /// The differences that need no change of the target.
    pub notes: Vec<Finding>,
    pub target_graph: Graph,
}

impl Matching {
    pub(super) fn of(sides: &Sides<'_>) -> Self {
        let mut matching = Self {
            counterparts: pair(sides),
            extras: BTreeSet::new(),
            notes: Vec::new(),
            target_graph: Graph::of(sides.target),
        };

        matching.classify_extras(sides);
        matching.drop_minor_differences(sides);
        matching
    }

    fn classify_extras(&mut self, sides: &Sides<'_>) {
        let paired: BTreeSet<_> = self.counterparts.values().filter_map(|other| other.index()).collect();
        let unrelated = unrelated_objects(sides, &self.target_graph);

        for (index, object) in sides.target.objects.iter().enumerate() {
            if paired.contains(&index) || !is_compared(object) || object.is_implied {
                continue;
            }

            match weigh_extra(sides, object, unrelated.contains(&index)) {
                Weight::Finding => {
                    self.extras.insert(index);
                }
                Weight::Note => self.notes.push(Finding::new(object, EXTRA, None)),
                Weight::None => {}
            }
        }
    }

    /// Removes the differences that are only notes, and those for which another finding stands.
    fn drop_minor_differences(&mut self, sides: &Sides<'_>) {
        // A table that the sink has created has no partition key, so the finding on that stands for its partitions.
        let differing = self.counterparts.iter().filter(|(_, other)| !matches!(other, Counterpart::Equal(_)));
        let unpartitioned: BTreeSet<_> = differing
            .map(|(index, _)| &sides.source.objects[*index])
            .filter(|object| object.kind == ObjectKind::Partitioning && !object.is_of_partition)
            .map(|object| &object.table)
            .collect();

        self.counterparts.retain(|index, other| {
            let object = &sides.source.objects[*index];
            if matches!(other, Counterpart::Equal(_)) {
                return true;
            }

            if object.kind.is_informational() {
                let message = if *other == Counterpart::Missing { MISSING } else { CHANGED };
                self.notes.push(Finding::new(object, message, None));
                return false;
            }
            !(object.is_implied || (object.is_of_partition && unpartitioned.contains(&object.table)))
        });
    }
}

/// Whether an object is a definition that does not belong to a sink.
fn is_compared(object: &Object) -> bool {
    let is_sinks = object.is_sinks_index() || object.table.as_ref().is_some_and(Name::is_sinks_table);
    !is_sinks && !matches!(object.kind, ObjectKind::Data | ObjectKind::Setting)
}

/// Whether an object of the source and one of the target belong together.
type Test = fn(&Sides<'_>, &Object, &Object) -> bool;
/// What the two must share to be tested, the test, and its result.
type Pass = (fn(&Object) -> &str, Test, fn(usize) -> Counterpart);

/// The best matches come first, so that no object takes the namesake of its twin.
const PASSES: [Pass; 4] = [
    (|it| &it.name, is_equal, Counterpart::Equal),
    (|it| &it.signature, is_equal, Counterpart::Equal),
    (|it| &it.name, |_, own, other| own.kind == other.kind, Counterpart::Changed),
    (|it| &it.signature, is_stand_in, Counterpart::StandIn),
];

fn pair(sides: &Sides<'_>) -> BTreeMap<usize, Counterpart> {
    let is_wanted = |object: &Object| match &object.table {
        Some(table) => sides.copies.contains_key(table),
        None => sides.has_statements || object.kind != ObjectKind::Schema,
    };
    let wanted = sides.source.objects.iter().enumerate().filter(|(_, it)| is_compared(it) && is_wanted(it));
    let mut counterparts: BTreeMap<_, _> = wanted.map(|(index, _)| (index, Counterpart::Missing)).collect();

    let mut taken = BTreeSet::new();
    for (key, test, result) in PASSES {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (index, other) in sides.target.objects.iter().enumerate() {
            groups.entry((other.table.as_ref(), key(other))).or_default().push((index, other));
        }

        for (index, counterpart) in counterparts.iter_mut().filter(|(_, other)| **other == Counterpart::Missing) {
            let own = &sides.source.objects[*index];
            let table = own.table.as_ref().and_then(|table| sides.copies.get(table).copied());
            let mut candidates = groups.get(&(table, key(own))).into_iter().flatten();

            // In another dialect, one index can stand for several.
            let is_free = |index: &usize| !sides.is_same_dialect || !taken.contains(index);
            if let Some((found, _)) = candidates.find(|(index, other)| is_free(index) && test(sides, own, other)) {
                taken.insert(*found);
                *counterpart = result(*found);
            }
        }
    }
    counterparts
}

fn is_equal(sides: &Sides<'_>, own: &Object, other: &Object) -> bool {
    let references = own.references.as_ref().map(|table| sides.copies.get(table).copied().unwrap_or(table));
    if own.signature != other.signature || own.is_unique != other.is_unique || references != other.references.as_ref() {
        return false;
    }
    if !sides.is_same_dialect {
        return own.kind == other.kind || own.is_unique;
    }

    // The application's later migrations refer to an index by its name.
    if own.kind != other.kind || (sides.has_statements && other.is_sinks_index()) {
        return false;
    }

    match (own.kind, sides.source.omits_qualifiers, sides.target.omits_qualifiers) {
        (ObjectKind::View, false, true) => is_abbreviation(&other.definition, &own.definition),
        (ObjectKind::View, true, false) => is_abbreviation(&own.definition, &other.definition),
        _ => own.definition == other.definition,
    }
}

fn is_stand_in(sides: &Sides<'_>, own: &Object, other: &Object) -> bool {
    let is_alike = own.kind == other.kind && own.definition == other.definition;
    sides.has_statements && other.is_sinks_index() && (own.is_unique || is_alike)
}

/// The target's objects that use, or are used by, a table or a schema that has nothing to do with the mirror.
fn unrelated_objects(sides: &Sides<'_>, graph: &Graph) -> BTreeSet<usize> {
    let is_unrelated = |object: &Object| match (&object.table, &object.schema) {
        (Some(table), _) => !sides.is_copy(table) && !sides.is_former_copy(table),
        (None, Some(schema)) => !sides.is_shared_schema(schema),
        (None, None) => false,
    };

    let objects = &sides.target.objects;
    let roots = || (0..objects.len()).filter(|index| is_unrelated(&objects[*index]));
    reachable(&graph.needs, roots()).into_iter().chain(reachable(&graph.users, roots())).collect()
}

/// How an object is reported that only the target has.
enum Weight {
    Finding,
    Note,
    /// Its table's report stands for it, or the source's dialect has no such objects.
    None,
}

fn weigh_extra(sides: &Sides<'_>, object: &Object, is_unrelated: bool) -> Weight {
    use ObjectKind::{Column, Constraint, ForeignKey, Policy, Rule, Table, Trigger};

    let is_table = object.kind == Table && object.name.is_empty();
    match &object.table {
        // Even an unrelated table's foreign key rejects the application's deletes.
        Some(_) if object.references.as_ref().is_some_and(|table| sides.is_copy(table)) => Weight::Finding,
        Some(table) if is_table && sides.is_former_copy(table) => Weight::Finding,
        Some(table) if is_table && !sides.is_copy(table) && !sides.source.tables.contains(table) => Weight::Note,
        Some(table) if !sides.is_copy(table) => Weight::None,
        _ if !sides.is_same_dialect => match object.kind {
            Column | ForeignKey => Weight::Finding,
            // The user may have translated something else into these.
            Constraint | Policy | Rule | Trigger => Weight::Note,
            _ => Weight::None,
        },
        _ if object.kind.is_informational() => Weight::Note,
        Some(_) => Weight::Finding,
        // Providers add extensions and settings, which have no statement that drops them.
        None if is_unrelated || !sides.has_statements || object.drop.is_none() => Weight::Note,
        None => Weight::Finding,
    }
}
