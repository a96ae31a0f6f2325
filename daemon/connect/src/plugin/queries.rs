//! Extension calls to a library's connector from code that is written for a built-in one, and so cannot await them.
//!
//! A call may start a process. So the results of pure calls are cached, and a thread of the runtime hands its other tasks
//! over before it blocks (invariant 10).

use super::{Factory, Plugin, session::LibraryCalls};
use levada_connector_api::{
    Bytes, Config, ConnectorError, Result,
    extension::{Extension, Response, calls::InputFiles},
    inventory::FileFilter,
};
use levada_table_sync::setup::remote::DatabaseLibrary;
use levada_telemetry::secrets::Masks;
use parking_lot::Mutex;
use std::{collections::HashMap, fmt};
use tokio::runtime::{Handle, RuntimeFlavor};

/// The size at which a cache is emptied (invariant 9).
const MAX_CACHED_BYTES: usize = 4 << 20;

/// The calls to one connector class, each to an instance of its own.
pub(super) struct Queries {
    factory: Factory,
    /// `None` in a process, which has deadlines of its own.
    calls: Option<LibraryCalls>,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    responses: HashMap<(String, Vec<u8>), Option<Bytes>>,
    bytes: usize,
}

impl Queries {
    pub(super) fn new(plugin: &Plugin) -> Self {
        Self { factory: plugin.factory.clone(), calls: plugin.library_calls.clone(), cache: Mutex::default() }
    }
}

impl DatabaseLibrary for Queries {
    fn query(&self, name: &str, request: &[u8]) -> Response {
        let key = (name.to_owned(), request.to_vec());
        if let Some(response) = self.cache.lock().responses.get(&key) {
            return Ok(response.clone());
        }

        let response = self.request(name, request)?;

        let bytes = request.len() + response.as_ref().map_or(0, Bytes::len);
        let mut cache = self.cache.lock();
        if cache.bytes + bytes > MAX_CACHED_BYTES {
            *cache = Cache::default();
        }
        cache.bytes += bytes;
        cache.responses.insert(key, response.clone());
        Ok(response)
    }

    fn request(&self, name: &str, request: &[u8]) -> Response {
        let call = || match &self.calls {
            Some(calls) => calls.request(&self.factory, name, request),
            None => self.factory.instance()?(name, request),
        };

        let can_hand_over = Handle::try_current().is_ok_and(|own| own.runtime_flavor() == RuntimeFlavor::MultiThread);
        if can_hand_over { tokio::task::block_in_place(call) } else { call() }
    }
}

/// The cached requests hold configurations with their secrets (invariant 12).
impl fmt::Debug for Queries {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Queries").finish_non_exhaustive()
    }
}

/// The files that a source reads. Unlike a [`FileFilter`], it can fail, because a library has to be asked.
pub(crate) struct InputFilter(Box<dyn Fn(Vec<String>) -> Result<bool> + Send + Sync>);

impl InputFilter {
    #[cfg(test)]
    pub(crate) fn failing(message: &'static str) -> Self {
        Self(Box::new(move |_| Err(ConnectorError::fatal(message))))
    }

    /// Each call waits at the barrier twice, and then selects the file.
    #[cfg(test)]
    pub(crate) fn hanging(barrier: std::sync::Arc<std::sync::Barrier>) -> Self {
        Self(Box::new(move |_| {
            barrier.wait();
            barrier.wait();
            Ok(true)
        }))
    }

    pub(crate) fn of_built_in(filter: FileFilter) -> Self {
        Self(Box::new(move |names| Ok(names.iter().any(|name| filter.selects(name)))))
    }

    /// The filter of a source that has said that it reads files with `config`.
    pub(crate) fn of_library(plugin: &Plugin, config: Config) -> Self {
        let queries = Queries::new(plugin);
        let masks = Masks::of_config(&plugin.info.config_def, &config);

        Self(Box::new(move |names| {
            let request = InputFiles { config: config.clone(), names };
            // The message is displayed, and may quote the configuration (invariant 12).
            let response = request
                .call(|name, request| queries.query(name, request))
                .map_err(|error| ConnectorError::new(error.kind, masks.masked(&error.message)))?;

            match response.flatten() {
                Some(selected) if selected.len() == request.names.len() => Ok(selected.contains(&true)),
                _ => Err(ConnectorError::fatal("the call input_files did not return a result for each name")),
            }
        }))
    }

    /// Whether the source reads one of the files with these names. That takes at most one call.
    pub(crate) fn selects_any(&self, names: Vec<String>) -> Result<bool> {
        if names.is_empty() { Ok(false) } else { (self.0)(names) }
    }
}

impl fmt::Debug for InputFilter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("InputFilter").finish_non_exhaustive()
    }
}
