//! The file connectors as a library for `plugin.path`.

levada_connector_support::export_catalog!(file::sources => [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10], file::sinks => [0, 1, 2]);
