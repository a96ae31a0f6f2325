//! A private server with a binlog, and sessions of the `mariadb` client on it.

use levada_mysql_server::Product;
pub(crate) use levada_mysql_server::wait_for;
use std::{
    io::{BufRead, BufReader, Read, Write},
    process::{Child, ChildStdout, Stdio},
};

const OPTIONS: [&str; 10] = [
    "--innodb-buffer-pool-size=32M",
    "--innodb-flush-log-at-trx-commit=2",
    "--sync-binlog=0",
    "--log-bin=binlog",
    "--binlog-format=ROW",
    "--binlog-row-metadata=FULL",
    "--relay-log=relay",
    "--default-time-zone=+05:00",
    "--net-write-timeout=2",
    // The server skips this for administrators, so only the source's sessions begin with these settings.
    "--init-connect=SET wait_timeout = 5, completion_type = CHAIN /*M! , max_statement_time = 2, idle_transaction_timeout = 1 */",
];

pub(crate) struct Server {
    pub is_mysql: bool,
    pub port: u16,
    process: levada_mysql_server::Server,
}

impl Server {
    pub(crate) fn mariadb(options: &[&str]) -> Self {
        Self::new(Product::MariaDb, &["--log-slave-updates"], options)
    }

    pub(crate) fn mysql(options: &[&str]) -> Self {
        Self::new(Product::MySql, &["--gtid-mode=ON", "--enforce-gtid-consistency=ON"], options)
    }

    fn new(product: Product, specific: &[&str], options: &[&str]) -> Self {
        let process = levada_mysql_server::Server::new(product, OPTIONS.iter().chain(specific).chain(options).copied());
        let server = Self { is_mysql: product == Product::MySql, port: process.port(), process };
        // It has only the documented privileges. A replica creates the same user for itself.
        server.sql(
            "SET sql_log_bin = 0; CREATE USER levada@'127.0.0.1';
             GRANT SELECT, LOCK TABLES, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO levada@'127.0.0.1'",
        );
        server
    }

    pub(crate) fn start(&mut self) {
        self.process.start();
    }

    /// Ends the server with SIGKILL.
    pub(crate) fn kill(&mut self) {
        self.process.kill();
    }

    /// Runs statements in a new session. Each row of the result is its values joined by `|`.
    pub(crate) fn sql(&self, sql: &str) -> Vec<String> {
        let output = self.process.client().args(["-e", sql]).output().unwrap();
        assert!(output.status.success(), "{sql}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).lines().map(|line| line.replace('\t', "|")).collect()
    }

    /// Whether the server rejects a statement.
    pub(crate) fn fails(&self, sql: &str) -> bool {
        !self.process.client().args(["-e", sql]).output().unwrap().status.success()
    }

    /// Runs statements in the database `d`.
    pub(crate) fn run(&self, sql: &str) -> Vec<String> {
        self.sql(&format!("USE d; {sql}"))
    }

    /// Creates the database `d` again, with a table `mark` and a view `numbers` of 1 to 10,000, and runs statements in it.
    pub(crate) fn reset(&self, sql: &str) {
        let digits = (1..10).fold("SELECT 0 AS n".to_owned(), |all, digit| format!("{all} UNION ALL SELECT {digit}"));
        self.sql(&format!(
            "DROP DATABASE IF EXISTS d; CREATE DATABASE d CHARACTER SET utf8mb4; USE d; CREATE TABLE mark (id INT PRIMARY KEY);
             CREATE VIEW digits AS {digits};
             CREATE VIEW numbers AS SELECT 1 + a.n + 10 * b.n + 100 * c.n + 1000 * e.n AS n FROM digits a, digits b, digits c, digits e;
             {sql}"
        ));
    }

    /// A session in the database `d` that stays open.
    pub(crate) fn session(&self) -> Session {
        let mut client = self.process.client().arg("d").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        Session { output: BufReader::new(client.stdout.take().unwrap()), client }
    }

    /// Starts a new binlog file, and deletes the others.
    pub(crate) fn purge(&self) {
        self.sql("FLUSH BINARY LOGS");
        wait_for("the old files are purged", || {
            let files = self.sql("SHOW BINARY LOGS");
            self.sql(&format!("PURGE BINARY LOGS TO '{}'", files.last().unwrap().split('|').next().unwrap()));
            files.len() == 1
        });
    }
}

pub(crate) struct Session {
    client: Child,
    output: BufReader<ChildStdout>,
}

impl Session {
    /// Runs statements, and waits for their end.
    pub(crate) fn run(&mut self, sql: &str) {
        writeln!(self.client.stdin.as_mut().unwrap(), "{sql}; SELECT 'done';").unwrap();
        assert!(self.output.by_ref().lines().any(|line| line.unwrap() == "done"), "{sql} has failed");
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        drop(self.client.stdin.take());
        self.client.wait().unwrap();
    }
}
