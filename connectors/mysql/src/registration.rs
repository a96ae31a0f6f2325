//! Registers MySQL and MariaDB as sources of `levada mirror`.

use crate::survey::survey_source;
use levada_connector_api::{self as api, Config};
use levada_connector_cdc::mirror::{
    database::{Endpoint, SourceDatabase, has_class, keys, source_address},
    survey::SourceSurvey,
    url::{
        Kind::{File, Text},
        Parameter, Parser, Result, check_mysql_mode, literal, split_port,
    },
};

/// Debezium's names for these may stand for its jars.
const MYSQL_SOURCE: &str = "levada.MySqlSource";
const MARIADB_SOURCE: &str = "levada.MariaDbSource";
/// The key with the pattern of a MySQL source's database.
const DATABASES: &str = "database.include.list";
/// The source reads a client's certificate and its key from one file.
const PARAMETERS: &[Parameter] = &[
    (&["ssl-mode", "sslMode", "sslmode"], Text),
    (&["ssl-ca", "sslrootcert"], File),
    (&["ssl-cert", "sslcert"], File),
    (&["user"], Text),
    (&["password"], Text),
];

/// MySQL or MariaDB as the source of a mirror.
#[derive(Clone, Copy, Debug)]
pub struct MirrorSource;

impl Endpoint for MirrorSource {
    fn schemes(&self) -> &'static [&'static str] {
        &["mysql", "mysql2", "mariadb"]
    }

    fn usage(&self) -> &'static str {
        "mysql://USER@HOST:PORT/DATABASE, mariadb://USER@HOST:PORT/DATABASE"
    }

    fn keys(&self, parser: Parser<'_>, scheme: &str, rest: &str) -> Result<Config> {
        let class = if scheme == "mariadb" { MARIADB_SOURCE } else { MYSQL_SOURCE };
        let mut url = parser.server(rest, PARAMETERS)?;
        if url.hosts.contains([',', '/']) {
            return Err(parser.invalid("name one host, and no Unix socket"));
        }
        // As in MySQL's client, TLS is used if the server offers it, and naming a CA asks for verification.
        let mode = url
            .take("ssl-mode")
            .unwrap_or_else(|| if url.has("ssl-ca") { "verify_ca" } else { "preferred" }.to_owned());
        check_mysql_mode(parser, &mode, url.has("ssl-ca"))?;
        let (roots, certificate) = (url.take("ssl-ca"), url.take("ssl-cert"));
        let (host, port) = split_port(&url.hosts);
        Ok(keys(
            class,
            [
                ("database.hostname", Some(host.to_owned())),
                ("database.port", port.map(str::to_owned)),
                (DATABASES, Some(literal(&url.path))),
                ("database.user", url.user),
                ("database.password", url.password),
                ("database.ssl.mode", Some(mode.to_ascii_lowercase())),
                ("database.ssl.truststore", roots),
                ("database.ssl.keystore", certificate),
            ],
        ))
    }

    fn address(&self, config: &Config) -> Option<String> {
        let scheme = self.schemes().iter().find(|scheme| has_class(config, scheme))?;
        config.contains_key("database.hostname").then(|| source_address(scheme, config, &self.database(config)))
    }
}

impl SourceDatabase for MirrorSource {
    fn database(&self, config: &Config) -> String {
        config.get(DATABASES).map(|pattern| pattern.trim().replace('\\', "")).unwrap_or_default()
    }

    fn has_schemas(&self) -> bool {
        false
    }

    fn defaults(&self, mirror: &str, target: &str) -> Config {
        [("database.server.id".to_owned(), server_id(mirror, target).to_string())].into()
    }

    fn survey(&self, config: &Config) -> api::Result<SourceSurvey> {
        survey_source(config)
    }
}

/// The id under which a mirror replicates from MySQL. It has to be unique among the server's replicas and the same in every
/// run of the command, so it is the FNV-1a hash of the name and the target, above the ids that people choose.
fn server_id(name: &str, target: &str) -> u32 {
    let text = format!("{name} {target}");
    let hash = const_fnv1a_hash::fnv1a_hash_str_32(&text);
    (hash >> 2) | (1 << 30)
}
