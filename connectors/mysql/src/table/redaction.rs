//! Translates tables and statements for the rules that mask and exclude columns.

use crate::{binlog::Alteration, datatype::Column};
use levada_connector_capture::redaction::{ColumnChanges, SeenColumn};

/// The columns that the catalog has too.
pub(crate) fn seen_columns(columns: &[Column]) -> Vec<SeenColumn> {
    let seen = |column: &Column| SeenColumn {
        name: column.name.clone(),
        is_text: column.charset().is_some(),
        ..SeenColumn::default()
    };
    columns.iter().filter(|column| !column.is_hidden()).map(seen).collect()
}

pub(crate) fn column_changes(alterations: &[Alteration]) -> ColumnChanges<'_> {
    let mut changes = ColumnChanges::default();
    for alteration in alterations {
        match alteration {
            Alteration::Add { name, .. } => changes.added.push(name),
            Alteration::Drop(name) => changes.dropped.push(name),
            Alteration::Rename { from, to } => changes.renamed.push((from, to)),
            Alteration::Rewrite => {}
        }
    }
    changes
}
