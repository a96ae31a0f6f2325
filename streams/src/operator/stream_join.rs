//! Stream-stream joins: each side stores its records for the join window, and searches the other side's store for
//! matches.

use crate::{
    error::ProcessError,
    serde::{Nullable, Serde},
    store::{JoinSide, Order, Unmatched},
    task::{Context, Operator, Row, Windows},
    topology::{Make, StoreId},
    window::JoinWindows,
};
use std::{marker::PhantomData, sync::Arc};

/// The result for a left and a right value, or `None` if the join needs the one that is missing.
pub(crate) type Joiner<L, R, O> = Arc<dyn Fn(Option<&L>, Option<&R>) -> Option<O> + Send + Sync>;

struct Remember<K: Nullable, V: Nullable>(Windows<K::NonNull, V::NonNull>);

impl<K: Nullable, V: Nullable> Operator for Remember<K, V> {
    fn process(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        // Joins before storing, so that a record does not match itself.
        ctx.forward(row)?;
        let (Some(key), Some(value)) = (row.key::<K>(ctx)?.value(), row.value::<V>(ctx)?.value()) else {
            return Ok(());
        };
        if !self.0.put(ctx, key, row.timestamp, Some(value), row.timestamp)? {
            ctx.dropped("it is too late for the join window");
            ctx.late::<K, V>(row)?;
        }
        self.0.expire(ctx)
    }
}

/// Forwards records to the join, and keeps them in `store` for the other side.
pub(crate) fn remember<K: Nullable, V: Nullable>(store: StoreId) -> Make<dyn Operator> {
    Arc::new(move || Box::new(Remember::<K, V>(Windows::at(store))))
}

/// One side of a join, whose own values are `V` and the other's `W`.
pub(crate) struct SideSettings<V, W, O> {
    pub side: JoinSide,
    /// The join windows from this side's point of view.
    pub windows: JoinWindows,
    /// The store of the other side's records.
    pub other: StoreId,
    /// The store of unmatched records, if either side emits them.
    pub unmatched: Option<StoreId>,
    /// Whether this side emits unmatched records.
    pub is_outer: bool,
    /// Whether both sides emit unmatched records.
    pub both_outer: bool,
    pub join: Joiner<V, W, O>,
}

impl<V, W, O> Clone for SideSettings<V, W, O> {
    fn clone(&self) -> Self {
        Self { join: self.join.clone(), ..*self }
    }
}

struct Side<K, V, W, O> {
    settings: SideSettings<V, W, O>,
    types: PhantomData<fn() -> K>,
}

impl<K: Nullable, V: Serde, W: Serde, O: 'static> Side<K, V, W, O> {
    fn send(&self, ctx: Context<'_>, row: Row<'_>, own: Option<&V>, other: Option<&W>) -> Result<(), ProcessError> {
        ctx.isolated(|| (self.settings.join)(own, other).map_or(Ok(()), |result| ctx.forward(row.with_value(&result))))
    }

    /// Emits the unmatched records whose window has closed, after the join's stream time has advanced.
    fn emit_unmatched(&self, ctx: Context<'_>, row: Row<'_>, store: StoreId) -> Result<(), ProcessError> {
        let SideSettings { side, windows, both_outer, .. } = self.settings;
        let left = if side == JoinSide::Left { windows } else { windows.mirrored() };
        let (before, after) = (left.before.saturating_add(left.grace), left.after.saturating_add(left.grace));
        let rows = ctx.write_store(store, |store, log| {
            let store = store.unmatched_mut()?;
            let wait = windows.after.saturating_add(windows.grace);
            if ctx.watermark().is_none() && !store.is_scan_due(wait) {
                return Ok(Vec::new());
            }
            store.take_closed(log, before, after, both_outer)
        })?;
        rows.iter().try_for_each(|unmatched| self.send_unmatched(ctx, row, store, unmatched))
    }

    fn send_unmatched(
        &self,
        ctx: Context<'_>,
        row: Row<'_>,
        store: StoreId,
        unmatched: &Unmatched,
    ) -> Result<(), ProcessError> {
        let key = ctx.read_store(store, |_| Ok(K::from_record(Some(&unmatched.key))?))?;
        let row = row.with_key(&key).at(unmatched.timestamp);
        for value in &unmatched.values {
            if unmatched.side == self.settings.side {
                let value = ctx.read_store(store, |_| Ok(V::decode(value)?))?;
                self.send(ctx, row, Some(&value), None)?;
            } else {
                let value = ctx.read_store(store, |_| Ok(W::decode(value)?))?;
                self.send(ctx, row, None, Some(&value))?;
            }
        }
        Ok(())
    }

    fn join(&self, ctx: Context<'_>, row: Row<'_>, key: &K::NonNull, value: &V) -> Result<(), ProcessError> {
        let SideSettings { side, windows, other, unmatched, is_outer, .. } = self.settings;
        let from = row.timestamp.saturating_sub(windows.before).max(0);
        let to = row.timestamp.saturating_add(windows.after).max(0);
        let partners = Windows::<K::NonNull, W>::at(other).range(ctx, key, from, to, Order::Forward)?;
        for (time, partner, _) in &partners {
            if let Some(store) = unmatched {
                ctx.serialized(key, |key| {
                    ctx.write_store(store, |store, log| store.unmatched_mut()?.matched(log, side.other(), *time, key))
                })?;
            }
            self.send(ctx, row.at(row.timestamp.max(*time)), Some(value), Some(partner))?;
        }
        let (true, Some(store)) = (is_outer && partners.is_empty(), unmatched) else { return Ok(()) };
        // Kafka Streams ignores the grace period here. With a watermark, ignoring it would make the result depend on
        // when the watermark advanced.
        let closes = if ctx.watermark().is_some() { to.saturating_add(windows.grace) } else { to };
        if closes < ctx.read_store(store, |store| Ok(store.unmatched()?.stream_time()))? {
            return self.send(ctx, row, Some(value), None);
        }
        ctx.serialized(key, |key| {
            ctx.serialized(value, |value| {
                ctx.write_store(store, |store, log| store.unmatched_mut()?.add(log, side, row.timestamp, key, value))
            })
        })
    }
}

/// A side whose stream has values `V`, null or not.
struct SideOf<K, V: Nullable, W, O>(Side<K, V::NonNull, W, O>, PhantomData<fn() -> V>);

impl<K: Nullable, V: Nullable, W: Serde, O: 'static> Operator for SideOf<K, V, W, O> {
    fn process(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        let SideSettings { unmatched, is_outer, .. } = self.0.settings;
        let mut leads = false;
        if let Some(store) = unmatched {
            leads = ctx.write_store(store, |store, _| {
                let store = store.unmatched_mut()?;
                let before = store.stream_time();
                store.set_stream_time(ctx.time_after(before, row.timestamp));
                Ok(if ctx.watermark().is_some() {
                    store.stream_time() > before
                } else {
                    store.stream_time() == row.timestamp
                })
            })?;
        }
        let (key, value) = (row.key::<K>(ctx)?.value(), row.value::<V>(ctx)?.value());
        match (key, value) {
            (None, Some(value)) if is_outer => self.0.send(ctx, row, Some(value), None),
            (Some(key), Some(value)) => {
                if let (true, Some(store)) = (leads, unmatched) {
                    self.0.emit_unmatched(ctx, row, store)?;
                }
                self.0.join(ctx, row, key, value)
            }
            _ => {
                ctx.dropped("a record to be joined has a null key or value");
                Ok(())
            }
        }
    }

    fn advance(&mut self, ctx: Context<'_>) -> Result<bool, ProcessError> {
        let Some(store) = self.0.settings.unmatched else { return Ok(true) };
        ctx.write_store(store, |store, _| {
            let store = store.unmatched_mut()?;
            store.set_stream_time(ctx.advanced_time(store.stream_time()));
            Ok(())
        })?;
        self.0.emit_unmatched(ctx, Row::new(&(), &(), -1, Context::no_headers()), store).map(|()| true)
    }
}

/// One side of a join of streams with keys `K`; this side's values are `V`.
pub(crate) fn join_side<K: Nullable, V: Nullable, W: Serde, O: 'static>(
    settings: SideSettings<V::NonNull, W, O>,
) -> Make<dyn Operator> {
    Arc::new(move || {
        let side = Side::<K, V::NonNull, W, O> { settings: settings.clone(), types: PhantomData };
        Box::new(SideOf::<K, V, W, O>(side, PhantomData))
    })
}
