//! What both dialects come to.

use super::{
    aiven::AivenConfig,
    confluent::ConfluentConfig,
    own::{Compression, OwnKeys},
};
use crate::{
    client::headers,
    sink::{body::Replacement, reporter::Reporter, template::Template},
};
use levada_connector_api::{Config, ConfigDef, ConnectorConfig, ConnectorError, Result};
use levada_http::{
    Auth, ClientAuthentication, ClientSettings, OauthSettings, ProxySettings, Redirects, StatusRanges, StoreFile,
    TlsSettings,
};
use reqwest::{
    Method, Url,
    header::{CONTENT_TYPE, HeaderMap, HeaderValue},
};
use std::time::Duration;

/// Whose keys a configuration has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// `io.confluent.connect.http.HttpSinkConnector`.
    Confluent,
    /// `io.aiven.kafka.connect.http.HttpSinkConnector`.
    Aiven,
}

/// What becomes of a record without a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NullBehavior {
    /// It is left out.
    Ignore,
    /// It is left out, with a line in the log.
    Log,
    /// It is a bad record.
    Fail,
    /// A DELETE request.
    Delete,
}

/// What becomes of a record that the server refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorBehavior {
    /// The connector's error handling decides.
    Fail,
    /// It is left out, with a line in the log.
    Log,
    /// It is left out.
    Ignore,
}

/// How records become one body.
#[derive(Clone, Debug)]
pub(crate) struct BatchSettings {
    /// Most records.
    pub max: usize,
    /// Before the first one.
    pub prefix: String,
    /// Behind the last one.
    pub suffix: String,
    /// Between two.
    pub separator: String,
    /// Only records with the same text go together.
    pub group: Option<Template>,
}

/// How often a request is tried again, and when.
#[derive(Clone, Debug)]
pub(crate) struct Retries {
    /// Most tries after the first.
    pub max: u32,
    /// First wait.
    pub backoff: Duration,
    /// Whether waits grow and are spread.
    pub growing: bool,
    /// Answers after which it is tried again.
    pub on: StatusRanges,
    /// After the last try records wait so long, and all begins anew.
    pub redeliver: Option<Duration>,
}

/// What a sink task works by.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// Where records go.
    pub url: Template,
    /// Method for records with a value.
    pub method: Method,
    /// Headers of all requests.
    pub headers: HeaderMap,
    /// Whether bodies are JSON.
    pub json: bool,
    /// Whether a value that is neither text nor structured is refused.
    pub strict: bool,
    /// Whether decimals are numbers in JSON.
    pub numeric_decimals: bool,
    /// Replacements in the text of a record.
    pub replacements: Vec<Replacement>,
    /// Records without a value.
    pub on_null: NullBehavior,
    /// Refused records.
    pub on_error: ErrorBehavior,
    /// Batches.
    pub batch: BatchSettings,
    /// Tries.
    pub retries: Retries,
    /// Most requests under way.
    pub max_in_flight: usize,
    /// Whether requests name their records.
    pub idempotency_key: bool,
    /// Whether bodies are packed.
    pub gzip: bool,
    /// Result and error topics.
    pub reporter: Reporter,
    /// The client.
    pub client: ClientSettings,
}

/// Answers that another try may mend.
const PASSING: &str = "408,425,429,500,502-504";

impl Dialect {
    /// The keys.
    pub(crate) fn config_def(self) -> ConfigDef {
        match self {
            Self::Confluent => ConfluentConfig::config_def(),
            Self::Aiven => AivenConfig::config_def(),
        }
    }
}

fn wrong(key: &str, reason: impl std::fmt::Display) -> ConnectorError {
    ConnectorError::config(format!("{key}: {reason}"))
}

/// A value with the blanks and line breaks that it was given.
fn untrimmed(config: &Config, key: &str, default: &str) -> String {
    config.get(key).map_or(default, String::as_str).to_owned()
}

fn statuses(given: Option<&String>, default: &str) -> Result<StatusRanges> {
    let text = given.map_or(default, String::as_str);
    text.parse().map_err(|reason| wrong("retry.on.status.codes", reason))
}

impl Settings {
    /// Of a configuration in `dialect`.
    pub(crate) fn read(dialect: Dialect, config: &Config) -> Result<Self> {
        match dialect {
            Dialect::Confluent => Self::confluent(config, ConfluentConfig::parse(config)?),
            Dialect::Aiven => Self::aiven(config, AivenConfig::parse(config)?),
        }
    }

    fn confluent(config: &Config, keys: ConfluentConfig) -> Result<Self> {
        let template = |key, text: &str| Template::parse(text).map_err(|reason| wrong(key, reason));
        let json = keys.body_format.eq_ignore_ascii_case("json");
        let array = json && keys.batch_array;
        let mut all_headers =
            headers(keys.headers.split(&keys.header_separator)).map_err(|reason| wrong("headers", reason))?;
        if json && !all_headers.contains_key(CONTENT_TYPE) {
            all_headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        let client = ClientSettings {
            connect_timeout: keys.connect_timeout,
            request_timeout: keys.request_timeout,
            proxy: keys.connection.proxy(),
            tls: keys.connection.tls(),
            auth: keys.auth.auth()?,
            redirects: redirects(&keys.own),
        };
        let text = |key, default: &str, of_array: &str| {
            if array { of_array.to_owned() } else { untrimmed(config, key, default) }
        };
        Ok(Self {
            url: template("http.api.url", &keys.url)?,
            method: method(&keys.method)?,
            headers: all_headers,
            json,
            strict: false,
            numeric_decimals: false,
            replacements: Replacement::read(
                &untrimmed(config, "regex.patterns", ""),
                &untrimmed(config, "regex.replacements", ""),
                &keys.pattern_separator,
            )?,
            on_null: match keys.on_null.to_ascii_lowercase().as_str() {
                "delete" => NullBehavior::Delete,
                "log" => NullBehavior::Log,
                "fail" => NullBehavior::Fail,
                _ => NullBehavior::Ignore,
            },
            on_error: match keys.on_error.to_ascii_lowercase().as_str() {
                "log" => ErrorBehavior::Log,
                "ignore" => ErrorBehavior::Ignore,
                _ => ErrorBehavior::Fail,
            },
            batch: BatchSettings {
                max: usize::try_from(keys.batch_max).unwrap_or(1),
                prefix: text("batch.prefix", "", "["),
                suffix: text("batch.suffix", "", "]"),
                separator: text("batch.separator", ",", ","),
                group: Some(keys.batch_key.as_str())
                    .filter(|text| !text.is_empty())
                    .map(|text| template("batch.key.pattern", text))
                    .transpose()?,
            },
            retries: Retries {
                max: keys.max_retries.unsigned_abs(),
                backoff: keys.retry_backoff,
                growing: true,
                on: statuses(keys.retry_on.as_ref(), PASSING)?,
                redeliver: keys.own.redeliver,
            },
            max_in_flight: in_flight(&keys.own),
            idempotency_key: keys.own.idempotency_key,
            gzip: keys.own.compression == Compression::Gzip,
            reporter: keys.reporter.reporter(config.get("name").map_or("", String::as_str)),
            client,
        })
    }

    fn aiven(config: &Config, keys: AivenConfig) -> Result<Self> {
        let mut all_headers = headers(keys.additional.iter().map(String::as_str))
            .map_err(|reason| wrong("http.headers.additional", reason))?;
        if let Some(name) = all_headers.keys().find(|name| all_headers.get_all(*name).iter().count() > 1) {
            return Err(wrong("http.headers.additional", format!("header {name} is given twice")));
        }
        if let Some(kind) = keys.content_type.as_ref().filter(|kind| !kind.is_empty()) {
            let value = HeaderValue::from_str(kind);
            let value = value.map_err(|_| wrong("http.headers.content.type", "it is not a valid header value"))?;
            all_headers.insert(CONTENT_TYPE, value);
        }
        let (trusted, own) = (keys.truststore.as_ref(), keys.keystore.as_ref());
        let client = ClientSettings {
            connect_timeout: Duration::from_secs(u64::from(keys.timeout.unsigned_abs())),
            request_timeout: Duration::from_secs(u64::from(keys.timeout.unsigned_abs())),
            proxy: keys.proxy_host.clone().filter(|host| !host.is_empty()).map(|host| ProxySettings {
                host,
                port: u16::try_from(keys.proxy_port).ok().filter(|port| *port > 0).unwrap_or(8080),
                login: None,
            }),
            tls: TlsSettings {
                trust_all: keys.trust_all,
                truststore: StoreFile::given(
                    "http.ssl.truststore.location",
                    trusted,
                    keys.truststore_password.as_ref(),
                ),
                keystore: StoreFile::given("http.ssl.keystore.location", own, keys.keystore_password.as_ref()),
            },
            auth: aiven_auth(&keys)?,
            redirects: redirects(&keys.own),
        };
        let lines = "\n";
        let batch = if keys.batching {
            BatchSettings {
                max: usize::try_from(keys.batch_max).unwrap_or(1),
                prefix: untrimmed(config, "batch.prefix", ""),
                suffix: untrimmed(config, "batch.suffix", lines),
                separator: untrimmed(config, "batch.separator", lines),
                group: None,
            }
        } else {
            BatchSettings {
                max: 1,
                prefix: String::new(),
                suffix: String::new(),
                separator: String::new(),
                group: None,
            }
        };
        Ok(Self {
            url: Template::literal(&keys.url),
            method: Method::POST,
            headers: all_headers,
            json: false,
            strict: true,
            numeric_decimals: keys.decimals == "NUMERIC",
            replacements: Vec::new(),
            on_null: NullBehavior::Fail,
            on_error: ErrorBehavior::Fail,
            batch,
            retries: Retries {
                max: keys.max_retries.unsigned_abs(),
                backoff: keys.retry_backoff,
                growing: false,
                on: statuses(keys.retry_on.as_ref(), "400-")?,
                redeliver: keys.own.redeliver,
            },
            max_in_flight: in_flight(&keys.own),
            idempotency_key: keys.own.idempotency_key,
            gzip: keys.own.compression == Compression::Gzip,
            reporter: Reporter::default(),
            client,
        })
    }
}

fn redirects(own: &OwnKeys) -> Redirects {
    if own.redirect_follow { Redirects::KeepingTheBody } else { Redirects::None }
}

fn in_flight(own: &OwnKeys) -> usize {
    usize::try_from(own.max_in_flight).unwrap_or(1).max(1)
}

fn method(text: &str) -> Result<Method> {
    Method::from_bytes(text.to_ascii_uppercase().as_bytes()).map_err(|cause| wrong("request.method", cause))
}

fn aiven_auth(keys: &AivenConfig) -> Result<Auth> {
    let secret = |given: &Option<_>| Option::clone(given).unwrap_or_default();
    match keys.auth_type.to_ascii_lowercase().as_str() {
        "static" => Ok(Auth::Header(reqwest::header::AUTHORIZATION, secret(&keys.authorization))),
        "oauth2" => {
            let url = Url::parse(keys.token_url.as_deref().unwrap_or_default());
            let mut form = vec![(keys.grant_field.clone(), keys.grant.clone())];
            form.extend(keys.scope.clone().filter(|scope| !scope.is_empty()).map(|scope| ("scope".to_owned(), scope)));
            Ok(Auth::Oauth(Box::new(OauthSettings {
                url: url.map_err(|cause| wrong("oauth2.access.token.url", cause))?,
                form,
                client_id: (keys.id_field.clone(), keys.client_id.clone().unwrap_or_default()),
                client_secret: (keys.secret_field.clone(), secret(&keys.client_secret)),
                authentication: if keys.client_mode.eq_ignore_ascii_case("url") {
                    ClientAuthentication::Form
                } else {
                    ClientAuthentication::Header
                },
                token_field: keys.token_field.clone(),
                renew_on: keys
                    .renew_on
                    .parse()
                    .map_err(|reason| wrong("oauth2.token.renew.on.status.codes", reason))?,
            })))
        }
        _ => Ok(Auth::None),
    }
}
