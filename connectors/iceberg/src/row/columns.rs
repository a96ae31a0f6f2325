//! Converts structs, objects, arrays and maps to a table's columns, and remembers how each schema's fields match them.

use super::{
    Row, codec,
    scalar::{Misfit, Plan},
};
use crate::{
    config::Keys,
    datum::{Datum, find_column, has_content, is_same_name},
    error::Rejection,
};
use levada_connector_api::{Schema, Value, block::ValueRef};
use levada_iceberg::{Field, Type, check_row};
use std::{collections::HashMap, slice, sync::Arc};
use xxhash_rust::xxh3::xxh3_64;

/// Schemas whose bindings are remembered for each struct.
const MAX_BINDINGS: usize = 16;

/// A value that does not fit, and its column.
#[derive(Debug)]
pub(super) struct ColumnError {
    reason: Misfit,
    kind: String,
    /// Column names, innermost first.
    path: Vec<String>,
}

impl ColumnError {
    #[cold]
    pub(super) fn new(reason: Misfit, field: &Field) -> Self {
        Self { reason, kind: field.kind.to_string(), path: vec![field.name.clone()] }
    }

    fn within(mut self, field: &Field) -> Self {
        self.path.push(field.name.clone());
        self
    }
}

impl From<ColumnError> for Rejection {
    fn from(ColumnError { reason, kind, mut path }: ColumnError) -> Self {
        path.reverse();
        Self::new(format!("column `{}` of type {kind}: {reason}", path.join(".").replace('\0', "")))
    }
}

/// The state of one record's conversion.
pub(super) struct Conversion<'a> {
    pub keys: &'a Keys,
    pub unknown: Option<UnknownFields>,
    /// The ids of the fields whose values were rounded.
    pub rounded: Vec<i32>,
}

/// The fields of a record that have a value and no column.
#[derive(Debug, Default)]
pub(crate) struct UnknownFields {
    /// The first [`Self::MAX_NAMES`] of them.
    pub names: Vec<String>,
    /// A hash of all their names.
    pub signature: u64,
}

impl UnknownFields {
    /// The most fields of a table that are reported (invariant 9).
    pub(crate) const MAX_NAMES: usize = 20;

    fn add(&mut self, name: &str) {
        self.signature = self.signature.wrapping_add(xxh3_64(name.as_bytes()));
        if self.names.len() < Self::MAX_NAMES && self.names.iter().all(|known| known != name) {
            self.names.push(name.to_owned());
        }
    }
}

/// Decides by name and value whether a top-level field is a placeholder for an unchanged value.
pub(super) type IsUnavailable<'a> = &'a dyn Fn(&str, ValueRef<'_>) -> bool;

/// The column of a record's field, and the conversion to it.
#[derive(Debug)]
struct Binding {
    column: usize,
    plan: Plan,
}

/// The conversion to the columns of a table or struct. Its methods take the fields that it was built from.
#[derive(Debug)]
pub(super) struct Columns {
    nodes: Vec<Node>,
    by_name: HashMap<String, usize>,
    required: Vec<usize>,
    /// The columns that have a default for records without their field.
    defaults: Vec<(usize, Value)>,
    /// For each recent schema, the bindings of its fields. A field without a column has none.
    bindings: Vec<(Arc<Schema>, Vec<Option<Binding>>)>,
}

#[derive(Debug)]
enum Node {
    Scalar,
    /// The columns of a struct, and the memory for its values.
    Struct(Box<(Columns, Row)>),
    List(Box<Node>),
    Map(Box<[Node; 2]>),
}

impl Columns {
    pub(super) fn new(fields: &[Field]) -> Self {
        Self {
            nodes: fields.iter().map(|field| Node::new(&field.kind)).collect(),
            by_name: fields.iter().enumerate().map(|(index, field)| (field.name.clone(), index)).collect(),
            required: (0..fields.len()).filter(|index| fields[*index].required).collect(),
            defaults: (fields.iter().enumerate())
                .filter_map(|(index, field)| Some((index, field.write_default().ok().filter(|it| !it.is_null())?)))
                .collect(),
            bindings: Vec::new(),
        }
    }

    /// Fills `row`, and returns the ids of the columns whose values are unavailable. Those are left null.
    ///
    /// A row without unavailable values passes [`check_row`], so the table need not check it again.
    pub(super) fn convert(
        &mut self,
        fields: &[Field],
        datum: Datum<'_>,
        is_unavailable: Option<IsUnavailable<'_>>,
        conversion: &mut Conversion<'_>,
        row: &mut Row,
    ) -> Result<Vec<i32>, ColumnError> {
        let keys = conversion.keys;
        let bound = match datum.value {
            ValueRef::Struct(structure) => Some(self.bind_schema(fields, structure.schema(), keys)),
            _ => None,
        };
        let bindings = bound.map(|index| &self.bindings[index].1);

        let mut unavailable = Vec::new();
        row.reset(fields.len());

        for (index, (name, member)) in datum.members().enumerate() {
            let of_entry;
            let binding = match bindings {
                Some(bindings) => &bindings[index],
                None => {
                    // The entries of a JSON object usually have the order of the columns.
                    let is_in_place = fields.get(index).is_some_and(|field| field.name == name);
                    let column = if is_in_place { Some(index) } else { self.find(fields, name, keys) };
                    of_entry = column.map(|column| Binding::new(column, member.schema, fields, keys));
                    &of_entry
                }
            };
            let Some(Binding { column, plan }) = binding else {
                if has_content(member.value) {
                    conversion.unknown.get_or_insert_default().add(name);
                }
                continue;
            };

            let field = &fields[*column];
            if is_unavailable.is_some_and(|is_unavailable| is_unavailable(name, member.value)) {
                unavailable.push(field.id);
            } else if !member.value.is_null() {
                if !row.is_null(*column) {
                    return Err(ColumnError::new(Misfit::Ambiguous, field));
                }
                let node = &mut self.nodes[*column];
                row.set(*column, |out| node.put(field, member, plan, conversion, out))?;
            }
        }

        self.fill_defaults(fields, datum, keys, row)?;

        let is_missing = |column: &&usize| row.is_null(**column) && !unavailable.contains(&fields[**column].id);
        match self.required.iter().find(is_missing) {
            Some(column) => Err(ColumnError::new(Misfit::Required, &fields[*column])),
            None => Ok(unavailable),
        }
    }

    #[inline]
    fn fill_defaults(&self, fields: &[Field], datum: Datum<'_>, keys: &Keys, row: &mut Row) -> Result<(), ColumnError> {
        for (column, default) in &self.defaults {
            let field = &fields[*column];
            if datum.members().any(|(name, _)| is_same_name(name, &field.name, keys.case_insensitive)) {
                continue;
            }

            // The default of a struct, list or map may lack a required part.
            if check_row(slice::from_ref(field), slice::from_ref(default)).is_err() {
                return Err(ColumnError::new(Misfit::Required, field));
            }
            row.set_value(*column, default);
        }
        Ok(())
    }

    /// The index of the column for a record's field.
    fn find(&self, fields: &[Field], name: &str, keys: &Keys) -> Option<usize> {
        let inexact = || if keys.case_insensitive { find_column(fields, name, true) } else { None };
        self.by_name.get(name).copied().or_else(inexact)
    }

    /// The index of the bindings of `schema`.
    fn bind_schema(&mut self, fields: &[Field], schema: &Arc<Schema>, keys: &Keys) -> usize {
        if let Some(index) = self.bindings.iter().rposition(|(known, _)| Arc::ptr_eq(known, schema)) {
            return index;
        }
        if self.bindings.len() == MAX_BINDINGS {
            self.bindings.remove(0);
        }

        let bindings = schema.fields.iter().map(|field| {
            let column = self.find(fields, &field.name, keys)?;
            Some(Binding::new(column, Some(&field.schema), fields, keys))
        });
        let bindings = bindings.collect();
        self.bindings.push((Arc::clone(schema), bindings));
        self.bindings.len() - 1
    }
}

impl Binding {
    #[inline]
    fn new(column: usize, schema: Option<&Schema>, fields: &[Field], keys: &Keys) -> Self {
        Self { column, plan: Plan::of_field(schema, &fields[column].kind, keys) }
    }
}

impl Node {
    fn new(kind: &Type) -> Self {
        match kind {
            Type::Struct(fields) => Self::Struct(Box::new((Columns::new(fields), Row::default()))),
            Type::List(element) => Self::List(Box::new(Self::new(&element.kind))),
            Type::Map(key, value) => Self::Map(Box::new([Self::new(&key.kind), Self::new(&value.kind)])),
            _ => Self::Scalar,
        }
    }

    /// Appends the encoding of a value that is not null. Only a scalar uses `plan`.
    #[inline]
    fn put(
        &mut self,
        field: &Field,
        datum: Datum<'_>,
        plan: &Plan,
        conversion: &mut Conversion<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), ColumnError> {
        if !matches!(self, Self::Scalar) {
            return self.put_nested(field, datum, conversion, out);
        }

        let mut outcome = plan.put(datum, out);
        if outcome == Err(Misfit::Scale) && conversion.keys.rounds_decimals {
            conversion.rounded.push(field.id);
            outcome = plan.put_rounded(datum.value, out);
        }
        outcome.map_err(|reason| ColumnError::new(reason, field))
    }

    /// Like [`Self::put`], for an element of a list or a map, which may be null.
    fn put_item(
        &mut self,
        field: &Field,
        datum: Datum<'_>,
        plan: &Plan,
        conversion: &mut Conversion<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), ColumnError> {
        if !datum.value.is_null() {
            return self.put(field, datum, plan, conversion, out);
        }
        if field.required {
            return Err(ColumnError::new(Misfit::Required, field));
        }

        codec::put_null(out);
        Ok(())
    }

    /// Inlined, it would slow down the loop over a row's scalars.
    #[inline(never)]
    fn put_nested(
        &mut self,
        field: &Field,
        datum: Datum<'_>,
        conversion: &mut Conversion<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), ColumnError> {
        let unit = conversion.keys.epoch_unit;
        let outcome = match (self, &field.kind, datum.value) {
            (Self::Struct(parts), Type::Struct(fields), _) if datum.is_object() => {
                let (columns, row) = &mut **parts;
                columns.convert(fields, datum, None, conversion, row).map(|_| {
                    codec::begin_struct(out);
                    row.encode(out);
                })
            }
            (Self::List(node), Type::List(element), ValueRef::Array(items)) => {
                let schema = datum.inner_schema();
                let plan = Plan::new(schema, &element.kind, unit);

                codec::begin_list(items.len(), out);
                items
                    .iter()
                    .try_for_each(|item| node.put_item(element, Datum::new(item, schema), &plan, conversion, out))
            }
            (Self::Map(nodes), Type::Map(key_field, value_field), ValueRef::Map(_) | ValueRef::Struct(_)) => {
                let count =
                    if let ValueRef::Map(entries) = datum.value { entries.len() } else { datum.members().count() };
                codec::begin_map(count, out);

                let [keys, values] = &mut **nodes;
                let mut put_entry = |key: Datum<'_>, value: Datum<'_>| {
                    keys.put_item(key_field, key, &Plan::new(key.schema, &key_field.kind, unit), conversion, out)?;
                    values.put_item(
                        value_field,
                        value,
                        &Plan::new(value.schema, &value_field.kind, unit),
                        conversion,
                        out,
                    )
                };

                if let ValueRef::Map(entries) = datum.value {
                    let key_schema = datum.schema.and_then(|schema| schema.key_schema.as_deref());
                    entries.iter().try_for_each(|(key, value)| {
                        put_entry(Datum::new(key, key_schema), Datum::new(value, datum.inner_schema()))
                    })
                } else {
                    datum
                        .members()
                        .try_for_each(|(name, value)| put_entry(Datum::new(ValueRef::String(name), None), value))
                }
            }
            _ => return Err(ColumnError::new(Misfit::Type, field)),
        };
        outcome.map_err(|error| error.within(field))
    }
}
