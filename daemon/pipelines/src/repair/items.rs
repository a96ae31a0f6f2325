//! Compares the items of plans, and chooses those that run next. Pure.

use crate::v1::RepairItem;
use levada_reconciler::ResyncRequest;

fn is_same_operation(one: &RepairItem, other: &RepairItem) -> bool {
    one.action == other.action && one.connector == other.connector
}

/// Whether running `one` also does what `other` asks for.
pub(super) fn covers(one: &RepairItem, other: &RepairItem) -> bool {
    is_same_operation(one, other) && (one.table.is_none() || one.table == other.table)
}

/// What two items have in common. An item with other effects needs another confirmation.
fn common<'a>(planned: &'a RepairItem, confirmed: &'a RepairItem) -> Option<&'a RepairItem> {
    if covers(confirmed, planned) && planned.effects == confirmed.effects {
        Some(planned)
    } else if covers(planned, confirmed) && planned.effects == confirmed.effects {
        Some(confirmed)
    } else {
        None
    }
}

/// The items of the next operation: those that are planned, confirmed and not yet tried. Empty if there is none.
pub(super) fn next_batch(
    planned: &[RepairItem],
    confirmed: Option<&[RepairItem]>,
    tried: &[RepairItem],
) -> Vec<RepairItem> {
    let mut allowed = Vec::new();
    for item in planned {
        match confirmed {
            Some(confirmed) => allowed.extend(confirmed.iter().filter_map(|seen| common(item, seen))),
            None => allowed.push(item),
        }
    }
    allowed.retain(|item| !tried.iter().any(|earlier| covers(earlier, item)));
    allowed.dedup();

    let first = allowed.chunk_by(|one, next| is_same_operation(one, next)).next().unwrap_or_default();
    first.iter().take(ResyncRequest::MAX_TABLES).copied().cloned().collect()
}

/// The tables that these items name. Empty for all tables of a sink.
pub(super) fn tables_of(items: &[RepairItem]) -> Vec<String> {
    items.iter().filter_map(|item| item.table.clone()).collect()
}
