//! Aggregates of a stream by key, without windows.

use crate::{
    error::ProcessError,
    operator::view::OldValues,
    serde::{Nullable, Serde},
    task::{Context, Operator, Row, Table},
    topology::{Make, StoreId},
};
use std::{marker::PhantomData, sync::Arc};

/// Computes the next aggregate from the key, the value and the previous aggregate.
pub(crate) type Step<K, V, A> = Arc<dyn Fn(&K, &V, Option<A>) -> Option<A> + Send + Sync>;

/// The initializer and aggregator of an aggregation. A step that returns `None` deletes the result.
pub(crate) struct Fold<K, V, A> {
    /// Supplies the initial value; `None` for `reduce`, which starts with the first record's value.
    pub initial: Arc<dyn Fn() -> Option<A> + Send + Sync>,
    /// Adds a record to the aggregate.
    pub step: Step<K, V, A>,
}

impl<K, V, A> Clone for Fold<K, V, A> {
    fn clone(&self) -> Self {
        Self { initial: self.initial.clone(), step: self.step.clone() }
    }
}

struct Aggregate<K: Nullable, V, A> {
    store: Table<K::NonNull, A>,
    fold: Fold<K::NonNull, V, A>,
    sends_old: bool,
    types: PhantomData<fn() -> K>,
}

impl<K: Nullable, V: Nullable, A: Serde> Operator for Aggregate<K, V, A> {
    fn process(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        let value = row.value::<V>(ctx)?;
        let (Some(key), true) = (row.key::<K>(ctx)?.value(), value.value().is_some()) else {
            ctx.dropped("a record to be aggregated has a null key or value");
            return Ok(());
        };
        let (before, timestamp) = match self.store.get(ctx, key)? {
            Some((before, timestamp)) => (Some(before), timestamp.max(row.timestamp)),
            None => ((self.fold.initial)(), row.timestamp),
        };
        let old = if self.sends_old { before.clone() } else { None };
        let new = (self.fold.step)(key, value, before);
        self.store.put(ctx, key, new.as_ref(), timestamp)?;
        ctx.forward(row.with_key(key).with_change(&new, self.sends_old.then_some(&old)).at(timestamp))
    }
}

/// Aggregates records with keys `K` and values `V` into `store`.
pub(crate) fn aggregate<K: Nullable, V: Nullable, A: Serde>(
    store: StoreId,
    fold: Fold<K::NonNull, V, A>,
    old: Arc<OldValues>,
) -> Make<dyn Operator> {
    Arc::new(move || {
        let (fold, sends_old) = (fold.clone(), old.are_sent());
        Box::new(Aggregate::<K, V, A> { store: Table::at(store), fold, sends_old, types: PhantomData })
    })
}
