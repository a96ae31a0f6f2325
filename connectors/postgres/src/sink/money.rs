//! Finds out whether the sink writes `money` with other decimal places than the target's currency has.

use super::database::Postgres;
use crate::{datatype::C_MONEY_SCALE, doctor::money_factor, kinds::MONEY_SCALE};
use levada_connector_api::Diagnostic;
use levada_connector_jdbc::Loss;

/// Why no record fits a column with amounts that the sink cannot convert.
pub(super) const NESTED: &str = "the column's type contains money, whose amounts would be off by a power of ten, because the \
                                 currency of lc_monetary does not have two decimal places; use numeric in that type, or add \
                                 options=-c%20lc_monetary=LOCALE to the URL";

/// Whether numbers are converted to the currency's decimal places. A mirror's schemas state those of their source instead.
pub(super) fn converts_amounts(database: &Postgres) -> bool {
    let settings = &database.settings;
    settings.mirror.is_none() && !settings.losses.allows(Loss::MoneyScale) && !settings.url_sets("lc_monetary")
}

/// Whether the sessions' locale may have other decimal places than the currency. A locale in the URL applies to both.
pub(super) fn is_misread(database: &Postgres) -> bool {
    let has_own_locale = database.settings.url_sets("lc_monetary");
    !has_own_locale && database.money_scale.get() != Some(&C_MONEY_SCALE)
}

/// The report of a column that receives ordinary numbers, although its currency has this `scale`.
pub(super) fn report(table: &str, column: &str, scale: u8) -> Diagnostic {
    let factor = money_factor(scale);
    let operation = if scale < C_MONEY_SCALE { "multiplied" } else { "divided" };

    let message = format!(
        "the amounts for the money column {column} of table {table} are {operation} by {factor}, because the currency \
         of lc_monetary has {scale} decimal places; remove money_scale from losses.allowed, write the rows again, and \
         dismiss this report. If the source reads that currency with two places, the errors cancel out, so only dismiss it"
    );
    Diagnostic::degraded(message).with_kind(MONEY_SCALE).with_table(table).observed(column)
}
