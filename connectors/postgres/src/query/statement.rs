//! Builds the SQL of a poll. Every column is quoted and qualified with the target's alias, so that an output name
//! cannot shadow it.

use super::{config::Mode, instant::Instant};
use crate::net::{identifier, literal};
use levada_connector_jdbc::query::{self, Clauses, Position, TimeColumn};

pub(super) use levada_connector_jdbc::query::{Keys, Upper};

/// A qualified column of the target.
pub(super) fn column(name: &str) -> String {
    format!("_q.{}", identifier(name))
}

/// Converts `expression`, a timestamp in `zone`, to UTC.
pub(crate) fn to_utc(expression: &str, zone: &str) -> String {
    format!("(({expression}) AT TIME ZONE {}) AT TIME ZONE 'UTC'", literal(zone))
}

/// The SQL for a row's timestamp.
pub(super) struct Time<'a> {
    keys: &'a Keys,
    zone: &'a str,
    utc: bool,
}

impl<'a> Time<'a> {
    /// `zone` applies to columns without a time zone.
    pub(super) fn new(keys: &'a Keys, zone: &'a str, utc: bool) -> Self {
        Self { keys, zone, utc }
    }

    fn local(&self) -> bool {
        self.keys.times.iter().all(|time| !time.zoned)
    }

    /// The expression for comparisons. It is the plain column where possible, so that an index can be used.
    pub(super) fn compared(&self) -> String {
        let local = self.local();
        let one = |time: &TimeColumn| match (time.zoned, local) {
            (false, false) => format!("({} AT TIME ZONE {})", column(&time.name), literal(self.zone)),
            _ => column(&time.name),
        };
        let all: Vec<_> = self.keys.times.iter().map(one).collect();
        if all.len() == 1 { all.concat() } else { format!("COALESCE({})", all.join(", ")) }
    }

    /// The expression for offsets: a timestamp in UTC.
    pub(crate) fn in_utc(&self) -> String {
        match (self.local(), self.utc) {
            (true, true) => self.compared(),
            (true, false) => to_utc(&self.compared(), self.zone),
            (false, _) => format!("({}) AT TIME ZONE 'UTC'", self.compared()),
        }
    }

    /// The expression for a local time that the zone skips in spring. Such a time has the instant of another one, so a position
    /// keeps it separately.
    pub(super) fn skipped(&self) -> Option<String> {
        let (time, zone) = (self.compared(), literal(self.zone));
        (!self.keys.times.is_empty() && self.local() && !self.utc)
            .then(|| format!("NULLIF({time}, ({time} AT TIME ZONE {zone}) AT TIME ZONE {zone})"))
    }

    /// As [`Self::literal`], but the skipped local time if `instant` is that of `position`.
    fn literal_at(&self, instant: Instant, position: Position) -> String {
        let usual = self.literal(instant);
        let skipped =
            position.skipped_local_time.filter(|_| position.timestamp == Some(instant) && self.skipped().is_some());
        // An offset that was edited may no longer belong to that time.
        skipped.filter(|local| local.micros().abs_diff(instant.micros()) < 86_400_000_000).map_or_else(
            || usual.clone(),
            |local| {
                let local = format!("TIMESTAMP '{}'", local.text());
                let (utc, stored) = (to_utc(&local, self.zone), instant.text());
                format!("(CASE WHEN {utc} = TIMESTAMP '{stored}' THEN {local} ELSE {usual} END)")
            },
        )
    }

    /// The condition that compares a row's time with that of a position.
    pub(super) fn is(&self, operator: &str, position: Position) -> String {
        let literal = position.timestamp.map(|instant| self.literal_at(instant, position));
        format!("{} {operator} {}", self.compared(), literal.as_deref().unwrap_or("NULL"))
    }

    /// A literal to compare with [`Self::compared`].
    pub(super) fn literal(&self, instant: Instant) -> String {
        let utc = format!("TIMESTAMP '{}'", instant.text());
        match (self.local(), self.utc) {
            (true, true) => utc,
            (true, false) => format!("(({utc} AT TIME ZONE 'UTC') AT TIME ZONE {})", literal(self.zone)),
            (false, _) => format!("({utc} AT TIME ZONE 'UTC')"),
        }
    }
}

/// The `WHERE` and `ORDER BY` clauses for the rows after `position` and up to `upper`.
pub(super) fn conditions(mode: Mode, time: &Time<'_>, position: Position, upper: Upper) -> Clauses {
    let incrementing = time.keys.incrementing.as_deref().map(column).unwrap_or_default();
    query::conditions(
        mode,
        (&time.compared(), &|instant| time.literal_at(instant, position)),
        &incrementing,
        position,
        upper,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(zoned: &[bool]) -> Keys {
        let time = |(index, zoned): (usize, &bool)| TimeColumn { name: format!("t{index}"), zoned: *zoned };
        Keys { times: zoned.iter().enumerate().map(time).collect(), incrementing: Some("I d".to_owned()) }
    }

    fn at(text: &str) -> Instant {
        crate::query::instant::parse(text.as_bytes()).unwrap()
    }

    #[test]
    fn selects_rows_after_the_position() {
        let keys = keys(&[false]);
        let time = Time::new(&keys, "UTC", true);
        let position =
            Position { timestamp: Some(at("2024-02-29 00:00:00")), incrementing: Some(7), ..Position::default() };
        let upper = Upper::Time(at("2024-03-01 00:00:00"));
        assert_eq!(
            conditions(Mode::TimestampIncrementing, &time, position, upper).to_string(),
            " WHERE _q.\"t0\" < TIMESTAMP '2024-03-01 00:00:00.000000' AND \
             _q.\"t0\" >= TIMESTAMP '2024-02-29 00:00:00.000000' AND \
             (_q.\"t0\" > TIMESTAMP '2024-02-29 00:00:00.000000' OR _q.\"I d\" > 7) ORDER BY _q.\"t0\", _q.\"I d\""
        );
        assert_eq!(
            conditions(Mode::Incrementing, &time, position, Upper::Id(9)).to_string(),
            " WHERE _q.\"I d\" <= 9 AND _q.\"I d\" > 7 ORDER BY _q.\"I d\""
        );
        assert_eq!(
            conditions(Mode::Incrementing, &time, Position::default(), Upper::Open).to_string(),
            " ORDER BY _q.\"I d\"",
            "rows below zero are rows too"
        );
        assert_eq!(conditions(Mode::Bulk, &time, Position::default(), Upper::Open).to_string(), "");
    }

    #[test]
    fn compares_plain_columns_where_possible() {
        let keys_of = [keys(&[false]), keys(&[true]), keys(&[false, true])];
        let zone = |index: usize| Time::new(&keys_of[index], "Europe/Rome", false);
        assert_eq!(zone(0).compared(), "_q.\"t0\"");
        assert!(zone(0).literal(at("2024-02-29 00:00:00")).ends_with("AT TIME ZONE 'Europe/Rome')"));
        assert_eq!(zone(1).compared(), "_q.\"t0\"");
        assert_eq!(zone(2).compared(), "COALESCE((_q.\"t0\" AT TIME ZONE 'Europe/Rome'), _q.\"t1\")");
        assert_eq!(zone(1).in_utc(), "(_q.\"t0\") AT TIME ZONE 'UTC'");
    }
}
