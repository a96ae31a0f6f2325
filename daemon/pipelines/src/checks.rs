//! The checks of a new or edited pipeline: those of `levada doctor`, and those that concern both databases of a mirror.

use crate::{
    context::Context,
    effects::qualified,
    error::{PipelineError, Result},
    v1::MirrorFinding,
};
use levada_connect::guesses::PASSWORD_KEYS;
use levada_connector_api::{Config, Diagnostic, DiagnosticKind};
use levada_table_sync::setup::survey::{SourceSurvey, TargetSurvey};
use std::collections::BTreeMap;

pub(crate) const SOURCE: &str = "source";
pub(crate) const TARGET: &str = "target";
/// The tables that a message names.
pub(crate) const NAMED_TABLES: usize = 20;

pub(crate) fn finding(side: &str, found: Diagnostic) -> MirrorFinding {
    let message = found.to_string();
    MirrorFinding { side: side.to_owned(), is_error: true, message, summary: found.message, remedies: found.remedies }
}

pub(crate) fn error(side: &str, message: impl Into<String>) -> MirrorFinding {
    finding(side, Diagnostic::stalled(message))
}

pub(crate) fn warning(side: &str, message: String) -> MirrorFinding {
    MirrorFinding { is_error: false, ..error(side, message) }
}

pub(crate) fn reject_errors(findings: &[MirrorFinding]) -> Result<()> {
    MirrorFinding::errors(findings).map_or(Ok(()), |errors| Err(PipelineError::invalid(errors)))
}

/// Which findings of a connector matter, and how much.
#[derive(Clone, Copy, Default)]
pub(crate) struct Concern<'a> {
    /// Of the findings about this key, only unmatched patterns remain, which have their fix.
    pub explained: Option<&'static str>,
    /// The findings before an edit, whose warnings are not repeated.
    pub known: &'a [MirrorFinding],
    /// Whether objects that become idle on the server are left out, because an edit's effects say what happens to them.
    pub omits_idle_objects: bool,
    /// Whether a warning that would stop a table is an error.
    pub is_strict: bool,
}

/// The findings of a connector.
pub(crate) async fn doctor(
    cx: &Context,
    side: &str,
    name: &str,
    config: &Config,
    Concern { explained, known, omits_idle_objects, is_strict }: Concern<'_>,
) -> Result<Vec<MirrorFinding>> {
    let entries = config.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
    let raw = entries.chain([("name".to_owned(), Some(name.to_owned()))]).collect();
    let mut found = cx.connectors.findings(&raw).await?.findings;
    found.retain(|one| {
        explained.is_none() || one.key.as_deref() != explained || one.kind == DiagnosticKind::UNMATCHED_PATTERN
    });
    found.retain(|one| !omits_idle_objects || one.kind != DiagnosticKind::IDLE_OBJECT);
    let lacks_password = |key: &str| PASSWORD_KEYS.contains(&key) && !config.contains_key(key);
    let found = found.into_iter().filter_map(|one| {
        let is_error = one.severity == "error" || (is_strict && one.is_obstacle());
        let mut diagnostic = one.diagnostic.unwrap_or_else(|| Diagnostic::note(one.message));
        match one.key {
            Some(key) if lacks_password(&key) => {
                let (summary, variable) = ("the server asks for a password", side.to_ascii_uppercase());
                let message = format!(
                    "{summary}; give it in the URL, in LEVADA_{variable}_PASSWORD, or with --{side}-password-file"
                );
                return Some(MirrorFinding { is_error, message, ..error(side, summary) });
            }
            Some(key) => diagnostic.message = format!("{key}: {}", diagnostic.message),
            None => {}
        }
        let is_new = known.iter().all(|old| old.summary != diagnostic.message);
        (is_error || is_new).then(|| MirrorFinding { is_error, ..finding(side, diagnostic) })
    });
    Ok(found.collect())
}

/// The stored configurations of all connectors but one.
pub(crate) fn other_connectors(cx: &Context, connector: &str) -> Vec<Config> {
    let view = cx.herder.view();
    let others = view.names().into_iter().filter(|other| other != connector);
    others.filter_map(|other| Some(view.describe(&other)?.config)).collect()
}

/// The error if a source and another connector would disturb each other on their server.
pub(crate) fn sharing_error(cx: &Context, connector: &str, source: &Config) -> Option<MirrorFinding> {
    let slot = cx.databases().slot(source)?;
    Some(finding(SOURCE, slot.sharing_conflict(source, &other_connectors(cx, connector))?))
}

pub(crate) fn target_errors(source: &SourceSurvey, target: &TargetSurvey, adopts: bool) -> Vec<MirrorFinding> {
    if target.identity.as_ref().is_some_and(|identity| identity.is_same(&source.identity)) {
        return vec![error(
            TARGET,
            "it is the source's own database, or its primary or standby; name another database",
        )];
    }
    let mut found: Vec<_> = target.obstacles.iter().map(|obstacle| finding(TARGET, obstacle.clone())).collect();
    found.extend(target.losses.iter().map(|loss| MirrorFinding { is_error: false, ..finding(TARGET, loss.clone()) }));
    let mut copies = BTreeMap::<_, Vec<_>>::new();
    for (table, copy) in source.tables.iter().zip(&target.tables) {
        let name = if target.ignores_case { copy.name.to_lowercase() } else { copy.name.clone() };
        if target.reserved.contains(&name) {
            found.push(error(TARGET, format!("the sink keeps its own state in table {name}; select the other tables")));
        }
        copies.entry(name).or_default().push(qualified(table));
    }
    for (copy, tables) in copies.into_iter().filter(|(_, tables)| tables.len() > 1).take(NAMED_TABLES) {
        let text = format!("the tables {} would share the table {copy}; select only one of them", tables.join(" and "));
        found.push(error(TARGET, text));
    }
    let filled: Vec<_> = target.tables.iter().filter(|copy| copy.rows > 0).map(|copy| copy.name.as_str()).collect();
    if !filled.is_empty() && !adopts {
        let more = filled.len().saturating_sub(NAMED_TABLES);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let named = filled[..filled.len().min(NAMED_TABLES)].join(", ");
        let text = |adopt: &str| {
            format!(
                "these tables already have rows: {named}{more}. Empty them, or {adopt} to replace their rows with the source's"
            )
        };
        found.push(MirrorFinding { message: text("pass --adopt"), ..error(TARGET, text("adopt them")) });
    }
    found
}
