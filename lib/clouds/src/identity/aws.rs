//! The tokens of Amazon RDS and MSK, which are presigned URLs. Signing needs no request, so only credentials are cached.

use super::missing;
use crate::Cloud;
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use levada_connector_api::config::Secret;
use levada_s3::{AssumeRole, CredentialSource, Presigned, Region, RequestSigner};
use levada_store::{Error, Result};
use levada_telemetry::secrets;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

/// The longest life that both services accept.
const LIFE: Duration = Duration::from_secs(900);
/// Each signer has a thread, and configurations name the regions (invariant 9).
const MAX_REGIONS: usize = 16;

static RDS_SIGNERS: Mutex<BTreeMap<String, Arc<RequestSigner>>> = Mutex::new(BTreeMap::new());

/// The password of `user` at one server, where alone it is valid. `region` has the key that could name the region, and its
/// value. After a rejection, the credentials are loaded again.
pub fn rds_token(
    host: &str,
    port: u16,
    user: &str,
    region: (&str, Option<&str>),
    was_rejected: bool,
) -> Result<Secret> {
    let host = host.to_ascii_lowercase();
    let (key, configured) = region;
    let signer = rds_signer(&resolve(configured.or_else(|| region_of_host(&host)), key)?)?;
    if was_rejected {
        signer.invalidate();
    }

    let authority = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let token = presign(&signer, &authority, &[("Action", "connect"), ("DBUser", user)])?.url;
    secrets::add_token(token.reveal());
    Ok(token)
}

fn rds_signer(region: &str) -> Result<Arc<RequestSigner>> {
    let mut signers = RDS_SIGNERS.lock();
    if let Some(signer) = signers.get(region) {
        return Ok(Arc::clone(signer));
    }

    if signers.len() >= MAX_REGIONS {
        signers.clear();
    }
    let signer = Arc::new(RequestSigner::new("rds-db", region, CredentialSource::Chain, None)?);
    signers.insert(region.to_owned(), Arc::clone(&signer));
    Ok(signer)
}

/// The OAUTHBEARER token for the cluster of `servers`, with its life. The caller caches it, so each call loads credentials.
pub fn msk_token(servers: &[String], role: Option<AssumeRole>, sts_region: Option<&str>) -> Result<(Secret, Duration)> {
    let named = servers.iter().find_map(|server| region_of_host(server));
    let region = resolve(named, "AWS_REGION in the node's environment")?;
    let sts_region = resolve(sts_region.or(Some(&region)), "awsStsRegion")?;

    let signer = RequestSigner::new("kafka-cluster", &sts_region, CredentialSource::Chain, role)?.signing_for(&region);
    let presigned = presign(&signer, &format!("kafka.{region}.amazonaws.com"), &[("Action", "kafka-cluster:Connect")])?;

    let url = format!("https://{}&User-Agent=levada%2F{}", presigned.url.reveal(), env!("CARGO_PKG_VERSION"));
    let token = BASE64_URL_SAFE_NO_PAD.encode(url);
    secrets::add_token(&token);

    let remaining = |expiry: SystemTime| expiry.duration_since(SystemTime::now()).unwrap_or_default();
    Ok((token.into(), presigned.credentials_expiry.map_or(LIFE, remaining).min(LIFE)))
}

fn presign(signer: &RequestSigner, authority: &str, query: &[(&str, &str)]) -> Result<Presigned> {
    signer.presign(authority, query, SystemTime::now(), LIFE).map_err(|error| missing::explain(error, Cloud::S3))
}

/// The `named` region, or else the environment's. `key` is what the user can set.
fn resolve(named: Option<&str>, key: &str) -> Result<String> {
    let region = Region::resolve(named.map(str::to_owned), "");
    if is_region(region.name()) {
        return Ok(region.name().to_owned());
    }
    Err(Error::config(format!("the AWS region is missing or not valid; set {key} to a region such as eu-west-1")))
}

/// RDS has the region before the service's name, and MSK and RDS in China have it after that.
fn region_of_host(host: &str) -> Option<&str> {
    let (name, _) = host.rsplit_once(".amazonaws.com")?;
    name.rsplit('.').take(2).find(|label| is_region(label))
}

/// A region becomes a part of the host name of STS, so it must be a single label.
fn is_region(name: &str) -> bool {
    let is_label = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    is_label && name.matches('-').count() >= 2 && name.ends_with(|last: char| last.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_region_is_read_from_a_host_of_aws() {
        for (host, expected) in [
            ("shop-db-1.c9ak.eu-west-1.rds.amazonaws.com", Some("eu-west-1")),
            ("shop.cluster-c9ak.rds.cn-north-1.amazonaws.com.cn", Some("cn-north-1")),
            ("b-1.shop.a1.c2.kafka.us-gov-west-1.amazonaws.com:9098", Some("us-gov-west-1")),
            ("boot-a1.c2.kafka-serverless.us-east-2.amazonaws.com:9098", Some("us-east-2")),
            ("db.eu-west-1.example", None),
        ] {
            assert_eq!(region_of_host(host), expected, "{host}");
        }
    }
}
