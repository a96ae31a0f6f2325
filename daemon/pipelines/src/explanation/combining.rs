//! Writes the commands for several tables or sinks as one, for a person who has to type them.
//!
//! The steps of an action stay separate, because each has an operation of its own.

use super::{
    report::Report,
    steps::{advice, running},
};
use crate::v1::{Operation, Step};
use levada_connector_api::{Action, Fix};

/// The same `steps` with fewer commands. Empty if none can be combined.
pub(super) fn combined(lead: &Report<'_>, steps: &[Step]) -> Vec<Step> {
    let of_sinks = steps.chunk_by(repair_the_same_table).map(|run| for_all_sinks(lead, run));
    let of_sinks: Vec<_> = of_sinks.collect();

    let of_tables: Vec<_> = of_sinks.chunk_by(differ_only_in_item).map(for_all_items).collect();
    if of_tables.len() < steps.len() { of_tables } else { Vec::new() }
}

fn repair_the_same_table(one: &Step, other: &Step) -> bool {
    match (&one.operation, &other.operation) {
        (Some(Operation::Fix(Fix::Repair { table, .. })), Some(Operation::Fix(Fix::Repair { table: other, .. }))) => {
            table == other
        }
        _ => false,
    }
}

/// Only a source's report names several sinks. Their repairs share its topics, so the later ones have little left to send.
fn for_all_sinks(source: &Report<'_>, run: &[Step]) -> Step {
    let (Some(Operation::Fix(Fix::Repair { table, .. })), [_, _, ..]) = (&run[0].operation, run) else {
        return run[0].clone();
    };

    let action = Fix::repair(source.connector.name, table.as_deref()).action();
    running(advice("To correct the rows that differ in all sinks, run"), action)
}

/// The words before, of and after the item of a command that takes a list of them.
fn split_at_item(step: &Step) -> Option<[&[String]; 3]> {
    let names: Vec<_> = step.words.iter().map(String::as_str).collect();
    let (start, length) = match names[..] {
        [_, "verify", _, "--table", _, ..] => (3, 2),
        [_, "resync", source, table, ..] if !source.starts_with('-') && !table.starts_with('-') => (3, 1),
        [_, "offsets", "set", sink, _, ..] | [_, "connectors", "dismiss", sink, _] if !sink.starts_with('-') => (4, 1),
        _ => return None,
    };

    let (before, rest) = step.words.split_at(start);
    let (item, after) = rest.split_at(length);
    Some([before, item, after])
}

fn differ_only_in_item(one: &Step, other: &Step) -> bool {
    let Some(([before, _, after], [other_before, _, other_after])) = split_at_item(one).zip(split_at_item(other))
    else {
        return false;
    };
    before == other_before
        && after == other_after
        && one.instruction == other.instruction
        && one.caution == other.caution
}

fn for_all_items(run: &[Step]) -> Step {
    let first = &run[0];
    let (Some([before, _, after]), [_, _, ..]) = (split_at_item(first), run) else { return first.clone() };

    let items = run.iter().filter_map(split_at_item).flat_map(|[_, item, _]| item);
    let words = before.iter().chain(items).chain(after).cloned().collect();
    let instruction = format!("For each of these: {}", first.instruction);
    running(Step { caution: first.caution.clone(), ..advice(instruction) }, Action::Command(words))
}
