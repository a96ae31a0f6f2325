//! The settings of a bucket, which every route reads from its own keys.

use crate::{Cloud, IssueToken};
use levada_connector_api::config::Secret;
use levada_store::{Proxy, Retries, TrustStoreFile};
use std::{sync::Arc, time::Duration};

/// The settings of a store on any cloud.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "a route has one value, and only until its store is open")]
pub enum Options {
    /// A bucket on S3 or a compatible store.
    S3(levada_s3::Options),
    /// A bucket on Google Cloud Storage.
    Gcs(GcsOptions),
    /// A container on Azure.
    Azure(AzureOptions),
}

impl Options {
    /// The store's cloud.
    pub fn cloud(&self) -> Cloud {
        match self {
            Self::S3(_) => Cloud::S3,
            Self::Gcs(_) => Cloud::Gcs,
            Self::Azure(_) => Cloud::Azure,
        }
    }

    pub(crate) fn timeout(&self) -> Duration {
        match self {
            Self::S3(options) => options.timeout,
            Self::Gcs(options) => options.network.timeout,
            Self::Azure(options) => options.network.timeout,
        }
    }
}

/// How requests reach GCS or Azure.
#[derive(Clone, Debug)]
pub struct Network {
    /// When requests are sent again.
    pub retries: Retries,
    /// Longest time without progress of a request.
    pub timeout: Duration,
    /// A proxy for requests to the store and its token services.
    pub proxy: Option<Proxy>,
    /// Further certificates to trust, for the store and its token services.
    pub trust_store: Option<TrustStoreFile>,
}

impl Network {
    /// Direct connections that trust the system's CAs.
    pub fn new(retries: Retries, timeout: Duration) -> Self {
        Self { retries, timeout, proxy: None, trust_store: None }
    }
}

/// The settings of a bucket on Google Cloud Storage.
#[derive(Clone, Debug)]
pub struct GcsOptions {
    /// The bucket's name.
    pub bucket: String,
    /// Address of an emulator or a private endpoint.
    pub endpoint: Option<String>,
    /// Where credentials come from.
    pub credentials: GcsCredentials,
    /// The `Content-Encoding` of new objects. `gzip` is given only to objects that are compressed with it, because GCS
    /// could not serve the others.
    pub content_encoding: Option<String>,
    /// The resource name of the Cloud KMS key that encrypts new objects.
    pub kms_key: Option<String>,
    /// How requests reach the store.
    pub network: Network,
}

impl GcsOptions {
    /// The required settings, and none of the optional ones.
    pub fn new(bucket: String, credentials: GcsCredentials, network: Network) -> Self {
        Self { bucket, endpoint: None, credentials, content_encoding: None, kms_key: None, network }
    }
}

/// Where credentials for GCS come from.
#[derive(Clone, Debug)]
pub enum GcsCredentials {
    /// The file that `GOOGLE_APPLICATION_CREDENTIALS` names, or else gcloud's; then the metadata server, if that is allowed.
    Default,
    /// The path of a file for a service account, a user, impersonation or workload identity federation.
    File(String),
    /// The content of a file for a service account or a user.
    Json(Secret),
    /// OAuth access tokens.
    Token(Arc<dyn IssueToken>),
    /// None, for emulators and public buckets.
    Anonymous,
}

/// The settings of a container on Azure.
#[derive(Clone, Debug)]
pub struct AzureOptions {
    /// The storage account's name.
    pub account: String,
    /// The container's name.
    pub container: String,
    /// Address of the account's Blob service, unless it is in Azure's public cloud. Azurite's ends with the account's name.
    pub endpoint: Option<String>,
    /// Where credentials come from.
    pub credentials: AzureCredentials,
    /// The encryption scope of new blobs.
    pub encryption_scope: Option<String>,
    /// How requests reach the store.
    pub network: Network,
}

impl AzureOptions {
    /// The required settings, and none of the optional ones.
    pub fn new(account: String, container: String, credentials: AzureCredentials, network: Network) -> Self {
        Self { account, container, endpoint: None, credentials, encryption_scope: None, network }
    }
}

/// Where credentials for Azure come from.
#[derive(Clone, Debug)]
pub enum AzureCredentials {
    /// The first that the `AZURE_*` variables give of connection string, account key, SAS, client secret and workload
    /// identity; then the managed identity, if that is allowed.
    Default,
    /// The account's key, in base64.
    AccountKey(Secret),
    /// Shared access signatures, with or without their leading `?`.
    Sas(Arc<dyn IssueToken>),
    /// An application in Microsoft Entra ID.
    ClientSecret {
        /// The tenant's OAuth endpoint, of version 1 or 2. See [`entra_token_endpoint`].
        token_endpoint: String,
        /// The application's id.
        client_id: String,
        /// Its secret.
        client_secret: Secret,
    },
    /// None, for public containers.
    Anonymous,
}

/// The OAuth endpoint of a tenant in Azure's public cloud.
pub fn entra_token_endpoint(tenant: &str) -> String {
    format!("https://login.microsoftonline.com/{tenant}/oauth2/v2.0/token")
}
