//! Remembers the tables that the source itself has given `REPLICA IDENTITY FULL`, because the catalog does not show that.

use super::Histories;
use std::collections::BTreeSet;

impl Histories {
    /// The ids of those tables.
    pub fn raised_identities(&self) -> BTreeSet<u64> {
        let raised = self.tables.values().filter(|history| history.has_raised_identity);
        raised.filter_map(|history| Some(history.identity.as_ref()?.id)).collect()
    }

    /// Marks exactly the tables with these `ids`, as far as a scan has found them.
    pub fn mark_raised_identities(&mut self, ids: &BTreeSet<u64>) {
        for (name, history) in &mut self.tables {
            let is_raised = history.identity.as_ref().is_some_and(|table| ids.contains(&table.id));
            if std::mem::replace(&mut history.has_raised_identity, is_raised) != is_raised {
                self.unstored.insert(name.clone());
            }
        }
    }
}
