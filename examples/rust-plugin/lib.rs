//! A library with the source and the sink that `levada plugins new --language rust` starts from, and a sink that can be
//! verified.

mod rows;
mod sink;
mod source;

levada_connector_api::export_connectors!(source::Connector, sink::Connector, rows::Connector);
