//! Finds the rows whose own text can stand for what a pipeline makes of them, so that they need no events. Pure.
//!
//! A target row that matches such a text equals its source row. If the pipeline changes a value after all, the row differs
//! in the first round, and the next one decides with its event.

use crate::meaning::normal;
use levada_connector_api::verify::{Cell, Column, Effect, Exception, Kind, Layout, Row};
use std::sync::Arc;

/// How the rows of a source table lie in their target table.
pub(crate) struct Verbatim {
    pub layout: Arc<Layout>,
    /// One for each column of the layout.
    origins: Vec<Origin>,
    /// The source columns in which some values need an event.
    pub exceptions: Vec<(usize, Exception)>,
}

/// Where the source's rows have the value of a target column.
#[derive(Clone, Copy)]
struct Origin {
    column: usize,
    /// Whether the target stores this boolean as 1 or 0, as MySQL and SQLite do.
    is_boolean_as_number: bool,
}

impl Origin {
    fn cell(self, row: &Row) -> Cell<'_> {
        match row.get(self.column) {
            Cell::Text(b"t" | b"true") if self.is_boolean_as_number => Cell::Text(b"1"),
            Cell::Text(b"f" | b"false") if self.is_boolean_as_number => Cell::Text(b"0"),
            cell => cell,
        }
    }
}

impl Verbatim {
    /// Learns from the `effects` of some `rows`, which have the columns `source`. `origin` returns the source column that
    /// arrives unchanged in a column of a layout. `None` if all rows need events.
    pub(crate) fn learn(
        source: &[Column],
        rows: &[Row],
        effects: &[(usize, Effect)],
        origin: impl Fn(&Layout, usize) -> Option<usize>,
    ) -> Option<Self> {
        let (layout, written) = one_write_each(rows.len(), effects)?;

        // The next round finds a row again by the hash of its key, which must not depend on the round.
        if layout.key_columns == 0 {
            return None;
        }

        let mut origins = Vec::new();
        let mut exceptions = Vec::new();
        for (index, column) in layout.columns.iter().enumerate() {
            let source_column = origin(layout, index)?;
            let from = &source.get(source_column)?.kind;
            let is_boolean_as_number = *from == Kind::Boolean && column.kind == Kind::Number;
            let origin = Origin { column: source_column, is_boolean_as_number };

            let cells = rows.iter().zip(&written).map(|(row, written)| (origin.cell(row), written.get(index)));
            let exception = exception_of(if is_boolean_as_number { &column.kind } else { from }, &column.kind, cells);
            let is_exact = *from == column.kind && has_exact_keys(from) && exception != Some(Exception::AnyValue);
            if index < layout.key_columns && !is_exact {
                return None;
            }

            origins.push(origin);
            exceptions.extend(exception.map(|exception| (source_column, exception)));
        }
        Some(Self { layout: Arc::clone(layout), origins, exceptions })
    }

    /// The value that a source row has for a column of the layout.
    pub(crate) fn cell<'a>(&self, row: &'a Row, column: usize) -> Cell<'a> {
        self.origins[column].cell(row)
    }
}

/// The written rows and their layout, if each of `count` records writes one row, and all have the same layout.
fn one_write_each(count: usize, effects: &[(usize, Effect)]) -> Option<(&Arc<Layout>, Vec<&Row>)> {
    let (_, Effect::Write(first, _)) = effects.first()? else { return None };

    let mut written = Vec::new();
    for (index, effect) in effects {
        match effect {
            Effect::Write(layout, row) if *index == written.len() && layout == first => written.push(row),
            _ => return None,
        }
    }
    (written.len() == count).then_some((first, written))
}

/// Whether a value that gets another normal form always counts as altered. A float may lose the sign of its zero.
fn has_exact_keys(kind: &Kind) -> bool {
    matches!(kind, Kind::Number | Kind::Text | Kind::Bytes | Kind::Boolean | Kind::Timestamp)
}

/// The values of a column that need events, given some of its `cells` before and after the pipeline.
fn exception_of<'a>(from: &Kind, to: &Kind, cells: impl Iterator<Item = (Cell<'a>, Cell<'a>)>) -> Option<Exception> {
    // Another kind could round two different values to one normal form.
    if from != to && *to != Kind::Text {
        return Some(Exception::AnyValue);
    }

    let by_kind = match from {
        Kind::Json => Some(Exception::JsonNull),
        Kind::Timestamp => Some(Exception::IncompleteDate),
        _ => None,
    };

    let mut is_proven = from == to;
    let [mut first, mut second] = [Vec::new(), Vec::new()];
    for pair in cells.filter(|(cell, _)| by_kind.is_none_or(|exception| !exception.applies_to(*cell))) {
        match pair {
            (Cell::Null, Cell::Null) => {}
            (Cell::Text(one), Cell::Text(other)) if normal(to, one, &mut first) == normal(to, other, &mut second) => {
                is_proven = true;
            }
            _ => return Some(Exception::AnyValue),
        }
    }
    if is_proven { by_kind } else { Some(Exception::AnyValue) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::verify::EventFilter;

    fn row(cells: [&str; 2]) -> Row {
        let mut row = Row::default();
        for cell in cells {
            row.push(if cell.is_empty() { Cell::Null } else { Cell::Text(cell.as_bytes()) });
        }
        row
    }

    /// The source has the columns `value` and `id`, and the target has them in the other order.
    fn learned(from: &Kind, to: &Kind, key_columns: usize, values: &[(&str, &str)]) -> Option<Verbatim> {
        let source = [Column::new("value", from.clone()), Column::new("id", Kind::Number)];
        let layout = Arc::new(Layout::new("t", vec![source[1].clone(), Column::new("value", to.clone())], key_columns));

        let rows: Vec<_> = values.iter().map(|(value, _)| row([value, "1"])).collect();
        let writes = values.iter().map(|(_, value)| Effect::Write(Arc::clone(&layout), row(["1", value])));
        Verbatim::learn(&source, &rows, &writes.enumerate().collect::<Vec<_>>(), |_, column| Some(1 - column))
    }

    #[test]
    fn a_value_needs_its_event_unless_its_column_keeps_its_meaning() {
        let uuid = Kind::Other("uuid".to_owned());
        let cases = [
            (Kind::Number, Kind::Number, ("1.50", "1.5"), "2", false),
            (Kind::Number, Kind::Number, ("1.55", "1.6"), "2", true),
            (Kind::Number, Kind::Number, ("", "0"), "2", true),
            (Kind::Number, Kind::Float64, ("1.5", "1.5"), "2", true),
            (Kind::Number, Kind::Float64, ("1.5", "1.5"), "", false),
            (uuid.clone(), Kind::Text, ("a", "a"), "b", false),
            (uuid, Kind::Text, ("", ""), "b", true),
            (Kind::Json, Kind::Json, ("null", ""), "{}", false),
            (Kind::Json, Kind::Json, ("{}", "{}"), "null", true),
            (Kind::Timestamp, Kind::Timestamp, ("0000-00-00", ""), "2025-01-15", false),
            (Kind::Timestamp, Kind::Timestamp, ("", ""), "2025-00-15", true),
        ];
        for (from, to, seen, value, needs_event) in cases {
            let verbatim = learned(&from, &to, 1, &[seen]).unwrap();
            let filter = EventFilter::default();
            filter.narrow(&verbatim.exceptions);

            assert_eq!(filter.selects(&row([value, "2"])), needs_event, "{from:?} {seen:?} {value}");
            assert_eq!(verbatim.cell(&row([value, "2"]), 0), Cell::Text(b"2"));
        }
    }

    #[test]
    fn a_boolean_needs_no_event_if_the_target_stores_it_as_a_number() {
        let verbatim = learned(&Kind::Boolean, &Kind::Number, 1, &[("t", "1"), ("f", "0")]).unwrap();
        assert_eq!(verbatim.exceptions, []);
        assert_eq!(verbatim.cell(&row(["t", "2"]), 1), Cell::Text(b"1"));
        assert_eq!(verbatim.cell(&row(["f", "2"]), 1), Cell::Text(b"0"));
        assert_eq!(verbatim.cell(&row(["", "2"]), 1), Cell::Null);

        let inverted = learned(&Kind::Boolean, &Kind::Number, 1, &[("t", "0")]).unwrap();
        assert_eq!(inverted.exceptions, [(0, Exception::AnyValue)]);
    }

    #[test]
    fn all_rows_need_events_unless_their_keys_are_exact() {
        assert!(learned(&Kind::Text, &Kind::Text, 2, &[("a", "a")]).is_some());

        assert!(learned(&Kind::Text, &Kind::Text, 0, &[("a", "a")]).is_none());
        assert!(learned(&Kind::Text, &Kind::Text, 2, &[("a", "a"), ("b", "B")]).is_none());
        assert!(learned(&Kind::Float64, &Kind::Float64, 2, &[("1", "1")]).is_none());
    }

    #[test]
    fn all_rows_need_events_if_one_is_skipped_or_rejected() {
        let columns = vec![Column::new("id", Kind::Number)];
        let layout = Arc::new(Layout::new("t", columns.clone(), 1));
        let rows = [row(["1", ""]), row(["1", ""])];
        let write = |index| (index, Effect::Write(Arc::clone(&layout), rows[0].clone()));
        let is_learned = |effects: &[_]| Verbatim::learn(&columns, &rows, effects, |_, _| Some(0)).is_some();

        assert!(is_learned(&[write(0), write(1)]));
        assert!(!is_learned(&[write(0)]));
        assert!(!is_learned(&[write(0), write(0)]));
        assert!(!is_learned(&[write(0), (1, Effect::Rejected(None, String::new()))]));
    }
}
