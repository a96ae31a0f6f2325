//! Lets the planner skip the partitions that cannot have any of the keys that a query joins to a table.
//!
//! It prunes only by constants, and prices a join as if each key were looked up in each partition. So from a few hundred keys
//! on, it would rather scan all partitions.

use crate::net::literal;
use std::collections::BTreeSet;

/// A further condition for a query that already requires `column`, of the type `kind`, to equal one of the `values`. It begins
/// with `AND`, and may be empty. It has the join's operator and collation, so it removes no row.
pub(super) fn pruning_condition<'a>(column: &str, kind: &str, values: impl Iterator<Item = &'a str>) -> String {
    // The server turns a list of arrays into nested alternatives, which can exceed its stack.
    let values: BTreeSet<_> = values.collect();
    if values.is_empty() || kind.ends_with("[]") {
        return String::new();
    }

    let values: Vec<_> = values.into_iter().map(|value| format!("CAST({} AS {kind})", literal(value))).collect();

    // A bare list would become part of each index scan, which then descends once for each combination of the key's lists.
    format!(" AND ({column} IN ({}) OR {column} IS NULL)", values.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_each_value_once() {
        let expected = format!(
            " AND (t.id IN (CAST({} AS bigint), CAST({} AS bigint)) OR t.id IS NULL)",
            literal("1"),
            literal("2")
        );

        assert_eq!(pruning_condition("t.id", "bigint", ["2", "1", "2"].into_iter()), expected);
    }

    #[test]
    fn has_no_list_without_values_or_of_arrays() {
        assert_eq!(pruning_condition("t.id", "bigint", std::iter::empty()), "");
        assert_eq!(pruning_condition("t.path", "text[]", std::iter::once("{a}")), "");
    }
}
