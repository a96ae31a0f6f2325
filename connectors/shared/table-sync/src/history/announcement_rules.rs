//! Decides from a table's history what its announcements say, and which of them have the mark `begin`. Pure.

use super::History;
use crate::{
    change::{Certainty::Likely, Change, ChangeSubject},
    table::{
        identity::{Column, Table},
        outline::{Outline, OutlineColumn},
        revision::Revision,
        type_rules::TypeRules,
        written::Fact,
    },
};

/// Whether readers must keep the previous table until such a change is repaired (invariant 23). This is the policy for
/// both the stream and the scans.
fn needs_begin(subject: &ChangeSubject, has_key: bool) -> bool {
    use ChangeSubject::{AddedColumn, Converted, Key, Mismatched, RenamedColumn, Returned, RetypedColumn, Swapped};

    match subject {
        Swapped | Returned | Converted | RetypedColumn(_) | Key | RenamedColumn(_) | Mismatched => true,
        // With a key, only that column lacks values. Without one, a delete no longer matches its row.
        AddedColumn(_) => !has_key,
        _ => false,
    }
}

/// Whether the sinks that follow announcements are wrong after this change.
fn needs_repair(change: &Change) -> bool {
    change.certainty >= Likely && !change.is_announced_rename
}

/// Whether a scan that has found `table` and these `changes` shows the topic of `known` to be wrong.
pub(super) fn is_scan_fault(known: &History, table: &Table, changes: &[Change]) -> bool {
    // A source that reads the new table by itself records no change for it.
    let is_swapped = known.identity.as_ref().is_some_and(|before| before.id != table.id);
    let replacement =
        if known.is_gone { Some(ChangeSubject::Returned) } else { is_swapped.then_some(ChangeSubject::Swapped) };

    let likely = changes.iter().filter(|change| needs_repair(change)).map(|change| &change.subject);
    likely.chain(&replacement).any(|subject| needs_begin(subject, !table.row_key().is_empty()))
}

/// Whether events with this outline make the topic wrong, as far as the last scan shows.
pub(super) fn is_stream_fault(history: &History, outline: &Outline, types: TypeRules) -> bool {
    streamed_changes(history, outline, types).iter().any(|subject| needs_begin(subject, history.has_key()))
}

/// The changes that the next scan is expected to record.
fn streamed_changes(history: &History, outline: &Outline, types: TypeRules) -> Vec<ChangeSubject> {
    let Some(table) = &history.identity else {
        // A backlog still has the events of the table that is gone.
        let is_other = history.findings.former_id.zip(outline.id).is_some_and(|(former, id)| former != id);
        return Vec::from_iter(is_other.then_some(ChangeSubject::Returned));
    };

    // Rows from before a publication switched to the root table have the id of their partition.
    if outline.id.is_some_and(|id| id != table.id && !table.files.contains_key(&id)) {
        return vec![ChangeSubject::Swapped];
    }

    let files = table.files.get(&table.id).zip(outline.file.filter(|_| outline.id == Some(table.id)));
    let is_rewritten = files.is_some_and(|(old, new)| *old != new);
    let of_column = |column: &OutlineColumn| {
        let name = column.name.clone();
        let numbered = column.number.and_then(|number| table.column(number));

        match numbered.or_else(|| table.column_named(&name)) {
            _ if is_explained(history, &column.fact()) && numbered.is_none_or(|old| old.name == name) => None,
            None => column.may_be_filled.then_some(ChangeSubject::AddedColumn(name)),
            Some(old) if old.name != name => Some(ChangeSubject::RenamedColumn(name)),
            Some(old) => {
                let is_retyped = is_rewritten || !types.is_readable_as(old.kind(), column.kind);
                is_retyped.then_some(ChangeSubject::RetypedColumn(name))
            }
        }
    };

    let mut changes: Vec<_> = outline.columns.iter().filter_map(of_column).collect();
    changes.extend((is_rewritten && outline.is_file_logical).then_some(ChangeSubject::Converted));
    changes.extend(outline.row_key.iter().filter(|key| !is_explained(history, key)).map(|_| ChangeSubject::Key));
    changes
}

/// Whether the last scan has found this, or has reported that earlier events had it.
fn is_explained(history: &History, fact: &Fact) -> bool {
    history.identity.as_ref().is_some_and(|table| history.written.is_known(fact, table))
}

/// Whether the announcement of `table` may differ from that of `known`. An identity that was too large to store counts as
/// unchanged, and so do the members that an earlier release has not stored.
pub(super) fn is_redescribed(known: &History, topic: &str, table: &Table) -> bool {
    if known.is_gone || known.topic != topic {
        return true;
    }
    let Some(before) = &known.identity else { return false };

    let is_same = |(old, new): (&Column, &Column)| {
        let has_same_labels = old.labels.is_empty() || old.labels == new.labels;
        old.number == new.number && old.name == new.name && old.kind() == new.kind() && has_same_labels
    };
    let has_same_columns =
        before.columns.len() == table.columns.len() && before.columns.iter().zip(&table.columns).all(is_same);
    let has_same_masks =
        before.rules.as_ref().zip(table.rules.as_ref()).is_none_or(|(old, new)| old.masks == new.masks);
    let has_same_rows = before.id == table.id && before.keeps_key_in(table) && before.refiltering_in(table).is_none();

    !(has_same_columns && has_same_masks && has_same_rows)
}

/// Whether events with this outline have nothing that the last scan has not seen.
pub fn fits_scan(history: &History, outline: &Outline) -> bool {
    let Some(table) = &history.identity else { return !history.is_gone };

    let mut facts = outline.columns.iter().map(OutlineColumn::fact).chain(outline.row_key.clone());
    outline.id.is_none_or(|id| id == table.id || table.files.contains_key(&id))
        && facts.all(|fact| is_explained(history, &fact))
}

/// Whether an outline has exactly the columns of the last scan, and that scan has nothing to say about earlier ones.
pub fn says_all(history: &History, outline: &Outline) -> bool {
    let is_same = |table: &Table| {
        let has_column = |column: &OutlineColumn| column.fact().holds_for(table);
        outline.id == Some(table.id)
            && table.columns.len() == outline.columns.len()
            && outline.columns.iter().all(has_column)
            && outline.row_key.as_ref().is_some_and(|key| key.holds_for(table))
    };
    history.former.is_subset(&history.announced_renames) && history.identity.as_ref().is_some_and(is_same)
}

/// The changes after a revision that need a repair.
fn unrepaired(history: &History, repaired_until: Revision) -> impl Iterator<Item = &Change> {
    history.changes.iter().filter(move |change| needs_repair(change) && change.revision > repaired_until)
}

/// Whether no change after this revision needs a repair.
pub fn is_repaired(history: &History, repaired_until: Revision) -> bool {
    unrepaired(history, repaired_until).next().is_none()
}

/// The former columns whose values no row needs, once the stream has reached the last scan.
pub fn former_columns(history: &History, outline: &Outline, repaired_until: Revision) -> Vec<String> {
    let Some(table) = &history.identity else { return Vec::new() };

    // The rows have yet to be sent under a column's new name, and the first partition may be archived before that.
    let awaits_rows = has_unannounced_rename(history, repaired_until);
    if history.has_archive || awaits_rows {
        return Vec::new();
    }

    // The stream shows the return of a name before a scan does. A sink may ignore its case.
    let used = || {
        let scanned = table.columns.iter().map(|column| &column.name).chain(&history.announced);
        scanned.chain(outline.columns.iter().map(|column| &column.name))
    };
    let dropped = history.former.difference(&history.announced_renames);
    dropped.filter(|name| !used().any(|other| other.eq_ignore_ascii_case(name))).cloned().collect()
}

/// Whether a column was renamed after this revision, and all sinks need its values again.
pub fn has_unannounced_rename(history: &History, repaired_until: Revision) -> bool {
    unrepaired(history, repaired_until).any(|change| matches!(change.subject, ChangeSubject::RenamedColumn(_)))
}
