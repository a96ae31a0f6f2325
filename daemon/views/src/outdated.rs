//! The parts of a query that fail once its table no longer fits what the query was printed for.
//!
//! A sink marks each description from which on an earlier view would be wrong: in the footers of its Parquet files, or with
//! an empty file beside an Iceberg table's metadata. A query knows the offset of the last description that it was built from.

use crate::{
    Extent, LogFolder,
    sql::{literal, lowercase_list},
    table::{Basis, LogQuery},
};
use levada_table_format::records::OUTDATED_KEY;

/// The mark in an Iceberg table's directory, without the offset that ends its name.
const ICEBERG_MARK: &str = "metadata/levada-outdated-";

/// A query with a `message` if one of the `footers` of a [listing](crate::links::listing) outdates the query.
pub(crate) fn outdating_footer(folder: LogFolder<'_>, table: &LogQuery) -> Option<String> {
    outdating(folder, table, &format!("SELECT value::varchar AS mark FROM footers WHERE key = '{OUTDATED_KEY}'"))
}

/// A relation with a `message` if the folder's Iceberg table has a mark that outdates the query.
pub(crate) fn outdating_file(folder: LogFolder<'_>, table: &LogQuery) -> Option<String> {
    let pattern = folder.pattern_of(&format!("{ICEBERG_MARK}*"));
    let marks = format!("SELECT regexp_extract(file, '[0-9]+$') AS mark FROM glob({pattern})");

    // A snapshot keeps the columns of its time.
    let query = outdating(folder, table, &marks).filter(|_| folder.extent == Extent::Latest)?;
    Some(format!("({query})"))
}

fn outdating(folder: LogFolder<'_>, table: &LogQuery, marks: &str) -> Option<String> {
    let known = match table.basis {
        Basis::Target(offset) => offset,
        Basis::Source | Basis::SourceAhead => -1,
        Basis::Declaration => return None,
    };
    let last = folder.extent.end_position().map_or(i64::MAX, |end| end - 1);

    let message = literal(&format!(
        "{} has changed its columns, key, masks or name since this script was printed. Print the views again.",
        folder.label
    ));
    Some(format!(
        "SELECT {message} AS message FROM ({marks}) WHERE try_cast(mark AS bigint) BETWEEN {} AND {last}",
        known.saturating_add(1)
    ))
}

/// A relation with a `message` if no Parquet file has a column, and the sink has not said that it is a new one.
pub(crate) fn unwritten_column(folder: LogFolder<'_>, table: &LogQuery) -> Option<String> {
    if table.basis != Basis::SourceAhead {
        return None;
    }

    let message = literal(&format!(
        "{} has a column that its sink has not described yet. Print the views again later, or run `levada why` if this \
             lasts.",
        folder.label
    ));
    let fault = format!(
        "(SELECT {message} AS message FROM parquet_schema({}) HAVING NOT list_has_all(list(lower(name)), {}))",
        folder.pattern(),
        lowercase_list(table.eras.iter().flat_map(|era| era.fields.values()).map(|field| &field.name))
    );
    Some(folder.unless_empty(fault, &["message".to_owned()]))
}
