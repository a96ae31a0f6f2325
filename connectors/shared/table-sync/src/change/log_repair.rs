//! Chooses what corrects a change log after a migration. Pure.

use crate::{
    change::{Change, ChangeSubject, LogRepair},
    table::{
        identity::{Column, Table},
        type_rules::TypeRules,
    },
};
use std::collections::BTreeSet;

/// The repair that a table needs for a change which may alter any of its rows, if `before` is followed by `after`.
/// `former` has the names of earlier columns.
pub(crate) fn of_table(
    before: Option<&Table>,
    after: &Table,
    former: &BTreeSet<String>,
    types: TypeRules,
) -> LogRepair {
    // The definition of the earlier events is unknown.
    let Some(before) = before else { return LogRepair::Resync };

    if after.row_key().is_empty() || !before.keeps_key_in(after) || before.refiltering_in(after).is_some() {
        return LogRepair::Resync;
    }

    let is_readable = |new: &Column| {
        let Some(old) = before.column_named(&new.name) else {
            return !former.contains(&new.name);
        };

        let rules = before.rules.as_ref().zip(after.rules.as_ref());
        let has_same_mask = rules.is_none_or(|(then, now)| then.masks.get(&old.number) == now.masks.get(&new.number));

        has_same_mask && types.is_readable_as(old.kind(), new.kind())
    };
    if after.columns.iter().all(is_readable) { LogRepair::Compare } else { LogRepair::Resync }
}

/// The repair of one change. `of_table` is the result of [`of_table`].
pub(crate) fn of_change(change: &Change, of_table: LogRepair) -> LogRepair {
    if matches!(change.subject, ChangeSubject::Mixed | ChangeSubject::Mismatched) {
        return LogRepair::Resync;
    }

    // A table that has had only inserts is right, with or without a key, and must not be truncated at an upgrade.
    if change.subject == ChangeSubject::Unchecked {
        return LogRepair::Compare;
    }

    // Such a change gives nearly every row a new value, so a comparison would only add a read.
    if change.keeps_rows && of_table == LogRepair::Compare { LogRepair::Overwrite } else { of_table }
}

/// Whether the catalog shows that any number of rows may have another key now (invariant 15).
pub(crate) fn converts_key(before: &Table, after: &Table) -> bool {
    let is_rewritten = before.is_rewritten_in(after);
    let is_converted = |number: &i32| {
        let Some((old, new)) = before.column(*number).zip(after.column(*number)) else { return false };
        let is_altered = (old.type_id, old.type_modifier) != (new.type_id, new.type_modifier)
            || before.column_versions.get(number) != after.column_versions.get(number);

        (is_rewritten && is_altered) || old.is_relabeled_in(new)
    };

    before.id == after.id && after.key.iter().any(is_converted)
}

/// Whether `new` replaces `old` in a history. The repair of `old` may still be due, so a milder one must not hide it.
pub(crate) fn supersedes(new: &Change, old: &Change) -> bool {
    let severity = |change: &Change| (change.log_repair.is_none(), change.log_repair);
    let keeps_exposure = new.exposes_rows || !old.exposes_rows;
    let keeps_copies = old.is_announced_rename || !new.is_announced_rename;

    let is_same = (&old.subject, old.certainty) == (&new.subject, new.certainty);
    is_same && severity(new) >= severity(old) && keeps_exposure && keeps_copies
}
