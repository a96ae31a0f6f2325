//! `levada freshness`: the time up to which each table of a sink is complete, or the moment that they show together.

use super::{
    CliError, complete, duration,
    output::{Output, Table, clean, painted, say, units},
    records::Position,
    remote::{Access, Rest, block_on, connectors_of, decode, pipeline_of_source},
};
use clap::{ArgGroup, Args};
use clap_complete::ArgValueCandidates;
use levada_connector_api::Action;
use levada_env::{
    Clock, Instant, RealClock,
    time::{self, Duration},
};
use levada_rest::v1::{CopyFreshness, MomentTable, SinkMoment};
use reqwest::Method;
use serde_json::{Value, json};

const POLL: Duration = Duration::from_millis(500);
const NO_TIMESTAMP: &str = "none, because only current tables have one; use `levada pipelines sql --as-of complete`";

/// `levada freshness`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada freshness shop
  levada freshness lake --until 2026-03-01
  levada freshness lake public.orders --until now --wait 10m
  levada freshness current --moment

The exit code is 4 if a table is not complete up to the time of --until, or is out of step at the --moment.")]
#[command(group = ArgGroup::new("condition").args(["until", "moment"]))]
pub(super) struct FreshnessArgs {
    /// Pipeline, or sink with a preset
    #[arg(add = ArgValueCandidates::new(complete::connectors))]
    pub connector: String,
    /// Tables, as schema.table [default: all]
    #[arg(value_name = "TABLE")]
    pub tables: Vec<String>,
    /// Require every change before this time: now, -2h, or a date or time, in UTC unless it has an offset
    #[arg(long, value_name = "TIME", value_parser = time_ms, allow_hyphen_values = true)]
    pub until: Option<i64>,
    /// Print the newest commit that a sink's tables show together, with a time for TIMESTAMP AS OF
    #[arg(long)]
    pub moment: bool,
    /// Wait at most this long for either, such as 90s or 2h
    #[arg(long, value_name = "DURATION", value_parser = duration::timeout_ms, requires = "condition")]
    pub wait: Option<u64>,
    #[command(flatten)]
    pub access: Access,
}

impl FreshnessArgs {
    fn selects(&self, table: &str) -> bool {
        self.tables.is_empty() || self.tables.iter().any(|wanted| wanted == table)
    }

    /// The selected tables of a response.
    fn selected(&self, data: &Value) -> Result<Vec<CopyFreshness>, CliError> {
        let mut copies: Vec<CopyFreshness> = decode(data)?;
        copies.retain(|copy| self.selects(&copy.table));
        Ok(copies)
    }

    /// The message for a named table that is not among the `known` ones.
    fn unknown_table<'a>(&self, known: impl Iterator<Item = &'a String> + Clone) -> Option<String> {
        let table = self.tables.iter().find(|table| known.clone().all(|name| name != *table))?;
        Some(format!("{} has no table {table} so far; write it as schema.table", self.connector))
    }
}

fn time_ms(text: &str) -> Result<i64, &'static str> {
    match text.parse() {
        Ok(Position::Time(millis)) => Ok(millis),
        Ok(Position::Ago(millis)) => Ok(RealClock.wall_ms().saturating_sub(millis)),
        _ if text == "now" => Ok(RealClock.wall_ms()),
        _ => Err("write now, -2h, 2026-03-01 or 2026-03-01T00:00+01:00"),
    }
}

/// Runs `levada freshness`.
pub(super) fn run(arguments: &FreshnessArgs) -> Result<(), CliError> {
    let rest = Rest::new(&arguments.access.target()?)?;
    let waiter =
        Waiter { rest: &rest, started: Instant::now(), limit: Duration::from_millis(arguments.wait.unwrap_or(0)) };
    let mirror = block_on(connectors_of(&rest, &arguments.connector))?;
    if arguments.moment {
        return if mirror.is_some() { Err(no_moment_of_mirror(arguments)) } else { print_moment(&waiter, arguments) };
    }

    let connector = mirror.map_or_else(|| arguments.connector.clone(), |mirror| mirror.source());

    let select = |data: &Value| arguments.selected(data);
    let is_complete = |copies: &Vec<CopyFreshness>| shortfall(copies, arguments).is_none();
    let copies = block_on(waiter.wait([&connector, "freshness"], &[], select, is_complete))?;

    // A query may follow at once.
    let mut reason = shortfall(&copies, arguments);
    for of_sink in copies.chunk_by(|one, other| one.sink == other.sink) {
        if reason.is_none() && arguments.until.is_some() {
            reason = block_on(catalog_shortfall(&waiter, &connector, &of_sink[0].sink, arguments))?;
        }
    }

    let mut table = Table::new(["SINK", "TABLE", "COMPLETE UNTIL"]);
    for copy in &copies {
        let time = copy.standing.complete_until_ms.map_or_else(|| "incomplete or unknown".to_owned(), units::timestamp);
        table.row([copy.sink.clone(), copy.table.clone(), time].map(Into::into));
    }
    let names = copies.iter().map(|copy| copy.table.clone()).collect();
    Output { data: json!(copies), names, text: table.render(painted()) }.print(arguments.access.output)?;

    // The list would otherwise pass for that of the whole pipeline.
    let pipeline = block_on(pipeline_of_source(&rest, &arguments.connector)).unwrap_or_default();
    for sink in pipeline.iter().flat_map(|pipeline| &pipeline.sinks) {
        if !copies.is_empty() && copies.iter().all(|copy| copy.sink != sink.name) {
            say(&format!("sink {} is not included: it has no preset, or none of these tables so far", sink.name));
        }
    }

    reason.map_or(Ok(()), |reason| Err(CliError::drift(reason)))
}

/// Why the catalog does not serve the complete tables of a sink, once it does or the wait is over.
async fn catalog_shortfall(
    waiter: &Waiter<'_>,
    connector: &str,
    sink: &str,
    arguments: &FreshnessArgs,
) -> Result<Option<String>, CliError> {
    let is_late = |copy: &CopyFreshness| copy.sink == sink && copy.standing.complete_until_ms < arguments.until;
    let is_served = |copies: &Vec<CopyFreshness>| !copies.is_empty() && !copies.iter().any(is_late);

    let select = |data: &Value| arguments.selected(data);
    let copies = waiter.wait([connector, "freshness"], &[("served", sink)], select, is_served).await?;
    if is_served(&copies) {
        return Ok(None);
    }

    Ok(Some(format!(
        "the tables of {sink} are complete, but the catalog serves an earlier moment of them; wait longer, or run `{}`",
        Action::levada("why", &[], &[])
    )))
}

/// Repeats requests until the end of `--wait`.
struct Waiter<'a> {
    rest: &'a Rest,
    started: Instant,
    limit: Duration,
}

impl Waiter<'_> {
    /// Reads a connector's resource until what `select` takes from it `is_enough`, or the wait is over.
    async fn wait<T>(
        &self,
        [connector, resource]: [&str; 2],
        query: &[(&str, &str)],
        select: impl Fn(&Value) -> Result<T, CliError>,
        is_enough: impl Fn(&T) -> bool,
    ) -> Result<T, CliError> {
        loop {
            let is_last = self.started.elapsed() >= self.limit;
            match self.rest.call(Method::GET, &["v1", "connectors", connector, resource], query, None).await {
                Ok(data) => {
                    let selected = select(&data)?;
                    if is_last || is_enough(&selected) {
                        return Ok(selected);
                    }
                }
                Err(failure) if is_last || failure.is_not_found() || failure.is_bad_request() => {
                    return Err(failure.into());
                }
                // A restart or a rebalance should not fail a job that is prepared to wait.
                Err(_) => {}
            }
            time::sleep(POLL).await;
        }
    }
}

/// Why these tables do not meet the request.
fn shortfall(copies: &[CopyFreshness], arguments: &FreshnessArgs) -> Option<String> {
    let connector = &arguments.connector;
    if let Some(message) = arguments.unknown_table(copies.iter().map(|copy| &copy.table)) {
        return Some(message);
    }
    if copies.is_empty() {
        return Some(format!(
            "no table of {connector} is known so far; the sink and its source need a preset, and the same group of workers"
        ));
    }

    let until = arguments.until?;
    let late = copies.iter().find(|copy| copy.standing.complete_until_ms < Some(until))?;
    let because = late.standing.doubt().map(|reason| format!(", because {}", reason.explanation())).unwrap_or_default();
    Some(format!(
        "{} is not known to be complete until {}{because}; if that lasts, run `{}`",
        late.table,
        units::timestamp(until),
        Action::levada("why", &[], &[])
    ))
}

fn no_moment_of_mirror(arguments: &FreshnessArgs) -> CliError {
    let name = &arguments.connector;
    CliError::config(format!(
        "{name} is a mirror, and only a sink with preset=changes has a moment; to see how current its tables are, run `{}`",
        Action::levada("freshness", &[name], &[])
    ))
}

fn print_moment(waiter: &Waiter<'_>, arguments: &FreshnessArgs) -> Result<(), CliError> {
    let select = |data: &Value| {
        let mut moment: SinkMoment = decode(data)?;
        moment.tables.retain(|table| arguments.selects(&table.table));
        Ok(moment)
    };
    let is_enough = |moment: &SinkMoment| moment_shortfall(moment, arguments).is_none();
    let resource = [arguments.connector.as_str(), "moment"];
    let mut moment = block_on(waiter.wait(resource, &[], select, is_enough))?;

    // A query may follow at once.
    if moment.timestamp.is_some() && is_enough(&moment) {
        moment = block_on(waiter.wait(resource, &[("served", "true")], select, is_enough))?;
    }

    let time = SinkMoment::literal(moment.database_time_ms);
    let in_step = moment.tables.iter().filter(|table| table.out_of_step.is_none()).count();
    let mut lines = vec![
        format!("Timestamp: {}", moment.timestamp.as_deref().unwrap_or(NO_TIMESTAMP)),
        format!("Position:  {}, committed at {time}", moment.position),
        format!("In step:   {in_step} of {} tables", moment.tables.len()),
    ];
    lines.extend(moment.tables.iter().filter_map(|table| Some(format!("  {}: {}", table.table, remark(table)?))));
    lines.extend(empty_tables(&moment.tables));

    let text = lines.iter().map(|line| clean(line) + "\n").collect();
    let names = Vec::from_iter(moment.timestamp.clone());
    Output { data: json!(moment), names, text }.print(arguments.access.output)?;

    moment_shortfall(&moment, arguments).map_or(Ok(()), |reason| Err(CliError::drift(reason)))
}

/// What a reader of a table has to know.
fn remark(table: &MomentTable) -> Option<String> {
    if let Some(reason) = table.out_of_step {
        Some(format!("out of step, because {}", reason.explanation()))
    } else if !table.newer_columns.is_empty() {
        Some(format!("the values of {} can be newer than their rows", table.newer_columns.join(", ")))
    } else {
        None
    }
}

/// One line for all tables that had no row yet. A database can have hundreds.
fn empty_tables(tables: &[MomentTable]) -> Option<String> {
    let empty: Vec<_> = tables.iter().filter(|table| table.is_unwritten).collect();

    let subject = match empty[..] {
        [] => return None,
        [only] => only.table.clone(),
        [first, ..] => format!("{} and {} more", first.table, empty.len() - 1),
    };
    Some(format!("  {subject}: no row yet, so perhaps no snapshot at that time"))
}

/// Why the selected tables cannot all be read at the moment.
fn moment_shortfall(moment: &SinkMoment, arguments: &FreshnessArgs) -> Option<String> {
    if let Some(message) = arguments.unknown_table(moment.tables.iter().map(|table| &table.table)) {
        return Some(message);
    }

    let table = moment.tables.iter().find(|table| table.out_of_step.is_some())?;
    Some(format!("{} is out of step; if that lasts, run `{}`", table.table, Action::levada("why", &[], &[])))
}
