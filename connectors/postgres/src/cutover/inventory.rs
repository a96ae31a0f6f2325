//! Lists the objects of a database, with a few queries whatever their number.

use crate::{
    catalog::{server_version, text},
    error::{Error, Result},
    net::Sql,
};
use levada_table_sync::cutover::{Inventory, Object, ObjectKind};
use serde::de::DeserializeOwned;

/// The sequences that one transaction reads or sets. Each takes an entry of the server's lock table.
pub(super) const SEQUENCES_PER_QUERY: usize = 200;
const COMMON: &str = include_str!("common.sql");

/// Runs a query that returns one JSON value in each row. It can use the expressions of [`COMMON`].
pub(super) async fn list<T: DeserializeOwned>(sql: &Sql, query: &str) -> Result<Vec<T>> {
    let rows = sql.rows("the catalog can't be read", &format!("{COMMON}{query}")).await?;
    let invalid = |error| Error::Protocol(format!("an invalid catalog entry: {error}"));
    rows.iter().map(|row| parse(text(row, 0)?).map_err(invalid)).collect()
}

/// A member that is null gets its default.
fn parse<T: DeserializeOwned>(json: &str) -> serde_json::Result<T> {
    let mut value: serde_json::Value = serde_json::from_str(json)?;
    if let Some(members) = value.as_object_mut() {
        members.retain(|_, member| !member.is_null());
    }
    serde_json::from_value(value)
}

/// Reads an inventory. The role needs `SELECT` and `privilege` on each sequence.
pub(super) async fn read(sql: &Sql, privilege: &str) -> Result<Inventory> {
    let version = server_version(sql).await?;
    let of_tables = include_str!("table_objects.sql")
        .replace("{compression}", if version >= 140_000 { "attcompression" } else { "''" })
        .replace("{policy}", include_str!("../catalog/policy.sql"));

    let mut objects = Vec::new();
    for query in [of_tables.as_str(), include_str!("schema_objects.sql"), include_str!("annotations.sql")] {
        objects.extend(list::<Object>(sql, query).await?.into_iter().map(normalized));
    }

    Ok(Inventory {
        dialect: "postgres",
        tables: list(sql, "SELECT id FROM tables ORDER BY name").await?,
        objects,
        dependencies: list(sql, include_str!("dependencies.sql")).await?,
        omits_qualifiers: version >= 160_000,
        sequences: list(sql, &include_str!("sequences.sql").replace("{privilege}", privilege)).await?,
        ..Inventory::default()
    })
}

fn normalized(mut object: Object) -> Object {
    if object.signature.is_empty() {
        object.signature.clone_from(&object.name);
    }

    // A dump and a restore move the cast of `IN (...)` on a `varchar` from the array to its elements.
    if object.kind != ObjectKind::Function && object.definition.contains("ARRAY[") {
        object.definition = object.definition.replace("]::text[]", "]").replace("varying::text", "varying");
    }
    object
}
