//! The CDC source connector, which has exactly one task.

use crate::{
    cdc::{Verifier, preview},
    config::{SourceConfig, preset_defaults, rejected_when_changed},
    doctor,
    offset::Position,
    registration::MirrorSource,
    server_objects::{PUBLICATION, SLOT},
    source_class::{ALIASES, CLASS},
    table_schema::StoredSchema,
    task::PostgresSourceTask,
};
use levada_connector_api::{
    Config, ConnectorConfig, ConnectorContext, ConnectorError, ConnectorInfo, ConnectorKind, Declaration,
    ExactlyOnceSupport, OffsetChange, PreviewLimits, Result, SourceConnector, SourceRecord, SourceTask, config::Rule,
    extension::Response, verify::SourceCheck,
};
use levada_table_sync::setup::database::Endpoint;
use levada_table_sync::setup::remote;

/// Debezium's PostgreSQL connector.
#[derive(Debug, Default)]
pub struct PostgresSource {
    config: Config,
}

impl SourceConnector for PostgresSource {
    fn info(&self) -> ConnectorInfo {
        // Only validation contacts the server. The definition that tasks parse with does not have these rules.
        let mut config_def = SourceConfig::config_def();
        config_def.rules.push(Rule::new(rejected_when_changed));
        config_def.rules.push(Rule::diagnosing(doctor::check));
        config_def.advice.push(Rule::diagnosing(doctor::advice));
        ConnectorInfo {
            class: CLASS.to_owned(),
            aliases: ALIASES.map(str::to_owned).into(),
            kind: ConnectorKind::Source,
            version: crate::VERSION.to_owned(),
            config_def,
        }
    }

    fn start(&mut self, _context: ConnectorContext, config: Config) -> Result<()> {
        SourceConfig::parse(&config)?;
        self.config = config;
        Ok(())
    }

    /// A replication slot allows only one reader.
    fn task_configs(&self, _max_tasks: usize) -> Result<Vec<Config>> {
        Ok(vec![self.config.clone()])
    }

    fn declare(&self, config: &Config) -> Declaration {
        const RESELECT: &str = "reselect.unavailable.values";

        let mut declared = levada_connector_debezium::declaration::declare(config, "schema");
        let has_key = config.get(RESELECT).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        let has_processor = crate::config::Reselect::of(config).is_some_and(|processor| processor.unavailable);

        // Without either, an update has a placeholder for each unchanged TOAST value.
        if !has_key && !has_processor {
            declared.change_log_needs.push((RESELECT.to_owned(), "true".to_owned()));
        }

        let database = config.get("database.dbname").map_or("", |name| name.trim());
        declared.server_objects.push(doctor::slot_object(&SLOT.name_in(config)));
        declared.server_objects.push(doctor::publication_object(&PUBLICATION.name_in(config), database));

        declared.database = levada_connector_debezium::declaration::database(config, 5432, Some(database));
        declared
            .with_address(crate::registration::MirrorSource.address(config))
            .with_input_keys(&["database.dbname", "slot.name"])
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        remote::serve(&MirrorSource, name, request)
    }

    fn task(&self) -> Box<dyn SourceTask> {
        Box::new(PostgresSourceTask::default())
    }

    fn preview(&self, config: &Config, limits: &PreviewLimits) -> Result<Option<Vec<SourceRecord>>> {
        let config = preview::read_only(config, limits);
        self.info().config_def.check(&config)?;
        Ok(Some(preview::first_rows(&SourceConfig::parse(&config)?, &config, limits)?))
    }

    fn verifier(&self, config: &Config) -> Result<Option<Box<dyn SourceCheck>>> {
        Ok(Some(Box::new(Verifier::new(config)?)))
    }

    fn preset_defaults(&self, config: &Config) -> Config {
        preset_defaults(config)
    }

    fn exactly_once_support(&self, _config: &Config) -> ExactlyOnceSupport {
        ExactlyOnceSupport::Supported
    }

    fn alter_offsets(&self, config: &Config, changes: &[OffsetChange]) -> Result<bool> {
        for (partition, offset) in changes {
            let Some(offset) = offset else { continue };
            let rejected = |reason: &str| {
                let shown = serde_json::Value::Object(partition.clone());
                ConnectorError::config(format!("the offset of partition {shown} can't be used: {reason}"))
            };
            match (partition.get("server").and_then(|server| server.as_str()), config.get("topic.prefix")) {
                (Some(server), Some(prefix)) if server == prefix.trim() => {}
                _ => return Err(rejected("its partition has no `server` that is topic.prefix")),
            }
            let checked = match partition.get("relation") {
                Some(_) => StoredSchema::from_offset(offset).map(drop),
                // The next scan replaces a history that cannot be parsed.
                None if partition.contains_key(levada_table_sync::TABLE_KEY)
                    || levada_connector_debezium::redaction::is_redaction(partition)
                    || levada_connector_debezium::topics::is_table_topic(partition)
                    || levada_connector_debezium::stored_mismatch::is_mismatch(partition)
                    || crate::cdc::is_restriction(partition)
                    || crate::cdc::is_bound(partition) =>
                {
                    Ok(())
                }
                None => Position::from_offset(offset).map(drop),
            };
            checked.map_err(|reason| rejected(&reason))?;
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn altered_offsets_are_checked() {
        let source = PostgresSource::default();
        let config = Config::from_iter([("topic.prefix".to_owned(), "p".to_owned())]);
        let alter = |partition: serde_json::Value, offset: serde_json::Value| {
            source.alter_offsets(&config, &[(partition.as_object().unwrap().clone(), offset.as_object().cloned())])
        };
        assert!(alter(json!({"server": "p"}), json!({"lsn": 5})).is_ok());
        assert!(alter(json!({"anything": 1}), json!(null)).is_ok(), "a reset clears anything");
        assert!(alter(json!({"server": "q"}), json!({"lsn": 5})).is_err());
        assert!(alter(json!({"server": "p"}), json!({"position": 5})).is_err());
    }
}
