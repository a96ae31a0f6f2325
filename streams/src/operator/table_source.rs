//! Turns a stream of updates into a table.

use crate::{
    error::ProcessError,
    operator::view::OldValues,
    serde::Nullable,
    store::Written,
    task::{Context, Operator, Row, Table, Versions},
    topology::{Make, StoreId, StoreKind},
};
use std::{marker::PhantomData, sync::Arc};

struct TableSource<K, V> {
    store: StoreId,
    has_history: bool,
    is_kept: bool,
    sends_old: bool,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K: Nullable, V: Nullable> Operator for TableSource<K, V> {
    fn init(&mut self, ctx: Context<'_>) -> Result<(), ProcessError> {
        self.is_kept = ctx.has_store(self.store);
        Ok(())
    }

    fn process(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        let Some(key) = row.key::<K>(ctx)?.value() else {
            ctx.dropped("a table's record has a null key");
            return Ok(());
        };
        let new = row.value::<V>(ctx)?.as_option();
        let mut old = None;
        if self.is_kept && self.has_history {
            let store = Versions::<K::NonNull, V::NonNull>::at(self.store);
            if self.sends_old {
                old = store.get(ctx, key, i64::MAX)?.map(|(value, _)| value);
            }
            let row = row.with_key(key).with_change(new.as_ref(), self.sends_old.then_some(&old));
            return match store.put(ctx, key, new.as_ref().as_ref(), row.timestamp)? {
                Written::Latest => ctx.forward(row),
                Written::Outdated => ctx.forward(row.outdated()),
                Written::TooOld => {
                    ctx.dropped("a table's record is older than the table's history");
                    Ok(())
                }
            };
        }
        if self.is_kept {
            let store = Table::<K::NonNull, V::NonNull>::at(self.store);
            if self.sends_old {
                old = store.get(ctx, key)?.map(|(value, _)| value);
            }
            store.put(ctx, key, new.as_ref().as_ref(), row.timestamp)?;
        }
        ctx.forward(row.with_key(key).with_change(new.as_ref(), self.sends_old.then_some(&old)))
    }
}

/// A table of records with keys `K` and values `V`, materialized in `store` if any operator reads it.
pub(crate) fn table_source<K: Nullable, V: Nullable>(
    store: StoreId,
    kind: StoreKind,
    old: Arc<OldValues>,
) -> Make<dyn Operator> {
    let has_history = matches!(kind, StoreKind::Versioned { .. });
    Arc::new(move || {
        let sends_old = old.are_sent();
        Box::new(TableSource::<K, V> { store, has_history, is_kept: false, sends_old, types: PhantomData })
    })
}
