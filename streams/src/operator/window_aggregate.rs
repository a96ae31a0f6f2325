//! Aggregates in tumbling and hopping windows.

use super::aggregate::Fold;
use crate::{
    error::ProcessError,
    headers::Headers,
    operator::view::OldValues,
    serde::{Nullable, Serde},
    task::{Context, Operator, Row, Windows},
    topology::{Make, StoreId},
    window::{EmitStrategy, TimeWindow, TimeWindows, Windowed},
};
use std::{marker::PhantomData, sync::Arc};

struct WindowAggregate<K: Nullable, V, A> {
    windows: TimeWindows,
    store: Windows<K::NonNull, A>,
    fold: Fold<K::NonNull, V, A>,
    emit: EmitStrategy,
    sends_old: bool,
    /// The time by which windows close: the watermark, or without one the largest timestamp that this operator has
    /// seen.
    stream_time: i64,
    types: PhantomData<fn() -> K>,
}

impl<K: Nullable, V: Nullable, A: Serde> WindowAggregate<K, V, A> {
    fn close(&self, ctx: Context<'_>, headers: &Headers) -> Result<(), ProcessError> {
        if self.emit == EmitStrategy::OnWindowClose {
            let TimeWindows { size, grace, .. } = self.windows;
            emit_closed(ctx, headers, self.store, self.stream_time.saturating_sub(grace).saturating_sub(size), size)?;
        }
        self.store.expire(ctx)
    }

    fn add(&self, ctx: Context<'_>, row: Row<'_>, key: &Windowed<K::NonNull>) -> Result<(), ProcessError> {
        let start = key.window.start;
        let (before, timestamp) = match self.store.get(ctx, &key.key, start)? {
            Some((before, timestamp)) => (Some(before), timestamp.max(row.timestamp)),
            None => ((self.fold.initial)(), row.timestamp),
        };
        let old = if self.sends_old { before.clone() } else { None };
        let new = (self.fold.step)(&key.key, row.value::<V>(ctx)?, before);
        self.store.put(ctx, &key.key, start, new.as_ref(), timestamp)?;
        if self.emit == EmitStrategy::OnWindowClose {
            return Ok(());
        }
        ctx.forward(row.with_key(key).with_change(&new, self.sends_old.then_some(&old)).at(timestamp))
    }
}

impl<K: Nullable, V: Nullable, A: Serde> Operator for WindowAggregate<K, V, A> {
    fn process(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        let Some(key) = row.key::<K>(ctx)?.value() else {
            ctx.dropped("a record to be aggregated has a null key");
            return Ok(());
        };
        self.stream_time = ctx.time_after(self.stream_time, row.timestamp);
        let closed = ctx.lateness_time(self.stream_time).saturating_sub(self.windows.grace);
        let mut windowed = Windowed { key: key.clone(), window: TimeWindow { start: 0, end: 0 } };
        let (mut is_added, mut is_late) = (false, false);
        for start in self.windows.starts(row.timestamp) {
            windowed.window = TimeWindow { start, end: start.saturating_add(self.windows.size) };
            if windowed.window.end > closed {
                self.add(ctx, row, &windowed)?;
                is_added = true;
            } else {
                ctx.dropped("its window has closed");
                is_late = true;
            }
        }
        if !is_added {
            ctx.late::<K, V>(row)?;
        } else if is_late {
            ctx.count_late(row.timestamp);
        }
        self.close(ctx, row.headers)
    }

    fn advance(&mut self, ctx: Context<'_>) -> Result<bool, ProcessError> {
        self.stream_time = ctx.advanced_time(self.stream_time);
        self.close(ctx, Context::no_headers()).map(|()| true)
    }

    fn window_time(&self) -> Option<(StoreId, i64)> {
        Some((self.store.id(), self.stream_time))
    }

    fn resume(&mut self, ctx: Context<'_>, time: i64) -> Result<(), ProcessError> {
        self.stream_time = time;
        // The changelog does not record which results were emitted.
        self.store.close(ctx, time.saturating_sub(self.windows.grace).saturating_sub(self.windows.size)).map(drop)
    }
}

/// Sends the results of windows that start at `until` or before, the earliest first.
pub(super) fn emit_closed<K: Serde, A: Serde>(
    ctx: Context<'_>,
    headers: &Headers,
    store: Windows<K, A>,
    until: i64,
    size: i64,
) -> Result<(), ProcessError> {
    if until < 0 {
        return Ok(());
    }
    for (key, start, value, timestamp) in store.close(ctx, until)? {
        let key = Windowed { key, window: TimeWindow { start, end: start.saturating_add(size) } };
        let value = Some(value);
        ctx.forward(Row::new(&key, &value, timestamp, headers).with_change(&value, Some(&None)))?;
    }
    Ok(())
}

/// Aggregates records with keys `K` and values `V` into `store`.
pub(crate) fn window_aggregate<K: Nullable, V: Nullable, A: Serde>(
    windows: TimeWindows,
    store: StoreId,
    fold: Fold<K::NonNull, V, A>,
    emit: EmitStrategy,
    old: Arc<OldValues>,
) -> Make<dyn Operator> {
    Arc::new(move || {
        Box::new(WindowAggregate::<K, V, A> {
            windows,
            store: Windows::at(store),
            fold: fold.clone(),
            emit,
            sends_old: old.are_sent(),
            stream_time: -1,
            types: PhantomData,
        })
    })
}
