//! The properties of Java's `S3FileIO` and AWS clients.

use super::{
    network::{self, proxy_url},
    properties::PropertyReader,
};
use levada_clouds::Network;
use levada_s3::{
    AssumeRole, CredentialSource, CustomerKey, Encryption, Endpoint, Options, Region, SessionKeys, check_url,
};
use levada_store::WriteOptions;
use std::{sync::Arc, time::Duration};

/// Java's property for the proxy of all its AWS clients.
pub(crate) const AWS_PROXY: &str = "http-client.proxy-endpoint";

const MIB: u64 = 1024 * 1024;

/// Which store has the buckets, and the settings that apply to all requests to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct S3Connection {
    pub url: Option<String>,
    pub region: Region,
    pub path_style: bool,
    pub encryption: Encryption,
    pub acl: Option<String>,
}

/// How to reach a store and write to it.
#[derive(Clone, Debug)]
pub(crate) struct S3Settings {
    pub(super) connection: S3Connection,
    pub keys: Option<SessionKeys>,
    pub(super) write: WriteOptions,
    pub(super) part_bytes: usize,
}

impl S3Settings {
    pub(crate) fn read(reader: &mut PropertyReader<'_>) -> Self {
        let connection = S3Connection {
            url: address(reader, "s3.endpoint", "s3.access-key-id"),
            region: first_region(reader, ["s3.region", "client.region", "client.assume-role.region"]),
            path_style: reader.flag("s3.path-style-access"),
            encryption: encryption(reader),
            // Java's names of canned ACLs are the same as S3's.
            acl: reader.owned("s3.acl"),
        };

        let tags = reader.prefixed("s3.write.tags.");
        let write = WriteOptions {
            storage_class: reader.owned("s3.write.storage-class"),
            tags: tags.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            only_new: false,
        };
        let part_bytes =
            reader.number("s3.multipart.part-size-bytes", 5 * MIB..=1024 * MIB).unwrap_or(8 * MIB) as usize;
        Self { connection, keys: session_keys(reader, "s3"), write, part_bytes }
    }
}

/// The settings that only the connector's own properties may have.
#[derive(Clone, Debug)]
pub(super) struct OwnS3 {
    role: Option<AssumeRole>,
    sts_endpoint: Option<String>,
    network: Network,
}

impl OwnS3 {
    pub(super) fn read(reader: &mut PropertyReader<'_>) -> Self {
        let mut network = network::read(reader, "s3", "iceberg.catalog.s3.ssl.truststore.location");
        if network.proxy.is_none() {
            network.proxy = proxy_url(reader, AWS_PROXY).map(|url| network::proxy(reader, "s3", url));
        }

        let sts_endpoint = address(reader, "s3.sts.endpoint", "s3.access-key-id");
        Self { role: assume_role(reader), sts_endpoint, network }
    }

    pub(super) fn options(&self, connection: S3Connection, bucket: &str, credentials: CredentialSource) -> Options {
        let Self { role, sts_endpoint, network: Network { retries, timeout, proxy, trust_store } } = self.clone();
        let S3Connection { url, region, path_style, encryption, acl } = connection;
        let endpoint = Endpoint { bucket: bucket.to_owned(), region, url, path_style, ..Endpoint::default() };

        Options {
            role,
            sts_endpoint,
            proxy,
            trust_store,
            encryption,
            acl,
            ..Options::new(endpoint, credentials, retries, timeout)
        }
    }
}

/// `s3.sse.type` and its key.
fn encryption(reader: &mut PropertyReader<'_>) -> Encryption {
    let mut encryption = Encryption::default();
    match reader.choice("s3.sse.type", &["none", "s3", "kms", "dsse-kms", "custom"]) {
        Some("s3") => encryption.algorithm = Some("AES256".to_owned()),
        Some(kind @ ("kms" | "dsse-kms")) => {
            encryption.algorithm = Some(if kind == "kms" { "aws:kms" } else { "aws:kms:dsse" }.to_owned());
            encryption.kms_key = reader.owned("s3.sse.key");
        }
        Some("custom") => {
            encryption.customer_key = reader.text("s3.sse.key").and_then(CustomerKey::parse);
            if encryption.customer_key.is_none() {
                reader.reject_secret("s3.sse.key", "s3.sse.type=custom needs a key of 32 bytes in base64");
            }
        }
        _ => {}
    }
    encryption
}

/// The region of the first of these properties that has a value, or else the environment's.
fn first_region(reader: &mut PropertyReader<'_>, names: [&str; 3]) -> Region {
    let given = names.map(|name| reader.owned(name));
    Region::resolve(given.into_iter().flatten().next(), "us-east-1")
}

/// The region of a catalog's own service.
pub(crate) fn region(reader: &mut PropertyReader<'_>) -> String {
    first_region(reader, ["client.region", "s3.region", "client.assume-role.region"]).name().to_owned()
}

/// The address in a property that must not hold credentials.
fn address(reader: &mut PropertyReader<'_>, name: &str, user_key: &str) -> Option<String> {
    let url = reader.owned(name)?;
    if url.contains('@') {
        reader.reject_secret(name, &format!("remove the user and password; use {user_key} instead"));
    } else if let Err(error) = check_url(&url) {
        reader.reject(name, &error.to_string());
    }
    Some(url)
}

/// `GROUP.access-key-id` and its siblings.
pub(crate) fn session_keys(reader: &mut PropertyReader<'_>, group: &str) -> Option<SessionKeys> {
    let (id, secret) = (format!("{group}.access-key-id"), format!("{group}.secret-access-key"));
    match (reader.secret(&id), reader.secret(&secret)) {
        (Some(access_key), Some(secret_key)) => {
            let expiry = reader.time(&format!("{group}.session-token-expires-at-ms"));
            let session_token = reader.secret(&format!("{group}.session-token"));
            return Some(SessionKeys { access_key, secret_key, session_token, expiry });
        }
        (Some(_), None) => reader.require(&secret, &format!("set it together with {id}")),
        (None, Some(_)) => reader.require(&id, &format!("set it together with {secret}")),
        (None, None) => {}
    }
    None
}

/// The configured keys, or else the default chain.
pub(crate) fn credential_source(keys: Option<SessionKeys>) -> CredentialSource {
    keys.map_or(CredentialSource::Chain, |keys| CredentialSource::Issued(Arc::new(keys)))
}

/// `client.assume-role.arn` and its siblings.
pub(crate) fn assume_role(reader: &mut PropertyReader<'_>) -> Option<AssumeRole> {
    Some(AssumeRole {
        arn: reader.owned("client.assume-role.arn")?,
        session_name: reader.owned("client.assume-role.session-name").unwrap_or_else(|| "levada".to_owned()),
        external_id: reader.secret("client.assume-role.external-id"),
        duration: Duration::from_secs(reader.number("client.assume-role.timeout-sec", 900..=43_200).unwrap_or(3600)),
    })
}
