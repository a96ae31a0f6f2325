//! The client of a REST catalog, as Iceberg's `rest-catalog-open-api.yaml` specifies it.

mod catalog;
mod outcome;
mod routes;
mod session;
mod settings;

pub(super) use catalog::RestCatalog;
pub(super) use settings::RestSettings;
