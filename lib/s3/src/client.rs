//! The client for one bucket: configures the SDK, and sends and retries its requests.

use crate::{
    Encryption, Options, Region,
    credentials::Loader,
    endpoint::sdk_region,
    error::{Details, from_sdk},
    exchange::{Attach, Exchange, Expect},
    transport::Transport,
};
use aws_config::{
    default_provider::{use_dual_stack::use_dual_stack_provider, use_fips::use_fips_provider},
    provider_config::ProviderConfig,
};
use aws_sdk_s3::{
    config::{
        BehaviorVersion, Builder, IdentityCache, RequestChecksumCalculation, ResponseChecksumValidation,
        StalledStreamProtectionConfig, retry::RetryConfig, timeout::TimeoutConfig,
    },
    error::{ProvideErrorMetadata, SdkError},
};
use levada_store::{Error, ErrorKind, Observer, Permission, Progress, Result, Retries, Runtime, Watch, check_key};
use parking_lot::Mutex;
use reqwest::header::HeaderMap;
use std::{
    pin::pin,
    sync::{Arc, OnceLock, atomic::AtomicBool},
};

/// A client for one bucket. Its methods block, and threads may share it.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) bucket: String,
    /// Names the store in messages.
    pub(crate) store: String,
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) is_aws: bool,
    pub(crate) encryption: Encryption,
    pub(crate) acl: Option<String>,
    /// Set by the options, or once the bucket has rejected a write without a digest.
    pub(crate) digest_required: AtomicBool,
    route: Mutex<Route>,
    credentials: Loader,
    retries: Retries,
}

/// A region, with the SDK's client that addresses it and signs for it.
#[derive(Clone, Debug)]
struct Route {
    region: Region,
    sdk: aws_sdk_s3::Client,
}

impl Route {
    fn with_region(&self, region: Region) -> Self {
        let config = self.sdk.config().to_builder().region(sdk_region(&region)).build();
        Self { region, sdk: aws_sdk_s3::Client::from_conf(config) }
    }
}

/// What the client must know about a request that the SDK builds.
pub(crate) struct Request<'a> {
    /// For messages, such as `writing a/b.json`.
    pub operation: &'a str,
    /// The object; `None` for the bucket.
    pub key: Option<&'a str>,
    pub permission: Permission,
    pub expect: Expect,
    /// The body's SHA-256. Without it the SDK computes one, more slowly.
    pub payload_hash: Option<&'a str>,
    /// Whether this is a HEAD request. Its error responses have no body, so they cannot show that the credentials have
    /// expired.
    pub is_head: bool,
}

impl<'a> Request<'a> {
    pub(crate) fn new(operation: &'a str, key: Option<&'a str>, permission: Permission, expect: Expect) -> Self {
        Self { operation, key, permission, expect, payload_hash: None, is_head: false }
    }
}

/// The SDK's output, with the status and headers that it came from.
pub(crate) struct Response<T> {
    pub output: T,
    pub status: u16,
    pub headers: HeaderMap,
}

impl Client {
    pub(crate) fn new(options: Options) -> Result<Self> {
        Self::on(Arc::new(Runtime::new(options.timeout)?), options)
    }

    pub(crate) fn on(runtime: Arc<Runtime>, options: Options) -> Result<Self> {
        let Options {
            mut endpoint,
            credentials,
            role,
            sts_endpoint,
            retries,
            proxy,
            trust_store,
            encryption,
            acl,
            sends_digest,
            ..
        } = options;
        let store = endpoint.describe()?;
        let is_aws = endpoint.url.is_none();
        if is_aws {
            let config = ProviderConfig::without_region();
            let defaults = async { (use_fips_provider(&config).await, use_dual_stack_provider(&config).await) };
            let (fips, dual_stack) =
                runtime.block_on("~/.aws", &Watch::new(&()), &Progress::default(), pin!(defaults))?;
            (endpoint.fips, endpoint.dual_stack) = (endpoint.fips.or(fips), endpoint.dual_stack.or(dual_stack));
        }
        let builder = Builder::new()
            .behavior_version(BehaviorVersion::latest())
            .http_client(Transport::for_store(proxy.as_ref(), trust_store.as_ref())?)
            // Many compatible stores reject the SDK's default checksums. The signed SHA-256 protects each body.
            .request_checksum_calculation(RequestChecksumCalculation::WhenRequired)
            .response_checksum_validation(ResponseChecksumValidation::WhenRequired)
            // Levada implements retries, timeouts, stall detection and credential caching itself.
            .retry_config(RetryConfig::disabled())
            .timeout_config(TimeoutConfig::disabled())
            .stalled_stream_protection(StalledStreamProtectionConfig::disabled())
            .identity_cache(IdentityCache::no_cache());
        let (builder, bucket) = (endpoint.configure(builder)?, endpoint.bucket.clone());
        let region = endpoint.region.clone();
        let credentials = Loader::new(credentials, role, sts_endpoint, trust_store, endpoint);
        let builder = match credentials.provider() {
            Some(provider) => builder.credentials_provider(provider),
            None => builder.allow_no_auth(),
        };
        let route = Mutex::new(Route { region, sdk: aws_sdk_s3::Client::from_conf(builder.build()) });
        Ok(Self {
            route,
            bucket,
            store,
            runtime,
            is_aws,
            encryption,
            acl,
            digest_required: AtomicBool::new(sends_digest),
            credentials,
            retries,
        })
    }

    /// Sends the request that `call` builds until it succeeds, its retries are used up, or `observer` cancels it.
    pub(crate) fn send<T, E, F>(
        &self,
        observer: &dyn Observer,
        request: &Request<'_>,
        call: impl Fn(&aws_sdk_s3::Client, Attach) -> F,
    ) -> Result<Response<T>>
    where
        F: Future<Output = Result<T, SdkError<E>>>,
        E: std::error::Error + ProvideErrorMetadata + 'static,
    {
        request.key.map(check_key).transpose()?;
        let watch = Watch::new(observer);

        let send_once = |sdk: &aws_sdk_s3::Client| {
            self.credentials.refresh(&self.runtime, &watch)?;

            let exchange = Arc::new(Exchange {
                expect: request.expect,
                payload_hash: request.payload_hash.map(str::to_owned),
                progress: Arc::default(),
                head: OnceLock::new(),
            });
            let mut future = Box::pin(call(sdk, Attach(Arc::clone(&exchange))));
            let result = self.runtime.block_on(&self.store, &watch, &exchange.progress, future.as_mut());

            let head = exchange.head.get().cloned();
            if head.is_some() {
                watch.resumed();
            }

            let output = result?.map_err(|error| {
                let error = from_sdk(request.operation, request.permission, &error);
                let hides_expiry = request.is_head || self.credentials.is_issued();
                if hides_expiry && matches!(error.status(), Some(400 | 403)) {
                    error.suspecting_credentials()
                } else {
                    error
                }
            })?;
            let (status, headers) = head.unwrap_or_default();
            Ok(Response { output, status, headers })
        };
        self.retries.run(observer, || self.credentials.invalidate(), || self.in_region(request.is_head, send_once))
    }

    /// Calls `send`, and again if the response shows that the bucket is in another region. Later requests go there.
    fn in_region<T>(&self, is_head: bool, send: impl Fn(&aws_sdk_s3::Client) -> Result<T>) -> Result<T> {
        let route = self.route.lock().clone();
        let error = match send(&route.sdk) {
            Ok(output) => {
                self.route.lock().region.confirm();
                return Ok(output);
            }
            Err(error) => error,
        };

        if let Some(region) = error.reported_region().and_then(|reported| route.region.after_report(reported)) {
            let route = route.with_region(region);
            self.adopt(route.clone());
            return send(&route.sdk);
        }

        // AWS always reports the region, but not every compatible store does.
        let fallback = route.region.fallback().filter(|_| !self.is_aws && may_reject_region(&error, is_head));
        let Some(region) = fallback else { return Err(error) };

        let route = route.with_region(region);
        match send(&route.sdk) {
            // Neither shows which region is right. A denial of HEAD may also be a rejected signature.
            Err(other) if other.is_transient() || matches!(other.kind(), ErrorKind::Denied(_)) => Err(other),
            Err(other) if may_reject_region(&other, is_head) => Err(error),
            accepted => {
                self.adopt(route);
                accepted
            }
        }
    }

    fn adopt(&self, route: Route) {
        tracing::debug!(bucket = self.bucket, region = route.region.name(), "following the bucket to its region");
        *self.route.lock() = route;
    }
}

/// Whether a signature for the wrong region may have caused `error`. A response to HEAD has no code that would say so.
fn may_reject_region(error: &Error, is_head: bool) -> bool {
    matches!(error.kind(), ErrorKind::Unauthenticated(_) | ErrorKind::WrongRegion)
        || (is_head && matches!(error.status(), Some(400 | 403)))
}
