//! The source on a test's server.

use crate::server::{Server, session::Session, until};
use levada_connector_api::{
    Config, SourceConnector as _, SourceRecord,
    testkit::{Offsets, SourceRun},
};
use levada_connector_postgres::PostgresSource;
use levada_table_format::records::TableAnnouncement;
use std::{
    cell::Cell,
    time::{SystemTime, UNIX_EPOCH},
};

/// For a test in which the source creates its own publication.
pub(crate) const SUPERUSER: (&str, &str) = ("database.user", "postgres");

thread_local! {
    /// When this test last started a source.
    static LAST_START: Cell<SystemTime> = const { Cell::new(UNIX_EPOCH) };
}

/// Whether a record is anything but the announcement of a change log's table.
pub(crate) fn is_event(record: &SourceRecord) -> bool {
    TableAnnouncement::of(&record.headers).is_none()
}

pub(crate) trait TakeEvents {
    /// Like [`SourceRun::take`], but skips the announcements of a change log.
    fn take_events(&mut self, count: usize) -> Vec<SourceRecord>;
}

impl TakeEvents for SourceRun {
    fn take_events(&mut self, count: usize) -> Vec<SourceRecord> {
        let mut events = Vec::new();
        until(&format!("{count} events"), || {
            if events.len() < count {
                events.extend(self.poll().unwrap().into_iter().filter(is_event));
            }
            events.len() >= count
        });

        assert_eq!(events.len(), count, "more events than expected: {events:?}");
        events
    }
}

impl Server {
    /// A configuration as Debezium's users write it, with further keys.
    pub(crate) fn config(&self, further: &[(&str, &str)]) -> Config {
        let port = self.port().to_string();
        let given = [
            ("connector.class", "io.debezium.connector.postgresql.PostgresConnector"),
            ("topic.prefix", "p"),
            ("database.hostname", "127.0.0.1"),
            ("database.port", port.as_str()),
            ("database.user", "postgres"),
            ("database.dbname", "d"),
            ("plugin.name", "pgoutput"),
            ("status.update.interval.ms", "500"),
        ];
        let mut config = Config::new();
        for (key, value) in given.iter().chain(further) {
            config.insert((*key).to_owned(), (*value).to_owned());
        }
        config
    }

    /// Starts the source.
    pub(crate) fn source(&self, further: &[(&str, &str)], offsets: &Offsets) -> SourceRun {
        LAST_START.set(SystemTime::now());
        let further = &[&[("database.user", self.least_role(further))], further].concat();
        // Skip validation, which contacts the server, to test what a task encounters at its start.
        SourceRun::start_task(PostgresSource::default().task(), self.config(further), offsets).unwrap()
    }

    /// Sets up the role that the manual requires for a plain source with these keys. `cdc_reader` may only read, and an administrator
    /// creates its publication. `cdc_owner` is a member of the tables' owner, which does not make it a superuser.
    pub(crate) fn least_role(&self, keys: &[(&str, &str)]) -> &'static str {
        let has = |start: &str| keys.iter().any(|(key, _)| key.starts_with(start));
        let publishes_all =
            keys.iter().all(|(key, value)| *key != "publication.autocreate.mode" || *value == "all_tables");
        if has("database.user") || has("preset") || (publishes_all && (has("publication.") || has("publish."))) {
            return "postgres";
        }
        // This has an effect only once. It also fails on a standby or a stopped server.
        let _ = Session::open(self.port(), "d").and_then(|mut session| {
            session.run(
                "SET synchronous_commit = local; CREATE ROLE cdc_reader LOGIN REPLICATION IN ROLE pg_read_all_data;
                 CREATE ROLE cdc_owner LOGIN REPLICATION IN ROLE postgres",
            )?;
            session.run(if publishes_all { "CREATE PUBLICATION dbz_publication FOR ALL TABLES" } else { "SELECT" })
        });
        if publishes_all && !has("replica.identity.") && !has("heartbeat.action.") { "cdc_reader" } else { "cdc_owner" }
    }

    /// Creates the role `app`, which has only the privileges that the manual lists for the presets.
    pub(crate) fn create_app_role(&self) {
        self.sql(
            "CREATE ROLE app LOGIN REPLICATION; GRANT CREATE ON DATABASE d TO app; GRANT ALL ON SCHEMA public TO app",
        );
    }

    /// Runs SQL as that role.
    pub(crate) fn app(&self, sql: &str) -> String {
        self.sql(&format!("SET ROLE app; {sql}"))
    }

    /// Starts the source as that role, with the defaults of a preset.
    pub(crate) fn preset_source(&self, preset: &str, further: &[(&str, &str)], offsets: &Offsets) -> SourceRun {
        let keys = [&[("preset", preset), ("database.user", "app")], further].concat();
        let defaults = PostgresSource::default().preset_defaults(&self.config(&keys));
        let defaults = defaults.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        self.source(&defaults.chain(keys).collect::<Vec<_>>(), offsets)
    }

    /// The names of the published tables.
    pub(crate) fn published(&self) -> String {
        self.sql("SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_publication_tables")
    }

    /// Whether the source that was started last streams. The server may not have noticed yet that an earlier one has stopped.
    pub(crate) fn last_source_streams(&self) -> bool {
        let since = LAST_START.get().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
        self.streams_since(since) == 1
    }
}
