//! `levada verify`: starts a verification on the node, shows its progress, and prints its report.

use super::{
    CliError, complete,
    output::{self, Format, Output, Table, clean, painted, progress},
    remote::{Access, Rest, block_on, connectors_of, decode, pipeline_of_source},
    verify_plan,
};
use clap::Args;
use clap_complete::ArgValueCandidates;
use levada_connector_api::Fix;
use levada_env::{
    Instant,
    time::{self, Duration},
};
use levada_rest::v1::Pipeline;
use levada_verify::{Completeness, Counts, Report, Request, RowReport, State, TableReport, Verdict};
use reqwest::Method;
use serde_json::{Value as Json, json};
use std::io::{IsTerminal, stderr, stdin};

const POLL: Duration = Duration::from_millis(200);
/// Without a progress bar, a phase is printed once it has lasted this long.
const LONG_PHASE: Duration = Duration::from_secs(5);

/// `levada verify`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada verify shop
  levada verify orders-sink --table public.orders --repair

For a pipeline, each sink is verified in turn, and the JSON is a list of reports.
The exit code is 0 if all tables are equal, 4 if rows differ, and 1 if a table could not be compared.")]
pub(super) struct VerifyArgs {
    /// Pipeline, mirror or sink connector
    #[arg(add = ArgValueCandidates::new(complete::connectors))]
    pub sink: String,
    /// Source or target table to compare; repeatable [default: all]
    #[arg(long = "table", value_name = "TABLE")]
    pub tables: Vec<String>,
    /// Source connector [default: those that have written the sink's topics]
    #[arg(long, value_name = "NAME")]
    pub source: Option<String>,
    /// Target column to leave out; repeatable
    #[arg(long = "ignore-column", value_name = "COLUMN")]
    pub ignore_columns: Vec<String>,
    /// Send the differing rows through the pipeline again, and delete extra rows
    #[arg(long)]
    pub repair: bool,
    /// Most rows that a repair may delete from a table, or `all` [default: 1 % of its rows]
    #[arg(long, value_name = "ROWS", requires = "repair", value_parser = super::resync::delete_limit)]
    pub max_deletes: Option<u64>,
    /// Repair without asking
    #[arg(long, short, requires = "repair")]
    pub yes: bool,
    /// Show the values of differing columns, unless they are masked
    #[arg(long)]
    pub show_values: bool,
    /// Most rows to read from a database in a second
    #[arg(long, value_name = "ROWS", value_parser = clap::value_parser!(u64).range(1..))]
    pub rows_per_second: Option<u64>,
    /// Time limit, such as 90s or 2h
    #[arg(long, value_name = "DURATION", value_parser = super::duration::timeout_ms)]
    pub timeout: Option<u64>,
    /// Cancel the running verification
    #[arg(long, conflicts_with = "repair")]
    pub cancel: bool,
    #[command(flatten)]
    pub access: Access,
}

/// Runs `levada verify`.
pub(super) fn run(arguments: &VerifyArgs) -> Result<(), CliError> {
    let rest = Rest::new(&arguments.access.target()?)?;
    if let Some(pipeline) = block_on(pipeline_of_source(&rest, &arguments.sink))? {
        return if arguments.cancel {
            block_on(cancel_all(&rest, &pipeline))
        } else {
            verify_all(&rest, &pipeline, arguments)
        };
    }

    let mirror = block_on(connectors_of(&rest, &arguments.sink))?;
    let sink = mirror.map_or_else(|| arguments.sink.clone(), |mirror| mirror.sink());
    if arguments.cancel {
        return block_on(async { Ok(rest.call(Method::DELETE, &route(&sink), &[], None).await.map(drop)?) });
    }

    let (data, report) = verify(&rest, &sink, request(arguments), arguments.yes)?;
    conclude(data, report, arguments.repair, arguments.access.output)
}

fn route(sink: &str) -> [&str; 4] {
    ["v1", "connectors", sink, "verifications"]
}

async fn cancel_all(rest: &Rest, pipeline: &Pipeline) -> Result<(), CliError> {
    for sink in &pipeline.sinks {
        if let Err(failure) = rest.call(Method::DELETE, &route(&sink.name), &[], None).await
            && !failure.is_not_found()
        {
            return Err(failure.into());
        }
    }
    Ok(())
}

/// Verifies one sink at a time, so that the source's database has the load of a single scan.
fn verify_all(rest: &Rest, pipeline: &Pipeline, arguments: &VerifyArgs) -> Result<(), CliError> {
    let format = arguments.access.output;

    let mut reports = Vec::new();
    let mut names = Vec::new();
    let mut failures = Vec::new();
    for sink in &pipeline.sinks {
        let name = &sink.name;
        let (data, report) = match verify_plan::request_for(pipeline, sink, request(arguments)) {
            Ok(request) => verify(rest, name, request, arguments.yes)?,
            Err(reason) => {
                output::say(&format!("sink {name} is not verified: {reason}"));
                continue;
            }
        };

        if format == Format::Table {
            let gap = if reports.is_empty() { "" } else { "\n" };
            output::print(&format!("{gap}Sink {}\n{}", clean(name), text(&report)))?;
        }
        reports.push(data);
        names.extend(unequal_tables(&report));

        let is_cancelled = report.state == State::Cancelled;
        failures.extend(outcome(report, arguments.repair).err().map(|error| (name, error)));
        if is_cancelled {
            break;
        }
    }

    if reports.is_empty() {
        return Err(CliError::runtime(format!("pipeline {} has no sink to verify", pipeline.name)));
    }
    Output { data: reports.into(), names, text: String::new() }.print(format)?;

    // A difference has the highest exit code.
    let Some(code) = failures.iter().map(|(_, error)| error.code).max() else { return Ok(()) };
    let lines: Vec<_> = failures.iter().map(|(sink, error)| format!("{sink}: {}", error.message)).collect();
    Err(CliError { code, message: lines.join("\n") })
}

fn request(arguments: &VerifyArgs) -> Request {
    Request {
        tables: arguments.tables.clone(),
        source: arguments.source.clone(),
        ignore_columns: arguments.ignore_columns.clone(),
        repair: arguments.repair,
        max_deletes: arguments.max_deletes,
        show_values: arguments.show_values,
        rows_per_second: arguments.rows_per_second,
        timeout_ms: arguments.timeout,
        ..Request::default()
    }
}

/// Verifies a sink. At a terminal, a repair that is not confirmed yet first shows the differences, and asks.
fn verify(rest: &Rest, sink: &str, mut request: Request, is_confirmed: bool) -> Result<(Json, Report), CliError> {
    let path = route(sink);
    let asks = request.repair && !is_confirmed && stdin().is_terminal() && stderr().is_terminal();
    request.repair &= !asks;

    let (mut data, mut report) = block_on(follow(rest, &path, &request))?;
    if asks && report.verdict == Some(Verdict::Different) {
        report.tables.iter().flat_map(details).for_each(|line| output::say(&line));
        let others = if report.other_sinks.is_empty() {
            String::new()
        } else {
            format!(", including {}", report.other_sinks.join(", "))
        };
        if output::confirm(&format!("Every consumer of the topics receives the repair's events{others}. Repair?"))? {
            (data, report) = block_on(follow(rest, &path, &Request { repair: true, ..request }))?;
        }
    }
    Ok((data, report))
}

/// Prints the report of a run that has ended, and turns its verdict into the exit code.
pub(super) fn conclude(data: Json, report: Report, has_repaired: bool, format: Format) -> Result<(), CliError> {
    Output { data, names: unequal_tables(&report), text: text(&report) }.print(format)?;
    outcome(report, has_repaired)
}

fn unequal_tables(report: &Report) -> Vec<String> {
    report.tables.iter().filter(|table| table.verdict != Verdict::Equal).map(|table| table.table.clone()).collect()
}

fn outcome(report: Report, has_repaired: bool) -> Result<(), CliError> {
    let mut differences = report.tables.iter().flat_map(|table| table.differences.keys());
    let is_repairable = differences.any(|kind| kind.is_about_stored_rows());
    let mut differing = report.tables.iter().filter(|table| table.verdict == Verdict::Different);
    let lacks_files = differing.any(|table| table.completeness == Completeness::LacksFiles);

    match (report.verdict.unwrap_or_default(), report.reason) {
        _ if report.state == State::Cancelled => Err(CliError::runtime("the verification was cancelled")),
        (Verdict::Equal, _) => Ok(()),
        (Verdict::Different, _) if lacks_files => Err(CliError::drift(
            "the target differs from its source, and lacks files; a view fails until they are back, or until you run \
             the `levada resync` in the report",
        )),
        (Verdict::Different, _) if has_repaired => Err(CliError::drift("the target still differs from its source")),
        (Verdict::Different, _) if !is_repairable => Err(CliError::drift("the target differs from its source")),
        (Verdict::Different, _) => Err(CliError::drift(format!(
            "the target differs from its source; `{}` corrects missing, extra and different rows",
            Fix::repair(&report.connector, None).action()
        ))),
        (verdict, Some(reason)) => Err(CliError::runtime(format!("{}: {reason}", verdict.name()))),
        (verdict, None) => Err(CliError::runtime(format!("not every table was compared: {}", verdict.name()))),
    }
}

/// Starts a run, and waits for its report. An interrupt cancels it.
pub(super) async fn follow(rest: &Rest, path: &[&str], request: &Request) -> Result<(Json, Report), CliError> {
    let mut stop = levada_env::signal::StopSignal::install()
        .map_err(|cause| CliError::environment(format!("signals: {cause}")))?;
    let mut data = rest.call(Method::POST, path, &[], Some(&json!(request))).await?;
    let lost = || CliError::runtime("the verification was lost: the sink's worker has restarted or changed");
    let (mut phase, mut since) = (String::new(), None);
    loop {
        let report: Report = decode(&data)?;
        if phase != report.phase {
            (phase, since) = (report.phase.clone(), Some(Instant::now()));
        }
        if !progress::draw(report.rows_read, report.rows_total, &format!("{} rows, {phase}", report.rows_read))
            && since.take_if(|since| since.elapsed() >= LONG_PHASE).is_some()
        {
            output::say(&phase);
        }
        if report.state != State::Running {
            progress::clear();
            return Ok((data, report));
        }
        if time::timeout(POLL, stop.recv()).await.is_ok() {
            progress::clear();
            rest.call(Method::DELETE, path, &[("id", &report.id)], None).await?;
            return Err(CliError::runtime("the verification was cancelled"));
        }
        data = rest.find_run(path, &report.id).await?.ok_or_else(lost)?;
    }
}

fn text(report: &Report) -> String {
    if report.tables.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["TABLE", "RESULT", "SOURCE ROWS", "TARGET ROWS", "DIFFERENCES"]);
    for one in &report.tables {
        let (source, target) = (one.source_rows.to_string(), one.target_rows.to_string());
        table.row(
            [one.table.clone(), one.verdict.name().to_owned(), source, target, counts(&one.differences)]
                .map(Into::into),
        );
    }
    let mut lines: Vec<_> = report.tables.iter().flat_map(details).collect();
    if !report.other_sinks.is_empty() && report.tables.iter().any(|table| table.repair.is_some()) {
        lines.push(format!("These sinks receive the repair's events too: {}", report.other_sinks.join(", ")));
    }
    lines.iter().fold(table.render(painted()), |text, line| text + &clean(line) + "\n")
}

fn counts(counts: &Counts) -> String {
    counts.iter().map(|(kind, count)| format!("{count} {}", kind.name())).collect::<Vec<_>>().join(", ")
}

/// The lines about one table, below a heading.
fn details(table: &TableReport) -> Vec<String> {
    let mut lines = Vec::from_iter(table.reason.clone());
    if let Some(repair) = &table.repair {
        lines.push(match &repair.reason {
            Some(reason) => format!("not repaired: {reason}"),
            None => format!(
                "repair of {}: {} sent again, {} not repairable",
                counts(&repair.found),
                repair.sent,
                repair.not_repairable
            ),
        });
    }
    lines.extend(table.rows.iter().map(row_line));
    lines.extend(table.causes.iter().map(|cause| format!("possible cause: {cause}")));
    lines.extend(
        table.ignored_columns.iter().map(|ignored| format!("column {} was {}", ignored.column, ignored.treatment())),
    );
    lines.extend(table.remarks.iter().map(|remark| format!("remark: {remark}")));
    let heading = if lines.is_empty() { Vec::new() } else { vec![String::new(), format!("{}:", table.table)] };
    heading.into_iter().chain(lines.into_iter().map(|line| format!("  {line}"))).collect()
}

fn row_line(row: &RowReport) -> String {
    let key = row.key.iter().map(|(name, value)| format!("{name}={}", value.as_deref().unwrap_or("NULL")));
    let column = |name: &String| match row.values.get(name) {
        Some(values) => format!("{name} is {}, not {}", json!(values.actual), json!(values.expected)),
        None => name.clone(),
    };
    let about = row.columns.iter().map(column).chain(row.reason.clone()).collect::<Vec<_>>().join(", ");
    let line = format!("{} {}", row.kind.name(), key.collect::<Vec<_>>().join(", ")).trim_end().to_owned();
    if about.is_empty() { line } else { format!("{line}: {about}") }
}
