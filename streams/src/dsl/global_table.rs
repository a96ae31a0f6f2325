//! A table of which every instance has all rows.

use super::view::View;
use crate::{serde::Serde, topology::StoreId};
use std::{fmt, marker::PhantomData};

/// A table that streams can join by any key, without repartitioning. Its store is fully loaded before the first record
/// is processed.
pub struct GlobalKTable<K, V> {
    store: StoreId,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K, V> Clone for GlobalKTable<K, V> {
    fn clone(&self) -> Self {
        Self { store: self.store, types: PhantomData }
    }
}

impl<K: Serde, V: Serde> GlobalKTable<K, V> {
    pub(super) fn new(store: StoreId) -> Self {
        Self { store, types: PhantomData }
    }

    pub(super) fn look_up(&self) -> View<K, V> {
        View::of_store(self.store)
    }
}

impl<K, V> fmt::Debug for GlobalKTable<K, V> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("GlobalKTable").finish_non_exhaustive()
    }
}
