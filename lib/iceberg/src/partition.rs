//! Partition specs, and the partition of a row.

use crate::{Error, Result, Schema, Transform, Type, json::null_as_default};
use levada_connector_api::Value;
use serde::{Deserialize, Serialize};
use std::hash::{Hash, Hasher};

pub(crate) const FIRST_PARTITION_FIELD_ID: i32 = 1000;

/// One value of a partition tuple.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct PartitionField {
    /// The column that it is derived from.
    #[serde(default)]
    pub source_id: i32,
    /// Its id in manifests.
    #[serde(default)]
    pub field_id: i32,
    /// Its name.
    pub name: String,
    /// How it is derived.
    pub transform: Transform,
}

/// How rows are divided among files. The default is unpartitioned.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct PartitionSpec {
    /// Its number among the table's specs.
    #[serde(default)]
    pub spec_id: i32,
    /// The values of a partition tuple.
    #[serde(default, deserialize_with = "null_as_default")]
    pub fields: Vec<PartitionField>,
}

impl PartitionSpec {
    /// The first spec of a table, from source field ids and transforms. Fields get the names that Java gives them.
    pub fn new(schema: &Schema, transforms: &[(i32, Transform)]) -> Result<Self> {
        let mut fields: Vec<PartitionField> = Vec::new();
        let by_time =
            |it: &Transform| matches!(it, Transform::Year | Transform::Month | Transform::Day | Transform::Hour);
        for (field_id, (source_id, transform)) in (FIRST_PARTITION_FIELD_ID..).zip(transforms) {
            let column = schema.full_name(*source_id).ok_or_else(|| no_source(*source_id))?;
            let name = match transform {
                Transform::Identity => column.clone(),
                Transform::Bucket(_) => format!("{column}_bucket"),
                Transform::Truncate(_) => format!("{column}_trunc"),
                Transform::Void => format!("{column}_null"),
                other => format!("{column}_{other}"),
            };
            let repeats = |earlier: &PartitionField| {
                earlier.name == name
                    || (earlier.source_id == *source_id && by_time(&earlier.transform) && by_time(transform))
            };
            if fields.iter().any(repeats) {
                return Err(Error::Invalid(format!(
                    "column {column:?} has two partition transforms of one kind; keep one"
                )));
            }
            if *transform != Transform::Identity && schema.fields.iter().any(|field| field.name == name) {
                return Err(Error::Invalid(format!(
                    "the partition field {name:?} would have the name of a column; rename the column or partition by it"
                )));
            }
            fields.push(PartitionField { source_id: *source_id, field_id, name, transform: transform.clone() });
        }
        let spec = Self { spec_id: 0, fields };
        Partitioner::new(schema, &spec)?;
        Ok(spec)
    }

    pub(crate) fn is_unpartitioned(&self) -> bool {
        self.fields.iter().all(|field| field.transform == Transform::Void)
    }
}

fn no_source(id: i32) -> Error {
    Error::Invalid(format!("the partition source, field {id}, is not in the schema, or is inside a list or map"))
}

/// The partition values of a file, in the order of its spec.
#[derive(Clone, Debug, Default)]
pub struct Partition(pub Vec<Value>);

/// What identifies a partition value. Floats count by their bits, so that NaN equals itself.
fn identity(value: &Value) -> Option<(i64, &[u8])> {
    Some(match value {
        Value::Boolean(flag) => (i64::from(*flag), &[]),
        Value::Int32(number) => (i64::from(*number), &[]),
        Value::Int64(number) => (*number, &[]),
        Value::Float32(number) => (f64::from(*number).to_bits() as i64, &[]),
        Value::Float64(number) => (number.to_bits() as i64, &[]),
        Value::String(text) => (0, text.as_str().as_bytes()),
        Value::Bytes(bytes) => (0, &bytes[..]),
        _ => return None,
    })
}

impl PartialEq for Partition {
    fn eq(&self, other: &Self) -> bool {
        self.0.iter().map(identity).eq(other.0.iter().map(identity))
    }
}

impl Eq for Partition {}

impl Hash for Partition {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.iter().for_each(|value| identity(value).hash(state));
    }
}

/// Computes the partitions of rows.
#[derive(Clone, Debug)]
pub struct Partitioner {
    sources: Vec<Source>,
}

#[derive(Clone, Debug)]
struct Source {
    name: String,
    position: Vec<usize>,
    kind: Type,
    transform: Transform,
}

impl Partitioner {
    /// Binds a spec to the schema of the rows.
    pub fn new(schema: &Schema, spec: &PartitionSpec) -> Result<Self> {
        let source = |field: &PartitionField| {
            let transform = field.transform.clone();
            if transform == Transform::Void {
                // Its column may have been dropped.
                return Ok(Source { name: field.name.clone(), position: Vec::new(), kind: Type::Int, transform });
            }
            let found = schema.position(field.source_id).zip(schema.field(field.source_id));
            let (position, column) = found.ok_or_else(|| no_source(field.source_id))?;
            if !transform.applies_to(&column.kind) {
                return Err(Error::Invalid(format!(
                    "the partition transform {transform} cannot be applied to column {:?} of type {}",
                    column.name, column.kind
                )));
            }
            Ok(Source { name: column.name.clone(), position, kind: column.kind.clone(), transform })
        };
        Ok(Self { sources: spec.fields.iter().map(source).collect::<Result<_>>()? })
    }

    /// Whether [`Self::partition`] reads the column with this index.
    #[inline]
    pub fn reads(&self, column: usize) -> bool {
        self.sources.iter().any(|source| source.position.first() == Some(&column))
    }

    /// The partition of a row.
    pub fn partition(&self, row: &[Value]) -> Result<Partition> {
        let mut partition = Partition::default();
        self.partition_into(row, &mut partition).map(|()| partition)
    }

    /// Like [`Self::partition`], and reuses the memory of an earlier result.
    pub fn partition_into(&self, row: &[Value], partition: &mut Partition) -> Result<()> {
        partition.0.clear();
        for source in &self.sources {
            let column = source.position.first().and_then(|index| row.get(*index));
            partition.0.push(source.apply(column)?);
        }
        Ok(())
    }

    /// Fails if a row has no partition. `column` returns the row's value at an index.
    pub fn check(&self, column: impl Fn(usize) -> Value) -> Result<()> {
        for source in &self.sources {
            source.apply(source.position.first().map(|index| column(*index)).as_ref())?;
        }
        Ok(())
    }
}

impl Source {
    /// The partition value for a value of the top-level column that is or contains the source.
    #[inline]
    fn apply(&self, column: Option<&Value>) -> Result<Value> {
        let mut value = column;
        for index in self.position.iter().skip(1) {
            value = match value {
                Some(Value::Struct(inner)) => inner.values.get(*index),
                _ => None,
            };
        }

        let Some(value) = value else { return Ok(Value::Null) };
        self.transform.apply(&self.kind, value).ok_or_else(|| {
            Error::Row(format!(
                "the value of column {:?} is out of range for the partition transform {} of type {}",
                self.name, self.transform, self.kind
            ))
        })
    }
}
