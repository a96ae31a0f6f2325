//! The client for one bucket: runs calls with credentials, retries and stall reports.

use super::{
    Call, Channel, Dialect, TokenClient,
    channel::{Attempt, Connection},
    credential::CredentialCache,
    token_client::TokenHttp,
};
use crate::{Network, location::is_bucket_name, values::parse_endpoint};
use levada_store::{Error, Observer, Result, Retries, Runtime, TrustStoreFile, Watch, http_client, through_proxy};
use levada_tls::{ServerVerification, TrustStore, client_config};
use opendal_core::{Builder, raw::Servicer};
use parking_lot::Mutex;
use rustls::ClientConfig;
use std::{
    pin::pin,
    sync::{Arc, OnceLock},
    time::SystemTime,
};

/// A client for one bucket. Its methods block, and threads may share it.
#[derive(Debug)]
pub(crate) struct Client {
    pub service: Servicer,
    connection: Arc<Connection>,
    tokens: TokenClient,
    credential: CredentialCache,
    retries: Retries,
}

impl Client {
    pub(crate) fn new(
        runtime: Arc<Runtime>,
        service: Servicer,
        endpoint: &str,
        dialect: impl Dialect + 'static,
        network: Network,
    ) -> Result<Self> {
        let Network { retries, proxy, trust_store, .. } = network;
        let tls = trust_store.as_ref().map_or_else(|| Ok(system_trust()), TrustStoreFile::tls_config)?;

        let connection = Arc::new(Connection {
            http: http_client(through_proxy(proxy.as_ref())?, tls.clone())?,
            dialect: Box::new(dialect),
            origin: parse_endpoint(endpoint)?.origin().ascii_serialization(),
        });
        let tokens = TokenClient { runtime, http: TokenHttp::new(tls, proxy) };
        Ok(Self { service, connection, tokens, credential: CredentialCache::default(), retries })
    }

    pub(crate) fn runtime(&self) -> &Runtime {
        &self.tokens.runtime
    }

    /// Names the store in messages.
    pub(crate) fn peer(&self) -> &str {
        &self.connection.origin
    }

    pub(crate) fn channel(&self) -> Channel {
        Channel::new(Arc::clone(&self.connection))
    }

    /// Runs `operation`, which sends its requests through `channel`, until it succeeds, its retries are used up, or
    /// `observer` cancels it.
    pub(crate) fn run<T>(
        &self,
        observer: &dyn Observer,
        channel: &Channel,
        call: &Call,
        mut operation: impl AsyncFnMut() -> opendal_core::Result<T>,
    ) -> Result<T> {
        let watch = Watch::new(observer);
        let load = || self.connection.dialect.load_credential(&self.tokens, &watch);

        let try_once = || {
            let attempt = Arc::new(Attempt {
                call: call.clone(),
                credential: self.credential.get(SystemTime::now(), load)?,
                progress: Arc::default(),
                head: Mutex::default(),
                failure: Mutex::default(),
            });
            channel.begin(Arc::clone(&attempt));

            let result = self.runtime().block_on(self.peer(), &watch, &attempt.progress, pin!(operation()));
            if attempt.head.lock().is_some() {
                watch.resumed();
            }

            // OpenDAL's own errors are about responses that it can't parse. Their context may hold a URL.
            let invalid = |error: opendal_core::Error| Error::invalid_response(&call.operation, error.message());
            result?.map_err(|error| attempt.failure.lock().take().unwrap_or_else(|| invalid(error)))
        };
        self.retries.run(observer, || self.credential.invalidate(), try_once)
    }
}

/// A client for tokens that belongs to no store.
pub(crate) fn direct_token_client(runtime: Runtime) -> TokenClient {
    TokenClient { runtime: Arc::new(runtime), http: TokenHttp::new(system_trust(), None) }
}

/// The process's one configuration without a trust store; certificates are read once.
fn system_trust() -> ClientConfig {
    static KNOWN: OnceLock<ClientConfig> = OnceLock::new();
    KNOWN.get_or_init(|| client_config(ServerVerification::Full(TrustStore::system()), None)).clone()
}

/// The endpoint without a trailing slash. OpenDAL appends `bucket` to it without escaping, so that is checked too.
pub(crate) fn base_url(endpoint: &str, bucket: &str) -> Result<String> {
    if !is_bucket_name(bucket) {
        return Err(Error::config(format!(
            "{bucket:?} is not the name of a bucket or a container; give the name alone, without a scheme or a path"
        )));
    }
    Ok(parse_endpoint(endpoint)?.as_str().trim_end_matches('/').to_owned())
}

pub(crate) fn build_service(builder: impl Builder) -> Result<Servicer> {
    let service = builder.build();
    Ok(Arc::new(service.map_err(|cause| Error::config(format!("the store can't be opened: {}", cause.message())))?))
}
