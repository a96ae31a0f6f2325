//! Matches a table's fields to a file's columns by field id, and assembles rows from those columns.

use super::cursor::{Conversion, Cursor};
use crate::{DataFile, Error, Field, Result, TableMetadata, Transform, Type, literal, properties::Properties};
use levada_connector_api::{Schema as ConnectSchema, SchemaType, Value};
use parquet::{
    basic::Repetition,
    schema::types::{SchemaDescriptor, Type as ParquetType},
};
use serde::Deserialize;
use std::{collections::HashMap, ops::Range, sync::Arc};

/// An entry of `schema.name-mapping.default`, which gives ids to the columns of imported files.
#[derive(Deserialize)]
struct MappedField {
    #[serde(rename = "field-id")]
    id: Option<i32>,
    #[serde(default)]
    names: Vec<String>,
    #[serde(default)]
    fields: Vec<MappedField>,
}

/// How the value of a field is read.
pub(super) enum Plan {
    /// The file lacks the field.
    Constant(Value),
    /// The index of its cursor.
    Primitive(usize),
    Nested {
        cursors: Range<usize>,
        /// The lowest definition level at which the field is not null.
        definition: i16,
        /// For a list or map, the repetition level of its items after the first. For a struct, that of the enclosing
        /// list.
        repetition: i16,
        shape: Shape,
    },
}

pub(super) enum Shape {
    Struct(Arc<ConnectSchema>, Vec<Plan>),
    /// A struct none of whose requested fields is in the file. Another column of the struct shows whether it is null.
    ConstantStruct(Value),
    List(Box<Plan>),
    Map(Box<(Plan, Plan)>),
}

/// The plans of the requested fields, and for each cursor the file's column.
pub(super) struct Projection {
    pub plans: Vec<Plan>,
    pub columns: Vec<(usize, Conversion)>,
}

/// A node of the file's schema.
#[derive(Clone, Copy)]
struct Place<'a> {
    node: &'a ParquetType,
    first_column: usize,
    definition: i16,
    repetition: i16,
}

fn column_count(node: &ParquetType) -> usize {
    if node.is_primitive() { 1 } else { node.get_fields().iter().map(|child| column_count(child)).sum() }
}

impl<'a> Place<'a> {
    fn children(self) -> Vec<Self> {
        let mut next_column = self.first_column;
        let fields = if self.node.is_group() { self.node.get_fields() } else { &[] };
        let place = |node: &'a Arc<ParquetType>| {
            let (info, first_column) = (node.get_basic_info(), next_column);
            let repetition = if info.has_repetition() { info.repetition() } else { Repetition::REQUIRED };
            next_column += column_count(node);
            Self {
                node,
                first_column,
                definition: self.definition + i16::from(repetition != Repetition::REQUIRED),
                repetition: self.repetition + i16::from(repetition == Repetition::REPEATED),
            }
        };
        fields.iter().map(place).collect()
    }

    fn id(self) -> Option<i32> {
        let info = self.node.get_basic_info();
        info.has_id().then(|| info.id())
    }
}

struct Planner<'a> {
    file: &'a DataFile,
    schema: &'a SchemaDescriptor,
    /// The values of identity partitions, by source id.
    constants: HashMap<i32, &'a Value>,
    columns: Vec<(usize, Conversion)>,
}

impl Projection {
    pub(super) fn new(
        metadata: &TableMetadata,
        file: &DataFile,
        schema: &SchemaDescriptor,
        fields: &[Field],
    ) -> Result<Self> {
        let root = Place { node: schema.root_schema(), first_column: 0, definition: 0, repetition: 0 };
        let mapping: Vec<MappedField> = match Properties(&metadata.properties).name_mapping() {
            _ if root.children().iter().any(|child| child.id().is_some()) => Vec::new(),
            Some(json) => serde_json::from_str(json).map_err(|cause| {
                Error::Invalid(format!("the table property schema.name-mapping.default is not valid: {cause}"))
            })?,
            None => {
                return Err(Error::Unsupported(format!(
                    "{} has no field ids; set the table property schema.name-mapping.default",
                    file.path
                )));
            }
        };
        let partition = metadata.spec(file.spec_id)?.fields.iter().zip(&file.partition.0);
        let identities = partition.filter(|(field, _)| field.transform == Transform::Identity);
        let constants = identities.map(|(field, value)| (field.source_id, value)).collect();
        let mut planner = Planner { file, schema, constants, columns: Vec::new() };
        Ok(Self { plans: planner.fields(fields, root, &mapping)?, columns: planner.columns })
    }
}

impl Planner<'_> {
    fn fields(&mut self, fields: &[Field], group: Place<'_>, mapping: &[MappedField]) -> Result<Vec<Plan>> {
        let mapped_id = |name: &str| mapping.iter().find(|it| it.names.iter().any(|known| known == name))?.id;
        let with_id = |child: Place<'_>| child.id().or_else(|| mapped_id(child.node.name()));
        let by_id: HashMap<_, _> =
            group.children().into_iter().filter_map(|child| Some((with_id(child)?, child))).collect();
        let plan = |field: &Field| match by_id.get(&field.id) {
            Some(place) if place.repetition > group.repetition => Err(self.mismatch(field)),
            Some(place) => self.field(field, *place, mapping),
            None => self.missing(field).map(Plan::Constant),
        };
        fields.iter().map(plan).collect()
    }

    fn missing(&self, field: &Field) -> Result<Value> {
        if let Some(value) = self.constants.get(&field.id) {
            return literal::canonical(&field.kind, value).ok_or_else(|| self.mismatch(field));
        }
        field.initial_default()
    }

    fn mismatch(&self, field: &Field) -> Error {
        Error::corrupt(&self.file.path, format_args!("its column for {:?} is not of type {}", field.name, field.kind))
    }

    /// `siblings` is the name mapping of the group that contains the field.
    fn field(&mut self, field: &Field, place: Place<'_>, siblings: &[MappedField]) -> Result<Plan> {
        let mapping = siblings.iter().find(|it| it.id == Some(field.id)).map_or(&[][..], |it| &it.fields);
        let (first, children) = (self.columns.len(), place.children());
        let repeated = match children[..] {
            [only] if only.repetition > place.repetition => Some(only),
            _ => None,
        };
        let (shape, repetition) = match (&field.kind, repeated) {
            (kind, _) if kind.is_primitive() && place.node.is_primitive() => {
                let conversion = Conversion::of(&self.schema.column(place.first_column), kind);
                let conversion = conversion.ok_or_else(|| self.mismatch(field))?;
                self.columns.push((place.first_column, conversion));
                return Ok(Plan::Primitive(first));
            }
            (Type::Struct(fields), _) if place.node.is_group() && column_count(place.node) > 0 => {
                let (schema, plans) =
                    (Arc::new(ConnectSchema::new(SchemaType::Struct)), self.fields(fields, place, mapping)?);
                if self.columns.len() > first {
                    (Shape::Struct(schema, plans), place.repetition)
                } else {
                    self.columns.push((place.first_column, Conversion::Same));
                    let values = plans.iter().filter_map(|plan| plan.read(&mut [])).collect();
                    (Shape::ConstantStruct(Value::structure(schema, values)), place.repetition)
                }
            }
            (Type::List(element), Some(repeated)) => {
                // Older writers have no group between the list and its element.
                let name = repeated.node.name();
                let is_element = repeated.id() == Some(element.id) || name == "array" || name.ends_with("_tuple");
                let item = match repeated.children()[..] {
                    [item] if !is_element => item,
                    _ => repeated,
                };
                (Shape::List(Box::new(self.field(element, item, mapping)?)), repeated.repetition)
            }
            (Type::Map(key, value), Some(repeated)) => {
                let [keys, values] = repeated.children()[..] else { return Err(self.mismatch(field)) };
                let plans = (self.field(key, keys, mapping)?, self.field(value, values, mapping)?);
                (Shape::Map(Box::new(plans)), repeated.repetition)
            }
            _ => return Err(self.mismatch(field)),
        };
        Ok(Plan::Nested { cursors: first..self.columns.len(), definition: place.definition, repetition, shape })
    }
}

impl Plan {
    /// The next value; `None` if the columns are damaged.
    #[inline]
    pub(super) fn read(&self, all: &mut [Cursor]) -> Option<Value> {
        match self {
            Self::Constant(value) => Some(value.clone()),
            Self::Primitive(index) => all[*index].take(),
            Self::Nested { cursors, definition, repetition, shape } => {
                shape.read(all, cursors, *definition, *repetition)
            }
        }
    }
}

impl Shape {
    fn read(&self, all: &mut [Cursor], cursors: &Range<usize>, definition: i16, repetition: i16) -> Option<Value> {
        let first = cursors.start;
        let found = all[first].definition();
        let without_items = match self {
            _ if found < definition => Some(Value::Null),
            Self::List(_) if found == definition => Some(Value::Array(Vec::new())),
            Self::Map(_) if found == definition => Some(Value::Map(Vec::new())),
            _ => None,
        };
        if without_items.is_some() {
            for cursor in &mut all[cursors.clone()] {
                cursor.advance();
            }
            return without_items;
        }
        Some(match self {
            Self::Struct(schema, plans) => {
                Value::structure(Arc::clone(schema), plans.iter().map(|plan| plan.read(all)).collect::<Option<_>>()?)
            }
            Self::ConstantStruct(value) => {
                all[first].skip_entry(repetition);
                value.clone()
            }
            Self::List(element) => {
                let mut items = vec![element.read(all)?];
                while all[first].repetition() == repetition {
                    items.push(element.read(all)?);
                }
                Value::Array(items)
            }
            Self::Map(plans) => {
                let mut entries = vec![(plans.0.read(all)?, plans.1.read(all)?)];
                while all[first].repetition() == repetition {
                    entries.push((plans.0.read(all)?, plans.1.read(all)?));
                }
                Value::Map(entries)
            }
        })
    }
}
