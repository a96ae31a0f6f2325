//! Decides what a new table inherits from an earlier one whose rows it may have, although neither an id nor a name connects them.

use super::{
    column::Column,
    rules::Rules,
    table::{Table, live},
};

/// What has happened to the earlier table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// It is accounted for, but a copy may have been swapped in under a name that no scan saw.
    Renamed,
    /// It was dropped, and no table has taken its name.
    Dropped,
    /// It is missing, although the log has no statement for that.
    Vanished,
}

fn has(table: &Table, column: &Column) -> bool {
    live(&table.columns).any(|own| own.is_named(&column.seen.name))
}

/// Whether `new` has all columns of `old`.
pub(super) fn is_copy(new: &Table, old: &Table) -> bool {
    live(&old.columns).all(|column| has(new, column))
}

/// A copy gets the rules of `old`. In any other table, whatever may be hidden is withheld until the user decides. `has_copy` says
/// whether any of the new tables is a copy.
///
/// Tables under a wildcard are dropped routinely, so such a drop casts no doubt on unrelated tables.
pub(super) fn inherit(new: &mut Table, old: &Table, fate: Fate, has_copy: bool, rules: &Rules) {
    let is_open = |is_routine: bool| fate == Fate::Vanished || (fate == Fate::Dropped && !is_routine);
    if let Some(name) = old.exclusion(rules)
        && is_open(rules.excludes_by_wildcard(name.parts()))
    {
        new.exclude_as(name);
        new.suspects.push(name.clone());
        new.is_withheld = true;
    }
    let is_copy = is_copy(new, old);
    let is_alike = live(&new.columns).count() == live(&old.columns).count()
        && live(&old.columns).all(|column| column.is_protected() || has(new, column));
    for hidden in live(&old.columns).filter(|column| column.is_protected()) {
        let is_routine =
            !is_alike && hidden.matched.iter().chain(&hidden.suspects).all(|name| rules.hides_by_wildcard(name));
        let may_be_renamed = (!has_copy || fate == Fate::Vanished) && !has(new, hidden) && is_open(is_routine);
        for column in &mut new.columns {
            let is_namesake = column.is_named(&hidden.seen.name);
            if is_namesake && is_copy {
                column.inherit(hidden, rules);
            } else if is_namesake || (may_be_renamed && !has(old, column)) {
                column.suspect(hidden, rules);
            }
        }
    }
}
