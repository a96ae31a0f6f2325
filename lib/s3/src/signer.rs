//! Signs requests to other services of AWS (Signature Version 4), with the same sources of credentials as a client has.

use crate::{AssumeRole, CredentialSource, Endpoint, Region, credentials::Loader, error::describe};
use aws_sigv4::{
    http_request::{PayloadChecksumKind, SignableBody, SignableRequest, SigningSettings, sign},
    sign::v4,
};
use levada_store::{Error, Observer, Result, Runtime, Watch};
use reqwest::{
    Method, Url,
    header::{HeaderMap, HeaderValue},
};
use std::time::{Duration, SystemTime};
use tracing::{Dispatch, dispatcher};

/// Longest wait for a provider of credentials.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Signs requests for one service in one region. Its methods block, and threads may share it.
#[derive(Debug)]
pub struct RequestSigner {
    service: String,
    region: String,
    credentials: Loader,
    runtime: Runtime,
}

impl RequestSigner {
    /// Creates a signer. It loads no credentials before its first request.
    pub fn new(service: &str, region: &str, credentials: CredentialSource, role: Option<AssumeRole>) -> Result<Self> {
        let endpoint = Endpoint { region: Region::configured(region.to_owned()), ..Endpoint::default() };
        Ok(Self {
            service: service.to_owned(),
            region: region.to_owned(),
            credentials: Loader::new(credentials, role, None, None, endpoint),
            runtime: Runtime::new(TIMEOUT)?,
        })
    }

    /// Adds the signature to `headers`. It covers all of them, the URL and the body.
    pub fn sign(
        &self,
        observer: &dyn Observer,
        method: &Method,
        url: &Url,
        headers: &mut HeaderMap,
        body: &[u8],
    ) -> Result<()> {
        self.credentials.refresh(&self.runtime, &Watch::new(observer))?;
        let Some(credentials) = self.credentials.current() else { return Ok(()) };
        let failed = |cause: &(dyn std::error::Error + 'static)| {
            Error::config(format!("the request can't be signed: {}", describe(cause)))
        };
        let (identity, mut settings) = (credentials.into(), SigningSettings::default());
        settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
        let params = v4::SigningParams::builder()
            .identity(&identity)
            .region(&self.region)
            .name(&self.service)
            .time(SystemTime::now())
            .settings(settings)
            .build();
        let params = params.map_err(|cause| failed(&cause))?.into();
        let signed = headers.iter().filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)));
        let request = SignableRequest::new(method.as_str(), url.as_str(), signed, SignableBody::Bytes(body));
        // The library logs the whole request with its session token (invariant 12).
        let output = dispatcher::with_default(&Dispatch::none(), || request.and_then(|request| sign(request, &params)));
        let (instructions, _) = output.map_err(|cause| failed(&cause))?.into_parts();
        for header in instructions.into_parts().0 {
            let mut value = HeaderValue::from_str(header.value()).map_err(|cause| failed(&cause))?;
            value.set_sensitive(true);
            headers.insert(header.name(), value);
        }
        Ok(())
    }

    /// Makes the next request load new credentials.
    pub fn invalidate(&self) {
        self.credentials.invalidate();
    }
}
