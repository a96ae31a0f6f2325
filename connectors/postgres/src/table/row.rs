//! Decodes a row from its cells.

use super::{ColumnPlan, KeyPart, Table, fields::Fields};
use crate::{
    datatype::DecodeError,
    pgoutput::{Cell, Tuple},
};
use levada_connector_api::{
    Bytes, Value,
    packed::{Row, RowBuffer},
};
use levada_connector_debezium::{
    record_limit::Oversized,
    row_event::{ENVELOPE_CELLS, is_same_key_value},
};
use std::sync::Arc;

/// The maximum number of characters of a key column in an error.
const MAX_KEY_CHARACTERS: usize = 100;

/// The most bytes that are reserved for the values of a row. Large values are not copied.
const MAX_RESERVED_BYTES: usize = 2048;
/// The cells that the block `source` adds to a row of the stream.
pub(crate) const SOURCE_CELLS: usize = 10;
/// The most bytes that its fields `snapshot` and `sequence` add.
const SOURCE_BYTES: usize = 52;
/// The bytes that are reserved for each field in addition to its text. A timestamp is longer in an event than in COPY.
const SPARE_FIELD_BYTES: usize = 4;

/// A row that can't be represented.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RowError {
    /// A value of a column.
    #[error("column {column} of table {table}: {cause}")]
    Column {
        /// Table.
        table: String,
        /// Column.
        column: String,
        /// What is wrong.
        cause: DecodeError,
    },
    /// A value above the limit.
    #[error(
        "column {column} of table {table}: a value of {size} bytes in the row with the key {key} is above \
         max.value.bytes={max}; to send it, raise max.value.bytes to at least {size}, and keep the topic's \
         max.message.bytes above the size of the row"
    )]
    TooLarge {
        /// Table.
        table: String,
        /// Column.
        column: String,
        /// Key of the row, as text.
        key: String,
        /// Size of the value in bytes.
        size: usize,
        /// The limit.
        max: usize,
    },
    /// A row above its topic's limit.
    #[error(transparent)]
    Oversized(#[from] Oversized),
    /// A row is older than its column's NOT NULL constraint.
    #[error("column {column} of table {table} has a null, although it is NOT NULL now")]
    Null {
        /// Table.
        table: String,
        /// Column.
        column: String,
    },
    /// The row does not match the table's columns.
    #[error("a row of table {table} that does not fit its announcement")]
    Shape {
        /// Table.
        table: String,
    },
}

/// A decoded row: its value, and the columns that only the key uses.
#[derive(Debug)]
pub(crate) struct DecodedRow {
    /// Values in the order of the schema.
    pub values: Row,
    extra: Vec<Value>,
    /// The indexes of the values that the server did not send.
    unavailable: Vec<usize>,
}

/// The version of a row that a query has found.
#[derive(Debug)]
pub(crate) struct RowVersion {
    /// The transaction or savepoint that has written it, if the role may read that.
    pub xmin: Option<u32>,
    /// The index and the text of each small value. A null is empty.
    cells: Vec<(usize, Bytes)>,
}

impl RowVersion {
    /// Whether it is certain to be another version than this row of the stream.
    pub(crate) fn differs_from(&self, row: Tuple<'_>) -> bool {
        self.cells.iter().any(|(place, text)| match row.cell(*place) {
            Some(Cell::Text(sent)) => sent != text.as_ref(),
            Some(Cell::Null) => !text.is_empty(),
            Some(Cell::Unchanged) | None => false,
        })
    }
}

impl DecodedRow {
    /// Becomes `newer`, except for the values that the server did not send in it.
    pub(crate) fn complete(&mut self, newer: &Self) {
        for index in (0..newer.values.len()).filter(|index| !newer.unavailable.contains(index)) {
            self.values.set(index, newer.values.value(index));
        }
    }
}

impl Table {
    /// Decodes a row of the stream. A large value that did not change is taken from the `old` row where that has it,
    /// which the server ensures for the columns of the replica identity.
    pub(crate) fn decode(
        &self,
        row: Tuple<'_>,
        owner: &Bytes,
        old: Option<Tuple<'_>>,
        buffer: &mut RowBuffer,
    ) -> Result<DecodedRow, RowError> {
        self.decode_cells(row, owner, old, true, buffer)
    }

    /// Decodes the old row of a change, in which the columns outside the replica identity are null.
    pub(crate) fn decode_old(
        &self,
        row: Tuple<'_>,
        owner: &Bytes,
        buffer: &mut RowBuffer,
    ) -> Result<DecodedRow, RowError> {
        self.decode_cells(row, owner, None, self.has_full_identity, buffer)
    }

    /// No value is invented for a null in a row that `is_complete` (invariant 17).
    fn decode_cells(
        &self,
        mut row: Tuple<'_>,
        owner: &Bytes,
        old: Option<Tuple<'_>>,
        is_complete: bool,
        buffer: &mut RowBuffer,
    ) -> Result<DecodedRow, RowError> {
        let sent = row.len();
        if sent + self.unsent != self.columns.len() {
            return Err(self.misfit());
        }

        // The event of an update appends the old row, whose text is in `owner` too.
        let old_cells = if old.is_some() { self.fields.len() } else { 0 };
        let mut decoded = self.room(buffer, owner.len() + SOURCE_BYTES, old_cells + ENVELOPE_CELLS + SOURCE_CELLS);

        let whole = row;
        for (index, column) in self.columns.iter().enumerate() {
            let cell =
                if index < sent { row.next().ok().flatten().ok_or_else(|| self.misfit())? } else { Cell::Unchanged };
            let Some(plan) = column else { continue };
            match cell {
                Cell::Text(text) if text.len() > self.max && plan.decode.value_bytes(text.len()) > self.max => {
                    let key = |place| Some(String::from_utf8_lossy(whole.text(place)?).into_owned());
                    return Err(self.too_large(index, plan.decode.value_bytes(text.len()), key));
                }
                Cell::Text(text) => self.push(index, plan, text, owner, &mut decoded)?,
                Cell::Null if is_complete && !plan.missing.is_null() => {
                    let column = self.names.get(index).cloned().unwrap_or_default();
                    return Err(RowError::Null { table: self.id.to_string(), column });
                }
                Cell::Null => decoded.push(plan, plan.missing.clone()),
                Cell::Unchanged => match old.and_then(|old| old.text(index)) {
                    Some(text) => self.push(index, plan, text, owner, &mut decoded)?,
                    None => {
                        if plan.in_value {
                            decoded.unavailable.push(decoded.values.len());
                        }
                        decoded.push(plan, plan.placeholder.clone());
                    }
                },
            }
        }
        Ok(decoded)
    }

    /// Decodes a line of COPY's text format.
    pub(crate) fn decode_line(&self, line: &Bytes, buffer: &mut RowBuffer) -> Result<DecodedRow, RowError> {
        let mut decoded = self.room(buffer, line.len(), ENVELOPE_CELLS);
        let has_escapes = memchr::memchr(b'\\', line).is_some();
        let mut fields = Fields::new(line);

        for (index, column) in self.columns.iter().enumerate() {
            let field = fields.next().ok_or_else(|| self.misfit())?;
            let Some(plan) = column else { continue };
            // Escapes make a value longer, so the limit applies to its unescaped length.
            if field.len() > self.max {
                let size = plan.decode.value_bytes(unescaped_length(field));
                if size > self.max {
                    return Err(self.too_large(index, size, |place| line_field(line, place)));
                }
            }
            if has_escapes && field == b"\\N" {
                decoded.push(plan, plan.missing.clone());
            } else if has_escapes && memchr::memchr(b'\\', field).is_some() {
                let plain = unescaped(field);
                self.push(index, plan, &plain, &plain, &mut decoded)?;
            } else {
                self.push(index, plan, field, line, &mut decoded)?;
            }
        }
        if fields.next().is_some() && !self.columns.is_empty() {
            return Err(self.misfit());
        }
        Ok(decoded)
    }

    /// Decodes a line of COPY's text format that has an index, followed by these fields of the row's value.
    pub(crate) fn decode_fields(&self, line: &Bytes, fields: &[usize]) -> Result<(usize, Vec<Value>), RowError> {
        let mut parts = line.split(|byte| *byte == b'\t');
        let number = parts.next().and_then(|number| std::str::from_utf8(number).ok()?.parse().ok());
        let mut values = Vec::with_capacity(fields.len());
        for field in fields {
            let place = self.fields.get(*field).copied().ok_or_else(|| self.misfit())?;
            let plan = self.columns.get(place).and_then(Option::as_ref).ok_or_else(|| self.misfit())?;
            let text = parts.next().ok_or_else(|| self.misfit())?;
            let value = if text == b"\\N" {
                plan.missing.clone()
            } else {
                let plain = unescaped(text);
                let size = plan.decode.value_bytes(plain.len());
                if self.mirrored.is_some() && size > self.max {
                    return Err(self.too_large(place, size, |_| Some("?".to_owned())));
                }
                self.value(place, plan, &plain, &plain)?
            };
            values.push(masked(plan, value));
        }
        Ok((number.ok_or_else(|| self.misfit())?, values))
    }

    /// Decodes what follows the `field_count` fields of such a line: `xmin`, and then [`Self::version_columns`].
    pub(crate) fn decode_version(&self, line: &[u8], field_count: usize) -> RowVersion {
        let mut parts = Fields::new(line).skip(1 + field_count);
        let xmin = parts.next().and_then(|xmin| std::str::from_utf8(xmin).ok()?.parse().ok());

        let read = self.version_columns().zip(parts).filter(|(_, text)| *text != b"\\N");
        RowVersion { xmin, cells: read.map(|((place, ..), text)| (place, unescaped(text))).collect() }
    }

    /// What a field has instead of a value that the server did not send, and whether that can be distinguished from a value.
    pub(crate) fn placeholder(&self, field: usize) -> Option<(Value, bool)> {
        let plan = self.columns.get(*self.fields.get(field)?)?.as_ref()?;
        Some((masked(plan, plan.placeholder.clone()), plan.marked))
    }

    /// A row of nulls, and of zeros where a column allows no null.
    pub(crate) fn blank_row(&self) -> DecodedRow {
        let mut row = self.room(&mut RowBuffer::default(), 0, ENVELOPE_CELLS);
        self.columns.iter().flatten().for_each(|plan| row.push(plan, plan.missing.clone()));
        row
    }

    /// An empty row with capacity for the values in `text_bytes` of the server's text, and for `more_cells` of its event.
    #[inline]
    fn room(&self, buffer: &mut RowBuffer, text_bytes: usize, more_cells: usize) -> DecodedRow {
        let key_only_cells =
            self.key.iter().flat_map(|key| &key.parts).filter(|part| matches!(part, KeyPart::Extra(_)));
        let cells = self.fields.len() + key_only_cells.count() + more_cells;
        let bytes = text_bytes + SPARE_FIELD_BYTES * self.fields.len();

        let values = buffer.row(cells, bytes.min(MAX_RESERVED_BYTES));
        DecodedRow { values, extra: Vec::new(), unavailable: Vec::new() }
    }

    fn too_large(&self, index: usize, size: usize, text: impl Fn(usize) -> Option<String>) -> RowError {
        let part = |place: &usize| {
            let value = if self.is_masked(*place) { Some("(hidden)".to_owned()) } else { text(*place) };
            let mut value = value.unwrap_or_else(|| "null".to_owned());
            if let Some((end, _)) = value.char_indices().nth(MAX_KEY_CHARACTERS) {
                value.truncate(end);
            }
            format!("{}={value}", self.names.get(*place).map_or("", String::as_str))
        };
        let key: Vec<_> = self.key_places.iter().map(part).collect();
        RowError::TooLarge {
            table: self.id.to_string(),
            column: self.names.get(index).cloned().unwrap_or_default(),
            key: if key.is_empty() { "(none)".to_owned() } else { key.join(", ") },
            size,
            max: self.max,
        }
    }

    fn misfit(&self) -> RowError {
        RowError::Shape { table: self.id.to_string() }
    }

    fn value(&self, index: usize, plan: &ColumnPlan, text: &[u8], owner: &Bytes) -> Result<Value, RowError> {
        plan.decode.decode(text, owner).map_err(|cause| self.bad_value(index, cause))
    }

    /// Decodes the text of the column at `index`, and adds it to `row`.
    #[inline]
    fn push(
        &self,
        index: usize,
        plan: &ColumnPlan,
        text: &[u8],
        owner: &Bytes,
        row: &mut DecodedRow,
    ) -> Result<(), RowError> {
        if plan.in_value && plan.mask.is_none() {
            return plan.decode.push(text, owner, &mut row.values).map_err(|cause| self.bad_value(index, cause));
        }
        row.push(plan, self.value(index, plan, text, owner)?);
        Ok(())
    }

    #[cold]
    fn bad_value(&self, index: usize, cause: DecodeError) -> RowError {
        let column = self.names.get(index).cloned().unwrap_or_default();
        RowError::Column { table: self.id.to_string(), column, cause }
    }

    /// The key of a row.
    pub(crate) fn key_of(&self, row: &DecodedRow) -> Value {
        let Some(key) = &self.key else { return Value::Null };
        let part = |part: &KeyPart| match part {
            KeyPart::Value(index) => row.values.value(*index),
            KeyPart::Extra(index) => row.extra.get(*index).cloned().unwrap_or_default(),
        };
        let values = key.parts.iter().map(part).collect();
        Value::structure(Arc::clone(&key.schema), values)
    }

    /// The texts of the table's own key in a row of the stream. An unchanged large key is only in the `old` row.
    pub(crate) fn row_id(&self, row: Tuple<'_>, old: Option<Tuple<'_>>) -> Option<Vec<u8>> {
        joined_texts(self.row_key(false).iter().map(|(place, _)| *place), row, old)
    }

    /// The same for the key of its event.
    pub(crate) fn tuple_key(&self, row: Tuple<'_>, old: Option<Tuple<'_>>) -> Option<Vec<u8>> {
        joined_texts(self.key_places.iter().copied(), row, old)
    }

    /// Appends the same for a line of COPY.
    pub(crate) fn write_line_key(&self, line: &[u8], key: &mut Vec<u8>) {
        for place in &self.key_places {
            match line.split(|byte| *byte == b'\t').nth(*place).unwrap_or_default() {
                field if field.contains(&b'\\') => key.extend_from_slice(&unescaped(field)),
                field => key.extend_from_slice(field),
            }
            key.push(0);
        }
    }

    /// The indexes of the key's columns in a received row, in the key's order.
    pub(crate) fn key_places(&self) -> &[usize] {
        &self.key_places
    }

    /// Whether two rows have equal keys, or the table has no key.
    pub(crate) fn has_same_key(&self, one: &DecodedRow, other: &DecodedRow) -> bool {
        self.key.iter().flat_map(|key| &key.parts).all(|part| match *part {
            KeyPart::Value(index) => is_same_key_value(&one.values.value(index), &other.values.value(index)),
            KeyPart::Extra(index) => one
                .extra
                .get(index)
                .zip(other.extra.get(index))
                .is_none_or(|(one, other)| is_same_key_value(one, other)),
        })
    }
}

impl DecodedRow {
    /// The indexes of the values that the server did not send.
    pub(crate) fn unavailable(&self) -> &[usize] {
        &self.unavailable
    }

    /// The values, followed by those that only the key has.
    #[inline]
    pub(crate) fn into_cells(mut self) -> Row {
        self.values.extend(self.extra);
        self.values
    }

    fn push(&mut self, plan: &ColumnPlan, value: Value) {
        if plan.extra {
            self.extra.push(masked(plan, value));
        } else if plan.in_value {
            self.values.push(masked(plan, value));
        }
    }
}

fn joined_texts(places: impl Iterator<Item = usize>, row: Tuple<'_>, old: Option<Tuple<'_>>) -> Option<Vec<u8>> {
    let mut key = Vec::new();
    for place in places {
        key.extend_from_slice(row.text(place).or_else(|| old?.text(place))?);
        key.push(0);
    }
    (!key.is_empty()).then_some(key)
}

/// Applies the column's mask to a value.
fn masked(plan: &ColumnPlan, value: Value) -> Value {
    match &plan.mask {
        Some(mask) => mask.apply(value),
        None => value,
    }
}

/// The unescaped length of a field in COPY's text format. Each escape takes two bytes.
fn unescaped_length(field: &[u8]) -> usize {
    let (mut length, mut rest) = (field.len(), field);
    while let Some(at) = memchr::memchr(b'\\', rest) {
        length -= 1;
        rest = rest.get(at + 2..).unwrap_or_default();
    }
    length
}

/// A field of a line of COPY's text format, as text.
pub(crate) fn line_field(line: &[u8], index: usize) -> Option<String> {
    let field = line.split(|byte| *byte == b'\t').nth(index).filter(|field| *field != b"\\N")?;
    Some(String::from_utf8_lossy(&unescaped(field)).into_owned())
}

/// A field of COPY's text format without its escapes.
pub(crate) fn unescaped(field: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(field.len());
    let mut rest = field;
    while let Some(at) = memchr::memchr(b'\\', rest) {
        out.extend_from_slice(rest.get(..at).unwrap_or_default());
        let escaped = rest.get(at + 1).copied().unwrap_or(b'\\');
        out.push(match escaped {
            b'b' => 8,
            b'f' => 12,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'v' => 11,
            other => other,
        });
        rest = rest.get(at + 2..).unwrap_or_default();
    }
    out.extend_from_slice(rest);
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_undone() {
        assert_eq!(unescaped_length(br"a\tb\nc\\d\x"), 8);
        assert_eq!(unescaped(br"a\tb\nc\\d\x"), Bytes::from_static(b"a\tb\nc\\dx"));
    }
}
