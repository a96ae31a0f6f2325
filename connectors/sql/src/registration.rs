//! Registers MySQL, MariaDB and SQLite as targets of `levada mirror`.

use crate::{sink::survey_target, tls};
use levada_connector_api::{self as api, Config};
use levada_connector_jdbc::{registration as jdbc, registration::JDBC_SINK};
use levada_table_sync::setup::{
    database::{Endpoint, TargetDatabase, keys},
    mysql_url,
    survey::{SourceTable, TargetSurvey},
    url::{Kind::Text, Parameter, Parser, Result, encoded, query},
};

const SQLITE: &[Parameter] = &[(&["busy_timeout"], Text), (&["journal_mode"], Text), (&["synchronous"], Text)];

/// MySQL, MariaDB or SQLite as the target of a mirror.
#[derive(Clone, Copy, Debug)]
pub struct MirrorTarget;

impl Endpoint for MirrorTarget {
    fn schemes(&self) -> &'static [&'static str] {
        &["mysql", "mysql2", "mariadb", "sqlite"]
    }

    fn usage(&self) -> &'static str {
        "mysql://USER@HOST:PORT/DATABASE, sqlite:FILE"
    }

    fn keys(&self, parser: Parser<'_>, scheme: &str, rest: &str) -> Result<Config> {
        if scheme == "sqlite" {
            return sqlite(parser, rest.strip_prefix("//").unwrap_or(rest));
        }
        let url = mysql_url::parse(parser, scheme, rest)?;
        jdbc::server_keys(parser, if scheme == "mariadb" { scheme } else { "mysql" }, url)
    }

    fn address(&self, config: &Config) -> Option<String> {
        // A placeholder may hide the scheme, so only the other driver's URLs are ruled out.
        jdbc::address(config).filter(|address| !address.starts_with("postgres"))
    }

    fn ignored_security(&self, config: &Config) -> Option<String> {
        jdbc::ignored_security(config, |url| tls::ignores_ca(url).then(|| mysql_url::IGNORED_CA.to_owned()))
    }
}

impl TargetDatabase for MirrorTarget {
    fn has_transactions(&self) -> bool {
        true
    }

    fn adoption_key(&self) -> &'static str {
        jdbc::ADOPTION_KEY
    }

    fn naming_keys(&self) -> &'static [&'static str] {
        jdbc::NAMING_KEYS
    }

    fn name_format(&self, prefix: &str, source_has_schemas: bool) -> Result<Option<String>> {
        if !source_has_schemas {
            // The target's database stands for the source's.
            return Ok(Some(format!("{prefix}${{source.table}}")));
        }
        Ok((!prefix.is_empty()).then(|| format!("{prefix}${{source.schema}}_${{source.table}}")))
    }

    fn survey(&self, config: &Config, tables: &[SourceTable]) -> api::Result<TargetSurvey> {
        survey_target(config, tables)
    }
}

fn sqlite(parser: Parser<'_>, text: &str) -> Result<Config> {
    let (file, parameters) = text.split_once('?').unwrap_or((text, ""));
    if file.is_empty() || file.starts_with(':') {
        return Err(parser.invalid("name a file, as in sqlite:shop.db"));
    }
    let file = parser.absolute(file.strip_prefix("file://").or(file.strip_prefix("file:")).unwrap_or(file))?;
    // Only a `file:` URI has escapes.
    let file = if file.contains(['?', '$']) { format!("file:{}", encoded(&file)) } else { file };
    let address = format!("jdbc:sqlite:{file}{}", query(&parser.parameters(parameters, SQLITE)?));
    Ok(keys(JDBC_SINK, [("connection.url", Some(address))]))
}
