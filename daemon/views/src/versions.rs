//! The part of a query that follows each key of a table through its changes.
//!
//! After a real `TRUNCATE`, a key returns with `c`. After the truncation of a refill, it continues with `r`, `u` or `d`.
//! So a truncation ends a row only if the key's next change is a later `c`, or there is none.

use crate::{
    selection::Selection,
    sql::{list, quoted},
};
use levada_status::time::rfc_3339;

/// The name of the relation with the result of [`cuts`].
pub(crate) const CUTS: &str = "levada_cuts";

/// Stands for a large value that an update has not changed, and that its source could no longer read.
const PLACEHOLDER: &str = "__debezium_unavailable_value";

pub(crate) fn instant(time_ms: i64) -> String {
    format!("TIMESTAMPTZ '{}'", rfc_3339(time_ms))
}

/// The query for each truncation among `changes`, as a struct `cut` that is ordered by its `position`.
pub(crate) fn cuts(changes: &str) -> String {
    format!(
        "SELECT {{position: __offset::bigint, time: __commit_time::timestamptz}} AS cut FROM {changes} WHERE __op::varchar = 't'"
    )
}

/// The changes of a table with a key. Columns have their stored names.
pub(crate) struct Keyed {
    /// Their relation, without placeholders.
    pub changes: String,
    key: String,
    columns: String,
    selected: String,
    /// The expression for the time before which no state is shown.
    since: String,
}

impl Keyed {
    /// No state from before `since_ms` is shown.
    pub(crate) fn of(selection: &Selection, changes: &str, since_ms: Option<i64>) -> Self {
        let Selection { columns, key, selected, .. } = selection;
        let values: Vec<_> = columns.iter().filter(|name| !key.contains(name)).map(|name| quoted(name)).collect();

        Self {
            changes: with_large_values(&selection.prepared(changes), key, &values),
            key: list(key),
            columns: list(columns),
            selected: selected.join(", "),
            since: since_ms.map_or_else(|| "NULL".to_owned(), instant),
        }
    }

    /// The relation of the changes of rows, each with the next truncation.
    fn events(&self) -> String {
        format!(
            "(FROM {} WHERE __op::varchar <> 't') ASOF LEFT JOIN (
    SELECT cut.position AS \"levada cut\", cut.time AS \"levada cut time\" FROM {CUTS}) ON __offset < \"levada cut\"",
            self.changes
        )
    }

    /// The query for each state of a key. A change that begins no version counts only if it ends one. The rows of a read
    /// have the worker's clock, so a period begins no sooner than the previous one has ended.
    pub(crate) fn versions(&self) -> String {
        let Self { key, columns, selected, since, .. } = self;
        let events = self.events();

        format!(
            r#"WITH bounds AS (
  SELECT {columns}, __op::varchar AS __op, __offset, greatest(__commit_time::timestamptz, {since}) AS __commit_time,
    __op::varchar <> 'd' AND (
      coalesce(lag(__op::varchar) OVER by_key, 'd') = 'd'
      OR (__op::varchar = 'c' AND lag("levada cut") OVER by_key < __offset) IS TRUE
      OR row({columns}) IS DISTINCT FROM lag(row({columns})) OVER by_key) AS "levada begins",
    if(__op::varchar <> 'd' AND coalesce(lead(__op::varchar) OVER by_key = 'c' AND lead(__offset) OVER by_key > "levada cut", lead(__offset) OVER by_key IS NULL),
      "levada cut time", NULL) AS "levada truncated"
  FROM {events}
  WINDOW by_key AS (PARTITION BY {key} ORDER BY __offset)
  QUALIFY "levada begins" OR __op::varchar = 'd' OR "levada truncated" IS NOT NULL),
periods AS (
  SELECT *, if("levada begins" OR __op = 'd', __commit_time, "levada truncated") AS "levada bound",
    greatest(__commit_time, max(greatest("levada bound", "levada truncated")) OVER (by_key ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)) AS "levada from",
    coalesce("levada truncated", lead("levada bound") OVER by_key) AS "levada to"
  FROM bounds WINDOW by_key AS (PARTITION BY {key} ORDER BY __offset))
SELECT {selected}, "levada from" AS __valid_from, "levada to" AS __valid_to, __op FROM periods
WHERE "levada begins" AND ("levada to" > "levada from") IS NOT FALSE"#
        )
    }

    /// The query for the last values of each key. Versions omit brief rows, so it is not derived from them.
    pub(crate) fn with_deleted(&self) -> String {
        let Self { key, selected, since, .. } = self;
        let events = self.events();

        format!(
            r#"SELECT {selected}, "levada end" AS __deleted_at FROM (
  SELECT *, coalesce(lead(__commit_time::timestamptz) OVER by_key, "levada cut time") AS "levada end"
  FROM {events}
  WINDOW by_key AS (PARTITION BY {key} ORDER BY __offset)
  QUALIFY __op::varchar <> 'd' AND lead(nullif(__op::varchar, 'd') IGNORE NULLS) OVER by_key IS NULL)
WHERE ("levada end" > {since}) IS NOT FALSE"#
        )
    }
}

/// Replaces each placeholder among the `values` of an update by its key's previous value. Few keys have one, so only those
/// are sorted for it.
fn with_large_values(changes: &str, key: &[String], values: &[String]) -> String {
    if values.is_empty() {
        return changes.to_owned();
    }

    let is_placeholder = |value: &String| format!("levada_is_placeholder({value})");
    let kept = |value: &String| {
        let known = format!("if(__op::varchar = 'u' AND {}, NULL, [{value}])", is_placeholder(value));
        format!("coalesce(last_value({known} IGNORE NULLS) OVER by_key, [{value}])[1] AS {value}")
    };

    // Of the columns for a key's several types, each row has only one.
    let is_equal = |name: &String| format!("records.{0} IS NOT DISTINCT FROM levada_large.{0}", quoted(name));
    let has_key = key.iter().map(is_equal).collect::<Vec<_>>().join(" AND ");
    let key = list(key);

    let has_placeholder = values.iter().map(is_placeholder).collect::<Vec<_>>().join(" OR ");
    let kept = values.iter().map(kept).collect::<Vec<_>>().join(",\n    ");
    format!(
        "(
  WITH levada_large AS MATERIALIZED (SELECT DISTINCT {key} FROM {changes} WHERE {has_placeholder})
  FROM {changes} AS records ANTI JOIN levada_large ON {has_key}
  UNION ALL BY NAME SELECT * REPLACE (
    {kept})
  FROM {changes} AS records SEMI JOIN levada_large ON {has_key}
  WINDOW by_key AS (PARTITION BY {key} ORDER BY __offset))"
    )
}

/// The statement that defines how [`Keyed`] recognizes a placeholder, as text, as a JSON string, or in a list.
pub(crate) fn placeholder_macro() -> String {
    let list = |item: fn(u8) -> String| PLACEHOLDER.bytes().map(item).collect::<Vec<_>>().join(", ");
    let numbers = list(|byte| byte.to_string());
    let floats = list(|byte| format!("{byte}.0"));
    let nulls = list(|_| "NULL".to_owned());

    format!(
        "CREATE OR REPLACE MACRO levada_is_placeholder(value) AS CASE
  WHEN typeof(value) IN ('VARCHAR', 'BLOB') THEN value::varchar = '{PLACEHOLDER}'
  WHEN typeof(value) = 'JSON' OR typeof(value) LIKE '%[]'
    THEN value::varchar IN ('\"{PLACEHOLDER}\"', '[{PLACEHOLDER}]', '[{numbers}]',
      '[{floats}]',
      '[{nulls}]') END;
"
    )
}
