//! The SQL of a reading. Every column goes by its name in quotes and by the alias of what is read, so that no name of the
//! answer can stand for another column.

use super::{config::Mode, instant::Instant};
use crate::net::{identifier, literal};
use levada_connector_kit::jdbc::query::{self, Position, TimeColumn};

pub(super) use levada_connector_kit::jdbc::query::{Keys, Upper};

/// A column of what is read.
pub(super) fn column(name: &str) -> String {
    format!("_q.{}", identifier(name))
}

/// `expression`, a timestamp of `zone`, in UTC.
pub(crate) fn to_utc(expression: &str, zone: &str) -> String {
    format!("(({expression}) AT TIME ZONE {}) AT TIME ZONE 'UTC'", literal(zone))
}

/// The time of a row.
pub(super) struct Time<'a> {
    keys: &'a Keys,
    zone: &'a str,
    utc: bool,
}

impl<'a> Time<'a> {
    /// Of these columns; `zone` is that of columns without one.
    pub(super) fn new(keys: &'a Keys, zone: &'a str, utc: bool) -> Self {
        Self { keys, zone, utc }
    }

    fn local(&self) -> bool {
        self.keys.times.iter().all(|time| !time.zoned)
    }

    /// As it is compared: as it stands in the column where that can be, so that an index serves.
    pub(super) fn compared(&self) -> String {
        let local = self.local();
        let one = |time: &TimeColumn| match (time.zoned, local) {
            (false, false) => format!("({} AT TIME ZONE {})", column(&time.name), literal(self.zone)),
            _ => column(&time.name),
        };
        let all: Vec<_> = self.keys.times.iter().map(one).collect();
        if all.len() == 1 { all.concat() } else { format!("COALESCE({})", all.join(", ")) }
    }

    /// As it is stored: a timestamp in UTC.
    pub(crate) fn in_utc(&self) -> String {
        match (self.local(), self.utc) {
            (true, true) => self.compared(),
            (true, false) => to_utc(&self.compared(), self.zone),
            (false, _) => format!("({}) AT TIME ZONE 'UTC'", self.compared()),
        }
    }

    /// What [`Self::compared`] is compared with.
    pub(super) fn literal(&self, instant: Instant) -> String {
        let utc = format!("TIMESTAMP '{}'", instant.text());
        match (self.local(), self.utc) {
            (true, true) => utc,
            (true, false) => format!("(({utc} AT TIME ZONE 'UTC') AT TIME ZONE {})", literal(self.zone)),
            (false, _) => format!("({utc} AT TIME ZONE 'UTC')"),
        }
    }
}

/// `WHERE` and `ORDER BY` of what comes after `position` up to `upper`.
pub(super) fn conditions(mode: Mode, time: &Time<'_>, position: Position, upper: Upper) -> String {
    let incrementing = time.keys.incrementing.as_deref().map(column).unwrap_or_default();
    query::conditions(mode, (&time.compared(), &|instant| time.literal(instant)), &incrementing, position, upper)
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
    fn rows_behind_a_position_are_asked_for() {
        let keys = keys(&[false]);
        let time = Time::new(&keys, "UTC", true);
        let position = Position { timestamp: Some(at("2024-02-29 00:00:00")), incrementing: Some(7) };
        let upper = Upper::Time(at("2024-03-01 00:00:00"));
        assert_eq!(
            conditions(Mode::TimestampIncrementing, &time, position, upper),
            " WHERE _q.\"t0\" < TIMESTAMP '2024-03-01 00:00:00.000000' AND \
             _q.\"t0\" >= TIMESTAMP '2024-02-29 00:00:00.000000' AND \
             (_q.\"t0\" > TIMESTAMP '2024-02-29 00:00:00.000000' OR _q.\"I d\" > 7) ORDER BY _q.\"t0\", _q.\"I d\""
        );
        assert_eq!(
            conditions(Mode::Incrementing, &time, position, Upper::Id(9)),
            " WHERE _q.\"I d\" <= 9 AND _q.\"I d\" > 7 ORDER BY _q.\"I d\""
        );
        assert_eq!(
            conditions(Mode::Incrementing, &time, Position::default(), Upper::Open),
            " ORDER BY _q.\"I d\"",
            "rows below zero are rows too"
        );
        assert_eq!(conditions(Mode::Bulk, &time, Position::default(), Upper::Open), "");
    }

    #[test]
    fn columns_are_compared_as_they_stand_where_that_can_be() {
        let keys_of = [keys(&[false]), keys(&[true]), keys(&[false, true])];
        let zone = |index: usize| Time::new(&keys_of[index], "Europe/Rome", false);
        assert_eq!(zone(0).compared(), "_q.\"t0\"");
        assert!(zone(0).literal(at("2024-02-29 00:00:00")).ends_with("AT TIME ZONE 'Europe/Rome')"));
        assert_eq!(zone(1).compared(), "_q.\"t0\"");
        assert_eq!(zone(2).compared(), "COALESCE((_q.\"t0\" AT TIME ZONE 'Europe/Rome'), _q.\"t1\")");
        assert_eq!(zone(1).in_utc(), "(_q.\"t0\") AT TIME ZONE 'UTC'");
    }
}
