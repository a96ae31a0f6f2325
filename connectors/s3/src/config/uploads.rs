//! Keys of uploads, for sinks of both dialects.

use levada_connector_api::ConnectorConfig;

/// How many objects are written at a time.
#[derive(Clone, Debug, ConnectorConfig)]
pub(super) struct UploadKeys {
    /// Number of objects that each task uploads in parallel.
    #[config(key = "upload.threads", default = "4", min = 1, max = 64, importance = "low", group = "Levada")]
    pub threads: i32,
}
