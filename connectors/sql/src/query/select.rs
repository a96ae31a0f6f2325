//! The SQL of one read, and the decoding of its rows into values and positions.

use super::{fence::Readable, mapping::Field, source};
use crate::{
    catalog::Column,
    column_type::Kind,
    connection::Cell,
    error::{Error, Result},
    session_zone, time,
};
use levada_connector_api::{Schema, Value};
use levada_connector_jdbc::{
    Backend,
    query::{self, Candidate, Clauses, Finding, Instant, Keys, Mode, Position, Role, Settings, Target, Upper},
};
use levada_connector_support::Zone;
use std::sync::Arc;

/// The position of rows whose time is `0000-00-00`: before every date.
const ZERO_DATE: Instant = Instant::of_micros(-63_000_000_000_000_000);

pub(super) struct Select<'a> {
    pub settings: &'a Settings,
    pub target: &'a Target,
    pub keys: Keys,
    /// Whether positions have a digest of their row.
    pub has_digests: bool,
    columns: &'a [Column],
    fields: Vec<Field>,
    schema: Arc<Schema>,
    /// The zone of `db.timezone`.
    pub zone: Zone,
    /// The expression for a row's timestamp, and its time zone.
    time: Option<(String, Zone)>,
    /// The expression for the incrementing column.
    pub incrementing: Option<String>,
}

/// The columns that identify new rows, or all findings about them.
pub(super) fn keys(settings: &Settings, target: &Target, columns: &[Column]) -> Result<Keys, Vec<Finding>> {
    let is_sqlite = settings.url.backend == Backend::Sqlite;
    let times = settings.timestamps.of(target.table.as_ref()).unwrap_or_default();
    let candidate = |column: &Column| {
        // SQLite has no type for time: a string is ISO 8601, and a number is a count since 1970.
        let is_time = is_sqlite
            && settings.mode.uses_timestamp()
            && times.iter().any(|name| name.eq_ignore_ascii_case(&column.name));
        let role = match column.kind.kind {
            Kind::DateTime => Role::Time { zoned: false },
            Kind::Timestamp => Role::Time { zoned: true },
            Kind::Text | Kind::Integer(_) | Kind::Decimal | Kind::Double | Kind::Any if is_time => {
                Role::Time { zoned: column.kind.is_number() }
            }
            Kind::Integer(_) | Kind::Decimal | Kind::Any => Role::Number,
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
        let field =
            |column: &Column| Field::of(settings, column, keys.times.iter().any(|time| time.name == column.name));
        let (fields, schemas): (Vec<_>, Vec<_>) = columns.iter().map(field).unzip();
        let mut schema =
            Schema::structure(columns.iter().map(|column| column.name.clone()).zip(schemas.into_iter().map(Arc::new)));
        schema.name = target.table.as_ref().map(|table| table.name.clone());
        let (backend, zone) = (settings.url.backend, source::zone(settings)?);
        let time = keys.times.first().map(|first| {
            let one = |time: &query::TimeColumn| match column(backend, &time.name) {
                column if time.zoned && backend != Backend::Sqlite => session_zone::in_utc(&column),
                column => column,
            };
            let all: Vec<_> = keys.times.iter().map(one).collect();
            let time = if all.len() == 1 { all.concat() } else { format!("COALESCE({})", all.join(", ")) };
            (time, if first.zoned { Zone::utc() } else { zone.clone() })
        });
        let incrementing = keys.incrementing.as_ref().map(|name| column(backend, name));
        Ok(Self {
            settings,
            target,
            keys,
            has_digests: false,
            columns,
            fields,
            schema: Arc::new(schema),
            zone,
            time,
            incrementing,
        })
    }

    fn is_sqlite(&self) -> bool {
        self.settings.url.backend == Backend::Sqlite
    }

    /// The number of fields in a record.
    pub(super) fn width(&self) -> usize {
        self.fields.len()
    }

    /// Whether new rows are found by SQLite's rowid or an `AUTO_INCREMENT` column alone.
    pub(super) fn is_by_counter(&self) -> bool {
        let is_counted = |column: &Column| column.numbered && self.keys.incrementing.as_ref() == Some(&column.name);
        self.settings.mode == Mode::Incrementing && self.columns.iter().any(is_counted)
    }

    /// The columns other than the id, each as its name and type, and an expression for the start of its value.
    pub(super) fn fingerprint_columns(&self) -> Vec<(String, String)> {
        let described = |(field, of): (&Field, &Column)| {
            let value = field.select(column(self.settings.url.backend, &of.name));
            let is_long = matches!(of.kind.kind, Kind::Text | Kind::Blob);
            (
                format!("{} {}", of.name, of.kind.declared),
                if is_long { format!("SUBSTR({value}, 1, {})", query::COMPARED_CHARACTERS) } else { value },
            )
        };
        let all = self.fields.iter().zip(self.columns);
        all.filter(|(_, of)| self.keys.incrementing.as_ref() != Some(&of.name)).map(described).collect()
    }

    /// Whether a row's time may depend on the session's time zone.
    pub(super) fn is_in_server_zone(&self) -> bool {
        !self.is_sqlite() && self.settings.may_compute_times() && self.keys.has_local_time()
    }

    /// A query for the greatest time.
    pub(super) fn latest_time(&self) -> Option<String> {
        Some(format!("SELECT MAX({}) FROM {} AS _q", self.compared_time()?, self.target.from))
    }

    pub(super) fn greatest_id_below(&self, id: i64) -> String {
        let column = self.incrementing.as_deref().unwrap_or_default();
        format!("SELECT MAX({column}) FROM {} AS _q WHERE {column} < {id}", self.target.from)
    }

    /// A position's time as a literal to compare with.
    pub(super) fn literal(&self, instant: Instant) -> String {
        self.local_literal(self.local(instant, time::to_local))
    }

    fn local(&self, instant: Instant, convert: fn(&Zone, i64) -> i64) -> Instant {
        let zone = self.time.as_ref().filter(|_| instant > ZERO_DATE);
        zone.map_or(instant, |(_, zone)| Instant::of_micros(convert(zone, instant.micros())))
    }

    /// The column's value at a position. A time that its zone skips has the instant of another one, so it is kept separately.
    fn local_position(&self, position: Position) -> Position {
        let local = |instant: Instant| {
            let is_same = |local: &Instant| {
                self.time.as_ref().is_some_and(|(_, zone)| time::to_utc(zone, local.micros()) == instant.micros())
            };
            position.skipped_local_time.filter(is_same).unwrap_or_else(|| self.local(instant, time::to_local))
        };
        Position { timestamp: position.timestamp.map(local), ..position }
    }

    fn local_literal(&self, local: Instant) -> String {
        let Some((time, _)) = &self.time else { return String::new() };
        let (millis, scaled) = (local.millis(), time::count_as_millis(local.millis()));
        match local {
            // Earlier releases stored a count of seconds as if it were milliseconds.
            _ if self.is_sqlite() && scaled > millis => format!("iif(typeof({time}) = 'integer', {scaled}, {millis})"),
            _ if self.is_sqlite() => millis.to_string(),
            _ if local <= ZERO_DATE && self.keys.has_local_time() => "'0000-00-00 00:00:00'".to_owned(),
            _ if local <= ZERO_DATE => "'1970-01-01 00:00:00'".to_owned(),
            _ => format!("'{}'", local.text()),
        }
    }

    /// A row's time as it is compared. SQLite's strings have several forms, so they become milliseconds.
    fn compared_time(&self) -> Option<String> {
        let (time, _) = self.time.as_ref()?;
        if !self.is_sqlite() {
            return Some(time.clone());
        }
        Some(format!(
            "iif(typeof({time}) = 'integer' OR typeof({time}) = 'real' AND {time} >= 1e8, {}, \
             CAST(round(unixepoch({time}, 'subsec') * 1000) AS INTEGER))",
            time::count_as_millis_sql(time)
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

    /// The condition that compares a row's time with that of a position.
    pub(super) fn time_is(&self, operator: &str, position: Position) -> String {
        let local = self.local_position(position).timestamp.unwrap_or(ZERO_DATE);
        format!("{} {operator} {}", self.compared_time().unwrap_or_default(), self.local_literal(local))
    }

    /// The expression for each field.
    pub(super) fn values(&self) -> Vec<String> {
        let backend = self.settings.url.backend;
        self.fields.iter().zip(self.columns).map(|(field, of)| field.select(column(backend, &of.name))).collect()
    }

    /// The query for all rows, in the form that [`Self::decode`] takes.
    pub(super) fn all_rows(&self) -> String {
        let list: Vec<_> =
            self.values().into_iter().chain(self.compared_time()).chain(self.incrementing.clone()).collect();
        // Each item gets an alias, so that a preview can select from the result.
        let list: Vec<_> = list.iter().enumerate().map(|(index, item)| format!("{item} AS _c{index}")).collect();
        format!("SELECT {} FROM {} AS _q", list.join(", "), self.target.from)
    }

    /// The expression by which the [fence](super::fence) orders rows. `None` if there are no concurrent writers to wait for.
    pub(super) fn rank(&self) -> Option<String> {
        if self.is_sqlite() || self.settings.mode == Mode::Bulk {
            return None;
        }

        // A zero date has no number.
        let seconds = self.compared_time().map(|time| format!("COALESCE(TO_SECONDS({time}), 0)"));
        seconds.or_else(|| self.incrementing.clone())
    }

    /// The expression for a row's whole position, as a string.
    pub(super) fn row_key(&self) -> String {
        let parts: Vec<_> = self.compared_time().into_iter().chain(self.incrementing.clone()).collect();
        format!("CONCAT_WS(' ', {})", parts.join(", "))
    }

    /// The query for the rows after `position` up to `upper`.
    pub(super) fn sql(&self, position: Position, upper: Upper, readable: Readable) -> String {
        let suffix = self.settings.suffix.trim_end().trim_end_matches(';');
        format!("{}{} {suffix}", self.all_rows(), self.clauses(position, upper, readable))
    }

    /// The `FROM` and `WHERE` clauses of that query.
    pub(super) fn new_rows(&self, position: Position, upper: Upper, readable: Readable) -> String {
        let unordered = Clauses { order: Vec::new(), ..self.clauses(position, upper, readable) };
        format!("FROM {} AS _q{unordered}", self.target.from)
    }

    /// The `WHERE` and `ORDER BY` clauses of that query.
    pub(super) fn clauses(&self, position: Position, upper: Upper, readable: Readable) -> Clauses {
        let (backend, compared) = (self.settings.url.backend, self.compared_time());
        let (compared, incrementing) = (compared.unwrap_or_default(), self.incrementing.as_deref().unwrap_or_default());
        let clauses = |upper| {
            query::conditions(
                self.settings.mode,
                (&compared, &|local| self.local_literal(local)),
                incrementing,
                self.local_position(position),
                match upper {
                    Upper::Time(upper) => Upper::Time(self.local(upper, to_settled_local)),
                    other => other,
                },
            )
        };
        let mut conditions = clauses(upper);
        match (&self.time, upper, &*self.keys.times) {
            // In SQLite, a number or a string with an offset is an instant, and any other string a local time.
            (Some((time, _)), Upper::Time(upper), _) if self.is_sqlite() => {
                let is_local =
                    format!("typeof({time}) = 'text' AND {time} NOT GLOB '*Z' AND {time} NOT GLOB '*[-+]??:??'");
                let local = Instant::of_micros(to_settled_local(&self.zone, upper.micros()));
                conditions = clauses(Upper::Open);
                conditions.filters.push(format!(
                    "{compared} < iif({is_local}, {}, {})",
                    local.millis(),
                    upper.millis()
                ));
            }
            // The plain column lets the server use an index.
            (.., [time]) if time.zoned && !self.is_sqlite() => {
                conditions.order[0] = column(backend, &time.name);
                conditions.filters.extend(position.timestamp.and_then(|last| local_floor(&conditions.order[0], last)));
            }
            _ => {}
        }

        if let Readable::Below(bound) = readable {
            conditions.filters.extend(self.rank().map(|rank| format!("{rank} < {bound}")));
        }
        conditions
    }

    /// A row's value and its position. `None` for a row without a position, which is never read.
    pub(super) fn decode(&self, row: &[u8]) -> Result<Option<(Value, Position)>> {
        let (target, mut keys) = (self.target, Cell::all(row).skip(self.width()));
        let row_digest = self.has_digests.then(|| query::row_digest(row, self.width()));
        let mut position = Position { in_server_zone: self.is_in_server_zone(), row_digest, ..Position::default() };
        if let Some((_, zone)) = &self.time {
            let local = match keys.next().unwrap_or(Cell::Null) {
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
                let utc = time::to_utc(zone, local);
                position.skipped_local_time = (time::to_local(zone, utc) != local).then_some(Instant::of_micros(local));
                Instant::of_micros(utc)
            });
        }
        if self.incrementing.is_some() {
            let Some(id) = keys.next().filter(|id| !matches!(id, Cell::Null)) else { return Ok(None) };
            let invalid = || {
                Error::Record(format!(
                    "{}: the column must hold integers of 64 bits; choose another",
                    self.settings.incrementing.key
                ))
            };
            position.incrementing = Some(id.integer().ok_or_else(invalid)?);
        }
        let mut values = Vec::with_capacity(self.width());
        for ((field, column), cell) in self.fields.iter().zip(self.columns).zip(Cell::all(row)) {
            values.push(field.value(cell, &self.zone).ok_or_else(|| {
                Error::Record(format!(
                    "column {} of {target} holds a value that the Connect type for {} cannot represent; use a query that casts the \
                     column to a string or a decimal",
                    column.name, column.kind.declared
                ))
            })?);
        }
        Ok(Some((Value::structure(Arc::clone(&self.schema), values), position)))
    }
}

/// Converts an upper bound to local time.
fn to_settled_local(zone: &Zone, micros: i64) -> i64 {
    time::to_local(zone, query::settled(zone, Instant::of_micros(micros)).micros())
}

/// A condition on a `TIMESTAMP` column that every row from `first` on meets. The server compares local times, so if its clock is
/// turned back within two hours, the bound lies before the repeated hour.
fn local_floor(column: &str, first: Instant) -> Option<String> {
    let seconds =
        Some(first.millis() / 1000).filter(|seconds| (86_400..i64::from(i32::MAX) - 86_400).contains(seconds))?;
    Some(format!("{column} >= LEAST(FROM_UNIXTIME({seconds}), FROM_UNIXTIME({seconds} + 7200) - INTERVAL 2 HOUR)"))
}

fn column(backend: Backend, name: &str) -> String {
    format!("_q.{}", backend.quote(name))
}
