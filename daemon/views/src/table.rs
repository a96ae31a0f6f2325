//! What a query must know about a table: its present columns, and where its target has their values. Pure.

use crate::{
    Past,
    beginning::{Beginning, UNSTORED},
    conversion,
    eras::{self, Era, Field, name_of},
    returning_names::{self, ReturningName},
    scope::{ADDED, OLD_ROW},
    sql::{distinct, unused_name},
};
use levada_connector_api::{Schema, SchemaType, SourceOffset};
use levada_status::time::TablePeriods;
use levada_table_format::records::{
    ColumnDescription, Conversion, Description, Descriptions, EarlierEvents, PastStart, StoredColumn,
    StoredDescription, StoredSchema,
};
use levada_table_sync::history::History;
use serde::Deserialize;
use std::collections::BTreeSet;

/// What a query must know about a table.
#[derive(Clone, Debug, Default)]
pub struct LogQuery {
    /// The columns that its events have now, in their order.
    pub(crate) columns: Vec<Column>,
    /// Whether the key of its records identifies a row.
    pub(crate) has_key: bool,
    /// At least one, the oldest first.
    pub(crate) eras: Vec<Era>,
    /// All names that its target is known to have, including those of dropped columns.
    pub(crate) known_names: BTreeSet<String>,
    /// The records that may have any type.
    pub(crate) unknown_types: Option<UnknownTypes>,
    /// How it is known that its target has those columns.
    pub(crate) basis: Basis,
    /// When its key has last changed.
    pub(crate) rekeying: Option<Rekeying>,
    /// Whether its target has rows that no resend has written again.
    pub(crate) is_archive: bool,
    /// Whether a column has PostgreSQL's type `json`, which accepts documents that DuckDB rejects.
    pub(crate) has_json: bool,
    /// How far back its changes fit its present key and masks.
    pub(crate) beginning: Beginning,
    /// The column that cannot be followed back beyond a new table id.
    pub(crate) returning_name: Option<ReturningName>,
    /// Whether its rows lack a column of the key, or its source has yet to find out whether the key is nullable.
    pub has_unknown_key: bool,
}

/// A column of a [`LogQuery`].
#[derive(Clone, Debug)]
pub(crate) struct Column {
    /// Its present name.
    pub name: String,
    /// See [`StoredColumn::identity`].
    pub identity: u32,
    /// The name under which DuckDB reads its present values.
    pub stored: String,
    /// Whether it is in the key of the records, even if that is nullable.
    pub is_key: bool,
    /// Every name that the descriptions have given its field.
    pub field_names: BTreeSet<String>,
    /// The other names under which the records before the first description may have its values.
    pub former_names: Vec<String>,
    /// What those records may need for the type of that description.
    pub first_conversion: Option<Conversion>,
    /// What the values of an earlier type may need for the present one.
    pub conversion: Option<Conversion>,
}

/// Records whose types no description has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnknownTypes {
    /// All before this offset.
    Before(i64),
    /// Those before the last truncation that precedes this offset.
    Superseded(i64),
}

/// What a [`LogQuery`] was built from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Basis {
    /// The descriptions of its target, up to the one at this offset.
    Target(i64),
    /// Its source's offset, because nothing has been announced.
    #[default]
    Source,
    /// The same, although its source has announced it. So its target may still have other names.
    SourceAhead,
    /// The declaration of a stream application, whose target gets a new column only with the next row.
    Declaration,
}

/// The place of a change of the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rekeying {
    Offset(i64),
    /// In milliseconds since the epoch.
    Time(i64),
}

impl LogQuery {
    /// Joins a table's offset in a CDC source with what a sink's target has `stored`. If the source `was_reset`, the target
    /// may have older records than the offset knows. `None` if neither has the table's definition.
    pub fn of_table(offset: &SourceOffset, stored: Option<&Descriptions>, was_reset: bool) -> Option<Self> {
        let history = History::deserialize(offset).ok()?;
        let previous = history.previous_description();
        let is_json = |column: &ColumnDescription| matches!(column.sql_type.as_str(), "json" | "json[]");
        let has_json = previous.as_ref().is_some_and(|previous| previous.columns.iter().any(is_json));

        let mut table = if let Some(stored) = stored.filter(|stored| stored.last_with_columns().is_some()) {
            let mut table = Self::of(stored, was_reset)?;
            table.basis = Basis::Target(stored.last()?.offset);

            // Archiving begins without a change of the columns.
            table.is_archive |= history.has_archive;
            table
        } else {
            let is_announced = history.last_announced.version > 0;
            let mut table = Self::of(&unstored(previous?), was_reset || is_announced)?;
            table.basis = if is_announced { Basis::SourceAhead } else { Basis::Source };

            // Releases up to 0.3.0 have not stored whether a key is nullable.
            table.has_unknown_key |= history.previous_table()?.log.is_none();
            table
        };

        if !table.has_key {
            let key = history.previous_table().map(|table| table.key_names()).unwrap_or_default();
            table.columns.iter_mut().for_each(|column| column.is_key = key.contains(&column.name.as_str()));
        }
        Some(Self { has_json, ..table })
    }

    /// The table of a stream application's results. If it `was_reset`, earlier files may have other types.
    pub fn of_results(columns: &[String], key: &[String], was_reset: bool) -> Self {
        let describe =
            |(name, number): (&String, i32)| ColumnDescription { number, name: name.clone(), ..Default::default() };
        let columns: Vec<_> = columns.iter().zip(1..).map(describe).collect();
        let key = columns.iter().filter(|column| key.contains(&column.name)).map(|column| column.number).collect();

        let start = if was_reset { PastStart::LastTruncation } else { PastStart::First };
        let earlier = Some(EarlierEvents { is_redefined: was_reset, start, ..EarlierEvents::default() });

        let table = Self::of(&unstored(Description { columns, key, earlier, ..Description::default() }), false);
        Self { basis: Basis::Declaration, ..table.unwrap_or_default() }
    }

    pub(crate) fn of(descriptions: &Descriptions, was_reset: bool) -> Option<Self> {
        let list: Vec<_> = descriptions.list.iter().filter(|stored| !stored.description.is_gone).collect();
        let first = *list.first()?;
        let last = *list.last()?;
        let has_key = !last.description.key.is_empty();

        let known = first.description.earlier.as_ref().filter(|_| !descriptions.is_trimmed);
        let earlier = known.cloned().unwrap_or_default();
        let stored_name = |name: &String| stored_name(name, !first.description.key.is_empty());
        let former: Vec<_> = earlier.former.iter().chain(earlier.names.values().flatten()).map(stored_name).collect();
        let eras = eras::of(&list, &former);

        let column = |stored: &StoredColumn| {
            let first_name = first.column(stored.identity).and_then(|then| name_of(first, then));
            let former_names = first_name.and_then(|name| earlier.names.get(name)).into_iter().flatten();
            let fields = list.iter().filter_map(|then| then.column(stored.identity));

            Some(Column {
                name: name_of(last, stored)?.clone(),
                identity: stored.identity,
                stored: eras.last()?.fields.get(&stored.identity)?.read_as.clone(),
                is_key: last.description.key.contains(&stored.number),
                field_names: fields.map(|then| then.field.clone()).collect(),
                former_names: former_names.map(stored_name).collect(),
                first_conversion: first_name.and_then(|name| earlier.conversions.get(name)).copied(),
                conversion: conversion::to_type_of(stored),
            })
        };
        let columns = last.columns.iter().map(column).collect::<Option<_>>()?;

        // A rename and a change of type in one migration have not counted as a redefinition.
        let is_redefined = earlier.is_redefined || was_reset || !earlier.names.is_empty();
        let unknown_types = match known {
            _ if first.offset == 0 => None,
            Some(_) => is_redefined.then_some(UnknownTypes::Superseded(first.offset)),
            None => Some(UnknownTypes::Before(first.offset)),
        };

        let stored_names = eras.iter().flat_map(|era| era.fields.values()).map(|field| field.read_as.clone());
        Some(Self {
            columns,
            has_key,
            known_names: stored_names.chain(former).collect(),
            eras,
            unknown_types,
            basis: Basis::default(),
            rekeying: rekeyed_at(descriptions).map(Rekeying::Offset).or_else(|| unannounced_rekeying(&earlier)),
            is_archive: last.description.is_archive,
            has_json: false,
            beginning: Beginning::of(descriptions, was_reset),
            returning_name: returning_names::last(descriptions),
            has_unknown_key: last.description.key.iter().any(|number| last.column_numbered(*number).is_none()),
        })
    }

    /// Whether some columns identify its rows.
    pub fn has_key(&self) -> bool {
        self.has_key
    }

    /// The names of its columns.
    pub fn columns(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().map(|column| column.name.as_str())
    }

    /// Gives up those of its `periods` for which its changes do not fit its present key and masks.
    pub fn restrict(&self, periods: &mut TablePeriods) {
        self.beginning.restrict(periods);
    }

    /// Shows no state from before this time, in milliseconds since the epoch.
    pub fn begin_at(&mut self, time_ms: i64) {
        self.beginning.since_ms = self.beginning.since_ms.max(Some(time_ms));
    }

    /// Why its changes cannot show this `past`, as a clause.
    pub fn obstacle(&self, past: Past) -> Option<&'static str> {
        (!self.has_key && !matches!(past, Past::AsOf { .. })).then_some("it has no key that identifies a row over time")
    }

    /// Why it is unknown which values one of its columns had at this time, as a clause. [`Self::restrict`] excludes such times.
    pub fn doubt_at(&self, time_ms: i64) -> Option<String> {
        let name = self.returning_name.as_ref().filter(|name| time_ms < name.time_ms)?;
        Some(format!(
            "a rename may have been undone since, so it is unknown which earlier column is now {}",
            name.column
        ))
    }

    /// The names of its columns in a view.
    pub(crate) fn view_names(&self) -> Vec<String> {
        distinct(self.columns().map(str::to_owned))
    }

    /// The names under which DuckDB reads their present values.
    pub(crate) fn stored_names(&self) -> Vec<String> {
        self.columns.iter().map(|column| column.stored.clone()).collect()
    }

    /// A name for the file of a row that none of its columns has.
    pub(crate) fn file_column(&self) -> String {
        unused_name("__file", &self.known_names.iter().cloned().collect::<Vec<_>>())
    }

    /// The field of a column in each era that has it, with the era's index.
    pub(crate) fn fields(&self, column: &Column) -> impl Iterator<Item = (usize, &Field)> {
        let identity = column.identity;
        self.eras.iter().enumerate().filter_map(move |(index, era)| Some((index, era.fields.get(&identity)?)))
    }

    /// Whether DuckDB could misread its files if it united all of them by name.
    pub(crate) fn has_mixed_files(&self) -> bool {
        self.eras.len() > 1
            || self.unknown_types.is_some()
            || self.columns.iter().any(|column| column.first_conversion.is_some())
    }
}

/// The name that a change log gives the field of a column.
fn stored_name(name: &str, has_key: bool) -> String {
    let mut added = ADDED.into_iter().chain((!has_key).then_some(OLD_ROW));
    let is_taken = added.any(|added| added.eq_ignore_ascii_case(name.trim_end_matches('_')));
    if is_taken { format!("{name}_") } else { name.to_owned() }
}

/// What a target would store if it got `description` after all its records. The types are unknown, and nothing compares them.
fn unstored(description: Description) -> Descriptions {
    let sent = description.columns.iter().filter(|column| !description.excluded.contains(&column.number));
    let store = |(column, identity): (&ColumnDescription, u32)| {
        let name = stored_name(&column.name, !description.key.is_empty());
        let schema = StoredSchema::of(&Schema::new(SchemaType::String));
        StoredColumn { identity, number: column.number, field: name.clone(), stored_as: name, schema }
    };
    let columns = sent.zip(1..).map(store).collect();

    let list = vec![StoredDescription { offset: UNSTORED, time_ms: 0, description, columns }];
    Descriptions { list, ..Descriptions::default() }
}

/// The offset of the last description whose key has other columns than the one before. A rename changes no key.
pub fn rekeyed_at(descriptions: &Descriptions) -> Option<i64> {
    let key = |stored: &StoredDescription| -> BTreeSet<u32> {
        let columns = stored.description.key.iter().filter_map(|number| stored.column_numbered(*number));
        columns.map(|column| column.identity).collect()
    };

    let newest_first = || descriptions.list.iter().rev().filter(|stored| !stored.description.is_gone);
    let (new, _) = newest_first().zip(newest_first().skip(1)).find(|(new, old)| key(new) != key(old))?;
    Some(new.offset)
}

fn unannounced_rekeying(earlier: &EarlierEvents) -> Option<Rekeying> {
    match earlier.start {
        PastStart::TruncationAfter(time_ms) if earlier.is_redefined => Some(Rekeying::Time(time_ms)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{stored, table};
    use serde_json::{Value, json};

    fn query(mut offset: Value, stored: Option<&Descriptions>) -> LogQuery {
        let columns = json!([{"number": 1, "name": "id"}, {"number": 2, "name": "__op"}]);
        offset["identity"] = json!({"columns": columns, "key": [1], "log": offset.get("log").unwrap_or(&json!({}))});
        LogQuery::of_table(offset.as_object().unwrap(), stored, false).unwrap()
    }

    #[test]
    fn a_target_with_descriptions_decides_the_names() {
        let renamed = [table(&[(1, "id", "int"), (2, "amount", "int")]), table(&[(1, "no", "int"), (2, "id", "int")])];
        let table = query(json!({}), Some(&stored(renamed)));

        assert_eq!(table.view_names(), ["no", "id"]);
        assert_eq!(table.stored_names(), ["id", "amount"]);
        assert_eq!((table.basis, table.rekeying), (Basis::Target(10), None));
        assert!(!table.has_mixed_files());
    }

    #[test]
    fn without_descriptions_the_offset_of_an_earlier_release_decides() {
        let plain = query(json!({}), None);
        assert_eq!(plain.stored_names(), ["id", "__op_"]);
        assert_eq!((plain.basis, plain.unknown_types), (Basis::Source, None));

        let renamed = query(json!({"former": ["key"], "renames": {"key": "id"}}), None);
        assert_eq!(renamed.columns[0].former_names, ["key"]);
        assert_eq!(renamed.unknown_types, Some(UnknownTypes::Superseded(UNSTORED)));

        assert_eq!(query(json!({"last_announced": {"version": 1}}), None).basis, Basis::SourceAhead);
        assert!(query(json!({"log": null}), None).has_unknown_key);
    }

    #[test]
    fn the_records_before_a_late_description_may_have_any_type() {
        let mut descriptions = stored([table(&[(1, "id", "int")])]);
        descriptions.list[0].offset = 5;

        assert_eq!(query(json!({}), Some(&descriptions)).unknown_types, Some(UnknownTypes::Before(5)));
    }
}
