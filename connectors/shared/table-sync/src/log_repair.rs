//! Chooses what corrects a change log after a migration. Pure.

use crate::{
    change::{Change, LogRepair, MIXED},
    history::History,
    identity::{Column, Table},
    type_rules::TypeRules,
};

/// The repair that a table needs for a change which may alter any of its rows, if `history` is followed by `after`.
pub(crate) fn of_table(history: &History, after: &Table, types: TypeRules) -> LogRepair {
    // The definition of the earlier events is unknown.
    let Some(before) = &history.identity else { return LogRepair::Reload };

    if after.key.is_empty() || before.key_names() != after.key_names() {
        return LogRepair::Reload;
    }

    let is_converted = before.id != after.id || before.is_rewritten_in(after);
    let is_readable = |new: &Column| {
        let Some(old) = before.columns.iter().find(|old| old.name == new.name) else {
            return !history.former.contains(&new.name);
        };

        let has_same_type = (old.type_id, old.type_modifier) == (new.type_id, new.type_modifier);
        let is_unchanged = has_same_type || (!is_converted && old.number == new.number);
        let rules = before.rules.as_ref().zip(after.rules.as_ref());
        let has_same_mask = rules.is_none_or(|(then, now)| then.masks.get(&old.number) == now.masks.get(&new.number));

        has_same_mask && (is_unchanged || (types.unites)(old.kind(), new.kind()))
    };
    if after.columns.iter().all(is_readable) { LogRepair::Compare } else { LogRepair::Reload }
}

/// The repair of one change. `of_table` is the result of [`of_table`].
pub(crate) fn of_change(change: &Change, of_table: LogRepair) -> LogRepair {
    if change.subject == MIXED {
        return LogRepair::Reload;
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

    (&old.subject, old.certainty) == (&new.subject, new.certainty) && severity(new) >= severity(old)
}
