//! Compares the sequences of a source and its target, and decides their values. Pure.

use super::{
    findings::{CHANGED, Comparison, EXTRA, Finding, MISNAMED, MISSING, SequenceValue, rename_sql},
    inventory::{Activity, Name, ObjectKind, Position, Sequence},
    sides::Sides,
};
use levada_connector_api::{Diagnostic, Remedy};
use std::collections::{BTreeMap, BTreeSet};

/// A sequence's counterparts are those of the same columns, because a table's rename leaves the name of its sequence
/// behind. Without any, the name decides.
pub(super) fn compare(sides: &Sides<'_>, activity: &Activity, result: &mut Comparison) {
    let by_name: BTreeMap<_, _> = sides.target.sequences.iter().map(|other| (&other.name, other)).collect();
    let mut by_column = BTreeMap::<_, Vec<_>>::new();
    for other in &sides.target.sequences {
        for (table, column) in &other.columns {
            by_column.entry((table, column)).or_default().push(other);
        }
    }

    let twins = twins(sides, &by_name);
    let mut matched = BTreeSet::new();
    for own in &sides.source.sequences {
        let columns: Vec<_> =
            own.columns.iter().filter_map(|(table, column)| Some((*sides.copies.get(table)?, column))).collect();
        let of_columns = columns.iter().filter_map(|column| by_column.get(column)).flatten();
        let mut others: BTreeMap<_, _> = of_columns.map(|other| (&other.name, *other)).collect();
        let name = sides.target.names.get(&own.name).unwrap_or(&own.name);

        // A column can own one sequence and use another. Neither may get the other's value.
        if twins.contains(name) {
            others.retain(|other, _| *other == name || !twins.contains(other));
        }
        if others.is_empty() {
            others.extend(by_name.get(name).map(|other| (name, *other)));
        }

        let others: Vec<_> = others.into_values().collect();
        compare_definitions(sides, own, &others, &mut result.findings);
        for other in others {
            matched.insert(&other.name);
            let is_only_for_copies = !columns.is_empty() && other.columns.iter().all(|(table, _)| sides.is_copy(table));
            let value = if is_only_for_copies { SequenceValue::Position } else { SequenceValue::AtLeast };
            result.carry_over(own, activity.positions.get(&own.name).copied(), other, value);
        }
    }

    for other in sides.target.sequences.iter().filter(|other| !matched.contains(&other.name)) {
        for column in other.columns.iter().filter(|(table, _)| sides.is_copy(table)) {
            result.set(other, SequenceValue::PastColumn(other.name.clone(), column.clone()));
        }

        if sides.is_shared_schema(&other.name.0) && other.columns.iter().all(|(table, _)| sides.is_copy(table)) {
            result.findings.push(finding(other, EXTRA, other.drop.clone()).withheld("dropping it loses its value"));
        } else {
            result.notes.push(finding(other, EXTRA, None));
        }
    }
}

/// The names of the target's sequences that have the same columns as their namesakes in the source.
fn twins<'a>(sides: &Sides<'a>, by_name: &BTreeMap<&Name, &Sequence>) -> BTreeSet<&'a Name> {
    let in_target = |name: &'a Name| sides.target.names.get(name).unwrap_or(name);

    let mut twins = BTreeSet::new();
    for own in &sides.source.sequences {
        let name = in_target(&own.name);
        let Some(other) = by_name.get(name) else { continue };

        let columns: BTreeSet<_> = own.columns.iter().map(|(table, column)| (in_target(table), column)).collect();
        if columns == other.columns.iter().map(|(table, column)| (table, column)).collect() {
            twins.insert(name);
        }
    }
    twins
}

fn compare_definitions(sides: &Sides<'_>, own: &Sequence, others: &[&Sequence], findings: &mut Vec<Finding>) {
    let is_unmirrored =
        |(table, _): &(Name, String)| !sides.copies.contains_key(table) && sides.source.tables.contains(table);

    match others {
        [] if !own.columns.is_empty() && own.columns.iter().all(is_unmirrored) => {}
        [] if sides.has_statements => findings.push(finding(own, MISSING, own.create.clone())),
        [] => findings.push(finding(own, MISSING, None)),
        [other] if sides.has_statements => {
            let is_in_schema = other.name.0 == own.name.0;
            if other.name != own.name {
                let start = if is_in_schema { other.rename.as_ref() } else { None };
                // It comes first, because a new sequence may need the old name.
                findings.insert(0, finding(own, MISNAMED, start.map(|start| rename_sql(start, &own.name.1))));
            }

            if other.definition != own.definition {
                // The statements of a column turn a sequence into an identity, and back.
                let is_alterable = is_in_schema && other.create.is_some() == own.create.is_some();
                findings.push(finding(own, CHANGED, if is_alterable { own.alter.clone() } else { None }));
            }
        }
        [other] if other.increment != own.increment => {
            let text = format!("its increment is {} in the target, and not {}", other.increment, own.increment);
            findings.push(finding(own, &text, None));
        }
        [_] => {}
        _ => {
            let text = "its columns have separate sequences in the target, which would repeat values";
            findings.push(finding(own, text, None));
        }
    }
}

fn finding(sequence: &Sequence, message: &str, sql: Option<String>) -> Finding {
    Finding { kind: ObjectKind::Sequence, object: sequence.name.to_string(), message: message.to_owned(), sql }
}

impl Comparison {
    fn carry_over(
        &mut self,
        own: &Sequence,
        position: Option<Position>,
        other: &Sequence,
        value: fn(Name, Position) -> SequenceValue,
    ) {
        let Some(position) = position else {
            let mut obstacle = Diagnostic::stalled(format!("sequence {} cannot be read", own.name));
            obstacle.remedies.extend(own.grant.as_ref().map(|grant| Remedy::sql("run in the source", grant)));
            return self.obstacles.push(obstacle);
        };
        let least = i128::from(other.range.0);
        let greatest = i128::from(other.range.1);
        if (least..=greatest).contains(&position.value) {
            self.set(other, value(other.name.clone(), position));
        } else {
            let name = &other.name;
            let value = position.value;
            let text =
                format!("the target's sequence {name} cannot take the value {value}; widen its type or its range");
            self.obstacles.push(Diagnostic::stalled(text));
        }
    }

    fn set(&mut self, sequence: &Sequence, value: SequenceValue) {
        self.obstacles.extend(sequence.grant.as_ref().map(|grant| {
            Diagnostic::stalled(format!("sequence {} cannot be set", sequence.name))
                .with_remedy(Remedy::sql("run in the target", grant))
        }));
        self.values.push(value);
    }
}
