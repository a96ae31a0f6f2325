//! Divides a row that has a schema into the fields that get inferred columns, and those that keep their declared types.
//!
//! The schema of a [dictionary](is_dictionary) describes only one record. A decimal has the scale of its one value there,
//! and a null is a string. So its values decide the columns, as those of plain JSON do.

use super::{
    Classified, Kind, WIDE_SCALE,
    kind::{LOCAL_TIMESTAMP, TIME},
};
use crate::exact_number::verbatim_text;
use levada_connector_api::{Field, Schema, SchemaType, Struct, Value, java_text, logical};
use std::sync::Arc;

const ZONED_TIMESTAMP: &str = "io.debezium.time.ZonedTimestamp";

/// Whether a schema was inferred from one record, as Python's package does for a dictionary: it has no name, and both
/// the row and all its fields are optional.
///
/// Avro and most transforms make the row required. One of Debezium's times then identifies a dictionary, because
/// Debezium's own rows have names, and the times of imported rows have a [`Kind`].
pub fn is_dictionary(row: &Schema) -> bool {
    let is_python_time = |field: &Field| {
        matches!(field.schema.name.as_deref(), Some(ZONED_TIMESTAMP | LOCAL_TIMESTAMP | TIME))
            && Kind::of(&field.schema).is_none()
    };

    row.kind == SchemaType::Struct
        && row.name.is_none()
        && (row.optional || row.fields.iter().any(is_python_time))
        && row.fields.iter().all(|field| field.schema.optional)
}

/// How the values of a field are classified.
#[derive(Clone, Copy)]
enum Reading {
    Declared(Kind),
    IsoText,
    /// A decimal whose scale says nothing about other records.
    Decimal(i32),
}

impl Reading {
    /// `None` for a field that keeps its type.
    fn of(schema: &Schema, in_dictionary: bool) -> Option<Self> {
        match (schema.kind, schema.name.as_deref().filter(|_| in_dictionary)) {
            (SchemaType::Bytes, Some(logical::DECIMAL)) => schema.scale().map(Self::Decimal),
            (SchemaType::Int32, Some(logical::DATE)) => Some(Self::Declared(Kind::Date)),
            (SchemaType::Int64, Some(TIME)) => Some(Self::Declared(Kind::Time)),
            (SchemaType::Int64, Some(LOCAL_TIMESTAMP)) => Some(Self::Declared(Kind::LocalTimestamp)),
            (SchemaType::String, Some(ZONED_TIMESTAMP)) => Some(Self::IsoText),
            _ => Kind::of(schema).map(Self::Declared),
        }
    }
}

/// The typed field whose odd cells the field at `index` holds. An imported row has them in `NAME__text`, after `NAME`.
pub fn owner_of_odd_cells(row: &Schema, index: usize) -> Option<&str> {
    let [owner, field] = row.fields.get(index.checked_sub(1)?..=index)? else { return None };
    let is_pair = field.name.strip_suffix("__text") == Some(&owner.name)
        && Kind::of(&field.schema) == Some(Kind::Text)
        && Kind::of(&owner.schema).is_some_and(|kind| kind != Kind::Text);
    is_pair.then_some(&owner.name)
}

/// Calls `visit` with each field that gets an inferred column.
pub(super) fn for_each_inferred<'a>(row: &'a Struct, mut visit: impl FnMut(&'a str, Option<Classified<'a>>)) {
    let in_dictionary = is_dictionary(&row.schema);
    for (index, (field, value)) in row.schema.fields.iter().zip(&row.values).enumerate() {
        // An odd cell is a value of its owner. If both have a value, they are separate fields after all.
        if let Some(owner) = owner_of_odd_cells(&row.schema, index) {
            if value.is_null() {
                continue;
            }
            if row.values[index - 1].is_null() {
                let regular = Kind::of(&row.schema.fields[index - 1].schema);
                visit(owner, Classified::plain(value).map(|odd| odd.among(regular)));
                continue;
            }
        }

        let classified = match Reading::of(&field.schema, in_dictionary) {
            Some(Reading::Declared(kind)) => Classified::new(value, Some(kind), false),
            Some(Reading::IsoText) => Classified::new(value, None, true),
            Some(Reading::Decimal(scale)) => Classified::free_decimal(value, scale),
            None => continue,
        };
        visit(&field.name, classified);
    }
}

/// The fields of a record that keep their declared types, such as structs, lists and bytes.
pub fn kept_fields(record: &Value) -> Vec<(&Field, &Value)> {
    let Value::Struct(row) = record else { return Vec::new() };
    if verbatim_text(row).is_some() {
        return Vec::new();
    }

    let in_dictionary = is_dictionary(&row.schema);
    let fields = row.schema.fields.iter().zip(&row.values);
    fields.filter(|(field, _)| Reading::of(&field.schema, in_dictionary).is_none()).collect()
}

/// A row of inferred columns, followed by the [kept fields](kept_fields) of its record.
pub fn with_kept_fields(schema: &Arc<Schema>, values: Vec<Value>, record: &Value) -> (Arc<Schema>, Value) {
    let kept = kept_fields(record);
    if kept.is_empty() {
        return (Arc::clone(schema), Value::structure(Arc::clone(schema), values));
    }

    // An inferred column with the name of a kept field has no value in this row.
    let is_replaced = |column: &Field| kept.iter().any(|(field, _)| field.name == column.name);
    let inferred = schema.fields.iter().cloned().zip(values).filter(|(column, _)| !is_replaced(column));
    let (fields, values) =
        inferred.chain(kept.iter().map(|(field, value)| ((*field).clone(), (*value).clone()))).unzip();
    struct_like(schema, fields, values)
}

fn struct_like(model: &Schema, fields: Vec<Field>, values: Vec<Value>) -> (Arc<Schema>, Value) {
    let schema =
        Arc::new(Schema { fields, name: model.name.clone(), optional: model.optional, ..Schema::new(model.kind) });
    (Arc::clone(&schema), Value::structure(schema, values))
}

/// Gives the decimals in a dictionary's structs and lists one scale, because DuckDB rounds to the lowest scale when it
/// unites files. In a field with a decimal that this scale does not hold, they are text.
pub fn with_wide_nested_decimals(record: &Value) -> Value {
    let Value::Struct(row) = record else { return record.clone() };
    if !row.schema.fields.iter().any(|field| has_nested_decimal(&field.schema)) {
        return record.clone();
    }

    let widen = |(field, value): (&Field, &Value)| {
        let convert_to = |kind: Kind| {
            let schema = with_decimals_as(&field.schema, kind);
            let value = converted(value, &field.schema, &schema)?;
            Some((Field { name: field.name.clone(), schema }, value))
        };
        let kinds: &[Kind] =
            if has_nested_decimal(&field.schema) { &[Kind::Decimal(WIDE_SCALE), Kind::Text] } else { &[] };
        kinds.iter().copied().find_map(convert_to).unwrap_or_else(|| (field.clone(), value.clone()))
    };
    let (fields, values) = row.schema.fields.iter().zip(&row.values).map(widen).unzip();
    struct_like(&row.schema, fields, values).1
}

fn is_decimal(schema: &Schema) -> bool {
    schema.name.as_deref() == Some(logical::DECIMAL)
}

fn has_nested_decimal(schema: &Schema) -> bool {
    let mut parts = schema.fields.iter().map(|field| &field.schema).chain(&schema.value_schema);
    parts.any(|part| is_decimal(part) || has_nested_decimal(part))
}

fn with_decimals_as(schema: &Schema, kind: Kind) -> Arc<Schema> {
    if is_decimal(schema) {
        return Arc::new(kind.schema());
    }

    let mut changed = schema.clone();
    for part in changed.fields.iter_mut().map(|field| &mut field.schema).chain(&mut changed.value_schema) {
        *part = with_decimals_as(part, kind);
    }
    Arc::new(changed)
}

/// A value of the schema `from` in the schema `to`, which differs only in its decimals.
fn converted(value: &Value, from: &Schema, to: &Arc<Schema>) -> Option<Value> {
    let item = |item: &Value| converted(item, from.value_schema.as_ref()?, to.value_schema.as_ref()?);
    match value {
        Value::Bytes(bytes) if is_decimal(from) && to.kind == SchemaType::String => {
            Some(Value::string(java_text::decimal(bytes, from.scale()?)?))
        }
        Value::Bytes(_) if is_decimal(from) => Classified::free_decimal(value, from.scale()?)?.convert(Kind::of(to)?),
        Value::Array(items) => items.iter().map(item).collect::<Option<_>>().map(Value::Array),
        Value::Map(entries) => {
            entries.iter().map(|(key, value)| Some((key.clone(), item(value)?))).collect::<Option<_>>().map(Value::Map)
        }
        Value::Struct(row) => {
            let fields = row.values.iter().zip(from.fields.iter().zip(&to.fields));
            let values = fields.map(|(value, (from, to))| converted(value, &from.schema, &to.schema));
            Some(Value::structure(Arc::clone(to), values.collect::<Option<_>>()?))
        }
        _ => Some(value.clone()),
    }
}
