//! A source and its target, and which of their tables belong together.

use super::inventory::{Inventory, Name, ObjectKind};
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Sides<'a> {
    pub source: &'a Inventory,
    pub target: &'a Inventory,
    /// The copy of each mirrored table.
    pub copies: BTreeMap<&'a Name, &'a Name>,
    pub is_same_dialect: bool,
    /// Whether the source's statements are valid in the target.
    pub has_statements: bool,
    copy_names: BTreeSet<&'a Name>,
    source_schemas: BTreeSet<&'a str>,
}

impl<'a> Sides<'a> {
    pub(super) fn new(source: &'a Inventory, target: &'a Inventory, mirrored: &BTreeSet<String>) -> Self {
        let copied = source.tables.iter().filter(|name| mirrored.contains(&name.to_string()));
        let copies: BTreeMap<_, _> = copied.map(|name| (name, target.names.get(name).unwrap_or(name))).collect();
        let is_same_dialect = source.dialect == target.dialect;
        let schemas = source.objects.iter().filter(|object| object.kind == ObjectKind::Schema);

        Self {
            source,
            target,
            is_same_dialect,
            has_statements: is_same_dialect && copies.iter().all(|(name, copy)| name == copy),
            copy_names: copies.values().copied().collect(),
            source_schemas: schemas.map(|schema| schema.name.as_str()).collect(),
            copies,
        }
    }

    /// Whether a table of the target is mirrored.
    pub(super) fn is_copy(&self, table: &Name) -> bool {
        self.copy_names.contains(table)
    }

    /// Whether a table of the target is the copy of one that the source has dropped.
    pub(super) fn is_former_copy(&self, table: &Name) -> bool {
        self.has_statements
            && self.source.dropped_tables.contains(&table.to_string())
            && !self.source.tables.contains(table)
    }

    /// Whether a schema of the target is meant to equal one of the source.
    pub(super) fn is_shared_schema(&self, schema: &str) -> bool {
        self.has_statements && self.source_schemas.contains(schema)
    }
}
