//! The properties of Java's `RESTCatalog`: address, authentication, headers and TLS.

use crate::{
    catalog::{
        client::Signing,
        google::{self, GoogleAuth},
    },
    storage::{OwnAccess, PropertyReader, assume_role, credential_source, region, session_keys},
};
use levada_connector_api::config::Secret;
use levada_http::{
    Auth, ClientAuthentication, ClientSettings, OauthSettings, Redirects, StoreFile, TlsSettings, Url,
    header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue},
};
use std::time::Duration;

const DELEGATION: &str = "x-iceberg-access-delegation";
const MAX_TIMEOUT_MS: u64 = 3_600_000;

/// How to reach a REST catalog. The server can change none of the credentials, nor where they are exchanged for a token.
#[derive(Clone, Debug)]
pub(in crate::catalog) struct RestSettings {
    pub(super) uri: Url,
    pub(super) warehouse: Option<String>,
    pub(super) headers: HeaderMap,
    pub(super) client: ClientSettings,
    pub(super) google: Option<GoogleAuth>,
    pub(in crate::catalog) signing: Option<Signing>,
}

impl RestSettings {
    /// `None` only after an error.
    pub(in crate::catalog) fn read(reader: &mut PropertyReader<'_>) -> Option<Self> {
        if reader.text("uri").is_none() {
            reader.require("uri", "set it to the catalog's address, such as http://HOST:8181");
        }
        let uri = url(reader, "uri")?;
        // Mark these properties as used. They are evaluated later, once the server's properties are known.
        let _ = (reader.text("prefix"), reader.text("namespace-separator"));
        let kind = reader.choice("rest.auth.type", &["none", "basic", "oauth2", "sigv4", "google", google::MANAGER]);
        let google = matches!(kind, Some("google" | google::MANAGER)).then(|| GoogleAuth::read(reader, &uri));
        let signing = (reader.flag("rest.sigv4-enabled") || kind == Some("sigv4")).then(|| signing(reader));
        let mut headers = headers(reader);
        let auth = match (kind, headers.remove(AUTHORIZATION)) {
            _ if google.is_some() => Auth::None,
            (_, Some(value)) => {
                Auth::Header(AUTHORIZATION, String::from_utf8_lossy(value.as_bytes()).into_owned().into())
            }
            (Some("none"), None) => Auth::None,
            (Some("basic"), None) => basic(reader),
            (_, None) => oauth(reader, &uri, kind == Some("oauth2")),
        };
        // Request vended credentials only if none are configured, because a catalog that cannot vend them may reject
        // the request.
        if !OwnAccess::has_credentials(reader) {
            headers.entry(DELEGATION).or_insert(HeaderValue::from_static("vended-credentials"));
        }
        if headers.get(DELEGATION).is_some_and(|value| value.is_empty() || value == "none") {
            headers.remove(DELEGATION);
        }
        let mut timeout =
            |name, default| Duration::from_millis(reader.number(name, 1..=MAX_TIMEOUT_MS).unwrap_or(default));
        let client = ClientSettings {
            connect_timeout: timeout("rest.client.connection-timeout-ms", 10_000),
            request_timeout: timeout("rest.client.socket-timeout-ms", 60_000),
            proxy: None,
            tls: TlsSettings {
                trust_all: false,
                truststore: store(reader, "iceberg.catalog.ssl.truststore.location", "ssl.truststore"),
                keystore: store(reader, "iceberg.catalog.ssl.keystore.location", "ssl.keystore"),
            },
            auth,
            // A signed request cannot follow a redirect, because the signature covers the path.
            // Google's token goes only to addresses that were checked.
            redirects: if signing.is_some() || google.is_some() { Redirects::None } else { Redirects::KeepingTheBody },
        };
        Some(Self { uri, warehouse: reader.owned("warehouse"), headers, client, google, signing })
    }
}

/// An HTTP address without credentials.
pub(super) fn url(reader: &mut PropertyReader<'_>, name: &str) -> Option<Url> {
    let given = reader.text(name)?;
    match Url::parse(given).ok().filter(|url| matches!(url.scheme(), "http" | "https")) {
        Some(url) if url.username().is_empty() && url.password().is_none() => return Some(url),
        _ if given.contains('@') => reader.reject_secret(
            name,
            "remove the user and password; use iceberg.catalog.credential, or rest.auth.type=basic with \
             rest.auth.basic.username and rest.auth.basic.password",
        ),
        _ => reader.reject(name, "use http://HOST:PORT/PATH or https://HOST:PORT/PATH"),
    }
    None
}

/// The `header.NAME` properties.
pub(super) fn headers(reader: &mut PropertyReader<'_>) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in reader.prefixed("header.") {
        let added =
            HeaderName::try_from(name).ok().zip(HeaderValue::from_str(value).ok()).and_then(|(name, mut value)| {
                value.set_sensitive(true);
                headers.try_insert(name, value).ok()
            });
        if added.is_none() {
            reader.reject_secret(&format!("header.{name}"), "the name or the value is not valid in an HTTP header");
        }
    }
    headers
}

fn store(reader: &mut PropertyReader<'_>, key: &'static str, group: &str) -> Option<StoreFile> {
    let (file, password) = (reader.owned(&format!("{group}.location")), reader.secret(&format!("{group}.password")));
    StoreFile::given(key, file.as_ref(), password.as_ref())
}

fn signing(reader: &mut PropertyReader<'_>) -> Signing {
    Signing {
        service: reader.owned("rest.signing-name").unwrap_or_else(|| "execute-api".to_owned()),
        region: reader.owned("rest.signing-region").unwrap_or_else(|| region(reader)),
        credentials: credential_source(session_keys(reader, "rest")),
        role: assume_role(reader),
        key_group: "rest",
    }
}

fn basic(reader: &mut PropertyReader<'_>) -> Auth {
    let user = reader.text("rest.auth.basic.username");
    if user.is_none() {
        reader.require("rest.auth.basic.username", "rest.auth.type=basic needs it");
    }
    Auth::basic(user.unwrap_or_default(), &reader.secret("rest.auth.basic.password").unwrap_or_default())
}

/// Configures OAuth. `credential` takes precedence over `token`, because a static token cannot be renewed.
fn oauth(reader: &mut PropertyReader<'_>, uri: &Url, is_required: bool) -> Auth {
    let Some(credential) = reader.text("credential") else {
        let token = reader.secret("token");
        if token.is_none() && is_required {
            reader.require("credential", "rest.auth.type=oauth2 needs ID:SECRET here, or iceberg.catalog.token");
        }
        return token.as_ref().map_or(Auth::None, Auth::bearer);
    };
    let below = |path: &str| {
        let mut url = uri.clone();
        url.set_path(&format!("{}/{}", uri.path().trim_end_matches('/'), path.trim_start_matches('/')));
        url
    };
    let endpoint = match reader.text("oauth2-server-uri") {
        None => below("v1/oauth/tokens"),
        Some(path) if !path.contains(':') => below(path),
        Some(_) => url(reader, "oauth2-server-uri").unwrap_or_else(|| uri.clone()),
    };
    let (id, secret) = credential.split_once(':').unwrap_or(("", credential));
    let scope = reader.owned("scope").unwrap_or_else(|| "catalog".to_owned());
    let mut settings =
        OauthSettings::client_credentials(endpoint, id.to_owned(), Secret::from(secret.to_owned()), Some(scope));
    settings.authentication = ClientAuthentication::Form;
    if id.is_empty() {
        settings.client_id.0.clear();
    }
    for name in ["audience", "resource"] {
        settings.form.extend(reader.owned(name).map(|value| (name.to_owned(), value)));
    }
    // The specification reports an expired token with 419.
    settings.renew_on = "401,419".parse().unwrap_or(settings.renew_on);
    Auth::Oauth(Box::new(settings))
}
