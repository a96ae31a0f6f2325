//! The SQL of one read, and the decoding of its rows into values and positions.

use super::{mapping::Field, source};
use crate::{
    catalog::Column,
    column_type::Kind,
    connection::{Cell, Row},
    error::{Error, Result},
    time,
};
use levada_connector_api::{Schema, Value};
use levada_connector_kit::{
    Zone,
    jdbc::{
        Backend,
        query::{self, Candidate, Finding, Instant, Keys, Position, Role, Settings, Target, Upper},
    },
};
use std::sync::Arc;

/// The position of rows whose time is `0000-00-00`: before every date.
const ZERO_DATE: Instant = Instant::of_micros(-63_000_000_000_000_000);

pub(super) struct Select<'a> {
    settings: &'a Settings,
    target: &'a Target,
    columns: &'a [Column],
    fields: Vec<Field>,
    schema: Arc<Schema>,
    zone: Zone,
    /// The expression for a row's timestamp, and its time zone.
    time: Option<(String, Zone)>,
    incrementing: Option<String>,
}

/// The columns that identify new rows, or all findings about them.
pub(super) fn keys(settings: &Settings, target: &Target, columns: &[Column]) -> Result<Keys, Vec<Finding>> {
    let is_sqlite = settings.url.backend == Backend::Sqlite;
    let times = settings.timestamps.of(target.table.as_ref()).unwrap_or_default();
    let candidate = |column: &Column| {
        // SQLite has no type for time: a string is ISO 8601, and an integer counts milliseconds.
        let is_time = is_sqlite
            && settings.mode.uses_timestamp()
            && times.iter().any(|name| name.eq_ignore_ascii_case(&column.name));
        let role = match column.kind.kind {
            Kind::DateTime => Role::Time { zoned: false },
            Kind::Timestamp => Role::Time { zoned: true },
            Kind::Text | Kind::Integer(_) | Kind::Decimal if is_time => Role::Time { zoned: column.kind.is_number() },
            Kind::Integer(_) | Kind::Decimal => Role::Number,
            _ => Role::Other,
        };
        Candidate {
            name: column.name.clone(),
            type_name: column.kind.declared.clone(),
            role,
            not_null: column.not_null,
            numbered: column.numbered,
        }
    };
    let keys = query::keys(settings, target, &columns.iter().map(candidate).collect::<Vec<_>>())?;
    if !settings.utc && keys.times.windows(2).any(|pair| pair[0].zoned != pair[1].zoned) {
        let message = format!(
            "the timestamp columns of {target} mix instants and local times; use columns of one type, or db.timezone=UTC"
        );
        return Err(vec![(settings.timestamps.key, message)]);
    }
    Ok(keys)
}

impl<'a> Select<'a> {
    pub(super) fn new(settings: &'a Settings, target: &'a Target, columns: &'a [Column]) -> Result<Self> {
        let keys = keys(settings, target, columns).map_err(|mut findings| {
            let (key, message) = findings.swap_remove(0);
            Error::setup(key, message)
        })?;
        let (fields, schemas): (Vec<_>, Vec<_>) = columns.iter().map(|column| Field::of(settings, column)).unzip();
        let mut schema =
            Schema::structure(columns.iter().map(|column| column.name.clone()).zip(schemas.into_iter().map(Arc::new)));
        schema.name = target.table.as_ref().map(|table| table.name.clone());
        let (backend, zone) = (settings.url.backend, source::zone(settings)?);
        let time = keys.times.first().map(|first| {
            let all: Vec<_> = keys.times.iter().map(|time| column(backend, &time.name)).collect();
            let time = if all.len() == 1 { all.concat() } else { format!("COALESCE({})", all.join(", ")) };
            (time, if first.zoned { Zone::utc() } else { zone.clone() })
        });
        let incrementing = keys.incrementing.map(|name| column(backend, &name));
        Ok(Self { settings, target, columns, fields, schema: Arc::new(schema), zone, time, incrementing })
    }

    fn is_sqlite(&self) -> bool {
        self.settings.url.backend == Backend::Sqlite
    }

    /// A row's time as it is compared. SQLite's strings have several forms, so they become milliseconds.
    fn compared_time(&self) -> Option<String> {
        let (time, _) = self.time.as_ref()?;
        if !self.is_sqlite() {
            return Some(time.clone());
        }
        Some(format!(
            "CASE typeof({time}) WHEN 'integer' THEN {time} ELSE CAST(round(unixepoch({time}, 'subsec') * 1000) AS INTEGER) END"
        ))
    }

    /// A query for one of the first rows whose timestamp SQLite cannot parse. Such a row would never be read.
    pub(super) fn unreadable_time(&self) -> Option<String> {
        let (compared, (time, _)) = self.compared_time().zip(self.time.as_ref()).filter(|_| self.is_sqlite())?;
        Some(format!(
            "SELECT 1 FROM (SELECT * FROM {} LIMIT 1000) AS _q WHERE {time} IS NOT NULL AND {compared} IS NULL LIMIT 1",
            self.target.from
        ))
    }

    /// The query for the rows after `position` up to `upper`.
    pub(super) fn sql(&self, position: Position, upper: Upper) -> String {
        let (backend, compared) = (self.settings.url.backend, self.compared_time());
        let fields = self.fields.iter().zip(self.columns).map(|(field, of)| field.select(column(backend, &of.name)));
        let list: Vec<_> = fields.chain(compared.clone()).chain(self.incrementing.clone()).collect();
        // Each item gets an alias, so that a preview can select from the result.
        let list: Vec<_> = list.iter().enumerate().map(|(index, item)| format!("{item} AS _c{index}")).collect();
        let literal = |instant: Instant| {
            let local =
                Instant::of_micros(self.time.as_ref().map_or(0, |(_, zone)| time::to_local(zone, instant.micros())));
            match instant {
                _ if self.is_sqlite() => local.millis().to_string(),
                _ if instant <= ZERO_DATE => "'0000-00-00 00:00:00'".to_owned(),
                _ => format!("'{}'", local.text()),
            }
        };
        let incrementing = self.incrementing.as_deref().unwrap_or_default();
        let conditions = query::conditions(
            self.settings.mode,
            (&compared.unwrap_or_default(), &literal),
            incrementing,
            position,
            upper,
        );
        let suffix = self.settings.suffix.trim_end().trim_end_matches(';');
        format!("SELECT {} FROM {} AS _q{conditions} {suffix}", list.join(", "), self.target.from)
    }

    /// A row's value, its position and its approximate size. `None` for a row without a position, which is never read.
    pub(super) fn decode(&self, row: &Row) -> Result<Option<(Value, Position, usize)>> {
        let (target, mut position, mut next) = (self.target, Position::default(), self.fields.len());
        if let Some((_, zone)) = &self.time {
            let local = match row.cell(next) {
                Cell::Null => return Ok(None),
                Cell::Integer(millis) => millis.checked_mul(1000),
                Cell::Bytes(text) if text.starts_with(b"0000-00-00") => Some(ZERO_DATE.micros()),
                cell => cell.text().and_then(time::timestamp).map(|parsed| parsed.micros),
            };
            let local = local.ok_or_else(|| {
                Error::Record(format!("a timestamp column of {target} holds an invalid date; correct that row"))
            })?;
            position.timestamp = Some(if local == ZERO_DATE.micros() {
                ZERO_DATE
            } else {
                Instant::of_micros(time::to_utc(zone, local))
            });
            next += 1;
        }
        if self.incrementing.is_some() {
            if row.is_null(next) {
                return Ok(None);
            }
            let invalid = || {
                Error::Record(format!(
                    "{}: the column must hold integers of 64 bits; choose another",
                    self.settings.incrementing.key
                ))
            };
            position.incrementing = Some(row.number(next).ok_or_else(invalid)?);
        }
        let (mut values, mut bytes) = (Vec::with_capacity(self.fields.len()), 0);
        for (index, (field, column)) in self.fields.iter().zip(self.columns).enumerate() {
            let cell = row.cell(index);
            bytes += if let Cell::Bytes(bytes) = cell { bytes.len() + 8 } else { 8 };
            values.push(field.value(cell, &self.zone).ok_or_else(|| {
                Error::Record(format!(
                    "column {} of {target} holds a value that the Connect type for {} cannot represent; use a query that casts the \
                     column to a string or a decimal",
                    column.name, column.kind.declared
                ))
            })?);
        }
        Ok(Some((Value::structure(Arc::clone(&self.schema), values), position, bytes)))
    }
}

fn column(backend: Backend, name: &str) -> String {
    format!("_q.{}", backend.quote(name))
}
