//! A private server for each test, and readers for its tables and its binary log.

use crate::{
    binlog::{BinlogError, Decoder, Event},
    datatype::{CATALOG_COLUMNS, Codec, Column, decode_text_row},
    flavor::Flavor,
    net::{ConnectOptions, DumpRequest, DumpStart, NetError, Session, TlsMode},
};
use levada_connector_api::Value;
use levada_mysql_server::Product;
use std::time::Duration;

const OPTIONS: [&str; 9] = [
    "--innodb-buffer-pool-size=32M",
    "--innodb-flush-log-at-trx-commit=0",
    "--sync-binlog=0",
    "--log-bin=binlog",
    "--server-id=1",
    "--binlog-row-metadata=FULL",
    "--max-allowed-packet=64M",
    // Settings that a session must not depend on.
    "--sql-mode=NO_BACKSLASH_ESCAPES,PAD_CHAR_TO_FULL_LENGTH",
    "--default-time-zone=+05:00",
];

pub(super) struct Server {
    pub flavor: Flavor,
    /// Those of the user root.
    pub options: ConnectOptions,
    /// Its default database is `d`.
    pub session: Session,
    _process: levada_mysql_server::Server,
}

impl Server {
    pub(super) async fn start(flavor: Flavor, more: &[String]) -> Self {
        let (product, specific): (_, &[&str]) = if flavor == Flavor::MariaDb {
            (Product::MariaDb, &["--binlog-format=ROW"])
        } else {
            (Product::MySql, &["--gtid-mode=ON", "--enforce-gtid-consistency=ON"])
        };
        let arguments = OPTIONS.iter().chain(specific).copied().chain(more.iter().map(String::as_str));
        let process = levada_mysql_server::Server::new(product, arguments);
        let options =
            ConnectOptions { tls: TlsMode::Disabled, ..ConnectOptions::new("127.0.0.1", process.port(), "root", "") };
        let session = Session::connect(&options).await.unwrap();
        assert_eq!(session.server().flavor, flavor);
        let mut server = Self { flavor, options, session, _process: process };
        server.run("CREATE DATABASE d CHARACTER SET utf8mb4;\nUSE d").await;
        server
    }

    /// Runs statements that are separated by a semicolon at the end of a line.
    pub(super) async fn run(&mut self, script: &str) {
        for sql in script.split(";\n") {
            let shown = sql.get(..600).unwrap_or(sql);
            self.session.execute(sql).await.unwrap_or_else(|error| panic!("{shown}: {error}"));
        }
    }

    pub(super) async fn value(&mut self, sql: &str) -> String {
        self.session.query(sql).await.unwrap()[0].text(0).unwrap().to_owned()
    }

    /// The current end of the binary log.
    pub(super) async fn position(&mut self) -> DumpStart {
        let files = self.session.query("SHOW BINARY LOGS").await.unwrap();
        let last = files.last().unwrap();
        DumpStart::Position { file: last.text(0).unwrap().to_owned(), position: last.number(1).unwrap() }
    }

    /// The events from `start` to the current end, and the position after them.
    pub(super) async fn try_events(&self, start: &DumpStart) -> Result<(Vec<Event>, DumpStart), NetError> {
        let heartbeat = Duration::from_secs(60);
        let request = DumpRequest { server_id: 7, start: start.clone(), heartbeat, stop_at_end: true };
        let mut stream = Session::connect(&self.options).await?.dump(&request).await?;
        let (mut decoder, mut events) = (Decoder::new(self.flavor, stream.has_checksums(), 64 << 20), Vec::new());
        while let Some(raw) = stream.next().await? {
            decoder.push(raw);
            let decoded: Result<Vec<_>, BinlogError> = std::iter::from_fn(|| decoder.next().transpose()).collect();
            events.extend(decoded.unwrap());
        }
        Ok((events, DumpStart::Position { file: decoder.file().to_string(), position: decoder.position() }))
    }

    /// The events that a script causes.
    pub(super) async fn events_of(&mut self, script: &str) -> Vec<Event> {
        let start = self.position().await;
        self.run(script).await;
        self.try_events(&start).await.unwrap().0
    }

    pub(super) async fn catalog(&mut self, table: &str) -> Vec<Column> {
        let sql = format!(
            "SELECT {CATALOG_COLUMNS} FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = 'd' AND TABLE_NAME = '{table}' \
             ORDER BY ORDINAL_POSITION"
        );
        let rows = self.session.query(&sql).await.unwrap();
        rows.iter().map(|row| Column::from_catalog(self.flavor, &row.fields().collect::<Vec<_>>()).unwrap()).collect()
    }

    /// The rows of a table in the order of its column `id`, as a snapshot reads them.
    pub(super) async fn snapshot(&mut self, table: &str, columns: &[Column], codecs: &[Codec]) -> Vec<Vec<Value>> {
        let list = columns.iter().map(Column::select_expression).collect::<Vec<_>>().join(", ");
        let rows = self.session.query(&format!("SELECT {list} FROM {table} ORDER BY id")).await.unwrap();
        let decode = |row: &crate::net::Row| {
            decode_text_row(codecs, row.packet()).unwrap_or_else(|error| panic!("{:?}: {error}", columns[error.column]))
        };
        rows.iter().map(decode).collect()
    }
}
