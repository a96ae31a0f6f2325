//! Where a bucket is and how to authenticate, whatever the dialect.

use levada_connector_api::{ConnectorConfig, config::Secret};
use levada_connector_file_sink::sink::keys::rules::simple;
use levada_s3::{CredentialSource, Options, Proxy, S3Store, TrustStoreFile};
use levada_store::{Retries, Store};
use std::{sync::Arc, time::Duration};

/// How long a task's request may make no progress.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// The dialect's names of keys, for error messages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyNames {
    /// Name of the bucket.
    pub bucket: &'static str,
    /// Its region.
    pub region: &'static str,
    /// Address of the store.
    pub endpoint: &'static str,
    /// Access key id.
    pub access_key: &'static str,
    /// Secret access key.
    pub secret_key: &'static str,
}

/// Where a bucket is and how to authenticate.
#[derive(Clone, Debug)]
pub(crate) struct StoreSettings {
    /// Names of the keys.
    pub keys: KeyNames,
    /// The client's settings.
    pub options: Options,
}

impl StoreSettings {
    /// A client for a task.
    pub(crate) fn client(&self) -> levada_store::Result<Arc<dyn Store>> {
        Ok(Arc::new(S3Store::new(self.options.clone())?))
    }

    /// A client that makes one short attempt, because a user is waiting.
    pub(crate) fn quick_client(&self) -> levada_store::Result<Arc<dyn Store>> {
        let retries = Retries { times: 0, ..self.options.retries };
        let options = Options { retries, timeout: Duration::from_secs(10), ..self.options.clone() };
        Ok(Arc::new(S3Store::new(options)?))
    }
}

/// Which AWS endpoints are used, for both dialects.
#[derive(Clone, Debug, ConnectorConfig)]
pub(crate) struct AddressKeys {
    /// Whether AWS's FIPS endpoints are used. Without this key, `AWS_USE_FIPS_ENDPOINT` or the worker's profile decides.
    #[config(key = "aws.use.fips.endpoint", importance = "low", group = "Levada")]
    pub fips: Option<bool>,
    /// Whether AWS's endpoints for IPv4 and IPv6 are used. Without this key, `AWS_USE_DUALSTACK_ENDPOINT` or the worker's
    /// profile decides.
    #[config(key = "aws.use.dualstack.endpoint", importance = "low", group = "Levada")]
    pub dual_stack: Option<bool>,
}

/// How the store is reached, for both dialects.
#[derive(Clone, Debug, ConnectorConfig)]
pub(crate) struct NetworkKeys {
    /// Address of an HTTP proxy.
    #[config(key = "s3.proxy.url", default = "", importance = "low", group = "S3")]
    pub proxy: String,
    /// The proxy's user.
    #[config(key = "s3.proxy.user", importance = "low", group = "S3")]
    pub proxy_user: Option<String>,
    /// The proxy's password.
    #[config(key = "s3.proxy.password", importance = "low", group = "S3")]
    pub proxy_password: Option<Secret>,
    /// A PEM, PKCS #12 or JKS file with further certificate authorities to trust, instead of `AWS_CA_BUNDLE`.
    #[config(key = "s3.ssl.truststore.location", importance = "low", group = "S3")]
    pub trust_store: Option<String>,
    /// The password of the trust store.
    #[config(key = "s3.ssl.truststore.password", importance = "low", group = "S3")]
    pub trust_store_password: Option<Secret>,
}

impl NetworkKeys {
    pub(super) fn proxy(&self) -> Option<Proxy> {
        Some(Proxy::new(given(Some(&self.proxy))?, self.proxy_user.clone(), self.proxy_password.clone()))
    }

    pub(super) fn trust_store(&self) -> Option<TrustStoreFile> {
        Some(TrustStoreFile {
            key: "s3.ssl.truststore.location",
            path: given(self.trust_store.as_deref())?,
            password: self.trust_store_password.clone().unwrap_or_default(),
        })
    }
}

/// The credential providers of AWS's Java SDKs 1 and 2, and of Confluent.
const PROVIDERS: [(&str, CredentialSource); 12] = [
    ("DefaultAWSCredentialsProviderChain", CredentialSource::Chain),
    ("DefaultCredentialsProvider", CredentialSource::Chain),
    ("AwsAssumeRoleCredentialsProvider", CredentialSource::Chain),
    ("EnvironmentVariableCredentialsProvider", CredentialSource::Environment),
    ("ProfileCredentialsProvider", CredentialSource::Profile),
    ("WebIdentityTokenCredentialsProvider", CredentialSource::WebIdentity),
    ("WebIdentityTokenFileCredentialsProvider", CredentialSource::WebIdentity),
    ("ContainerCredentialsProvider", CredentialSource::Container),
    ("EC2ContainerCredentialsProviderWrapper", CredentialSource::ContainerOrInstance),
    ("InstanceProfileCredentialsProvider", CredentialSource::Instance),
    ("AnonymousAWSCredentialsProvider", CredentialSource::Anonymous),
    ("AnonymousCredentialsProvider", CredentialSource::Anonymous),
];

/// The source of credentials that a Java class stands for.
pub(super) fn provider_named(class: &str) -> Option<CredentialSource> {
    let class = simple(class);
    PROVIDERS.into_iter().find_map(|(name, source)| (name == class).then_some(source))
}

/// Checks the class of a credential provider.
pub(super) fn check_provider(class: &str) -> Result<(), String> {
    let names = || PROVIDERS.map(|(name, _)| name).join(", ");
    provider_named(class).map(drop).ok_or_else(|| format!("Java classes are not loaded; use one of {}", names()))
}

/// The keys of the configuration, if it has both.
pub(super) fn static_keys(access_key: &str, secret_key: Option<&Secret>) -> Option<CredentialSource> {
    let secret_key = secret_key.filter(|_| !access_key.is_empty())?.clone();
    Some(CredentialSource::Keys { access_key: access_key.to_owned().into(), secret_key })
}

/// A value that is set and not empty.
pub(super) fn given(value: Option<&str>) -> Option<String> {
    value.filter(|value| !value.is_empty()).map(str::to_owned)
}

/// Checks the address of a store.
pub(crate) fn check_url(url: &str) -> Result<(), String> {
    if url.is_empty() {
        return Ok(());
    }
    levada_s3::check_url(url).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn providers_are_known_by_their_java_classes() {
        let named = |class| format!("{:?}", provider_named(class));
        assert_eq!(named("com.amazonaws.auth.profile.ProfileCredentialsProvider"), "Some(Profile)");
        assert_eq!(named("software.amazon.awssdk.auth.credentials.ContainerCredentialsProvider"), "Some(Container)");
        assert_eq!(named("com.example.VaultProvider"), "None");
    }
}
