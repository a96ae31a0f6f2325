//! The PostgreSQL connectors as a library for `plugin.path`.

levada_connector_kit::export_catalog!(connectors::sources => [0, 1, 2], connectors::sinks => [0, 1, 2]);
