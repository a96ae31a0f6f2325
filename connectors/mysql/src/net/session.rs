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
use std::{collections::VecDeque, time::Duration};
use tokio::time::timeout;

const COM_QUIT: u8 = 0x01;
const COM_QUERY: u8 = 0x03;
/// The largest result that is collected in memory (invariant 9).
const MAX_RESULT_BYTES: usize = 256 << 20;
const MAX_COLUMNS: usize = 1 << 16;
/// Pipelined statements must fit the sockets' buffers, because the server reads none while it waits to send a result.
const MAX_PIPELINED_BYTES: usize = 32 << 10;
const PIPELINED_QUERIES: usize = 100;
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
    /// The statements that were sent, and whose results have not been started.
    pipelined: VecDeque<String>,
    /// Whether no proxy interprets the protocol, once that is known. One may lose a request that precedes the last response.
    is_direct: Option<bool>,
}

impl Session {
    pub(crate) async fn connect(options: &ConnectOptions) -> Result<Self, NetError> {
        let after = options.connect_timeout;
        let opened = timeout(after, Box::pin(Self::open(options))).await;
        opened.map_err(|_| NetError::Timeout { address: options.address(), after })?
    }

    async fn open(options: &ConnectOptions) -> Result<Self, NetError> {
        let (mut packets, id) = handshake::connect(options).await?;
        packets.max_bytes = options.max_packet_bytes;
        let server = ServerVersion::parse("");
        let mut session =
            Self { packets, state: State::Idle, affected_rows: 0, server, pipelined: VecDeque::new(), is_direct: None };
        // The greeting's version may be that of a proxy.
        let version = session.query("SELECT VERSION(), CONNECTION_ID()").await?;
        session.is_direct = (version.first().and_then(|row| row.number::<u32>(1)) != Some(id)).then_some(false);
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

    /// Sends statements ahead of the calls that run them, so that they share a round trip. Those calls must follow in the same
    /// order. A statement that gets no call may run all the same, so it must be harmless.
    pub(crate) async fn pipeline(&mut self, statements: Vec<String>) -> Result<(), NetError> {
        self.skip_until(None).await?;
        if self.is_direct.is_none() {
            // Aurora has a proxy of its own.
            self.is_direct = Some(self.query("SHOW GLOBAL VARIABLES LIKE 'aurora_version'").await?.is_empty());
        }
        if self.is_direct == Some(true) {
            let mut bytes = 0;
            self.pipelined.extend(statements.into_iter().take_while(|sql| {
                bytes += sql.len();
                bytes <= MAX_PIPELINED_BYTES
            }));
            let messages: Vec<_> = self.pipelined.iter().map(String::as_str).map(query_message).collect();
            self.state = State::Broken;
            self.packets.commands(&messages).await?;
            self.state = State::Idle;
        }
        Ok(())
    }

    /// Runs queries with small results in few round trips. Each has its own result if the server rejects it.
    pub(crate) async fn query_all(&mut self, queries: &[String]) -> Result<Vec<Result<Vec<Row>, NetError>>, NetError> {
        let mut results = Vec::new();
        for chunk in queries.chunks(PIPELINED_QUERIES) {
            self.pipeline(chunk.to_vec()).await?;
            for sql in chunk {
                match self.query(sql).await {
                    Err(error) if error.code().is_none() => return Err(error),
                    result => results.push(result),
                }
            }
        }
        Ok(results)
    }

    /// Discards the unread results before that of the statement `wanted`. Returns whether that one was sent already.
    async fn skip_until(&mut self, wanted: Option<&str>) -> Result<bool, NetError> {
        while self.next_row().await?.is_some() {}
        while let Some(sql) = self.pipelined.pop_front() {
            if Some(sql.as_str()) == wanted {
                return Ok(true);
            }
            let mut skipped = self.start_result(None).await.map(drop);
            while self.state == State::Rows {
                skipped = self.next_row().await.map(drop);
            }
            if self.state == State::Broken {
                skipped?;
            }
        }
        Ok(false)
    }

    /// Starts a query, and returns the names of its columns. The unread rows of an earlier query are skipped.
    pub(crate) async fn start_query(&mut self, sql: &str) -> Result<Vec<String>, NetError> {
        let is_sent = self.skip_until(Some(sql)).await?;
        self.start_result((!is_sent).then_some(sql)).await
    }

    async fn start_result(&mut self, unsent: Option<&str>) -> Result<Vec<String>, NetError> {
        (self.state, self.affected_rows) = (State::Broken, 0);
        let columns = self.request(unsent).await;
        self.state = match &columns {
            Ok(columns) if !columns.is_empty() => State::Rows,
            Ok(_) | Err(NetError::Server(_)) => State::Idle,
            Err(_) => State::Broken,
        };
        columns
    }

    async fn request(&mut self, unsent: Option<&str>) -> Result<Vec<String>, NetError> {
        if let Some(sql) = unsent {
            self.packets.command(&query_message(sql)).await?;
        }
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
        if self.state == State::Idle && self.skip_until(None).await.is_ok() {
            // The connection is dropped in any case.
            let _ = self.packets.command(&[COM_QUIT]).await;
        }
    }
}

fn query_message(sql: &str) -> Vec<u8> {
    [&[COM_QUERY], sql.as_bytes()].concat()
}
