//! The `levada` command against a node that runs as a process of its own.

mod admin;
mod gitops;
mod users;

use levada_test_ports::free_port;
use serde_json::Value as Json;
use std::{
    fs,
    io::Write,
    path::PathBuf,
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};
use tempfile::TempDir;

const PASSWORD: &str = "password-of-the-admin";

/// A working directory, and the node that runs in it.
struct Fixture {
    home: TempDir,
    rest: String,
    kafka: String,
    node: Option<Child>,
    /// The REST user that commands authenticate as.
    user: Option<&'static str>,
}

/// The output of a command.
struct Run {
    out: String,
    err: String,
}

impl Fixture {
    /// Without a node.
    fn new() -> Self {
        let address = || format!("127.0.0.1:{}", free_port());
        Self { home: tempfile::tempdir().unwrap(), rest: address(), kafka: address(), node: None, user: None }
    }

    fn started(settings: &[&str]) -> Self {
        let mut fixture = Self::new();
        fixture.start(settings);
        fixture
    }

    /// With the REST users `admin` and `read`, named after their roles.
    fn with_users() -> Self {
        let mut fixture = Self::new();
        let setting = format!("rest.users.file={}", fixture.path("users").display());
        for role in ["admin", "read"] {
            fixture.piped(
                &["users", "add", role, "--rest", role, "--password-file", "-", "--set", &setting],
                PASSWORD,
                0,
            );
        }
        fixture.start(&[&setting]);
        fixture.user = Some("admin");
        fixture
    }

    fn start(&mut self, settings: &[&str]) {
        let mut serve = self.command();
        serve.args(["serve", "--rest-listen", &self.rest, "--kafka-listen", &self.kafka]);
        serve.args(settings.iter().flat_map(|setting| ["--set", setting]));
        self.node = Some(serve.stdout(Stdio::null()).spawn().unwrap());
        let url = format!("--url={}", self.rest);
        eventually("the node is ready", || self.command().args(["health", &url]).output().unwrap().status.success());
    }

    fn kill(&mut self) {
        if let Some(mut node) = self.node.take() {
            let _ = node.kill();
            let _ = node.wait();
        }
    }

    fn command(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_levada"));
        command.env_clear().env("HOME", self.home.path()).current_dir(self.home.path());
        if self.node.is_some() {
            command.env("LEVADA_URL", &self.rest).env("LEVADA_BOOTSTRAP", &self.kafka);
        }
        if let Some(user) = self.user {
            command.env("LEVADA_USER", user).env("LEVADA_PASSWORD", PASSWORD);
        }
        command
    }

    #[track_caller]
    fn piped(&self, arguments: &[&str], input: &str, code: i32) -> Run {
        let mut command = self.command();
        command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        // A command that fails early does not read its input.
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        let output = child.wait_with_output().unwrap();
        let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {out}{err}");
        Run { out, err }
    }

    /// Runs a command whose arguments have no spaces, and checks its exit code.
    #[track_caller]
    fn run(&self, line: &str, code: i32) -> Run {
        self.piped(&line.split(' ').collect::<Vec<_>>(), "", code)
    }

    #[track_caller]
    fn json(&self, line: &str, code: i32) -> Json {
        serde_json::from_str(&self.run(&format!("{line} -o json"), code).out).unwrap()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    /// Writes `git/NAME.yaml` for a file source; `more` continues its configuration.
    fn define(&self, name: &str, more: &str) {
        self.write("in.txt", "line\n");
        let file = self.path("in.txt").display().to_string();
        let text = format!(
            "name: {name}\nconfig:\n  connector.class: FileStreamSource\n  file: {file}\n  topic: {name}\n{more}"
        );
        self.write(&format!("git/{name}.yaml"), &text);
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.kill();
    }
}

#[track_caller]
fn eventually(what: &str, condition: impl Fn() -> bool) {
    for _ in 0..600 {
        if condition() {
            return;
        }
        thread::sleep(Duration::from_millis(100));
    }
    panic!("never: {what}");
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in:\n{text}");
}
