//! Turns events into rows and keys of one table.

use super::{
    Key, KeyHasher, MoveId, Row,
    columns::{ColumnError, Columns, Conversion, IsUnavailable, UnknownFields},
    filler,
    scalar::{self, Misfit, Plan},
    schema::id_column,
};
use crate::{
    config::{Keys, Settings},
    datum::{Datum, find_column, is_same_name},
    error::Rejection,
    event::{Action, Event},
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use levada_connector_api::{Value, block::ValueRef};
use levada_connector_support::change_events::{Placeholder, has_placeholders, unsent};
use levada_iceberg::{Field, Schema, Type};
use std::{collections::BTreeMap, sync::Arc};

const SET_ID_COLUMNS: &str = "set iceberg.tables.default-id-columns or iceberg.table.NAME.id-columns";

/// What an event does to the table. A new row is in [`Mapper::row`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Append,
    Upsert {
        key: Key,
        /// The id that the row had before this update, if it differs. That row is deleted.
        replaces: Option<Key>,
        /// The ids of the columns that keep their values.
        unavailable: Vec<i32>,
        /// Set if this is the insert of a key change.
        move_id: Option<MoveId>,
    },
    Delete {
        key: Key,
        /// Set if this is the delete of a key change.
        move_id: Option<MoveId>,
    },
    /// Deletes one of the rows that equal the event's old row, in a table without a key. An update then appends its row.
    DeleteOne(Key),
    Truncate,
}

/// What identifies the rows of a mirrored or current table, as field ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Identity {
    Key(Vec<i32>),
    /// The table has no key, and several rows may be equal in all of these fields.
    Row(Vec<i32>),
}

/// The conversion to one table.
#[derive(Debug)]
pub(crate) struct Mapper {
    schema: Arc<Schema>,
    /// The schema's fields under the names that they have in records.
    named: Vec<Field>,
    /// Those names by field id, unless they are the columns' own.
    names: Option<BTreeMap<i32, String>>,
    /// Set if the source declares the id columns.
    identity: Option<Identity>,
    columns: Columns,
    configured_ids: Vec<String>,
    /// The indexes of the id columns. Empty until an event needs them. Once set, they always refer to the same fields.
    id_columns: Vec<usize>,
    hasher: KeyHasher,
    placeholder: Placeholder,
    /// The placeholder of a binary column in JSON without a schema.
    placeholder_base64: String,
    row: Row,
    unknown: Option<UnknownFields>,
}

impl Mapper {
    /// `table_uuid` only matters if keys are compared.
    pub(crate) fn new(schema: Schema, table_uuid: &str, configured_ids: &[String], keys: &Keys) -> Self {
        let placeholder = Placeholder::new(&keys.placeholder);
        Self {
            columns: Columns::new(&schema.fields),
            named: schema.fields.clone(),
            names: None,
            identity: None,
            schema: Arc::new(schema),
            configured_ids: configured_ids.to_vec(),
            id_columns: Vec::new(),
            hasher: KeyHasher::new(table_uuid),
            placeholder_base64: BASE64_STANDARD.encode(&placeholder.bytes),
            placeholder,
            row: Row::default(),
            unknown: None,
        }
    }

    /// Switches to another schema of the same table; `false` if that lacks an id column.
    pub(crate) fn set_schema(&mut self, schema: &Schema) -> bool {
        let position = |old: &Field| schema.fields.iter().position(|new| new.id == old.id);
        let Some(id_columns) = self.id_fields().iter().map(position).collect() else { return false };
        (self.id_columns, self.schema) = (id_columns, Arc::new(schema.clone()));
        self.name_fields();
        true
    }

    /// Switches to another schema and other id columns. Returns whether the keys of rows stay the same.
    pub(crate) fn set_identity(&mut self, schema: &Schema, identity: Identity) -> bool {
        let before = self.id_field_ids();
        self.schema = Arc::new(schema.clone());
        self.identify_by(identity);
        self.name_fields();
        self.id_field_ids() == before
    }

    /// Switches to other id columns.
    pub(crate) fn identify_by(&mut self, identity: Identity) {
        let (Identity::Key(wanted) | Identity::Row(wanted)) = &identity;
        let position = |id: &i32| self.schema.fields.iter().position(|field| field.id == *id);
        self.id_columns = wanted.iter().filter_map(position).collect();
        self.identity = Some(identity);
    }

    /// Lets the next schema lack them. [`Self::identify_by`] must precede the next event.
    pub(crate) fn forget_id_columns(&mut self) {
        self.id_columns.clear();
    }

    /// The id of the last event's row, if that is one small integer.
    #[inline]
    pub(crate) fn integer_id(&self) -> Option<u32> {
        let [column] = self.id_columns[..] else { return None };
        if !matches!(self.schema.fields[column].kind, Type::Int | Type::Long) {
            return None;
        }

        match self.row.value(column) {
            Value::Int32(number) => number.try_into().ok(),
            Value::Int64(number) => number.try_into().ok(),
            _ => None,
        }
    }

    /// Sets the record field that each column is written from, by field id. The other columns get no value.
    pub(crate) fn set_names(&mut self, names: BTreeMap<i32, String>) {
        self.names = Some(names);
        self.name_fields();
    }

    fn name_fields(&mut self) {
        self.named.clone_from(&self.schema.fields);
        if let Some(names) = &self.names {
            for field in &mut self.named {
                // No column name of a source has a NUL character.
                field.name = names.get(&field.id).cloned().unwrap_or_else(|| format!("{}\0", field.name));
            }
        }
        self.columns = Columns::new(&self.named);
    }

    /// The index of the column that a record's field is written to.
    pub(crate) fn column_of(&self, field: &str, keys: &Keys) -> Option<usize> {
        find_column(&self.named, field, keys.case_insensitive)
    }

    pub(crate) fn is_keyless(&self) -> bool {
        matches!(self.identity, Some(Identity::Row(_)))
    }

    pub(crate) fn schema(&self) -> &Arc<Schema> {
        &self.schema
    }

    /// The row of the last event.
    pub(crate) fn row(&self) -> &Row {
        &self.row
    }

    /// Adds `amount` to a `long` column of the last event's row.
    pub(crate) fn shift(&mut self, field: &str, amount: i64, keys: &Keys) {
        if let Some(column) = self.column_of(field, keys)
            && let Value::Int64(number) = self.row.value(column)
        {
            self.row.set_value(column, &Value::Int64(number.saturating_add(amount)));
        }
    }

    /// The fields of the last event that have a value but no column.
    pub(crate) fn unknown_fields(&self) -> Option<&UnknownFields> {
        self.unknown.as_ref()
    }

    pub(crate) fn id_fields(&self) -> Vec<Field> {
        self.id_columns.iter().map(|index| self.schema.fields[*index].clone()).collect()
    }

    pub(crate) fn id_field_ids(&self) -> Vec<i32> {
        self.id_columns.iter().map(|index| self.schema.fields[*index].id).collect()
    }

    pub(crate) fn id_columns(&self) -> &[usize] {
        &self.id_columns
    }

    /// The values of the id columns of a delete that [`Self::map`] has accepted.
    pub(crate) fn deleted_ids(&self, event: &Event<'_>, keys: &Keys) -> Result<Vec<Value>, Rejection> {
        let candidates = if event.is_envelope { [event.key(), event.row] } else { [event.row, event.key()] };
        let object = candidates.into_iter().find(|object| self.has_id_columns(*object, keys));
        let value = |index: &usize| {
            let member = object.and_then(|object| self.id_member(object, *index, keys));
            let field = &self.schema.fields[*index];
            let converted = scalar::convert(member.unwrap_or(event.key()), &field.kind, keys.epoch_unit);
            converted.map_err(|reason| ColumnError::new(reason, field).into())
        };
        self.id_columns.iter().map(value).collect()
    }

    pub(crate) fn hasher(&self) -> KeyHasher {
        self.hasher.clone()
    }

    /// The key of a row of the current schema.
    pub(crate) fn key_of_row(&mut self, row: &[Value]) -> Key {
        self.hasher.key(self.id_columns.iter().filter_map(|index| row.get(*index)))
    }

    pub(crate) fn map(&mut self, event: &Event<'_>, keys: &Keys) -> Result<Effect, Rejection> {
        self.unknown = None;
        let is_keyed = match event.action {
            Action::Truncate => return Ok(Effect::Truncate),
            Action::Append | Action::Announce | Action::Skip => false,
            _ if self.is_keyless() => return self.map_keyless(event, keys),
            _ if self.identity.is_some() => true,
            _ => self.find_id_columns(event, keys)?,
        };
        if !is_keyed && !matches!(event.action, Action::Append | Action::Insert) {
            return Err(Rejection::new(format!(
                "an update or delete needs id columns, but the table has no identifier fields and the record key has no \
                 fields; {SET_ID_COLUMNS}"
            )));
        }
        if !event.has_row() {
            let key = self.deleted_key(event, keys)?;
            let move_id = self.other_key(event, keys).map(|new| self.hasher.move_id(key, new, event.source()));
            return Ok(Effect::Delete { key, move_id });
        }
        let unavailable = self.convert(event, is_keyed && event.may_be_incomplete, keys)?;
        if !is_keyed {
            return Ok(Effect::Append);
        }
        if let Some(index) = self.id_columns.iter().find(|index| self.row.is_null(**index)) {
            let name = &self.schema.fields[*index].name;
            return Err(Rejection::new(format!("id column `{name}` is missing or null")));
        }
        let key = self.hasher.key_of_columns(&self.row, &self.id_columns);
        // A change of the record key arrives as a delete event, but other id columns can change in an update.
        let mut replaces = None;
        if event.before.is_object() && !self.has_id_columns(event.key(), keys) {
            replaces = self.key_of_object(event.before, keys)?.filter(|before| *before != key);
            if replaces.is_some() {
                self.check_carried(event, event.before, keys)?;
            }
        }
        let old = replaces.or_else(|| self.other_key(event, keys));
        let move_id = old.map(|old| self.hasher.move_id(old, key, event.source()));
        Ok(Effect::Upsert { key, replaces, unavailable, move_id })
    }

    /// Like [`Self::map`], for a change row of a current table. A placeholder is stored as in a history, where the source's
    /// repair corrects it.
    pub(crate) fn map_change(&mut self, event: &Event<'_>, settings: &Settings) -> Result<Effect, Rejection> {
        if self.is_keyless() {
            return self.map_keyless_change(event, settings);
        }

        let key = self.key_of_image(event, &settings.keys)?;
        Ok(if event.has_row() {
            Effect::Upsert { key, replaces: None, unavailable: Vec::new(), move_id: None }
        } else {
            Effect::Delete { key, move_id: None }
        })
    }

    fn map_keyless_change(&mut self, event: &Event<'_>, settings: &Settings) -> Result<Effect, Rejection> {
        let keys = &settings.keys;
        let old_row = &settings.added.old_row;

        let effect = match event.action {
            Action::Delete => return self.key_of_image(event, keys).map(Effect::DeleteOne),
            Action::Upsert => {
                let old = event.row.member(old_row).ok_or_else(|| {
                    Rejection::new(format!(
                        "the table has no key, and the update lacks `{old_row}`; set \
                         transforms.changes.keyless.old.rows=true, and change values only before that transform"
                    ))
                })?;

                // If the database has not logged the old row, no row matches. The commit reports that, and a refill follows.
                let key = old.is_object().then(|| self.key_of_image(&Event { row: old, ..*event }, keys).ok());
                Effect::DeleteOne(key.flatten().unwrap_or_default())
            }
            _ => Effect::Append,
        };

        self.convert(event, false, keys)?;
        if let Some(unknown) = &mut self.unknown {
            unknown.names.retain(|name| name != old_row);
        }
        Ok(effect)
    }

    /// Converts an event's row, and returns its key.
    fn key_of_image(&mut self, event: &Event<'_>, keys: &Keys) -> Result<Key, Rejection> {
        self.convert(event, false, keys)?;
        Ok(self.hasher.key_of_columns(&self.row, &self.id_columns))
    }

    fn map_keyless(&mut self, event: &Event<'_>, keys: &Keys) -> Result<Effect, Rejection> {
        let mut effect = Effect::Append;
        if event.action != Action::Insert {
            if !event.before.is_object() {
                return Err(Rejection::new(
                    "the table has no key, and the event has no old row; set the source table's REPLICA IDENTITY to FULL",
                ));
            }
            effect = Effect::DeleteOne(self.key_of_image(&Event { row: event.before, ..*event }, keys)?);
        }
        if event.has_row() {
            self.convert(event, false, keys)?;
        }
        Ok(effect)
    }

    fn other_key(&mut self, event: &Event<'_>, keys: &Keys) -> Option<Key> {
        let header = event.other_key()?;
        // A header converter that infers types parses the base64 of a binary key as a string.
        let untyped = Datum::new(header.value, None);
        self.key_of_object(header, keys).or_else(|_| self.key_of_object(untyped, keys)).ok()?
    }

    fn convert(&mut self, event: &Event<'_>, may_be_incomplete: bool, keys: &Keys) -> Result<Vec<i32>, Rejection> {
        let record = may_be_incomplete.then(|| event.record.unpack());
        let listed = record.as_deref().map(unsent).unwrap_or_default();
        let is_schemaless = event.row.schema.is_none();
        let (placeholder, base64) = (&self.placeholder, &self.placeholder_base64);
        let is_unavailable = |name: &str, value: ValueRef<'_>| {
            (placeholder.is_ref(value) && has_placeholders(event.row.schema))
                || (is_schemaless && matches!(value, ValueRef::String(text) if text == base64))
                || listed.contains(&name)
        };
        let is_unavailable = may_be_incomplete.then_some(&is_unavailable as IsUnavailable<'_>);
        let mut conversion = Conversion { keys, unknown: None, rounded: Vec::new() };
        let result = self.columns.convert(&self.named, event.row, is_unavailable, &mut conversion, &mut self.row);
        self.unknown = conversion.unknown;
        // Rounding could give two rows the same id.
        let mut ids = self.id_columns.iter().map(|index| &self.schema.fields[*index]);
        if let Some(field) = ids.find(|field| !self.is_keyless() && conversion.rounded.contains(&field.id)) {
            return Err(ColumnError::new(Misfit::Scale, field).into());
        }
        Ok(result?)
    }

    /// Whether the table has id columns: by configuration, by its identifier fields, or by the record key.
    fn find_id_columns(&mut self, event: &Event<'_>, keys: &Keys) -> Result<bool, Rejection> {
        let (fields, key) = (&self.schema.fields, event.key());
        if self.id_columns.is_empty() {
            let by_name = |name: &str| id_column(fields, name, keys);
            let by_id = |id: &i32| {
                let nested = || Rejection::new(format!("nested identifier fields are not supported; {SET_ID_COLUMNS}"));
                fields.iter().position(|field| field.id == *id).ok_or_else(nested)
            };
            self.id_columns = if !self.configured_ids.is_empty() {
                self.configured_ids.iter().map(|name| by_name(name)).collect::<Result<_, _>>()?
            } else if !self.schema.identifier_field_ids.is_empty() {
                self.schema.identifier_field_ids.iter().map(by_id).collect::<Result<_, _>>()?
            } else if key.is_object() {
                key.members().map(|(name, _)| by_name(name)).collect::<Result<_, _>>()?
            } else {
                Vec::new()
            };
        }
        // Detect a column that was added to the source's primary key. Without it in the id, distinct rows would replace
        // each other.
        if event.is_envelope && self.configured_ids.is_empty() && key.is_object() {
            let is_id = |name: &str| {
                self.id_columns.iter().any(|index| is_same_name(name, &fields[*index].name, keys.case_insensitive))
            };
            let is_other = |name: &str| !is_id(name) && event.row.member(name).is_some();
            if let Some((name, _)) = key.members().find(|(name, _)| is_other(name)) {
                return Err(Rejection::new(format!(
                    "the record key has the field `{name}`, which is not one of the table's id columns; {SET_ID_COLUMNS}"
                )));
            }
        }
        Ok(!self.id_columns.is_empty())
    }

    fn deleted_key(&mut self, event: &Event<'_>, keys: &Keys) -> Result<Key, Rejection> {
        let record_key = event.key();
        // In `before`, columns outside the replica identity have default values, so the record key is more reliable.
        if event.is_envelope
            && let Some(key) = self.key_of_object(record_key, keys)?
        {
            return Ok(key);
        }
        let is_whole_key = self.id_columns.len() == 1 && !record_key.value.is_null() && !record_key.is_object();
        if let Some(key) = self.key_of_object(event.row, keys)? {
            // A record key without fields may be any column, so it only confirms a value that it equals.
            return match self.check_carried(event, event.row, keys) {
                Err(reason) if !is_whole_key || self.whole_key(record_key, keys) != Ok(key) => Err(reason),
                _ => Ok(key),
            };
        }
        if let Some(key) = self.key_of_object(record_key, keys)? {
            return Ok(key);
        }
        // If an envelope's old row has null in the id column, the record key is another column.
        if is_whole_key
            && !(event.is_envelope && event.row.member(&self.schema.fields[self.id_columns[0]].name).is_some())
        {
            return self.whole_key(record_key, keys);
        }
        let names: Vec<_> = self.id_fields().into_iter().map(|field| field.name).collect();
        Err(Rejection::new(format!(
            "the delete has no values for the id columns {}; put them into the record key, or set the source table's \
             REPLICA IDENTITY to FULL",
            names.join(", ")
        )))
    }

    /// The key of the row whose only id column has the value of the record key.
    fn whole_key(&mut self, record_key: Datum<'_>, keys: &Keys) -> Result<Key, Rejection> {
        self.hasher.begin();
        add_id(&mut self.hasher, record_key, &self.schema.fields[self.id_columns[0]], keys)?;
        Ok(self.hasher.finish())
    }

    /// Rejects an old row whose value of an id column may be a filler, which would match no row or a wrong one.
    fn check_carried(&self, event: &Event<'_>, old: Datum<'_>, keys: &Keys) -> Result<(), Rejection> {
        let is_doubtful = |index: &usize| {
            self.id_member(event.key(), *index, keys).is_none()
                && self.id_member(old, *index, keys).is_some_and(|value| !filler::is_carried(event, old, value))
        };
        match self
            .id_columns
            .iter()
            .copied()
            .filter(|_| !keys.has_full_before && self.identity.is_none())
            .find(is_doubtful)
        {
            None => Ok(()),
            Some(index) => Err(Rejection::new(format!(
                "id column `{}` is not in the record key, and the event's old row may have only a filler for it; use the \
                 primary key as the id columns, which need not include partition columns, or set \
                 iceberg.tables.full-before-image=true if deletes carry the whole old row, as with REPLICA IDENTITY FULL",
                self.schema.fields[index].name
            ))),
        }
    }

    /// An id column that an update's key and old row both lack. If its value changed, the old row stays in the table.
    pub(crate) fn untracked_id(&self, event: &Event<'_>, keys: &Keys) -> Option<&str> {
        let is_blind = event.is_envelope && event.action == Action::Upsert && !event.before.is_object();
        let mut ids = self.id_columns.iter().copied().filter(|_| is_blind && event.key().is_object());
        let index = ids.find(|index| self.id_member(event.key(), *index, keys).is_none())?;
        Some(&self.schema.fields[index].name)
    }

    fn id_member<'a>(&self, object: Datum<'a>, index: usize, keys: &Keys) -> Option<Datum<'a>> {
        let fields = &self.named;
        let inexact = || object.members().find(|(name, _)| find_column(fields, name, true) == Some(index));
        let member = object.member(&fields[index].name);
        let member = member.or_else(|| if keys.case_insensitive { inexact().map(|(_, member)| member) } else { None });
        member.filter(|member| !member.value.is_null() && !self.placeholder.is_ref(member.value))
    }

    fn has_id_columns(&self, object: Datum<'_>, keys: &Keys) -> bool {
        self.id_columns.iter().all(|index| self.id_member(object, *index, keys).is_some())
    }

    /// `None` if the object lacks an id column.
    fn key_of_object(&mut self, object: Datum<'_>, keys: &Keys) -> Result<Option<Key>, Rejection> {
        self.hasher.begin();
        for &index in &self.id_columns {
            let Some(member) = self.id_member(object, index, keys) else { return Ok(None) };
            add_id(&mut self.hasher, member, &self.schema.fields[index], keys)?;
        }
        Ok(Some(self.hasher.finish()))
    }
}

/// Converts a value to its id column, and adds it to the key that `hasher` has begun.
fn add_id(hasher: &mut KeyHasher, datum: Datum<'_>, field: &Field, keys: &Keys) -> Result<(), Rejection> {
    let plan = Plan::new(datum.schema, &field.kind, keys.epoch_unit);
    hasher.add(|out| plan.put(datum, out)).map_err(|reason| ColumnError::new(reason, field).into())
}
