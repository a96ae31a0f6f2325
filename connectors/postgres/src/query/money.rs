//! Reports `money` that a task reads with other decimal places than its currency has.

use super::{columns::Column, config::Settings, mapping, tables};
use crate::{catalog, doctor::misread_money, error::Result, net::Sql};
use levada_connector_api::Diagnostic;
use std::time::Duration;
use tokio::time::Instant;
use tokio_postgres::types::Type;

/// The interval between checks, each of which opens a session.
const CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// The name of the first `money` column that the records have.
pub(super) fn first_column(settings: &Settings, columns: &[Column]) -> Option<String> {
    let mut of_money = columns.iter().filter(|column| matches!(column.kind, Type::MONEY | Type::MONEY_ARRAY));
    of_money.find_map(|column| mapping::field(settings, column)).map(|field| field.name)
}

/// What a task knows of the database's currency.
#[derive(Default)]
pub(super) struct Currency {
    /// Its locale and decimal places, if the task's session has other places.
    misread: Option<(String, u8)>,
    checked_at: Option<Instant>,
}

impl Currency {
    /// Compares it with that of the session `sql`, if that is due.
    pub(super) async fn check(&mut self, sql: &Sql, settings: &Settings) -> Result<()> {
        if self.checked_at.is_some_and(|at| at.elapsed() < CHECK_INTERVAL) {
            return Ok(());
        }
        self.checked_at = Some(Instant::now());

        let local = Box::pin(tables::connect_except(settings, "lc_monetary")).await?;
        let scale = catalog::money_scale(&local).await?;
        let row = local.row("lc_monetary can't be read", "SHOW lc_monetary").await?;
        let locale = row.as_ref().and_then(|row| row.get(0)).unwrap_or_default().to_owned();

        self.misread = (scale != catalog::money_scale(sql).await?).then_some((locale, scale));
        Ok(())
    }

    /// The report of a task that sends this column.
    pub(super) fn diagnostic(&self, column: &str) -> Option<Diagnostic> {
        let (locale, scale) = self.misread.as_ref()?;
        let locale = locale.replace(' ', "%5C%20");

        let fix = format!(
            "add the parameter options=-c%20lc_monetary={locale} to connection.url, and reset the offsets. If the \
             amounts go only to money columns of that currency, they arrive right; confirm that with lc_monetary=C instead"
        );
        Some(misread_money(column, *scale, &fix).with_key("connection.url"))
    }
}
