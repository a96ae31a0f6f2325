//! `levada cutover`: checks a mirror's target, and moves an application to it.

use super::{
    CliError, complete,
    output::{Format, Output, Table, clean, painted, say, write},
    remote::{Access, Rest, block_on, decode},
    verify::follow,
};
use clap::Args;
use clap_complete::ArgValueCandidates;
use levada_connector_api::Action;
use levada_pipelines::MirrorName;
use levada_rest::v1::{CutoverCheckRequest, CutoverPlan, CutoverRequest, CutoverResult};
use levada_verify::{Request, Verdict};
use reqwest::Method;
use serde_json::json;

/// The notes that a check prints. With another owner in the target, every object has one.
const SHOWN_NOTES: usize = 10;

/// `levada cutover`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada cutover shop --sql > missing.sql
  levada cutover shop --check
  levada cutover shop

Stop the source's writers before the last command; Levada does not lock the source. The exit code of --check is 0 if it has passed, 4 if rows or objects differ, and 1 if something else prevents a cutover.")]
pub(super) struct CutoverArgs {
    /// Mirror
    #[arg(add = ArgValueCandidates::new(complete::mirrors))]
    name: String,
    /// Verify the rows and list what the target lacks, while the application runs
    #[arg(long)]
    check: bool,
    /// Verify only this table, and keep the last check's results for the others; repeatable
    #[arg(long = "table", value_name = "TABLE", requires = "check")]
    tables: Vec<String>,
    /// Print the statements that give the target what it lacks, without running them
    #[arg(long, conflicts_with = "check")]
    sql: bool,
    /// Cut over although the target differs in the objects that the last check has listed
    #[arg(long, conflicts_with_all = ["check", "sql"])]
    accept: bool,
    /// Time limit of the check, or of the cutover's wait for the last commit, which is at most 60s
    #[arg(long, value_name = "DURATION", value_parser = super::duration::timeout_ms, conflicts_with = "sql")]
    timeout: Option<u64>,
    #[command(flatten)]
    access: Access,
}

/// Runs `levada cutover`.
pub(super) fn run(arguments: &CutoverArgs) -> Result<(), CliError> {
    let (name, format) = (&MirrorName::new(&arguments.name)?, arguments.access.output);
    let rest = &Rest::new(&arguments.access.target()?)?;
    if arguments.check {
        let request = Request { tables: arguments.tables.clone(), timeout_ms: arguments.timeout, ..Request::default() };
        block_on(check(rest, name, &request, format))
    } else if arguments.sql {
        let script = block_on(statements(rest, &arguments.name))?;
        // A function's body must reach the file unchanged.
        if matches!(format, Format::Table) { write(script.text.as_bytes()).map(drop) } else { script.print(format) }
    } else {
        let request = CutoverRequest { accept: arguments.accept, timeout_ms: arguments.timeout };
        block_on(cut_over(rest, &arguments.name, &request))?.print(format)
    }
}

async fn statements(rest: &Rest, name: &str) -> Result<Output, CliError> {
    let data = rest.get(&["v1", "mirrors", name, "cutover"]).await?;
    let (plan, mut lines) = (decode::<CutoverPlan>(&data)?, Vec::new());
    let notes = plan.notes.iter().map(|note| ("note: ", note));
    for (label, finding) in plan.findings.iter().map(|finding| ("", finding)).chain(notes) {
        // A line break in a name would end the comment.
        let comment = format!("-- {label}{} {}: {}", finding.kind.name(), finding.object, finding.message);
        lines.push(comment.replace(char::is_control, " ") + "\n");
        lines.extend(finding.sql.clone().map(|sql| sql + "\n"));
    }
    Ok(Output { data, names: plan.findings.into_iter().map(|finding| finding.object).collect(), text: lines.concat() })
}

async fn check(rest: &Rest, mirror: &MirrorName, request: &Request, format: Format) -> Result<(), CliError> {
    let name = &mirror.to_string();
    // A mirror that cannot be cut over is rejected before its rows are read.
    rest.get(&["v1", "mirrors", name, "cutover"]).await?;
    let (_, report) = follow(rest, &["v1", "connectors", &mirror.sink(), "verifications"], request).await?;
    let request = json!(CutoverCheckRequest { verification: report.id });
    let data = rest.call(Method::POST, &["v1", "mirrors", name, "cutover", "check"], &[], Some(&request)).await?;
    let (plan, mut table) = (decode::<CutoverPlan>(&data)?, Table::new(["KIND", "OBJECT", "DIFFERENCE"]));
    for finding in &plan.findings {
        table.row([finding.kind.name().to_owned(), finding.object.clone(), finding.message.clone()].map(Into::into));
    }
    let text = if plan.findings.is_empty() { String::new() } else { table.render(painted()) };
    Output { data, names: plan.findings.iter().map(|finding| finding.object.clone()).collect(), text }.print(format)?;
    plan.obstacles.iter().for_each(|obstacle| say(&clean(obstacle)));
    let command = |options| Action::levada("cutover", &[name], options);
    for note in plan.notes.iter().take(SHOWN_NOTES) {
        say(&clean(&format!("note: {} {}: {}", note.kind.name(), note.object, note.message)));
    }
    if plan.notes.len() > SHOWN_NOTES {
        say(&format!("`{}` lists all {} notes", command(&["--sql"]), plan.notes.len()));
    }

    if report.verdict == Some(Verdict::Different) {
        let verify = Action::levada("verify", &[name], &[]);
        return Err(CliError::drift(format!("the target differs from its source; `{verify}` lists the rows")));
    }
    if !plan.obstacles.is_empty() {
        return Err(CliError::runtime("the mirror cannot be cut over yet"));
    }
    if !plan.findings.is_empty() {
        return Err(CliError::drift(format!(
            "the rows are equal, but the listed objects differ; `{}` prints the statements that are known, and `{}` accepts the rest",
            command(&["--sql"]),
            command(&["--accept"])
        )));
    }
    let (tables, sequences) = (plan.tables, plan.sequences);
    say(&format!(
        "the check has passed (tables: {tables}, sequences: {sequences}); stop the writers, and run `{}`",
        command(&[])
    ));
    Ok(())
}

async fn cut_over(rest: &Rest, name: &str, request: &CutoverRequest) -> Result<Output, CliError> {
    let data = rest.call(Method::POST, &["v1", "mirrors", name, "cutover"], &[], Some(&json!(request))).await?;
    let CutoverResult { name, target, was_retired, sequences, next_steps, .. } = decode(&data)?;
    let already = if was_retired { "already " } else { "" };
    let first =
        format!("Mirror {name} was {already}cut over (sequences set: {sequences}). Start the application on {target}");
    let lines: Vec<_> = [first].into_iter().chain(next_steps.iter().map(ToString::to_string)).collect();
    Ok(Output { data, names: vec![name], text: lines.join("\n") + "\n" })
}
