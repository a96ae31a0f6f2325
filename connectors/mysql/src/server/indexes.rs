//! Reads indexes from `information_schema`.

use crate::{
    binlog::TableName,
    error::{During, Result},
    net::{Session, quote_text},
    table::IndexPart,
};
use std::collections::BTreeMap;

/// The parts of the indexes of each table, in order. It needs one query for each database.
pub(crate) async fn index_parts(
    session: &mut Session,
    tables: impl Iterator<Item = TableName>,
) -> Result<BTreeMap<TableName, Vec<IndexPart>>> {
    let mut found: BTreeMap<_, _> = tables.map(|name| (name, Vec::new())).collect();
    let mut databases = BTreeMap::<_, Vec<_>>::new();
    for name in found.keys() {
        databases.entry(name.database.clone()).or_default().push(quote_text(&name.table));
    }
    for (database, names) in databases {
        let sql = format!(
            "SELECT TABLE_NAME, INDEX_NAME, INDEX_TYPE, NON_UNIQUE, COLUMN_NAME, COLLATION, SUB_PART \
             FROM information_schema.STATISTICS WHERE TABLE_SCHEMA = {} AND TABLE_NAME IN ({}) ORDER BY INDEX_NAME, SEQ_IN_INDEX",
            quote_text(&database),
            names.join(", ")
        );
        for row in session.query(&sql).await.during("reading indexes")? {
            let [table, index, method] = [0, 1, 2].map(|at| row.text(at).unwrap_or_default().to_owned());
            let Some(parts) = found.get_mut(&TableName { database: database.clone(), table }) else { continue };
            parts.push(IndexPart {
                index,
                method,
                is_unique: row.text(3) == Some("0"),
                column: row.text(4).map(str::to_owned),
                is_descending: row.text(5) == Some("D"),
                is_prefix: row.text(6).is_some(),
            });
        }
    }
    Ok(found)
}
