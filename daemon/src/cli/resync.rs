//! `levada resync`: resynchronizes a source's tables, or dismisses the reports of their changes.

use super::{
    CliError, complete,
    output::{self, Output, Table, painted},
    remote::{Access, Rest, block_on, connectors_of, decode},
};
use clap::Args;
use clap_complete::ArgValueCandidates;
use levada_connector_api::Action;
use levada_env::time::{self, Duration};
use levada_rest::v1::{Dismissal, Resync, ResyncRequest, ResyncTable};
use levada_verify::{State, Verdict};
use reqwest::Method;
use serde_json::{Value as Json, json};
use std::collections::BTreeSet;

const POLL: Duration = Duration::from_millis(300);

/// `levada resync`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada resync shop public.orders
  levada resync shop --all --dry-run
  levada resync shop public.old_orders --dismiss

The exit code is 0 if all tables are resynchronized, 4 if a copy still differs, 2 for an invalid request, and 1 otherwise.")]
pub(super) struct ResyncArgs {
    /// Pipeline, mirror or CDC source connector
    #[arg(add = ArgValueCandidates::new(complete::connectors))]
    pub source: String,
    /// Tables, as schema.table or by their topics [default: all that `levada why` reports]
    #[arg(value_name = "TABLE")]
    pub tables: Vec<String>,
    /// Take all captured tables
    #[arg(long, conflicts_with_all = ["tables", "dismiss", "cancel"])]
    pub all: bool,
    /// Most rows to delete from a copy, or `all` [default: 1 %, or all after a truncation, a swap or a detached partition]
    #[arg(long, value_name = "ROWS", value_parser = delete_limit)]
    pub max_deletes: Option<u64>,
    /// Move renamed tables to the topics of their present names; consumers must switch topics
    #[arg(long, requires = "tables", conflicts_with_all = ["all", "dismiss", "cancel"])]
    pub rename_topic: bool,
    /// Only show the sinks and consumer groups that would receive the rows
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
    /// Dismiss the tables' reports, and read nothing
    #[arg(long, conflicts_with_all = ["max_deletes", "dry_run"])]
    pub dismiss: bool,
    /// Cancel the running resynchronization
    #[arg(long, conflicts_with_all = ["tables", "max_deletes", "dry_run", "dismiss"])]
    pub cancel: bool,
    #[command(flatten)]
    pub access: Access,
}

pub(super) fn delete_limit(text: &str) -> Result<u64, std::num::ParseIntError> {
    if text == "all" { Ok(u64::MAX) } else { text.parse() }
}

/// Runs `levada resync`.
pub(super) fn run(arguments: &ResyncArgs) -> Result<(), CliError> {
    let (rest, format) = (Rest::new(&arguments.access.target()?)?, arguments.access.output);
    let mirror = block_on(connectors_of(&rest, &arguments.source))?;
    let source = mirror.map_or_else(|| arguments.source.clone(), |mirror| mirror.source());
    let path = ["v1", "connectors", &source, "resync"];
    let post =
        |path: &[&str], body: Json| block_on(async { Ok(rest.call(Method::POST, path, &[], Some(&body)).await?) });
    if arguments.cancel {
        return block_on(async { Ok(rest.call(Method::DELETE, &path, &[], None).await.map(drop)?) });
    }
    if arguments.dismiss {
        let path = ["v1", "connectors", &source, "table-changes", "dismiss"];
        let data = post(&path, json!(Dismissal { tables: arguments.tables.clone() }))?;
        let Dismissal { tables } = decode(&data)?;
        let list = if tables.is_empty() { "nothing".to_owned() } else { tables.join(", ") };
        return Output { data, text: format!("Dismissed: {}\n", output::clean(&list)), names: tables }.print(format);
    }
    let request = ResyncRequest {
        tables: arguments.tables.clone(),
        all: arguments.all,
        max_deletes: arguments.max_deletes,
        dry_run: true,
        cautious: false,
        rename_topic: arguments.rename_topic,
    };
    let data = post(&path, json!(request))?;
    let plan: Resync = decode(&data)?;
    let (lines, tables): (_, Vec<_>) =
        (effects(&plan, arguments.max_deletes), plan.tables.iter().map(|table| table.table.clone()).collect());
    if arguments.dry_run {
        let text = lines.iter().fold(String::new(), |text, line| text + &output::clean(line) + "\n");
        return Output { data, names: tables, text }.print(format);
    }
    confirm(&lines, arguments, "nothing was sent")?;

    let read = |tables: &[String], resync: &mut Resync| -> Result<(), CliError> {
        for part in tables.chunks(ResyncRequest::MAX_TABLES) {
            if resync.reason.is_some() {
                break;
            }

            let request = ResyncRequest { tables: part.to_vec(), all: false, dry_run: false, ..request };
            let started = post(&path, json!(request))?;

            let earlier = std::mem::replace(resync, block_on(follow(&rest, &path, started))?);
            resync.tables.splice(..0, earlier.tables);
            resync.topics.splice(..0, earlier.topics);
        }
        Ok(())
    };

    let mut resync = Resync::default();
    let (first, later) = tables.split_at(tables.len().min(ResyncRequest::MAX_TABLES));
    read(first, &mut resync)?;

    // The first run lets a waiting source continue. Only then does the source know the tables of a restored server.
    let mut later = later.to_vec();
    if arguments.all && resync.reason.is_none() {
        // A limit would have the whole list rejected for one table.
        let listing = ResyncRequest { max_deletes: Some(u64::MAX), ..request.clone() };
        let captured: Resync = decode(&post(&path, json!(listing))?)?;
        later = without(captured.tables.clone(), first).into_iter().map(|table| table.table).collect();

        let found = Resync { tables: without(captured.tables, &tables), ..captured };
        if !found.tables.is_empty() {
            confirm(&effects(&found, arguments.max_deletes), arguments, "the remaining tables were not sent")?;
        }
    }
    read(&later, &mut resync)?;

    if resync.reason.is_none() {
        let results: Vec<_> = resync.tables.iter().map(|table| table.table.clone()).collect();
        for ResyncTable { table, .. } in without(plan.tables, &results) {
            output::say(&format!("{table}: the source no longer captures it, so it was not read"));
        }
    }

    let unfinished = resync.tables.iter().filter(|table| !table.is_done);
    let names: Vec<_> = unfinished.map(|table| table.table.clone()).collect();
    let is_done = names.is_empty();
    Output { data: json!(resync), names, text: text(&resync) }.print(format)?;
    let differing =
        resync.tables.iter().flat_map(|table| &table.sinks).find(|sink| sink.verdict == Some(Verdict::Different));
    match (&resync.reason, differing) {
        (Some(reason), _) => Err(CliError::runtime(reason.clone())),
        _ if is_done => Ok(()),
        (_, Some(own)) => {
            let verify = Action::levada("verify", &[&own.sink], &[]);
            Err(CliError::drift(format!("a copy still differs from its source; `{verify}` lists the rows")))
        }
        _ => Err(CliError::runtime(
            "not every copy could be repaired; fix the cause and try again, or correct the copy and dismiss the problem \
             with --dismiss",
        )),
    }
}

/// Shows the `effects` of a plan, and fails with `rejection` unless the user accepts them.
fn confirm(effects: &[String], arguments: &ResyncArgs, rejection: &'static str) -> Result<(), CliError> {
    output::say(&effects.join("\n"));
    if arguments.yes || output::confirm("Resynchronize?")? { Ok(()) } else { Err(CliError::runtime(rejection)) }
}

/// The tables that have none of these names.
fn without(mut tables: Vec<ResyncTable>, names: &[String]) -> Vec<ResyncTable> {
    let names: BTreeSet<_> = names.iter().collect();
    tables.retain(|table| !names.contains(&table.table));
    tables
}

/// Who receives the rows, and what happens to each copy.
fn effects(plan: &Resync, max_deletes: Option<u64>) -> Vec<String> {
    let mut lines = Vec::new();
    for planned in &plan.tables {
        let ResyncTable { table, has_lost_rows, sinks, other_sinks, resynced_sinks, hides_archive, .. } = planned;

        lines.push(format!("{table}: all rows are read again"));
        if let Some(topic) = &planned.new_topic {
            lines.push(format!(
                "  it moves to topic {topic}, unless another table has that: consumers must switch topics, and the \
                 table's past begins again"
            ));
        }
        if *hides_archive {
            lines.push(
                "  this ends its archive: queries will no longer return the rows of its dropped partitions".to_owned(),
            );
        }

        let limit = match max_deletes {
            Some(u64::MAX) => "any number of them".to_owned(),
            Some(rows) => format!("up to {rows}; if there are more, none is"),
            None if *has_lost_rows => "any number of them".to_owned(),
            None => "up to 1 % of its rows; if there are more, none is".to_owned(),
        };
        lines.extend(
            sinks.iter().map(|own| format!("  sink {}: rows that the source lacks are deleted, {limit}", own.sink)),
        );
        for sink in other_sinks {
            lines.push(if resynced_sinks.contains(sink) {
                format!("  sink {sink}: it gets a truncation, and then the rows")
            } else {
                format!("  sink {sink} receives them too, and cannot be repaired: it does not keep rows by key")
            });
        }
    }
    if !plan.consumer_groups.is_empty() {
        lines.push(format!("these consumer groups receive the rows too: {}", plan.consumer_groups.join(", ")));
    }
    lines
}

/// Waits for the end of a run. An interrupt leaves it running.
async fn follow(rest: &Rest, path: &[&str], mut data: Json) -> Result<Resync, CliError> {
    let lost = || CliError::runtime("the resynchronization was lost: the source's worker has restarted or changed");
    let mut phase = String::new();
    loop {
        let resync: Resync = decode(&data)?;
        if resync.state != State::Running {
            return Ok(resync);
        }
        if resync.phase != phase {
            output::say(&resync.phase);
            phase = resync.phase;
        }
        time::sleep(POLL).await;
        data = rest.find_run(path, &resync.id).await?.ok_or_else(lost)?;
    }
}

fn text(resync: &Resync) -> String {
    let mut rows = Table::new(["TABLE", "SINK", "RESULT", "DETAIL"]);
    for ResyncTable { table, sinks, reason, is_done, .. } in &resync.tables {
        let mut row = |sink: &str, result: &str, detail: &Option<String>| {
            rows.row(
                [table.clone(), sink.to_owned(), result.to_owned(), detail.clone().unwrap_or_default()].map(Into::into),
            );
        };
        if sinks.is_empty() || reason.is_some() {
            row("", if *is_done { "sent" } else { "not sent" }, reason);
        }
        for own in sinks {
            row(&own.sink, own.verdict.map_or("not repaired", Verdict::name), &own.reason);
        }
    }
    rows.render(painted())
}
