//! Asks the node what a save reveals, and lets no script undo an edit of a pipeline unasked (invariant 16).

use super::{
    deployed,
    plan::{Action, Plan},
};
use crate::cli::{
    CliError,
    output::confirm_strictly,
    remote::{Rest, RestFailure, decode},
};
use levada_connect::validate::RawConfig;
use levada_rest::v1::{Reveal, Reveals};
use reqwest::Method;
use serde_json::json;

const HOST_KEY: &str = "database.hostname";
/// The keys in which two CDC sources of one database agree.
const DATABASE_KEYS: [&str; 3] = [HOST_KEY, "database.port", "database.dbname"];

/// What `config` would reveal in place of the configuration of the connector `name`.
pub(super) async fn of(rest: &Rest, name: &str, config: &RawConfig) -> Result<Vec<Reveal>, CliError> {
    match rest.call(Method::POST, &["v1", "connectors", name, "reveals"], &[], Some(&json!(config))).await {
        // Apache Kafka's workers and older nodes lack the route. The latter return 403 unless the user is an admin.
        Err(RestFailure::Rejected { status, .. }) if matches!(status.as_u16(), 403..=405) => Ok(Vec::new()),
        response => Ok(decode::<Reveals>(&response?)?.reveals),
    }
}

/// Adds what a rename reveals: a new source takes the place of a deleted one of the same database.
pub(super) async fn add_renames(
    rest: &Rest,
    plans: &mut [(Plan, RawConfig)],
    deletions: &[Plan],
) -> Result<(), CliError> {
    let new_sources =
        plans.iter_mut().filter(|(plan, config)| plan.action == Action::Create && config.contains_key(HOST_KEY));
    for (plan, config) in new_sources {
        for deletion in deletions {
            let old = deployed::fetch(rest, &deletion.name).await?;
            if old.is_some_and(|old| DATABASE_KEYS.iter().all(|key| old.config.get(*key) == config.get(*key))) {
                plan.reveals.extend(of(rest, &deletion.name, config).await?);
            }
        }
    }
    Ok(())
}

/// Asks about a plan that undoes an edit. Without a terminal, it needs `--yes`.
pub(super) fn confirm(plan: &Plan, question: &str) -> Result<(), CliError> {
    let explain = |error: CliError| {
        let message = format!(
            "{}: this would send data that an edit of its pipeline has hidden; to keep it hidden, keep the rules that \
             `levada connectors export` shows\n{}",
            plan.name, error.message
        );
        CliError { message, ..error }
    };

    if confirm_strictly(question, true).map_err(explain)? { Ok(()) } else { Err(CliError::runtime("cancelled")) }
}
