//! Finds `money` columns whose amounts are sent wrong, because their currency does not have two decimal places.

use super::{Finding, Severity};
use crate::{
    catalog::{self, text},
    config::SourceConfig,
    datatype::{C_MONEY_SCALE, configured_money_scale},
    error::Result,
    filter::Filters,
    kinds::MONEY_SCALE,
    net::{SourceServer, Sql},
};
use levada_connector_api::{Diagnostic, Remedy, Severity::Note};

/// The columns of `money`, and of its domains and arrays. The last field says whether it is an array. A join with the types
/// would sort all columns of the database, because the server overestimates a recursive query.
const COLUMNS: &str = "SET LOCAL jit = off; WITH RECURSIVE types AS (\
    SELECT 'pg_catalog.money'::regtype::oid AS oid, false AS is_array \
    UNION SELECT t.oid, is_array OR t.typelem <> 0 FROM pg_type t \
    JOIN types ON types.oid IN (t.typbasetype, t.typelem)) \
    SELECT n.nspname, c.relname, a.attname, a.atttypid IN (SELECT oid FROM types WHERE is_array) FROM pg_attribute a \
    JOIN pg_class c ON c.oid = a.attrelid JOIN pg_namespace n ON n.oid = c.relnamespace \
    WHERE a.atttypid = ANY (ARRAY(SELECT oid FROM types)) \
    AND c.relkind IN ('r', 'p') AND c.relpersistence <> 't' ORDER BY 1, 2, a.attnum";

/// The factor between an amount in the C locale and in a currency with this `scale`.
pub(crate) fn money_factor(scale: u8) -> u64 {
    10_u64.saturating_pow(scale.abs_diff(C_MONEY_SCALE).into())
}

/// The report of a source that reads `column` in the C locale, although its currency has this `scale`.
pub(crate) fn misread_money(column: &str, scale: u8, fix: &str) -> Diagnostic {
    let factor = money_factor(scale);
    let direction = if scale < C_MONEY_SCALE { "small" } else { "large" };

    let message = format!(
        "the amounts of money columns such as {column} are sent {factor} times too {direction}, because the currency \
         of lc_monetary has {scale} decimal places; {fix}"
    );
    Diagnostic::degraded(message).with_kind(MONEY_SCALE)
}

/// Checks a CDC source that is not a mirror. It needs a second session, which a role's connection limit can prevent.
pub(crate) async fn wrong_money_scale(
    server: &SourceServer,
    sql: &Sql,
    config: &SourceConfig,
    filters: &Filters,
    connector: &str,
) -> Result<Option<Finding>> {
    let Captured { scalar, array } = first_captured(sql, filters).await?;
    // Events have these arrays only as the server's text.
    let array = array.filter(|_| config.types.falls_back_to_text);
    if scalar.is_none() && array.is_none() {
        return Ok(None);
    }

    let scale = catalog::money_scale(&server.connect_with_currency(config).await?).await?;
    if scale == C_MONEY_SCALE {
        return Ok(None);
    }

    let report = match (scalar, array) {
        (Some(column), _) if configured_money_scale(&config.types) != Some(scale) => {
            let digits = scale.to_string();
            let settings = [("money.fraction.digits", digits.as_str()), ("decimal.handling.mode", "precise")];
            misread_money(&column, scale, "set the source's decimal places, and then resynchronize these tables")
                .with_remedy(Remedy::set("To set them, run", connector, &settings))
        }
        (_, Some(column)) => misread_money(&column, scale, "change arrays of money to numeric[], or exclude them"),
        _ => return Ok(None),
    };
    Ok(Some(Finding::of("money.fraction.digits", Severity::Warning, report.with_severity(Note))))
}

/// The qualified names of the first captured columns of each shape.
#[derive(Default)]
struct Captured {
    scalar: Option<String>,
    array: Option<String>,
}

async fn first_captured(sql: &Sql, filters: &Filters) -> Result<Captured> {
    let mut captured = Captured::default();
    for row in sql.rows("the tables' columns can't be read", COLUMNS).await? {
        let schema = text(&row, 0)?;
        let table = text(&row, 1)?;
        let column = text(&row, 2)?;

        if filters.table(schema, table) && filters.column(schema, table, column) {
            let first = if text(&row, 3)? == "t" { &mut captured.array } else { &mut captured.scalar };
            first.get_or_insert_with(|| format!("{schema}.{table}.{column}"));
        }
    }
    Ok(captured)
}
