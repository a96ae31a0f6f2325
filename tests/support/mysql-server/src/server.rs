//! The process of a server, with its port and its directory.

use crate::product::Product;
use levada_test_ports::free_port;
use std::{
    fs,
    path::PathBuf,
    process::{Child, Command},
    time::{Duration, Instant},
};
use tempfile::TempDir;

/// A server whose user root has no password. Dropping it ends the process and removes its files.
pub struct Server {
    command: Command,
    process: Option<Child>,
    port: u16,
    home: TempDir,
}

/// Polls until `done` returns true, for at most two minutes.
pub fn wait_for(what: &str, mut done: impl FnMut() -> bool) {
    let start = Instant::now();
    while !done() {
        assert!(start.elapsed() < Duration::from_secs(120), "timed out: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

impl Server {
    /// Starts an empty server. Its server id is its port, unless `options` has another.
    pub fn new<'a>(product: Product, options: impl IntoIterator<Item = &'a str>) -> Self {
        let home = TempDir::new().unwrap();
        product.create_data(&home.path().join("data"));
        let mut server = Self { command: product.command(), process: None, port: free_port(), home };
        let (port, home) = (server.port(), server.home.path().display());
        server.command.arg("--bind-address=127.0.0.1").args([
            format!("--port={port}"),
            format!("--server-id={port}"),
            format!("--datadir={home}/data"),
            format!("--socket={home}/socket"),
            format!("--log-error={home}/log.err"),
            format!("--tmpdir={home}"),
        ]);
        server.command.args(options);
        server.start();
        server
    }

    /// Starts the process after [`Self::kill`], and waits until it responds.
    pub fn start(&mut self) {
        let mut probe = self.client();
        probe.args(["-e", "SELECT 1"]);
        let (socket, log) = (self.socket(), self.home.path().join("log.err"));
        let process = self.process.insert(self.command.spawn().unwrap());
        wait_for("the server starts", || {
            assert!(process.try_wait().unwrap().is_none(), "{:?}", fs::read_to_string(&log));
            socket.exists() && probe.output().unwrap().status.success()
        });
    }

    /// Ends the process with SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    /// Its TCP port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Its Unix socket.
    pub fn socket(&self) -> PathBuf {
        self.home.path().join("socket")
    }

    /// The `mariadb` client as root, which prints rows with tabs between their values.
    pub fn client(&self) -> Command {
        let mut command = Command::new("mariadb");
        command.args(["--no-defaults", "-uroot", "--batch", "--skip-column-names", "--unbuffered"]);
        command.arg("--default-character-set=utf8mb4").arg("--socket").arg(self.socket());
        command
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}
