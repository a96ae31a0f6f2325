//! Derives the schema of a `serde` type, by deserializing a sample and noting what the type asks for.
//!
//! Values would not do: a null or an empty list shows no type, and the first record may be a deletion.

use super::{
    fixed_decimal::scale_in,
    schema::{Fields, Type},
    timestamp,
};
use serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, Visitor, value::StrDeserializer};
use std::{any::type_name, fmt};

/// Ends the trace of a recursive type (invariant 9).
const MAX_DEPTH: usize = 16;

/// Why no schema can be derived.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum SchemaError {
    #[error("`{0}` has no named columns: use a struct")]
    NotAStruct(&'static str),
    #[error("in the field `{0}`, {1}")]
    Field(&'static str, #[source] Box<SchemaError>),
    #[error(
        "the type has no fixed schema ({0}): use structs of `bool`, numbers, `Decimal`, `Timestamp`, `String`, \
         enums without data, `Option` and `Vec`, without `flatten` or `alias`"
    )]
    Unsupported(String),
    #[error("its format has a schema: use `Format::connect_json` or `Format::registry`")]
    ExplicitSchema,
}

impl de::Error for SchemaError {
    fn custom<T: fmt::Display>(cause: T) -> Self {
        Self::Unsupported(cause.to_string())
    }
}

/// The fields of the struct `T`. Nested structs are named after their path below `name`.
pub(super) fn fields_of<T: DeserializeOwned>(name: &str) -> Result<Fields, SchemaError> {
    let mut tracer = Tracer { path: name.to_owned(), depth: 0, found: None };
    T::deserialize(&mut tracer)?;

    match tracer.found {
        Some(Type::Struct { fields, .. }) => Ok(fields),
        _ => Err(SchemaError::NotAStruct(type_name::<T>())),
    }
}

/// Traces one value.
struct Tracer {
    path: String,
    depth: usize,
    found: Option<Type>,
}

impl Tracer {
    /// Traces a part of the value, whose path has `suffix` added.
    fn part<T>(
        &self,
        suffix: &str,
        read: impl FnOnce(&mut Self) -> Result<T, SchemaError>,
    ) -> Result<(T, Type), SchemaError> {
        if self.depth == MAX_DEPTH {
            return Err(de::Error::custom("it is nested too deeply"));
        }

        let mut part = Self { path: format!("{}{suffix}", self.path), depth: self.depth + 1, found: None };
        let sample = read(&mut part)?;
        part.found.map(|found| (sample, found)).ok_or_else(|| de::Error::custom("it reads no value"))
    }
}

macro_rules! scalars {
    ($($($method:ident)* => $found:ident, $visit:ident($sample:expr);)*) => {$($(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SchemaError> {
            self.found = Some(Type::$found);
            visitor.$visit($sample)
        }
    )*)*};
}

impl<'de> Deserializer<'de> for &mut Tracer {
    type Error = SchemaError;

    scalars! {
        deserialize_bool => Boolean, visit_bool(true);
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_u8 deserialize_u16 => Int32, visit_u64(1);
        deserialize_i64 deserialize_u32 deserialize_u64 => Int64, visit_u64(1);
        deserialize_f32 => Float32, visit_f32(1.0);
        deserialize_f64 => Float64, visit_f64(1.0);
        deserialize_char deserialize_str deserialize_string => String, visit_str("0");
    }

    serde::forward_to_deserialize_any! {
        i128 u128 bytes byte_buf unit unit_struct tuple tuple_struct map identifier ignored_any
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SchemaError> {
        Err(de::Error::custom(format!("it reads {}", &visitor as &dyn de::Expected)))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SchemaError> {
        let (sample, inner) = self.part("", |part| visitor.visit_some(part))?;
        self.found = Some(inner.optional());
        Ok(sample)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, SchemaError> {
        let (sample, inner) = self.part("", |part| visitor.visit_newtype_struct(part))?;
        self.found = Some(match scale_in(name) {
            Some(scale) => Type::Decimal { scale },
            None if name == timestamp::NAME => Type::Timestamp,
            None => inner,
        });
        Ok(sample)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SchemaError> {
        let (sample, items) = self.part("", |part| visitor.visit_seq(OneItem(Some(part))))?;
        self.found = Some(Type::Array(Box::new(items)));
        Ok(sample)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, SchemaError> {
        let mut fields = Fields::new();
        let sample = visitor.visit_map(EachField { parent: self, names, fields: &mut fields })?;
        self.found = Some(Type::Struct { name: self.path.clone(), fields });
        Ok(sample)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, SchemaError> {
        self.found = Some(Type::String);
        visitor.visit_enum(StrDeserializer::new(variants.first().copied().unwrap_or_default()))
    }
}

/// The sample of a list.
struct OneItem<'a>(Option<&'a mut Tracer>);

impl<'de> de::SeqAccess<'de> for OneItem<'_> {
    type Error = SchemaError;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, SchemaError> {
        self.0.take().map(|tracer| seed.deserialize(tracer)).transpose()
    }
}

/// The sample of a struct.
struct EachField<'a> {
    parent: &'a Tracer,
    names: &'static [&'static str],
    fields: &'a mut Fields,
}

impl<'de> de::MapAccess<'de> for EachField<'_> {
    type Error = SchemaError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, SchemaError> {
        self.names.get(self.fields.len()).map(|name| seed.deserialize(StrDeserializer::new(name))).transpose()
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, SchemaError> {
        let name = self.names.get(self.fields.len()).copied().unwrap_or_default();
        let traced = self.parent.part(&format!(".{name}.Value"), |part| seed.deserialize(part));
        let (sample, found) = traced.map_err(|error| SchemaError::Field(name, Box::new(error)))?;

        self.fields.push((name, found));
        Ok(sample)
    }
}
