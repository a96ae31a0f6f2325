//! Displays the tables of a pipeline, and the labelled facts above them.

use crate::cli::output::{Cell, Table, Tone, clean, painted, units};
use levada_env::{Clock, RealClock};
use levada_rest::v1::{Flow, TableStatus};
use levada_verify::Verdict;
use std::collections::BTreeMap;

/// What a status lists without `--all`.
const MAX_TABLES: usize = 20;

pub(super) fn number(value: Option<u64>) -> Cell {
    Cell::number(value.and_then(|value| value.try_into().ok()))
}

fn age(age_ms: Option<u64>) -> String {
    age_ms.map_or_else(|| "-".to_owned(), units::duration)
}

fn last_equal(table: &TableStatus) -> String {
    let age_ms = table.equal_at_ms.map(|at_ms| u64::try_from(RealClock.wall_ms() - at_ms).unwrap_or(0));

    match (age_ms.map(units::duration), table.is_out_of_reach) {
        (Some(age), false) => format!("{age} ago"),
        (Some(age), true) => format!("{age} ago, out of reach"),
        (None, false) => "-".to_owned(),
        (None, true) => "out of reach".to_owned(),
    }
}

pub(in crate::cli) fn labelled(label: &str, value: &str) -> String {
    format!("{label:19}{value}")
}

/// A line for each fact that has a value.
pub(in crate::cli) fn facts<'a>(facts: impl IntoIterator<Item = (&'a str, Option<String>)>) -> Vec<String> {
    let line = |(label, value): (&str, Option<String>)| Some(labelled(label, &value.filter(|text| !text.is_empty())?));
    facts.into_iter().filter_map(line).collect()
}

/// The number of tables in each state, such as `1 stopped in lake, 59 streaming`. A stop names its sinks unless it concerns
/// all of them.
pub(in crate::cli) fn states(tables: &[TableStatus], sink_count: usize) -> String {
    let mut counts = BTreeMap::<_, usize>::new();
    for TableStatus { standing, stopped_in, .. } in tables {
        let mut name = standing.state_name().to_owned();
        if standing.flow == Flow::Stopped && (1..sink_count).contains(&stopped_in.len()) {
            name = format!("{name} in {}", stopped_in.join(" and "));
        }
        *counts.entry((standing.urgency(), name)).or_default() += 1;
    }

    counts.iter().map(|((_, name), count)| format!("{count} {name}")).collect::<Vec<_>>().join(", ")
}

/// The names of all `tables`, the most urgent first, and the text that lists them below the `lines`.
pub(in crate::cli) fn status(lines: &[String], mut tables: Vec<TableStatus>, lists_all: bool) -> (Vec<String>, String) {
    tables.sort_by_key(|table| (table.standing.urgency(), !table.is_out_of_reach));
    let limit = if lists_all { usize::MAX } else { MAX_TABLES };
    let (shown, more) = tables.split_at(tables.len().min(limit));

    let head: String = lines.iter().map(|line| clean(line) + "\n").collect();
    let end = if more.is_empty() { String::new() } else { format!("and {} more; --all lists them\n", more.len()) };
    let text = format!("{head}\n{}{end}", rows(shown).render(painted()));
    (tables.into_iter().map(|table| table.table).collect(), text)
}

/// A table's present name, with its topic if the name does not show that.
fn name(table: &TableStatus) -> String {
    match (&table.topic, &table.named_topic) {
        (Some(topic), Some(_)) => format!("{} (topic {topic})", table.table),
        _ => table.table.clone(),
    }
}

fn rows(tables: &[TableStatus]) -> Table {
    let mut rows = Table::new(["TABLE", "STATE", "LAG", "AGE", "VERIFICATION", "LAST EQUAL", "DETAIL"]);
    for table in tables {
        let standing = &table.standing;
        let is_out_of_date = standing.flow < Flow::Reading && standing.is_out_of_date();
        let tone = match standing.flow {
            Flow::Stopped => Tone::Bad,
            _ if is_out_of_date => Tone::of_state("DEGRADED"),
            _ => Tone::default(),
        };

        let read = table.rows_read.map(|rows| format!("{rows} rows read"));
        let detail = read.or_else(|| table.waits_for.map(|stage| format!("waits for {}", stage.name())));
        let cause = table.details.first().filter(|_| is_out_of_date);
        rows.row([
            name(table).into(),
            Cell::toned(standing.state_name(), tone),
            number(table.lag),
            age(table.age_ms).into(),
            table.verdict.map_or("-", Verdict::name).into(),
            last_equal(table).into(),
            detail
                .or_else(|| cause.cloned())
                .or_else(|| (table.in_step == Some(false)).then(|| "out of step".to_owned()))
                .unwrap_or_default()
                .into(),
        ]);
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_rest::v1::{Reason, TableStanding};

    #[test]
    fn only_a_table_that_has_kept_its_topic_is_shown_with_it() {
        let topic = Some("shop.public.invoices".to_owned());
        let usual = TableStatus { table: "public.invoices".to_owned(), topic, ..TableStatus::default() };
        let named_topic = Some("shop.public.bills".to_owned());
        let renamed = TableStatus { table: "public.bills".to_owned(), named_topic, ..usual.clone() };

        assert_eq!(name(&usual), "public.invoices");
        assert_eq!(name(&renamed), "public.bills (topic shop.public.invoices)");
    }

    #[test]
    fn a_stop_names_its_sink_unless_all_sinks_have_it() {
        let standing = TableStanding::of([Reason::Halted], None);
        let tables = [TableStatus { standing, stopped_in: vec!["lake".to_owned()], ..TableStatus::default() }];

        assert_eq!(states(&tables, 2), "1 stopped in lake");
        assert_eq!(states(&tables, 1), "1 stopped");
    }
}
