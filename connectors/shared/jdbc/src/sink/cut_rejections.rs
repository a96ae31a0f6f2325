//! Tracks the tables that have rejected a row of a cut, until each is written on its own. Pure state.
//!
//! Only that write stops and reports a table, and it follows the cut's commit. Each further table that rejects a row
//! delays the commit by several rollbacks.

use crate::kinds::CUT_WAIT;
use levada_connector_api::Diagnostic;
use levada_table_sync::consistency::Blame;
use std::{collections::BTreeMap, sync::Arc};

/// With this many tables, the cut no longer searches for the others one by one.
const MAX_TABLES: usize = 5;

/// Why the transaction of a cut was rolled back.
pub(super) struct Rollback {
    pub blame: Blame,
    /// The target's error, if the blamed table has rejected a row.
    pub rejection: Option<String>,
}

/// The errors, by topic.
#[derive(Default)]
pub(super) struct CutRejections(BTreeMap<Arc<str>, String>);

impl CutRejections {
    /// Notes a rollback, and returns the tables that leave the cut.
    pub(super) fn note(&mut self, rollback: &Rollback) -> Blame {
        if let (Blame::Topic(topic), Some(error)) = (&rollback.blame, &rollback.rejection) {
            self.0.insert(Arc::clone(topic), error.clone());
            if self.0.len() >= MAX_TABLES {
                return Blame::Written;
            }
        }
        rollback.blame.clone()
    }

    pub(super) fn retain(&mut self, is_pending: impl Fn(&str) -> bool) {
        self.0.retain(|topic, _| is_pending(topic));
    }

    /// A single table delays nothing, and may still accept its rows on its own.
    pub(super) fn report(&self) -> Option<Diagnostic> {
        if self.0.len() < 2 {
            return None;
        }

        let (topic, error) = self.0.first_key_value()?;
        let text = format!(
            "several tables reject rows of one transaction, and each is tried again on its own; correct them in the \
             target. That of topic {topic}: {error}"
        );
        Some(Diagnostic::degraded(text).with_kind(CUT_WAIT))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_rejections_are_reported_and_end_the_search() {
        let mut rejections = CutRejections::default();
        for count in 1..=MAX_TABLES {
            let blame = Blame::Topic(count.to_string().into());
            let leaving = rejections.note(&Rollback { blame, rejection: Some("a check fails".to_owned()) });

            assert_eq!(leaving == Blame::Written, count == MAX_TABLES);
            assert_eq!(rejections.report().is_some(), count > 1);
        }
    }
}
