//! Recognizes the remedies that give up a target's data. Only a person may choose one, so none is ever recommended.

use levada_connect::guesses::TAKEOVER_KEYS;
use levada_connector_api::{Action, Fix, Remedy};

/// The beginnings of the statements that remove rows.
const REMOVALS: [&str; 4] = ["DELETE FROM ", "TRUNCATE ", "DROP TABLE ", "DROP SCHEMA "];

/// Whether it removes rows, or lets a sink replace or abandon what its target has.
pub(super) fn gives_up_data(remedy: &Remedy) -> bool {
    match (&remedy.fix, &remedy.action) {
        (Some(Fix::Configure { set, .. }), _) => set.iter().any(|(key, _)| TAKEOVER_KEYS.contains(&key.as_str())),
        (_, Action::Sql(sql)) => {
            sql.split(';').any(|statement| REMOVALS.iter().any(|start| statement.trim_start().starts_with(start)))
        }
        _ => false,
    }
}
