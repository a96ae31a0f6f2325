//! Chooses the recommended action of a problem, and lists the other choices.

use super::{
    endpoint::Endpoint,
    first_steps::first_step,
    grouping::{Group, for_all_tables},
    harm::gives_up_data,
    report::{
        APPLICATION_STOPPED, BUCKET_MISSING, CONVERTER_MISMATCH, DISK_FULL, EARLIER_ROWS, FILE_WAITS, LOST_HISTORY,
        RESTARTED, Report, SHARED_FOLDER, TARGET_MISMATCH,
    },
    steps::{advice, command, dismissal, dismissing, edit, new_password, new_secret_key, of_remedy, restart, running},
};
use crate::v1::Step;
use levada_connect::{
    catalogue,
    guesses::{ADDRESS_KEYS, IDENTITY_KEYS},
    validate::Finding,
};
use levada_connector_api::{Action, DiagnosticKind, Fix, Remedy};
use levada_monitor::health::ProblemKind;
use levada_table_format::calls::EndpointFault;
use levada_table_sync::kinds::{CATALOG_HELD, NEEDS_RESYNC, QUERY_CHANGED, TABLE_NOT_SERVED};
use std::collections::BTreeSet;

/// More tables than this get the command for all of them, if there is one.
const MAX_SEPARATE_TABLES: usize = 3;
/// Ends the steps for stopped tables and stalled tasks alike, so that a problem with both says it once.
const CONTINUES: &str = "The connector then continues by itself.";

/// The choices in a report's remedies, each with its steps. A dismissal corrects nothing, so it is not among them.
fn corrections<'a>(report: &'a Report<'_>) -> impl Iterator<Item = &'a [Remedy]> {
    let dismissal = dismissing(report);
    let all = report.diagnostic.remedies.chunk_by(|_, next| next.is_next_step);
    all.filter(move |remedies| remedies[0].action != dismissal)
}

fn choices(report: &Report<'_>) -> Vec<Vec<Step>> {
    corrections(report).map(|remedies| remedies.iter().map(of_remedy).collect()).collect()
}

/// The gentlest action that ends all reports of a problem.
pub(super) fn recommended(group: &Group<'_>) -> Vec<Step> {
    let mut steps = for_many_tables(group).unwrap_or_else(|| for_all_parts(group));

    // The commands only retry or make room, so the first step begins with what ends the cause. It keeps its operation.
    if let Some((sentence, first)) = for_problem(group.lead).zip(steps.first_mut()) {
        first.instruction = format!("{sentence} {}", first.instruction);
    }

    let mut seen = BTreeSet::new();
    let denied = group.leads().filter(|lead| is_denied_by_bucket(lead) && seen.insert(lead.connector.name));
    steps.extend(denied.filter_map(new_secret_key));
    steps
}

fn is_denied_by_bucket(report: &Report<'_>) -> bool {
    report.outage() == Some(EndpointFault::Denied) && matches!(report.endpoint(), Endpoint::Bucket(..))
}

/// What to do about the endpoint or the disk that a report blames.
fn for_problem(lead: &Report<'_>) -> Option<String> {
    let endpoint = lead.endpoint();

    match lead.kind_name() {
        DISK_FULL => Some("Enlarge the node's disk, or delete other files from it.".to_owned()),
        BUCKET_MISSING => Some(format!("Restore {endpoint}, or create it again.")),
        _ => lead.outage().map(|fault| endpoint.advice(fault)),
    }
}

fn for_all_parts(group: &Group<'_>) -> Vec<Step> {
    // Background work resumes together with the records.
    let has_outage = group.lead.outage().is_some();
    let parts = group.parts().filter(|part| !has_outage || part.lead.outage().is_some());

    // The first steps of all tables precede the second ones, so that a shared step, such as a restart, comes once.
    let mut steps: Vec<_> = parts.flat_map(|part| for_lead(part).into_iter().enumerate()).collect();
    steps.sort_by_key(|(position, _)| *position);

    let mut seen = BTreeSet::new();
    let text = |step: &Step| step.command.as_ref().or(step.sql.as_ref()).unwrap_or(&step.instruction).clone();
    steps.retain(|(position, step)| seen.insert((*position, text(step))));
    steps.into_iter().map(|(_, step)| step).collect()
}

/// The action for a group's own report, without the similar ones.
fn for_lead(group: &Group<'_>) -> Vec<Step> {
    let lead = group.lead;
    if let Some(steps) = repair_with_limit(group) {
        return steps;
    }

    if lead.is_at_unreadable_record() {
        return past_unreadable_records(group);
    }

    // No command of the node starts an application.
    if lead.kind_name() == APPLICATION_STOPPED {
        return vec![advice("Start the application again. If it has failed, its log has the cause.")];
    }

    // Only the user knows which of these choices is right.
    if lead.kind_name() == FILE_WAITS {
        return choices(lead).concat();
    }

    if let Some(step) = for_wrong_target(lead) {
        return vec![step];
    }

    let Some(remedies) = corrections(lead).find(|remedies| !remedies.iter().any(gives_up_data)) else {
        return if corrections(lead).next().is_some() { vec![before_giving_up(lead)] } else { without_remedy(lead) };
    };

    let mut steps: Vec<_> = remedies.iter().map(of_remedy).collect();
    if lead.diagnostic.kind == QUERY_CHANGED {
        let reports = std::iter::once(lead).chain(group.symptoms.iter().copied());
        steps.extend(reports.map(|report| dismissal("Once your queries use them, dismiss this with", report)));
    }
    steps
}

/// The step for a target that has other data than the sink expects. The commands of these reports give up that data or
/// another sink, while the cause is usually a wrong path or mount.
fn for_wrong_target(report: &Report<'_>) -> Option<Step> {
    let endpoint = report.endpoint();

    Some(match report.kind_name() {
        // Only a record or a restart checks a folder again, so an idle table would keep this report forever.
        TARGET_MISMATCH if report.diagnostic.topic.is_none() => {
            let instruction = format!(
                "Mount or restore the sink's own files in {endpoint}. If it has none any more, `{}` has the command to \
                 continue without them. Once they are back, run",
                other_choices(report)
            );
            restart(&instruction, report, &[])
        }
        TARGET_MISMATCH => advice(format!(
            "Move the files of the earlier topic out of its folder in {endpoint}. The sink then continues by itself."
        )),
        SHARED_FOLDER => advice("Give the newer sink a place of its own. The other one then continues by itself."),
        EARLIER_ROWS => {
            advice("Give the sink another table or database. The other choices delete or accept these rows.")
        }
        _ => return None,
    })
}

/// The step for a report whose commands all give up data.
fn before_giving_up(report: &Report<'_>) -> Step {
    let instruction = format!(
        "Save whatever only {} has, because the commands for this give up data. To see them, run",
        report.endpoint()
    );
    running(advice(instruction), other_choices(report))
}

fn other_choices(report: &Report<'_>) -> Action {
    Action::levada("why", &[report.connector.name], &["--all"])
}

/// The choices other than `recommended`. Each command appears once.
pub(super) fn alternatives(group: &Group<'_>, recommended: &[Step]) -> Vec<Vec<Step>> {
    let mut all: Vec<_> = group.reports().flat_map(choices).collect();

    let dismissible = group.leads().filter(|report| report.is_dismissible);
    all.extend(dismissible.map(|report| vec![dismissal("To accept this and hide it, run", report)]));

    if group.lead.is_halt() || group.lead.is_stop() {
        let options: &[&str] = if group.lead.problem_kind == Some(ProblemKind::Failed) { &["--failed"] } else { &[] };
        all.push(vec![restart("To retry at once, run", group.lead, options)]);
    }

    // A sink refers to its source's report, which is already part of this problem.
    let text = |step: &Step| step.command.clone().or_else(|| step.sql.clone());
    let mut shown: BTreeSet<_> = recommended.iter().map(text).collect();
    shown.insert(Some(Action::levada("why", &[group.lead.connector.name], &[]).to_string()));

    all.retain(|steps| steps.iter().filter(|step| shown.insert(text(step))).count() > 0);
    all
}

/// One action in place of those for each table.
fn for_many_tables(group: &Group<'_>) -> Option<Vec<Step>> {
    if group.parts().count() <= MAX_SEPARATE_TABLES {
        return None;
    }

    let widened = |remedy: &Remedy| {
        let fix = for_all_tables(group.lead, remedy.fix.as_ref()?)?;
        let instruction = match &fix {
            Fix::Repair { sink, .. } => format!("To correct the rows that differ in sink {sink}, run"),
            _ => "If the copies of all reported tables should get the source's current rows, run".to_owned(),
        };
        Some(of_remedy(&Remedy::fix(instruction, fix)))
    };
    let steps: Vec<_> = group.lead.first_choice().iter().map(widened).collect::<Option<_>>()?;
    if steps.is_empty() { None } else { Some(steps) }
}

/// The repair by key that has stopped at its limit on deletes. The other remedy of that kind changes a key for good.
fn repair_with_limit(group: &Group<'_>) -> Option<Vec<Step>> {
    let waiting = group.symptoms.iter().find(|report| report.diagnostic.kind == NEEDS_RESYNC)?;
    let remedy =
        waiting.diagnostic.remedies.iter().find(|remedy| !matches!(remedy.fix, Some(Fix::Configure { .. })))?;
    Some(vec![of_remedy(remedy)])
}

/// The steps for a sink that has failed in a converter. A restart would fail at the same record.
fn past_unreadable_records(group: &Group<'_>) -> Vec<Step> {
    let sink = group.lead;
    let mismatch = group.symptoms.iter().find(|report| report.kind_name() == CONVERTER_MISMATCH);
    if let Some(steps) = mismatch.and_then(|report| choices(report).into_iter().next()) {
        return steps;
    }

    let circumstances = sink.connector.circumstances;
    let records = &circumstances.unreadable_records;
    let mut steps = Vec::new();

    // The worker has compared the converters with those of a source that it knows.
    if circumstances.sources.is_empty() {
        let instruction = "If the topic has another format than the sink expects, set the right converter with";
        steps.extend(records.iter().map(|record| edit(instruction, sink, &record.converter_key)));
    }
    steps.extend(records.iter().map(|record| of_remedy(&record.skip(sink.connector.name))));
    steps
}

fn without_remedy(report: &Report<'_>) -> Vec<Step> {
    let first = first_step(report.kind_name());

    let step = match report.problem_kind {
        Some(ProblemKind::ClusterUnavailable) => advice(
            "Start the nodes that are down, or restore their network. The connectors then continue by themselves.",
        ),
        _ if report.is_halt() => return after_halt(report),
        _ if report.is_being_repaired() => advice("Nothing. The worker repairs this while the source runs."),
        _ if report.kind_name() == DISK_FULL => advice("The node then continues by itself."),
        _ if report.kind_name() == RESTARTED => advice("Nothing, unless this recurs. The connector retries by itself."),
        // These have a remedy whenever someone has to act.
        _ if [CATALOG_HELD, TABLE_NOT_SERVED].contains(&report.diagnostic.kind) => {
            advice("Nothing, unless this lasts. The catalog catches up by itself.")
        }
        _ if report.kind_name() == LOST_HISTORY => {
            dismissal("Nothing can restore that history. Once its readers know, run", report)
        }
        _ if catalogue::ends(&report.diagnostic).is_stored() => {
            let first = first.map(|step| format!("{step} ")).unwrap_or_default();
            dismissal(&format!("{first}Once you have corrected or accepted this, run"), report)
        }
        _ if report.outage().is_some() => advice(CONTINUES),
        _ if report.is_stop() => {
            advice("Correct what the error names. The table then resumes by itself, where it has stopped.")
        }
        _ if report.fault.is_some() => {
            advice(format!("Correct what the error says about {}. The sink retries by itself.", report.endpoint()))
        }
        Some(_) => advice(first.unwrap_or("Correct what the report names. It then ends by itself.")),
        None => advice(first.unwrap_or("Correct what the report names, or dismiss it if that is intended.")),
    };
    vec![step]
}

/// The steps for a task that has failed or stalls.
fn after_halt(report: &Report<'_>) -> Vec<Step> {
    let circumstances = report.connector.circumstances;
    if let Some(key) = &circumstances.rejected_key {
        return vec![new_password(report, key)];
    }

    let needs_restart = report.problem_kind == Some(ProblemKind::Failed) && !circumstances.is_restarted;
    let mut steps: Vec<_> = report.connector.check_errors.iter().flat_map(|error| for_error(report, error)).collect();
    steps.dedup();

    if steps.is_empty() && circumstances.is_password_rejected {
        steps.push(advice("Correct the password where the connector gets it, such as in its config provider."));
    }

    let has_advice = !steps.is_empty() || report.outage().is_some();
    steps.push(match report.problem_kind {
        _ if needs_restart && has_advice => restart("Then restart the failed tasks with", report, &["--failed"]),
        _ if needs_restart => restart("Correct what the error names, and then run", report, &["--failed"]),
        Some(ProblemKind::Hung) => {
            let instruction =
                format!("Check whether {} responds. If the task does not continue soon, run", report.endpoint());
            restart(&instruction, report, &[])
        }
        _ if has_advice => advice(CONTINUES),
        Some(ProblemKind::NoProgress) => command("To see what it waits for, run", report, "logs", &[]),
        Some(ProblemKind::Retrying) => advice(
            "Check the broker or the schema registry that the error names. The connector then continues by itself.",
        ),
        _ => advice(
            first_step(report.kind_name())
                .unwrap_or("Correct what the error names. The connector then continues by itself."),
        ),
    });
    steps
}

/// The steps for an error that the check of a halted connector has found.
fn for_error(report: &Report<'_>, error: &Finding) -> Vec<Step> {
    let mut choices = error.remedies.chunk_by(|_, next| next.is_next_step);
    if let Some(remedies) = choices.find(|remedies| !remedies.iter().any(gives_up_data)) {
        return remedies.iter().map(of_remedy).collect();
    }

    let endpoint = report.endpoint();
    let key = error.key.as_deref().unwrap_or("KEY");
    let step = if error.kind == DiagnosticKind::SERVER_SETUP {
        advice(format!("Have the administrator of {endpoint} correct this."))
    } else if IDENTITY_KEYS.contains(&key) {
        advice("Check that the node can reach its cloud's token service, and that its identity has the permissions.")
    } else if report.outage().is_some() {
        // The check fails for the same reason as the task, and blames whichever key names the endpoint.
        return Vec::new();
    } else if ADDRESS_KEYS.contains(&key) || report.problem_kind == Some(ProblemKind::Retrying) {
        advice(format!("Check that {endpoint} is available, and that the node can reach it."))
    } else if report.connector.circumstances.is_unused {
        edit("If the configuration is wrong, correct it with", report, key)
    } else {
        // Any key may decide where the data is, so another value could start other tables.
        advice(format!(
            "Correct what the check has found for {key}, but keep the connector on the data that it has used so far."
        ))
    };
    vec![step]
}
