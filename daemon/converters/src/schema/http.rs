//! A registry that answers over HTTP: Confluent's, Apicurio's, or that of another Levada.

use super::registry::{Known, Registry};
use crate::ConvertError;
use levada_connector_api::{Config, config::Secret};
use levada_env::blocking::block_on;
use levada_http::{
    Auth, Call, CallError, ClientSettings, HttpClient, HttpResponse, Method, Redirects, StoreFile, TlsSettings, Url,
    header::{ACCEPT, CONTENT_TYPE, HeaderMap, HeaderValue},
    shown,
};
use levada_registry::{Content, Reference};
use serde_json::{Map, Value as Json, json};
use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Largest answer that is read.
const LARGEST: usize = 16 << 20;
/// Schemas that one schema may use, those that they use included (invariant 9).
const MOST_REFERENCES: usize = 1000;
const TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// See the module's documentation.
pub(super) struct HttpRegistry {
    servers: Vec<(Url, HttpClient)>,
    /// The server that answered last.
    last: AtomicUsize,
    runtime: Option<tokio::runtime::Handle>,
}

impl HttpRegistry {
    /// For one or more addresses, which are tried in turn.
    pub(super) fn new(
        urls: &str,
        config: &Config,
        runtime: Option<tokio::runtime::Handle>,
    ) -> Result<Self, ConvertError> {
        let mut servers = Vec::new();
        for text in urls.split(',').map(str::trim).filter(|text| !text.is_empty()) {
            let wrong = |cause: String| ConvertError::new(format!("schema.registry.url can't be used: {cause}"));
            let mut url = Url::parse(text).map_err(|cause| wrong(cause.to_string()))?;
            if !matches!(url.scheme(), "http" | "https") || url.host_str().is_none() {
                return Err(wrong("it must be a list of addresses as http://HOST:PORT".to_owned()));
            }
            let auth = auth_of(&url, config)?;
            // The login goes into a header; nobody shall see it in a text.
            let _ = (url.set_username(""), url.set_password(None));
            let settings = ClientSettings {
                connect_timeout: CONNECT_TIMEOUT,
                request_timeout: REQUEST_TIMEOUT,
                proxy: None,
                tls: tls_of(config),
                auth,
                redirects: Redirects::KeepingTheBody,
            };
            servers.push((url, HttpClient::new(&settings).map_err(|error| ConvertError::new(error.to_string()))?));
        }
        Ok(Self { servers, last: AtomicUsize::new(0), runtime })
    }

    /// The answer of the first server that gives one. Whatever is no refusal of the question itself may pass.
    fn ask(
        &self,
        method: &Method,
        path: &[&str],
        query: &[(&str, &str)],
        body: Option<&Json>,
    ) -> Result<Json, ConvertError> {
        let Some(runtime) = &self.runtime else {
            return Err(ConvertError::new("no async runtime for registry requests"));
        };
        let (mut failures, first) = (Vec::new(), self.last.load(Ordering::Relaxed));
        for turn in 0..self.servers.len() {
            let at = (first + turn) % self.servers.len();
            let Some((base, client)) = self.servers.get(at) else { continue };
            let call = call_to(base, method, path, query, body);
            let place = shown(&call.url);
            match block_on(runtime, client.call(&call, LARGEST)) {
                Ok(answer) if is_final(answer.status.as_u16(), &answer.body, path) => {
                    self.last.store(at, Ordering::Relaxed);
                    return read(&answer, &place);
                }
                Ok(answer) => failures.push(format!("{place} responded with {}", answer.text())),
                Err(CallError::NoAnswer(text) | CallError::Credentials(text)) => failures.push(text),
            }
        }
        Err(ConvertError::retriable(format!("the schema registry does not respond: {}", failures.join("; "))))
    }

    fn known(&self, answer: &Json, id: Option<i32>, version: Option<i32>) -> Result<Known, ConvertError> {
        let object = answer.as_object().ok_or_else(|| unexpected("an object"))?;
        let number = |key: &str| object.get(key).and_then(Json::as_i64).and_then(|number| i32::try_from(number).ok());
        let content = Content::from_json(object).ok_or_else(|| unexpected("a schema of a known type"))?;
        let id = id.or_else(|| number("id")).ok_or_else(|| unexpected("an id"))?;
        let guid = object.get("guid").and_then(Json::as_str).map_or_else(|| content.guid(), str::to_owned);
        let references = self.resolve(&content.references)?;
        Ok(Known { id, guid, version: version.or_else(|| number("version")), content, references })
    }

    /// The schemas that a schema uses, each once and behind those that it uses itself.
    fn resolve(&self, references: &[Reference]) -> Result<Vec<(Reference, Content)>, ConvertError> {
        let mut found: Vec<(Reference, Content)> = Vec::new();
        let mut open: Vec<(Reference, Option<Content>)> =
            references.iter().rev().map(|it| (it.clone(), None)).collect();
        while let Some((reference, content)) = open.pop() {
            if found.iter().any(|(known, _)| *known == reference) {
                continue;
            }
            if let Some(content) = content {
                found.push((reference, content));
                continue;
            }
            if open.len() + found.len() > MOST_REFERENCES {
                return Err(ConvertError::new(format!("the schema uses more than {MOST_REFERENCES} others")));
            }
            let version = reference.version.to_string();
            let path = ["subjects", &reference.subject, "versions", &version];
            let answer = self.ask(&Method::GET, &path, &[("deleted", "true")], None)?;
            let content = answer.as_object().and_then(Content::from_json).ok_or_else(|| unexpected("a schema"))?;
            let inner: Vec<_> = content.references.iter().rev().map(|it| (it.clone(), None)).collect();
            open.push((reference, Some(content)));
            open.extend(inner);
        }
        Ok(found)
    }
}

/// Whether no other server, and no later moment, would answer otherwise. A login that is refused says nothing about the
/// record: it is waited out, and shown, until somebody mends it.
/// The same holds for an answer that no registry gave, such as the 404 of a proxy whose registry is away.
fn is_final(status: u16, body: &[u8], path: &[&str]) -> bool {
    let json: Option<Json> = serde_json::from_slice(body).ok();
    let code = json.as_ref().and_then(|json| json.get("error_code"));
    match (status, path) {
        (401 | 403 | 407 | 408 | 425 | 429 | 500.., _) => false,
        (200..300, _) => json.is_some(),
        // Some registries lack these two routes.
        (_, ["schemas", "ids", _, "versions"]) => true,
        (_, ["schemas", "guids", _]) => code.is_some(),
        // A missing subject or schema has a longer code. A plain 404 is a wrong path, or a registry that is off.
        _ => code.is_some_and(|code| code.as_u64() != Some(404)),
    }
}

fn read(answer: &HttpResponse, place: &str) -> Result<Json, ConvertError> {
    let json: Option<Json> = serde_json::from_slice(&answer.body).ok();
    match json {
        Some(json) if answer.status.is_success() => Ok(json),
        Some(json) if json.get("error_code").is_some() => {
            let message = json.get("message").and_then(Json::as_str).unwrap_or_default();
            let code = json.get("error_code").map(Json::to_string).unwrap_or_default();
            Err(ConvertError::new(format!("{message} (error {code} of {place})")))
        }
        _ => Err(ConvertError::new(format!("{place} is not a schema registry: it responds with {}", answer.text()))),
    }
}

fn unexpected(wanted: &str) -> ConvertError {
    ConvertError::new(format!("the schema registry's response is not {wanted}"))
}

fn call_to(base: &Url, method: &Method, path: &[&str], query: &[(&str, &str)], body: Option<&Json>) -> Call {
    let mut url = base.clone();
    if let Ok(mut segments) = url.path_segments_mut() {
        segments.pop_if_empty().extend(path);
    }
    if !query.is_empty() {
        url.query_pairs_mut().extend_pairs(query);
    }
    let mut headers = HeaderMap::new();
    headers.insert(ACCEPT, HeaderValue::from_static(TYPE));
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(TYPE));
    Call { method: method.clone(), url, headers, body: body.map(Json::to_string).unwrap_or_default().into() }
}

/// A key of the converter's own, or with the prefix that Confluent's clients take too.
fn own<'a>(config: &'a Config, key: &str) -> Option<&'a str> {
    let value = config.get(key).or_else(|| config.get(&format!("schema.registry.{key}")))?;
    Some(value.trim()).filter(|value| !value.is_empty())
}

fn auth_of(url: &Url, config: &Config) -> Result<Auth, ConvertError> {
    let secret = |text: &str| Secret::from(text.to_owned());
    let missing = |key: &str, of: &str| ConvertError::new(format!("{key} is missing; {of} needs it"));
    if let Some(source) = own(config, "bearer.auth.credentials.source") {
        if source != "STATIC_TOKEN" {
            let text = format!("bearer.auth.credentials.source is \"{source}\"; only STATIC_TOKEN is supported");
            return Err(ConvertError::new(text));
        }
        let token = own(config, "bearer.auth.token").ok_or_else(|| missing("bearer.auth.token", source))?;
        return Ok(Auth::bearer(&secret(token)));
    }
    match own(config, "basic.auth.credentials.source").unwrap_or("URL") {
        "URL" if url.username().is_empty() => Ok(Auth::None),
        "URL" => {
            let plain = |text: &str| percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned();
            let password = plain(url.password().unwrap_or_default());
            Ok(Auth::basic(&plain(url.username()), &secret(&password)))
        }
        "USER_INFO" => {
            let info =
                own(config, "basic.auth.user.info").ok_or_else(|| missing("basic.auth.user.info", "USER_INFO"))?;
            let (user, password) = info.split_once(':').unwrap_or((info, ""));
            Ok(Auth::basic(user, &secret(password)))
        }
        other => {
            let text = format!("basic.auth.credentials.source is \"{other}\"; it must be URL or USER_INFO");
            Err(ConvertError::new(text))
        }
    }
}

fn tls_of(config: &Config) -> TlsSettings {
    let store = |key: &'static str, password: &str| {
        let password = config.get(password).map(|password| Secret::from(password.clone()));
        StoreFile::given(key, config.get(key), password.as_ref())
    };
    TlsSettings {
        trust_all: false,
        truststore: store("schema.registry.ssl.truststore.location", "schema.registry.ssl.truststore.password"),
        keystore: store("schema.registry.ssl.keystore.location", "schema.registry.ssl.keystore.password"),
    }
}

/// A schema in a request.
fn request(content: &Content) -> Json {
    let mut object = Map::new();
    content.write(&mut object);
    Json::Object(object)
}

impl Registry for HttpRegistry {
    fn register(&self, subject: &str, content: &Content, normalize: bool) -> Result<Known, ConvertError> {
        let (path, normalize) = (["subjects", subject, "versions"], normalize.to_string());
        let answer = self.ask(&Method::POST, &path, &[("normalize", &normalize)], Some(&request(content)))?;
        // Older registries answer with the id alone.
        let mut known = json!({ "id": answer.get("id"), "guid": answer.get("guid"), "version": answer.get("version") });
        // A new version inherits the rules of the one before it.
        known["ruleSet"] = answer.get("ruleSet").cloned().unwrap_or_default();
        if let (Some(known), Json::Object(schema)) = (known.as_object_mut(), request(content)) {
            known.extend(schema);
        }
        self.known(&known, None, None)
    }

    fn look_up(&self, subject: &str, content: &Content, normalize: bool) -> Result<Known, ConvertError> {
        let normalize = normalize.to_string();
        let answer =
            self.ask(&Method::POST, &["subjects", subject], &[("normalize", &normalize)], Some(&request(content)))?;
        self.known(&answer, None, None)
    }

    fn latest(&self, subject: &str) -> Result<Known, ConvertError> {
        let answer = self.ask(&Method::GET, &["subjects", subject, "versions", "latest"], &[], None)?;
        self.known(&answer, None, None)
    }

    fn by_id(&self, id: i32, subject: &str) -> Result<Known, ConvertError> {
        let number = id.to_string();
        let answer = self.ask(&Method::GET, &["schemas", "ids", &number], &[("subject", subject)], None)?;
        // Its version is good to have; some registries do not tell it.
        let versions = match self.ask(&Method::GET, &["schemas", "ids", &number, "versions"], &[], None) {
            Err(error) if error.retriable => return Err(error),
            versions => versions.unwrap_or_default(),
        };
        let of_subject = |entry: &&Json| entry.get("subject").and_then(Json::as_str) == Some(subject);
        let version = versions
            .as_array()
            .into_iter()
            .flatten()
            .filter(of_subject)
            .filter_map(|it| it.get("version")?.as_i64())
            .max();
        self.known(&answer, Some(id), version.and_then(|version| i32::try_from(version).ok()))
    }

    fn by_guid(&self, guid: &str) -> Result<Known, ConvertError> {
        let answer = self.ask(&Method::GET, &["schemas", "guids", guid], &[], None)?;
        self.known(&answer, Some(answer.get("id").and_then(Json::as_i64).unwrap_or(0) as i32), None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_registrys_own_refusal_fails_a_record() {
        for (status, body, expected) in [
            (200, r#"{"schema": "{}"}"#, true),
            (404, r#"{"error_code": 40403}"#, true),
            (409, r#"{"error_code": 409}"#, true),
            (404, "404 page not found", false),
            (404, r#"{"error_code": 404}"#, false),
            (200, "<html>maintenance</html>", false),
            (401, r#"{"error_code": 40101}"#, false),
            (500, r#"{"error_code": 50001}"#, false),
        ] {
            assert_eq!(is_final(status, body.as_bytes(), &["schemas", "ids", "1"]), expected, "{status} {body}");
        }
        assert!(is_final(404, b"", &["schemas", "ids", "1", "versions"]));
    }
}
