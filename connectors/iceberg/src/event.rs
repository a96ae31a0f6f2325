//! Interprets a record: a plain row, a Debezium event with or without a schema, or a row with an operation field.

use crate::{config::Keys, datum::Datum, error::Rejection};
use levada_connector_api::block::{RecordRef, ValueRef};
use levada_connector_support::change_events::{is_about_capture, is_envelope};
use levada_table_format::records::{TableAnnouncement, announced_schema};

/// The effect on a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Adds a row.
    Append,
    /// Like `Upsert` if the table has id columns, and like `Append` otherwise.
    Insert,
    /// Replaces the row with the same id.
    Upsert,
    /// Deletes the row with the id.
    Delete,
    /// A null value. It deletes the row with the record key, unless the table is append-only.
    Tombstone,
    /// Deletes all rows.
    Truncate,
    /// Brings a mirrored table's new row schema, or begins or ends its resynchronization. In a change log, it describes
    /// the table or ends a refill.
    Announce,
    /// No effect: the record is a heartbeat, a transaction marker, a logical message, or an announcement for other sinks.
    Skip,
}

/// An interpreted record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Event<'a> {
    pub record: RecordRef<'a>,
    pub action: Action,
    /// The new row, or what is known of a deleted one.
    pub row: Datum<'a>,
    /// The row before an update, if the event has it.
    pub before: Datum<'a>,
    pub is_envelope: bool,
    /// Whether the row may have placeholders for unchanged values.
    pub may_be_incomplete: bool,
}

impl<'a> Event<'a> {
    pub(crate) fn of(record: impl Into<RecordRef<'a>>, keys: &Keys) -> Result<Self, Rejection> {
        let plain = Self::plain(record);
        let value = plain.row;
        if value.value.is_null() {
            let action = match announced_schema(plain.record.headers()) {
                None => Action::Tombstone,
                Some(_) if keys.mode().has_preset() => Action::Announce,
                Some(_) => Action::Skip,
            };
            return Ok(Self { action, ..plain });
        }
        if !value.is_object() {
            return Err(Rejection::new(
                "the value is neither a struct nor a JSON object, so it has no columns; check value.converter, or wrap \
                 the value with the HoistField transform",
            ));
        }
        if keys.debezium && value.schema.map_or_else(|| looks_like_marker(value, plain.key()), is_about_capture) {
            return Ok(Self { action: Action::Skip, ..plain });
        }
        if keys.debezium && value.schema.map_or_else(|| looks_like_envelope(value), is_envelope) {
            return Self::envelope(plain);
        }
        let action = match keys.cdc_field.as_str() {
            "" if keys.upsert && !keys.mode().is_change_log() => Action::Upsert,
            "" => return Ok(plain),
            field => match value.path(field).map(|operation| operation.value) {
                Some(ValueRef::String(text)) if text.trim_start().starts_with(['D', 'd']) => Action::Delete,
                Some(ValueRef::String(text)) if text.trim_start().starts_with(['U', 'u']) => Action::Upsert,
                Some(_) if keys.upsert => Action::Upsert,
                Some(_) => Action::Insert,
                None => {
                    let reason = format!("the value has no field `{field}`; correct iceberg.tables.cdc-field");
                    return Err(Rejection::new(reason));
                }
            },
        };
        Ok(Self { action, may_be_incomplete: true, ..plain })
    }

    /// The record's value as a row to append, whatever it is.
    pub(crate) fn plain(record: impl Into<RecordRef<'a>>) -> Self {
        let record = record.into();
        let row = Datum::new(record.value(), record.value_schema().map(AsRef::as_ref));
        Self {
            record,
            action: Action::Append,
            row,
            before: Datum::null(),
            is_envelope: false,
            may_be_incomplete: false,
        }
    }

    fn envelope(plain: Self) -> Result<Self, Rejection> {
        let part = |name| plain.row.member(name).unwrap_or_else(Datum::null);
        let ValueRef::String(operation) = part("op").value else {
            return Err(Rejection::new("the change event has no `op`"));
        };
        let (before, after) = (part("before"), part("after"));
        let (action, row) = match operation {
            "c" | "r" | "u" if !after.is_object() => {
                return Err(Rejection::new("the change event's `after` is missing or not a struct"));
            }
            "c" | "r" => (Action::Insert, after),
            "u" => (Action::Upsert, after),
            "d" => (Action::Delete, before),
            "t" => (Action::Truncate, Datum::null()),
            "m" => (Action::Skip, Datum::null()),
            _ => return Err(Rejection::new("the change event's `op` is not one of c, r, u, d, t and m")),
        };
        Ok(Self { action, row, before, is_envelope: true, may_be_incomplete: operation != "r", ..plain })
    }

    /// The record's key.
    pub(crate) fn key(&self) -> Datum<'a> {
        Datum::new(self.record.key(), self.record.key_schema().map(AsRef::as_ref))
    }

    /// For a key change, which Debezium sends as a delete and an insert, the key of the other event.
    pub(crate) fn other_key(&self) -> Option<Datum<'a>> {
        let name = if self.has_row() { "__debezium.oldkey" } else { "__debezium.newkey" };
        let header = self.record.headers().iter().find(|header| header.key == name)?;
        Some(Datum::new(&header.value, header.schema.as_deref()))
    }

    /// An envelope's position in the source database, or null.
    pub(crate) fn source(&self) -> ValueRef<'a> {
        Self::plain(self.record).row.member("source").filter(|_| self.is_envelope).unwrap_or_else(Datum::null).value
    }

    /// A field that is not null, by its dotted path in the value or else in an envelope's row.
    pub(crate) fn field(&self, path: &str) -> Option<Datum<'a>> {
        let find = |datum: Datum<'a>| datum.path(path).filter(|found| !found.value.is_null());
        find(Self::plain(self.record).row).or_else(|| find(self.row))
    }

    /// What a record of a change log says about its table. An end marker says nothing.
    #[inline]
    pub(crate) fn announcement(&self) -> Result<Option<TableAnnouncement>, Rejection> {
        if self.action != Action::Announce {
            return Ok(None);
        }

        let announcement = TableAnnouncement::of(self.record.headers()).transpose();
        announcement.map_err(|error| Rejection::new(format!("its announcement is not valid: {error}")))
    }

    pub(crate) fn has_row(&self) -> bool {
        matches!(self.action, Action::Append | Action::Insert | Action::Upsert)
    }
}

fn looks_like_envelope(value: Datum<'_>) -> bool {
    let Some(ValueRef::String(operation)) = value.member("op").map(|operation| operation.value) else { return false };
    value.member("source").is_some_and(Datum::is_object)
        && (operation == "t" || ["after", "before", "message"].iter().any(|name| value.member(name).is_some()))
        && operation.len() == 1
}

/// Whether a record without schemas has exactly the fields of a heartbeat or of a transaction marker.
fn looks_like_marker(value: Datum<'_>, key: Datum<'_>) -> bool {
    let has_only = |datum: Datum<'_>, names: &[&str]| datum.members().map(|(name, _)| name).eq(names.iter().copied());
    (has_only(value, &["ts_ms"]) && has_only(key, &["serverName"]))
        || (has_only(value, &["status", "id", "event_count", "data_collections", "ts_ms"]) && has_only(key, &["id"]))
}
