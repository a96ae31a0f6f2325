//! A captured table: its schemas, and the plan that decodes its rows.

mod build;
mod fallback;
mod fields;
mod generated;
mod labels;
mod mirror;
mod outline;
mod parameters;
mod row;
mod visible;

pub(crate) use crate::datatype::length_and_scale;
pub(crate) use build::Builder;
pub(crate) use fallback::{fitted_to, fitted_to_generated, with_text_for};
pub(crate) use generated::Generated;
pub(crate) use labels::Labels;
pub(crate) use mirror::{Mirrored, RowSource};
pub(crate) use outline::outline;
pub(crate) use row::{DecodedRow, RowError, RowVersion, SOURCE_CELLS, line_field, unescaped};
pub(crate) use visible::{VisiblePart, passage};

use crate::{
    catalog::TableId,
    datatype::{Codec, Decode},
    mask::Mask,
    pgoutput::Tuple,
};
use levada_connector_api::{
    Headers, Schema, Str, Value,
    packed::{Part, RecordTemplate},
};
use levada_connector_debezium::{
    redaction::{CellTest, RowFilter},
    row_event::{EventLayout, Operation},
};
use levada_table_sync::{ColumnNumbers, Fact, TypeKind};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

/// The plan of a table. It is built once, and again when the server announces the table again.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    /// The OID with which it was announced.
    pub oid: u32,
    /// Name.
    pub id: TableId,
    /// Topic.
    pub topic: Arc<str>,
    /// Schema's name, for source blocks.
    pub schema_name: Str,
    /// Table's name, for source blocks.
    pub name: Str,
    /// The columns of a received row; `None` for excluded ones.
    columns: Vec<Option<ColumnPlan>>,
    /// Schema of a row.
    pub value_schema: Arc<Schema>,
    /// Schema of an event.
    pub envelope_schema: Arc<Schema>,
    /// The key of events.
    key: Option<KeyPlan>,
    /// The column names of a received row.
    names: Vec<String>,
    /// Their types.
    kinds: Vec<TypeKind>,
    /// The indexes of the key columns among them.
    key_places: Vec<usize>,
    /// The maximum size of a value in bytes.
    max: usize,
    /// For each field of the value, its index in a received row.
    fields: Vec<usize>,
    /// The column indexes and SQL types that identify a row: for the table's own key, and for the event key.
    row_keys: [Vec<(usize, String)>; 2],
    /// The enum labels that the schemas contain.
    pub labels: Labels,
    /// Whether the old rows of its changes have all columns.
    has_full_identity: bool,
    /// Whether its rows come from partitions, which have their own replica identities.
    pub is_partitioned: bool,
    /// Whether its queries read the tables that inherit from it too.
    pub reads_children: bool,
    /// How many of the last `columns` a row of the stream lacks.
    unsent: usize,
    /// How these get their values, outside a mirror.
    pub generated: Vec<Generated>,
    /// The source's row filter. That of a read has no usable places.
    pub filter: Option<RowFilter>,
    /// What only the plan of a mirrored table has.
    pub mirrored: Option<Mirrored>,
    /// The numbers of the columns in a change log's stream, if they are certain. Queries find renamed columns by them.
    pub numbers: Option<ColumnNumbers>,
    /// The template of each operation's events, once there was one.
    pub templates: [OnceLock<Arc<RecordTemplate>>; Operation::COUNT],
}

/// A column.
#[derive(Clone, Debug)]
struct ColumnPlan {
    decode: Decode,
    /// Takes over once `decode` rejects a value.
    fallback: Option<Box<Codec>>,
    mask: Option<Mask>,
    /// Replaces a null that the schema does not allow, as for a column that an old row omits.
    missing: Value,
    /// Replaces a large value that did not change.
    placeholder: Value,
    /// Whether that placeholder can be distinguished from a real value.
    marked: bool,
    /// Whether it is in the row's value.
    in_value: bool,
    /// Whether only the key has it.
    extra: bool,
}

/// A key.
#[derive(Clone, Debug)]
struct KeyPlan {
    schema: Arc<Schema>,
    parts: Vec<KeyPart>,
}

/// Where a part of a key is found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyPart {
    /// In the row's value.
    Value(usize),
    /// Among the values that were decoded only for the key.
    Extra(usize),
}

impl Table {
    /// The plan for streamed rows that lack the last `count` columns. These are null until they are read from the table.
    pub(crate) fn with_unsent(mut self, count: usize) -> Self {
        for plan in self.columns.iter_mut().rev().take(count).flatten() {
            plan.placeholder = Value::Null;
            plan.marked = false;
        }
        Self { unsent: count, ..self }
    }

    /// The field of the column at `place`, unless the column is excluded.
    pub(crate) fn field_at(&self, place: usize) -> Option<usize> {
        self.fields.iter().position(|known| *known == place)
    }

    /// How a field gets its value, if it is one of [`Self::generated`].
    pub(crate) fn generated_field(&self, field: usize) -> Option<&Generated> {
        self.generated.iter().find(|column| column.field == field)
    }

    /// Whether a generated field can be read from the table.
    pub(crate) fn is_readable(&self, field: usize) -> bool {
        self.generated_field(field).is_some_and(|column| column.is_readable)
    }

    /// The inputs of these generated fields' formulas: the index of each in a received row, by its column number.
    pub(crate) fn formula_inputs(&self, fields: &[usize]) -> BTreeMap<i16, usize> {
        let mut inputs = BTreeMap::new();
        for column in self.generated.iter().filter(|column| fields.contains(&column.field)) {
            let numbers = column.formula.iter().flat_map(|formula| formula.inputs.iter().copied());
            inputs.extend(numbers.zip(column.places.iter().copied()));
        }
        inputs
    }

    /// The indexes of the cells that decide the value of a field.
    pub(crate) fn source_places(&self, field: usize) -> &[usize] {
        match self.generated_field(field) {
            Some(column) => &column.places,
            None => self.fields.get(field..=field).unwrap_or_default(),
        }
    }

    /// The index, name and type of each cell by which a row's versions are distinguished. Hidden values are not read.
    pub(crate) fn version_columns(&self) -> impl Iterator<Item = (usize, &str, TypeKind)> {
        let is_usable = |place: &&usize| **place + self.unsent < self.columns.len() && !self.is_masked(**place);
        let column = |place: &usize| Some((*place, self.names.get(*place)?.as_str(), *self.kinds.get(*place)?));
        self.fields.iter().filter(is_usable).filter_map(column)
    }

    /// Whether the rows of both plans have the same cells and fields.
    pub(crate) fn has_fields_of(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
            || (self.names == other.names && self.kinds == other.kinds && self.fields == other.fields)
    }

    /// Whether the old rows of its changes have all columns. Without a key, the server sends either all or none.
    pub(crate) fn has_whole_old_rows(&self) -> bool {
        self.has_full_identity || self.row_key(false).is_empty()
    }

    /// Whether its filter cannot decide its rows, so that it must not be read.
    pub(crate) fn is_undecided(&self) -> bool {
        self.filter.as_ref().is_some_and(|filter| filter.tests.is_none())
    }

    /// Its row filter in SQL. `column` returns the expression for a test's column, unless that is gone.
    pub(crate) fn filter_sql(&self, column: impl Fn(&CellTest) -> Option<String>) -> Option<String> {
        let tests = self.filter.as_ref()?.tests.as_ref();
        let terms =
            |tests: &Vec<CellTest>| tests.iter().map(|test| Some(visible::term(test, &column(test)?))).collect();

        let terms: Option<Vec<_>> = tests.and_then(terms);
        Some(terms.map_or_else(|| "false".to_owned(), |terms| terms.join(" AND ")))
    }

    /// Whether a row has an enum label that its filter does not know.
    #[inline]
    pub(crate) fn lacks_filter_label(&self, row: Tuple<'_>) -> bool {
        let mut tests = self.filter.iter().flat_map(|filter| &filter.tests).flatten().filter(|test| test.is_of_enum());
        tests.any(|test| row.text(test.place).is_some_and(|text| test.lacks_label(text)))
    }

    /// Schema of the key.
    pub(crate) fn key_schema(&self) -> Option<&Arc<Schema>> {
        self.key.as_ref().map(|key| &key.schema)
    }

    /// Whether a column of the key is hashed. No offset or signal may then hold a row's key (invariant 16).
    pub(crate) fn has_hashed_key(&self) -> bool {
        self.key_places.iter().any(|place| self.is_masked(*place))
    }

    /// Whether it masks or leaves out any of the `count` columns that its table has.
    pub(crate) fn hides_columns(&self, count: usize) -> bool {
        self.columns.iter().flatten().filter(|column| column.mask.is_none()).count() < count
    }

    fn is_masked(&self, place: usize) -> bool {
        matches!(self.columns.get(place), Some(Some(ColumnPlan { mask: Some(_), .. })))
    }

    /// The names and types with which its events are written.
    pub(crate) fn written_columns(&self) -> impl Iterator<Item = Fact> {
        self.fields
            .iter()
            .filter_map(|place| Some(Fact::Column(self.names.get(*place)?.clone(), *self.kinds.get(*place)?)))
    }

    /// The key by which a change log identifies its rows.
    pub(crate) fn written_key(&self) -> Fact {
        if self.key_schema().is_none_or(|key| key.fields.iter().any(|field| field.schema.optional)) {
            return Fact::Key(BTreeSet::new());
        }

        let sent = self.key_places.iter().filter(|place| matches!(self.columns.get(**place), Some(Some(_))));
        Fact::Key(sent.filter_map(|place| self.names.get(*place).cloned()).collect())
    }

    /// What the table's events share.
    pub(crate) fn layout(&self, headers: Headers) -> EventLayout<'_> {
        let cell = |part: &KeyPart| match part {
            KeyPart::Value(index) => Part::Cell(*index),
            KeyPart::Extra(index) => Part::Cell(self.fields.len() + index),
        };
        let key = |key: &KeyPlan| Part::Struct(Arc::clone(&key.schema), key.parts.iter().map(cell).collect());
        EventLayout {
            topic: &self.topic,
            envelope: &self.envelope_schema,
            row: &self.value_schema,
            key: self.key.as_ref().map_or(Part::NULL, key),
            key_only_cells: self.columns.iter().flatten().filter(|plan| plan.extra).count(),
            headers,
        }
    }

    /// The column of a field of the row's value.
    pub(crate) fn field_column(&self, field: usize) -> &str {
        self.fields.get(field).and_then(|place| self.names.get(*place)).map_or("", String::as_str)
    }

    /// The fields of a row that the server did not send, and whose placeholder looks like a real value.
    pub(crate) fn unmarked(&self, row: &DecodedRow) -> Vec<&str> {
        let unmarked = |field: &usize| {
            let plan = self.fields.get(*field).and_then(|place| self.columns.get(*place)?.as_ref());
            plan.is_some_and(|plan| !plan.marked)
        };
        let name = |field: &usize| self.value_schema.fields.get(*field).map(|field| field.name.as_str());
        row.unavailable().iter().filter(|field| unmarked(field)).filter_map(name).collect()
    }

    /// The column indexes and SQL types that identify a row in the table. Empty if there is no such key, or if the
    /// catalog does not match the announcement.
    pub(crate) fn row_key(&self, of_events: bool) -> &[(usize, String)] {
        let [own, events] = &self.row_keys;
        if of_events { events } else { own }
    }

    /// The field of the column at `place`, unless the column is excluded or masked.
    pub(crate) fn unmasked_field(&self, place: usize) -> Option<&str> {
        self.columns.get(place)?.as_ref().filter(|plan| plan.mask.is_none())?;
        Some(&self.value_schema.fields.get(self.field_at(place)?)?.name)
    }

    /// The column names of a row in the stream, which lacks the unsent ones.
    pub(crate) fn streamed_names(&self) -> Vec<String> {
        self.names.iter().take(self.names.len().saturating_sub(self.unsent)).cloned().collect()
    }

    /// The column names of a received row.
    pub(crate) fn column_names(&self) -> &[String] {
        &self.names
    }
}
