//! The file connectors as a library for `plugin.path`. The same code is compiled into the daemon; this is
//! the other placement of it, and what the plugin interface is tested with.

levada_connector_kit::export_catalog!(file::sources => [0, 1, 2, 3, 4, 5, 6, 7, 8, 9], file::sinks => [0, 1, 2]);
