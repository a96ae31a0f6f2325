//! Determines once for each schema its form in a file format, and how its values are converted.

use super::{
    decimal::{DIGITS, DecimalField, VARIABLE_SCALE, has_precision},
    error::{FieldError, Unfit},
    source_text,
    time::TimeField,
};
use levada_connector_api::{
    Schema, SchemaType, Value,
    block::{StructRef, ValueRef},
    logical,
};
use levada_connector_support::change_events::TEXT_OF;
use levada_formats::{
    CHECKED_PRECISION, DecimalFormat, Format, NESTED_JSON, NativeType, ParquetField, TimeUnit, avro, is_json,
    shared_schema, typing::decimal_value, write_json,
};
use std::sync::Arc;

const JSON: &str = "io.debezium.data.Json";
const UUID: &str = "io.debezium.data.Uuid";
const PRECISION: &str = "connect.decimal.precision";
/// Deeper schemas are rejected, because planning and conversion recurse (invariant 9). No writer accepts them either.
const MAX_DEPTH: u32 = 128;
/// Below this, a timestamp is finite and in range in every unit. In microseconds, it is the year 2255.
const ORDINARY_TIMESTAMP: u64 = 1 << 53;

/// The types that a file format has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Parquet,
    Avro,
    /// JSON and CSV: ISO 8601 strings and exact numbers.
    Text,
}

impl Target {
    pub(super) fn of(format: &Format) -> Self {
        match format {
            Format::Parquet(_) => Self::Parquet,
            Format::Avro(_) => Self::Avro,
            _ => Self::Text,
        }
    }
}

/// The settings for which plans are created.
#[derive(Clone, Copy, Debug)]
pub(super) struct Planner {
    pub target: Target,
    /// The scale of decimals that have none in their schema.
    pub decimal_scale: i32,
    /// Whether Parquet decimals get their declared precision.
    pub keeps_precision: bool,
    /// Whether UUIDs get the format's type instead of staying strings.
    pub has_uuid_type: bool,
    /// Whether only the types are used that all common warehouses read.
    pub is_portable: bool,
}

/// The new schema of values, and their conversion.
#[derive(Debug)]
pub(super) struct Plan {
    pub schema: Arc<Schema>,
    step: Step,
}

#[derive(Debug)]
enum Step {
    /// Only the schema changes.
    Keep,
    TimeText(TimeField),
    TimeNumber {
        from: TimeField,
        to: NativeType,
        infinite: bool,
    },
    DecimalText(DecimalField),
    Rescale(DecimalField, i32),
    /// Rescales, and checks the precision.
    Bounded {
        from: DecimalField,
        scale: i32,
        digits: i32,
    },
    /// Gives the text of a decimal this scale.
    PaddedText(i32),
    /// Removes the zero before the point from the text of a decimal.
    FractionText,
    /// Turns the text of a timestamp into ISO 8601.
    IsoText,
    Json,
    Uuid,
    Array(Box<Plan>),
    Map(Box<[Option<Plan>; 2]>),
    Struct(Vec<Option<Plan>>),
}

impl Planner {
    /// `None` if nothing in the schema changes.
    pub(super) fn plan(self, schema: &Schema) -> Result<Option<Plan>, FieldError> {
        self.plan_at(schema, 0)
    }

    fn plan_at(self, schema: &Schema, depth: u32) -> Result<Option<Plan>, FieldError> {
        if depth > MAX_DEPTH {
            return Err(Unfit::Depth(MAX_DEPTH).into());
        }
        let planned = match (TimeField::of(schema), DecimalField::of(schema)) {
            // An inferred or imported time already has Parquet's type, so its row needs no copy.
            (Some(time), _) if self.target == Target::Parquet && !self.is_text(time) && has_inferred_type(schema) => {
                None
            }
            (Some(time), _) => Some(self.time(schema, time)),
            (_, Some(decimal)) => self.decimal(schema, decimal),
            _ if schema.kind == SchemaType::String => self.string(schema),
            _ => self.container(schema, depth)?,
        };
        let Some((new, step)) = planned else { return Ok(None) };
        let new = Schema { optional: schema.optional, default: None, ..new };
        let mut plan = Plan { schema: shared_schema(new), step };
        // Drop a default that the new type cannot hold. Readers do not need it, because the file stores every value.
        if let Some(default) = schema.default.as_ref().and_then(|default| plan.apply(default).ok()) {
            Arc::make_mut(&mut plan.schema).default = Some(default);
        }
        Ok(Some(plan))
    }

    fn is_text(self, time: TimeField) -> bool {
        self.target == Target::Text || (self.is_portable && matches!(time.native, NativeType::Time(..)))
    }

    fn time(self, schema: &Schema, from: TimeField) -> (Schema, Step) {
        if self.is_text(from) {
            return (Schema::new(SchemaType::String), Step::TimeText(from));
        }

        let to = match (self.target, from.native) {
            (_, NativeType::Timestamp(TimeUnit::Nanos, clock)) if self.is_portable => {
                NativeType::Timestamp(TimeUnit::Micros, clock)
            }
            (Target::Avro, NativeType::Time(TimeUnit::Nanos, clock)) => NativeType::Time(TimeUnit::Micros, clock),
            (_, native) => native,
        };
        let mut new = to.schema();
        // If the numbers are unchanged, keep the original schema name, so that a restore from Avro files recovers it.
        if to == from.native && new.kind == schema.kind {
            (new.name, new.version) = (schema.name.clone(), schema.version);
        }
        (new, Step::TimeNumber { from, to, infinite: self.target == Target::Parquet && !self.is_portable })
    }

    fn decimal(self, schema: &Schema, from: DecimalField) -> Option<(Schema, Step)> {
        let declared = schema.parameters.get(PRECISION).and_then(|text| text.parse::<i32>().ok());
        let is_bounded = self.keeps_precision && self.target == Target::Parquet;
        let (scale, precision) = match (self.target, from) {
            (Target::Text, _) => return Some((nested_json(), Step::DecimalText(from))),
            (_, DecimalField::Variable) => (self.decimal_scale, Some(DIGITS)),
            // PostgreSQL allows a negative scale, and one above the precision. The file formats do not.
            (_, DecimalField::Fixed(scale @ ..0)) => (0, declared.map(|digits| digits.saturating_sub(scale))),
            (_, DecimalField::Fixed(scale)) if declared.is_some_and(|digits| digits < scale) => (scale, Some(scale)),
            (_, DecimalField::Fixed(scale)) if is_bounded => (scale, declared),
            (_, DecimalField::Fixed(_)) => return None,
        };
        let mut new = Schema { version: Some(1), ..Schema::new(SchemaType::Bytes).named(logical::DECIMAL) };
        new.parameters.insert("scale".to_owned(), scale.to_string());
        new.parameters.extend(precision.map(|digits| (PRECISION.to_owned(), digits.to_string())));
        if is_bounded {
            // A reader that unites files of different scales needs spare digits. Without them, DuckDB rounds to the lower scale.
            let digits = precision.unwrap_or(DIGITS).min(DIGITS);
            new.parameters.insert(CHECKED_PRECISION.to_owned(), digits.to_string());
            return Some((new, Step::Bounded { from, scale, digits }));
        }
        Some((new, Step::Rescale(from, scale)))
    }

    fn string(self, schema: &Schema) -> Option<(Schema, Step)> {
        if let Some(original) = schema.parameters.get(TEXT_OF) {
            return self.source_text(schema, original);
        }

        let name = schema.name.as_deref();
        let is_uuid =
            name == Some(UUID) || schema.parameters.get(avro::LOGICAL_TYPE).is_some_and(|logical| logical == "uuid");
        match self.target {
            Target::Text if name == Some(JSON) => Some((nested_json(), Step::Keep)),
            Target::Parquet if name == Some(JSON) && self.is_portable => {
                Some((Schema::new(SchemaType::String), Step::Keep))
            }
            Target::Parquet if name == Some(JSON) => Some((nested_json(), Step::Json)),
            Target::Parquet | Target::Avro if is_uuid && self.has_uuid_type => {
                Some((Schema { name: schema.name.clone(), ..NativeType::Uuid.schema() }, Step::Uuid))
            }
            _ => None,
        }
    }

    /// The plan for a column that the source sends as text instead of the `original` logical type.
    fn source_text(self, schema: &Schema, original: &str) -> Option<(Schema, Step)> {
        let text = Schema::new(SchemaType::String);
        match (self.target, original) {
            (Target::Text, logical::DECIMAL | VARIABLE_SCALE) => Some((nested_json(), Step::Keep)),
            (Target::Text, _) => Some((text, Step::IsoText)),
            // Only the text of a decimal without a digit before the point has a precision.
            (Target::Parquet, logical::DECIMAL)
                if self.keeps_precision && schema.parameters.contains_key(PRECISION) =>
            {
                Some((text, Step::FractionText))
            }
            (_, VARIABLE_SCALE) => Some((text, Step::PaddedText(self.decimal_scale))),
            _ => None,
        }
    }

    fn container(self, schema: &Schema, depth: u32) -> Result<Option<(Schema, Step)>, FieldError> {
        let inner = |part: Option<&Schema>| part.map_or(Ok(None), |part| self.plan_at(part, depth + 1));
        let adopt = |part: &mut Arc<Schema>, plan: Option<&Plan>| {
            if let Some(plan) = plan {
                *part = Arc::clone(&plan.schema);
            }
        };
        if schema.kind == SchemaType::Struct {
            let plans =
                schema.fields.iter().map(|field| inner(Some(&field.schema)).map_err(|error| error.within(&field.name)));
            let plans = plans.collect::<Result<Vec<_>, _>>()?;
            if plans.iter().all(Option::is_none) {
                return Ok(None);
            }
            let mut new = schema.clone();
            new.fields.iter_mut().zip(&plans).for_each(|(field, plan)| adopt(&mut field.schema, plan.as_ref()));
            return Ok(Some((new, Step::Struct(plans))));
        }
        let (keys, values) = (inner(schema.key_schema.as_deref())?, inner(schema.value_schema.as_deref())?);
        if keys.is_none() && values.is_none() {
            return Ok(None);
        }
        let mut new = schema.clone();
        new.key_schema.iter_mut().for_each(|part| adopt(part, keys.as_ref()));
        new.value_schema.iter_mut().for_each(|part| adopt(part, values.as_ref()));
        let step = match values {
            Some(items) if schema.kind == SchemaType::Array => Step::Array(Box::new(items)),
            values => Step::Map(Box::new([keys, values])),
        };
        Ok(Some((new, step)))
    }
}

/// Whether a schema carries its Parquet type. Its name alone does not select that type.
fn has_inferred_type(schema: &Schema) -> bool {
    levada_formats::typing::Kind::of(schema).is_some() && NativeType::of(schema).is_some()
}

/// A string that JSON files write without quotes.
fn nested_json() -> Schema {
    let mut schema = Schema::new(SchemaType::String).named(JSON);
    schema.parameters.insert(NESTED_JSON.to_owned(), "true".to_owned());
    schema
}

/// A value in its form for the file.
enum Converted {
    /// The value as it was.
    Same,
    /// The unscaled value of a decimal.
    Decimal(i128),
    Other(Value),
}

impl Plan {
    /// Whether [`Self::apply`] would succeed.
    #[inline]
    pub(super) fn accepts(&self, value: ValueRef<'_>) -> bool {
        match (&self.step, value) {
            (Step::Array(plan), ValueRef::Array(items)) => items.iter().all(|item| plan.accepts(item.into())),
            _ => self.convert(&value).is_ok(),
        }
    }

    /// Converts a value of the schema that the plan was made for.
    pub(super) fn apply(&self, value: &Value) -> Result<Value, FieldError> {
        Ok(match self.convert(&value.into())? {
            Converted::Same => value.clone(),
            Converted::Decimal(unscaled) => decimal_value(unscaled),
            Converted::Other(value) => value,
        })
    }

    /// The plans of the fields, if the values stay structs.
    pub(super) fn fields(&self) -> Option<&[Option<Self>]> {
        match &self.step {
            Step::Struct(plans) => Some(plans.as_slice()),
            _ => None,
        }
    }

    /// Like [`Self::apply`] for the value that each row has at `index`, which goes straight into its Parquet column. `None` if
    /// one does not fit.
    pub(super) fn fill(&self, field: &mut ParquetField<'_>, rows: &[StructRef<'_>], index: usize) -> Option<()> {
        if matches!(self.step, Step::Keep) {
            return field.copy(rows, index);
        }

        for row in rows {
            // Each value stays where it was returned. See `ParquetField::push`.
            let cell = row.get(index);
            let given = cell.as_ref()?;
            let converted;
            let unscaled;
            let replacement;

            let value = match (&self.step, given) {
                // The column parses a UUID, and rejects an invalid one.
                (Step::Uuid, ValueRef::String(text)) if !text.is_empty() => given,
                _ => {
                    converted = self.convert(given);
                    match converted.as_ref().ok()? {
                        Converted::Same => given,
                        Converted::Decimal(number) => {
                            unscaled = number.to_be_bytes();
                            replacement = ValueRef::Bytes(&unscaled);
                            &replacement
                        }
                        Converted::Other(value) => {
                            replacement = value.into();
                            &replacement
                        }
                    }
                }
            };
            field.push(value)?;
        }
        Some(())
    }

    /// The one rule for each type. Its ordinary values need no allocation.
    #[inline]
    fn convert(&self, value: &ValueRef<'_>) -> Result<Converted, FieldError> {
        match (&self.step, value) {
            (Step::Keep, _) | (_, ValueRef::Null) => Ok(Converted::Same),
            (&Step::TimeNumber { from, to, infinite }, _) => Ok(time_number(value, from, to, infinite)?),
            (&Step::Rescale(from, scale), _) => Ok(rescaled(*value, from, scale)?),
            (&Step::Bounded { from, scale, digits }, _) => Ok(bounded(*value, from, scale, digits)?),
            (Step::Json, ValueRef::String(text)) if is_json(text) => Ok(Converted::Same),
            (Step::Uuid, ValueRef::String(text)) if text.len() == 36 && uuid::Uuid::try_parse(text).is_ok() => {
                Ok(Converted::Same)
            }
            _ => self.rebuild(*value).map(Converted::Other),
        }
    }

    /// Converts a value that becomes a new string or container.
    fn rebuild(&self, value: ValueRef<'_>) -> Result<Value, FieldError> {
        let part = |plan: &Option<Self>, value: &Value| match plan {
            Some(plan) => plan.apply(value),
            None => Ok(value.clone()),
        };
        Ok(match (&self.step, value) {
            (Step::TimeText(from), _) => Value::string(from.text(value)?),
            (Step::DecimalText(from), _) => Value::string(from.text(value)?),
            (Step::PaddedText(scale), ValueRef::String(text)) => Value::string(source_text::with_scale(text, *scale)),
            (Step::FractionText, ValueRef::String(text)) => Value::string(source_text::fraction(text)),
            (Step::IsoText, ValueRef::String(text)) => Value::string(source_text::iso_timestamp(text)),
            // Quote a string that is not valid JSON, such as Debezium's placeholder for an unchanged value. Readers
            // reject a JSON column that holds invalid JSON.
            (Step::Json, ValueRef::String(_)) => {
                let mut quoted = Vec::new();
                write_json(None, &value.to_value(), DecimalFormat::default(), &mut quoted).map_err(|_| Unfit::Type)?;
                Value::string(String::from_utf8(quoted).map_err(|_| Unfit::Type)?)
            }
            // A delete event has this zero value for a NOT NULL column that is not in the replica identity.
            (Step::Uuid, ValueRef::String("")) if self.schema.name.as_deref() == Some(UUID) => {
                Value::string("00000000-0000-0000-0000-000000000000")
            }
            (Step::Uuid, _) => return Err(Unfit::InvalidUuid.into()),
            (Step::Array(plan), ValueRef::Array(items)) => {
                Value::Array(items.iter().map(|item| plan.apply(item)).collect::<Result<_, _>>()?)
            }
            (Step::Map(plans), ValueRef::Map(entries)) => {
                let [keys, values] = &**plans;
                let entry = |(key, value): &(Value, Value)| Ok((part(keys, key)?, part(values, value)?));
                Value::Map(entries.iter().map(entry).collect::<Result<_, FieldError>>()?)
            }
            (Step::Struct(plans), ValueRef::Struct(given)) if given.len() == plans.len() => {
                let mut values = Vec::with_capacity(plans.len());
                for (index, (plan, field)) in plans.iter().zip(&self.schema.fields).enumerate() {
                    let value = given.unpack(index).ok_or(Unfit::Type)?;
                    values.push(part(plan, &value).map_err(|error| error.within(&field.name))?);
                }
                Value::structure(Arc::clone(&self.schema), values)
            }
            _ => return Err(Unfit::Type.into()),
        })
    }
}

fn time_number(value: &ValueRef<'_>, from: TimeField, to: NativeType, infinite: bool) -> Result<Converted, Unfit> {
    if let (NativeType::Timestamp(..), ValueRef::Int64(number)) = (to, value)
        && from.native == to
        && number.unsigned_abs() < ORDINARY_TIMESTAMP
    {
        return Ok(Converted::Same);
    }
    from.read(*value)?.number(to, infinite).map(Converted::Other)
}

fn rescaled(value: ValueRef<'_>, from: DecimalField, scale: i32) -> Result<Converted, Unfit> {
    // At its own scale, a number keeps its bytes.
    let (_, own) = from.read(value)?;
    match from.widened(value, scale, DIGITS).filter(|_| own < scale) {
        Some(unscaled) => Ok(Converted::Decimal(unscaled)),
        None => from.rescaled(value, scale).map(Converted::Other),
    }
}

fn bounded(value: ValueRef<'_>, from: DecimalField, scale: i32, digits: i32) -> Result<Converted, Unfit> {
    let converted = if from == DecimalField::Fixed(scale) {
        Converted::Same
    } else if let Some(unscaled) = from.widened(value, scale, digits) {
        return Ok(Converted::Decimal(unscaled));
    } else {
        Converted::Other(from.rescaled(value, scale)?)
    };

    let rescaled = if let Converted::Other(rescaled) = &converted { rescaled.into() } else { value };
    match rescaled {
        ValueRef::Bytes(unscaled) if has_precision(unscaled, digits) => Ok(converted),
        _ => Err(Unfit::DecimalSize),
    }
}
