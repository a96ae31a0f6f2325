//! A precomputed plan for writing values of a Connect schema with an Avro schema.
//!
//! The Avro schema need not be derived from the Connect schema: fields are matched by name or alias, extra Avro fields
//! get their defaults, and numbers may be widened.

mod rows;

use super::{
    AvroMapping, UNION,
    encode::{block, bytes, long},
    node::{AvroSchema, Form, Node, short_name},
    recursive::Recursive,
    schema::{is_avro_name, scrubbed},
    schemaless, units,
};
use crate::{FormatError, Result, embedded_json};
use levada_connector_api::{Schema, SchemaType, Str, Value};
use std::{collections::HashMap, iter, mem, sync::Arc};

/// The plan for one pair of an Avro schema and a Connect schema.
#[derive(Debug)]
pub struct AvroPlan(Step);

/// What is written for a value. Each table has dozens of steps, so their rare and large parts are behind pointers.
#[derive(Clone, Debug)]
struct Step {
    what: What,
    /// The value that replaces a null.
    default: Option<Box<Value>>,
}

#[derive(Clone, Debug)]
enum What {
    Boolean,
    /// An `int` or `long`, from any integer type.
    Whole,
    /// An `int` that Connect reads as an integer with this many bits.
    Narrow(u32),
    Float,
    Double,
    Bytes,
    /// Bytes without their length.
    Raw,
    Text,
    Fixed(usize),
    /// A `fixed` that holds a number, which may come in fewer bytes.
    FixedDecimal(usize),
    Enum(Arc<HashMap<Str, i64>>),
    Array(Box<Step>),
    Map(Box<Step>),
    Entries(Box<Step>, Box<Step>),
    Record(Vec<Slot>),
    /// The index of the null branch, and the other branch with its index.
    Optional(i64, i64, Box<Step>),
    /// The branch index for each field of the union's struct.
    Union(Option<i64>, Box<[(i64, Step)]>),
    Anything,
    Null,
    /// With the Connect schema of the values.
    Recursive(Recursive, Box<Schema>),
}

/// A field of an Avro record.
#[derive(Clone, Debug)]
enum Slot {
    /// The struct's field with this index and name.
    Field(usize, Box<str>, Step),
    /// The bytes of the Avro field's default.
    Constant(Vec<u8>),
}

impl AvroPlan {
    /// Builds the plan for values of `schema`. Without a schema, values are written by their own types. The error names
    /// the field that does not match.
    pub fn new(avro: &AvroSchema, schema: Option<&Schema>, mapping: AvroMapping) -> Result<Self> {
        let step = match schema {
            Some(schema) => step(&avro.0, schema, mapping)?,
            None if matches!(*avro.0.form, Form::Anything) => Step { what: What::Anything, default: None },
            None => return Err(FormatError::record("the value has no schema, and the Avro schema needs one")),
        };
        Ok(Self(step))
    }

    /// Adapts the plan to messages, in which a top-level bytes value has no length prefix.
    #[must_use]
    pub fn for_message(mut self) -> Self {
        if let What::Bytes = self.0.what {
            self.0.what = What::Raw;
        }
        self
    }

    /// Appends a value. After an error, `out` may end with a part of it.
    pub fn write(&self, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        self.0.write(value, out)
    }
}

impl Step {
    fn write(&self, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        let value = match (value, self.default.as_deref()) {
            (Value::Null, Some(default)) => default,
            _ => value,
        };
        match (&self.what, value) {
            (What::Boolean, Value::Boolean(yes)) => out.push(u8::from(*yes)),
            (What::Whole, Value::Int8(number)) => long(i64::from(*number), out),
            (What::Whole, Value::Int16(number)) => long(i64::from(*number), out),
            (What::Whole, Value::Int32(number)) => long(i64::from(*number), out),
            (What::Whole, Value::Int64(number)) => long(*number, out),
            (What::Narrow(bits), Value::Int16(number)) => narrow(i64::from(*number), *bits, out)?,
            (What::Narrow(bits), Value::Int32(number)) => narrow(i64::from(*number), *bits, out)?,
            (What::Float, Value::Float32(number)) => out.extend_from_slice(&number.to_le_bytes()),
            (What::Float, whole) => out.extend_from_slice(&(number(whole)? as f32).to_le_bytes()),
            (What::Double, Value::Float64(number)) => out.extend_from_slice(&number.to_le_bytes()),
            (What::Double, Value::Float32(number)) => out.extend_from_slice(&f64::from(*number).to_le_bytes()),
            (What::Double, whole) => out.extend_from_slice(&number(whole)?.to_le_bytes()),
            (What::Text | What::Bytes, Value::String(text)) => bytes(text.as_bytes(), out),
            (What::Bytes, Value::Bytes(raw)) => bytes(raw, out),
            (What::Raw, Value::Bytes(raw)) => out.extend_from_slice(raw),
            (What::Fixed(size), Value::Bytes(raw)) if raw.len() != *size => {
                return Err(FormatError::record(format!(
                    "the value has {} bytes, and its fixed type has {size}",
                    raw.len()
                )));
            }
            (What::Fixed(size) | What::FixedDecimal(size), Value::Bytes(raw)) => fixed(*size, raw, out)?,
            (What::Enum(symbols), Value::String(symbol)) => {
                let number = symbols.get(symbol);
                long(*number.ok_or_else(|| FormatError::record("the string is not a symbol of its enum"))?, out);
            }
            (What::Array(item), Value::Array(items)) => {
                block(items.len(), out);
                items.iter().try_for_each(|value| item.write(value, out))?;
                out.push(0);
            }
            (What::Map(item), Value::Map(entries)) => {
                block(entries.len(), out);
                for (key, value) in entries {
                    let Value::String(key) = key else { return Err(unfit(key, "string as the key of a map")) };
                    bytes(key.as_bytes(), out);
                    item.write(value, out)?;
                }
                out.push(0);
            }
            (What::Entries(key, item), Value::Map(entries)) => {
                block(entries.len(), out);
                for (name, value) in entries {
                    key.write(name, out)?;
                    item.write(value, out)?;
                }
                out.push(0);
            }
            (What::Record(slots), Value::Struct(structure)) => {
                for slot in slots {
                    match slot {
                        Slot::Constant(bytes) => out.extend_from_slice(bytes),
                        Slot::Field(index, name, step) => {
                            let value = structure
                                .values
                                .get(*index)
                                .ok_or_else(|| unfit(value, "a struct with more fields"))?;
                            step.write(value, out).map_err(|error| error.in_path(name))?;
                        }
                    }
                }
            }
            (What::Optional(null @ 0.., ..), Value::Null) => long(*null, out),
            (What::Optional(_, branch, other), value) => {
                long(*branch, out);
                other.write(value, out)?;
            }
            (What::Union(Some(null), _), Value::Null) => long(*null, out),
            (What::Union(null, branches), Value::Struct(structure)) => {
                let set = branches.iter().zip(&structure.values).find(|(_, value)| !value.is_null());
                match (set, null) {
                    (Some(((branch, step), value)), _) => {
                        long(*branch, out);
                        step.write(value, out)?;
                    }
                    (None, Some(null)) => long(*null, out),
                    (None, None) => return Err(FormatError::record("no branch of a union has a value")),
                }
            }
            (What::Anything, value) => schemaless::write(value, 0, out)?,
            (What::Null, Value::Null) => {}
            (_, Value::Null) => return Err(FormatError::record("the value is null, but the schema is not optional")),
            (What::Recursive(recursive, schema), value) => {
                recursive.write(&embedded_json::to_json(value, Some(schema))?, out)?;
            }
            (what, _) => return Err(unfit(value, what.name())),
        }
        Ok(())
    }
}

impl What {
    fn name(&self) -> &'static str {
        match self {
            Self::Boolean => "boolean",
            Self::Null => "null",
            Self::Whole | Self::Narrow(_) => "integer",
            Self::Float | Self::Double => "number",
            Self::Bytes | Self::Raw | Self::Fixed(_) | Self::FixedDecimal(_) => "bytes",
            Self::Text | Self::Enum(_) => "string",
            Self::Array(_) => "array",
            Self::Map(_) | Self::Entries(..) => "map",
            Self::Record(_) | Self::Union(..) | Self::Recursive(..) => "struct",
            Self::Optional(..) | Self::Anything => "value",
        }
    }
}

fn unfit(found: &Value, wanted: &str) -> FormatError {
    let found = embedded_json::value_type(found);
    FormatError::record(format!("the value is of type {found}, and its schema requires {wanted}"))
}

fn narrow(number: i64, bits: u32, out: &mut Vec<u8>) -> Result<()> {
    if !matches!(number >> (bits - 1), 0 | -1) {
        return Err(FormatError::record(format!("the number is out of range for the Avro schema's type int{bits}")));
    }
    long(number, out);
    Ok(())
}

fn number(value: &Value) -> Result<f64> {
    Ok(match value {
        Value::Int8(number) => f64::from(*number),
        Value::Int16(number) => f64::from(*number),
        Value::Int32(number) => f64::from(*number),
        Value::Int64(number) => *number as f64,
        Value::Null => return Err(FormatError::record("the value is null, but the schema is not optional")),
        _ => return Err(unfit(value, "number")),
    })
}

/// Writes a `fixed`. A shorter Decimal is sign-extended.
fn fixed(size: usize, raw: &[u8], out: &mut Vec<u8>) -> Result<()> {
    let missing = size.checked_sub(raw.len());
    let missing = missing.ok_or_else(|| FormatError::record(format!("{} bytes do not fit into {size}", raw.len())))?;
    let sign = if raw.first().is_some_and(|first| first & 0x80 != 0) { 0xff } else { 0 };
    out.resize(out.len() + missing, sign);
    out.extend_from_slice(raw);
    Ok(())
}

fn step(node: &Node, schema: &Schema, mapping: AvroMapping) -> Result<Step> {
    let default = schema.default.clone().filter(|_| !(mapping.keep_nulls && schema.optional)).map(Box::new);
    let what = what(node, schema, mapping)?;
    Ok(Step { what, default })
}

fn what(node: &Node, schema: &Schema, mapping: AvroMapping) -> Result<What> {
    let boxed = |node: &Node, schema: Option<&Arc<Schema>>| -> Result<Box<Step>> {
        let schema =
            schema.ok_or_else(|| FormatError::record("the schema of a list or map does not say what is in it"))?;
        Ok(Box::new(step(node, schema, mapping)?))
    };
    if let Form::Optional(null, other) = &*node.form {
        let inner = Schema { optional: false, default: None, ..schema.clone() };
        let branch = i64::from(*null == 0);
        return Ok(What::Optional(*null, branch, Box::new(step(other, &inner, mapping)?)));
    }
    units::check(schema, node)?;
    use SchemaType::{Array, Boolean, Bytes, Float32, Float64, Int8, Int16, Int32, Int64, Map, String, Struct};
    Ok(match (&*node.form, schema.kind) {
        (Form::Null, _) if schema.optional => What::Null,
        (Form::Recursive(recursive), kind) if matches!(kind, Struct | Map) || embedded_json::holds_json(schema) => {
            units::check_recursive(schema, &recursive.schema, recursive.index)?;
            What::Recursive(recursive.clone(), Box::new(schema.clone()))
        }
        (Form::Boolean, Boolean) => What::Boolean,
        (Form::Int8, Int16 | Int32) => What::Narrow(8),
        (Form::Int16, Int32) => What::Narrow(16),
        (Form::Int8 | Form::Int16 | Form::Int32, Int8 | Int16 | Int32)
        | (Form::Int64, Int8 | Int16 | Int32 | Int64) => What::Whole,
        (Form::Float, Int8 | Int16 | Int32 | Int64 | Float32) => What::Float,
        (Form::Double, Int8 | Int16 | Int32 | Int64 | Float32 | Float64) => What::Double,
        (Form::Bytes, Bytes | String) => What::Bytes,
        (Form::Text, String) => What::Text,
        (Form::Fixed(size), Bytes) if units::is_decimal(schema) => What::FixedDecimal(*size),
        (Form::Fixed(size), Bytes) => What::Fixed(*size),
        (Form::Enum(symbols), String) => What::Enum(Arc::new(symbols.iter().cloned().zip(0..).collect())),
        (Form::Array(item), Array) => What::Array(boxed(item, schema.value_schema.as_ref())?),
        (Form::Map(item), Map) => What::Map(boxed(item, schema.value_schema.as_ref())?),
        (Form::Entries(key, item), Map) => {
            What::Entries(boxed(key, schema.key_schema.as_ref())?, boxed(item, schema.value_schema.as_ref())?)
        }
        (Form::Record(fields), Struct) => What::Record(record(node, fields, schema, mapping)?),
        (Form::Union(branches), Struct) if schema.name.as_deref() == Some(UNION) => {
            union(node, branches, schema, mapping)?
        }
        (Form::Union(branches), _) => {
            // For a plain value in an Avro union, use the branch of its own type, or else the first that accepts it.
            let null = branches.iter().position(|branch| matches!(*branch.form, Form::Null)).map(|at| at as i64);
            let fits = |(at, branch): (usize, &Arc<Node>)| Some((at as i64, step(branch, schema, mapping).ok()?));
            let mut ranked: Vec<_> = branches.iter().enumerate().collect();
            ranked.retain(|(_, branch)| !matches!(*branch.form, Form::Null));
            // Another record might accept the struct too, but it would have another meaning.
            let is_own = |branch: &Node| schema.name.as_deref().is_some_and(|name| branch.resolves(name));
            if schema.kind == Struct && branches.iter().any(|branch| is_own(branch)) {
                ranked.retain(|(_, branch)| is_own(branch));
            } else if schema.kind == Struct && has_several_records(branches) {
                let candidates = ranked.iter().copied().filter_map(fits);
                if schema.name.is_some() || candidates.count() > 1 {
                    return Err(no_own_record(schema));
                }
            }
            ranked.sort_by_key(|(_, branch)| (branch.schema.kind != schema.kind, branch.schema.name != schema.name));
            let (branch, step) = match ranked.as_slice() {
                // The error of the struct's own record names the field.
                [(at, own)] if schema.kind == Struct => (*at as i64, step(own, schema, mapping)?),
                _ => ranked.into_iter().find_map(fits).ok_or_else(|| mismatch(node, schema))?,
            };
            What::Optional(null.unwrap_or(-1), branch, Box::new(step))
        }
        _ => return Err(mismatch(node, schema)),
    })
}

fn has_several_records(branches: &[Arc<Node>]) -> bool {
    branches.iter().filter(|branch| branch.is_record()).count() > 1
}

fn no_own_record(schema: &Schema) -> FormatError {
    FormatError::record(match &schema.name {
        Some(name) => format!(
            "the Avro schema's union has other types than the record {name}; register one with that name or alias"
        ),
        None => "several records of the Avro schema's union fit the struct, which has no name; give it one of theirs"
            .to_owned(),
    })
}

/// Whether `branch` is a record whose name shows that it is another one than `own`. A derived schema replaces the letters that
/// Avro forbids, and appends a number to a repeated name.
fn is_other_record(branch: &Node, own: &Schema) -> bool {
    let Some(name) = own.name.as_deref().map(short_name).filter(|name| is_avro_name(name)) else { return false };
    let suffix = branch.schema.name.as_deref().and_then(|other| short_name(other).strip_prefix(name));
    branch.is_record() && !suffix.is_some_and(|suffix| suffix.bytes().all(|byte| byte.is_ascii_digit()))
}

fn mismatch(node: &Node, schema: &Schema) -> FormatError {
    let found = format!("{:?}", schema.kind).to_uppercase();
    let wanted = match &*node.form {
        Form::Null => "null",
        Form::Boolean => "boolean",
        Form::Int8 | Form::Int16 | Form::Int32 => "int",
        Form::Int64 => "long",
        Form::Float => "float",
        Form::Double => "double",
        Form::Bytes => "bytes",
        Form::Text => "string",
        Form::Fixed(_) => "fixed",
        Form::Enum(_) => "enum",
        Form::Array(_) | Form::Entries(..) => "array",
        Form::Map(_) => "map",
        Form::Record(_) | Form::Recursive(_) => "record",
        Form::Optional(..) | Form::Union(_) | Form::Anything => "union",
    };
    FormatError::record(format!("the record has a value of type {found}, and the Avro schema wants {wanted}"))
}

fn record(node: &Node, fields: &[Arc<Node>], schema: &Schema, mapping: AvroMapping) -> Result<Vec<Slot>> {
    let name_of = |name: &str| if mapping.scrub_invalid_names { scrubbed(name) } else { name.to_owned() };
    let mut own_fields = HashMap::new();
    for (index, own) in schema.fields.iter().enumerate() {
        for name in [own.name.clone(), name_of(&own.name)] {
            own_fields.entry(name).or_insert((index, own));
        }
    }
    // After renames from `a` to `b` and from `b` to `c`, the field `b` of a record that still has `a` is now `c`.
    let aliases = || fields.iter().flat_map(|avro| &avro.aliases);
    let is_older = aliases().any(|alias| own_fields.contains_key(alias) && node.schema.field(alias).is_none());
    let has_moved = |name: &String| is_older && aliases().any(|alias| alias == name);
    let mut slots = Vec::with_capacity(fields.len());
    for (avro, field) in fields.iter().zip(&node.schema.fields) {
        let preferred = avro.aliases.iter().filter(|_| has_moved(&field.name));
        if let Some(&(index, own)) =
            preferred.chain(iter::once(&field.name)).chain(&avro.aliases).find_map(|name| own_fields.get(name))
        {
            let step = step(avro, &own.schema, mapping).map_err(|error| error.in_path(&own.name))?;
            slots.push(Slot::Field(index, own.name.as_str().into(), step));
            continue;
        }
        let default = match &avro.default {
            Some(default) => default,
            None if field.schema.optional => &Value::Null,
            None => {
                let text = "the Avro schema requires the field and the record has none";
                return Err(FormatError::record(text).in_path(&field.name));
            }
        };
        let mut bytes = Vec::new();
        step(avro, &field.schema, mapping)?.write(default, &mut bytes)?;
        slots.push(Slot::Constant(bytes));
    }
    Ok(slots)
}

/// The branches of a union in the order of the struct's fields: each by its name or alias, or else by its position.
fn union(node: &Node, branches: &[Arc<Node>], schema: &Schema, mapping: AvroMapping) -> Result<What> {
    let null = branches.iter().position(|branch| matches!(*branch.form, Form::Null)).map(|at| at as i64);
    let others = branches.iter().enumerate().filter(|(_, branch)| !matches!(*branch.form, Form::Null));
    let others: Vec<(usize, &Arc<Node>)> = others.collect();
    let other_types = || FormatError::record("the record's union has other types than that of the Avro schema");
    if others.len() != schema.fields.len() {
        return Err(other_types());
    }
    let mut is_taken = vec![false; others.len()];
    let mut steps = Vec::with_capacity(others.len());
    for (position, field) in schema.fields.iter().enumerate() {
        let by_type = || {
            let name = field.schema.name.as_deref()?;
            iter::once(position).chain(0..others.len()).find(|index| others[*index].1.resolves(name))
        };
        let by_name = node.schema.fields.iter().position(|branch| branch.name == field.name);
        let index = match by_name.or_else(by_type) {
            Some(index) => index,
            None if has_several_records(branches) && is_other_record(others[position].1, &field.schema) => {
                return Err(no_own_record(&field.schema));
            }
            None => position,
        };
        if mem::replace(&mut is_taken[index], true) {
            return Err(other_types());
        }
        let (at, branch) = others[index];
        let inner = Schema { optional: false, ..(*field.schema).clone() };
        steps.push((at as i64, step(branch, &inner, mapping).map_err(|error| error.in_path(&field.name))?));
    }
    Ok(What::Union(null, steps.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::avro::avro_schema;
    use levada_connector_api::{Bytes, logical};

    fn plain(kind: SchemaType) -> Arc<Schema> {
        Arc::new(Schema::new(kind))
    }

    /// Writes the value with the Avro schema derived from its Connect schema, and reads it back.
    fn there_and_back(schema: &Schema, value: &Value, mapping: AvroMapping) -> (Arc<Schema>, Value) {
        let text = avro_schema(Some(schema), mapping).unwrap().to_string();
        let avro = AvroSchema::parse(&text, &[], mapping).unwrap();
        let mut bytes = Vec::new();
        AvroPlan::new(&avro, Some(schema), mapping).unwrap().write(value, &mut bytes).unwrap();
        (avro.connect().unwrap(), avro.read(Bytes::from(bytes)).unwrap())
    }

    #[test]
    fn a_time_is_written_only_in_its_own_unit() {
        let mapping = AvroMapping::default();
        let units = [
            ("millis", logical::TIMESTAMP),
            ("micros", "io.debezium.time.MicroTimestamp"),
            ("nanos", "io.debezium.time.NanoTimestamp"),
        ];
        for (kind, (wanted, _)) in
            ["timestamp", "local-timestamp"].into_iter().flat_map(|kind| units.map(|unit| (kind, unit)))
        {
            let at = serde_json::json!([{"type": "long", "logicalType": format!("{kind}-{wanted}")}, "null"]);
            let row = serde_json::json!({"type": "record", "name": "Row", "fields": [{"name": "at", "type": at, "default": 0}]});
            let avro = AvroSchema::parse(&row.to_string(), &[], mapping).unwrap();
            let plan = |own: Schema| AvroPlan::new(&avro, Some(&Schema::structure([("at", Arc::new(own))])), mapping);
            assert!(plan(Schema::new(SchemaType::Int64)).is_ok());
            for (found, name) in units {
                let rejection = plan(Schema::new(SchemaType::Int64).named(name)).err().map(|error| error.to_string());
                assert_eq!(rejection.is_some(), found != wanted, "{name} as {kind}-{wanted}");
                assert!(rejection.is_none_or(|text| text.contains("field at: the record has")));
            }
        }
    }

    #[test]
    fn types_defaults_and_unions_come_back_with_their_schema() {
        let mut decimal = Schema::new(SchemaType::Bytes).named(logical::DECIMAL);
        (decimal.version, decimal.doc) = (Some(1), Some("a price".to_owned()));
        decimal.parameters.insert("scale".into(), "2".into());
        let named = |kind, name: &str| Arc::new(Schema { version: Some(1), ..Schema::new(kind).named(name) });
        let with = |kind, optional, default| Arc::new(Schema { optional, default: Some(default), ..Schema::new(kind) });
        let mut union = Schema::structure([
            ("int", Arc::new(Schema::new(SchemaType::Int32).optional())),
            ("string", Arc::new(Schema::new(SchemaType::String).optional())),
        ]);
        (union.name, union.optional) = (Some(UNION.to_owned()), true);
        let union = Arc::new(union);
        let schema = Schema::structure([
            ("price", Arc::new(decimal)),
            ("day", named(SchemaType::Int32, logical::DATE)),
            ("at", named(SchemaType::Int64, logical::TIMESTAMP)),
            ("byte", plain(SchemaType::Int8)),
            ("count", with(SchemaType::Int32, true, Value::Int32(7))),
            ("name", with(SchemaType::String, false, Value::string("x"))),
            ("list", Arc::new(Schema::array(plain(SchemaType::Float32)))),
            ("by_number", Arc::new(Schema::map(plain(SchemaType::Int32), plain(SchemaType::Boolean)))),
            ("either", union.clone()),
            ("none", Arc::new(Schema::new(SchemaType::Float64).optional())),
        ])
        .named("shop.Row");
        let values = vec![
            Value::Bytes(Bytes::from_static(&[0x04, 0xd2])),
            Value::Int32(19_000),
            Value::Int64(1_700_000_000_000),
            Value::Int8(-3),
            Value::Int32(1),
            Value::string("y"),
            Value::Array(vec![Value::Float32(0.5)]),
            Value::Map(vec![(Value::Int32(5), Value::Boolean(true))]),
            Value::structure(union, vec![Value::Null, Value::string("text")]),
            Value::Null,
        ];
        let value = Value::structure(Arc::new(schema.clone()), values);
        let (read, back) = there_and_back(&schema, &value, AvroMapping::default());
        assert_eq!(*read, schema);
        assert_eq!(back, value);
    }

    #[test]
    fn another_schema_takes_fields_by_name_and_fills_up_with_defaults() {
        let schema = Schema::structure([("a", plain(SchemaType::Int32)), ("b", plain(SchemaType::String))]).named("r");
        let value = Value::structure(Arc::new(schema.clone()), vec![Value::Int32(5), Value::string("x")]);
        let text = r#"{"type":"record","name":"r","fields":[{"name":"b","type":["null","string"]},{"name":"new","type":"int","default":9},{"name":"a","type":"long"}]}"#;
        let avro = AvroSchema::parse(text, &[], AvroMapping::default()).unwrap();
        let mut bytes = Vec::new();
        AvroPlan::new(&avro, Some(&schema), AvroMapping::default()).unwrap().write(&value, &mut bytes).unwrap();
        let Value::Struct(read) = avro.read(Bytes::from(bytes)).unwrap() else { panic!() };
        assert_eq!(read.values, [Value::string("x"), Value::Int32(9), Value::Int64(5)]);
        let needs = r#"{"type":"record","name":"r","fields":[{"name":"c","type":"int"}]}"#;
        let needs = AvroSchema::parse(needs, &[], AvroMapping::default()).unwrap();
        let error = AvroPlan::new(&needs, Some(&schema), AvroMapping::default()).unwrap_err().to_string();
        assert!(error.starts_with("field c: "), "{error}");
    }

    #[test]
    fn enums_and_values_without_a_schema_come_back() {
        let text = r#"{"type":"enum","name":"Suit","namespace":"cards","symbols":["CLUBS","SPADES"]}"#;
        let enhanced = AvroMapping { enhanced: true, ..AvroMapping::default() };
        let suit = AvroSchema::parse(text, &[], enhanced).unwrap();
        let schema = suit.connect().unwrap();
        assert!(schema.parameters.contains_key(crate::avro::ENUM));
        assert_eq!(
            there_and_back(&schema, &Value::string("SPADES"), enhanced),
            (schema.clone(), Value::string("SPADES"))
        );
        let plan = AvroPlan::new(&suit, Some(&schema), enhanced).unwrap();
        assert!(plan.write(&Value::string("HEARTS"), &mut Vec::new()).is_err());

        let anything = avro_schema(None, enhanced).unwrap().to_string();
        let anything = AvroSchema::parse(&anything, &[], enhanced).unwrap();
        let value = Value::Map(vec![
            (Value::string("a"), Value::Array(vec![Value::Int64(1), Value::Null, Value::Float64(0.5)])),
            (Value::string("b"), Value::Boolean(false)),
        ]);
        let mut bytes = Vec::new();
        AvroPlan::new(&anything, None, enhanced).unwrap().write(&value, &mut bytes).unwrap();
        assert_eq!((anything.connect(), anything.read(Bytes::from(bytes)).unwrap()), (None, value));
    }
}
