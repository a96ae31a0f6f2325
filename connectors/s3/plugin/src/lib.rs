//! The connectors for S3, Google Cloud Storage and Azure as a library for `plugin.path`.

levada_connector_support::export_catalog!(
    connectors::sources => [0, 1, 2, 3, 4],
    connectors::sinks => [0, 1, 2, 3, 4, 5, 6],
);
