//! Separates the renames of columns from the rest of a migration. Announcements carry them with the columns' numbers, so
//! only a copy that binds its columns by name needs a repair. Pure.

use super::History;
use crate::{
    change::{
        Certainty::{Certain, Likely},
        Change, ChangeSubject, log_repair,
    },
    table::{identity::Table, renames::Renames, type_rules::TypeRules},
};

/// The renames between a history and the next scan of its table.
#[derive(Debug)]
pub(super) struct RenamedColumns {
    /// The history as if its events had always had the new names.
    pub history: History,
    /// The new names by the old ones.
    pub renames: Renames,
    /// What they mean for a copy that binds by name.
    pub changes: Vec<Change>,
}

impl RenamedColumns {
    /// `None` if no name has moved, or if the table has to be resynchronized because a rule hides more (invariant 16).
    pub(super) fn between(known: &History, table: &Table, types: TypeRules) -> Option<Self> {
        let before = known.identity.as_ref().filter(|before| before.id == table.id)?;
        let mut renames = Renames::new();
        let mut changes = Vec::new();

        for column in &table.columns {
            let name = &column.name;
            let subject = || ChangeSubject::RenamedColumn(name.clone());

            match before.column(column.number) {
                Some(old) if old.name != *name => {
                    let change = Change::new(Certain, subject(), format!("column {} was renamed to {name}", old.name));
                    changes.push(change.keeping_rows(!table.key.contains(&column.number)));
                    renames.insert(old.name.clone(), name.clone());
                }
                None if known.announced_renames.contains(name) => {
                    let text = format!("column {name} has the former name of another column");
                    changes.push(Change::new(Likely, subject(), text));
                }
                _ => {}
            }
        }
        if changes.is_empty() || known.is_hidden_further_in(table) {
            return None;
        }

        let by_name = log_repair::of_table(Some(before), table, &known.former, types);
        let announced = |change: Change| Change {
            is_announced_rename: true,
            log_repair: Some(log_repair::of_change(&change, by_name)),
            ..change.unless_empty(table.id)
        };

        let mut history = History { identity: Some(with_names_of(before, table)), ..known.clone() };
        history.former.retain(|name| !known.announced_renames.contains(name));
        history.written.rename(&renames, table);

        Some(Self { history, renames, changes: changes.into_iter().map(announced).collect() })
    }
}

/// `before`, with the names that its columns have in `table`.
fn with_names_of(before: &Table, table: &Table) -> Table {
    let mut renamed = before.clone();
    for column in &mut renamed.columns {
        if let Some(new) = table.column(column.number) {
            column.name.clone_from(&new.name);
        }
    }

    // A column may have taken the name of a dropped one, and must be the first that this name finds.
    renamed.columns.sort_by_key(|column| table.column(column.number).is_none());
    renamed
}
