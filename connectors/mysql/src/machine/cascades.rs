//! Notices the logged changes that make foreign keys change other rows, and reports the tables of those rows.

use super::timers::Now;
use crate::{
    binlog::{Rows, RowsKind, TableMap, TableName},
    datatype::{Codec, Column, TypeOptions},
    history::Tracker,
    table::Scope,
};
use levada_connector_api::{Bytes, Str};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::Duration,
};

/// Each report makes the worker read the tables in full. So the pause between two reports grows with their rows.
const ROWS_PER_SECOND: u64 = 5000;
const MIN_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(3600);

/// A table whose changes reach other tables.
#[derive(Default)]
struct Parent {
    /// The ids of the tables that a delete reaches, and those that an update of one of `columns` does.
    on_delete: BTreeSet<u64>,
    on_update: BTreeSet<u64>,
    columns: BTreeSet<String>,
    /// The last table map's columns, and codecs that decode only `columns`.
    codecs: Option<(Bytes, Vec<Codec>)>,
}

impl Parent {
    /// Whether an update changes a referenced column. `None` if that cannot be told.
    fn moves_key(&mut self, map: &TableMap, mut rows: Rows) -> Option<bool> {
        if self.codecs.as_ref().is_none_or(|(definition, _)| *definition != map.definition) {
            let codec = |column: &Column| {
                if self.columns.contains(&column.name.to_lowercase()) {
                    Codec::exact(column, &TypeOptions::default(), true).ok()
                } else {
                    Some(Codec::skip(column))
                }
            };
            let codecs = map.columns().ok()?.columns.iter().map(codec).collect::<Option<_>>()?;
            self.codecs = Some((Bytes::copy_from_slice(&map.definition), codecs));
        }
        while let Some(change) = rows.next_change(&self.codecs.as_ref()?.1).ok()? {
            if change.before?.values != change.after?.values {
                return Some(true);
            }
        }
        Some(false)
    }
}

/// The watched tables.
#[derive(Default)]
pub(super) struct Cascades {
    parents: HashMap<(Str, Str), Parent>,
    /// The ids of the tables that wait for the next report.
    reached: BTreeSet<u64>,
    pause: Duration,
    report_at: Duration,
}

fn key(name: &TableName) -> (Str, Str) {
    (name.database.as_str().into(), name.table.as_str().into())
}

impl Cascades {
    /// Watches the tables that the tracker knows of. `rows` has the estimated size of the captured ones.
    pub(super) fn watch(&mut self, tracker: &Tracker, rows: &BTreeMap<TableName, u64>, scope: &mut Scope) {
        let mut total = 0;
        (self.parents, self.reached) = Default::default();
        for (name, id, triggers, is_reached) in tracker.cascades() {
            total += rows.get(name).copied().unwrap_or(0);
            self.reached.extend(is_reached.then_some(id));
            for trigger in triggers {
                scope.watch(&trigger.parent());
                let parent = self.parents.entry(key(&trigger.parent())).or_default();
                parent.columns.extend(trigger.column.clone());
                let children = if trigger.column.is_some() { &mut parent.on_update } else { &mut parent.on_delete };
                children.insert(id);
            }
        }
        self.pause = Duration::from_secs(total / ROWS_PER_SECOND).clamp(MIN_PAUSE, MAX_PAUSE);
    }

    pub(super) fn is_parent(&self, name: &TableName) -> bool {
        self.parents.contains_key(&key(name))
    }

    /// Takes a row event of any table.
    pub(super) fn rows(&mut self, map: &TableMap, rows: &Rows, tracker: &mut Tracker) {
        if self.parents.is_empty() || !rows.checks_foreign_keys {
            return;
        }
        let Some(parent) = self.parents.get_mut(&(map.database.clone(), map.table.clone())) else { return };
        let children = match rows.kind {
            RowsKind::Delete => &parent.on_delete,
            RowsKind::Update if !parent.on_update.is_subset(&self.reached) => {
                if parent.moves_key(map, rows.clone()) == Some(false) {
                    return;
                }
                &parent.on_update
            }
            _ => return,
        };
        for id in children {
            if self.reached.insert(*id) {
                tracker.cascaded(*id);
            }
        }
    }

    /// Reports the tables that were reached, unless the last report is too recent. Returns whether it has.
    pub(super) fn report(&mut self, tracker: &mut Tracker, now: Now) -> bool {
        let is_due = !self.reached.is_empty() && now.elapsed >= self.report_at;
        if is_due {
            self.reached.clear();
            self.report_at = now.elapsed + self.pause;
            tracker.report_cascades(now.nanos / 1_000_000);
        }
        is_due
    }
}
