//! Tests authentication, authorization and redaction.

use super::*;
use crate::auth::{RestUsers, Role, Secret, UsersFile, line_of};
use levada_env::RealDisk;

/// The interface with a user for each role, whose token is the role's name.
async fn guarded() -> Api {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("users");
    let lines =
        [Role::Read, Role::Operate, Role::Admin].map(|role| line_of(role.name(), role, &Secret::of_token(role.name())));
    std::fs::write(&path, lines.join("\n")).unwrap();
    let users = RestUsers::open(UsersFile::Own(path), Arc::new(RealDisk::new())).unwrap();
    Api::with_users(true, options(), Some(users)).await
}

impl Api {
    async fn ask(&self, token: &str, method: &str, path: &str, body: Value) -> Reply {
        let request = Request::builder().method(method).uri(path).header(header::CONTENT_TYPE, "application/json");
        let request =
            if token.is_empty() { request } else { request.header(header::AUTHORIZATION, format!("Bearer {token}")) };
        let response = self.router.clone().oneshot(request.body(Body::from(body.to_string())).unwrap()).await.unwrap();
        let status = response.status().as_u16();
        let bytes = to_bytes(response.into_body(), 1 << 20).await.unwrap();
        Reply { status, location: None, content_type: None, text: String::from_utf8(bytes.to_vec()).unwrap() }
    }
}

#[tokio::test]
async fn only_health_responds_without_credentials() {
    let api = guarded().await;
    let config = json!({ "name": "c", "config": { "connector.class": "FakeSource", "file": "/a" } });
    assert_eq!(api.ask("admin", "POST", "/connectors", config).await.status, 201);
    let routes = routes::API.iter().map(|route| (route.path, route.method.as_str()));
    let others = [
        ("/nothing", "GET"),
        ("/connectors", "OPTIONS"),
        ("/connectors", "HEAD"),
        ("/healthy", "GET"),
        ("/connectors/health", "GET"),
        ("/registry/subjects", "GET"),
        ("/registry/subjects/t/versions", "POST"),
    ];
    for (path, method) in routes.chain(others) {
        let asked = path.replace("{connector}", "c").replace("{task}", "0").replace(['{', '}'], "");
        let is_health = ["/health", "/health/live", "/health/ready"].contains(&path);
        for token in ["", "wrong"] {
            let reply = api.ask(token, method, &asked, json!({})).await;
            assert_eq!(reply.status, if is_health { 200 } else { 401 }, "{method} {asked}: {}", reply.text);
        }
    }
    assert!(api.herder.view().contains("c"));
    // Path tricks do not bypass authentication.
    for path in ["/health/../connectors", "/health/%2e%2e/connectors", "/health//connectors"] {
        assert_eq!(api.ask("", "GET", path, json!({})).await.status, 401, "{path}");
    }
}

#[tokio::test]
async fn each_role_has_only_its_permissions() {
    let api = guarded().await;
    let config = json!({ "connector.class": "FakeSource", "file": "/a" });
    let body = json!({ "name": "c", "config": config });
    for token in ["read", "operate"] {
        api.ask(token, "POST", "/connectors", body.clone()).await.is_error(403, "this needs admin");
    }
    assert_eq!(api.ask("admin", "POST", "/connectors", body).await.status, 201);
    assert_eq!(api.ask("read", "GET", "/connectors/c/config", json!({})).await.status, 200);
    api.ask("read", "PUT", "/connectors/c/pause", json!({})).await.is_error(403, "this needs operate");
    assert_eq!(api.ask("operate", "PUT", "/connectors/c/pause", json!({})).await.status, 202);
    api.ask("operate", "PUT", "/connectors/c/config", config).await.is_error(403, "this needs admin");
    let events = api.ask("read", "GET", "/v1/connectors/c/events", json!({})).await.text;
    assert!(
        events.contains("POST /connectors by admin") && events.contains("PUT /connectors/c/pause by operate"),
        "{events}"
    );
    assert_eq!(api.ask("admin", "DELETE", "/connectors/c", json!({})).await.status, 204);
}

#[tokio::test]
async fn passwords_are_not_shown_and_what_was_read_can_be_written() {
    let api = guarded().await;
    let config =
        json!({ "connector.class": "FakeSource", "file": "/a", "db.password": "hush", "x.password": "${file:/x:y}" });
    let made = api.ask("admin", "POST", "/connectors", json!({ "name": "c", "config": config })).await;
    assert_eq!((made.status, &made.json()["config"]["db.password"]), (201, &json!("[hidden]")), "{}", made.text);
    let seen = api.ask("admin", "GET", "/connectors/c/config", json!({})).await.json();
    assert_eq!((&seen["db.password"], &seen["x.password"]), (&json!("[hidden]"), &json!("${file:/x:y}")));
    let written = api.ask("admin", "PUT", "/connectors/c/config", seen.clone()).await;
    let patched = api.ask("admin", "PATCH", "/connectors/c/config", json!({ "db.password": "[hidden]" })).await;
    assert_eq!((written.status, patched.status), (200, 200), "{} {}", written.text, patched.text);
    assert_eq!(api.herder.view().describe("c").unwrap().config["db.password"], "hush");
    for path in [
        "/connectors/c",
        "/connectors/c/tasks",
        "/connectors?expand=info",
        "/v1/connectors/c/findings",
        "/v1/connectors/c/events",
    ] {
        let reply = api.ask("admin", "GET", path, json!({})).await;
        assert!(!reply.text.contains("hush"), "{path}: {}", reply.text);
    }
    for response in [written, patched] {
        assert!(!response.text.contains("hush"), "{}", response.text);
    }
    // A copy under another name would store the placeholder as its password.
    let copy =
        json!({ "name": "d", "config": { "connector.class": "FakeSource", "file": "/a", "db.password": "[hidden]" } });
    api.ask("admin", "POST", "/connectors", copy).await.is_error(400, "db.password is [hidden]");
}

#[tokio::test]
async fn only_an_admin_sees_the_salt_of_a_hash() {
    let api = guarded().await;
    let key = |salt: &str| format!("column.mask.hash.SHA-256.with.salt.{salt}");
    let config = json!({ "connector.class": "FakeSource", "file": "/a", key("hush"): "a" });
    assert_eq!(api.ask("admin", "PUT", "/connectors/c/config", config).await.status, 201);
    assert_eq!(api.ask("admin", "PATCH", "/connectors/c/config", json!({ key("hush 2"): "b" })).await.status, 200);
    assert_eq!(api.ask("admin", "GET", "/connectors/c/config", json!({})).await.json()[key("hush")], "a");

    for path in ["/connectors?expand=info", "/connectors/c", "/v1/connectors/c/definition", "/v1/connectors/c/history"]
    {
        for role in ["read", "operate"] {
            let reply = api.ask(role, "GET", path, json!({})).await;
            assert!(reply.text.contains(&key("[hidden 2]")) && !reply.text.contains("hush"), "{path}: {}", reply.text);
        }
    }

    let seen = api.ask("read", "GET", "/connectors/c/config", json!({})).await.json();
    api.ask("admin", "PUT", "/connectors/c/config", seen).await.is_error(400, "provide the actual salt");
}

#[tokio::test]
async fn the_marker_of_a_secret_is_not_stored_without_users_either() {
    let api = Api::new().await;
    let config = json!({ "connector.class": "FakeSource", "file": "/a", "db.password": "hush" });
    assert_eq!(api.call("PUT", "/connectors/c/config", config).await.status, 201);
    let mut earlier = api.get("/v1/connectors/c/history").await.json()["versions"][0]["config"].clone();
    assert_eq!(earlier["db.password"], "[hidden]");
    assert_eq!(api.call("PUT", "/connectors/c/config", earlier.clone()).await.status, 200);
    assert_eq!(api.herder.view().describe("c").unwrap().config["db.password"], "hush");
    earlier["name"] = json!("d");
    api.call("PUT", "/connectors/d/config", earlier).await.is_error(400, "db.password is [hidden]");
    let from_a_log = json!({ "db.url": "jdbc:mysql://h/d?password=[hidden]" });
    api.call("PATCH", "/connectors/c/config", from_a_log).await.is_error(400, "db.url contains [hidden]");
}
