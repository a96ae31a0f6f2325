//! Keeps what was derived from all tables of a connector, until its inputs change. Pure.

use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};

/// One value for each name, with the versions `K` of its inputs.
pub(crate) struct Memo<K, V>(Mutex<BTreeMap<String, (K, Arc<V>)>>);

impl<K, V> Default for Memo<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: PartialEq, V> Memo<K, V> {
    /// The kept value, unless it has other `versions`. Those have to be older than what `derive` reads.
    pub(crate) fn get(&self, name: &str, versions: K, derive: impl FnOnce() -> V) -> Arc<V> {
        if let Some((_, value)) = self.0.lock().get(name).filter(|(known, _)| *known == versions) {
            return Arc::clone(value);
        }

        let value = Arc::new(derive());
        self.0.lock().insert(name.to_owned(), (versions, Arc::clone(&value)));
        value
    }

    pub(crate) fn retain(&self, keeps: impl Fn(&str) -> bool) {
        self.0.lock().retain(|name, _| keeps(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_derived_again_only_after_a_change() {
        let memo = Memo::default();
        let calls = [("a", 1), ("a", 1), ("b", 1), ("a", 2), ("a", 2)].into_iter().enumerate();

        let values: Vec<_> = calls.map(|(call, (name, version))| *memo.get(name, version, || call)).collect();

        assert_eq!(values, [0, 0, 2, 3, 3]);
    }
}
