//! A transform class, which creates instances from a configuration.

use super::{
    ConnectRecord, PackedTransform, Part, Plugin, Transform,
    unavailable::{self, Placeholder},
};
use levada_connector_api::{
    Config, ConfigDef, ConnectorConfig, ConnectorError, Projection, Result, SinkRecord, SourceRecord, config::KeyError,
};
use std::sync::Arc;

/// Creates an instance for one record type.
type Make<R> = fn(&'static str, Part, &Config) -> Result<Box<dyn Transform<R>>>;

/// One class that `transforms.A.type` can name.
#[derive(Clone, Copy)]
pub struct Class {
    /// Full Java class name.
    pub name: &'static str,
    part: Part,
    def: fn() -> ConfigDef,
    check: fn(Part, &Config) -> Result<(), KeyError>,
    source: Make<SourceRecord>,
    sink: Make<SinkRecord>,
}

impl Class {
    /// A class that works on whole records.
    pub(super) const fn whole<T: Plugin>(name: &'static str) -> Self {
        Self::of::<T>(name, Part::Value)
    }

    /// The `$Key` or `$Value` class of a transform.
    pub(super) const fn of<T: Plugin>(name: &'static str, part: Part) -> Self {
        Self {
            name,
            part,
            def: T::Config::config_def,
            check: check::<T>,
            source: make::<T, SourceRecord>,
            sink: make::<T, SinkRecord>,
        }
    }

    /// Its keys, without a prefix.
    pub fn config_def(&self) -> ConfigDef {
        (self.def)()
    }

    /// Checks that an instance can be created. Call it only after the configuration's keys have been validated.
    pub fn check(&self, config: &Config) -> Result<(), KeyError> {
        (self.check)(self.part, config)
    }

    /// An instance for source records.
    pub fn source(&self, config: &Config) -> Result<Box<dyn Transform<SourceRecord>>> {
        (self.source)(self.name, self.part, config)
    }

    /// An instance for sink records.
    pub fn sink(&self, config: &Config) -> Result<Box<dyn Transform<SinkRecord>>> {
        (self.sink)(self.name, self.part, config)
    }
}

impl std::fmt::Debug for Class {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Class").field("name", &self.name).finish_non_exhaustive()
    }
}

/// An instance with its class.
struct Instance<T> {
    class: &'static str,
    inner: T,
    required_fields: Vec<Vec<String>>,
    placeholder: Arc<Placeholder>,
}

impl<T: Plugin, R: ConnectRecord> Transform<R> for Instance<T> {
    fn apply(&mut self, record: R) -> Result<Option<R>> {
        self.required_fields.iter().try_for_each(|path| unavailable::require(&record, path, &self.placeholder))?;
        self.inner.apply(record)
    }

    fn class(&self) -> &str {
        self.class
    }

    fn projection(&self, later: &Projection) -> Projection {
        self.inner.projection(later)
    }

    fn as_packed(&mut self) -> Option<&mut dyn PackedTransform> {
        self.inner.as_packed().filter(|_| self.required_fields.is_empty())
    }
}

fn instance<T: Plugin>(part: Part, config: &Config) -> Result<T> {
    let typed = T::Config::parse(config)?;
    T::new(part, typed).map_err(|error| ConnectorError::config(error.message))
}

fn check<T: Plugin>(part: Part, config: &Config) -> Result<(), KeyError> {
    match T::Config::parse(config) {
        Ok(typed) => T::new(part, typed).map(drop),
        Err(errors) => errors.0.into_iter().next().map_or(Ok(()), Err),
    }
}

fn make<T: Plugin, R: ConnectRecord>(
    class: &'static str,
    part: Part,
    config: &Config,
) -> Result<Box<dyn Transform<R>>> {
    let (mut inner, placeholder) = (instance::<T>(part, config)?, unavailable::placeholder(config));
    inner.set_placeholder(&placeholder);
    Ok(Box::new(Instance { class, required_fields: inner.required_fields(), inner, placeholder }))
}

/// The keys below a prefix, without it.
pub fn below(config: &Config, prefix: &str) -> Config {
    config.iter().filter_map(|(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value.clone()))).collect()
}
