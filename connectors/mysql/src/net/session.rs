//! A session that runs statements and streams their rows.

use super::{
    dump::{BinlogStream, DumpRequest},
    error::NetError,
    handshake,
    options::ConnectOptions,
    packets::{Packets, is_end},
    row::Row,
};
use crate::{
    flavor::{Flavor, ServerVersion},
    reader::Reader,
};
use std::time::Duration;
use tokio::time::timeout;

const COM_QUIT: u8 = 0x01;
const COM_QUERY: u8 = 0x03;
/// The largest result that is collected in memory (invariant 9).
const MAX_RESULT_BYTES: usize = 256 << 20;
const MAX_COLUMNS: usize = 1 << 16;
/// Makes results independent of the server's defaults. Strings arrive in their column's character set, as in the binary
/// log. The long write timeout lets the reader apply backpressure.
const SETTINGS: &str = "SET NAMES utf8mb4, character_set_results = NULL, time_zone = '+00:00', sql_mode = '', \
    autocommit = 1, sql_select_limit = 18446744073709551615, sql_big_selects = 1, sql_auto_is_null = 0, \
    sql_quote_show_create = 1, net_write_timeout = 3600, wait_timeout = 28800";

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Idle,
    /// A request was cancelled or the connection failed, so the next message is unknown.
    Broken,
    Rows,
}

/// An authenticated connection.
pub(crate) struct Session {
    packets: Packets,
    state: State,
    affected_rows: u64,
    server: ServerVersion,
}

impl Session {
    pub(crate) async fn connect(options: &ConnectOptions) -> Result<Self, NetError> {
        let after = options.connect_timeout;
        let opened = timeout(after, Box::pin(Self::open(options))).await;
        opened.map_err(|_| NetError::Timeout { address: options.address(), after })?
    }

    async fn open(options: &ConnectOptions) -> Result<Self, NetError> {
        let mut packets = handshake::connect(options).await?;
        packets.max_bytes = options.max_packet_bytes;
        let server = ServerVersion::parse("");
        let mut session = Self { packets, state: State::Idle, affected_rows: 0, server };
        // The greeting's version may be that of a proxy.
        let version = session.query("SELECT VERSION()").await?;
        session.server = ServerVersion::parse(version.first().and_then(|row| row.text(0)).unwrap_or_default());
        let specific = match session.server.flavor {
            // The binary log has a generated primary key, even if the catalog hides it.
            Flavor::MySql if session.server.number >= (8, 0, 30) => {
                "max_execution_time = 0, show_gipk_in_create_table_and_information_schema = ON"
            }
            Flavor::MySql => "max_execution_time = 0",
            Flavor::MariaDb => {
                "max_statement_time = 0, idle_transaction_timeout = 0, idle_readonly_transaction_timeout = 0"
            }
        };
        session.execute(&format!("{SETTINGS}, {specific}")).await?;
        session.set_read_timeout(options.read_timeout);
        Ok(session)
    }

    pub(crate) fn server(&self) -> &ServerVersion {
        &self.server
    }

    /// Sets how long the server may be silent while a response is due.
    pub(crate) fn set_read_timeout(&mut self, timeout: Option<Duration>) {
        self.packets.timeout = timeout;
    }

    /// Runs one statement, and returns the number of rows that it changed.
    pub(crate) async fn execute(&mut self, sql: &str) -> Result<u64, NetError> {
        self.start_query(sql).await?;
        while self.next_row().await?.is_some() {}
        Ok(self.affected_rows)
    }

    /// Runs a query with a small result.
    pub(crate) async fn query(&mut self, sql: &str) -> Result<Vec<Row>, NetError> {
        self.start_query(sql).await?;
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while let Some(row) = self.next_row().await? {
            bytes += row.packet().len() + size_of::<Row>();
            if bytes > MAX_RESULT_BYTES {
                return Err(NetError::TooLarge { limit: MAX_RESULT_BYTES });
            }
            rows.push(row);
        }
        Ok(rows)
    }

    /// Starts a query, and returns the names of its columns. The unread rows of an earlier query are skipped.
    pub(crate) async fn start_query(&mut self, sql: &str) -> Result<Vec<String>, NetError> {
        while self.next_row().await?.is_some() {}
        (self.state, self.affected_rows) = (State::Broken, 0);
        let columns = self.request(sql).await;
        self.state = match &columns {
            Ok(columns) if !columns.is_empty() => State::Rows,
            Ok(_) | Err(NetError::Server(_)) => State::Idle,
            Err(_) => State::Broken,
        };
        columns
    }

    async fn request(&mut self, sql: &str) -> Result<Vec<String>, NetError> {
        self.packets.command(&[&[COM_QUERY], sql.as_bytes()].concat()).await?;
        let response = self.packets.read().await?;
        let mut reader = Reader::new(&response);
        let count = reader.count()?;
        if count == 0 {
            self.affected_rows = reader.packed()?;
            return Ok(Vec::new());
        }
        let mut columns = Vec::new();
        while columns.len() < count.min(MAX_COLUMNS) {
            let definition = self.packets.read().await?;
            let mut reader = Reader::new(&definition);
            // The catalog, the database, and the table's alias and name come first.
            for _ in 0..4 {
                reader.string()?;
            }
            columns.push(String::from_utf8_lossy(reader.string()?).chars().take(256).collect());
        }
        if !is_end(&self.packets.read().await?) {
            return Err(NetError::Protocol { reason: "the server sent too many columns" });
        }
        Ok(columns)
    }

    /// The next row of the current query. It is safe to cancel.
    pub(crate) async fn next_row(&mut self) -> Result<Option<Row>, NetError> {
        match self.state {
            State::Rows => {}
            State::Idle => return Ok(None),
            State::Broken => return Err(NetError::Closed { address: self.packets.address.clone() }),
        }
        match self.packets.read().await {
            Ok(message) if is_end(&message) => {
                self.state = State::Idle;
                Ok(None)
            }
            Ok(message) => Ok(Some(Row(message))),
            Err(error) => {
                self.state = if error.code().is_some() { State::Idle } else { State::Broken };
                Err(error)
            }
        }
    }

    /// Turns the session into a stream of binary log events.
    pub(crate) async fn dump(mut self, request: &DumpRequest) -> Result<BinlogStream, NetError> {
        let flavor = self.server.flavor;
        let command = request.command(flavor);
        self.execute(&request.settings(flavor)).await?;
        let algorithm = self.query("SELECT @master_binlog_checksum").await?;
        let has_checksums = algorithm.first().and_then(|row| row.text(0)) == Some("CRC32");
        self.packets.command(&command).await?;
        Ok(BinlogStream::new(self.packets, has_checksums, request.stop_at_end))
    }

    /// Ends the session in a way that the server does not log as an aborted connection.
    pub(crate) async fn close(mut self) {
        if self.state == State::Idle {
            // The connection is dropped in any case.
            let _ = self.packets.command(&[COM_QUIT]).await;
        }
    }
}
