//! Predicates, which select the records that a transform applies to (KIP-585).
//!
//! [`crate::chain`] creates them for the links that name one, and validation uses their keys.

use crate::{ConnectRecord, cel, unavailable};
use levada_connector_api::{Config, ConfigDef, ConfigEnum, ConnectorConfig, ConnectorError, Result};
use levada_expressions::{Dialect, Expression, Kind};
use levada_java_compat::regex::JavaRegex;

/// One predicate.
#[derive(Clone, Debug)]
pub(crate) enum Predicate {
    /// A CEL expression is true.
    Cel(Box<Expression>, Tombstones),
    /// A header of that name exists.
    HasHeaderKey(String),
    /// The value is null.
    RecordIsTombstone,
    /// The whole topic name matches.
    TopicNameMatches(Box<JavaRegex>),
}

/// What `CelPredicate` does with a tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum Tombstones {
    Keep,
    Evaluate,
}

/// Keys of `CelPredicate`.
#[derive(Debug, ConnectorConfig)]
struct CelConfig {
    /// A CEL expression, such as `value.amount > 100`.
    #[config(importance = "high", width = "long", check = check_condition)]
    condition: String,
    /// Whether tombstones bypass the transform, even with `negate`, or are evaluated with a null `value`.
    #[config(key = "null.handling.mode", default = "keep")]
    tombstones: Tombstones,
}

fn check_condition(source: &str) -> Result<(), String> {
    levada_expressions::Condition::compile(source).map(drop).map_err(|error| error.to_string())
}

/// Keys of `HasHeaderKey`.
#[derive(Debug, ConnectorConfig)]
struct HasHeaderKeyConfig {
    /// The header name.
    #[config(importance = "medium", non_empty)]
    name: String,
}

/// Keys of `RecordIsTombstone`: none.
#[derive(Debug, ConnectorConfig)]
struct NoKeys {}

/// Keys of `TopicNameMatches`.
#[derive(Debug, ConnectorConfig)]
struct TopicNameMatchesConfig {
    /// A Java regular expression for matching against the name of a record's topic.
    #[config(importance = "medium", non_empty, check = check_regex)]
    pattern: String,
}

fn check_regex(text: &str) -> Result<(), String> {
    JavaRegex::new(text).map(drop).map_err(|error| error.to_string())
}

/// A class that `predicates.P.type` can name.
#[derive(Clone, Copy, Debug)]
pub struct Class {
    /// Full Java class name.
    pub name: &'static str,
    def: fn() -> ConfigDef,
}

impl Class {
    /// Its keys, without a prefix.
    pub fn config_def(&self) -> ConfigDef {
        (self.def)()
    }
}

const CEL: &str = "CelPredicate";
const HAS_HEADER_KEY: &str = "org.apache.kafka.connect.transforms.predicates.HasHeaderKey";
const RECORD_IS_TOMBSTONE: &str = "org.apache.kafka.connect.transforms.predicates.RecordIsTombstone";
const TOPIC_NAME_MATCHES: &str = "org.apache.kafka.connect.transforms.predicates.TopicNameMatches";

/// Every class, in the order of their names.
pub const CLASSES: [Class; 4] = [
    Class { name: CEL, def: CelConfig::config_def },
    Class { name: HAS_HEADER_KEY, def: HasHeaderKeyConfig::config_def },
    Class { name: RECORD_IS_TOMBSTONE, def: NoKeys::config_def },
    Class { name: TOPIC_NAME_MATCHES, def: TopicNameMatchesConfig::config_def },
];

/// The class of a full or simple name.
pub fn find(name: &str) -> Option<Class> {
    CLASSES.into_iter().find(|class| class.name == name || class.name.rsplit('.').next() == Some(name))
}

/// A predicate from its own keys, `type` among them.
pub(crate) fn create(config: &Config) -> Result<Predicate> {
    let name = config.get("type").map(|name| name.trim()).unwrap_or_default();
    let class = find(name).ok_or_else(|| {
        ConnectorError::config(format!(
            "predicate class {name} could not be found; add it with `levada plugins install FILE`"
        ))
    })?;
    match class.name {
        CEL => {
            let CelConfig { condition, tombstones } = CelConfig::parse(config)?;
            let mut condition = cel::compile("condition", &condition, Dialect::Cel, Some(Kind::Bool))
                .map_err(|error| ConnectorError::config(error.message))?;
            condition.set_placeholder(&unavailable::placeholder(config));
            Ok(Predicate::Cel(Box::new(condition), tombstones))
        }
        HAS_HEADER_KEY => Ok(Predicate::HasHeaderKey(HasHeaderKeyConfig::parse(config)?.name)),
        TOPIC_NAME_MATCHES => {
            let pattern = TopicNameMatchesConfig::parse(config)?.pattern;
            let regex = JavaRegex::new(&pattern).map_err(|error| ConnectorError::config(error.to_string()))?;
            Ok(Predicate::TopicNameMatches(Box::new(regex)))
        }
        _ => Ok(Predicate::RecordIsTombstone),
    }
}

impl Predicate {
    /// Whether the transform applies to a record.
    pub(crate) fn selects<R: ConnectRecord>(&self, record: &R, negate: bool) -> Result<bool> {
        Ok(!self.exempts(record) && self.test(record)? != negate)
    }

    /// Whether it treats all records of a topic alike.
    pub(crate) fn reads_only_topic(&self) -> bool {
        matches!(self, Self::TopicNameMatches(_))
    }

    /// Whether a record bypasses the transform untested.
    fn exempts<R: ConnectRecord>(&self, record: &R) -> bool {
        matches!(self, Self::Cel(_, Tombstones::Keep)) && record.is_tombstone()
    }

    /// Whether it is true of a record.
    pub(crate) fn test<R: ConnectRecord>(&self, record: &R) -> Result<bool> {
        match self {
            Self::Cel(condition, _) => {
                condition.test(record).map_err(|error| cel::record_error("the predicate's condition", &error))
            }
            Self::HasHeaderKey(name) => Ok(record.headers().iter().any(|header| header.key == *name.as_str())),
            Self::RecordIsTombstone => Ok(record.is_tombstone()),
            Self::TopicNameMatches(regex) => {
                regex.matches(record.topic()).map_err(|error| ConnectorError::data(error.to_string()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Header, SourceRecord, Value};

    fn made(pairs: &[(&str, &str)]) -> Result<Predicate> {
        create(&pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
    }

    #[test]
    fn headers_are_found_by_name() {
        let predicate = made(&[("type", HAS_HEADER_KEY), ("name", "h")]).unwrap();
        let mut record = SourceRecord::new("t", Value::Null);
        assert!(!predicate.test(&record).unwrap());
        record.headers.push(Header { key: "h".into(), schema: None, value: Value::Null });
        assert!(predicate.test(&record).unwrap());
    }

    #[test]
    fn topics_match_as_a_whole() {
        let predicate = made(&[("type", "TopicNameMatches"), ("pattern", "a+(?!b)c")]).unwrap();
        assert!(predicate.test(&SourceRecord::new("aac", Value::Null)).unwrap());
        assert!(!predicate.test(&SourceRecord::new("aacx", Value::Null)).unwrap());
    }

    #[test]
    fn wrong_keys_are_rejected() {
        assert!(made(&[("type", "HasHeaderKey"), ("name", "")]).is_err());
        assert!(made(&[("type", "TopicNameMatches"), ("pattern", "(")]).is_err());
        assert!(made(&[("type", "NoSuch")]).unwrap_err().message.contains("NoSuch"));
    }
}
