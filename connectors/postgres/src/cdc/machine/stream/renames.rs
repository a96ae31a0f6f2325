//! With `preset=changes`, plans a table again once it has another topic, although the server has announced nothing.
//!
//! A renamed table keeps its topic, which only a scan decides. It loses that topic when another table takes its former name,
//! or when a user requests that. Its member then has another token, and so is read.

use super::{names::Names, relations::Relations};
use crate::cdc::machine::state::capture::Capture;
use levada_table_sync::history::Routes;
use std::sync::Arc;

/// The routes that the stream's plans were last compared with.
#[derive(Debug, Default)]
pub(super) struct PlannedRoutes(Arc<Routes>);

impl PlannedRoutes {
    /// Has each table whose plan has an outdated topic announced before its next change.
    pub(super) fn follow(&mut self, capture: &Capture, relations: &Relations, names: &mut Names) {
        let before = std::mem::replace(&mut self.0, capture.planner.filters().topics.routes());
        if Arc::ptr_eq(&before, &self.0) || !(before.has_moves() || self.0.has_moves()) {
            return;
        }

        for table in relations.plans() {
            if capture.planner.builder.topic(table.oid, &table.id) != table.topic {
                names.announce_again(table.oid);
            }
        }
    }
}
