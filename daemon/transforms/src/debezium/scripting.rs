//! `Filter` and `ContentBasedRouter`: Debezium's scripted transforms, for scripts that mean the same in CEL.

use crate::{
    ConnectRecord, Part, Plugin,
    cel::{CelFilter, CelRoute, NullHandling},
    unavailable::Placeholder,
};
use levada_connector_api::{ConfigEnum, ConnectorConfig, ConnectorError, Result, config::KeyError};
use levada_expressions::Dialect;
use levada_java_compat::regex::JavaRegex;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
enum Language {
    #[config(name = "jsr223.groovy")]
    Groovy,
    #[config(name = "jsr223.graal.js")]
    GraalJs,
    Cel,
}

#[derive(Debug, ConnectorConfig)]
struct ScriptConfig {
    /// The language of the expression. Groovy and JavaScript are accepted where they mean the same as CEL.
    #[config(importance = "high")]
    language: Language,
    /// A regular expression that selects the topics to process. Records of other topics pass unchanged.
    #[config(importance = "low")]
    topic_regex: Option<String>,
    /// Whether tombstones are kept, dropped, or evaluated with a null `value`.
    #[config(key = "null.handling.mode", default = "keep")]
    tombstones: NullHandling,
}

impl ScriptConfig {
    fn dialect(&self) -> Dialect {
        match self.language {
            Language::Groovy => Dialect::Groovy,
            Language::GraalJs => Dialect::JavaScript,
            Language::Cel => Dialect::Cel,
        }
    }

    fn scoped<T>(&self, inner: T) -> Result<Scoped<T>, KeyError> {
        let compile = |regex: &str| {
            JavaRegex::new(regex).map_err(|error| KeyError::invalid("topic.regex", regex, &error.to_string()))
        };
        let topics = self.topic_regex.as_deref().filter(|regex| !regex.is_empty()).map(compile).transpose()?;
        Ok(Scoped { topics, inner })
    }
}

/// A transform for the topics that match.
struct Scoped<T> {
    topics: Option<JavaRegex>,
    inner: T,
}

impl<T: Plugin> Scoped<T> {
    fn apply<R: ConnectRecord>(&mut self, record: R) -> Result<Option<R>> {
        let matches = self.topics.as_ref().map_or(Ok(true), |topics| topics.matches(record.topic()));
        if matches.map_err(|error| ConnectorError::data(error.to_string()))? {
            self.inner.apply(record)
        } else {
            Ok(Some(record))
        }
    }
}

#[derive(Debug, ConnectorConfig)]
pub(super) struct FilterConfig {
    /// An expression such as `value.op == 'u' && value.before.id == 2`. Records for which it is false are dropped.
    #[config(importance = "high", width = "long")]
    condition: String,
    #[config(flatten)]
    script: ScriptConfig,
}

pub(super) struct Filter(Scoped<CelFilter>);

impl Plugin for Filter {
    type Config = FilterConfig;

    fn new(_: Part, FilterConfig { condition, script }: FilterConfig) -> Result<Self, KeyError> {
        script.scoped(CelFilter::compile(&condition, script.dialect(), script.tombstones)?).map(Self)
    }

    fn set_placeholder(&mut self, placeholder: &Arc<Placeholder>) {
        self.0.inner.set_placeholder(placeholder);
    }

    fn apply<R: ConnectRecord>(&mut self, record: R) -> Result<Option<R>> {
        self.0.apply(record)
    }
}

#[derive(Debug, ConnectorConfig)]
pub(super) struct RouterConfig {
    /// An expression that returns the topic, such as `value.op == 'u' ? 'updates' : null`. Null leaves the topic unchanged.
    #[config(importance = "high", width = "long")]
    topic_expression: String,
    #[config(flatten)]
    script: ScriptConfig,
}

pub(super) struct ContentBasedRouter(Scoped<CelRoute>);

impl Plugin for ContentBasedRouter {
    type Config = RouterConfig;

    fn new(_: Part, RouterConfig { topic_expression, script }: RouterConfig) -> Result<Self, KeyError> {
        let route = CelRoute::compile("topic.expression", &topic_expression, script.dialect(), script.tombstones)?;
        script.scoped(route).map(Self)
    }

    fn set_placeholder(&mut self, placeholder: &Arc<Placeholder>) {
        self.0.inner.set_placeholder(placeholder);
    }

    fn apply<R: ConnectRecord>(&mut self, record: R) -> Result<Option<R>> {
        self.0.apply(record)
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{record, transform};
    use serde_json::json;

    const FILTER: &str = "io.debezium.transforms.Filter";

    #[test]
    fn scripts_that_differ_from_cel_are_rejected_with_a_hint() {
        for (language, condition) in [
            ("jsr223.groovy", "value.after.n / 2 == 1"),
            ("jsr223.groovy", "value.after.name.matches('a')"),
            ("jsr223.groovy", "value.after.name ==~ /a/"),
            ("jsr223.groovy", "value.get('op') == 'u'"),
            ("jsr223.groovy", "topic == \"$name\""),
            ("jsr223.groovy", "valueSchema.name == 'a'"),
            ("jsr223.groovy", "def x = 1; x == 1"),
            ("jsr223.graal.js", "value.op in ['c']"),
            ("jsr223.graal.js", "'orders.' + (value.country || 'none') == topic"),
        ] {
            let error = transform(FILTER, &[("language", language), ("condition", condition)]).err().unwrap();
            assert!(error.message.contains("column") && error.message.contains("language=cel"), "{error}");
        }
        transform(FILTER, &[("language", "cel"), ("condition", "value.after.n / 2 == 1")]).unwrap();
    }

    #[test]
    fn javascript_keeps_its_nulls_and_fails_where_it_would_coerce() {
        let mut filter =
            transform(FILTER, &[("language", "jsr223.graal.js"), ("condition", "value.a > -1 && value.b == 1")])
                .unwrap();
        assert!(filter.apply(record(&json!({"a": null, "b": 1}))).unwrap().is_some());
        assert!(filter.apply(record(&json!({"a": 1, "b": "1"}))).is_err());
    }
}
