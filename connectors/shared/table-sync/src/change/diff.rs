//! Compares two identities of one table.

use crate::{
    change::{
        Certainty::{self, Certain, Likely, Notice, Possible},
        Change, ChangeSubject, RowScope,
    },
    row_filter::Refiltering,
    table::{
        identity::{Column, ColumnId, Table},
        type_rules::TypeRules,
    },
};
use levada_connector_api::verify::KeyRange;
use std::collections::{BTreeMap, BTreeSet};

/// The changes between two scans of the same table. `former` has the names that other columns had earlier, under which a
/// copy may still hold their values. `filled` has the probed columns that may have values, and `conditions`
/// select the rows of new partitions.
pub(crate) fn diff(
    before: &Table,
    after: &Table,
    former: &BTreeSet<String>,
    filled: &BTreeSet<ColumnId>,
    conditions: &BTreeMap<u64, String>,
    types: TypeRules,
) -> Vec<Change> {
    let is_rewritten = before.is_rewritten_in(after);
    let mut changes = Vec::new();
    for column in &after.columns {
        match before.column(column.number) {
            Some(old) => altered(old, column, is_rewritten, after.key.contains(&column.number), types, &mut changes),
            None => {
                // A column that was dropped long ago may never have had a value.
                let reused = before.has_column_named(&column.name).then_some(Certain);
                let reused = reused.or(former.contains(&column.name).then_some(Likely));
                let may_have_values = column.has_default || filled.contains(&(after.id, column.number));
                changes.extend(added(column, reused, is_rewritten, may_have_values));
            }
        }
    }
    let is_dropped = |old: &&Column| after.column(old.number).is_none() && !after.has_column_named(&old.name);
    for Column { name, .. } in before.columns.iter().filter(is_dropped) {
        let text = format!("column {name} was dropped or is no longer captured, and copies keep its old values");
        changes.push(Change::new(Notice, ChangeSubject::DroppedColumn(name.clone()), text));
    }
    if before.key != after.key {
        let text = format!("its key changed from {} to {}, and a copy needs the new key too", key(before), key(after));
        changes.push(Change::new(Certain, ChangeSubject::Key, text));
    }
    let mut changes: Vec<_> = changes.into_iter().map(|change| change.unless_empty(after.id)).collect();
    changes.extend(republished(before, after));
    changes.extend(before.refiltering_in(after).map(refiltered));
    if is_rewritten {
        changes.push(Change::new(Possible, ChangeSubject::Rewritten, "it was rewritten or truncated"));
    }
    if before.files.keys().any(|part| !after.files.contains_key(part)) {
        changes.push(Change::detached_partition());
    }
    for part in after.files.keys().filter(|part| !before.files.contains_key(part)) {
        let attach = Change::new(Likely, ChangeSubject::AttachedPartition, "a new partition already had rows");
        let scope = conditions.get(part).map(RowScope::of);
        changes.push(Change { scope, ..attach.keeping_rows(true).unless_empty(*part) });
    }
    changes
}

/// The change for another row filter of the source.
fn refiltered(refiltering: Refiltering) -> Change {
    let change = |text: &str| Change::new(Likely, ChangeSubject::Refiltered, text);

    match refiltering {
        Refiltering::Narrower => Change {
            exposes_rows: true,
            ..change("its row filter changed, and copies keep the rows that it rejects now").removing_rows()
        },
        Refiltering::Wider => change("its row filter changed, and copies lack the rows that it keeps now"),
        Refiltering::Interrupted => change("its row filter has stopped it for a while").removing_rows(),
    }
}

/// What the publication may have omitted. Those changes are still missing after the restriction has ended (invariant 17).
fn republished(before: &Table, after: &Table) -> Option<Change> {
    let differs = |old: Option<u64>, new: Option<u64>| old.zip(new).is_some_and(|(old, new)| old != new);
    let entries = |table: &Table| table.indirect_entries.iter().copied().chain(table.entry).collect::<BTreeSet<_>>();
    let old = entries(before);
    let new = entries(after);
    let (certainty, text) = if before.restriction.is_some() && before.restriction != after.restriction {
        (Likely, "its publication has omitted some operations or rows")
    } else if differs(before.entry, after.entry) {
        (Likely, "it has left its publication for a while, or has another row filter or column list there")
    } else if !old.is_empty() && !new.is_empty() && old.is_disjoint(&new) {
        // An entry of its own may have overlapped the other one.
        let certainty = if before.entry.or(after.entry).is_some() { Possible } else { Likely };
        (certainty, "it may have left its publication for a while, with its schema or its partitioned table")
    } else if differs(before.publication_version, after.publication_version) {
        (Possible, "its publication was altered, and may have omitted some operations")
    } else {
        return None;
    };

    let is_refiltered =
        before.filter_hash != after.filter_hash && before.publication_version == after.publication_version;
    Some(Change::new(
        certainty,
        if is_refiltered { ChangeSubject::Refiltered } else { ChangeSubject::Restricted },
        text,
    ))
}

/// A rewrite that is more than maintenance, or than a truncation with an event, as far as the catalog shows.
pub(crate) fn suspect_rewrite(before: &Table, after: &Table) -> Option<Change> {
    let is_altered = |(column, version)| before.column_versions.get(column).is_some_and(|old| old != version);
    if !before.is_rewritten_in(after) {
        None
    } else if !after.files.contains_key(&after.id) {
        let text = "a partition was rewritten or truncated, and only a truncation of the whole table has an event";
        Some(Change::new(Likely, ChangeSubject::RewrittenPartition, text).removing_rows())
    } else {
        let change = || {
            Change::new(Likely, ChangeSubject::Converted, "an ALTER TABLE may have converted its values")
                .unless_empty(after.id)
        };
        after.column_versions.iter().any(is_altered).then(change)
    }
}

/// Distinguishes a conversion that keeps its type from maintenance, for a copy that is compared after either.
pub(crate) fn possible_conversion(before: &Table, after: &Table) -> Option<Change> {
    let is_altered = |new: &Column| {
        before.column(new.number).is_some_and(|old| old.kind() == new.kind())
            && before.column_versions.get(&new.number) != after.column_versions.get(&new.number)
    };

    // Releases up to 0.6.0 have stored no versions for such a source.
    if before.column_versions.is_empty() || !before.is_rewritten_in(after) || !after.columns.iter().any(is_altered) {
        return None;
    }

    let text = "an ALTER TABLE may have converted its values";
    Some(Change::new(Possible, ChangeSubject::Converted, text).unless_empty(after.id))
}

/// The changes for which only a change log needs the rows again.
pub(crate) fn log_changes(before: &Table, after: &Table, types: TypeRules) -> Vec<Change> {
    let mut changes = Vec::new();

    if let Some((old, new)) = before.rules.as_ref().zip(after.rules.as_ref()) {
        for Column { number, name, .. } in &after.columns {
            if old.omitted.contains(number) {
                let text = format!("column {name} is captured now, and the earlier events lack it");
                changes.push(Change::new(Likely, ChangeSubject::CapturedColumn(name.clone()), text).keeping_rows(true));
            } else if before.column(*number).is_some() && old.masks.get(number) != new.masks.get(number) {
                changes.push(remasked(name));
            }
        }
    }

    // The database keeps the stored values, but the files get another type.
    if !before.is_rewritten_in(after) {
        let is_retyped =
            |new: &&Column| before.column(new.number).is_some_and(|old| !types.is_readable_as(old.kind(), new.kind()));
        changes.extend(after.columns.iter().filter(is_retyped).map(|column| retyped(Likely, &column.name)));
    }

    if before.key_names() == after.key_names() && !before.keeps_key_in(after) {
        let state = if after.row_key().is_empty() { "allows nulls now" } else { "no longer allows nulls" };
        changes.push(Change::new(Likely, ChangeSubject::Key, format!("its key {} {state}", key(after))));
    }
    changes.extend(undone(before, after).map(|text| Change::new(Likely, ChangeSubject::Interim, text)));

    // Without a key, a removed row is matched by all its values.
    if after.row_key().is_empty() && before.columns.iter().any(|old| after.column(old.number).is_none()) {
        changes.push(Change::new(Likely, ChangeSubject::Redefined, "it has no key, and has lost a column"));
    }

    changes.into_iter().map(|change| change.unless_empty(after.id)).collect()
}

/// What has happened between two scans, although neither they nor the events differ in names and types.
fn undone(before: &Table, after: &Table) -> Option<&'static str> {
    let (old, new) = before.log.zip(after.log)?;

    let is_omitted = |number: i32| after.rules.as_ref().is_some_and(|rules| rules.omitted.contains(&number));
    let mut added = old.highest_column.saturating_add(1)..after.columns.last()?.number;
    if added.any(|number| after.column(number).is_none() && !is_omitted(number)) {
        return Some("a column was added and dropped, and a new one may have taken its name");
    }

    // Another type, such as a longer string, recreates the constraint within one statement.
    let keeps_type = |number: &i32| before.column(*number).map(Column::kind) == after.column(*number).map(Column::kind);
    let has_same_key = before.key == after.key && !after.row_key().is_empty() && after.key.iter().all(keeps_type);
    (has_same_key && old.key_id != new.key_id).then_some("its key was added again, and rows may have shared it before")
}

/// Whether one query cannot read the events of both, because the key differs or a name may have another type.
pub(crate) fn is_redefined(before: &Table, after: &Table, former: &BTreeSet<String>, types: TypeRules) -> bool {
    let is_converted = before.id != after.id || before.is_rewritten_in(after);
    let has_other_type = |new: &Column| {
        let Some(old) = before.column_named(&new.name) else {
            return former.contains(&new.name);
        };
        let keeps_values = !is_converted && old.number == new.number;
        if keeps_values { !types.is_readable_as(old.kind(), new.kind()) } else { old.kind() != new.kind() }
    };

    !before.keeps_key_in(after) || after.columns.iter().any(has_other_type)
}

fn retyped(certainty: Certainty, column: &str) -> Change {
    Change::new(
        certainty,
        ChangeSubject::RetypedColumn(column.to_string()),
        format!("the type of column {column} changed"),
    )
}

fn remasked(column: &str) -> Change {
    Change::new(
        Likely,
        ChangeSubject::RemaskedColumn(column.to_string()),
        format!("the mask of column {column} changed"),
    )
}

fn altered(old: &Column, new: &Column, is_rewritten: bool, is_key: bool, types: TypeRules, changes: &mut Vec<Change>) {
    let name = &new.name;
    if old.name != *name {
        let text = format!("column {} was renamed to {name}", old.name);
        changes.push(Change::new(Certain, ChangeSubject::RenamedColumn(name.clone()), text).keeping_rows(!is_key));
    }
    // Without a rewrite the stored values are the same, but another type may show them differently.
    let is_retyped = if is_rewritten {
        old.kind() != new.kind()
    } else {
        old.type_id != new.type_id && types.is_retyped(old.kind(), new.kind())
    };
    if is_retyped {
        let certainty = if is_rewritten { Likely } else { Possible };
        changes.push(retyped(certainty, name));
    }
    if old.mask != new.mask {
        changes.push(remasked(name));
    }
    // No row may have that label.
    if old.is_relabeled_in(new) {
        let text = format!("an enum value of column {name} was renamed, or its composite type was altered");
        changes.push(Change::new(Likely, ChangeSubject::RelabelledColumn(name.clone()), text).keeping_rows(!is_key));
    }
}

fn added(column: &Column, reused: Option<Certainty>, is_rewritten: bool, may_have_values: bool) -> Option<Change> {
    let name = &column.name;
    if let Some(certainty) = reused {
        let text = format!("column {name} was added again, and copies have the values of the earlier one");
        return Some(Change::new(certainty, ChangeSubject::AddedColumn(name.clone()), text));
    }
    // Some sinks apply a constant default themselves.
    let text = format!("column {name} was added with values for the existing rows");
    (column.is_filled || (is_rewritten && may_have_values)).then(|| Change {
        only_adds_values: !is_rewritten,
        keeps_rows: true,
        ..Change::new(Likely, ChangeSubject::AddedColumn(name.clone()), text)
    })
}

fn key(table: &Table) -> String {
    if table.key.is_empty() {
        return "none".to_owned();
    }
    let name = |number: &i32| table.column(*number).map_or("an excluded column", |column| &column.name);
    format!("({})", table.key.iter().map(name).collect::<Vec<_>>().join(", "))
}

/// Notes in a table's `changes` that the loss of a partition has left the rows in the `remaining` range alone.
pub(crate) fn limit_detachment(remaining: Option<&KeyRange>, changes: &mut [Change]) {
    for change in changes.iter_mut().filter(|change| change.subject == ChangeSubject::DetachedPartition) {
        change.unaffected = remaining.cloned().map(RowScope::of);
    }
}
