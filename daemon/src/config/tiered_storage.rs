//! Where tiered storage keeps its objects: `node.tiered.storage`, or Kafka's switch with the keys of Aiven's plugin.

use super::{
    keys,
    settings::{Settings, Source},
    typed_key::{Key, Text},
};
use std::path::PathBuf;

/// Aiven's keys for the bucket, each with its whole name and its cloud's scheme.
const BUCKET_KEYS: [(Key<Option<Text>>, &str, &str); 3] = [
    (keys::broker::S3_BUCKET, "broker.rsm.config.storage.s3.bucket.name", "s3"),
    (keys::broker::GCS_BUCKET, "broker.rsm.config.storage.gcs.bucket.name", "gs"),
    (keys::broker::AZURE_CONTAINER, "broker.rsm.config.storage.azure.container.name", "abfss"),
];

/// Whether the node may ask its cloud's metadata service for the machine's credentials.
pub(crate) fn allows_instance_metadata(settings: &Settings) -> bool {
    settings.get(keys::worker::CLOUD_INSTANCE_METADATA) || settings.get(keys::worker::AWS_INSTANCE_METADATA)
}

/// A node's object store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StoreLocation {
    Directory(PathBuf),
    Bucket {
        /// The scheme and the bucket, as in `gs://BUCKET`. On Azure, the container may be followed by its account.
        url: String,
        /// Empty, or with a slash at its end.
        prefix: String,
    },
}

/// A setting that names no usable store. The value is not shown, because a URL may hold a secret (invariant 12).
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key} (from {from}) {fix}")]
pub(crate) struct LocationError {
    key: &'static str,
    from: Source,
    fix: &'static str,
}

impl StoreLocation {
    /// `None` if the node has no tiered storage.
    pub(crate) fn of(settings: &Settings) -> Result<Option<Self>, LocationError> {
        let switch = keys::broker::REMOTE_STORAGE_ENABLE;
        let of_switch =
            |fix| LocationError { key: "broker.remote.log.storage.system.enable", from: settings.source(switch), fix };
        if let Some(url) = settings.get(keys::node::TIERED_STORAGE) {
            if !settings.get(switch) && settings.source(switch) != Source::Default {
                return Err(of_switch("is false, although node.tiered.storage is set: remove one of them"));
            }
            let from = settings.source(keys::node::TIERED_STORAGE);
            return Self::parse(url).map(Some).map_err(|fix| LocationError { key: "node.tiered.storage", from, fix });
        }
        if !settings.get(switch) {
            return Ok(None);
        }

        let mut named = BUCKET_KEYS
            .into_iter()
            .filter_map(|(key, name, scheme)| Some((settings.get(key)?, scheme, name, settings.source(key))));
        let (bucket, scheme, key, from) = named.next().ok_or_else(|| {
            of_switch("needs a store: set node.tiered.storage or rsm.config.storage.s3.bucket.name, or set it to false")
        })?;
        if named.next().is_some() {
            return Err(LocationError { key, from, fix: "is set together with another cloud's bucket: remove one" });
        }

        let location = Self::bucket(scheme, bucket, settings.get(keys::broker::REMOTE_KEY_PREFIX).unwrap_or_default());
        location.map(Some).map_err(|fix| LocationError { key, from, fix })
    }

    fn parse(url: &str) -> Result<Self, &'static str> {
        match url.split_once("://") {
            Some(("file", path)) if !path.is_empty() => Ok(Self::Directory(path.into())),
            Some((scheme @ ("s3" | "gs" | "abfss" | "abfs" | "wasbs" | "wasb"), rest)) => {
                let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                Self::bucket(scheme, bucket, prefix)
            }
            _ => Err(
                "must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, abfss://CONTAINER@ACCOUNT.dfs.core.windows.net/PREFIX or \
                 file://DIRECTORY",
            ),
        }
    }

    fn bucket(scheme: &str, bucket: &str, prefix: &str) -> Result<Self, &'static str> {
        let is_name =
            |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
        let parts = if matches!(scheme, "s3" | "gs") { 1 } else { 2 };
        if !bucket.splitn(parts, '@').all(is_name) {
            return Err(
                "must name a bucket, in letters, digits, dots and hyphens; credentials and the address have keys of their own",
            );
        }
        let parts: Vec<&str> = prefix.split('/').filter(|part| !part.is_empty()).collect();
        if parts.iter().any(|part| matches!(*part, "." | "..") || part.contains('?')) {
            return Err("has a prefix with ?, or with . or .. between its slashes: choose another prefix");
        }
        let prefix = parts.into_iter().flat_map(|part| [part, "/"]).collect();
        Ok(Self::Bucket { url: format!("{scheme}://{bucket}"), prefix })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Inputs, all_keys};

    fn location(pairs: &[(&str, &str)]) -> Result<Option<StoreLocation>, String> {
        let flags = pairs.iter().map(|(key, value)| ("--set".to_owned(), (*key).to_owned(), (*value).to_owned()));
        let settings = Settings::resolve(&all_keys(), &Inputs { flags: flags.collect(), ..Inputs::default() });
        Ok(StoreLocation::of(&settings.map_err(|error| error.to_string())?).unwrap())
    }

    #[test]
    fn a_url_or_aivens_keys_name_the_store() {
        let bucket =
            |url: &str, prefix: &str| Ok(Some(StoreLocation::Bucket { url: url.into(), prefix: prefix.into() }));
        let s3 = |prefix| bucket("s3://b", prefix);
        let url = |url| location(&[("node.tiered.storage", url)]);
        assert_eq!((url("s3://b"), url("s3://b/"), url("s3://b/x//y/")), (s3(""), s3(""), s3("x/y/")));
        assert_eq!(url("gs://b/x"), bucket("gs://b", "x/"));
        assert_eq!(url("abfss://c@a.dfs.core.windows.net/x"), bucket("abfss://c@a.dfs.core.windows.net", "x/"));
        assert_eq!(url("file:///mnt/tier"), Ok(Some(StoreLocation::Directory("/mnt/tier".into()))));
        for wrong in [
            "/mnt/tier",
            "file://",
            "s3://",
            "oss://b",
            "abfss://c:hunter2@a.b",
            "s3://id:hunter2@b",
            "s3://b/../x",
            "s3://b/x?region=y",
        ] {
            let error = url(wrong).unwrap_err();
            assert!(error.starts_with("node.tiered.storage (from --set)") && !error.contains("hunter2"), "{error}");
        }
        let aiven = [("rsm.config.storage.s3.bucket.name", "b"), ("rsm.config.key.prefix", "x")];
        assert_eq!(location(&aiven), Ok(None));
        assert_eq!(location(&[aiven[0], aiven[1], ("remote.log.storage.system.enable", "true")]), s3("x/"));

        let (switch, container) =
            (("remote.log.storage.system.enable", "true"), "rsm.config.storage.azure.container.name");
        assert_eq!(location(&[switch, (container, "c")]), bucket("abfss://c", ""));
        assert!(location(&[switch, (container, "c"), aiven[0]]).is_err());
        assert!(location(&[("node.tiered.storage", "s3://b"), ("remote.log.storage.system.enable", "false")]).is_err());
    }
}
