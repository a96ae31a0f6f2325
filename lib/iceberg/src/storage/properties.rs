//! Reads typed values from a catalog's properties, and collects what is wrong with them. Pure.

use levada_connector_api::config::{HIDDEN, KeyError, Secret};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::RangeInclusive,
    time::{Duration, SystemTime},
};

/// The prefix that turns a catalog property's name into the connector's configuration key.
const KEY_PREFIX: &str = "iceberg.catalog.";
/// The end of the year 9999.
const MAX_EPOCH_MS: u64 = 253_402_300_799_999;

/// Properties by name. `Debug` hides the values, since some are secrets (invariant 12).
#[derive(Clone, Default)]
pub(crate) struct Properties(pub BTreeMap<String, String>);

impl Properties {
    /// Merges two sets of properties, with `other` taking precedence. If `other` has an access key, this set's session
    /// token is dropped.
    pub(crate) fn overlaid(&self, other: &Self) -> Self {
        let mut merged = self.0.clone();
        if other.get("s3.access-key-id").is_some() {
            merged.retain(|name, _| !name.starts_with("s3.session-token"));
        }
        merged.extend(other.0.clone());
        Self(merged)
    }

    /// Those that `other` does not have with the same value.
    pub(super) fn without(&self, other: &Self) -> Self {
        let different = self.0.iter().filter(|(name, _)| self.get(name) != other.get(name));
        Self(different.map(|(name, value)| (name.clone(), value.clone())).collect())
    }

    /// Parses `name=value` pairs with spaces between them.
    #[cfg(test)]
    pub(super) fn of(pairs: &str) -> Self {
        let pairs = pairs.split_whitespace().filter_map(|pair| pair.split_once('='));
        Self(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// An empty value counts as none.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }
}

impl fmt::Debug for Properties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// Reads typed properties. An invalid value is recorded as an error and treated as absent, so that one pass finds all
/// errors.
pub(crate) struct PropertyReader<'a> {
    properties: &'a Properties,
    used: BTreeSet<&'a str>,
    errors: Vec<KeyError>,
}

impl<'a> PropertyReader<'a> {
    pub(crate) fn new(properties: &'a Properties) -> Self {
        Self { properties, used: BTreeSet::new(), errors: Vec::new() }
    }

    pub(crate) fn text(&mut self, name: &str) -> Option<&'a str> {
        self.used.extend(self.properties.0.get_key_value(name).map(|(name, _)| name.as_str()));
        self.properties.get(name)
    }

    pub(crate) fn owned(&mut self, name: &str) -> Option<String> {
        self.text(name).map(str::to_owned)
    }

    pub(crate) fn secret(&mut self, name: &str) -> Option<Secret> {
        self.owned(name).map(Secret::from)
    }

    /// The value in lower case, if it is one of `choices`.
    pub(crate) fn choice(&mut self, name: &str, choices: &[&'static str]) -> Option<&'static str> {
        let value = self.text(name)?;
        let found = choices.iter().copied().find(|choice| choice.eq_ignore_ascii_case(value));
        if found.is_none() {
            self.reject(name, &format!("use one of {}", choices.join(", ")));
        }
        found
    }

    pub(crate) fn flag(&mut self, name: &str) -> bool {
        self.choice(name, &["true", "false"]) == Some("true")
    }

    pub(crate) fn number(&mut self, name: &str, allowed: RangeInclusive<u64>) -> Option<u64> {
        let number = self.text(name)?.parse().ok().filter(|number| allowed.contains(number));
        if number.is_none() {
            self.reject(name, &format!("use a whole number from {} to {}", allowed.start(), allowed.end()));
        }
        number
    }

    /// A time in milliseconds since the epoch.
    pub(super) fn time(&mut self, name: &str) -> Option<SystemTime> {
        self.number(name, 0..=MAX_EPOCH_MS).map(|millis| SystemTime::UNIX_EPOCH + Duration::from_millis(millis))
    }

    /// Whether a property whose name begins with `prefix` has a value. It does not count as read.
    pub(super) fn has_prefixed(&self, prefix: &str) -> bool {
        self.properties.0.keys().any(|name| name.starts_with(prefix) && self.properties.get(name).is_some())
    }

    /// The rest of each name that begins with `prefix`, and its value, which may be empty.
    pub(crate) fn prefixed(&mut self, prefix: &str) -> Vec<(&'a str, &'a str)> {
        let matching = self.properties.0.iter().filter(|(name, _)| name.starts_with(prefix));
        self.used.extend(matching.clone().map(|(name, _)| name.as_str()));
        matching.map(|(name, value)| (&name[prefix.len()..], value.trim())).collect()
    }

    /// Records an error that shows the value.
    pub(crate) fn reject(&mut self, name: &str, reason: &str) {
        let value = self.properties.get(name).unwrap_or("(none)");
        self.errors.push(KeyError::invalid(&format!("{KEY_PREFIX}{name}"), value, reason));
    }

    /// Records an error that hides the value.
    pub(crate) fn reject_secret(&mut self, name: &str, reason: &str) {
        let key = format!("{KEY_PREFIX}{name}");

        // The catalog and the store may read the same property.
        if self.errors.iter().all(|error| error.key != key) {
            self.errors.push(KeyError::invalid(&key, HIDDEN, reason));
        }
    }

    /// Records that a property is missing. `advice` says what it should be.
    pub(crate) fn require(&mut self, name: &str, advice: &str) {
        let key = format!("{KEY_PREFIX}{name}");
        self.errors.push(KeyError { message: format!("Missing required configuration \"{key}\": {advice}"), key });
    }

    /// The keys of the properties that have a value and were not read, or the errors.
    pub(crate) fn finish(self) -> Result<Vec<String>, Vec<KeyError>> {
        let is_ignored = |name: &&String| !self.used.contains(name.as_str()) && self.properties.get(name).is_some();
        let ignored = self.properties.0.keys().filter(is_ignored).map(|name| format!("{KEY_PREFIX}{name}")).collect();
        if self.errors.is_empty() { Ok(ignored) } else { Err(self.errors) }
    }
}
