//! Query sources on a test's server.

use crate::{json::json, server::Server};
use levada_connector_api::{
    Config, ConnectorContext, SourceConnector, SourceRecord,
    testkit::{Offsets, SourceRun},
};
use levada_connector_postgres::sources;
use serde_json::Value as Json;

/// The connector with this class name or alias.
pub(super) fn connector(class: &str) -> Box<dyn SourceConnector> {
    let mut all = sources().into_iter().map(|make| make());
    all.find(|connector| connector.info().class == class).expect("a source of that class")
}

pub(super) const CONFLUENT: &str = "io.confluent.connect.jdbc.JdbcSourceConnector";
pub(super) const AIVEN: &str = "io.aiven.connect.jdbc.JdbcSourceConnector";

impl Server {
    /// A configuration with additional keys.
    pub(crate) fn query_config(&self, keys: &[(&str, &str)]) -> Config {
        let url = format!("jdbc:postgresql://127.0.0.1:{}/d?user=postgres", self.port());
        let given = [
            ("name", "test"),
            ("connection.url", url.as_str()),
            ("topic.prefix", "p-"),
            ("poll.interval.ms", "50"),
            ("connection.attempts", "1"),
        ];
        given.iter().chain(keys).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    /// Starts the source's first task as the runtime would. With one table, it is the only task.
    pub(crate) fn query(&self, keys: &[(&str, &str)], offsets: &Offsets) -> SourceRun {
        self.query_of(CONFLUENT, keys, offsets)
    }

    /// Starts the first task of the given class.
    pub(crate) fn query_of(&self, class: &str, keys: &[(&str, &str)], offsets: &Offsets) -> SourceRun {
        // A query source reads local times in the database's zone, and the tests write them in UTC.
        let has_zone = "EXISTS (SELECT FROM pg_db_role_setting WHERE setconfig::text ILIKE '%timezone%')";
        if self.sql(&format!("SELECT pg_is_in_recovery() OR {has_zone}")) == "f" {
            self.sql("ALTER DATABASE d SET timezone = 'UTC'");
        }
        let mut connector = connector(class);
        let run = SourceRun::start(&mut *connector, self.query_config(keys), offsets);
        run.unwrap_or_else(|error| panic!("{error}"))
    }

    /// The tables of each task, for this number of tasks.
    pub(crate) fn divided(&self, keys: &[(&str, &str)], tasks: usize) -> Vec<String> {
        let mut connector = connector(CONFLUENT);
        connector.start(ConnectorContext::new("test"), self.query_config(keys)).unwrap();
        connector.task_configs(tasks).unwrap().into_iter().map(|config| config["tables"].clone()).collect()
    }
}

/// A record's row.
pub(super) fn row(record: &SourceRecord) -> Json {
    json(&record.value)
}

/// The `id` of each row.
pub(super) fn ids(records: &[SourceRecord]) -> Vec<i64> {
    records.iter().map(|record| row(record)["id"].as_i64().expect("an id")).collect()
}
