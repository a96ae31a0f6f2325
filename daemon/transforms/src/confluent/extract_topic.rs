//! `ExtractTopic`: takes the topic from the key, the value, one of their fields, or a header.

use crate::{ConnectRecord, Part, Plugin, topics::TopicExtractor, values::member};
use levada_connector_api::{ConfigEnum, ConnectorConfig, Result, Value, config::KeyError};
use levada_expressions::JsonPath;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
enum FieldFormat {
    #[config(name = "PLAIN")]
    Plain,
    #[config(name = "JSON_PATH")]
    JsonPath,
}

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// The field, or for `$Header` the header, that holds the topic. By default, it is the whole key or value.
    #[config(default = "")]
    field: String,
    /// Whether `field` is a field name (`PLAIN`) or a JSONPath such as `$.order.region` (`JSON_PATH`).
    #[config(key = "field.format", default = "PLAIN")]
    format: FieldFormat,
    /// Whether a record in which the topic name is missing or null keeps its topic. Otherwise such a record is an
    /// error.
    #[config(key = "skip.missing.or.null", default = "false")]
    skip: bool,
}

impl Config {
    /// The names that lead to the topic.
    fn names(&self) -> Result<Vec<String>, KeyError> {
        let invalid = |reason: &str| KeyError::invalid("field", &self.field, reason);
        match self.format {
            _ if self.field.is_empty() => Ok(Vec::new()),
            FieldFormat::Plain => Ok(vec![self.field.clone()]),
            FieldFormat::JsonPath => JsonPath::compile(&self.field)
                .map_err(|error| invalid(&error.to_string()))?
                .names()
                .ok_or_else(|| invalid("the path may consist only of field names")),
        }
    }
}

fn follow<'a>(value: &'a Value, names: &[String]) -> &'a Value {
    names.iter().fold(value, |value, name| member(value, name).map_or(&Value::Null, |(_, value)| value))
}

pub(super) struct FromPart {
    part: Part,
    names: Vec<String>,
    extractor: TopicExtractor,
}

impl Plugin for FromPart {
    type Config = Config;

    fn new(part: Part, config: Config) -> Result<Self, KeyError> {
        Ok(Self { part, names: config.names()?, extractor: TopicExtractor::new("field", config.skip) })
    }

    fn required_fields(&self) -> Vec<Vec<String>> {
        Vec::from_iter((self.part == Part::Value).then(|| self.names.clone()))
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let topic = self.extractor.topic(follow(record.part(self.part).1, &self.names), None, &record)?;
        record.set_topic(topic);
        Ok(Some(record))
    }
}

pub(super) struct FromHeader {
    header: String,
    names: Vec<String>,
    extractor: TopicExtractor,
}

impl Plugin for FromHeader {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        let mut names = config.names()?.into_iter();
        let header = names.next().ok_or_else(|| KeyError::missing("field"))?;
        Ok(Self { header, names: names.collect(), extractor: TopicExtractor::new("field", config.skip) })
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let header = record.headers().iter().rfind(|header| header.key == *self.header.as_str());
        let value = header.map_or(&Value::Null, |header| follow(&header.value, &self.names));
        let topic = self.extractor.topic(value, None, &record)?;
        record.set_topic(topic);
        Ok(Some(record))
    }
}
