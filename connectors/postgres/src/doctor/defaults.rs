//! Finds nulls that converters would turn into defaults. A nullable column with a default loses its nulls, unless both
//! converters are configured to keep them.

use super::{Finding, Severity};
use crate::{error::Result, filter::Filters, net::Sql};
use levada_connector_api::Config;

/// The key and value that keep nulls, for `JsonConverter` and for the converters of a schema registry.
const JSON: (&str, &str) = ("value.converter.replace.null.with.default", "false");
const REGISTRY: (&str, &str) = ("value.converter.ignore.default.for.nullables", "true");

/// Finds a captured nullable column with a default, if the converter has such a key.
pub(super) async fn find(sql: &Sql, filters: &Filters, config: &Config) -> Result<Option<Finding>> {
    let (key, wanted) = match config.get("value.converter") {
        Some(class) if ["Avro", "JsonSchema", "Protobuf"].iter().any(|format| class.contains(format)) => REGISTRY,
        Some(class) if !class.contains("JsonConverter") => return Ok(None),
        _ => JSON,
    };
    if config.get(key).is_some_and(|value| value.trim().eq_ignore_ascii_case(wanted)) {
        return Ok(None);
    }
    let query = "SELECT n.nspname, c.relname, a.attname FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid \
         JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum \
         WHERE c.relkind IN ('r', 'p') AND n.nspname NOT LIKE 'pg\\_%' AND NOT a.attnotnull AND NOT a.attisdropped \
         AND a.attgenerated = '' AND pg_get_expr(d.adbin, d.adrelid) NOT LIKE 'NULL%' ORDER BY 1, 2, a.attnum";
    let rows = sql.rows("the columns' defaults can't be read", query).await?;
    let captured = |row: &&tokio_postgres::SimpleQueryRow| {
        let name = |index| row.get(index).unwrap_or_default();
        filters.table(name(0), name(1)) && filters.column(name(0), name(1), name(2))
    };
    let mut found = rows.iter().filter(captured);
    let Some(first) = found.next() else { return Ok(None) };
    let name = |index| first.get(index).unwrap_or_default();
    let others = match found.count() {
        0 => String::new(),
        more => format!(" (and {more} more columns)"),
    };
    let text = format!(
        "column {} of table {}.{}{others} may be null and has a default: a null in it arrives as the default, as with Kafka's \
         own converter. Set {key}={wanted} here and in the sink's configuration, and replace.null.with.default=false in a sink \
         with Confluent's keys",
        name(2),
        name(0),
        name(1)
    );
    Ok(Some(Finding { key: "value.converter", severity: Severity::Advice, text }))
}
