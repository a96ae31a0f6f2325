//! Tests the resources that a connector's configuration or a web page must not be able to access on a node.

use crate::{
    http::request,
    node::{eventually, post, start, start_with},
};
use levada_env::net::TcpStream;
use levada_test_ports::free_port;
use serde_json::{Value, json};
use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const STRING: &str = "org.apache.kafka.connect.storage.StringConverter";

/// Runs the test `name` in a child process, unless this is that child. The file policy belongs to the process, so under
/// `cargo test` the nodes of other tests would replace it, or be restricted by it.
fn ran_in_child(name: &str) -> bool {
    const IS_CHILD: &str = "LEVADA_TEST_IS_CHILD";
    if std::env::var_os(IS_CHILD).is_some() {
        return false;
    }
    let mut child = std::process::Command::new(std::env::current_exe().unwrap());
    let output = child.args(["--exact", &format!("guards::{name}")]).env(IS_CHILD, "1").output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && report.contains(" 1 passed"), "{report}");
    true
}

async fn assert_rejected(rest: &str, config: Value, reason: &str) {
    let (status, body) = request(rest, "PUT", "/connectors/rejected/config", Some(&config)).await;
    assert!(status == 400 && body.contains(reason), "{config}: {status} {body}");
}

async fn wait_for(rest: &str, path: &str, text: &str) {
    eventually(&format!("{path} has {text}"), || async { request(rest, "GET", path, None).await.1.contains(text) })
        .await;
}

async fn raw(rest: &str, path: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(rest).await.unwrap();
    stream
        .write_all(format!("GET {path} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n").as_bytes())
        .await
        .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connectors_reach_neither_the_nodes_files_nor_the_workers_topics() {
    if ran_in_child("connectors_reach_neither_the_nodes_files_nor_the_workers_topics") {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let (data, rest) = (home.path().join("data"), format!("127.0.0.1:{}", free_port()));
    let node = start(&data, &rest).await.unwrap();
    assert_eq!(fs::metadata(&data).unwrap().permissions().mode() & 0o777, 0o700);
    assert!(raw(&rest, "/", "Host: other.example").await.starts_with("HTTP/1.1 403"));

    let link = home.path().join("link");
    symlink(data.join("log"), &link).unwrap();
    for config in [
        json!({ "connector.class": "FileStreamSource", "topic": "t", "file": data.join("log/join-secret") }),
        json!({ "connector.class": "FileSource", "topic": "t", "path": link.join("*") }),
        json!({ "connector.class": "FileSink", "topics": "t", "path": link.join("new") }),
        json!({ "connector.class": "FileStreamSink", "topics": "t", "value.converter.schema.registry.ssl.keystore.location": link }),
    ] {
        assert_rejected(&rest, config, "the node's own files").await;
    }

    // A link that a pattern finds later is not followed.
    let found = home.path().join("found");
    fs::create_dir(&found).unwrap();
    symlink(data.join("log/join-secret"), found.join("a")).unwrap();
    post(&rest, "pattern", json!({ "connector.class": "FileSource", "topic": "t", "path": found.join("*") })).await;
    wait_for(&rest, "/v1/connectors/pattern/health", "the node's own files").await;

    // Other paths below the data directory work, and a pattern skips the worker's topics.
    let (input, output) = (data.join("in.txt"), data.join("out.txt"));
    fs::write(&input, "line\n").unwrap();
    let source =
        json!({ "connector.class": "FileStreamSource", "topic": "t", "file": input, "value.converter": STRING });
    post(&rest, "source", source).await;
    let sink = json!({ "connector.class": "FileStreamSink", "topics.regex": ".*", "file": output, "key.converter": STRING, "value.converter": STRING });
    post(&rest, "sink", sink).await;
    eventually("the line arrives", || async { fs::read_to_string(&output).unwrap_or_default().contains("line\n") })
        .await;

    // Validation cannot predict the topic after a `TimestampRouter`. This record bypasses that router.
    let routed = json!({
        "connector.class": "FileStreamSource", "topic": "configs", "file": input, "transforms": "t,r",
        "transforms.r.type": "org.apache.kafka.connect.transforms.RegexRouter", "transforms.r.regex": "(.*)", "transforms.r.replacement": "connect-$1",
        "transforms.t.type": "org.apache.kafka.connect.transforms.TimestampRouter", "transforms.t.predicate": "p",
        "predicates": "p", "predicates.p.type": "org.apache.kafka.connect.transforms.predicates.RecordIsTombstone",
    });
    assert_eq!(request(&rest, "PUT", "/connectors/routed/config", Some(&routed)).await.0, 201);
    wait_for(&rest, "/connectors/routed/status", "topic connect-configs is reserved").await;
    node.stop().await;
    assert_eq!(fs::read_to_string(&output).unwrap(), "line\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restrictions_apply_to_stored_connectors() {
    if ran_in_child("restrictions_apply_to_stored_connectors") {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let (data, rest) = (home.path().join("data"), format!("127.0.0.1:{}", free_port()));
    let allowed = home.path().join("allowed");
    let many = |tasks: &str| json!({ "connector.class": "FileSource", "topic": "t", "path": allowed.join("*"), "tasks.max": tasks });
    let node = start(&data, &rest).await.unwrap();
    assert_rejected(&rest, many("2147483647"), "worker.tasks.max.limit").await;
    post(&rest, "many", many("3")).await;
    post(&rest, "outside", json!({ "connector.class": "FileSource", "topic": "t", "path": home.path().join("x") }))
        .await;
    post(&rest, "off", json!({ "connector.class": "FileStreamSink", "topics": "t", "file": "/dev/null" })).await;
    node.stop().await;

    let keys = [
        ("tasks.max.limit", "2"),
        ("file.allowed.paths", allowed.to_str().unwrap()),
        ("connector.classes.disabled", "FileStreamSink"),
        ("rest.allowed.hosts", "levada"),
    ];
    let node = start_with(&data, &rest, &keys).await.unwrap();
    assert!(raw(&rest, "/", "Host: levada:8083").await.starts_with("HTTP/1.1 200"));
    wait_for(&rest, "/connectors/outside/status", "worker.file.allowed.paths").await;
    wait_for(&rest, "/connectors/off/status", "worker.connector.classes.disabled").await;
    wait_for(&rest, "/v1/connectors/many/findings", "worker.tasks.max.limit").await;
    eventually("two tasks run", || async {
        let status = request(&rest, "GET", "/connectors/many/status", None).await.1;
        status.matches("RUNNING").count() == 3 && status.matches("\"id\"").count() == 2
    })
    .await;
    node.stop().await;
}

#[cfg(feature = "postgres")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn findings_for_the_role_read_connect_to_no_server() {
    use levada_rest::auth::{Role, Secret, line_of};
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    };
    let home = tempfile::tempdir().unwrap();
    let (data, rest) = (home.path().join("data"), format!("127.0.0.1:{}", free_port()));
    let server = levada_env::net::listen("127.0.0.1:0".parse().unwrap(), 16).unwrap();
    let url = format!("jdbc:postgresql://{}/db", server.local_addr().unwrap());
    let connections = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&connections);
    tokio::spawn(async move {
        while let Ok(_connection) = server.accept().await {
            counted.fetch_add(1, Ordering::SeqCst);
        }
    });
    let node = start(&data, &rest).await.unwrap();
    let config = json!({ "connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector", "topics": "t", "connection.url": url, "connection.user": "u" });
    let body = json!({ "name": "db", "initial_state": "STOPPED", "config": config });
    let (status, text) = request(&rest, "POST", "/connectors", Some(&body)).await;
    assert_eq!(status, 201, "{text}");
    node.stop().await;

    let users = home.path().join("users");
    let lines = [Role::Read, Role::Admin].map(|role| line_of(role.name(), role, &Secret::of_token(role.name())));
    fs::write(&users, lines.join("\n")).unwrap();
    let node = start_with(&data, &rest, &[("rest.users.file", users.to_str().unwrap())]).await.unwrap();
    for (role, connects) in [("read", false), ("admin", true)] {
        let before = connections.load(Ordering::SeqCst);
        let response = raw(&rest, "/v1/connectors/db/findings", &format!("Authorization: Bearer {role}")).await;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        assert_eq!(connections.load(Ordering::SeqCst) > before, connects, "{role}: {response}");
    }
    node.stop().await;
}
