//! Handles records whose schema differs from that of the open file.

use levada_connector_api::{Field, Schema, SchemaType, Value, block::RecordRef};
use std::{cmp::Ordering, sync::Arc};

/// `schema.compatibility`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compatibility {
    /// The file is closed.
    None,
    /// Records with older schemas are projected to the file's schema.
    Backward,
    /// Records with newer schemas are projected to the file's schema.
    Forward,
    /// Like `Backward`, and records with newer schemas are projected if they lose no field.
    Full,
}

/// What to do with a record.
#[derive(Debug)]
pub enum Fit {
    /// It fits as it is.
    Same,
    /// It fits in this form.
    Projected(Value),
    /// It needs another file.
    Other,
}

impl Compatibility {
    /// Whether a record fits a file whose records have `schema`.
    pub fn fit<'a>(self, schema: Option<&Arc<Schema>>, record: impl Into<RecordRef<'a>>) -> Fit {
        let record = record.into();
        let (file, given) = match (schema, record.value_schema()) {
            (None, None) => return Fit::Same,
            (Some(file), Some(given)) if Arc::ptr_eq(file, given) || file == given => return Fit::Same,
            (Some(file), Some(given)) => (file, given),
            _ => return Fit::Other,
        };
        let order = given.version.zip(file.version).map(|(given, file)| given.cmp(&file));
        let allowed = match (self, order) {
            (Self::None, _) | (Self::Backward, Some(Ordering::Greater)) | (Self::Forward, Some(Ordering::Less)) => {
                false
            }
            (Self::Backward | Self::Full, Some(Ordering::Less)) | (Self::Forward, Some(Ordering::Greater)) => true,
            // Versions do not decide here: inferred schemas have none, and the schema of a change event keeps its
            // version when a column is added.
            _ => has_fields_of(file, given),
        };
        if !allowed || !means_the_same(file, given, self) {
            return Fit::Other;
        }
        project(file, &record.unpack().value).map_or(Fit::Other, Fit::Projected)
    }
}

/// Whether the parts that both schemas share have the same meaning. At another scale the same bytes are a different
/// decimal, and in another unit the same number is a different time.
fn means_the_same(file: &Schema, given: &Schema, rule: Compatibility) -> bool {
    // In a union, an Avro file may hold an enum as an enum, which accepts no new symbol.
    let is_union =
        matches!(file.name.as_deref(), Some("io.confluent.connect.avro.Union" | levada_formats::typing::ONE_OF));
    let rule = if is_union { Compatibility::Backward } else { rule };
    let inner = |file: &Option<Arc<Schema>>, given: &Option<Arc<Schema>>| match (file, given) {
        (Some(file), Some(given)) => means_the_same(file, given, rule),
        _ => true,
    };
    let same =
        |field: &Field| file.field(&field.name).is_none_or(|(_, own)| means_the_same(&own.schema, &field.schema, rule));
    file.name == given.name
        && (file.kind == SchemaType::Struct || parameters_agree(file, given, rule))
        && given.fields.iter().all(same)
        && inner(&file.key_schema, &given.key_schema)
        && inner(&file.value_schema, &given.value_schema)
}

/// Whether the parameters are the same, except that the file's enum may have more symbols. Files hold an enum as a string, so
/// `FORWARD`, which keeps the older schema, also accepts new symbols.
fn parameters_agree(file: &Schema, given: &Schema, rule: Compatibility) -> bool {
    let (own, theirs) = (file.parameters.iter(), given.parameters.iter());
    if !own.filter(|(key, _)| !lists_symbols(file, key)).eq(theirs.filter(|(key, _)| !lists_symbols(given, key))) {
        return false;
    }
    let known = |(key, symbols): (&String, &String)| {
        let own = file.parameters.get(key);
        own.is_some_and(|own| {
            own == symbols || symbols.split(',').all(|symbol| own.split(',').any(|one| one == symbol))
        })
    };
    rule == Compatibility::Forward || given.parameters.iter().all(known)
}

/// Confluent's converters have a parameter for each symbol of an enum, and Debezium has one for all.
fn lists_symbols(schema: &Schema, parameter: &str) -> bool {
    let debezium = matches!(schema.name.as_deref(), Some("io.debezium.data.Enum" | "io.debezium.data.EnumSet"));
    (parameter.starts_with("io.confluent.connect.") && parameter.contains(".Enum."))
        || (debezium && parameter == "allowed")
}

/// Whether the file's schema has every field of the given schema.
fn has_fields_of(file: &Schema, given: &Schema) -> bool {
    let inner = |file: &Option<Arc<Schema>>, given: &Option<Arc<Schema>>| match (file, given) {
        (Some(file), Some(given)) => has_fields_of(file, given),
        _ => true,
    };
    let known =
        |field: &Field| file.field(&field.name).is_some_and(|(_, own)| has_fields_of(&own.schema, &field.schema));
    given.fields.iter().all(known) && inner(&file.value_schema, &given.value_schema)
}

/// Projects a value to `schema`. Fields are matched by name, numbers are widened, and missing fields get their default
/// or null.
fn project(schema: &Arc<Schema>, value: &Value) -> Option<Value> {
    Some(match (schema.kind, value) {
        (_, Value::Null) if schema.optional => Value::Null,
        (_, Value::Null) => schema.default.clone()?,
        (SchemaType::Struct, Value::Struct(given)) => {
            let field = |field: &Field| {
                let found = given.schema.field(&field.name).and_then(|(index, _)| given.values.get(index));
                match found {
                    Some(value) => project(&field.schema, value),
                    None => field.schema.default.clone().or_else(|| field.schema.optional.then_some(Value::Null)),
                }
            };
            Value::structure(Arc::clone(schema), schema.fields.iter().map(field).collect::<Option<_>>()?)
        }
        (SchemaType::Array, Value::Array(items)) => {
            let element = schema.value_schema.as_ref()?;
            Value::Array(items.iter().map(|item| project(element, item)).collect::<Option<_>>()?)
        }
        (SchemaType::Map, Value::Map(entries)) => {
            let (keys, values) = (schema.key_schema.as_ref()?, schema.value_schema.as_ref()?);
            let entry = |(key, value): &(Value, Value)| Some((project(keys, key)?, project(values, value)?));
            Value::Map(entries.iter().map(entry).collect::<Option<_>>()?)
        }
        (SchemaType::String, Value::String(_))
        | (SchemaType::Bytes, Value::Bytes(_))
        | (SchemaType::Boolean, Value::Boolean(_)) => value.clone(),
        (kind, number) => widened(kind, number)?,
    })
}

fn widened(kind: SchemaType, value: &Value) -> Option<Value> {
    let integer = match value {
        Value::Int8(number) => Some((i64::from(*number), 0)),
        Value::Int16(number) => Some((i64::from(*number), 1)),
        Value::Int32(number) => Some((i64::from(*number), 2)),
        Value::Int64(number) => Some((*number, 3)),
        _ => None,
    };
    Some(match (kind, integer, value) {
        (SchemaType::Int8, Some((number, 0)), _) => Value::Int8(number as i8),
        (SchemaType::Int16, Some((number, 0..=1)), _) => Value::Int16(number as i16),
        (SchemaType::Int32, Some((number, 0..=2)), _) => Value::Int32(number as i32),
        (SchemaType::Int64, Some((number, _)), _) => Value::Int64(number),
        // Larger integers could be rounded.
        (SchemaType::Float32, Some((number, _)), _) if number.unsigned_abs() <= 1 << 24 => {
            Value::Float32(number as f32)
        }
        (SchemaType::Float64, Some((number, _)), _) if number.unsigned_abs() <= 1 << 53 => {
            Value::Float64(number as f64)
        }
        (SchemaType::Float32, None, Value::Float32(number)) => Value::Float32(*number),
        (SchemaType::Float64, None, Value::Float32(number)) => Value::Float64(f64::from(*number)),
        (SchemaType::Float64, None, Value::Float64(number)) => Value::Float64(*number),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Bytes, SinkRecord, logical, testkit::record};

    fn schema(version: i32, fields: &[(&str, SchemaType, bool)]) -> Arc<Schema> {
        let field = |(name, kind, optional): &(&str, SchemaType, bool)| {
            let schema = Schema { optional: *optional, ..Schema::new(*kind) };
            ((*name).to_owned(), Arc::new(schema))
        };
        let mut schema = Schema::structure(fields.iter().map(field));
        schema.version = Some(version);
        Arc::new(schema)
    }

    /// A row schema of version 1. Change events keep that version when their table is altered.
    fn row(fields: &[(&str, &Schema)]) -> Arc<Schema> {
        let fields = fields.iter().map(|(name, schema)| (*name, Arc::new((*schema).clone())));
        Arc::new(Schema { version: Some(1), ..Schema::structure(fields) })
    }

    fn of(schema: &Arc<Schema>, values: Vec<Value>) -> SinkRecord {
        let plain = record("t", 0, 0, Value::structure(Arc::clone(schema), values));
        SinkRecord { value_schema: Some(Arc::clone(schema)), ..plain }
    }

    const PROJECTING: [Compatibility; 3] = [Compatibility::Backward, Compatibility::Forward, Compatibility::Full];

    #[test]
    fn a_value_of_another_scale_or_unit_needs_another_file() {
        let decimal = |scale: &str| {
            let mut schema = Schema::new(SchemaType::Bytes).named(logical::DECIMAL);
            schema.parameters.insert("scale".to_owned(), scale.to_owned());
            schema
        };
        let time = |name: &str| Schema::new(SchemaType::Int64).named(name);
        let list = |item: Schema| Schema::array(Arc::new(item));
        let unscaled = Value::Bytes(Bytes::from_static(&[100]));
        for (before, after, value) in [
            (decimal("2"), decimal("4"), unscaled.clone()),
            (list(decimal("2")), list(decimal("4")), Value::Array(vec![unscaled])),
            (time(logical::TIMESTAMP), time("io.debezium.time.MicroTimestamp"), Value::Int64(1)),
        ] {
            let (file, given) = (row(&[("a", &before)]), of(&row(&[("a", &after)]), vec![value]));
            for rule in PROJECTING {
                assert!(matches!(rule.fit(Some(&file), &given), Fit::Other), "{rule:?} {after:?}");
            }
        }
    }

    #[test]
    fn an_enum_that_gains_a_symbol_closes_at_most_one_file() {
        let avro = |symbols: &str| {
            let mut schema = Schema::new(SchemaType::String).named("State");
            let parameter = |symbol: &str| (format!("io.confluent.connect.avro.Enum.{symbol}"), symbol.to_owned());
            schema.parameters.extend(symbols.split(',').map(parameter));
            schema
        };
        let debezium = |symbols: &str| {
            let mut schema = Schema::new(SchemaType::String).named("io.debezium.data.Enum");
            schema.parameters.insert("allowed".to_owned(), symbols.to_owned());
            schema
        };
        for (old, new) in [(avro("A,C"), avro("A,B,C")), (debezium("A,C"), debezium("A,B,C"))] {
            let (old, new) = (row(&[("state", &old)]), row(&[("state", &new)]));
            for rule in PROJECTING {
                let fits =
                    |file, given| !matches!(rule.fit(Some(file), &of(given, vec![Value::string("A")])), Fit::Other);
                assert_eq!((fits(&new, &old), fits(&old, &new)), (true, rule == Compatibility::Forward), "{rule:?}");
            }
        }
        let union =
            |symbols| Schema::structure([("State", Arc::new(avro(symbols)))]).named("io.confluent.connect.avro.Union");
        assert!(!means_the_same(&union("A"), &union("A,B"), Compatibility::Forward));
    }

    #[test]
    fn an_integer_is_not_rounded_to_fit_a_float() {
        assert_eq!(widened(SchemaType::Float32, &Value::Int32(1 << 24)), Some(Value::Float32(16_777_216.0)));
        assert_eq!(widened(SchemaType::Float32, &Value::Int32((1 << 24) + 1)), None);
        assert_eq!(widened(SchemaType::Float64, &Value::Int64((1 << 53) + 1)), None);
    }

    #[test]
    fn only_forward_leaves_out_a_new_field_and_only_of_a_newer_version() {
        let number = Schema::new(SchemaType::Int64).optional();
        let (file, wider) = (row(&[("a", &number)]), row(&[("a", &number), ("b", &number)]));
        let newer = Arc::new(Schema { version: Some(2), ..(*wider).clone() });
        for rule in PROJECTING {
            let fit = |schema| rule.fit(Some(&file), &of(schema, vec![Value::Int64(1), Value::Int64(2)]));
            assert!(matches!(fit(&wider), Fit::Other), "{rule:?}");
            assert_eq!(matches!(fit(&newer), Fit::Projected(_)), rule == Compatibility::Forward, "{rule:?}");
        }
    }

    #[test]
    fn a_missing_field_gets_its_default_and_a_null_stays() {
        let number = Schema { default: Some(Value::Int64(7)), ..Schema::new(SchemaType::Int64).optional() };
        let file = row(&[("a", &number), ("b", &number)]);
        let given = of(&row(&[("a", &number)]), vec![Value::Null]);
        let Fit::Projected(value) = Compatibility::Backward.fit(Some(&file), &given) else { panic!("it fits") };
        assert_eq!(value, Value::structure(file, vec![Value::Null, Value::Int64(7)]));
    }

    #[test]
    fn records_of_other_schemas_are_projected_where_the_key_allows() {
        let old = schema(1, &[("id", SchemaType::Int32, false)]);
        let new = schema(2, &[("id", SchemaType::Int64, false), ("name", SchemaType::String, true)]);
        let mut given = record("t", 0, 0, Value::structure(Arc::clone(&old), vec![Value::Int32(7)]));
        given.value_schema = Some(Arc::clone(&old));
        assert!(matches!(Compatibility::None.fit(Some(&old), &given), Fit::Same));
        assert!(matches!(Compatibility::None.fit(Some(&new), &given), Fit::Other));
        assert!(matches!(Compatibility::Forward.fit(Some(&new), &given), Fit::Other));
        let Fit::Projected(value) = Compatibility::Backward.fit(Some(&new), &given) else { panic!("it fits") };
        assert_eq!(value, Value::structure(Arc::clone(&new), vec![Value::Int64(7), Value::Null]));
        // In the other direction, an int64 does not fit an int32.
        let mut given = record("t", 0, 0, value);
        given.value_schema = Some(Arc::clone(&new));
        assert!(matches!(Compatibility::Full.fit(Some(&old), &given), Fit::Other));
        // Inferred schemas have no version. A record with a new field starts another file, so that the field is not
        // lost.
        let unversioned = |schema: &Schema| Arc::new(Schema { version: None, ..schema.clone() });
        let narrow = unversioned(&schema(1, &[("id", SchemaType::Int64, false)]));
        given.value_schema = Some(unversioned(&new));
        assert!(matches!(Compatibility::Backward.fit(Some(&narrow), &given), Fit::Other));
        let wide = given.value_schema.replace(narrow);
        given.value = Value::structure(given.value_schema.clone().unwrap(), vec![Value::Int64(7)]);
        assert!(matches!(Compatibility::Backward.fit(wide.as_ref(), &given), Fit::Projected(_)));
    }
}
