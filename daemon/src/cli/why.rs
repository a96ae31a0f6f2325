//! `levada why`: what is wrong with the cluster or a connector, and what to do.

use super::{
    CliError, complete,
    connectors::{Overview, overview, overview_of},
    leftovers,
    output::{Format, Output, Tone, clean, painted, print, say, severity_label},
    remote::{Access, Rest, block_on, connectors_of, decode},
};
use clap::Args;
use clap_complete::ArgValueCandidates;
use jiff::Timestamp;
use levada_broker::cluster::{ClusterHealth, Problem, ProblemKind};
use levada_connect::{catalogue, health::cause, validate::Finding};
use levada_connector_api::{Action, Diagnostic, DiagnosticKind, Fix, Impact};
use levada_env::time::{self, Duration};
use levada_rest::v1::{CauseKind, ConnectorEvent, ConnectorEvents, FindingList};
use serde_json::{Value as Json, json};
use std::fmt::Write;

const CLUSTER_HEALTH: [&str; 3] = ["v1", "cluster", "health"];

/// A report on the cluster that is older than this is requested again before it is printed.
const MAX_HEALTH_AGE: Duration = Duration::from_secs(1);

/// How long to wait for the state of the connectors while the cluster, which stores it, has a critical problem.
const CONNECTORS_TIMEOUT: Duration = Duration::from_secs(15);

/// `levada why`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada why
  levada why orders
  levada why --cluster -o json

The cluster's problems come first. With -o json, yaml or name they go to standard error, unless you pass --cluster.
So does what deleted connectors have left behind, unless you name one.")]
pub(super) struct WhyArgs {
    /// Connector, deleted connector or mirror [default: all that are unhealthy, or put data or a database at risk]
    #[arg(add = ArgValueCandidates::new(complete::connectors))]
    pub name: Option<String>,

    /// Diagnose only the cluster: quorum, partitions, disks, lost records and racks
    #[arg(long, conflicts_with = "name")]
    pub cluster: bool,

    #[command(flatten)]
    pub access: Access,
}

/// A connector's state, with advice.
struct Diagnosis {
    found: Overview,
    /// The current findings of the configuration check.
    check: Vec<Finding>,
    advice: Vec<String>,
}

/// Runs `levada why`.
pub(super) fn run(arguments: &WhyArgs) -> Result<(), CliError> {
    let rest = Rest::new(&arguments.access.target()?)?;
    let format = arguments.access.output;
    let output = block_on(async {
        if arguments.cluster {
            return cluster_output(rest.get(&CLUSTER_HEALTH).await?);
        }

        let is_critical = |health: &ClusterHealth| health.problems.iter().any(|problem| problem.critical);
        let mut health = cluster_health(&rest, arguments).await?;
        if !is_critical(&health) {
            let started = levada_env::Instant::now();
            let output = connectors_output(&rest, arguments, !health.problems.is_empty()).await;

            // That request is slow when the cluster has just failed, which the node may have detected by now.
            if started.elapsed() > MAX_HEALTH_AGE {
                health = cluster_health(&rest, arguments).await.unwrap_or(health);
            }
            if !is_critical(&health) {
                print_cluster(&health, format)?;
                return output;
            }
        }

        print_cluster(&health, format)?;
        let has = |kind| health.problems.iter().any(|problem| problem.kind == kind);
        let connectors = connectors_output(&rest, arguments, true);
        if !(has(ProblemKind::Starting) && has(ProblemKind::NoQuorum))
            && let Ok(output) = time::timeout(CONNECTORS_TIMEOUT, connectors).await
        {
            return output;
        }
        Err(CliError::runtime("the node cannot report on connectors until the problems above are fixed"))
    })?;
    output.print(format)
}

/// The cluster's health. For one connector, only the critical problems are of interest.
async fn cluster_health(rest: &Rest, arguments: &WhyArgs) -> Result<ClusterHealth, CliError> {
    // An older node has no such route.
    let mut health: ClusterHealth = decode(&rest.find(&CLUSTER_HEALTH).await?.unwrap_or_default())?;
    if arguments.name.is_some() {
        health.problems.retain(|problem| problem.critical);
        health.checkpoint_age_seconds = None;
    }
    Ok(health)
}

fn print_cluster(health: &ClusterHealth, format: Format) -> Result<(), CliError> {
    if format == Format::Table {
        print(&cluster_text(&health.problems, painted()))?;
        print(&checkpoint_text(health.checkpoint_age_seconds))?;
    } else {
        say(&cluster_text(&health.problems, false));
    }
    Ok(())
}

fn cluster_output(data: Json) -> Result<Output, CliError> {
    let ClusterHealth { problems, checkpoint_age_seconds, .. } = decode(&data)?;
    let kinds = data["problems"].as_array().into_iter().flatten().filter_map(|problem| problem["kind"].as_str());
    let names = kinds.map(str::to_owned).collect();
    let text = if problems.is_empty() {
        "Nothing is wrong with the cluster.\n".to_owned()
    } else {
        cluster_text(&problems, painted())
    };
    Ok(Output { data, names, text: text + &checkpoint_text(checkpoint_age_seconds) })
}

fn checkpoint_text(age_seconds: Option<u64>) -> String {
    age_seconds.map(|seconds| format!("The last checkpoint is {seconds} s old.\n")).unwrap_or_default()
}

fn cluster_text(problems: &[Problem], painted: bool) -> String {
    let mut text = String::new();
    for problem in problems {
        let (tone, severity) = if problem.critical { (Tone::Bad, "CRITICAL") } else { (Tone::Warning, "WARNING") };
        let (severity, message, advice) =
            (tone.paint(severity, painted), clean(&problem.message), clean(&problem.advice));
        // Writing to a String cannot fail.
        let _ = writeln!(text, "Cluster {severity}: {message}\n  What to do:   {advice}\n");
    }
    text
}

async fn connectors_output(rest: &Rest, arguments: &WhyArgs, cluster_has_problems: bool) -> Result<Output, CliError> {
    let mut all = Vec::new();
    let mut text = Vec::new();
    if let Some(name) = &arguments.name {
        let mirror = connectors_of(rest, name).await?;
        if mirror.is_none()
            && let Some(deleted) = leftovers::of(rest, name).await
        {
            let text = leftovers::text(&deleted);
            return Ok(Output { data: json!(deleted), names: vec![deleted.name], text });
        }

        for name in mirror.map_or_else(|| vec![name.clone()], |mirror| vec![mirror.source(), mirror.sink()]) {
            all.push(diagnose(rest, overview_of(rest, &name).await?).await);
        }
    } else {
        let connectors = overview(rest).await?;
        let count = connectors.len();
        let needs_attention = |found: &Overview| {
            is_unhealthy(&found.health)
                || found.unsent_note().is_some()
                || found.changed_tables > 0
                || found.problems.iter().any(|problem| needs_action(&problem.diagnostic))
        };
        for found in connectors.into_iter().filter(needs_attention) {
            all.push(diagnose(rest, found).await);
        }

        let deleted = leftovers::harmful(rest).await;
        for report in deleted.iter().map(leftovers::text) {
            if arguments.access.output == Format::Table { text.push(report) } else { say(&report) }
        }

        match (all.is_empty(), cluster_has_problems || !deleted.is_empty()) {
            (true, _) if count == 0 && !deleted.is_empty() => {}
            (true, true) => text.push(format!("None of the {count} connectors reports a problem.\n")),
            (true, false) => text.push(format!("Nothing is wrong with the {count} connectors.\n")),
            (false, _) => {}
        }
    }
    text.extend(all.iter().map(|one| one.text(painted())));
    let names = all.iter().map(|one| one.found.name.clone()).collect();
    let data: Vec<Json> = all.iter().map(Diagnosis::data).collect();
    let data = match (&arguments.name, data) {
        (Some(_), data) if data.len() == 1 => data.into_iter().next().unwrap_or_default(),
        (_, data) => data.into(),
    };
    Ok(Output { data, names, text: text.join("\n") })
}

fn is_unhealthy(health: &str) -> bool {
    matches!(health, "FAILED" | "STALLED" | "DEGRADED")
}

/// Whether a finding is worth listing although its connector is healthy.
fn needs_action(finding: &Diagnostic) -> bool {
    finding.has_impact() || catalogue::is_notable(finding)
}

async fn diagnose(rest: &Rest, mut found: Overview) -> Diagnosis {
    // This also contacts the servers that the configuration names. If it fails, the diagnosis uses the causes alone.
    let response = match found.health.as_str() {
        "PAUSED" => None,
        _ if found.cause_kinds.contains(&CauseKind::ClusterUnavailable) => None,
        _ => rest.get(&["v1", "connectors", &found.name, "findings"]).await.ok(),
    };
    // The check has also renewed the node's warnings, so one that the user has just fixed is gone.
    if response.is_some()
        && let Ok(current) = overview_of(rest, &found.name).await
    {
        found = Overview { since: found.since, records_per_second: found.records_per_second, ..current };
    }
    if found.health == "STARTING" {
        let response = rest.get(&["v1", "connectors", &found.name, "events"]).await.unwrap_or_default();
        found.findings.extend(last_failure(&decode::<ConnectorEvents>(&response).unwrap_or_default().events));
    }
    let findings = response.and_then(|response| decode::<FindingList>(&response).ok()).unwrap_or_default().findings;
    let check: Vec<_> = findings
        .into_iter()
        // A running configuration may still have errors under rules that were added after it was stored.
        .filter(|finding| {
            found.health != "HEALTHY" || finding.severity == "error" || finding.kind.impact() != Impact::None
        })
        .filter(|finding| !is_reported(&found, finding))
        .collect();
    let errors: Vec<_> = check.iter().filter(|finding| finding.severity == "error").collect();
    let advice = advice(&found, &errors);
    Diagnosis { found, check, advice }
}

/// Whether the connector's health already has a finding of the check.
fn is_reported(found: &Overview, finding: &Finding) -> bool {
    let is_typed_warning = finding.severity != "error" && finding.kind != DiagnosticKind::OTHER;
    found.findings.contains(&finding.message)
        || is_typed_warning && found.problems.iter().any(|problem| problem.diagnostic.kind == finding.kind)
}

/// The last failure of the current configuration. While a connector restarts, its statuses no longer have the trace.
fn last_failure(events: &[ConnectorEvent]) -> Option<String> {
    let mut current = events.iter().rev().take_while(|event| event.kind != "updated");
    let failure = current.find(|event| event.kind == "failed")?;
    let at = Timestamp::from_millisecond(failure.timestamp).ok()?;
    Some(format!("it last failed at {at:.0}: {}", cause(Some(&failure.text))))
}

/// The steps that the user should take, in order. `errors` are those of the check.
fn advice(found: &Overview, errors: &[&Finding]) -> Vec<String> {
    let command = |subcommand, options: &[&str]| Action::levada(subcommand, &[&found.name], options);
    let failed = found.tasks.iter().any(|task| task.state == "FAILED") || found.state == "FAILED";
    let (of_server, of_keys): (Vec<&Finding>, Vec<_>) =
        errors.iter().partition(|error| error.kind == DiagnosticKind::SERVER_SETUP);
    let mut steps: Vec<_> = of_server.iter().map(|error| format!("Fix the server: {}", error.message)).collect();
    let causes = || found.problems.iter().take(found.causes.len());
    let has_remedies = causes().any(|cause| !cause.actions.is_empty());
    let only = |kind| !found.cause_kinds.is_empty() && found.cause_kinds.iter().all(|own| *own == kind);
    match found.health.as_str() {
        "PAUSED" | "STOPPED" => {
            steps.push(format!("This state was requested. To resume it: {}", command("connectors resume", &[])));
        }
        "STARTING" => steps.push(format!("If it does not start soon, check its log: {}", command("logs", &[]))),
        "HEALTHY" => {}
        "DEGRADED" if found.is_being_repaired() => {
            steps.push(format!(
                "The worker repairs this while the source runs. To follow it: {}",
                command("freshness", &[])
            ));
        }
        _ if only(CauseKind::TableChanged) => {
            // A limit of deletes is right for one table only.
            let has_limit = causes()
                .flat_map(|cause| &cause.diagnostic.remedies)
                .any(|remedy| matches!(remedy.fix, Some(Fix::Resync { max_deletes: Some(_), .. })));
            steps.push(if found.kind == "sink" || has_limit {
                "Run the `levada resync` commands above.".to_owned()
            } else {
                format!("Resynchronize the reported tables: {}", command("resync", &[]))
            });
        }
        _ => {
            // A task retries only transient errors, and the check then fails for the same reason.
            let is_outage = (!failed && cause_kinds(found).contains(&CauseKind::Retrying))
                || of_keys.iter().all(|error| {
                    levada_connect::guesses::ADDRESS_KEYS.contains(&error.key.as_deref().unwrap_or_default())
                });
            let change = command("connectors config", &["--set", "KEY=VALUE"]);
            if of_keys.is_empty() {
                steps.extend((errors.is_empty() && !has_remedies).then(|| "Fix the cause above.".to_owned()));
            } else if is_outage {
                steps.push("Check that the server is running, reachable and accepting connections.".to_owned());
                steps.push(format!("Only if its address is wrong or has changed: {change}"));
            } else {
                steps.push(format!("Fix the configuration: {change}"));
            }
            if has_remedies {
                steps.push("Where a cause names a command or SQL, run it.".to_owned());
            }
            if failed {
                steps.push(format!("Then restart the failed tasks: {}", command("connectors restart", &["--failed"])));
            } else if !has_remedies && !only(CauseKind::TargetDiffers) && !causes().any(|cause| cause.dismissible) {
                steps.push("It then resumes automatically.".to_owned());
            }
            if cause_kinds(found).contains(&CauseKind::Hung) {
                steps.push(format!("If it still hangs, restart it: {}", command("connectors restart", &[])));
            }
        }
    }
    if found.unsent_note().is_some() {
        steps.push(format!("See why its dead letter records failed: {}", command("dlq list", &[])));
    }
    for problem in found.problems.iter().filter(|problem| problem.dismissible) {
        let found_in = &problem.diagnostic;
        if !needs_action(found_in) {
            continue;
        }

        let subject = [&found_in.table, &found_in.topic, &found_in.key].into_iter().flatten().next();
        let about = subject.map(|subject| format!(" about {subject}")).unwrap_or_default();
        let dismissal = Action::levada("connectors dismiss", &[&found.name, &problem.id], &[]);
        steps.push(format!("Fix the finding{about}, or accept it: {dismissal}"));
    }
    steps
}

/// The kind of each cause. Older nodes send only messages. From those, this recognizes the one kind that affects the
/// advice.
fn cause_kinds(found: &Overview) -> Vec<CauseKind> {
    if !found.cause_kinds.is_empty() {
        return found.cause_kinds.clone();
    }
    let is_hung = |message: &str| message.contains("hangs") || message.contains("has been running for");
    found.causes.iter().map(|message| if is_hung(message) { CauseKind::Hung } else { CauseKind::Unknown }).collect()
}

impl Diagnosis {
    fn data(&self) -> Json {
        let mut data = json!(self.found);
        let check = self
            .check
            .iter()
            .map(|Finding { severity, key, message, .. }| json!({ "severity": severity, "key": key.as_deref().unwrap_or_default(), "message": message }));
        data["check"] = check.collect();
        data["advice"] = json!(self.advice);
        data
    }

    fn text(&self, painted: bool) -> String {
        let Self { found, check, advice } = self;
        let health = Tone::of_state(&found.health).paint(&found.health, painted);
        let since = found.since.and_then(|since| Timestamp::from_millisecond(since).ok());
        let since = since.map(|since| format!(" since {since:.0}")).unwrap_or_default();
        let mut text = format!("{} is {health}{since}\n", clean(&found.name));
        let mut part = |title: &str, lines: &mut dyn Iterator<Item = String>| {
            for (place, line) in lines.enumerate() {
                let title = if place == 0 { title } else { "" };
                // Writing to a String cannot fail.
                let _ = writeln!(text, "  {title:14}{}", clean(&line));
            }
        };
        part("Cause:", &mut found.causes.iter().cloned());
        part("Failed on:", &mut found.failed_workers().into_iter().map(|worker| format!("worker {worker}")));
        part("Findings:", &mut found.findings.iter().cloned().chain(found.unsent_note()));
        part(
            "Configuration:",
            &mut check.iter().map(|finding| match &finding.key {
                None => format!(" {}: {}", severity_label(finding), finding.message),
                Some(key) => format!(" {} in {key}: {}", severity_label(finding), finding.message),
            }),
        );
        part("What to do:", &mut advice.iter().cloned());
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::connectors::Task;
    use levada_connector_api::Remedy;

    #[test]
    fn a_changed_query_is_listed_with_its_dismissal() {
        crate::catalogue::install();
        let finding = Diagnostic::note("another key").with_kind(DiagnosticKind::new("query_changed", Impact::None));
        assert!(needs_action(&finding));

        let problems = vec![(&finding).into()];
        let found = Overview { name: "lake".into(), health: "HEALTHY".into(), problems, ..Overview::default() };

        let steps = advice(&found, &[]);
        assert!(steps[0].ends_with(&format!("levada connectors dismiss lake {}", finding.id())), "{steps:?}");
    }

    fn error(key: &str, message: &str) -> Finding {
        Finding { key: Some(key.into()), severity: "error".into(), message: message.into(), ..Finding::default() }
    }

    #[test]
    fn a_restarting_connector_shows_its_failure_until_it_is_reconfigured() {
        let event =
            |kind: &str, text: &str| ConnectorEvent { kind: kind.into(), text: text.into(), ..Default::default() };
        let mut events = vec![event("failed", "a.ConnectException: out of heap\n\tat b"), event("health", "STARTING")];
        assert_eq!(last_failure(&events).unwrap(), "it last failed at 1970-01-01T00:00:00Z: out of heap");
        events.push(event("updated", "configuration updated"));
        assert_eq!(last_failure(&events), None);
    }

    #[test]
    fn each_worker_with_a_failure_is_named_once() {
        let task = |state: &str, worker: &str| Task { state: state.into(), worker: worker.into(), ..Task::default() };
        let tasks = vec![task("RUNNING", "a:1"), task("FAILED", "b:1"), task("FAILED", "b:1")];
        let found = Overview { state: "FAILED".into(), worker: "c:1".into(), tasks, ..Overview::default() };

        let text = Diagnosis { found, check: Vec::new(), advice: Vec::new() }.text(false);

        assert!(text.ends_with("  Failed on:    worker b:1\n                worker c:1\n"), "{text}");
    }

    #[test]
    fn advice_has_the_command_that_helps() {
        let task = Task { state: "FAILED".into(), ..Task::default() };
        let found = Overview {
            name: "a b".into(),
            health: "FAILED".into(),
            causes: vec!["task 0: no such file".into()],
            tasks: vec![task],
            ..Overview::default()
        };
        let steps = advice(&found, &[]);
        assert!(steps[1].ends_with("levada connectors restart 'a b' --failed"), "{steps:?}");
        let one = Diagnosis { found, check: vec![error("file", "is missing")], advice: steps };
        let text = one.text(false);
        assert!(text.starts_with("a b is FAILED\n  Cause:        task 0: no such file\n"), "{text}");
        let hangs = Overview {
            health: "STALLED".into(),
            causes: vec!["task 0: its thread hangs".into()],
            ..Overview::default()
        };
        assert!(advice(&hangs, &[]).iter().any(|step| step.contains("levada connectors restart")));
    }

    #[test]
    fn only_a_source_is_resynchronized() {
        for (kind, is_named) in [("source", true), ("sink", false)] {
            let found = Overview {
                name: "shop".into(),
                kind: kind.into(),
                health: "DEGRADED".into(),
                cause_kinds: vec![CauseKind::TableChanged],
                ..Overview::default()
            };
            assert_eq!(advice(&found, &[])[0].ends_with("levada resync shop"), is_named, "{kind}");
        }
    }

    #[test]
    fn a_held_table_does_not_resume_automatically() {
        let last = |cause: Diagnostic| {
            let (causes, cause_kinds, problems) =
                (vec![cause.to_string()], vec![CauseKind::Reported], vec![(&cause).into()]);
            advice(&Overview { health: "DEGRADED".into(), causes, cause_kinds, problems, ..Overview::default() }, &[])
                .pop()
        };
        let held =
            Diagnostic::degraded("table a is held").with_remedy(Remedy::levada("Run", "resync", &["shop", "a"], &[]));
        assert_eq!(last(held).unwrap(), "Where a cause names a command or SQL, run it.");
        assert_eq!(
            last(Diagnostic::degraded("the disk of `levada resync` is full")).unwrap(),
            "It then resumes automatically."
        );
    }

    #[test]
    fn an_outage_is_not_a_configuration_error() {
        let first = |state: &str, kind, key| {
            let found = Overview {
                health: "STALLED".into(),
                state: state.into(),
                cause_kinds: vec![kind],
                ..Overview::default()
            };
            advice(&found, &[&error(key, "")]).remove(0)
        };
        assert!(first("RUNNING", CauseKind::Retrying, "iceberg.catalog.uri").starts_with("Check that the server"));
        assert!(first("FAILED", CauseKind::Failed, "database.hostname").starts_with("Check that the server"));
        assert!(first("FAILED", CauseKind::Failed, "database.password").starts_with("Fix the configuration"));
    }

    #[test]
    fn a_setting_of_the_server_is_no_error_in_its_key() {
        let found = Overview { health: "FAILED".into(), state: "FAILED".into(), ..Overview::default() };
        let message = "wal_level is replica; run as superuser: ALTER SYSTEM SET wal_level = 'logical'";
        let steps = advice(&found, &[&Finding { kind: DiagnosticKind::SERVER_SETUP, ..error("plugin.name", message) }]);
        assert!(
            matches!(&steps[..], [fix, restart] if fix.ends_with(message) && restart.contains("--failed")),
            "{steps:?}"
        );
    }

    fn advises_restart(body: Json) -> bool {
        let levada_rest::v1::ConnectorHealth { causes, cause_kinds, .. } = decode(&body).unwrap();
        let found = Overview { health: "STALLED".into(), causes, cause_kinds, ..Overview::default() };
        advice(&found, &[]).iter().any(|step| step.starts_with("If it still hangs"))
    }

    #[test]
    fn advice_follows_the_kind_and_ignores_the_message() {
        assert!(advises_restart(json!({"causes": ["a", "b"], "cause_kinds": ["added_later", "hung"]})));
        assert!(!advises_restart(json!({"causes": ["task 0: table hangs is missing"], "cause_kinds": ["reported"]})));
    }

    #[test]
    fn decodes_hangs_from_the_messages_of_an_older_node() {
        assert!(advises_restart(json!({"causes": ["task 0: its thread hangs in connector code"]})));
        assert!(advises_restart(json!({"causes": ["task 0: put has been running for 9 s"]})));
        assert!(!advises_restart(json!({"causes": ["task 0: 5 records behind and no progress for 60 s"]})));
    }
}
