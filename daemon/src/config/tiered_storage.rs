//! Where tiered storage keeps its objects: `node.tiered.storage`, or Kafka's switch with the keys of Aiven's plugin.

use super::{
    keys,
    settings::{Settings, Source},
};
use std::path::PathBuf;

/// A node's object store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StoreLocation {
    Directory(PathBuf),
    /// The prefix is empty or ends with a slash.
    S3 {
        bucket: String,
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
        let bucket = settings.get(keys::broker::S3_BUCKET).ok_or_else(|| {
            of_switch("needs a store: set node.tiered.storage or rsm.config.storage.s3.bucket.name, or set it to false")
        })?;
        let location = Self::bucket(bucket, settings.get(keys::broker::REMOTE_KEY_PREFIX).unwrap_or_default());
        let (key, from) = ("broker.rsm.config.storage.s3.bucket.name", settings.source(keys::broker::S3_BUCKET));
        location.map(Some).map_err(|fix| LocationError { key, from, fix })
    }

    fn parse(url: &str) -> Result<Self, &'static str> {
        match url.split_once("://") {
            Some(("file", path)) if !path.is_empty() => Ok(Self::Directory(path.into())),
            Some(("s3", rest)) => {
                let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                Self::bucket(bucket, prefix)
            }
            _ => Err("must be s3://BUCKET/PREFIX or file://DIRECTORY"),
        }
    }

    fn bucket(bucket: &str, prefix: &str) -> Result<Self, &'static str> {
        if bucket.is_empty() || !bucket.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c)) {
            return Err(
                "must name a bucket, in letters, digits, dots and hyphens; credentials and the address have keys of their own",
            );
        }
        let parts: Vec<&str> = prefix.split('/').filter(|part| !part.is_empty()).collect();
        if parts.iter().any(|part| matches!(*part, "." | "..") || part.contains('?')) {
            return Err("has a prefix with ?, or with . or .. between its slashes: choose another prefix");
        }
        let prefix = parts.into_iter().flat_map(|part| [part, "/"]).collect();
        Ok(Self::S3 { bucket: bucket.to_owned(), prefix })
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
        let s3 = |prefix: &str| Ok(Some(StoreLocation::S3 { bucket: "b".to_owned(), prefix: prefix.to_owned() }));
        let url = |url| location(&[("node.tiered.storage", url)]);
        assert_eq!((url("s3://b"), url("s3://b/"), url("s3://b/x//y/")), (s3(""), s3(""), s3("x/y/")));
        assert_eq!(url("file:///mnt/tier"), Ok(Some(StoreLocation::Directory("/mnt/tier".into()))));
        for wrong in
            ["/mnt/tier", "file://", "s3://", "gs://b", "s3://id:hunter2@b", "s3://b/../x", "s3://b/x?region=y"]
        {
            let error = url(wrong).unwrap_err();
            assert!(error.starts_with("node.tiered.storage (from --set)") && !error.contains("hunter2"), "{error}");
        }
        let aiven = [("rsm.config.storage.s3.bucket.name", "b"), ("rsm.config.key.prefix", "x")];
        assert_eq!(location(&aiven), Ok(None));
        assert_eq!(location(&[aiven[0], aiven[1], ("remote.log.storage.system.enable", "true")]), s3("x/"));
        assert!(location(&[("node.tiered.storage", "s3://b"), ("remote.log.storage.system.enable", "false")]).is_err());
    }
}
