//! Fetches the schemas of records from a node's registry, with the command's own credentials.

use crate::cli::{
    CliError,
    remote::{Rest, RestFailure},
};
use levada_converters::{BuiltinRegistry, ConvertError, HttpRegistry, RegistryTransport};
use levada_registry_client::Route;
use reqwest::{StatusCode, Url};
use serde_json::Value as Json;
use std::{
    collections::HashMap,
    sync::{Arc, Mutex, OnceLock, PoisonError},
};
use tokio::runtime::Handle;

/// The registry of a node, for converters that only read.
pub(super) struct NodeSchemas {
    rest: Rest,
    runtime: Handle,
    /// Converters cache the schemas that they can use. Without this, each record with another id would cause requests.
    responses: Mutex<HashMap<Url, Result<Json, ConvertError>>>,
    /// The first failure that says nothing about the requested schema.
    outage: OnceLock<RestFailure>,
}

impl NodeSchemas {
    /// Must be called in a multi-threaded runtime.
    pub(super) fn new(rest: Rest) -> Arc<Self> {
        Arc::new(Self { rest, runtime: Handle::current(), responses: Mutex::default(), outage: OnceLock::new() })
    }

    pub(super) fn for_converters(self: &Arc<Self>) -> BuiltinRegistry {
        BuiltinRegistry { registry: Arc::new(HttpRegistry::new(self.clone())), runtime: self.runtime.clone() }
    }

    /// Fails once the node could not be asked. A record would otherwise pass for one without a schema.
    pub(super) fn check(&self) -> Result<(), CliError> {
        self.outage.get().map_or(Ok(()), |failure| Err(failure.clone().into()))
    }

    /// Drops the responses, which bounds them (invariant 9), and lets a schema be found that was missing.
    pub(super) fn forget_responses(&self) {
        self.responses.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    fn fetch(&self, url: Url) -> Result<Json, ConvertError> {
        if self.outage.get().is_none() {
            match self.runtime.block_on(self.rest.get_url(url)) {
                Ok(json) => return Ok(json),
                Err(RestFailure::Rejected {
                    status: StatusCode::NOT_FOUND | StatusCode::UNPROCESSABLE_ENTITY,
                    message,
                }) => {
                    return Err(ConvertError::new(message));
                }
                Err(failure) => {
                    self.outage.get_or_init(|| failure);
                }
            }
        }
        Err(ConvertError::retriable("the node's schema registry is unavailable"))
    }
}

impl RegistryTransport for NodeSchemas {
    fn send(&self, route: Route<'_>, query: &[(&str, &str)]) -> Result<Json, ConvertError> {
        let mut responses = self.responses.lock().unwrap_or_else(PoisonError::into_inner);
        responses.entry(self.rest.registry_url(route, query)).or_insert_with_key(|url| self.fetch(url.clone())).clone()
    }
}
