//! Registers PostgreSQL as a source and a target of `levada mirror`.

use crate::{libpq, survey};
use levada_connector_api::{self as api, Config, Diagnostic, Remedy};
use levada_connector_cdc::mirror::{
    database::{Endpoint, SourceDatabase, SourceSlot, TargetDatabase, has_class, keys, source_address},
    survey::{SourceSurvey, SourceTable, TargetSurvey},
    url::{InvalidMirror, Parser, Result, literal, split_port},
};
use levada_connector_kit::jdbc::registration as jdbc;

const SCHEMES: &[&str] = &["postgres", "postgresql"];
const USAGE: &str = "postgres://USER@HOST:PORT/DATABASE";
const POSTGRES_SOURCE: &str = "io.debezium.connector.postgresql.PostgresConnector";

/// The name of a mirror's replication slot and publication.
fn slot_name(mirror: &str) -> String {
    format!("levada_{}", mirror.replace('-', "_"))
}

/// PostgreSQL as the source of a mirror.
#[derive(Clone, Copy, Debug)]
pub struct MirrorSource;

impl Endpoint for MirrorSource {
    fn schemes(&self) -> &'static [&'static str] {
        SCHEMES
    }

    fn usage(&self) -> &'static str {
        USAGE
    }

    fn keys(&self, parser: Parser<'_>, _scheme: &str, rest: &str) -> Result<Config> {
        let mut url = libpq::translate(parser, parser.server(rest, libpq::PARAMETERS)?)?;
        let schema = url.take("schema");
        // The key takes a list of hosts with their ports.
        let (host, port) = if url.hosts.contains([',', '[']) { (&*url.hosts, None) } else { split_port(&url.hosts) };
        let mut config = keys(
            POSTGRES_SOURCE,
            [
                ("database.hostname", Some(host.to_owned())),
                ("database.port", port.map(str::to_owned)),
                ("database.dbname", Some(url.path)),
                ("database.user", url.user),
                ("database.password", url.password),
                ("schema.include.list", schema.as_deref().map(literal)),
            ],
        );
        config.extend(url.parameters.into_iter().map(|(name, value)| (format!("database.{name}"), value)));
        Ok(config)
    }

    fn address(&self, config: &Config) -> Option<String> {
        (has_class(config, "postgres") && config.contains_key("database.hostname"))
            .then(|| source_address("postgres", config, &self.database(config)))
    }
}

impl SourceDatabase for MirrorSource {
    fn database(&self, config: &Config) -> String {
        config.get("database.dbname").map(|name| name.trim().to_owned()).unwrap_or_default()
    }

    fn has_schemas(&self) -> bool {
        true
    }

    fn defaults(&self, mirror: &str, _target: &str) -> Config {
        ["slot.name", "publication.name"].map(|key| (key.to_owned(), slot_name(mirror))).into()
    }

    fn server_defaults(&self, survey: &SourceSurvey) -> Config {
        Config::from_iter(survey.supports_failover.then(|| ("slot.failover".to_owned(), "true".to_owned())))
    }

    fn survey(&self, config: &Config) -> api::Result<SourceSurvey> {
        survey::survey_source(config)
    }

    fn slot(&self) -> Option<&dyn SourceSlot> {
        Some(self)
    }
}

impl SourceSlot for MirrorSource {
    fn gauge(&self) -> &'static str {
        "postgres_slot_retained_bytes"
    }

    fn conflict(&self, mirror: &str) -> Diagnostic {
        let slot = slot_name(mirror);
        let text = format!("replication slot {slot} exists, so another mirror may be using it; choose another name");
        let drop = format!("SELECT pg_drop_replication_slot('{slot}');");
        Diagnostic::stalled(text).with_remedy(Remedy::sql("If nothing will read it again, run", drop))
    }

    fn is_exclusive(&self, mirror: &str, config: &Config, others: &[Config]) -> bool {
        let publishes =
            |config: &Config| config.get("publication.name").is_some_and(|name| name.trim() == slot_name(mirror));
        publishes(config)
            && !others.iter().any(|other| publishes(other) && self.database(other) == self.database(config))
    }

    fn release(&self, config: &Config, is_exclusive: bool) -> api::Result<Vec<String>> {
        let mut leftovers = survey::release_source(config, is_exclusive)?;
        leftovers
            .extend((!is_exclusive).then(|| "the publication stays, because other connectors may use it".to_owned()));
        Ok(leftovers)
    }

    fn manual_release(&self, mirror: &str) -> String {
        let slot = slot_name(mirror);
        format!(
            "If it is PostgreSQL and they still exist there, run: SELECT pg_drop_replication_slot('{slot}'); \
             DROP PUBLICATION {slot};"
        )
    }
}

/// PostgreSQL as the target of a mirror.
#[derive(Clone, Copy, Debug)]
pub struct MirrorTarget;

impl Endpoint for MirrorTarget {
    fn schemes(&self) -> &'static [&'static str] {
        SCHEMES
    }

    fn usage(&self) -> &'static str {
        USAGE
    }

    fn keys(&self, parser: Parser<'_>, _scheme: &str, rest: &str) -> Result<Config> {
        let mut url = libpq::translate(parser, parser.server(rest, libpq::PARAMETERS)?)?;
        let naming =
            url.take("schema").map(|schema| (jdbc::NAMING_KEYS[0].to_owned(), format!("{schema}.${{source.table}}")));
        Ok(jdbc::server_keys(parser, "postgresql", url)?.into_iter().chain(naming).collect())
    }

    fn address(&self, config: &Config) -> Option<String> {
        let address = jdbc::address(config)?;
        let (scheme, rest) = address.split_once(':')?;
        SCHEMES.contains(&scheme).then(|| format!("postgres:{rest}"))
    }
}

impl TargetDatabase for MirrorTarget {
    fn adoption_key(&self) -> &'static str {
        jdbc::ADOPTION_KEY
    }

    fn naming_keys(&self) -> &'static [&'static str] {
        jdbc::NAMING_KEYS
    }

    fn name_format(&self, prefix: &str, _source_has_schemas: bool) -> Result<Option<String>> {
        if prefix.starts_with("pg_") {
            return Err(InvalidMirror::new("schema prefix", "PostgreSQL reserves pg_; use another prefix"));
        }
        Ok((!prefix.is_empty()).then(|| format!("{prefix}${{source.schema}}.${{source.table}}")))
    }

    fn survey(&self, config: &Config, tables: &[SourceTable]) -> api::Result<TargetSurvey> {
        survey::survey_target(config, tables)
    }
}
