//! Interns schemas and the parts of compiled schemas, so that a process keeps one instance of each.
//!
//! The schemas of a database's tables repeat most of their parts, and a column's schema is built again by the source, the
//! converter, the transforms and the sink.

use levada_connector_api::{Schema, Value};
use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    mem,
    sync::{Arc, Mutex, PoisonError, Weak},
};

/// An interner with fewer entries does not look for those of dropped values.
const MIN_SWEPT_ENTRIES: usize = 256;

static SCHEMAS: Interner<Schema> = Interner::new();

/// Like `Arc::new`, but returns an equal schema if one that came from here is still in use.
///
/// Nested schemas are compared by address, so they must be shared first.
pub fn shared_schema(schema: Schema) -> Arc<Schema> {
    intern_schema(Arc::new(schema))
}

/// As [`shared_schema`].
pub(crate) fn intern_schema(schema: Arc<Schema>) -> Arc<Schema> {
    SCHEMAS.intern(schema)
}

/// An immutable value that an [`Interner`] can share.
pub(crate) trait Internable {
    /// Everything that distinguishes the value from others. A value without an identity is not shared.
    fn identity(&self) -> Option<impl Hash + Eq>;
}

/// A set of values that keeps none of them alive, so its size follows that of the values in use (invariant 9).
pub(crate) struct Interner<T>(Mutex<Entries<T>>);

struct Entries<T> {
    /// Of two values with one hash, only the later is shared.
    by_hash: BTreeMap<u64, Weak<T>>,
    /// The number of entries after the last sweep.
    kept: usize,
}

impl<T: Internable> Interner<T> {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(Entries { by_hash: BTreeMap::new(), kept: 0 }))
    }

    /// The instance with the identity of `value`, which is `value` itself if it is the first.
    pub(crate) fn intern(&self, value: Arc<T>) -> Arc<T> {
        let Some(hash) = identity_hash(&*value) else { return value };

        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = entries.by_hash.get(&hash).and_then(Weak::upgrade)
            && known.identity() == value.identity()
        {
            return known;
        }

        if entries.by_hash.len() >= MIN_SWEPT_ENTRIES.max(2 * entries.kept) {
            entries.by_hash.retain(|_, known| known.strong_count() > 0);
            entries.kept = entries.by_hash.len();
        }
        entries.by_hash.insert(hash, Arc::downgrade(&value));
        value
    }
}

fn identity_hash(value: &impl Internable) -> Option<u64> {
    let mut hasher = DefaultHasher::new();
    value.identity()?.hash(&mut hasher);
    Some(hasher.finish())
}

impl Internable for Schema {
    fn identity(&self) -> Option<impl Hash + Eq> {
        let Self { kind, optional, default, name, version, doc, parameters, fields, key_schema, value_schema } = self;

        let default = default_identity(default.as_ref())?;
        let fields: Vec<_> = fields.iter().map(|field| (&field.name, Arc::as_ptr(&field.schema))).collect();
        let parts = [key_schema, value_schema].map(|part| part.as_ref().map(Arc::as_ptr));
        Some((kind, optional, default, name, version, doc, parameters, fields, parts))
    }
}

/// The identity of a default, unless it is a container. Floats are compared by their bits, because 0.0 equals -0.0.
pub(crate) fn default_identity(default: Option<&Value>) -> Option<impl Hash + Eq> {
    let (number, bytes): (i64, &[u8]) = match default {
        None | Some(Value::Null) => (0, &[]),
        Some(Value::Boolean(flag)) => (i64::from(*flag), &[]),
        Some(Value::Int8(number)) => (i64::from(*number), &[]),
        Some(Value::Int16(number)) => (i64::from(*number), &[]),
        Some(Value::Int32(number)) => (i64::from(*number), &[]),
        Some(Value::Int64(number)) => (*number, &[]),
        Some(Value::Float32(number)) => (i64::from(number.to_bits()), &[]),
        Some(Value::Float64(number)) => (number.to_bits().cast_signed(), &[]),
        Some(Value::String(text)) => (0, text.as_str().as_bytes()),
        Some(Value::Bytes(bytes)) => (0, &bytes[..]),
        Some(Value::Array(_) | Value::Map(_) | Value::Struct(_)) => return None,
    };
    Some((default.map(mem::discriminant), number, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::SchemaType;

    #[test]
    fn only_schemas_that_are_equal_in_every_part_are_shared() {
        let plain = || Schema::new(SchemaType::Float64);
        let with_default = |default| Schema { default: Some(default), ..plain() };
        let variants = || {
            [
                plain(),
                plain().optional(),
                plain().named("a"),
                Schema::new(SchemaType::Float32),
                Schema { version: Some(1), ..plain() },
                Schema { doc: Some("a".to_owned()), ..plain() },
                Schema { parameters: [("a".to_owned(), "b".to_owned())].into(), ..plain() },
                with_default(Value::Float64(0.0)),
                with_default(Value::Float64(-0.0)),
                with_default(Value::Int64(0)),
                Schema::structure([("a", shared_schema(plain()))]),
                Schema::structure([("b", shared_schema(plain()))]),
                Schema::structure([("a", shared_schema(plain().optional()))]),
                Schema::array(shared_schema(plain())),
                Schema::array(shared_schema(plain().optional())),
            ]
            .map(shared_schema)
        };

        let first = variants();
        for (row, again) in variants().iter().enumerate() {
            for (column, known) in first.iter().enumerate() {
                assert_eq!(Arc::ptr_eq(again, known), row == column, "{again:?} and {known:?}");
            }
        }
    }

    #[test]
    fn dropped_values_are_forgotten() {
        let interner = Interner::new();
        let named = |number: usize| Arc::new(Schema::new(SchemaType::String).named(number.to_string()));
        let kept = interner.intern(named(0));

        for number in 1..10 * MIN_SWEPT_ENTRIES {
            interner.intern(named(number));
        }

        assert!(interner.0.lock().unwrap().by_hash.len() <= MIN_SWEPT_ENTRIES);
        assert!(Arc::ptr_eq(&interner.intern(named(0)), &kept));
    }
}
