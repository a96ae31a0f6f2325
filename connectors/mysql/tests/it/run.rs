//! A task with its offsets, and short forms of its records.

use crate::server::{Server, wait_for};
use levada_connector_api::{
    Config, ConnectorError, ErrorKind, SourceConnector, SourceRecord, TaskSignal, Value,
    testkit::{Offsets, SourceRun},
};
use levada_connector_mysql::MySqlSource;
use levada_table_format::records::TableAnnouncement;
use levada_table_sync::consistency::Boundary;
use serde_json::{Value as Json, json};
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, AtomicI32, Ordering},
};

/// A value as JSON, with bytes as a list of numbers.
pub(crate) fn json(value: &Value) -> Json {
    match value {
        Value::Null => Json::Null,
        Value::Boolean(value) => json!(value),
        Value::Int32(value) => json!(value),
        Value::Int64(value) => json!(value),
        Value::String(text) => json!(text.as_str()),
        Value::Bytes(bytes) => json!(bytes.to_vec()),
        Value::Array(items) => items.iter().map(json).collect(),
        Value::Struct(it) => {
            it.schema.fields.iter().zip(&it.values).map(|(field, it)| (field.name.clone(), json(it))).collect()
        }
        other => json!(format!("{other:?}")),
    }
}

/// The values of a struct, joined by `|`.
pub(crate) fn row(value: &Value) -> String {
    let Value::Struct(row) = value else { return String::new() };
    let text = |value| match json(value) {
        Json::String(text) => text,
        Json::Null => "NULL".to_owned(),
        other => other.to_string(),
    };
    row.values.iter().map(text).collect::<Vec<_>>().join("|")
}

/// Whether a record is anything but the announcement of a change log's table.
pub(crate) fn is_event(record: &SourceRecord) -> bool {
    TableAnnouncement::of(&record.headers).is_none()
}

/// An event as `OP TABLE ROW`, and a tombstone as `- TABLE KEY`. Any other record is its topic.
pub(crate) fn short(record: &SourceRecord) -> String {
    match (record.topic.strip_prefix("p.d."), &record.value) {
        (Some(table), Value::Struct(envelope)) => {
            let (values, is_delete) = (&envelope.values, envelope.values[1].is_null());
            format!("{} {table} {}", json(&values[4]).as_str().unwrap(), row(&values[usize::from(!is_delete)]))
        }
        (Some(table), _) => format!("- {table} {}", row(&record.key)),
        (None, _) => record.topic.to_string(),
    }
}

pub(crate) fn config(server: &Server, keys: &[(&str, &str)]) -> Config {
    let port = server.port.to_string();
    let given = [
        ("topic.prefix", "p"),
        ("database.hostname", "127.0.0.1"),
        ("database.port", &port),
        ("database.user", "levada"),
        ("database.server.id", "7"),
        ("database.include.list", "d"),
        ("include.schema.changes", "false"),
    ];
    given.iter().chain(keys).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// Skips validation, which checks the server too. A server can change after that.
fn start_task(config: &Config, offsets: &Offsets) -> SourceRun {
    SourceRun::start_task(MySqlSource::mysql().task(), config.clone(), offsets).unwrap()
}

/// A task whose batches are committed together with their offsets, as by an exactly-once worker.
pub(crate) struct Run {
    pub task: SourceRun,
    pub config: Config,
    pub offsets: Offsets,
    /// The committed records.
    pub records: Vec<SourceRecord>,
    /// The boundaries among them, each with the number of records before it.
    pub boundaries: Vec<(usize, Boundary)>,
    uncommitted: Vec<SourceRecord>,
    /// How many records [`Self::sync`] has returned.
    seen: usize,
}

impl Run {
    pub(crate) fn start(server: &Server, keys: &[(&str, &str)]) -> Self {
        let (mut config, offsets) = (config(server, keys), Offsets::default());
        for (key, value) in MySqlSource::mysql().preset_defaults(&config) {
            config.entry(key).or_insert(value);
        }
        let task = start_task(&config, &offsets);
        Self { task, config, offsets, records: Vec::new(), boundaries: Vec::new(), uncommitted: Vec::new(), seen: 0 }
    }

    /// Starts a task, and skips its snapshot.
    pub(crate) fn streaming(server: &Server, keys: &[(&str, &str)]) -> Self {
        let mut run = Self::start(server, keys);
        run.sync(server);
        run
    }

    /// Ends the task as a crash does, and starts another one with these further keys.
    pub(crate) fn restart(&mut self, keys: &[(&str, &str)]) {
        self.task.task.stop();
        self.uncommitted.clear();
        self.config.extend(keys.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        self.task = start_task(&self.config, &self.offsets);
    }

    pub(crate) fn poll(&mut self) -> Result<(), ConnectorError> {
        let before = self.records.len() + self.uncommitted.len();
        self.uncommitted.extend(self.task.poll()?);

        for marked in self.task.pending.iter().filter(|checkpoint| checkpoint.partition.contains_key("levada_boundary"))
        {
            self.boundaries
                .push((before + marked.after, serde_json::from_value(marked.offset.clone().into()).unwrap()));
        }
        if !self.task.pending.is_empty() {
            self.task.commit().unwrap();
            self.records.append(&mut self.uncommitted);
        }
        Ok(())
    }

    /// Polls until `done`, and retries transient errors.
    pub(crate) fn until(&mut self, what: &str, mut done: impl FnMut(&Self) -> bool) {
        wait_for(what, || {
            for _ in 0..20 {
                if done(self) {
                    return true;
                }
                match self.poll() {
                    Err(error) if error.kind == ErrorKind::Retriable => eprintln!("retried: {error}"),
                    other => other.unwrap(),
                }
            }
            false
        });
    }

    /// The message of the next error.
    pub(crate) fn error(&mut self) -> String {
        let mut error = None;
        wait_for("an error", || {
            error = (0..20).find_map(|_| self.poll().err());
            error.is_some()
        });
        error.unwrap().message
    }

    pub(crate) fn offset(&self) -> Json {
        self.offsets.get(json!({"server": "p"}).as_object().unwrap()).map_or(Json::Null, Json::Object)
    }

    /// Waits for the running snapshots and for everything that was committed. Returns the new records, without announcements.
    pub(crate) fn sync_records(&mut self, server: &Server) -> Vec<SourceRecord> {
        static MARK: AtomicI32 = AtomicI32::new(1);
        let is_idle = |run: &Self| {
            let offset = run.offset();
            !offset.is_null()
                && offset["levada_unsettled"] != "reading"
                && ["snapshot", "levada_blocking", "levada_incremental"].iter().all(|it| offset[it].is_null())
        };
        loop {
            self.until("the end of the snapshots", is_idle);
            let mark = MARK.fetch_add(1, Ordering::Relaxed);
            server.run(&format!("INSERT INTO mark VALUES ({mark})"));
            let (ending, mut checked) = (format!(" mark {mark}"), self.records.len());
            self.until("the mark", |run| {
                let new = &run.records[std::mem::replace(&mut checked, run.records.len())..];
                new.iter().any(|record| &*record.topic == "p.d.mark" && short(record).ends_with(&ending))
            });
            if is_idle(self) {
                let new = &self.records[std::mem::replace(&mut self.seen, self.records.len())..];
                return new.iter().filter(|record| &*record.topic != "p.d.mark" && is_event(record)).cloned().collect();
            }
        }
    }

    /// [`Self::sync_records`] in their short form.
    pub(crate) fn sync(&mut self, server: &Server) -> Vec<String> {
        self.sync_records(server).iter().map(short).collect()
    }

    pub(crate) fn signal(&self, kind: &str, data: Json) {
        let text = json!({ "type": kind, "data": data }).to_string();
        self.task.context.signal(TaskSignal { id: kind.to_owned(), text, next: None });
    }

    /// Whether a record with this short form was committed.
    pub(crate) fn has_sent(&self, event: &str) -> bool {
        self.records.iter().any(|record| short(record) == event)
    }

    pub(crate) fn has_warned(&self, part: &str) -> bool {
        self.task.context.warnings().iter().any(|warning| warning.contains(part))
    }

    /// Whether the stored history of a table has a change with this subject. The worker shows those in the health.
    pub(crate) fn has_reported(&self, table: &str, subject: &str) -> bool {
        let partition = json!({"server": "p", "levada_table": format!("d.{table}")});
        let history = self.offsets.get(partition.as_object().unwrap()).map_or(Json::Null, Json::Object);
        history["levada_changes"].as_array().into_iter().flatten().any(|change| change["subject"] == subject)
    }

    pub(crate) fn has_problem(&self, part: &str) -> bool {
        self.task.context.problems().iter().any(|problem| problem.text.contains(part))
    }

    /// Checks that a consumer of all records has the rows of a table. Rows without a key are counted.
    pub(crate) fn assert_equal(&self, server: &Server, table: &str) {
        let (topic, mut keyed, mut rows) = (format!("p.d.{table}"), BTreeMap::new(), Vec::new());
        for record in self.records.iter().filter(|record| *record.topic == topic) {
            let Value::Struct(envelope) = &record.value else { continue };
            match (&record.key, &envelope.values[1]) {
                (Value::Null, after) => rows.push(row(after)),
                (key, Value::Null) => drop(keyed.remove(&row(key))),
                (key, after) => drop(keyed.insert(row(key), row(after))),
            }
        }
        rows.extend(keyed.into_values());
        let mut expected = server.run(&format!("SELECT * FROM {table}"));
        rows.sort();
        expected.sort();
        let difference = rows.iter().zip(&expected).find(|(row, expected)| row != expected);
        assert_eq!((rows.len(), difference), (expected.len(), None), "table {table}");
    }
}

/// Runs `test` while another session keeps running the statements that `sql` returns for 1, 2, 3 and so on.
pub(crate) fn while_writing(server: &Server, sql: impl Fn(u32) -> String + Send + Sync, test: impl FnOnce()) {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let (is_stopped, mut session) = (AtomicBool::new(false), server.session());
    session.run(&sql(1));
    std::thread::scope(|scope| {
        let _stop = Stop(&is_stopped);
        scope.spawn(|| {
            for step in (2..).take_while(|_| !is_stopped.load(Ordering::Relaxed)) {
                session.run(&format!("{}; DO SLEEP(0.002)", sql(step)));
            }
        });
        test();
    });
}

/// Declares a test for each server, which runs these scenarios one after the other.
macro_rules! on_both_servers {
    ($($scenario:ident),+ $(,)?) => {
        fn scenarios(server: &mut $crate::server::Server) {
            $(
                eprintln!(stringify!($scenario));
                $scenario(server);
            )+
        }

        #[levada_server_test::needs_server]
        #[test]
        fn on_mariadb() {
            scenarios(&mut $crate::server::Server::mariadb(&[]));
        }

        #[test]
        #[ignore = "MySQL starts slowly"]
        fn on_mysql() {
            scenarios(&mut $crate::server::Server::mysql(&[]));
        }
    };
}
pub(crate) use on_both_servers;
