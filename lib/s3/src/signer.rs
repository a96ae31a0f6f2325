//! Signs requests to other services of AWS (Signature Version 4), with the same sources of credentials as a client has.

use crate::{
    AssumeRole, CredentialSource, Endpoint, Region,
    credentials::{Loader, variable},
    error::describe,
};
use aws_credential_types::Credentials;
use aws_sigv4::{
    http_request::{
        PayloadChecksumKind, SignableBody, SignableRequest, SignatureLocation, SigningInstructions, SigningSettings,
        sign,
    },
    sign::v4,
};
use levada_connector_api::config::Secret;
use levada_store::{Error, Observer, Result, Runtime, Watch};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{
    Method, Url,
    header::{HeaderMap, HeaderValue},
};
use std::{
    iter,
    time::{Duration, SystemTime},
};
use tracing::{Dispatch, dispatcher};

/// Longest wait for a provider of credentials.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The bytes that are escaped in a signed query.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// A URL whose query has a signature.
#[derive(Debug)]
pub struct Presigned {
    /// The URL, without its scheme.
    pub url: Secret,
    /// When its credentials expire, which also ends the URL.
    pub credentials_expiry: Option<SystemTime>,
}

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
            credentials: Loader::new(credentials, role, variable("AWS_ENDPOINT_URL_STS"), None, endpoint),
            runtime: Runtime::new(TIMEOUT)?,
        })
    }

    /// Signs for another region than the one whose STS issues the credentials.
    #[must_use]
    pub fn signing_for(self, region: &str) -> Self {
        Self { region: region.to_owned(), ..self }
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

        let mut settings = SigningSettings::default();
        settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
        let signed = headers.iter().filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)));
        let request = SignableRequest::new(method.as_str(), url.as_str(), signed, SignableBody::Bytes(body));
        let request = request.map_err(|cause| failed(&cause))?;

        let instructions = self.signature(credentials, request, settings, SystemTime::now())?;
        for header in instructions.into_parts().0 {
            let mut value = HeaderValue::from_str(header.value()).map_err(|cause| failed(&cause))?;
            value.set_sensitive(true);
            headers.insert(header.name(), value);
        }
        Ok(())
    }

    /// Presigns `GET https://AUTHORITY/?QUERY`, from `now` for `life`.
    pub fn presign(
        &self,
        authority: &str,
        query: &[(&str, &str)],
        now: SystemTime,
        life: Duration,
    ) -> Result<Presigned> {
        self.credentials.refresh(&self.runtime, &Watch::new(&()))?;
        let credentials = self.credentials.current();
        let credentials = credentials.ok_or_else(|| Error::config("a signature needs credentials".to_owned()))?;
        let credentials_expiry = credentials.expiry();

        let field = |name: &str, value: &str| format!("{name}={}", utf8_percent_encode(value, ESCAPED));
        let mut fields: Vec<_> = query.iter().map(|(name, value)| field(name, value)).collect();
        let url = format!("https://{authority}/?{}", fields.join("&"));
        let request = SignableRequest::new("GET", url.as_str(), iter::empty(), SignableBody::Bytes(&[]));

        let mut settings = SigningSettings::default();
        settings.signature_location = SignatureLocation::QueryParams;
        settings.expires_in = Some(life);
        let instructions = self.signature(credentials, request.map_err(|cause| failed(&cause))?, settings, now)?;

        fields.extend(instructions.params().iter().map(|(name, value)| field(name, value)));
        Ok(Presigned { url: format!("{authority}/?{}", fields.join("&")).into(), credentials_expiry })
    }

    fn signature(
        &self,
        credentials: Credentials,
        request: SignableRequest<'_>,
        settings: SigningSettings,
        now: SystemTime,
    ) -> Result<SigningInstructions> {
        let identity = credentials.into();
        let params = v4::SigningParams::builder()
            .identity(&identity)
            .region(&self.region)
            .name(&self.service)
            .time(now)
            .settings(settings)
            .build();
        let params = params.map_err(|cause| failed(&cause))?.into();

        // The library logs the whole request with its session token (invariant 12).
        let output = dispatcher::with_default(&Dispatch::none(), || sign(request, &params));
        Ok(output.map_err(|cause| failed(&cause))?.into_parts().0)
    }

    /// Makes the next request load new credentials.
    pub fn invalidate(&self) {
        self.credentials.invalidate();
    }
}

fn failed(cause: &(dyn std::error::Error + 'static)) -> Error {
    Error::config(format!("the request can't be signed: {}", describe(cause)))
}
