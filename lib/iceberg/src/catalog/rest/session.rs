//! Combines the connector's properties with the server's (`GET /v1/config`), and exchanges JSON under the result.

use super::{
    outcome::failure,
    routes::Routes,
    settings::{self, RestSettings},
};
use crate::{
    catalog::client::{CatalogClient, Request},
    catalog_error::CatalogError,
    storage::{Grant, Observer, Properties, PropertyReader, StorageError},
};
use levada_connector_api::config::ConfigErrors;
use levada_http::{
    header::{AUTHORIZATION, HeaderMap},
    shown,
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value as Json;
use std::{
    sync::{Arc, OnceLock},
    time::SystemTime,
};

/// The effective configuration, after the server's defaults and overrides are applied.
#[derive(Debug)]
pub(super) struct Negotiated {
    pub routes: Routes,
    headers: HeaderMap,
    properties: Properties,
}

/// The storage settings of a loaded table. They are untyped, so that no parse error can include a secret.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Access {
    #[serde(default)]
    pub config: Json,
    #[serde(default)]
    pub storage_credentials: Json,
}

/// A client, and the configuration that its first call fetches.
#[derive(Debug)]
pub(super) struct Session {
    client: CatalogClient,
    settings: RestSettings,
    own: Properties,
    negotiated: OnceLock<Negotiated>,
}

impl Session {
    pub(super) fn new(
        settings: &RestSettings,
        own: Properties,
        observer: Arc<dyn Observer + Send + Sync>,
    ) -> Result<Self, CatalogError> {
        let client =
            CatalogClient::new(&settings.client, settings.signing.clone(), settings.google.clone(), failure, observer)?;
        Ok(Self { client, settings: settings.clone(), own, negotiated: OnceLock::new() })
    }

    pub(super) fn negotiated(&self) -> Result<&Negotiated, CatalogError> {
        match self.negotiated.get() {
            Some(known) => Ok(known),
            None => self.negotiate().map(|fetched| self.negotiated.get_or_init(|| fetched)),
        }
    }

    pub(super) fn negotiate(&self) -> Result<Negotiated, CatalogError> {
        let RestSettings { uri, warehouse, headers, .. } = &self.settings;
        let url = Routes::new(uri, None, None).config(warehouse.as_deref());
        let operation = format!("reading {}", shown(&url));
        let advised = |message: String| format!("{message}; check iceberg.catalog.uri and iceberg.catalog.warehouse");
        let body = self.client.send(&Request::get(&operation, url), headers).map_err(|error| match error {
            CatalogError::NotFound(message) | CatalogError::Conflict(message) => CatalogError::Config(advised(message)),
            CatalogError::Rejected(message) => CatalogError::Rejected(advised(message)),
            CatalogError::Unavailable(message) => CatalogError::Unavailable(advised(message)),
            other => other,
        })?;
        let config = serde_json::from_slice::<Json>(&body).ok().filter(Json::is_object).ok_or_else(|| {
            CatalogError::Unavailable(advised(format!(
                "{operation} failed: the response is not a catalog's configuration"
            )))
        })?;
        combine(&self.settings, &self.own, &config)
    }

    /// Sends a request whose response has nothing of interest.
    pub(super) fn execute(&self, request: &Request<'_>) -> Result<(), CatalogError> {
        self.client.send(request, &self.negotiated()?.headers).map(drop)
    }

    pub(super) fn fetch<T: DeserializeOwned>(&self, request: &Request<'_>) -> Result<T, CatalogError> {
        let body = self.client.send(request, &self.negotiated()?.headers)?;
        serde_json::from_slice(&body).map_err(|error| {
            request
                .effect
                .undecided(format!("{} failed: the catalog's response is invalid: {error}", request.operation))
        })
    }

    pub(super) fn grant(&self, access: &Access) -> Result<Grant, StorageError> {
        let catalog = &self.negotiated().map_err(storage_error)?.properties;
        let scoped =
            |credential: &Json| Some((credential["prefix"].as_str()?.to_owned(), properties(&credential["config"])));
        let credentials: Vec<_> =
            access.storage_credentials.as_array().into_iter().flatten().filter_map(scoped).collect();
        Grant::parse(&self.own, catalog, &properties(&access.config), &credentials, SystemTime::now())
    }
}

/// For a call to the catalog that the storage makes.
pub(super) fn storage_error(error: CatalogError) -> StorageError {
    if error.is_transient() {
        StorageError::Unavailable(error.to_string())
    } else {
        StorageError::Rejected(error.to_string())
    }
}

/// Some servers write numbers and booleans without quotes.
fn properties(object: &Json) -> Properties {
    let given = object.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
    let text = |value: &Json| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    Properties(given.map(|(name, value)| (name.clone(), text(value))).collect())
}

/// The server's defaults, then the connector's properties, then the server's overrides.
fn combine(settings: &RestSettings, own: &Properties, config: &Json) -> Result<Negotiated, CatalogError> {
    let (defaults, overrides) = (properties(&config["defaults"]), properties(&config["overrides"]));
    let merged = defaults.overlaid(own).overlaid(&overrides);
    let mut reader = PropertyReader::new(&merged);
    let uri = settings::url(&mut reader, "uri").unwrap_or_else(|| settings.uri.clone());
    // A server behind a TLS proxy may advertise its plain HTTP address. Credentials must not be sent there.
    let uri = if uri.scheme() == "http" && settings.uri.scheme() == "https" { settings.uri.clone() } else { uri };
    let routes = Routes::new(&uri, reader.text("prefix"), reader.text("namespace-separator"));
    let mut headers = settings.headers.clone();
    for (name, value) in &settings::headers(&mut reader) {
        // `headers` already has the connector's own headers in their final form. Only the server's overrides replace
        // them.
        let is_from = |source: &Properties| {
            let mut names = source.0.keys().filter_map(|key| key.strip_prefix("header."));
            names.any(|given| given.eq_ignore_ascii_case(name.as_str()))
        };
        if name != AUTHORIZATION && (is_from(&overrides) || !is_from(own)) {
            headers.insert(name, value.clone());
        }
    }
    reader.finish().map_err(|errors| {
        CatalogError::Config(format!("the catalog returns an invalid configuration: {}", ConfigErrors(errors)))
    })?;
    Ok(Negotiated { routes, headers, properties: merged })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn overrides_beat_the_connector_which_beats_defaults() {
        let own = properties(&json!({"uri": "https://h", "prefix": "own", "header.A": "own", "header.B": "own",
            "header.X-Iceberg-Access-Delegation": "none"}));
        let settings = RestSettings::read(&mut PropertyReader::new(&own)).unwrap();
        let combined = |uri: &str| {
            let config = json!({
                "defaults": {"prefix": "default", "header.A": "default", "header.C": 7, "header.D": null},
                "overrides": {"uri": uri, "header.B": "override", "header.Authorization": "other"}});
            combine(&settings, &own, &config).unwrap()
        };
        let Negotiated { routes, headers, .. } = combined("https://other/api");
        assert_eq!(routes.namespaces(&[]).as_str(), "https://other/api/v1/own/namespaces");
        assert_eq!(
            (headers.len(), ["a", "b", "c"].map(|name| headers[name].to_str().unwrap())),
            (3, ["own", "override", "7"])
        );
        assert_eq!(combined("http://other").routes.namespaces(&[]).as_str(), "https://h/v1/own/namespaces");
    }
}
