//! Compares the inventories of a source and its target. Pure.

use super::{
    findings::{Comparison, Finding, RECREATE},
    inventory::{Activity, Inventory, Name, ObjectKind},
    matching::Matching,
    script, sequences,
    sides::Sides,
};
use std::collections::{BTreeMap, BTreeSet};

/// Compares what belongs to the `mirrored` tables, or to no table.
pub fn compare(source: &Inventory, activity: &Activity, target: &Inventory, mirrored: &BTreeSet<String>) -> Comparison {
    let sides = Sides::new(source, target, mirrored);
    let obstacles = [&source.obstacles, &activity.obstacles, &target.obstacles];
    let mut result =
        Comparison { obstacles: obstacles.into_iter().flatten().cloned().collect(), ..Comparison::default() };

    sequences::compare(&sides, activity, &mut result);
    let of_sequences = std::mem::take(&mut result.findings);

    let matching = Matching::of(&sides);
    let mut script = script::write(&sides, &matching);

    // Functions and defaults may use a sequence, which itself needs only its schema.
    let place = script.additions.partition_point(|finding| finding.kind <= ObjectKind::Schema);
    script.additions.splice(place..place, of_sequences);

    result.findings = [omissions(&sides), script.removals, script.additions, reordered_tables(&sides)].concat();
    result.notes.extend(matching.notes);
    result.notes.sort_by_key(|note| note.kind);
    result
}

/// The data that the mirror does not copy, and the settings that can harm the application.
fn omissions(sides: &Sides<'_>) -> Vec<Finding> {
    let is_mirrored = |table: &Name| sides.copies.contains_key(table);
    let tables = sides.source.tables.iter().filter(|table| !is_mirrored(table) && !table.is_sinks_table());
    let tables = tables.map(|table| Finding {
        object: table.to_string(),
        message: "the table is not mirrored".to_owned(),
        ..Finding::default()
    });

    let data = sides.source.objects.iter().filter(|object| object.kind == ObjectKind::Data);
    let data = data.filter(|object| object.table.as_ref().is_none_or(is_mirrored));
    let settings = sides.target.objects.iter().filter(|object| object.kind == ObjectKind::Setting);
    tables.chain(data.chain(settings).map(|object| Finding::new(object, &object.definition, None))).collect()
}

/// The tables whose common columns have another order in the target.
fn reordered_tables(sides: &Sides<'_>) -> Vec<Finding> {
    let source = column_names(sides.source);
    let target = column_names(sides.target);

    let mut findings = Vec::new();
    for (table, copy) in &sides.copies {
        let Some((own, other)) = source.get(table).zip(target.get(copy)) else { continue };
        if own.iter().filter(|name| other.contains(name)).ne(other.iter().filter(|name| own.contains(name))) {
            findings.push(Finding {
                kind: ObjectKind::Table,
                object: table.to_string(),
                message: format!("its columns have another order in the target; {RECREATE}"),
                sql: None,
            });
        }
    }
    findings
}

fn column_names(inventory: &Inventory) -> BTreeMap<&Name, Vec<&str>> {
    let mut names = BTreeMap::<_, Vec<_>>::new();
    for object in &inventory.objects {
        if let (ObjectKind::Column, Some(table)) = (object.kind, &object.table) {
            names.entry(table).or_default().push(object.name.as_str());
        }
    }
    names
}
