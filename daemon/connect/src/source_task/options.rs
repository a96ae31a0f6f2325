//! What a source task's runner reads from the connector's and the worker's configuration.

use super::TransactionBoundary;
use crate::{
    preset,
    profile_summary::ProfileSummary,
    row_claims::Claimant,
    task::{ErrorPolicy, OptionsError, TaskTimes},
    topic_claims::{TableTopics, Writer},
};
use levada_bus::{NewTopic, ProducerOptions};
use levada_connector_api::{Config, ConnectorKind, Preset};
use levada_java_compat::regex::JavaRegex;
use levada_table_format::records::keyed_rows;
use levada_table_sync::consistency::config as consistency;
use levada_transforms::MarkerPath;
use std::time::Duration;

/// Options of one source task.
#[derive(Clone, Debug, Default)]
pub struct SourceTaskOptions {
    /// Worker keys.
    pub times: TaskTimes,
    /// `errors.*`.
    pub errors: ErrorPolicy,
    /// Client defaults with `producer.override.*` applied.
    pub producer: ProducerOptions,
    /// Where transactions end, if the producer has a transactional id.
    pub boundary: TransactionBoundary,
    /// With `consistency=transaction`, the `topic.prefix` for which the task writes cuts.
    pub cut_prefix: Option<String>,
    /// Whether transactions are on only because they are the default. If so, the task falls back to at-least-once
    /// delivery instead of failing or blocking its readers.
    pub may_leave_transactions: bool,
    /// How missing topics are created. `None` without `topic.creation.*` or with `topic.creation.enable=false`. The
    /// broker's automatic topic creation then applies, and if that is off the task waits for the topic.
    pub topic_creation: Option<TopicCreation>,
    /// The preset of its connector. With one, it writes only each topic's first partition, and allows no compaction.
    pub preset: Option<Preset>,
    /// Set for a source with `preset=table` that must know its earlier rows.
    pub claimant: Option<Claimant>,
    /// Set for a CDC source, which claims the topics of its tables.
    pub table_topics: Option<TableTopics>,
    /// What its resolved configuration says about those topics.
    pub writer: Option<Writer>,
    /// Whether a transform may change a record's topic.
    pub may_route: bool,
    /// How announcements and end markers pass the transforms. `None` without `preset=changes`, or if they cannot.
    pub marker_path: Option<MarkerPath>,
    /// The worker's internal topics, which no source may write to.
    pub reserved_topics: Vec<String>,
    /// Keys that are accepted and have no effect, for the herder to warn about.
    pub ignored: Vec<String>,
    /// The task's configuration entries that contain config provider placeholders, unresolved.
    pub unresolved: Config,
    /// Whether a stopping task is polled for the records that it has already taken from its source. Java sources may
    /// rely on that, because Kafka Connect writes whatever `poll` has returned.
    pub writes_last_poll: bool,
}

impl SourceTaskOptions {
    /// Reads a validated connector configuration. `topic_creation_enabled` is the worker's
    /// `topic.creation.enable`; `client_id` is the producer's default.
    pub fn from_config(
        config: &Config,
        mut times: TaskTimes,
        topic_creation_enabled: bool,
        client_id: String,
    ) -> Result<Self, OptionsError> {
        let preset = Preset::of(config);
        if preset.is_some() || keyed_rows::is_selected(config) {
            times.offset_flush_interval = times.offset_flush_interval.min(preset::COMMIT_INTERVAL);
        }
        let mut options = Self {
            times,
            preset,
            writer: Writer::of(config, &ProfileSummary::guessed(ConnectorKind::Source, config)),
            may_route: levada_transforms::effects(config).iter().any(|link| link.may_route),
            errors: ErrorPolicy::from_config(config)?,
            producer: ProducerOptions { client_id, transparent_compression: true, ..ProducerOptions::default() },
            boundary: TransactionBoundary::from_config(config, times.offset_flush_interval)?,
            ..Self::default()
        };
        if preset == Some(Preset::Changes) {
            // The codec applies only where transparent compression does not, as on a worker without a broker.
            "zstd".clone_into(&mut options.producer.compression);
            options.marker_path = MarkerPath::of(config);
        }
        options.cut_prefix = config
            .get(preset::spellings::TOPIC_PREFIX)
            .filter(|_| consistency::writes_cuts(config))
            .map(|prefix| prefix.trim().to_owned());
        if let Some(interval) = consistency::commit_interval(config) {
            options.boundary = TransactionBoundary::Paced(interval);
        }
        if let TransactionBoundary::Interval(interval) = options.boundary {
            options.producer.transaction_timeout += interval;
        }
        for (key, value) in config {
            if let Some(key) = key.strip_prefix("producer.override.") {
                options.producer_override(key, value)?;
            }
        }
        // As in Kafka Connect, a connector without rules relies on the broker's automatic topic creation, which may be
        // off.
        if topic_creation_enabled && config.keys().any(|key| key.starts_with("topic.creation.")) {
            options.topic_creation = Some(TopicCreation::from_config(config)?);
        }
        Ok(options)
    }

    fn producer_override(&mut self, key: &str, value: &str) -> Result<(), String> {
        let wrong = |must: &str| format!("producer.override.{key} is \"{value}\"; it must be {must}");
        match key {
            "client.id" => value.clone_into(&mut self.producer.client_id),
            "compression.type" => {
                if !["none", "gzip", "snappy", "lz4", "zstd"].contains(&value) {
                    return Err(wrong("none, gzip, snappy, lz4 or zstd"));
                }
                value.clone_into(&mut self.producer.compression);
                self.producer.transparent_compression = false;
            }
            // Any other value is reported as ignored, such as one of Kafka's levels below 1.
            "compression.zstd.level" => match value.trim().parse() {
                Ok(level @ 1..=22) => self.producer.zstd_level = Some(level),
                _ => self.ignored.push(format!("producer.override.{key}")),
            },
            "batch.size" => {
                let bytes: usize = value.trim().parse().map_err(|_| wrong("a number of bytes"))?;
                self.producer.batch_bytes = bytes.clamp(1, 16 * 1024 * 1024);
            }
            "buffer.memory" => {
                let bytes: usize = value.trim().parse().map_err(|_| wrong("a number of bytes"))?;
                self.producer.max_in_flight_bytes = bytes.clamp(64 * 1024, 1 << 30);
            }
            // Appends are always acknowledged by every in-sync replica and always in order (invariant 7).
            "acks" if value == "all" || value == "-1" => {}
            "linger.ms" => {
                let millis = value.trim().parse().map_err(|_| wrong("a number of milliseconds"))?;
                self.producer.linger = Duration::from_millis(millis);
            }
            "transaction.timeout.ms" => {
                let millis = value.trim().parse().map_err(|_| wrong("a number of milliseconds"))?;
                self.producer.transaction_timeout = Duration::from_millis(millis);
            }
            "enable.idempotence" | "max.in.flight.requests.per.connection" => {}
            _ => self.ignored.push(format!("producer.override.{key}")),
        }
        Ok(())
    }
}

/// `topic.creation.*`: rules in order, the last one matches everything.
#[derive(Clone, Debug, Default)]
pub struct TopicCreation {
    /// Rules in order.
    pub rules: Vec<TopicCreationRule>,
}

/// One group of `topic.creation.groups`, or the default group.
#[derive(Clone, Debug)]
pub struct TopicCreationRule {
    /// The topics that the rule applies to. Empty matches all.
    pub include: Vec<JavaRegex>,
    /// The topics that the rule excludes.
    pub exclude: Vec<JavaRegex>,
    /// Partition count; `None` for the log's default.
    pub partitions: Option<i32>,
    /// Replication factor; `None` for the log's default.
    pub replication_factor: Option<i16>,
    /// The key that sets the replication factor.
    pub replication_key: String,
    /// Topic configs.
    pub configs: Vec<(String, String)>,
}

impl TopicCreation {
    /// Reads `topic.creation.*`.
    pub fn from_config(config: &Config) -> Result<Self, OptionsError> {
        let default = TopicCreationRule::from_config(config, "default", None)?;
        let groups = config.get("topic.creation.groups").map_or("", String::as_str);
        let names = groups.split(',').map(str::trim).filter(|name| !name.is_empty() && *name != "default");
        let mut rules = names
            .map(|name| TopicCreationRule::from_config(config, name, Some(&default)))
            .collect::<Result<Vec<_>, _>>()?;
        rules.push(default);
        Ok(Self { rules })
    }

    /// The rule that applies to `topic`.
    pub(super) fn rule(&self, topic: &str) -> Option<&TopicCreationRule> {
        self.rules.iter().find(|rule| rule.matches(topic))
    }

    /// The settings with which `topic` is created.
    pub fn topic(&self, topic: &str) -> NewTopic {
        let rule = self.rule(topic);
        NewTopic {
            name: topic.to_owned(),
            partitions: rule.and_then(|rule| rule.partitions),
            replication_factor: rule.and_then(|rule| rule.replication_factor),
            configs: rule.map(|rule| rule.configs.clone()).unwrap_or_default(),
        }
    }
}

impl TopicCreationRule {
    fn matches(&self, topic: &str) -> bool {
        // A pattern that takes too many steps on a name does not match it.
        let among = |list: &[JavaRegex]| list.iter().any(|regex| regex.matches(topic).unwrap_or(false));
        (self.include.is_empty() || among(&self.include)) && !among(&self.exclude)
    }

    fn from_config(config: &Config, group: &str, default: Option<&Self>) -> Result<Self, OptionsError> {
        let prefix = format!("topic.creation.{group}.");
        let mut rule = Self {
            include: Vec::new(),
            exclude: Vec::new(),
            partitions: default.and_then(|rule| rule.partitions),
            replication_factor: default.and_then(|rule| rule.replication_factor),
            replication_key: "topic.creation.default.replication.factor".to_owned(),
            configs: Vec::new(),
        };
        for (key, value) in config {
            let Some(name) = key.strip_prefix(&prefix) else { continue };
            let number =
                || value.trim().parse::<i32>().map_err(|_| format!("{key} is \"{value}\"; it must be a number"));
            match name {
                "partitions" => rule.partitions = Some(number()?).filter(|count| *count > 0),
                "replication.factor" => {
                    rule.replication_factor = i16::try_from(number()?).ok().filter(|factor| *factor > 0);
                    rule.replication_key.clone_from(key);
                }
                "include" => rule.include = regexes(key, value)?,
                "exclude" => rule.exclude = regexes(key, value)?,
                _ => rule.configs.push((name.to_owned(), value.clone())),
            }
        }
        if default.is_some() && rule.include.is_empty() {
            return Err(format!("{prefix}include is missing; name the topics that the group is for").into());
        }
        Ok(rule)
    }
}

/// Regular expressions that match the whole name, as Java's `matches`.
fn regexes(key: &str, list: &str) -> Result<Vec<JavaRegex>, OptionsError> {
    let compile =
        |text: &str| JavaRegex::new(text).map_err(|source| OptionsError::Regex { key: key.to_owned(), source });
    list.split(',').map(str::trim).filter(|text| !text.is_empty()).map(compile).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(entries: &[(&str, &str)]) -> Config {
        entries.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn read(entries: &[(&str, &str)]) -> Result<SourceTaskOptions, OptionsError> {
        SourceTaskOptions::from_config(&config(entries), TaskTimes::default(), true, "c".to_owned())
    }

    #[test]
    fn the_first_matching_group_configures_the_topic() {
        let options = read(&[
            ("topic.creation.groups", "logs, big"),
            ("topic.creation.default.partitions", "3"),
            ("topic.creation.default.replication.factor", "-1"),
            ("topic.creation.logs.include", "log-.*"),
            ("topic.creation.logs.retention.ms", "1000"),
            ("topic.creation.big.include", ".*"),
            ("topic.creation.big.exclude", "small"),
            ("topic.creation.big.partitions", "12"),
        ])
        .unwrap();
        let creation = options.topic_creation.unwrap();
        let log = creation.topic("log-a");
        assert_eq!((log.partitions, log.configs.len(), log.replication_factor), (Some(3), 1, None));
        assert_eq!(creation.topic("x").partitions, Some(12));
        assert_eq!(creation.topic("small").partitions, Some(3));
    }

    #[test]
    fn overrides_that_matter_are_read_and_others_are_named() {
        let options = read(&[
            ("producer.override.compression.type", "zstd"),
            ("producer.override.compression.zstd.level", "1"),
            ("producer.override.batch.size", "1000"),
            ("producer.override.linger.ms", "20"),
            ("producer.override.acks", "1"),
            ("producer.override.acks.x", "1"),
        ])
        .unwrap();
        assert_eq!((&*options.producer.compression, options.producer.zstd_level), ("zstd", Some(1)));
        assert_eq!(options.producer.batch_bytes, 1000);
        assert_eq!(options.producer.linger, Duration::from_millis(20));
        assert_eq!(options.ignored, ["producer.override.acks", "producer.override.acks.x"]);
        assert!(read(&[("producer.override.compression.type", "rar")]).unwrap_err().to_string().contains("rar"));
        assert!(read(&[("producer.override.linger.ms", "-1")]).unwrap_err().to_string().contains("-1"));
    }

    #[test]
    fn a_group_needs_topics() {
        assert!(read(&[("topic.creation.groups", "g")]).unwrap_err().to_string().contains("topic.creation.g.include"));
    }
}
