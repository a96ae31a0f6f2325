//! A private database for each test, and a client for it.

use levada_connector_api::Config;
use sqlx::{
    AssertSqlSafe, ConnectOptions as _, Connection as _, Executor as _, MySqlConnection, Row as _,
    mysql::MySqlConnectOptions, raw_sql, sqlite::SqliteConnectOptions,
};
use std::{
    cell::RefCell,
    env,
    fs::{self, File},
    net::TcpListener,
    path::{Path, PathBuf},
    process::{Child, Command},
    time::{Duration, Instant},
};
use tempfile::TempDir;
use tokio::runtime::Runtime;

const MARIADB: &str = "/usr/sbin/mariadbd";
/// Options for a small, fast server. It is neither strict nor in UTC, so the connectors must set both.
const OPTIONS: [&str; 7] = [
    "--bind-address=127.0.0.1",
    "--innodb-buffer-pool-size=16M",
    "--innodb-flush-log-at-trx-commit=0",
    "--max-allowed-packet=1M",
    "--sql-mode=NO_BACKSLASH_ESCAPES",
    "--default-time-zone=+05:00",
    "--character-set-server=latin1",
];
const SMALL_LOG: &str = "--innodb-log-file-size=4M";

pub(crate) struct Database {
    server: Option<Server>,
    pub home: TempDir,
    pub runtime: Runtime,
}

struct Server {
    program: PathBuf,
    arguments: Vec<String>,
    port: u16,
    process: RefCell<Option<Child>>,
}

impl Drop for Database {
    fn drop(&mut self) {
        self.kill();
    }
}

pub(crate) fn wait_for(what: &str, mut done: impl FnMut() -> bool) {
    let start = Instant::now();
    while !done() {
        assert!(start.elapsed() < Duration::from_secs(120), "timed out: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn succeed(command: &mut Command) {
    let output =
        command.output().unwrap_or_else(|error| panic!("{command:?}: {error}; run scripts/setup-test-tools.sh"));
    assert!(output.status.success(), "{command:?}: {output:?}");
}

/// An initialized data directory, which all tests copy.
fn template(name: &str, initialize: impl FnOnce(&Path)) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR"));
    fs::create_dir_all(directory).unwrap();
    let (lock, path) = (File::create(directory.join(format!("{name}.lock"))).unwrap(), directory.join(name));
    lock.lock().unwrap();
    if !path.exists() {
        let partial = TempDir::new_in(directory).unwrap();
        initialize(&partial.path().join("data"));
        fs::rename(partial.path().join("data"), &path).unwrap();
    }
    path
}

impl Database {
    pub(crate) fn sqlite() -> Self {
        Self { server: None, home: TempDir::new().unwrap(), runtime: levada_connector_kit::jdbc::runtime().unwrap() }
    }

    pub(crate) fn mariadb(options: &[String]) -> Self {
        let template = template("mariadb", |data| {
            let common =
                ["--no-defaults", "--auth-root-authentication-method=normal", "--skip-test-db", "--force", SMALL_LOG];
            succeed(Command::new("mariadb-install-db").args(common).arg(format!("--datadir={}", data.display())));
        });
        Self::server(MARIADB.into(), &template, [options, &[SMALL_LOG.to_owned()]].concat())
    }

    pub(crate) fn mysql(more: &[String]) -> Self {
        let installed = || Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/test-tools/mysql/bin/mysqld");
        let program = env::var_os("LEVADA_TEST_MYSQLD").map_or_else(installed, PathBuf::from);
        assert!(program.exists(), "{} does not exist; install MySQL, and set LEVADA_TEST_MYSQLD", program.display());
        let options = ["--innodb-redo-log-capacity=8M", "--skip-log-bin", "--mysqlx=OFF", "--performance-schema=OFF"];
        let template = template("mysql", |data| {
            let common = ["--no-defaults", "--user=root", "--initialize-insecure", options[0]];
            succeed(Command::new(&program).args(common).arg(format!("--datadir={}", data.display())));
        });
        Self::server(program, &template, [&options.map(str::to_owned), more].concat())
    }

    fn server(program: PathBuf, template: &Path, mut arguments: Vec<String>) -> Self {
        let mut database = Self::sqlite();
        let home = database.home.path().display();
        succeed(Command::new("cp").arg("-r").arg(template).arg(format!("{home}/data")));
        let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        arguments.extend([
            format!("--datadir={home}/data"),
            format!("--socket={home}/socket"),
            format!("--port={port}"),
        ]);
        arguments.extend([format!("--log-error={home}/log"), format!("--tmpdir={home}")]);
        database.server = Some(Server { program, arguments, port, process: RefCell::default() });
        database.start();
        database.reset("start");
        database
    }

    pub(crate) fn start(&self) {
        let Some(server) = &self.server else { return };
        let mut process = Command::new(&server.program)
            .args(["--no-defaults", "--user=root"])
            .args(OPTIONS)
            .args(&server.arguments)
            .spawn()
            .unwrap();
        wait_for("the server starts", || {
            assert!(process.try_wait().unwrap().is_none(), "{:?}", fs::read_to_string(self.home.path().join("log")));
            self.runtime.block_on(self.options().connect()).is_ok()
        });
        server.process.replace(Some(process));
    }

    /// Ends the server with SIGKILL.
    pub(crate) fn kill(&self) {
        if let Some(mut process) = self.server.as_ref().and_then(|server| server.process.take()) {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    /// Empties a server's database for the next scenario.
    pub(crate) fn reset(&self, scenario: &str) {
        eprintln!("{scenario}");
        self.runtime.block_on(async {
            self.options()
                .connect()
                .await
                .unwrap()
                .execute("DROP DATABASE IF EXISTS d; CREATE DATABASE d")
                .await
                .unwrap()
        });
    }

    pub(crate) fn is_sqlite(&self) -> bool {
        self.server.is_none()
    }

    pub(crate) fn file(&self) -> PathBuf {
        self.home.path().join("d.db")
    }

    pub(crate) fn port(&self) -> u16 {
        self.server.as_ref().map_or(0, |server| server.port)
    }

    fn options(&self) -> MySqlConnectOptions {
        MySqlConnectOptions::new()
            .socket(self.home.path().join("socket"))
            .username("root")
            .ssl_mode(sqlx::mysql::MySqlSslMode::Disabled)
    }

    /// A connection to a server's database, for transactions that stay open.
    pub(crate) fn session(&self) -> MySqlConnection {
        self.runtime.block_on(self.options().database("d").connect()).unwrap()
    }

    /// A connector's configuration for this database, with further keys.
    pub(crate) fn config(&self, keys: &[(&str, &str)]) -> Config {
        let url = match self.port() {
            0 => format!("jdbc:sqlite:{}", self.file().display()),
            port => format!("jdbc:mysql://127.0.0.1:{port}/d?user=root"),
        };
        let common = [("name", "test"), ("connection.url", &url), ("connection.attempts", "1")];
        common.iter().chain(keys).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    /// Runs statements. Each row of the result is its values joined by `|`.
    pub(crate) fn sql(&self, sql: &str) -> Vec<String> {
        let query = raw_sql(AssertSqlSafe(sql));
        macro_rules! run {
            ($options:expr) => {
                self.runtime.block_on(async {
                    let mut client = $options.connect().await.unwrap();
                    let rows = client.fetch_all(query).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
                    client.close().await.unwrap();
                    let shown = |bytes: Option<Vec<u8>>| {
                        bytes.map_or("NULL".to_owned(), |bytes| String::from_utf8_lossy(&bytes).into_owned())
                    };
                    rows.iter()
                        .map(|row| {
                            (0..row.len()).map(|index| shown(row.get_unchecked(index))).collect::<Vec<_>>().join("|")
                        })
                        .collect()
                })
            };
        }
        if self.is_sqlite() {
            run!(SqliteConnectOptions::new().filename(self.file()).create_if_missing(true))
        } else {
            run!(self.options().database("d"))
        }
    }
}
