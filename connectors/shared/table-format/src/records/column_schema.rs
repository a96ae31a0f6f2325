//! What the schema of a change log's column says about its field and its values. Pure.

use levada_connector_api::{Field, Schema, SchemaType};

/// The schema parameter of a column that a source sends as text, because its logical type could not hold a value. It
/// has the name of that type.
pub const TEXT_OF: &str = "__levada.text.of";

/// The schema parameter of an array whose elements a source sends as text, because it could not hold a value. It has the
/// name of their logical type, or else `boolean`, `integer` or `float`.
pub const ELEMENTS_TEXT_OF: &str = "__levada.elements.text.of";

/// The schema parameter of a column that `ChangeRows` has renamed. It has the field's name in the event and in its key.
pub const EVENT_FIELD_NAME: &str = "__levada.event.field.name";

/// The parameter of a decimal's schema with its number of digits.
const PRECISION: &str = "connect.decimal.precision";

/// The logical types of strings that every target stores as plain text.
const PLAIN_TEXT: [&str; 5] = [
    "io.debezium.data.Enum",
    "io.debezium.data.EnumSet",
    "io.debezium.data.Ltree",
    "io.debezium.data.Tsvector",
    "io.debezium.data.Xml",
];

/// Times in milliseconds, each with the type that counts them in microseconds. Nanoseconds have a shorter range.
const FINER_TIMES: [(&str, &str); 2] = [
    ("io.debezium.time.Time", "io.debezium.time.MicroTime"),
    ("io.debezium.time.Timestamp", "io.debezium.time.MicroTimestamp"),
];

/// The name that a field of a sink's row has in the event and in its key.
pub fn event_field_name(field: &Field) -> &str {
    field.schema.parameters.get(EVENT_FIELD_NAME).unwrap_or(&field.name)
}

/// Whether `new` holds every value of `old`, and readers unite stored columns of both types without altering a value.
///
/// So a decimal must keep its scale, because a reader may round to the lower one. A column that its source sends as text
/// for the sake of one value, such as `NaN`, still has its type: readers unite both forms as text.
pub(super) fn holds_values(new: &Schema, old: &Schema) -> bool {
    let has_parameter = |name: &str| new.parameters.contains_key(name) || old.parameters.contains_key(name);
    if has_parameter(TEXT_OF) {
        return original_type(new) == original_type(old);
    }
    if has_parameter(ELEMENTS_TEXT_OF) {
        return element_type(new) == element_type(old);
    }

    match (logical_type(new), logical_type(old)) {
        (None, None) => is_as_wide(new.kind, old.kind) && holds_parts(new, old),
        (Some(new_type), Some(old_type)) if new_type == old_type => {
            new.kind == old.kind && holds_digits(new, old) && holds_parts(new, old)
        }
        (Some(new_type), Some(old_type)) => FINER_TIMES.contains(&(old_type, new_type)),
        _ => false,
    }
}

/// The name of a schema, if that decides how its values are stored. A converter may name a plain struct after its table.
fn logical_type(schema: &Schema) -> Option<&str> {
    let name = schema.name.as_deref()?;
    let is_logical = name.starts_with("io.debezium.") || name.starts_with("org.apache.kafka.connect.data.");

    (is_logical && !PLAIN_TEXT.contains(&name)).then_some(name)
}

/// The logical type that a column has when it is not sent as text.
fn original_type(schema: &Schema) -> Option<&str> {
    schema.parameters.get(TEXT_OF).or(schema.name.as_ref()).map(String::as_str)
}

/// The type of an array's elements, as [`ELEMENTS_TEXT_OF`] names it.
fn element_type(schema: &Schema) -> Option<&str> {
    if let Some(name) = schema.parameters.get(ELEMENTS_TEXT_OF) {
        return Some(name);
    }

    let element = schema.value_schema.as_deref().filter(|_| schema.kind == SchemaType::Array)?;
    element.name.as_deref().or(match element.kind {
        SchemaType::Boolean => Some("boolean"),
        SchemaType::Int16 | SchemaType::Int32 | SchemaType::Int64 => Some("integer"),
        SchemaType::Float32 | SchemaType::Float64 => Some("float"),
        _ => None,
    })
}

fn is_as_wide(new: SchemaType, old: SchemaType) -> bool {
    use SchemaType::{Float32, Float64, Int8, Int16, Int32, Int64};

    let series: [&[SchemaType]; 2] = [&[Int8, Int16, Int32, Int64], &[Float32, Float64]];
    let widens = |kinds: &[SchemaType]| kinds.iter().skip_while(|kind| **kind != old).any(|kind| *kind == new);
    new == old || series.into_iter().any(widens)
}

/// Compares the limits of decimals and of bit strings. A missing limit is the widest.
fn holds_digits(new: &Schema, old: &Schema) -> bool {
    let limit = |schema: &Schema, name: &str| {
        schema.parameters.get(name).and_then(|digits| digits.parse::<u32>().ok()).unwrap_or(u32::MAX)
    };

    new.parameters.get("scale") == old.parameters.get("scale")
        && [PRECISION, "length"].into_iter().all(|name| limit(new, name) >= limit(old, name))
}

/// Compares the fields of structs, the elements of arrays and the entries of maps.
fn holds_parts(new: &Schema, old: &Schema) -> bool {
    let holds_field = |(new, old): (&Field, &Field)| new.name == old.name && holds_values(&new.schema, &old.schema);
    let holds_part =
        |new: Option<&Schema>, old: Option<&Schema>| new.zip(old).is_none_or(|(new, old)| holds_values(new, old));

    new.fields.len() == old.fields.len()
        && new.fields.iter().zip(&old.fields).all(holds_field)
        && holds_part(new.key_schema.as_deref(), old.key_schema.as_deref())
        && holds_part(new.value_schema.as_deref(), old.value_schema.as_deref())
}

#[cfg(test)]
mod tests {
    use super::*;
    use SchemaType::{Bytes, Float32, Float64, Int16, Int32, Int64};
    use std::sync::Arc;

    const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";

    fn with(mut schema: Schema, parameter: &str, value: &str) -> Schema {
        schema.parameters.insert(parameter.to_owned(), value.to_owned());
        schema
    }

    fn decimal(precision: &str, scale: &str) -> Schema {
        with(with(Schema::new(Bytes).named(DECIMAL), PRECISION, precision), "scale", scale)
    }

    fn debezium(kind: SchemaType, name: &str) -> Schema {
        Schema::new(kind).named(format!("io.debezium.{name}"))
    }

    fn text() -> Schema {
        Schema::new(SchemaType::String)
    }

    fn list(element: Schema) -> Schema {
        Schema::array(Arc::new(element))
    }

    #[test]
    fn a_wider_type_holds_the_values_of_a_narrower_one() {
        for (narrow, wide) in [
            (Schema::new(Int16), Schema::new(Int64)),
            (Schema::new(Float32), Schema::new(Float64)),
            (decimal("10", "2"), decimal("12", "2")),
            (debezium(Int64, "time.Timestamp"), debezium(Int64, "time.MicroTimestamp")),
            (debezium(Int32, "time.Time"), debezium(Int64, "time.MicroTime")),
            (list(Schema::new(Int32)), list(Schema::new(Int64))),
        ] {
            assert!(holds_values(&wide, &narrow), "{narrow:?}");
            assert!(!holds_values(&narrow, &wide), "{narrow:?}");
        }
    }

    #[test]
    fn two_forms_of_one_stored_type_hold_each_other() {
        let point = |name: &str| Schema::structure([("x", Arc::new(Schema::new(Float64)))]).named(name);

        for (one, other) in [
            (text(), with(debezium(SchemaType::String, "data.Enum"), "allowed", "a,b").optional()),
            (point("shop.invoices.Place"), point("shop.bills.Place")),
            (decimal("10", "2"), with(text(), TEXT_OF, DECIMAL)),
            (list(Schema::new(Int32)), with(list(text()), ELEMENTS_TEXT_OF, "integer")),
        ] {
            assert!(holds_values(&one, &other), "{other:?}");
            assert!(holds_values(&other, &one), "{other:?}");
        }
    }

    #[test]
    fn other_types_hold_nothing_of_each_other() {
        for (one, other) in [
            (decimal("10", "2"), decimal("14", "4")),
            (decimal("10", "2"), Schema::new(Int32)),
            (Schema::new(Int32), Schema::new(Float64)),
            (Schema::new(Int32), debezium(Int32, "time.Date")),
            (text(), debezium(SchemaType::String, "data.Uuid")),
            (text(), debezium(SchemaType::String, "data.Json")),
            (text(), with(text(), TEXT_OF, DECIMAL)),
            (text(), list(text())),
            (debezium(Int64, "time.MicroTimestamp"), debezium(SchemaType::String, "time.ZonedTimestamp")),
        ] {
            assert!(!holds_values(&one, &other), "{other:?}");
            assert!(!holds_values(&other, &one), "{other:?}");
        }
    }
}
