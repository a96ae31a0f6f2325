//! The read-only Iceberg REST catalog under `/iceberg` (invariant 24). Each Iceberg sink is one of its warehouses.

mod error;
mod handlers;
mod prefix;

pub(crate) use error::{has_path, in_specified_form};
pub(crate) use handlers::{config, file, namespace, namespaces, table, tables};
pub(crate) use prefix::sink_of;
