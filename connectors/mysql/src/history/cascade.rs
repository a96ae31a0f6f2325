//! Which changes of one table reach another through the actions of foreign keys. InnoDB runs these actions without logging
//! their rows.

use crate::binlog::TableName;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What a foreign key does to the rows that reference a changed row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Nothing,
    Cascade,
    SetNull,
}

impl Action {
    /// Parses the start of a rule as the catalog writes it.
    pub(crate) fn parse(rule: &str) -> Self {
        match () {
            () if rule.starts_with("CASCADE") => Self::Cascade,
            () if rule.starts_with("SET ") => Self::SetNull,
            () => Self::Nothing,
        }
    }
}

/// One column of a foreign key. Column names are in lowercase.
#[derive(Clone, Debug)]
pub(crate) struct Reference {
    pub child: TableName,
    pub constraint: String,
    pub column: String,
    pub parent: TableName,
    pub parent_column: String,
    pub on_delete: Action,
    pub on_update: Action,
}

/// A logged change that may have unlogged effects. It is a stored format.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Trigger {
    pub database: String,
    pub table: String,
    /// The column whose update it is, or `None` for a delete.
    pub column: Option<String>,
}

impl Trigger {
    fn new(table: &TableName, column: Option<&String>) -> Self {
        Self { database: table.database.clone(), table: table.table.clone(), column: column.cloned() }
    }

    pub(crate) fn parent(&self) -> TableName {
        TableName { database: self.database.clone(), table: self.table.clone() }
    }

    fn is_on(&self, table: &TableName) -> bool {
        (&self.database, &self.table) == (&table.database, &table.table)
    }
}

/// Gives the triggers on a table its new name, and its `columns` theirs. Those are keyed by the old ones in lowercase.
pub(super) fn rename_parent(
    triggers: &mut [Trigger],
    from: &TableName,
    to: &TableName,
    columns: &BTreeMap<String, String>,
) {
    for trigger in triggers.iter_mut().filter(|trigger| trigger.is_on(from)) {
        let column = trigger.column.as_ref().map(|name| columns.get(name).unwrap_or(name).to_lowercase());
        *trigger = Trigger::new(to, column.as_ref());
    }
    triggers.sort();
}

/// The changes that reach `table`, also through other tables.
pub(crate) fn triggers(table: &TableName, references: &[Reference]) -> Vec<Trigger> {
    let causes = |reference: &Reference, of_deletes: bool, of_updates: bool| {
        let is_deleted = match reference.on_delete {
            Action::Nothing => false,
            Action::Cascade => of_deletes,
            Action::SetNull => of_updates,
        };
        let is_updated = of_updates && reference.on_update != Action::Nothing;
        let deleted = is_deleted.then(|| Trigger::new(&reference.parent, None));
        deleted.into_iter().chain(is_updated.then(|| Trigger::new(&reference.parent, Some(&reference.parent_column))))
    };
    let own = references.iter().filter(|reference| reference.child == *table);
    let (mut open, mut found): (Vec<_>, _) = (own.flat_map(|own| causes(own, true, true)).collect(), BTreeSet::new());
    while let Some(trigger) = open.pop() {
        if found.insert(trigger.clone()) {
            for reference in references.iter().filter(|reference| trigger.is_on(&reference.child)) {
                open.extend(causes(
                    reference,
                    trigger.column.is_none(),
                    trigger.column.as_ref() == Some(&reference.column),
                ));
            }
        }
    }
    found.into_iter().collect()
}

/// The note about a table with these triggers, as a clause about the table.
pub(crate) fn note(triggers: &[Trigger], is_repaired: bool) -> Option<String> {
    let parents: BTreeSet<_> =
        triggers.iter().map(|trigger| format!("{}.{}", trigger.database, trigger.table)).collect();
    let remedy = if is_repaired {
        "the source finds those rows within seconds; after a backlog, its copies are compared with the whole table"
    } else {
        "change its rows explicitly before those of the parent, or use preset=mirror, which repairs its copies"
    };
    (!parents.is_empty()).then(|| {
        let parents = parents.into_iter().take(5).collect::<Vec<_>>().join(", ");
        format!("the binlog omits the rows that cascading foreign keys delete or update in it after changes of {parents}; {remedy}")
    })
}

#[cfg(test)]
mod tests {
    use super::{Action::*, *};

    #[test]
    fn triggers_follow_their_table_and_its_columns_in_the_order_of_a_scan() {
        let on = |table: &str, column: &str| Trigger {
            database: "d".to_owned(),
            table: table.to_owned(),
            column: Some(column.to_owned()),
        };
        let mut triggers = [on("a", "id"), on("b", "id")];

        let columns = [("id".to_owned(), "Code".to_owned())].into();
        rename_parent(&mut triggers, &on("a", "").parent(), &on("c", "").parent(), &columns);

        assert_eq!(triggers, [on("b", "id"), on("c", "code")]);
    }

    #[test]
    fn actions_are_followed_through_other_tables() {
        let name = |table: &str| TableName { database: "d".to_owned(), table: table.to_owned() };
        let references = [
            ("item", "orders", Cascade, Nothing),
            ("orders", "customer", Cascade, Cascade),
            ("customer", "region", SetNull, Cascade),
            ("tree", "tree", Cascade, Nothing),
            ("plain", "orders", Nothing, Nothing),
        ]
        .map(|(child, parent, on_delete, on_update)| Reference {
            child: name(child),
            constraint: String::new(),
            column: format!("{parent}_id"),
            parent: name(parent),
            parent_column: "id".to_owned(),
            on_delete,
            on_update,
        });
        let of = |table| {
            let short = |trigger: Trigger| format!("{}.{}", trigger.table, trigger.column.unwrap_or_default());
            triggers(&name(table), &references).into_iter().map(short).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(of("item"), "customer. orders.");
        assert_eq!(of("orders"), "customer. customer.id");
        assert_eq!(of("customer"), "region. region.id");
        assert_eq!((of("tree").as_str(), of("plain").as_str()), ("tree.", ""));
    }
}
