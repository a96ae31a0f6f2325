//! Extension calls to a library's connector from code that is written for a built-in one, and so cannot await them.
//!
//! A call may start a process. So the results of pure calls are cached, and a thread of the runtime hands its other tasks
//! over before it blocks (invariant 10).

use super::{Factory, session::LibraryCalls};
use levada_connector_api::{Bytes, extension::Response};
use levada_table_sync::setup::remote::DatabaseLibrary;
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
    pub(super) fn new(factory: Factory, calls: Option<LibraryCalls>) -> Self {
        Self { factory, calls, cache: Mutex::default() }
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
