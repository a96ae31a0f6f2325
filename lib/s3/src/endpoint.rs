//! Where a bucket is, in the terms of the SDK's endpoint rules.

use crate::Region;
#[cfg(feature = "sdk")]
use aws_sdk_s3::config::{self, Builder};
use levada_store::{Error, Result};
use reqwest::Url;

/// Amazon reserves these endings for directory buckets (S3 Express One Zone), and for their access points.
const DIRECTORY_BUCKET_SUFFIXES: [&str; 2] = ["--x-s3", "--xa-s3"];

/// Where a bucket is.
#[derive(Clone, Debug, Default)]
pub struct Endpoint {
    /// The bucket's name.
    pub bucket: String,
    /// Its region, which also selects the partition of AWS, such as China.
    pub region: Region,
    /// Address of a store other than AWS's. The options for AWS's addresses do not apply to it.
    pub url: Option<String>,
    /// Whether requests to `url` name the bucket in their path rather than their host.
    pub path_style: bool,
    /// Whether AWS's accelerated addresses are used.
    pub accelerated: bool,
    /// Whether AWS's FIPS addresses are used. With `None` the environment or the profile decides.
    pub fips: Option<bool>,
    /// Whether AWS's addresses for IPv4 and IPv6 are used. With `None` the environment or the profile decides.
    pub dual_stack: Option<bool>,
}

#[cfg(feature = "sdk")]
impl Endpoint {
    /// Names the store in messages.
    pub(crate) fn describe(&self) -> Result<String> {
        Ok(match &self.url {
            Some(url) => parse_url(url)?.origin().ascii_serialization(),
            None if self.region.is_configured() => format!("S3 in {}", self.region.name()),
            None => "S3".to_owned(),
        })
    }

    pub(crate) fn configure(&self, builder: Builder) -> Result<Builder> {
        let builder = builder.region(sdk_region(&self.region));
        Ok(match &self.url {
            Some(url) => builder.endpoint_url(base_url(url)?).force_path_style(self.path_style),
            None => builder
                // AWS does not accelerate buckets with a dot in their name.
                .accelerate(self.accelerated && !self.bucket.contains('.'))
                .use_fips(self.fips.unwrap_or_default())
                .use_dual_stack(self.dual_stack.unwrap_or_default()),
        })
    }
}

#[cfg(feature = "sdk")]
pub(crate) fn sdk_region(region: &Region) -> config::Region {
    config::Region::new(region.name().to_owned())
}

/// Rejects a directory bucket. It lists only whole directories, and in no order.
pub fn check_general_purpose(bucket: &str) -> Result<()> {
    if DIRECTORY_BUCKET_SUFFIXES.iter().any(|suffix| bucket.ends_with(suffix)) {
        return Err(Error::config(format!(
            "{bucket} is an S3 directory bucket, whose listings are not sorted; use a general purpose bucket"
        )));
    }
    Ok(())
}

/// Checks the address of a store or a token service.
pub fn check_url(given: &str) -> Result<()> {
    parse_url(given).map(drop)
}

/// Scheme, host, port and path. The path ends with a slash, because the SDK appends the bucket's name without one.
#[cfg(feature = "sdk")]
pub(crate) fn base_url(given: &str) -> Result<String> {
    let url = parse_url(given)?;
    Ok(format!("{}{}/", url.origin().ascii_serialization(), url.path().trim_end_matches('/')))
}

pub(crate) fn parse_url(given: &str) -> Result<Url> {
    let has_scheme = given.contains("://");
    let full = if has_scheme { given.to_owned() } else { format!("https://{given}") };
    let invalid = |reason: &str| Error::config(format!("{given:?} is not the address of an S3 store: {reason}"));
    let url = Url::parse(&full).map_err(|cause| invalid(&cause.to_string()))?;
    if !matches!(url.scheme(), "http" | "https") || url.host_str().is_none() {
        return Err(invalid("use http://HOST:PORT or https://HOST:PORT"));
    }
    // A bare host means HTTPS, as in AWS's clients. With a port, either scheme is likely.
    if !has_scheme && url.port().is_some() {
        return Err(invalid(&format!("use http://{given} or https://{given}")));
    }
    Ok(url)
}

#[cfg(test)]
#[cfg(feature = "sdk")]
mod tests {
    use super::*;
    use aws_sdk_s3::{
        config::{BehaviorVersion, Credentials},
        presigning::PresigningConfig,
    };
    use std::time::Duration;

    /// Presigning resolves the endpoint and sends nothing.
    fn url_of(endpoint: Endpoint) -> String {
        let builder = Builder::new()
            .behavior_version(BehaviorVersion::latest())
            .credentials_provider(Credentials::new("key", "secret", None, None, "test"));
        let client = aws_sdk_s3::Client::from_conf(endpoint.configure(builder).unwrap().build());
        let request = client.get_object().bucket(&endpoint.bucket).key("a b");
        let request = request.presigned(PresigningConfig::expires_in(Duration::from_secs(1)).unwrap());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(request).unwrap().uri().split('?').next().unwrap().to_owned()
    }

    #[test]
    fn the_settings_select_the_address() {
        let at = |bucket: &str, region: &str| Endpoint {
            bucket: bucket.to_owned(),
            region: Region::configured(region.to_owned()),
            path_style: true,
            ..Endpoint::default()
        };
        let logs = || at("logs", "us-east-2");
        let other = |url: &str| Endpoint { url: Some(url.to_owned()), accelerated: true, fips: Some(true), ..logs() };
        for (endpoint, expected) in [
            (logs(), "https://logs.s3.us-east-2.amazonaws.com"),
            (at("my.logs", "us-east-2"), "https://s3.us-east-2.amazonaws.com/my.logs"),
            (at("logs", "cn-north-1"), "https://logs.s3.cn-north-1.amazonaws.com.cn"),
            (Endpoint { accelerated: true, ..logs() }, "https://logs.s3-accelerate.amazonaws.com"),
            (Endpoint { fips: Some(true), ..logs() }, "https://logs.s3-fips.us-east-2.amazonaws.com"),
            (Endpoint { dual_stack: Some(true), ..logs() }, "https://logs.s3.dualstack.us-east-2.amazonaws.com"),
            (other("http://127.0.0.1:9000/"), "http://127.0.0.1:9000/logs"),
            (other("http://127.0.0.1:9000/s3"), "http://127.0.0.1:9000/s3/logs"),
            (other("minio.local/s3/"), "https://minio.local/s3/logs"),
            (Endpoint { path_style: false, ..other("minio.local/s3") }, "https://logs.minio.local/s3"),
            (Endpoint { path_style: false, ..other("minio.local") }, "https://logs.minio.local"),
        ] {
            assert_eq!(url_of(endpoint), format!("{expected}/a%20b"));
        }
    }

    #[test]
    fn an_ambiguous_address_is_rejected() {
        assert!(check_url("ftp://x").is_err());
        let error = check_url("127.0.0.1:9000").unwrap_err().to_string();
        assert!(error.contains("use http://127.0.0.1:9000 or https://"), "{error}");
    }
}
