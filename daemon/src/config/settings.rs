//! The effective configuration: every key with its value and where that came from.

use super::{
    key::Table,
    typed_key::{Key, Parse, Prefix},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// Where a value came from, in ascending precedence.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// The key's default.
    Default,
    /// A configuration file.
    File(String),
    /// A variable of the environment.
    Environment(String),
    /// A flag.
    Flag(String),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File(name) | Self::Environment(name) | Self::Flag(name) => f.write_str(name),
        }
    }
}

/// One value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// Text, trimmed.
    pub value: String,
    /// Its origin.
    pub source: Source,
}

/// The effective configuration. Values have been checked against their keys.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    values: BTreeMap<(Table, String), Setting>,
    warnings: Vec<String>,
    files: Vec<String>,
}

impl Settings {
    pub(super) fn set(&mut self, table: Table, name: String, setting: Setting) {
        self.values.insert((table, name), setting);
    }

    pub(super) fn unset<T>(&mut self, key: Key<T>) {
        self.set(key.table, key.name.to_owned(), Setting { value: String::new(), source: Source::Default });
    }

    /// Where a key's value came from.
    pub(crate) fn source<T>(&self, key: Key<T>) -> Source {
        self.setting(key.table, key.name).map_or(Source::Default, |setting| setting.source.clone())
    }

    fn setting(&self, table: Table, name: &str) -> Option<&Setting> {
        self.values.get(&(table, name.to_owned()))
    }

    pub(super) fn add_file(&mut self, name: String) {
        self.files.push(name);
    }

    /// The paths of the configuration files that were read.
    pub(crate) fn files(&self) -> &[String] {
        &self.files
    }

    pub(super) fn warn(&mut self, text: String) {
        self.warnings.push(text);
    }

    /// Warnings about settings that have no effect, one per line. They are logged once at startup.
    pub(crate) fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Overrides one value without validating it.
    pub(crate) fn with<T>(self, key: Key<T>, value: &str) -> Self {
        self.with_named(key.table, key.name, value)
    }

    /// Like [`Self::with`], for a key that only another crate reads.
    pub(crate) fn with_named(mut self, table: Table, name: &str, value: &str) -> Self {
        let setting = Setting { value: value.to_owned(), source: Source::Flag("code".to_owned()) };
        self.set(table, name.to_owned(), setting);
        self
    }

    /// All values by table and name.
    pub fn iter(&self) -> impl Iterator<Item = (Table, &str, &Setting)> {
        self.values.iter().map(|((table, name), setting)| (*table, name.as_str(), setting))
    }

    /// Full names of the keys whose values are not those of `before`.
    pub(crate) fn changed_since(&self, before: &Self) -> Vec<String> {
        let value = |settings: &Self, key: &(Table, String)| settings.values.get(key).map(|it| it.value.clone());
        let keys: BTreeSet<_> = self.values.keys().chain(before.values.keys()).collect();
        let changed = keys.into_iter().filter(|key| value(self, key) != value(before, key));
        changed.map(|(table, name)| format!("{table}.{name}")).collect()
    }

    /// A key's value, as the type that the key is declared with.
    pub(crate) fn get<T: Parse>(&self, key: Key<T>) -> T::Value<'_> {
        T::parse(self.setting(key.table, key.name).map_or("", |setting| &setting.value))
    }

    /// All values below a prefix such as `key.converter.`, with the prefix removed.
    pub(crate) fn below(&self, prefix: Key<Prefix>) -> Vec<(String, String)> {
        let values = self.table(prefix.table).into_iter();
        values
            .filter_map(|(name, value)| Some((name.strip_prefix(prefix.name)?.to_owned(), value.to_owned())))
            .collect()
    }

    /// All values of a table, for crates that look up their own keys. An unset key has the empty string.
    pub(crate) fn table(&self, table: Table) -> BTreeMap<&str, &str> {
        self.iter().filter(|(of, ..)| *of == table).map(|(_, name, setting)| (name, setting.value.as_str())).collect()
    }

    /// The explicitly set values of a table, without defaults.
    pub(crate) fn given(&self, table: Table) -> BTreeMap<String, String> {
        self.iter()
            .filter(|(of, _, setting)| *of == table && setting.source != Source::Default)
            .map(|(_, name, setting)| (name.to_owned(), setting.value.clone()))
            .collect()
    }
}
