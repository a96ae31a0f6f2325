//! Derives a table schema from an announcement (a Relation message). The announcement describes the table at the time
//! of the change, but has no column numbers. The catalog has them, but describes the current table. Details are taken
//! from the catalog where the two agree, and otherwise from the previous schema.

use super::{CatalogPart, SchemaColumn, TableSchema};
use crate::{
    catalog::{CatalogColumn, TableInfo},
    datatype::TypeRegistry,
    filter::Filters,
    pgoutput::{Relation, RelationColumn},
};

/// The schema that `relation` announces. `info` is the table's current catalog entry, and `before` its previous schema.
pub(crate) fn schema_of(
    relation: &Relation,
    info: Option<&TableInfo>,
    before: Option<&TableSchema>,
    types: &TypeRegistry,
    filters: &Filters,
) -> TableSchema {
    let parts = parts(&relation.columns, info, before);
    let column = |(column, catalog): (&RelationColumn, Option<CatalogPart>)| SchemaColumn {
        name: column.name.clone(),
        type_oid: column.type_oid,
        modifier: column.modifier,
        type_name: types.get(column.type_oid).map_or_else(|| column.type_oid.to_string(), |info| info.name.clone()),
        catalog,
    };
    let mut columns: Vec<_> = relation.columns.iter().zip(parts).map(column).collect();
    let key = key(relation, info, before);
    let announced = || relation.columns.iter().filter(|column| column.in_identity).map(|column| column.name.clone());
    columns
        .retain(|column| key.contains(&column.name) || filters.column(&relation.schema, &relation.name, &column.name));
    TableSchema {
        schema: relation.schema.clone(),
        name: relation.name.clone(),
        identity: relation.identity,
        identity_columns: if relation.identity == b'i' { announced().collect() } else { Vec::new() },
        key,
        columns,
    }
}

/// The primary key. With the default replica identity, the announcement has the key as of the change. Otherwise the key
/// comes from the catalog.
fn key(relation: &Relation, info: Option<&TableInfo>, before: Option<&TableSchema>) -> Vec<String> {
    let catalog = info.map(|info| info.primary.as_slice()).unwrap_or_default();
    if relation.identity == b'd' {
        let announced = relation.columns.iter().filter(|column| column.in_identity).map(|column| column.name.clone());
        let announced: Vec<_> = announced.collect();
        let same = announced.len() == catalog.len() && announced.iter().all(|name| catalog.contains(name));
        // Prefer the catalog's list, which is in key order.
        return if same { catalog.to_vec() } else { announced };
    }
    let there = |name: &String| relation.columns.iter().any(|column| column.name == *name);
    if info.is_none() || !catalog.iter().all(there) {
        return before
            .map(|before| before.key.iter().filter(|name| there(name)).cloned().collect())
            .unwrap_or_default();
    }
    catalog.to_vec()
}

fn parts(
    columns: &[RelationColumn],
    info: Option<&TableInfo>,
    before: Option<&TableSchema>,
) -> Vec<Option<CatalogPart>> {
    let now = info.map(|info| info.columns.as_slice()).unwrap_or_default();
    let known = before.map(|before| before.columns.as_slice()).unwrap_or_default();
    let mut parts: Vec<_> = columns.iter().map(|column| of_catalog(column, now)).collect();
    if !ascending(&parts) {
        // Columns have swapped names since, so the catalog does not apply to this announcement.
        parts = vec![None; columns.len()];
    }
    for (column, part) in columns.iter().zip(&mut parts) {
        if part.is_none() {
            *part = known.iter().find(|known| known.name == column.name).and_then(|known| known.catalog.clone());
        }
    }
    if !ascending(&parts) {
        return vec![None; columns.len()];
    }
    renamed_since(columns, &mut parts, known, now);
    parts
}

fn of_catalog(column: &RelationColumn, now: &[CatalogColumn]) -> Option<CatalogPart> {
    let same = |now: &&CatalogColumn| {
        now.name == column.name && now.type_oid == column.type_oid && now.modifier == column.modifier
    };
    now.iter().find(same).map(|now| CatalogPart {
        number: now.number,
        not_null: now.not_null,
        default: now.default.clone(),
        counts: now.counts || now.default.as_deref().is_some_and(|default| default.starts_with("nextval(")),
    })
}

/// Columns come in the order of their numbers.
fn ascending(parts: &[Option<CatalogPart>]) -> bool {
    let numbers: Vec<_> = parts.iter().flatten().map(|part| part.number).collect();
    numbers.is_sorted_by(|a, b| a < b)
}

/// Identifies a column that was renamed twice, so that neither the previous schema nor the catalog has its announced
/// name. A column that existed before and still exists was announced too. So this is the next such column between the same
/// neighbours, unless it could also be one that has been dropped. Then it gets no former name.
fn renamed_since(
    columns: &[RelationColumn],
    parts: &mut [Option<CatalogPart>],
    known: &[SchemaColumn],
    now: &[CatalogColumn],
) {
    for index in 0..parts.len() {
        let Some(column) = columns.get(index).filter(|_| parts.get(index).is_some_and(Option::is_none)) else {
            continue;
        };
        let number = |part: &Option<CatalogPart>| part.as_ref().map(|part| part.number);
        let lower = parts.iter().take(index).filter_map(number).next_back().unwrap_or(0);
        let upper = parts.iter().skip(index).find_map(number).unwrap_or(i16::MAX);
        let missing = |known: &&SchemaColumn| {
            let between = known.number().is_some_and(|number| lower < number && number < upper);
            between && !columns.iter().any(|column| column.name == known.name)
        };
        let exists = |known: &&SchemaColumn| now.iter().any(|column| Some(column.number) == known.number());
        let unmatched = parts.iter().skip(index).take_while(|part| part.is_none()).count();
        let has_only_survivors = known.iter().filter(missing).filter(exists).count() == unmatched;
        let next = known.iter().filter(missing).find(|known| !has_only_survivors || exists(known));
        let is_certain = |known: &&SchemaColumn| {
            exists(known) && known.type_oid == column.type_oid && parts.iter().take(index).all(Option::is_some)
        };
        let found = next.filter(is_certain).and_then(|known| known.catalog.clone());
        if let Some(part) = parts.get_mut(index) {
            *part = found;
        }
    }
}
