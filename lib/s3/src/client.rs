//! The client for one bucket: configures the SDK, and sends and retries its requests.

use crate::{
    AssumeRole, CredentialSource, Endpoint, Error, Observer, Proxy, Result,
    credentials::Loader,
    exchange::{Attach, Exchange, Expect},
    runtime::{Progress, Runtime, Watch},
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
use levada_backoff::Backoff;
use reqwest::header::HeaderMap;
use std::{
    pin::pin,
    sync::{Arc, OnceLock, atomic::AtomicBool},
    thread,
    time::Duration,
};

/// How often and when a failed request is sent again.
#[derive(Clone, Copy, Debug)]
pub struct Retries {
    /// Attempts after the first.
    pub times: u32,
    /// Wait before the second attempt; it doubles from then on.
    pub first_wait: Duration,
    /// Longest wait.
    pub longest_wait: Duration,
}

/// The settings of a client.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where the bucket is.
    pub endpoint: Endpoint,
    /// Where credentials come from.
    pub credentials: CredentialSource,
    /// A role to assume with them.
    pub role: Option<AssumeRole>,
    /// Address of a token service other than the region's.
    pub sts_endpoint: Option<String>,
    /// When requests are sent again.
    pub retries: Retries,
    /// A proxy for requests to the store.
    pub proxy: Option<Proxy>,
    /// Longest time without progress of a request.
    pub timeout: Duration,
}

/// A client for one bucket. Its methods block, and threads may share it.
#[derive(Debug)]
pub struct Client {
    pub(crate) sdk: aws_sdk_s3::Client,
    pub(crate) bucket: String,
    /// Names the store in messages.
    pub(crate) store: String,
    pub(crate) runtime: Arc<Runtime>,
    /// Set once the bucket has rejected a write without a digest.
    pub(crate) digest_required: AtomicBool,
    credentials: Loader,
    retries: Retries,
}

/// What the client must know about a request that the SDK builds.
pub(crate) struct Request<'a> {
    /// For messages, such as `writing a/b.json`.
    pub operation: &'a str,
    /// The object; `None` for the bucket.
    pub key: Option<&'a str>,
    pub expect: Expect,
    /// The body's SHA-256. Without it the SDK computes one, more slowly.
    pub payload_hash: Option<&'a str>,
    /// Whether this is a HEAD request. Its error responses have no body, so they cannot show that the credentials have
    /// expired.
    pub is_head: bool,
}

impl<'a> Request<'a> {
    pub(crate) fn new(operation: &'a str, key: Option<&'a str>, expect: Expect) -> Self {
        Self { operation, key, expect, payload_hash: None, is_head: false }
    }
}

/// The SDK's output, with the status and headers that it came from.
pub(crate) struct Response<T> {
    pub output: T,
    pub status: u16,
    pub headers: HeaderMap,
}

impl Client {
    /// Creates a client. It sends nothing before its first request.
    pub fn new(options: Options) -> Result<Self> {
        Self::on(Arc::new(Runtime::new(options.timeout)?), options)
    }

    /// Creates a client that shares this one's thread and timeout.
    pub fn sibling(&self, options: Options) -> Result<Self> {
        Self::on(Arc::clone(&self.runtime), options)
    }

    fn on(runtime: Arc<Runtime>, options: Options) -> Result<Self> {
        let Options { mut endpoint, credentials, role, sts_endpoint, retries, proxy, .. } = options;
        let store = endpoint.describe()?;
        if endpoint.url.is_none() {
            let config = ProviderConfig::without_region();
            let defaults = async { (use_fips_provider(&config).await, use_dual_stack_provider(&config).await) };
            let (fips, dual_stack) =
                runtime.block_on("~/.aws", &Watch::new(&()), &Progress::default(), pin!(defaults))?;
            (endpoint.fips, endpoint.dual_stack) = (endpoint.fips.or(fips), endpoint.dual_stack.or(dual_stack));
        }
        let builder = Builder::new()
            .behavior_version(BehaviorVersion::latest())
            .http_client(Transport::for_store(proxy.as_ref())?)
            // Many compatible stores reject the SDK's default checksums. The signed SHA-256 protects each body.
            .request_checksum_calculation(RequestChecksumCalculation::WhenRequired)
            .response_checksum_validation(ResponseChecksumValidation::WhenRequired)
            // This crate implements retries, timeouts, stall detection and credential caching itself.
            .retry_config(RetryConfig::disabled())
            .timeout_config(TimeoutConfig::disabled())
            .stalled_stream_protection(StalledStreamProtectionConfig::disabled())
            .identity_cache(IdentityCache::no_cache());
        let (builder, bucket) = (endpoint.configure(builder)?, endpoint.bucket.clone());
        let credentials = Loader::new(credentials, role, sts_endpoint, endpoint);
        let builder = match credentials.provider() {
            Some(provider) => builder.credentials_provider(provider),
            None => builder.allow_no_auth(),
        };
        let sdk = aws_sdk_s3::Client::from_conf(builder.build());
        Ok(Self { sdk, bucket, store, runtime, digest_required: AtomicBool::new(false), credentials, retries })
    }

    /// Sends the request that `call` builds until it succeeds, its retries are used up, or `observer` cancels it.
    pub(crate) fn send<T, E, F>(
        &self,
        observer: &dyn Observer,
        request: &Request<'_>,
        call: impl Fn(Attach) -> F,
    ) -> Result<Response<T>>
    where
        F: Future<Output = Result<T, SdkError<E>>>,
        E: std::error::Error + ProvideErrorMetadata + 'static,
    {
        request.key.map(check_key).transpose()?;
        let watch = Watch::new(observer);
        let (mut retries, mut signed_again) = (0, false);
        loop {
            let exchange = Arc::new(Exchange {
                expect: request.expect,
                payload_hash: request.payload_hash.map(str::to_owned),
                progress: Progress::default(),
                head: OnceLock::new(),
            });
            let result = self.credentials.refresh(&self.runtime, &watch).and_then(|()| {
                let mut future = Box::pin(call(Attach(Arc::clone(&exchange))));
                let result = self.runtime.block_on(&self.store, &watch, &exchange.progress, future.as_mut())?;
                result.map_err(|error| Error::from_sdk(request.operation, &error))
            });
            let head = exchange.head.get().cloned();
            if head.is_some() {
                watch.resumed();
            }
            let error = match result {
                Ok(output) => {
                    let (status, headers) = head.unwrap_or_default();
                    return Ok(Response { output, status, headers });
                }
                Err(error) => error,
            };
            let may_have_expired =
                (request.is_head || self.credentials.is_issued()) && matches!(error.status(), Some(400 | 403));
            if (error.needs_new_signature() || may_have_expired) && !signed_again {
                signed_again = true;
                self.credentials.invalidate();
                continue;
            }
            if !error.is_transient() || retries >= self.retries.times || observer.cancelled() {
                return Err(error);
            }
            tracing::debug!(%error, retries, "retrying a request to the store");
            self.back_off(observer, retries);
            retries += 1;
        }
    }

    fn back_off(&self, observer: &dyn Observer, retries: u32) {
        let random = f64::from(uuid::Uuid::new_v4().as_u128() as u32) / f64::from(u32::MAX);
        let backoff = Backoff::new(self.retries.first_wait, self.retries.longest_wait);
        let (mut left, step) = (backoff.delay_with_equal_jitter(retries, random), Duration::from_millis(50));
        while !left.is_zero() && !observer.cancelled() {
            thread::sleep(left.min(step));
            left = left.saturating_sub(step);
        }
    }
}

/// URL parsers, proxies and some stores resolve dot segments, which would address another object or another bucket.
fn check_key(key: &str) -> Result<()> {
    if key.is_empty() || key.split('/').any(|segment| matches!(segment, "." | "..")) {
        return Err(Error::InvalidKey(key.to_owned()));
    }
    Ok(())
}
