//! Decides the steps that bring a table to a description, for every database and without I/O.
//!
//! All descriptions here have the target's names and types. Each step comes with the state that is true after it, so that
//! planning again from any of these states gives the remaining steps.

use crate::{
    Backend,
    sink::{
        naming::TableName,
        route::{key_columns, table_of},
    },
};
use levada_connector_api::Diagnostic;
use levada_table_format::records::{ColumnDescription, DeclaredType, Description, counterpart};
use levada_table_sync::target::{
    follower::is_replay,
    schema_change::{Changes, order_renames},
};
use serde::{Deserialize, Serialize};

/// How much of a kept column's name remains before its suffix. PostgreSQL allows 63 bytes.
const KEPT_NAME_BYTES: usize = 48;

/// A column as the sink would create it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    /// Its name.
    pub name: String,
    /// Its type in the target's SQL.
    pub sql_type: String,
    /// Whether it is `NOT NULL`.
    pub not_null: bool,
    /// Its value in the existing rows if it is added, in PostgreSQL's text format.
    pub initial: Option<String>,
}

impl Definition {
    /// Its clause in `CREATE TABLE`.
    pub fn sql(&self, backend: Backend) -> String {
        format!("{} {}{}", backend.quote(&self.name), self.sql_type, if self.not_null { " NOT NULL" } else { "" })
    }
}

/// A table as the catalog has it.
#[derive(Clone, Debug, Default)]
pub struct Actual {
    /// Its columns, in order.
    pub columns: Vec<ActualColumn>,
    /// The columns of its primary key.
    pub key: Vec<String>,
    /// Whether a foreign key that applies to the sink's writes references it, so that it cannot be emptied.
    pub is_referenced: bool,
    /// A risk that the health has to show while the table is written.
    pub notice: Option<Diagnostic>,
}

/// A column of an [`Actual`] table.
#[derive(Clone, Debug, Default)]
pub struct ActualColumn {
    /// Its name.
    pub name: String,
    /// Whether it has a `NOT NULL` constraint that can be dropped.
    pub not_null: bool,
    /// Whether the database computes it.
    pub generated: bool,
    /// The type to which a value of another column must be cast, if the database does not convert it.
    pub cast: Option<String>,
}

/// A change of a table's definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Alteration {
    /// Gives the table another name.
    Rename(TableName),
    /// Drops, renames and adds columns.
    Columns {
        /// The columns to drop, by their former names.
        dropped: Vec<String>,
        /// Simultaneous renames, as (from, to).
        renamed: Vec<(String, String)>,
        /// The same renames, in an order in which they can run one by one after the drops.
        ordered: Vec<(String, String)>,
        /// The columns to add.
        added: Vec<Definition>,
    },
    /// Changes a column's type. Values that cannot be cast become null, unless the column is part of the primary key.
    Retype {
        /// The column.
        name: String,
        /// Its new type.
        sql_type: String,
        /// Whether it is part of the primary key.
        is_key: bool,
    },
    /// Drops `NOT NULL` from columns.
    AllowNull(Vec<String>),
    /// Sets `NOT NULL` on columns that have no nulls.
    ForbidNull(Vec<String>),
    /// Drops the primary key.
    DropKey,
    /// Adds a primary key.
    AddKey(Vec<String>),
}

/// One step of a [`Plan`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Create(Vec<Definition>, Vec<String>),
    Alter(Alteration),
    /// Deletes all rows, within the transaction that refills the table.
    Clear,
    /// Replaces the rows by those of the staging table. With a key, rows that remain are updated in place, so that they keep
    /// the values of columns that the source lacks.
    Refill {
        key: Vec<String>,
    },
}

/// What the sink knows about a table. It is a stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Tracked {
    /// It also has the columns that the sink has kept.
    pub description: Description,
    /// Whether the sink created the table.
    pub created: bool,
}

/// The table that a row schema asks for.
pub(super) struct Wanted {
    pub description: Description,
    /// Also has the columns of fields that no description covers, which are matched by name.
    pub columns: Vec<Definition>,
}

/// What a plan may do.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    pub backend: Backend,
    /// Whether columns are dropped from a table that the sink created.
    pub drops: bool,
    /// Whether the plan ends a resynchronization.
    pub refills: bool,
}

/// Whether DDL can be rolled back.
pub(super) fn is_transactional(backend: Backend) -> bool {
    matches!(backend, Backend::Postgres | Backend::Sqlite)
}

/// Whether the database takes two names for the same column.
pub(super) fn is_same_column(backend: Backend, one: &str, other: &str) -> bool {
    one == other || backend != Backend::Postgres && one.eq_ignore_ascii_case(other)
}

/// The steps for one table.
#[derive(Debug)]
pub(super) struct Plan {
    /// Each step with the state after it.
    pub steps: Vec<(Step, Tracked)>,
    /// The state at the end.
    pub result: Tracked,
    /// The wanted columns that are written, each with its name in the table.
    pub mapping: Vec<(String, String)>,
    /// The table's columns that replayed records do not write, because they have another type now.
    pub unwritten: Vec<String>,
    /// The columns that the source has lost, and that stay only because the sink did not create the table.
    pub spared: Vec<String>,
}

/// Why records cannot be written by key.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum OtherKey {
    /// They are replayed, and a later resynchronization replaces them.
    Superseded,
    /// The key changed without a resynchronization.
    Unannounced,
}

impl Plan {
    fn new(result: Tracked, wanted: &Wanted) -> Self {
        let mapping = wanted.columns.iter().map(|column| (column.name.clone(), column.name.clone())).collect();
        Self { steps: Vec::new(), result, mapping, unwritten: Vec::new(), spared: Vec::new() }
    }

    /// Whether it has steps for a table that may have rows.
    pub(super) fn changes_existing_table(&self) -> bool {
        self.steps.first().is_some_and(|(step, _)| !matches!(step, Step::Create(..)))
    }

    fn push(&mut self, step: Step) {
        self.steps.push((step, self.result.clone()));
    }

    fn alter_any(&mut self, alteration: fn(Vec<String>) -> Alteration, columns: Vec<String>) {
        if !columns.is_empty() {
            self.push(Step::Alter(alteration(columns)));
        }
    }
}

/// Plans a table that does not exist.
pub(super) fn create(wanted: &Wanted, rules: Rules) -> Plan {
    let mut plan = Plan::new(Tracked { description: wanted.description.clone(), created: true }, wanted);
    plan.push(Step::Create(wanted.columns.clone(), key_names(&wanted.description)));
    if rules.refills {
        plan.push(Step::Refill { key: Vec::new() });
    }
    plan
}

/// Plans a table that exists. One that is not tracked yet is adopted: its columns are matched by name.
pub(super) fn follow(
    stored: Option<&Tracked>,
    actual: &Actual,
    wanted: &Wanted,
    rules: Rules,
) -> Result<Plan, OtherKey> {
    let adopted = Tracked { description: wanted.description.clone(), created: false };
    let planner = Planner { stored: stored.unwrap_or(&adopted), actual, wanted, rules };
    if is_replay(&planner.stored.description, &wanted.description) { planner.replay() } else { planner.advance() }
}

/// The columns that the target generates although their source no longer does, by their present names.
pub(super) fn only_generated_in_target(stored: Option<&Tracked>, actual: &Actual, new: &Description) -> Vec<String> {
    let Some(generated) = &new.generated else { return Vec::new() };
    let old = stored.map_or(new, |tracked| &tracked.description);
    if is_replay(old, new) {
        return Vec::new();
    }

    let ordinary = new.columns.iter().filter(|column| !generated.contains(&column.number));
    let names = ordinary.filter_map(|column| Some(&counterpart(old, new, column)?.name));
    names.filter(|name| actual.columns.iter().any(|own| own.generated && own.name == **name)).cloned().collect()
}

/// The columns that a sink has written and `stored`, and whose values the `source` now excludes.
pub(super) fn kept_exclusions<'a>(stored: &'a Description, source: &Description) -> Vec<&'a str> {
    let kept =
        stored.columns.iter().filter(|column| stored.id == source.id && source.excluded.contains(&column.number));
    kept.map(|column| column.name.as_str()).collect()
}

/// Whether a column has the type of an `older` one, or only more labels or characters.
fn takes_values(now: &ColumnDescription, older: &ColumnDescription) -> bool {
    let is_wider = |(now, older): (&DeclaredType, &DeclaredType)| {
        let length = |it: &DeclaredType| it.arguments.first().and_then(|length| length.parse::<u32>().ok());
        let is_alike = (&now.name, &now.charset, &now.collation, now.is_array)
            == (&older.name, &older.charset, &older.collation, older.is_array);
        match (&now.labels, &older.labels) {
            (Some(labels), Some(former)) => is_alike && labels.iter().filter(|label| former.contains(label)).eq(former),
            _ => is_alike && now.name == "varchar" && length(now) >= length(older),
        }
    };
    now.sql_type == older.sql_type || now.declared.as_ref().zip(older.declared.as_ref()).is_some_and(is_wider)
}

pub(super) fn key_names(description: &Description) -> Vec<String> {
    key_columns(description).map(|column| column.name.clone()).collect()
}

struct Planner<'a> {
    stored: &'a Tracked,
    actual: &'a Actual,
    wanted: &'a Wanted,
    rules: Rules,
}

impl Planner<'_> {
    fn same(&self, one: &str, other: &str) -> bool {
        is_same_column(self.rules.backend, one, other)
    }

    fn column(&self, name: &str) -> Option<&ActualColumn> {
        self.actual.columns.iter().find(|column| self.same(&column.name, name))
    }

    fn is_in_actual_key(&self, name: &str) -> bool {
        self.actual.key.iter().any(|key| self.same(key, name))
    }

    fn has_key(&self, names: &[String]) -> bool {
        names.len() == self.actual.key.len() && names.iter().all(|name| self.is_in_actual_key(name))
    }

    fn is_required(&self, name: &str) -> bool {
        self.wanted.columns.iter().any(|column| column.name == name && column.not_null)
    }

    /// Maps older records to today's columns. A column with another type now may not take their values, and is left out.
    fn replay(&self) -> Result<Plan, OtherKey> {
        let (today, older) = (&self.stored.description, &self.wanted.description);
        let changes = Changes::between(older, today);
        let retyped = || changes.retyped().filter(|(old, now)| !takes_values(now, old));
        if changes.key_changed || retyped().any(|(old, _)| older.key.contains(&old.number)) {
            return Err(OtherKey::Superseded);
        }
        let mut plan = Plan::new(self.stored.clone(), self.wanted);
        plan.unwritten = retyped().map(|(_, now)| now.name.clone()).collect();
        plan.mapping.retain_mut(|(own, target)| match older.columns.iter().find(|column| column.name == *own) {
            None => self.column(own).is_some(),
            Some(column) => counterpart(today, older, column)
                .filter(|now| takes_values(now, column) && self.column(&now.name).is_some())
                .inspect(|now| target.clone_from(&now.name))
                .is_some(),
        });
        // Otherwise a row from before the constraint would stop the table for ever.
        let is_filled = |name: &str| plan.mapping.iter().any(|(own, target)| target == name && self.is_required(own));
        let blocking = (today.columns.iter().map(|column| column.name.clone()))
            .filter(|name| !is_filled(name) && !self.is_in_actual_key(name))
            .filter(|name| self.column(name).is_some_and(|column| column.not_null))
            .collect();
        plan.alter_any(Alteration::AllowNull, blocking);
        if self.rules.refills {
            plan.push(Step::Refill { key: key_names(today) });
        }
        Ok(plan)
    }

    fn advance(&self) -> Result<Plan, OtherKey> {
        let (old, new, refills) = (&self.stored.description, &self.wanted.description, self.rules.refills);
        let (changes, new_key) = (Changes::between(old, new), key_names(new));
        if changes.key_changed && !refills && !self.has_key(&new_key) {
            return Err(OtherKey::Unannounced);
        }
        let is_key_retyped = changes.retyped().any(|(_, column)| new.key.contains(&column.number));
        let is_transactional = is_transactional(self.rules.backend);
        let rekeys = refills && (changes.key_changed || is_key_retyped && !is_transactional);
        let drops_key = rekeys && !old.key.is_empty() && self.has_key(&key_names(old));
        let has_own_columns = self.actual.columns.len() > changes.matched.len();
        let merges = !changes.key_changed && !is_key_retyped && (has_own_columns || self.actual.is_referenced);
        let merge_key = if merges { new_key.clone() } else { Vec::new() };

        let mut plan = Plan::new(self.stored.clone(), self.wanted);
        if refills && is_transactional && merge_key.is_empty() {
            plan.push(Step::Clear);
        }
        if rekeys {
            plan.result.description.key.clear();
        }
        if drops_key {
            plan.push(Step::Alter(Alteration::DropKey));
        }
        if changes.table_renamed {
            (plan.result.description.schema, plan.result.description.name) = (new.schema.clone(), new.name.clone());
            plan.push(Step::Alter(Alteration::Rename(table_of(new))));
        }
        let before = self.columns(&changes, rekeys, &mut plan);
        let stays_in_key = |name: &str| !drops_key && self.is_in_actual_key(name);
        let blocking =
            before.iter().filter(|(now, was)| was.not_null && !self.is_required(now) && !stays_in_key(&was.name));
        plan.alter_any(Alteration::AllowNull, blocking.map(|(now, _)| now.clone()).collect());
        for (index, column) in new.columns.iter().enumerate() {
            let tracked = &mut plan.result.description.columns[index];
            tracked.chosen_for = column.chosen_for;
            if std::mem::replace(&mut tracked.sql_type, column.sql_type.clone()) != column.sql_type {
                let is_key = !rekeys && new.key.contains(&column.number);
                let (name, sql_type) = (column.name.clone(), column.sql_type.clone());
                plan.push(Step::Alter(Alteration::Retype { name, sql_type, is_key }));
            }
        }
        if refills {
            plan.push(Step::Refill { key: merge_key });
        }
        plan.result.description.key.clone_from(&new.key);
        if rekeys && (drops_key || !self.has_key(&new_key)) {
            plan.alter_any(Alteration::AddKey, new_key);
        }
        if self.stored.created && (refills || old.version != new.version) {
            let required = self.wanted.columns.iter().filter(|column| column.not_null);
            plan.alter_any(Alteration::ForbidNull, required.map(|column| column.name.clone()).collect());
        }
        plan.result.description.version = new.version;
        Ok(plan)
    }

    /// Plans the drops, renames and additions. Returns the tracked columns that stay, each by its new name.
    fn columns(&self, changes: &Changes<'_>, rekeys: bool, plan: &mut Plan) -> Vec<(String, &ActualColumn)> {
        let (old, new) = (&self.stored.description, &self.wanted.description);
        let exists = |column: &&ColumnDescription| self.column(&column.name).is_some();
        let drops = self.rules.drops && self.stored.created;
        // The columns of a replaced table end with its rows.
        let is_replaced = self.rules.refills && old.id != new.id;
        let is_lost = |column: &ColumnDescription| is_replaced || changes.dropped.contains(&column);
        let (dropped, kept): (Vec<_>, Vec<_>) =
            (changes.dropped.iter().chain(&changes.omitted).copied()).partition(|column| drops && is_lost(column));
        let dropped: Vec<_> = dropped.iter().copied().filter(exists).map(|column| column.name.clone()).collect();

        // A tracked column that the table lacks was renamed by hand, or is added again.
        let mut stays: Vec<(String, &ActualColumn)> = (changes.matched.iter())
            .filter_map(|(was, now)| Some((now.name.clone(), self.column(&was.name)?)))
            .collect();
        let mut columns = new.columns.clone();
        for column in &mut columns {
            if let Some(was) = counterpart(old, new, column).filter(exists) {
                column.sql_type.clone_from(&was.sql_type);
                column.chosen_for = was.chosen_for;
            }
        }
        let is_wanted = |name: &str| self.wanted.columns.iter().any(|column| self.same(&column.name, name));
        for column in kept {
            let Some(was) = self.column(&column.name) else { continue };
            let mut name = column.name.clone();
            if is_wanted(&name) {
                let stem: String =
                    name.char_indices().take_while(|(at, _)| *at < KEPT_NAME_BYTES).map(|(_, letter)| letter).collect();
                let is_taken = |name: &str| {
                    is_wanted(name) || self.column(name).is_some() || stays.iter().any(|(other, _)| other == name)
                };
                let mut names = (1..=u16::MAX).map(|count| format!("{stem}_old{count}"));
                name = names.find(|name| !is_taken(name)).unwrap_or(name);
            }
            if self.rules.drops && is_lost(column) && old.version != new.version {
                plan.spared.push(name.clone());
            }
            // A negative number belongs to no column of the source.
            let number = if old.id == new.id { column.number } else { -(columns.len() as i32) - 1 };
            columns.push(ColumnDescription { number, name: name.clone(), ..column.clone() });
            stays.push((name, was));
        }

        let is_tracked = |was: &ActualColumn| old.columns.iter().any(|column| self.same(&column.name, &was.name));
        let mut added = Vec::new();
        for column in &self.wanted.columns {
            match self.column(&column.name).filter(|was| !is_tracked(was)) {
                _ if stays.iter().any(|(name, _)| *name == column.name) => {}
                Some(untracked) => stays.push((column.name.clone(), untracked)),
                None => {
                    let not_null = column.not_null && column.initial.is_some() && self.stored.created;
                    added.push(Definition { not_null, ..column.clone() });
                }
            }
        }
        let is_renamed = |(now, was): &&(String, &ActualColumn)| {
            !self.same(now, &was.name) || changes.renamed().any(|(_, column)| column.name == *now) && *now != was.name
        };
        let renamed: Vec<_> =
            stays.iter().filter(is_renamed).map(|(now, was)| (was.name.clone(), now.clone())).collect();

        let key = if rekeys { Vec::new() } else { new.key.clone() };
        plan.result.description = Description { version: old.version, columns, key, ..new.clone() };
        // In one step, a drop, a rename and an addition could leave the same names, and [`names_after`] would show nothing.
        let added_later = if renamed.is_empty() { Vec::new() } else { std::mem::take(&mut added) };
        for (dropped, renamed, added) in [(dropped, renamed, added), (Vec::new(), Vec::new(), added_later)] {
            if !(dropped.is_empty() && renamed.is_empty() && added.is_empty()) {
                let ordered = order_renames(renamed.clone(), |name| self.column(name).is_some());
                plan.push(Step::Alter(Alteration::Columns { dropped, renamed, ordered, added }));
            }
        }
        stays
    }
}

/// The names of a table's columns after a step that is not safe to repeat. They show after a crash whether it has run.
pub(super) fn names_after(step: &Step, before: &[String]) -> Option<Vec<String>> {
    let names = |columns: &[Definition]| columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>();
    let after = match step {
        Step::Create(columns, _) => names(columns),
        Step::Alter(Alteration::Columns { dropped, renamed, added, .. }) => {
            let now = |name: &String| renamed.iter().find(|(from, _)| from == name).map_or(name, |(_, to)| to).clone();
            before.iter().filter(|name| !dropped.contains(name)).map(now).chain(names(added)).collect()
        }
        _ => return None,
    };
    // Dropping the last column and adding it again can be repeated.
    (after != before).then_some(after)
}
