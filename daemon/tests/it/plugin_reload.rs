//! `levada plugins reload`: libraries are installed, upgraded, broken and removed while the node runs.

use crate::{
    node::{eventually, post},
    placements::get,
    plugins::{Daemon, LEVADA, compile, constructor, example},
};
use serde_json::{Value, json};
use std::{fs, path::Path, process::Command};

/// Replaces a library as a package manager does.
fn install(library: &Path, source: &str) {
    let new = library.with_extension("new");
    compile(&new, source);
    fs::rename(new, library).unwrap();
}

/// The example with the classes `PREFIX.Count` and `PREFIX.Lines`.
fn library(prefix: &str, version: &str) -> String {
    let source = example(&format!("{prefix}.Count")).replace("c.Lines", &format!("{prefix}.Lines"));
    source.replace("\\\"1.0\\\"", &format!("\\\"{version}\\\""))
}

/// Returns whether the command succeeded, each change with its reason, and the restarted connectors.
fn reload(daemon: &Daemon) -> (bool, Vec<(String, String)>, Value) {
    let url = format!("http://{}", daemon.rest);
    let output = Command::new(LEVADA).args(["plugins", "reload", "--url", &url, "-o", "json"]).output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let changes = report["changes"].as_array().unwrap().iter().map(|it| (text(&it["change"]), text(&it["reason"])));
    (output.status.success(), changes.collect(), report["restarted"].clone())
}

fn only(change: &str) -> Vec<(String, String)> {
    vec![(change.to_owned(), String::new())]
}

async fn reaches(daemon: &Daemon, name: &str, state: &str, version: &str) {
    let is_there = || async {
        let status = get(daemon, &format!("/connectors/{name}/status")).await;
        let (connector, task) = (&status["connector"], &status["tasks"][0]);
        connector["state"] == state && task["state"] == state && (state == "FAILED" || connector["version"] == version)
    };
    eventually(&format!("{name} is {state} in version {version}"), is_there).await;
}

async fn starts(daemon: &Daemon, name: &str) -> usize {
    get(daemon, &format!("/v1/connectors/{name}/events")).await.to_string().matches("task is running").count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_connectors_of_a_changed_library_restart() {
    let home = tempfile::tempdir().unwrap();
    let plugins = home.path().join("plugins");
    let changing = plugins.join("a.so");
    install(&plugins.join("b.so"), &library("b", "1.0"));
    let daemon = Daemon::start(home.path(), &[&plugins], &[]).await;
    post(&daemon.rest, "bystander", json!({ "connector.class": "b.Count", "topic": "b" })).await;
    assert_eq!(reload(&daemon), (true, Vec::new(), json!([])));

    install(&changing, &library("a", "1.0"));
    assert_eq!(reload(&daemon), (true, only("added"), json!([])));
    post(&daemon.rest, "user", json!({ "connector.class": "a.Count", "topic": "a" })).await;

    install(&changing, &library("a", "2.0"));
    assert_eq!(reload(&daemon), (true, only("replaced"), json!(["user"])));
    reaches(&daemon, "user", "RUNNING", "2.0").await;

    install(&changing, &constructor("abort();"));
    let (is_ok, changes, restarted) = reload(&daemon);
    assert!(
        !is_ok && changes.len() == 1 && changes[0].0 == "failed" && changes[0].1.contains("SIGABRT"),
        "{changes:?}"
    );
    assert_eq!(restarted, json!([]));
    reaches(&daemon, "user", "RUNNING", "2.0").await;

    fs::remove_file(&changing).unwrap();
    assert_eq!(reload(&daemon), (true, only("removed"), json!(["user"])));
    reaches(&daemon, "user", "FAILED", "").await;
    let status = get(&daemon, "/connectors/user/status").await.to_string();
    assert!(status.contains("there is no connector class a.Count"), "{status}");

    install(&changing, &library("a", "3.0"));
    assert_eq!(reload(&daemon), (true, only("added"), json!(["user"])));
    reaches(&daemon, "user", "RUNNING", "3.0").await;
    assert_eq!(starts(&daemon, "bystander").await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_library_in_the_daemon_can_be_added_but_not_replaced() {
    let home = tempfile::tempdir().unwrap();
    let plugins = home.path().join("plugins");
    fs::create_dir(&plugins).unwrap();
    let daemon = Daemon::start(home.path(), &[&plugins], &["--set", "plugin.placement=dylib"]).await;
    install(&plugins.join("a.so"), &library("a", "1.0"));
    assert_eq!(reload(&daemon), (true, only("added"), json!([])));
    post(&daemon.rest, "user", json!({ "connector.class": "a.Count", "topic": "a" })).await;
    assert_eq!(get(&daemon, "/v1/connectors/user/health").await["placement"], "dylib");
    let needs_restart = || {
        let (is_ok, changes, restarted) = reload(&daemon);
        assert!(
            !is_ok && changes[0].0 == "restart_required" && changes[0].1.contains("cannot be unloaded"),
            "{changes:?}"
        );
        assert_eq!(restarted, json!([]));
    };
    install(&plugins.join("a.so"), &library("a", "2.0"));
    needs_restart();
    fs::remove_file(plugins.join("a.so")).unwrap();
    needs_restart();
    reaches(&daemon, "user", "RUNNING", "1.0").await;
}
