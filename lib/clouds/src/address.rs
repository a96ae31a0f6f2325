//! Which bucket a store's settings name.

use crate::Options;

impl Options {
    /// The bucket, or on Azure the container.
    pub fn bucket(&self) -> &str {
        match self {
            Self::S3(options) => &options.endpoint.bucket,
            Self::Gcs(options) => &options.bucket,
            Self::Azure(options) => &options.container,
        }
    }

    /// The configured address of the store.
    pub fn endpoint(&self) -> Option<&str> {
        match self {
            Self::S3(options) => options.endpoint.url.as_deref(),
            Self::Gcs(options) => options.endpoint.as_deref(),
            Self::Azure(options) => options.endpoint.as_deref(),
        }
    }

    /// Names the bucket and its store alike for all routes, so that two which share objects can be recognized.
    pub fn root(&self) -> String {
        let store = match (self.endpoint(), self) {
            (Some(url), _) => url.trim_end_matches('/').to_owned(),
            (None, Self::Azure(options)) => format!("https://{}.blob.core.windows.net", options.account),
            (None, _) => format!("{}:", self.cloud().scheme()),
        };
        format!("{store}/{}", self.bucket())
    }
}
