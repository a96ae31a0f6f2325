//! Displays mirrors, their tables and the findings of their checks.

use crate::cli::{
    CliError,
    output::{Cell, Output, Table, Tone, clean, painted, say, units},
    remote::{Rest, decode},
};
use levada_connector_api::Activity;
use levada_rest::v1::{Mirror, MirrorFinding, MirrorMigration, MirrorSettings, TableState, TableStatus};
use levada_verify::Verdict;

/// What a status lists without `--all`.
const MAX_TABLES: usize = 20;
const MAX_MIGRATIONS: usize = 5;
/// The states, the most urgent first.
const STATES: [TableState; 6] = [
    TableState::Stopped,
    TableState::OutOfDate,
    TableState::Copying,
    TableState::Waiting,
    TableState::Streaming,
    TableState::Dropped,
];

/// Fails with the errors, or prints the warnings.
pub(super) fn findings(findings: &[MirrorFinding]) -> Result<(), CliError> {
    if let Some(errors) = MirrorFinding::errors(findings) {
        return Err(CliError::config(errors));
    }
    for finding in findings {
        say(&format!("warning: {finding}"));
    }
    Ok(())
}

fn number(value: Option<u64>) -> Cell {
    Cell::number(value.and_then(|value| value.try_into().ok()))
}

fn age(age_ms: Option<u64>) -> String {
    age_ms.map_or_else(|| "-".to_owned(), units::duration)
}

/// The number of tables in each state, such as `1 stopped, 59 streaming`.
fn states(mirror: &Mirror) -> String {
    let counted = |state: TableState| {
        let count = mirror.tables.iter().filter(|table| table.state == state).count();
        (count > 0).then(|| format!("{count} {}", state.name()))
    };
    STATES.into_iter().filter_map(counted).collect::<Vec<_>>().join(", ")
}

pub(super) async fn list(rest: &Rest) -> Result<Output, CliError> {
    let data = rest.get(&["v1", "mirrors"]).await?;
    let mut table = Table::new(["NAME", "HEALTH", "TABLES", "LAG", "AGE", "SOURCE", "TARGET"]);
    for mirror in decode::<Vec<Mirror>>(&data)? {
        let tables = states(&mirror);
        let Mirror { name, health, lag, age_ms, source, target, .. } = mirror;
        table.row([
            name.into(),
            Cell::state(&health),
            tables.into(),
            number(lag),
            age(age_ms).into(),
            source.into(),
            target.into(),
        ]);
    }
    Ok(Output::list(data, "name", &table))
}

pub(super) async fn status(rest: &Rest, name: &str, lists_all: bool) -> Result<Output, CliError> {
    let mut data = rest.get(&["v1", "mirrors", name]).await?;
    let mut mirror: Mirror = decode(&data)?;
    // Only a running source reports its slot.
    if mirror.health == "PAUSED"
        && let Ok(source) = rest.get(&["v1", "mirrors", name, "source"]).await
    {
        mirror.slot_bytes = source["slot_bytes"].as_u64();
        data["slot_bytes"] = mirror.slot_bytes.into();
    }
    // A mirror that has lost a connector has neither.
    for part in ["settings", "migrations"] {
        data[part] = rest.find(&["v1", "mirrors", name, part]).await?.unwrap_or_default();
    }
    let mut lines = vec![format!("Mirror {name} is {}", mirror.health)];
    lines.extend(
        (mirror.activity() == Activity::Retired)
            .then(|| "  It is cut over: its sink writes nothing, and only reports later writes".to_owned()),
    );
    lines.extend(mirror.causes.iter().map(|cause| format!("  {cause}")));
    lines.push(String::new());
    lines.extend(facts(&mirror, decode(&data["settings"])?));
    let migrations: Vec<MirrorMigration> = decode(&data["migrations"])?;
    for (index, MirrorMigration { table, text, .. }) in migrations.iter().take(MAX_MIGRATIONS).enumerate() {
        lines.push(labelled(if index == 0 { "Recent migrations" } else { "" }, &format!("{table}: {text}")));
    }
    mirror.tables.sort_by_key(|table| STATES.iter().position(|state| *state == table.state));
    let names = mirror.tables.iter().map(|table| table.table.clone()).collect();
    let (shown, more) =
        mirror.tables.split_at(mirror.tables.len().min(if lists_all { usize::MAX } else { MAX_TABLES }));
    let head: String = lines.iter().map(|line| clean(line) + "\n").collect();
    let end = if more.is_empty() { String::new() } else { format!("and {} more; --all lists them\n", more.len()) };
    Ok(Output { data, names, text: format!("{head}\n{}{end}", tables(shown).render(painted())) })
}

fn labelled(label: &str, value: &str) -> String {
    format!("{label:19}{value}")
}

fn in_step(mirror: &Mirror) -> Option<String> {
    let (applied, count) =
        (mirror.applied.as_ref()?, mirror.tables.iter().filter(|table| table.in_step == Some(true)).count());
    Some(format!("{count} of {} at {}, {}", mirror.tables.len(), applied.position, units::timestamp(applied.time_ms)))
}

/// A line for each fact that applies.
fn facts(mirror: &Mirror, settings: MirrorSettings) -> Vec<String> {
    let list = |patterns: Option<Vec<String>>| patterns.map(|patterns| patterns.join("  "));
    let facts = [
        ("Source", Some(mirror.source.clone())),
        ("Target", Some(mirror.target.clone())),
        ("Tables", Some(states(mirror))),
        ("Consistency", settings.consistency),
        ("In step", in_step(mirror)),
        ("WAL in the slot", mirror.slot_bytes.map(|bytes| units::bytes(bytes as i64))),
        ("Selected tables", settings.tables),
        ("Excluded tables", list(settings.exclude_tables)),
        ("Excluded columns", list(settings.exclude_columns)),
        ("Masked columns", list(settings.mask_columns)),
        ("Verified every", settings.verify_interval_ms.filter(|ms| *ms > 0).map(units::duration)),
    ];
    facts
        .into_iter()
        .filter_map(|(label, value)| Some(labelled(label, &value.filter(|value| !value.is_empty())?)))
        .collect()
}

fn tables(tables: &[TableStatus]) -> Table {
    let mut rows = Table::new(["TABLE", "STATE", "LAG", "AGE", "VERIFICATION", "DETAIL"]);
    for table in tables {
        let tone = match table.state {
            TableState::Stopped => Tone::Bad,
            TableState::OutOfDate => Tone::of_state("DEGRADED"),
            _ => Tone::default(),
        };
        let read = table.rows_read.map(|rows| format!("{rows} rows read"));
        let detail = read.or_else(|| table.waits_for.map(|stage| format!("waits for {}", stage.name())));
        let cause = table.details.first().filter(|_| table.state == TableState::OutOfDate);
        rows.row([
            table.table.clone().into(),
            Cell::toned(table.state.name(), tone),
            number(table.lag),
            age(table.age_ms).into(),
            table.verdict.map_or("-", Verdict::name).into(),
            detail
                .or_else(|| cause.cloned())
                .or_else(|| (table.in_step == Some(false)).then(|| "out of step".to_owned()))
                .unwrap_or_default()
                .into(),
        ]);
    }
    rows
}
