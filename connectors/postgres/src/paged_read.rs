//! Reads a table for a verification, in short statements by its key, and names the forms of its values.

use crate::{
    error::{Error, Result},
    net::{Sql, identifier, literal},
    rewrites::locking,
    table::{line_field, unescaped},
};
use futures_util::future::try_join;
use levada_connector_api::{
    Bytes,
    verify::{Cell, KeyRange, Kind, Row},
};

/// Makes a session read-only. A row security policy then causes an error instead of hiding rows.
pub(crate) const READ_ONLY: [&str; 3] =
    ["default_transaction_read_only = on", "row_security = off", "lock_timeout = '30s'"];

/// A query in pages.
pub(crate) struct PagedRead<'a> {
    /// The select list, in SQL.
    pub columns: String,
    /// The table, in SQL.
    pub from: String,
    /// The condition on its rows.
    pub condition: Option<String>,
    /// The part of the table that is read.
    pub range: Option<&'a KeyRange>,
    /// The name and the place in `columns` of each column of a unique key without nulls. Without any, there is one page.
    pub key: Vec<(&'a str, usize)>,
    /// The rows of a page.
    pub page_rows: usize,
}

impl PagedRead<'_> {
    /// The statement for the first page of the rows that also meet the conditions `bounds`.
    fn page(&self, bounds: &str) -> String {
        let names: Vec<_> = self.key.iter().map(|(name, _)| identifier(name)).collect();
        if names.is_empty() {
            return self.copy("");
        }
        self.copy(&format!("{bounds} ORDER BY {} LIMIT {}", names.join(", "), self.page_rows))
    }

    /// The statement for any one row.
    pub(crate) fn sample(&self) -> String {
        self.copy(" LIMIT 1")
    }

    fn copy(&self, clauses: &str) -> String {
        let Self { columns, from, .. } = self;
        format!("COPY (SELECT {columns} FROM {from} WHERE {}{clauses}) TO STDOUT", self.selection())
    }

    /// The condition on the rows of all pages.
    fn selection(&self) -> String {
        let condition = self.condition.as_deref().unwrap_or("true");
        match self.range.and_then(|range| range.condition(&identifier(&range.column))) {
            Some(range) => format!("({condition}) AND {range}"),
            None => format!("({condition})"),
        }
    }

    /// Passes each line to `each`. It ends at the key that was the greatest after its first page, however fast rows are added.
    /// The first page of `next` is prepared meanwhile, so that a small table takes one round trip.
    pub(crate) async fn run(
        &self,
        sql: &Sql,
        mut next: Option<&PagedRead<'_>>,
        mut each: impl FnMut(&Bytes) -> Result<()>,
    ) -> Result<()> {
        let Self { from, page_rows, .. } = self;
        let (action, condition) = ("the table can't be read", self.selection());
        let names: Vec<_> = self.key.iter().map(|(name, _)| identifier(name)).collect();
        let (key, descending) = (names.join(", "), names.join(" DESC, "));
        let query = format!("SELECT {key} FROM {from} WHERE {condition} ORDER BY {descending} DESC LIMIT 1");
        let lock = locking(from);
        let (mut until, mut after) = (String::new(), String::new());
        loop {
            let copy = self.page(&format!("{until}{after}"));
            let (mut rows, mut last) = (0, Bytes::new());
            let take = async |line: Bytes| {
                each(&line)?;
                (rows, last) = (rows + 1, line);
                Ok::<(), Error>(())
            };
            let prepare = async {
                if let Some(next) = next.take() {
                    sql.prepare_copy(next.page("")).await;
                }
                Ok(())
            };

            try_join(Box::pin(sql.copy_after_lock(action, &lock, &copy, take)), prepare).await?;
            if rows < *page_rows || self.key.is_empty() {
                return Ok(());
            }
            if until.is_empty() {
                let Some(row) = sql.row(action, &query).await? else { return Ok(()) };
                let greatest: Vec<_> =
                    (0..names.len()).map(|index| literal(row.get(index).unwrap_or_default())).collect();
                until = format!(" AND ({key}) <= ({})", greatest.join(", "));
            }
            let value = |(_, place): &(&str, usize)| literal(&line_field(&last, *place).unwrap_or_default());
            after = format!(" AND ({key}) > ({})", self.key.iter().map(value).collect::<Vec<_>>().join(", "));
        }
    }
}

/// The condition for a range of a column whose base type has this name, if that is a date or a timestamp. The bounds are
/// constants of that type, so that the server skips the other partitions.
pub(crate) fn time_condition(range: &KeyRange, type_name: &str) -> Option<String> {
    let conversion = match type_name {
        "date" => "::date",
        "timestamp" => "",
        "timestamptz" => " AT TIME ZONE 'UTC'",
        _ => return None,
    };

    let column = identifier(&range.column);
    let term = |operator: &str, micros: i64| {
        format!("{column} {operator} ((timestamp 'epoch' + {micros} * interval '1 microsecond'){conversion})")
    };
    let start = range.start.map(|micros| term(">=", micros));
    let end = range.end.map(|micros| term("<", micros));
    start.into_iter().chain(end).reduce(|start, end| format!("{start} AND {end}"))
}

/// Appends the fields of a line of COPY's text format.
pub(crate) fn split_line(line: &[u8], row: &mut Row) {
    let (mut start, has_escapes) = (0, memchr::memchr(b'\\', line).is_some());
    for end in memchr::memchr_iter(b'\t', line).chain([line.len()]) {
        match line.get(start..end).unwrap_or_default() {
            b"\\N" => row.push(Cell::Null),
            field if has_escapes && field.contains(&b'\\') => row.push(Cell::Text(&unescaped(field))),
            field => row.push(Cell::Text(field)),
        }
        start = end + 1;
    }
}

/// The form of the values of a base type.
pub(crate) fn kind_of(name: &str) -> Kind {
    match name {
        "text" | "varchar" | "name" | "citext" | "uuid" => Kind::Text,
        "bpchar" => Kind::PaddedText,
        "int2" | "int4" | "int8" | "oid" | "numeric" => Kind::Number,
        "float4" => Kind::Float32,
        "float8" => Kind::Float64,
        "bool" => Kind::Boolean,
        "bytea" => Kind::Bytes,
        "date" | "timestamp" | "timestamptz" => Kind::Timestamp,
        "time" => Kind::Time,
        "interval" => Kind::Interval,
        "json" | "jsonb" => Kind::Json,
        _ if let Some(element) = name.strip_prefix('_') => Kind::Array(Box::new(kind_of(element))),
        other => Kind::Other(other.to_owned()),
    }
}
