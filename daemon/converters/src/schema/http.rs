//! An external registry over HTTP: Confluent's, Apicurio's, or that of another Levada cluster.

use super::registry::{Known, Registry};
use crate::ConvertError;
use levada_connector_api::{Config, config::Secret};
use levada_env::blocking::block_on;
use levada_http::{
    Auth, Call, CallError, ClientSettings, HttpClient, HttpResponse, Method, Redirects, StoreFile, TlsSettings, Url,
    header::{ACCEPT, CONTENT_TYPE, HeaderMap, HeaderValue},
    shown,
};
use levada_registry_client::{
    MAX_REFERENCES, MAX_RESPONSE_BYTES, MEDIA_TYPE, Request, ResolveError, Response, Route, resolve_references,
};
use levada_schema_registry::{Content, Reference};
use serde_json::{Map, Value as Json, json};
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Carries the requests of an [`HttpRegistry`].
pub trait RegistryTransport: Send + Sync {
    /// Blocks until it has the body of a successful response. The error is retriable unless the registry rejected the request.
    fn send(&self, route: Route<'_>, query: &[(&str, &str)]) -> Result<Json, ConvertError>;
}

/// A registry that is reached through its REST API.
pub struct HttpRegistry {
    transport: Arc<dyn RegistryTransport>,
}

/// The one or more URLs of a registry.
pub(super) struct Servers {
    clients: Vec<(Url, HttpClient)>,
    /// The index of the server that responded last.
    last: AtomicUsize,
    runtime: Option<tokio::runtime::Handle>,
}

impl Servers {
    /// `urls` is a comma-separated list of servers, which are tried in turn.
    pub(super) fn new(
        urls: &str,
        config: &Config,
        runtime: Option<tokio::runtime::Handle>,
    ) -> Result<Self, ConvertError> {
        let mut clients = Vec::new();
        for text in urls.split(',').map(str::trim).filter(|text| !text.is_empty()) {
            let wrong = |cause: String| ConvertError::new(format!("schema.registry.url can't be used: {cause}"));
            let mut url = Url::parse(text).map_err(|cause| wrong(cause.to_string()))?;
            if !matches!(url.scheme(), "http" | "https") || url.host_str().is_none() {
                return Err(wrong("it must be a list of addresses as http://HOST:PORT".to_owned()));
            }
            let auth = auth_of(&url, config)?;
            // The credentials go into a header. Remove them from the URL, so that no message shows them.
            let _ = (url.set_username(""), url.set_password(None));
            let settings = ClientSettings {
                connect_timeout: CONNECT_TIMEOUT,
                request_timeout: REQUEST_TIMEOUT,
                proxy: None,
                tls: tls_of(config),
                auth,
                redirects: Redirects::KeepingTheBody,
            };
            clients.push((url, HttpClient::new(&settings).map_err(|error| ConvertError::new(error.to_string()))?));
        }
        Ok(Self { clients, last: AtomicUsize::new(0), runtime })
    }
}

impl RegistryTransport for Servers {
    /// Returns the first final response of any server. If there is none, the error is retriable.
    fn send(&self, route: Route<'_>, query: &[(&str, &str)]) -> Result<Json, ConvertError> {
        let Some(runtime) = &self.runtime else {
            return Err(ConvertError::new("no async runtime for registry requests"));
        };
        let (mut failures, first) = (Vec::new(), self.last.load(Ordering::Relaxed));
        for turn in 0..self.clients.len() {
            let at = (first + turn) % self.clients.len();
            let Some((base, client)) = self.clients.get(at) else { continue };
            let mut call = http_call(Request::new(base, route, query));
            if matches!(route, Route::SetLevel(..)) {
                call.method = Method::PUT;
            }
            let place = shown(&call.url);
            match block_on(runtime, client.call(&call, MAX_RESPONSE_BYTES)) {
                Ok(raw) => {
                    let decoded = Response::new(raw.status.as_u16(), &raw.body);
                    if decoded.is_final(route) {
                        self.last.store(at, Ordering::Relaxed);
                        return body_of(decoded, &raw, &place);
                    }
                    failures.push(format!("{place} responded with {}", raw.text()));
                }
                Err(CallError::NoResponse(text) | CallError::Credentials(text)) => failures.push(text),
            }
        }
        Err(ConvertError::retriable(format!("the schema registry does not respond: {}", failures.join("; "))))
    }
}

impl HttpRegistry {
    /// A registry whose requests `transport` carries.
    pub fn new(transport: Arc<dyn RegistryTransport>) -> Self {
        Self { transport }
    }

    fn known(&self, json: &Json, id: Option<i32>, version: Option<i32>) -> Result<Known, ConvertError> {
        let object = json.as_object().ok_or_else(|| unexpected("an object"))?;
        let number = |key: &str| object.get(key).and_then(Json::as_i64).and_then(|number| i32::try_from(number).ok());
        let content = Content::from_json(object).ok_or_else(|| unexpected("a schema of a known type"))?;
        let id = id.or_else(|| number("id")).ok_or_else(|| unexpected("an id"))?;
        let guid = object.get("guid").and_then(Json::as_str).map_or_else(|| content.guid(), str::to_owned);
        let references = self.resolve(&content.references)?;
        Ok(Known { id, guid, version: version.or_else(|| number("version")), content, references })
    }

    /// Fetches each referenced schema once, and orders it after its own references.
    fn resolve(&self, references: &[Reference]) -> Result<Vec<(Reference, Content)>, ConvertError> {
        let fetch = |reference: &Reference| {
            let version = reference.version.to_string();
            let json = self.transport.send(Route::Version(&reference.subject, &version), &[("deleted", "true")])?;
            let content = json.as_object().and_then(Content::from_json).ok_or_else(|| unexpected("a schema"))?;
            let inner = content.references.clone();
            Ok((content, inner))
        };
        resolve_references(references.to_vec(), Reference::clone, fetch).map_err(|error| match error {
            ResolveError::TooMany => ConvertError::new(format!("the schema uses more than {MAX_REFERENCES} others")),
            ResolveError::Fetch(error) => error,
        })
    }
}

fn http_call(Request { url, body }: Request) -> Call {
    let headers = HeaderMap::from_iter([ACCEPT, CONTENT_TYPE].map(|name| (name, HeaderValue::from_static(MEDIA_TYPE))));
    let method = if body.is_some() { Method::POST } else { Method::GET };
    Call { method, url, headers, body: body.unwrap_or_default().into() }
}

/// The body of a final response, or the error that it reports.
fn body_of(decoded: Response, raw: &HttpResponse, place: &str) -> Result<Json, ConvertError> {
    match (decoded.error_code().map(Json::to_string), decoded) {
        (_, Response { status: 200..300, json: Some(json) }) => Ok(json),
        (Some(code), decoded) => {
            Err(ConvertError::new(format!("{} (error {code} of {place})", decoded.message().unwrap_or_default())))
        }
        _ => Err(ConvertError::new(format!("{place} is not a schema registry: it responds with {}", raw.text()))),
    }
}

fn unexpected(wanted: &str) -> ConvertError {
    ConvertError::new(format!("the schema registry's response is not {wanted}"))
}

/// Reads a key with or without the prefix `schema.registry.`, as Confluent's clients do.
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

/// The request body for a schema.
fn request(content: &Content) -> Json {
    let mut object = Map::new();
    content.write(&mut object);
    Json::Object(object)
}

impl Registry for HttpRegistry {
    fn register(&self, subject: &str, content: &Content, normalize: bool) -> Result<Known, ConvertError> {
        let json = self
            .transport
            .send(Route::Register(subject, &request(content)), &[("normalize", &normalize.to_string())])?;
        // Older registries return only the id.
        let mut known = json!({ "id": json.get("id"), "guid": json.get("guid"), "version": json.get("version") });
        // A new version inherits the rules of the one before it.
        known["ruleSet"] = json.get("ruleSet").cloned().unwrap_or_default();
        if let (Some(known), Json::Object(schema)) = (known.as_object_mut(), request(content)) {
            known.extend(schema);
        }
        self.known(&known, None, None)
    }

    fn look_up(&self, subject: &str, content: &Content, normalize: bool) -> Result<Known, ConvertError> {
        let json =
            self.transport.send(Route::LookUp(subject, &request(content)), &[("normalize", &normalize.to_string())])?;
        self.known(&json, None, None)
    }

    fn latest(&self, subject: &str) -> Result<Known, ConvertError> {
        let json = self.transport.send(Route::Version(subject, "latest"), &[])?;
        self.known(&json, None, None)
    }

    fn version(&self, subject: &str, version: i32) -> Result<Known, ConvertError> {
        let json = self.transport.send(Route::Version(subject, &version.to_string()), &[])?;
        self.known(&json, None, None)
    }

    fn by_id(&self, id: i32, subject: &str) -> Result<Known, ConvertError> {
        let json = self.transport.send(Route::ById(id.into()), &[("subject", subject)])?;
        // The version is optional, because some registries do not report it.
        let versions = match self.transport.send(Route::VersionsOfId(id.into()), &[]) {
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
        self.known(&json, Some(id), version.and_then(|version| i32::try_from(version).ok()))
    }

    fn relax(&self, subject: &str) -> Result<(), ConvertError> {
        match self.transport.send(Route::Level(subject), &[]) {
            Err(error) if !error.retriable => {
                self.transport.send(Route::SetLevel(subject, &json!({ "compatibility": "NONE" })), &[]).map(drop)
            }
            own => own.map(drop),
        }
    }

    fn by_guid(&self, guid: &str) -> Result<Known, ConvertError> {
        let json = self.transport.send(Route::ByGuid(guid), &[])?;
        self.known(&json, Some(json.get("id").and_then(Json::as_i64).unwrap_or(0) as i32), None)
    }
}
