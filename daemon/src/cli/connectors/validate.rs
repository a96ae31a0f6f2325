//! Has the node validate configurations before any of them is saved.

use crate::cli::{
    CliError,
    output::{Cell, Table, Tone, painted, print, say, severity_label},
    remote::{Rest, RestFailure, decode},
};
use levada_connect::validate::RawConfig;
use levada_env::time::{self, Duration};
use levada_rest::v1::FindingList;
use levada_telemetry::plural::counted;
use reqwest::StatusCode;
use serde_json::{Value as Json, json};
use std::pin::pin;

/// After this time, the user learns what the command waits for.
const SLOW_VALIDATION: Duration = Duration::from_secs(4);

/// Prefixes an error with the connector that it concerns.
pub(super) fn of_connector(name: &str, error: CliError) -> CliError {
    CliError { message: format!("{name}: {}", error.message), ..error }
}

/// Fails with the errors of all the named configurations. It uses Connect's own route, which every worker has.
pub(super) async fn all(rest: &Rest, configs: &[(&str, &RawConfig)]) -> Result<(), CliError> {
    let mut errors = Vec::new();
    for (name, config) in configs {
        errors.extend(with_notice(name, errors_of(rest, name, config)).await?);
    }
    if errors.is_empty() { Ok(()) } else { Err(CliError::config(format!("{}\nnothing was saved", errors.join("\n")))) }
}

/// Waits for a validation, and reports a slow one. Connect's route has no warnings, so it would not mention a server that hangs.
async fn with_notice<T>(name: &str, validation: impl Future<Output = T>) -> T {
    let mut validation = pin!(validation);
    if let Ok(result) = time::timeout(SLOW_VALIDATION, &mut validation).await {
        return result;
    }

    say(&format!(
        "{name}: the node is still checking the configuration. If a server does not respond, `levada doctor` or --dry-run names it"
    ));
    validation.await
}

/// As [`all`], for a dry run: prints the errors and the findings as a table.
pub(super) async fn all_with_warnings(rest: &Rest, configs: &[(&str, &RawConfig)]) -> Result<(), CliError> {
    let (mut table, mut has_rows, mut errors) = (Table::new(["CONNECTOR", "SEVERITY", "KEY", "MESSAGE"]), false, 0);
    for (name, config) in configs {
        let path = ["v1", "connector-plugins", class(name, config)?, "config", "validate"];
        let FindingList { findings, error_count, .. } = match rest.put(&path, Some(&json!(config))).await {
            // Apache Kafka's workers lack this route.
            Err(failure) if failure.is_not_found() => return all(rest, configs).await,
            response => decode(&response.map_err(|failure| of_connector(name, failure.into()))?)?,
        };
        for finding in &findings {
            let tone = if finding.severity == "error" { Tone::Bad } else { Tone::Warning };
            let key = finding.key.as_deref().unwrap_or("-");
            table.row([
                (*name).into(),
                Cell::toned(severity_label(finding), tone),
                key.into(),
                finding.message.as_str().into(),
            ]);
        }
        (has_rows, errors) = (has_rows || !findings.is_empty(), errors + error_count);
    }
    if has_rows {
        print(&table.render(painted()))?;
    }
    match errors {
        0 => Ok(()),
        count => Err(CliError::config(format!("{}; nothing would be saved", counted(count, "error", "errors")))),
    }
}

fn class<'a>(name: &str, config: &'a RawConfig) -> Result<&'a str, CliError> {
    let class = config.get("connector.class").and_then(Option::as_deref).map(str::trim);
    let missing = || CliError::config(format!("{name}: the configuration has no connector.class"));
    class.filter(|class| !class.is_empty()).ok_or_else(missing)
}

/// One line for each error.
async fn errors_of(rest: &Rest, name: &str, config: &RawConfig) -> Result<Vec<String>, CliError> {
    let path = ["connector-plugins", class(name, config)?, "config", "validate"];
    let response = match rest.put(&path, Some(&json!(config))).await {
        Err(RestFailure::Rejected { status: StatusCode::BAD_REQUEST, message }) => {
            return Ok(vec![format!("{name}: {message}")]);
        }
        response => response.map_err(|failure| of_connector(name, failure.into()))?,
    };
    let mut lines = Vec::new();
    for value in response["configs"].as_array().into_iter().flatten().map(|item| &item["value"]) {
        let key = value["name"].as_str().unwrap_or_default();
        let errors = value["errors"].as_array().into_iter().flatten().filter_map(Json::as_str);
        lines.extend(errors.map(|error| format!("{name}: {key}: {error}")));
    }
    Ok(lines)
}
