//! Joins the kinds of report of the connectors in this build into the worker's catalogue.

/// A node and the command line both need the catalogue, so each calls this first.
pub(crate) fn install() {
    levada_connect::catalogue::install(&[
        #[cfg(feature = "postgres")]
        &levada_connector_postgres::kinds::TABLE,
        #[cfg(feature = "mysql")]
        &levada_connector_mysql::kinds::TABLE,
        &levada_connector_jdbc::kinds::TABLE,
        &levada_connector_support::kinds::TABLE,
        &levada_connector_file::kinds::TABLE,
        #[cfg(feature = "s3")]
        &levada_connector_s3::kinds::TABLE,
        #[cfg(feature = "iceberg")]
        &levada_connector_iceberg::kinds::TABLE,
        #[cfg(feature = "http")]
        &levada_connector_http::kinds::TABLE,
    ]);
}

/// For a node whose connectors are all libraries, which bring their own kinds. The worker reads those of the shared crates.
pub(crate) fn install_without_connectors() {
    levada_connect::catalogue::install(&[
        &levada_connector_jdbc::kinds::TABLE,
        &levada_connector_support::kinds::TABLE,
    ]);
}

#[cfg(test)]
mod tests;
