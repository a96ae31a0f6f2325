//! Detects that the server would count the stream as a synchronous standby (invariant 14). No client can decline that role.

use crate::{
    config::SourceConfig,
    error::Result,
    kinds::SYNCHRONOUS_STANDBY,
    net::{Sql, application},
};
use levada_connector_api::{Diagnostic, Remedy};

/// The problem, if `synchronous_standby_names` matches the stream of this connector.
pub(crate) async fn synchronous_standby(
    sql: &Sql,
    config: &SourceConfig,
    connector: &str,
) -> Result<Option<Diagnostic>> {
    let query = "SELECT current_setting('synchronous_standby_names') WHERE NOT pg_is_in_recovery()";
    let row = sql.row("synchronous_standby_names can't be read", query).await?;
    let names = row.as_ref().and_then(|row| row.get(0)).unwrap_or_default();
    Ok((config.streams() && matches(names, &application(connector))).then(|| {
        let message = format!(
            "synchronous_standby_names = '{names}' matches this connector's stream, so the application's commits can wait for \
             the connector, and succeed without any real standby. Name only the real standbys in that setting"
        );
        let list = "SELECT application_name, sync_state FROM pg_stat_replication;";
        Diagnostic::degraded(message).with_kind(SYNCHRONOUS_STANDBY).with_remedy(Remedy::sql("to list them, run", list))
    }))
}

/// Whether the setting has `*` or `application`, which needs quotes there.
fn matches(names: &str, application: &str) -> bool {
    let quoted = format!("\"{}\"", application.replace('"', "\"\"")).to_ascii_lowercase();
    let is_wildcard = |(place, part): (usize, &str)| part == "*" || (place.is_multiple_of(2) && part.contains('*'));
    names.split('"').enumerate().any(is_wildcard) || names.to_ascii_lowercase().contains(&quoted)
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn only_a_wildcard_or_the_own_name_matches() {
        for names in ["*", "ANY 1 (a, *)", "a, \"*\"", "FIRST 1 (\"Levada: shop\")"] {
            assert!(matches(names, "levada: shop"), "{names}");
        }
        for names in ["", "a, b", "\"a*\"", "\"levada: shop2\""] {
            assert!(!matches(names, "levada: shop"), "{names}");
        }
    }
}
