//! Finds the range of a table that has kept its rows when a partition was dropped or detached.
//!
//! The catalog no longer has the bounds of that partition. But partitions never overlap, so none of its rows lay within
//! the bounds of one that has been attached all along. That also holds for a default partition, and for one that had
//! other bounds between two scans.

use super::{number, text};
use crate::{
    error::{Error, Result},
    filter::Filters,
    net::Sql,
};
use levada_connector_api::verify::KeyRange;
use std::collections::BTreeSet;

const ACTION: &str = "the bounds of a partition can't be read";

/// The bounds of a partition, as in a [`KeyRange`].
type Bounds = (Option<i64>, Option<i64>);

/// The longest range that the `remaining` partitions of a table cover without a gap. `None` unless the table is
/// partitioned by ranges of one integer, date or timestamp column, whose values its events show.
pub(super) async fn remaining_range(
    sql: &Sql,
    table: u64,
    remaining: &BTreeSet<u64>,
    filters: &Filters,
) -> Result<Option<KeyRange>> {
    let rows = match sql.rows(ACTION, &query(table)).await {
        Ok(rows) => rows,
        Err(Error::Server { .. }) => return Ok(None),
        Err(error) => return Err(error),
    };
    let Some(first) = rows.first() else { return Ok(None) };

    // The range is stored, and could show hidden values (invariant 16).
    let column = text(first, 2)?;
    if !filters.leaves_intact(text(first, 0)?, text(first, 1)?, column) {
        return Ok(None);
    }

    let mut partitions = Vec::new();
    for row in &rows {
        if remaining.contains(&number(row, 3)?) {
            partitions.extend(parse(text(row, 4)?, text(row, 5)?));
        }
    }
    Ok(longest_run(partitions).map(|(start, end)| KeyRange { column: column.to_owned(), start, end }))
}

/// The bounds of a table's direct partitions, with times in microseconds since 1970. It takes no lock (invariant 14).
fn query(table: u64) -> String {
    let micros = |value: String| format!("to_char(extract(epoch FROM {value}) * 1000000, 'FM9999999999999999990')");
    let bound = |text: &str| {
        format!(
            "CASE WHEN {text} LIKE 'M%VALUE' OR t.typcategory = 'N' THEN {text} WHEN t.typname = 'timestamptz' THEN {} ELSE {} END",
            micros(format!("{text}::timestamptz")),
            micros(format!("{text}::timestamp")),
        )
    };

    format!(
        "SELECT n.nspname, c.relname, a.attname, i.inhrelid, {}, {} FROM pg_partitioned_table p \
         JOIN pg_class c ON c.oid = p.partrelid JOIN pg_namespace n ON n.oid = c.relnamespace \
         JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = p.partattrs[0] JOIN pg_type t ON t.oid = a.atttypid \
         JOIN pg_opclass o ON o.oid = p.partclass[0] \
         JOIN pg_inherits i ON i.inhparent = c.oid JOIN pg_class x ON x.oid = i.inhrelid, \
         regexp_match(translate(pg_get_expr(x.relpartbound, 0), chr(39), ''), 'FROM [(](.*)[)] TO [(](.*)[)]') bounds \
         WHERE p.partrelid = {table} AND p.partstrat = 'r' AND p.partnatts = 1 AND o.opcdefault AND bounds IS NOT NULL \
         AND t.oid = ANY ('{{int2,int4,int8,date,timestamp,timestamptz}}'::regtype[])",
        bound("bounds[1]"),
        bound("bounds[2]"),
    )
}

/// `None` if a bound is not a number, as for `infinity`.
fn parse(start: &str, end: &str) -> Option<Bounds> {
    let start = if start == "MINVALUE" { None } else { Some(start.parse().ok()?) };
    let end = if end == "MAXVALUE" { None } else { Some(end.parse().ok()?) };
    Some((start, end))
}

/// The bounds of the most partitions that follow each other without a gap.
fn longest_run(mut partitions: Vec<Bounds>) -> Option<Bounds> {
    partitions.sort_unstable();

    let run = partitions.chunk_by(|(_, end), (start, _)| end == start).max_by_key(|run| run.len())?;
    Some((run.first()?.0, run.last()?.1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_never_spans_a_gap() {
        let run =
            |bounds: &[(&str, &str)]| longest_run(bounds.iter().filter_map(|(start, end)| parse(start, end)).collect());

        assert_eq!(run(&[("30", "40"), ("-5", "10"), ("20", "30")]), Some((Some(20), Some(40))));
        assert_eq!(run(&[("0", "10"), ("20", "MAXVALUE"), ("MINVALUE", "0")]), Some((None, Some(10))));
        assert_eq!(run(&[("0", "10"), ("10", "####")]), Some((Some(0), Some(10))));
        assert_eq!(run(&[]), None);
    }
}
