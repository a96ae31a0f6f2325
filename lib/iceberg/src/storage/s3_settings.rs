//! The properties of Java's `S3FileIO` and AWS clients.

use super::properties::PropertyReader;
use levada_s3::{AssumeRole, CredentialSource, CustomerKey, Encryption, SessionKeys, check_url};
use levada_store::WriteOptions;
use std::{
    env,
    sync::Arc,
    time::{Duration, SystemTime},
};

const MIB: u64 = 1024 * 1024;
/// The end of the year 9999.
const MAX_EPOCH_MS: u64 = 253_402_300_799_999;

/// Which store has the buckets, and the settings that apply to all requests to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Connection {
    pub url: Option<String>,
    pub region: String,
    pub path_style: bool,
    pub encryption: Encryption,
    pub acl: Option<String>,
}

/// How to reach a store and write to it.
#[derive(Clone, Debug)]
pub(crate) struct S3Settings {
    pub(super) connection: Connection,
    pub keys: Option<SessionKeys>,
    pub(super) write: WriteOptions,
    pub(super) part_bytes: usize,
}

impl S3Settings {
    pub(crate) fn read(reader: &mut PropertyReader<'_>) -> Self {
        let url = reader.owned("s3.endpoint");
        if url.as_deref().is_some_and(|url| url.contains('@')) {
            reader.reject_secret("s3.endpoint", "remove the user and password; use s3.access-key-id instead");
        } else if let Some(Err(error)) = url.as_deref().map(check_url) {
            reader.reject("s3.endpoint", &error.to_string());
        }
        let connection = Connection {
            url,
            region: region(reader),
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

/// `client.region`, or `s3.region` as catalogs also call it, or the environment's.
pub(crate) fn region(reader: &mut PropertyReader<'_>) -> String {
    let given = [reader.owned("client.region"), reader.owned("s3.region")].into_iter().flatten();
    let inherited = ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter().filter_map(|name| env::var(name).ok());
    given.chain(inherited).find(|region| !region.is_empty()).unwrap_or_else(|| "us-east-1".to_owned())
}

/// `GROUP.access-key-id` and its siblings.
pub(crate) fn session_keys(reader: &mut PropertyReader<'_>, group: &str) -> Option<SessionKeys> {
    let (id, secret) = (format!("{group}.access-key-id"), format!("{group}.secret-access-key"));
    match (reader.secret(&id), reader.secret(&secret)) {
        (Some(access_key), Some(secret_key)) => {
            let expiry = reader.number(&format!("{group}.session-token-expires-at-ms"), 0..=MAX_EPOCH_MS);
            let expiry = expiry.map(|millis| SystemTime::UNIX_EPOCH + Duration::from_millis(millis));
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
