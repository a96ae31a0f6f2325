//! Finds the columns whose names belong to other columns in the files. A query by such a name returns the wrong values.
//!
//! Query engines ignore case, so these rules do too.

use levada_table_format::records::{Descriptions, StoredDescription};
use std::collections::HashSet;

/// A name under which the files have a column that the table no longer has.
struct FormerName {
    name: String,
    /// The id of its table and its number, if those are known.
    column: Option<(u64, i32)>,
}

/// Stores each new column of `next` whose name is taken under a free one, such as `amount__1`. Returns whether there is any.
pub(super) fn avoid(known: &Descriptions, next: &mut StoredDescription) -> bool {
    let former = former_names(known, next);
    let renamed = next.columns.iter().filter(|column| column.stored_as != column.field);
    let kept: HashSet<_> = renamed.map(|column| column.stored_as.to_lowercase()).collect();

    let all = known.list.iter().chain([&*next]).flat_map(|stored| &stored.columns);
    let mut used: HashSet<_> =
        all.flat_map(|column| [&column.field, &column.stored_as]).map(|name| name.to_lowercase()).collect();
    used.extend(former.iter().map(|former| former.name.clone()));

    let id = next.description.id;
    let mut has_taken_name = false;
    for column in next.columns.iter_mut().filter(|column| column.identity > known.last_identity) {
        // A column that was excluded for a while returns to its own name.
        let name = column.field.to_lowercase();
        let is_former = former.iter().any(|former| former.name == name && former.column != Some((id, column.number)));
        if !is_former && !kept.contains(&name) {
            continue;
        }

        let mut suffix = 1;
        while !used.insert(format!("{name}__{suffix}")) {
            suffix += 1;
        }
        column.stored_as = format!("{}__{suffix}", column.field);
        has_taken_name = true;
    }
    has_taken_name
}

/// Whether a column of `next` was renamed to the stored name of a dropped one, as at the end of expand and contract.
pub(super) fn replaces_dropped_column(known: &Descriptions, next: &StoredDescription) -> bool {
    let former = former_names(known, next);
    let is_former = |name: String| former.iter().any(|former| former.name == name);

    next.columns.iter().any(|column| column.stored_as != column.field && is_former(column.field.to_lowercase()))
}

/// The last stored names of the columns that `next` lacks, unless a resynchronization has given them to others since.
fn former_names(known: &Descriptions, next: &StoredDescription) -> Vec<FormerName> {
    let mut visited: HashSet<_> = next.columns.iter().map(|column| column.identity).collect();
    let mut names = Vec::new();
    for stored in known.list.iter().rev() {
        for column in stored.columns.iter().filter(|column| visited.insert(column.identity)) {
            let name = column.stored_as.to_lowercase();
            names.push(FormerName { name, column: Some((stored.description.id, column.number)) });
        }
    }

    if let Some(earlier) = known.list.first().and_then(|first| first.description.earlier.as_ref()) {
        let unnumbered = earlier.former.iter().chain(earlier.names.values().flatten());
        names.extend(unnumbered.map(|name| FormerName { name: name.to_lowercase(), column: None }));
    }

    let continued = next.columns.iter().filter(|column| column.identity <= known.last_identity);
    let present: HashSet<_> = continued.map(|column| column.stored_as.to_lowercase()).collect();
    names.retain(|former| !present.contains(&former.name));
    names
}
