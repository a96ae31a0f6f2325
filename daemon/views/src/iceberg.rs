//! The part of a query that names the fields of an Iceberg table.
//!
//! The sink renames a field with its column, and a history keeps the values of an earlier type in a field such as `NAME__1`.
//! A query reads NULL for no field that the table must have, so it fails when one is gone.

use crate::{
    Extent, LogFolder, Past,
    conversion::history_value,
    scope::ADDED,
    selection::{FILLER, Selection, UNNAMED},
    sql::{literal, lowercase_list, quoted, set_variable},
    table::{Basis, Column, LogQuery},
};
use std::collections::BTreeSet;

/// The records of an Iceberg table, and the columns that a view takes from them.
pub(crate) struct Scan {
    pub records: String,
    pub selection: Selection,
    /// The statement that checks the table's fields.
    pub statement: Option<String>,
}

/// What a view of the current rows or of the `past` reads.
pub(crate) fn scan(folder: LogFolder<'_>, table: &LogQuery, past: Option<Past>) -> Scan {
    let shows_types = past.map_or(table.is_archive, |past| !matches!(past, Past::AsOf { .. }));
    let mut selection = Selection::new(table);

    for (column, name) in table.columns.iter().zip(table.view_names()) {
        let field = shown_field(table, column, past);
        let is_first = first_field(table, column) == Some(field);

        let conversion = column.first_conversion.filter(|_| is_first);
        let value = conversion.map_or_else(|| quoted(field), |it| history_value(&quoted(field), it));
        selection.add(field, &value, &name, column.is_key);

        // A snapshot has the schema of its time, which lacks the columns that were added since.
        let is_later = folder.extent != Extent::Latest && column.field_names.len() == 1;
        if (is_later || table.basis == Basis::Declaration) && !(column.is_key && table.has_key) {
            selection.optional.push(field.to_owned());
        }
    }

    for column in table.columns.iter().filter(|_| shows_types) {
        for field in other_fields(table, column, &column.stored) {
            selection.add(field, &quoted(field), &earlier_name(table, column, field), column.is_key);
        }
    }

    for column in table.columns.iter().filter(|_| past.is_some() || table.is_archive) {
        add_former_names(&mut selection, table, column);
    }

    let mut scan = checked(folder, selection);
    if past.is_some() && shows_types {
        scan.records = with_unnamed(table, &scan.records);
        scan.selection.add_unnamed();
    }
    scan
}

/// DuckDB ends a script at its first error. So a table that lacks a field gets a view that fails when it is read.
pub(crate) fn checked(folder: LogFolder<'_>, selection: Selection) -> Scan {
    let columns = [selection.columns.as_slice(), &ADDED.map(str::to_owned)].concat();
    let columns = Vec::from_iter(BTreeSet::from_iter(columns));
    let records = folder.relation(&columns);
    if folder.is_deferred {
        return Scan { records, selection, statement: None };
    }

    let required = lowercase_list(selection.columns.iter().filter(|name| !selection.optional.contains(name)));
    let lacks_field =
        format!("SELECT NOT list_has_all(list(lower(column_name)), {required}) FROM (DESCRIBE FROM {records})");
    let variable = format!("{} lacks a column", folder.label);

    let message = literal(&format!(
        "{} lacks a column that this script names. Print the views again. If that does not help, the sink has not got the \
             column yet, and gets it with the table's next change.",
        folder.label
    ));
    let errors: Vec<_> = columns.iter().map(|name| format!("error(message) AS {}", quoted(name))).collect();
    let failure = format!("SELECT {} FROM (SELECT {message} AS message) WHERE error(message)", errors.join(", "));

    let scan = literal(&format!("FROM {records}"));
    let records = format!("query(if(getvariable({}), {}, {scan}))", literal(&variable), literal(&failure));
    Scan { records, selection, statement: Some(set_variable(&variable, &lacks_field)) }
}

/// The field that a view shows under the name of `column`.
fn shown_field<'a>(table: &'a LogQuery, column: &'a Column, past: Option<Past>) -> &'a str {
    let Some(Past::AsOf { time_ms, .. }) = past else { return &column.stored };

    let era = table.eras.iter().rfind(|era| era.time_ms <= time_ms);
    era.and_then(|era| era.fields.get(&column.identity)).map_or(&column.stored, |field| &field.read_as)
}

fn first_field<'a>(table: &'a LogQuery, column: &Column) -> Option<&'a str> {
    table.eras.first()?.fields.get(&column.identity).map(|field| field.read_as.as_str())
}

/// The fields that the descriptions know of `column`, apart from `shown`.
fn other_fields<'a>(table: &'a LogQuery, column: &Column, shown: &str) -> BTreeSet<&'a str> {
    let fields = table.eras.iter().filter_map(|era| era.fields.get(&column.identity));
    fields.map(|field| field.read_as.as_str()).filter(|name| *name != shown).collect()
}

/// The present name of `column`, with the number of its replaced `field`.
fn earlier_name(table: &LogQuery, column: &Column, field: &str) -> String {
    let name = field.rsplit_once("__").map(|(_, number)| format!("{}__{number}", column.name));
    let is_free = |name: &String| !table.columns().any(|other| other.eq_ignore_ascii_case(name));
    name.filter(is_free).unwrap_or_else(|| field.to_owned())
}

/// Gives the first field of `column` the values that releases up to 0.6.0 have left under its former names. The query fails
/// at a value that this would alter.
fn add_former_names(selection: &mut Selection, table: &LogQuery, column: &Column) {
    let Some(field) = first_field(table, column).filter(|field| selection.columns.iter().any(|it| it == field)) else {
        return;
    };

    // Another column may have taken the name since.
    let described = || table.eras.iter().flat_map(|era| era.fields.values());
    let is_free = |name: &&String| !described().any(|other| other.read_as.eq_ignore_ascii_case(name));
    let names: Vec<_> = column.former_names.iter().filter(is_free).cloned().collect();
    if names.is_empty() {
        return;
    }

    let field = quoted(field);
    let message = literal(&format!("The column {} had another type under an earlier name.", column.name));
    let value = |name: &String| {
        let former = quoted(name);
        let cast = format!("cast_to_type({{v: {former}}}, {{v: {field}}}).v");
        format!("if(({cast})::varchar IS NOT DISTINCT FROM {former}::varchar, {cast}, error({message}))")
    };
    let values: Vec<_> = names.iter().map(value).collect();

    selection.renames.push(format!("coalesce({field}, {}) AS {field}", values.join(", ")));
    selection.optional.extend(names.iter().cloned());
    selection.former.extend(names);
}

/// The expression for the `listed` fields, the [`FILLER`], and the replaced fields of the `columns` that no description knows.
fn unknown_fields<'a>(table: &LogQuery, columns: impl Iterator<Item = &'a Column>, listed: &[&str]) -> String {
    let names = columns.flat_map(|column| column.field_names.iter().chain(&column.former_names));
    let names: Vec<_> = names.map(|name| regex::escape(name)).collect();
    let pattern = literal(&format!("(?i)({})__[0-9]+", names.join("|")));

    let known = lowercase_list(&table.known_names);
    let listed = lowercase_list(listed.iter().chain([&FILLER]));
    format!(
        "COLUMNS(lambda name: list_contains({listed}, lower(name))
    OR regexp_full_match(name, {pattern}) AND NOT list_contains({known}, lower(name)))"
    )
}

fn with_filler(records: &str) -> String {
    format!("(SELECT *, NULL::boolean AS {} FROM {records})", quoted(FILLER))
}

/// `records` with the [`UNNAMED`] structs.
fn with_unnamed(table: &LogQuery, records: &str) -> String {
    let pack = |(name, is_key): (&str, bool)| {
        let fields = unknown_fields(table, table.columns.iter().filter(|column| column.is_key == is_key), &[]);
        format!("struct_pack(unpack({fields})) AS {}", quoted(name))
    };
    let structs: Vec<_> = UNNAMED.into_iter().zip([true, false]).map(pack).collect();

    format!("(SELECT *, {} FROM {})", structs.join(", "), with_filler(records))
}

/// A relation with the `message` if one of the `changes` has a value in a field that the view of the `past` does not show.
pub(crate) fn hidden_value(table: &LogQuery, past: Past, changes: &str, message: &str) -> String {
    let others = |column| other_fields(table, column, shown_field(table, column, Some(past)));
    let others: Vec<_> = table.columns.iter().flat_map(others).collect();
    let hidden = unknown_fields(table, table.columns.iter(), &others);

    format!(
        "(SELECT {message} AS message FROM {} WHERE greatest(unpack({hidden} IS DISTINCT FROM NULL)) LIMIT 1)",
        with_filler(changes)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        FolderFormat,
        testing::{folder, stored, table},
    };
    use levada_status::time::Proof;
    use levada_table_format::records::Conversion;

    /// A history whose column `price` was replaced at 10 seconds, and then renamed.
    fn history() -> LogQuery {
        let columns = |name, kind| table(&[(1, "id", "int"), (2, name, kind)]);
        let mut descriptions = stored([columns("price", "decimal"), columns("price", "int"), columns("cost", "int")]);
        for (description, name) in descriptions.list.iter_mut().zip(["price__1", "cost", "cost"]) {
            name.clone_into(&mut description.columns[1].stored_as);
        }
        LogQuery::of(&descriptions, false).unwrap()
    }

    fn selection(table: &LogQuery, past: Option<Past>) -> Selection {
        scan(folder(FolderFormat::Iceberg), table, past).selection
    }

    #[test]
    fn a_past_time_has_the_field_of_that_time_under_the_present_name() {
        let at =
            |time_ms| selection(&history(), Some(Past::AsOf { time_ms, proof: Proof::Recorded, nearest_ms: None }));

        assert_eq!(at(9_000).selected, [r#""id""#, r#""price__1" AS "cost""#]);
        assert_eq!(at(11_000).selected, [r#""id""#, r#""cost""#]);
    }

    #[test]
    fn versions_have_an_earlier_type_in_a_column_of_its_own() {
        let selected = selection(&history(), Some(Past::Versions)).selected;
        assert_eq!(selected[..3], [r#""id""#, r#""cost""#, r#""price__1" AS "cost__1""#]);
    }

    #[test]
    fn current_rows_pad_no_column() {
        assert!(selection(&history(), None).optional.is_empty());
    }

    #[test]
    fn a_history_converts_a_time_that_has_its_earlier_type() {
        let mut table = history();
        table.columns[0].first_conversion = Some(Conversion::Instant);

        assert!(selection(&table, None).selected[0].contains("timezone('UTC'"));
    }
}
