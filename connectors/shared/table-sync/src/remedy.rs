//! The remedies that resynchronize a table.

use levada_connector_api::{Fix, Remedy, ResyncTables};

/// `levada resync` for the table with this qualified name in the source. A sink does not know the source connector.
pub fn resync_remedy(instruction: &str, source: Option<&str>, table: &str, max_deletes: Option<u64>) -> Remedy {
    let tables = ResyncTables::One(table.to_owned());
    Remedy::fix(instruction, Fix::Resync { source: source.map(str::to_owned), tables, max_deletes })
}
