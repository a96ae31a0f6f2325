//! Aggregates in sliding windows.
//!
//! With time difference `d`, a record at `t` ends the window `[t - d, t]` and starts the window `[t + 1, t + 1 + d]`.
//! Each window exists only if it contains records. So a key has one window for each distinct set of its records that
//! fits into `d`. A window's timestamp is that of its latest record, which shows whether the window contains any record
//! after `t`.

use super::{aggregate::Fold, window_aggregate::emit_closed};
use crate::{
    error::ProcessError,
    headers::Headers,
    operator::view::OldValues,
    serde::{Nullable, Serde},
    store::Order,
    task::{Context, Operator, Row, Windows},
    topology::{Make, StoreId},
    window::{EmitStrategy, SlidingWindows, TimeWindow, Windowed},
};
use std::{marker::PhantomData, sync::Arc};

struct SlidingAggregate<K: Nullable, V, A> {
    windows: SlidingWindows,
    store: Windows<K::NonNull, A>,
    fold: Fold<K::NonNull, V, A>,
    emit: EmitStrategy,
    sends_old: bool,
    stream_time: i64,
    types: PhantomData<fn() -> K>,
}

/// An aggregate and the timestamp of its latest record.
type Dated<A> = (Option<A>, i64);

/// The record that is being added, and its windowed key, whose window is set for each result.
struct Adding<'a, 'r, K> {
    ctx: Context<'a>,
    row: Row<'r>,
    key: Windowed<K>,
    /// Windows that end before this time have closed.
    closed: i64,
}

impl<K: Nullable, V: Nullable, A: Serde> SlidingAggregate<K, V, A> {
    /// Adds the record to the window that starts at `start` and has the aggregate `before`.
    fn update(
        &self,
        adding: &mut Adding<'_, '_, K::NonNull>,
        start: i64,
        (before, latest): Dated<A>,
    ) -> Result<(), ProcessError> {
        let (ctx, row) = (adding.ctx, adding.row);
        let end = start.saturating_add(self.windows.difference);
        if end < adding.closed {
            ctx.dropped("its window has closed");
            return Ok(());
        }
        let timestamp = if before.is_some() { latest.max(row.timestamp) } else { row.timestamp };
        let old = if self.sends_old { before.clone() } else { None };
        let new = (self.fold.step)(&adding.key.key, row.value::<V>(ctx)?, before);
        self.write(adding, start, &new, &old, timestamp)
    }

    #[expect(clippy::ref_option, reason = "changes of tables are sent as `&Option`")]
    fn write(
        &self,
        adding: &mut Adding<'_, '_, K::NonNull>,
        start: i64,
        new: &Option<A>,
        old: &Option<A>,
        timestamp: i64,
    ) -> Result<(), ProcessError> {
        let (ctx, row) = (adding.ctx, adding.row);
        adding.key.window = TimeWindow { start, end: start.saturating_add(self.windows.difference) };
        self.store.put(ctx, &adding.key.key, start, new.as_ref(), timestamp)?;
        if self.emit == EmitStrategy::OnWindowClose {
            return Ok(());
        }
        ctx.forward(row.with_key(&adding.key).with_change(new, self.sends_old.then_some(old)).at(timestamp))
    }

    /// Creates the window that starts after the record, if it already contains other records.
    fn start_window_after(
        &self,
        adding: &mut Adding<'_, '_, K::NonNull>,
        covers: Option<Dated<A>>,
    ) -> Result<(), ProcessError> {
        match covers {
            Some((value, latest)) if latest > adding.row.timestamp => {
                self.write(adding, adding.row.timestamp + 1, &value, &None, latest)
            }
            _ => Ok(()),
        }
    }

    fn close(&self, ctx: Context<'_>, headers: &Headers) -> Result<(), ProcessError> {
        if self.emit == EmitStrategy::OnWindowClose {
            let SlidingWindows { difference, grace } = self.windows;
            let until = self.stream_time.saturating_sub(grace).saturating_sub(difference).saturating_sub(1);
            emit_closed(ctx, headers, self.store, until, difference)?;
        }
        self.store.expire(ctx)
    }

    fn first(&self) -> Dated<A> {
        ((self.fold.initial)(), -1)
    }

    fn add(&self, adding: &mut Adding<'_, '_, K::NonNull>) -> Result<(), ProcessError> {
        let (time, difference) = (adding.row.timestamp, self.windows.difference);
        let left = time - difference;
        let from = (time - 2 * difference).max(0);
        let found = self.store.range(adding.ctx, &adding.key.key, from, time + 1, Order::Backward)?;
        let starts: Vec<_> = found.iter().map(|(start, ..)| *start).collect();
        let (mut next_exists, mut left_exists) = (false, false);
        let (mut covers, mut before_left, mut previous) = (None, None, None);
        for (start, value, latest) in found {
            let result = (Some(value), latest);
            if start == time + 1 {
                next_exists = true;
            } else if start > left {
                if covers.is_none() {
                    covers = Some(result.clone());
                }
                self.update(adding, start, result)?;
            } else if start == left {
                left_exists = true;
                self.update(adding, start, result)?;
                if latest >= time {
                    // An earlier record with the same timestamp has created all windows.
                    return Ok(());
                }
                previous = Some(latest);
            } else {
                before_left = Some(result);
                previous = Some(latest);
                break;
            }
        }
        if let Some(start) = previous.map(|previous| previous + 1)
            && !starts.contains(&start)
            && start + difference >= time
        {
            self.update(adding, start, self.first())?;
        }
        if !left_exists {
            let reaches = previous.is_some_and(|previous| left <= previous);
            let before = if reaches { before_left.map(|(value, _)| (value, time)) } else { None };
            self.update(adding, left, before.unwrap_or_else(|| self.first()))?;
        }
        if next_exists { Ok(()) } else { self.start_window_after(adding, covers) }
    }

    /// Records earlier than the time difference share the window that starts at 0, because no window starts before 0.
    fn add_early(&self, adding: &mut Adding<'_, '_, K::NonNull>) -> Result<(), ProcessError> {
        let time = adding.row.timestamp;
        let found = self.store.range(adding.ctx, &adding.key.key, 0, time + 1, Order::Forward)?;
        let starts: Vec<_> = found.iter().map(|(start, ..)| *start).collect();
        let (mut shared, mut covers, mut previous) = (None, None, None);
        for (start, value, latest) in found {
            let result = (Some(value), latest);
            if start == 0 {
                previous = (latest < time).then_some(latest);
                shared = Some(result);
            } else if start <= time {
                covers = Some(result.clone());
                self.update(adding, start, result)?;
            }
        }
        let covers = covers.or_else(|| shared.clone().filter(|(_, latest)| *latest > time));
        if !starts.contains(&(time + 1)) {
            self.start_window_after(adding, covers)?;
        }
        if let Some(start) = previous.map(|previous| previous + 1)
            && !starts.contains(&start)
        {
            self.update(adding, start, self.first())?;
        }
        self.update(adding, 0, shared.unwrap_or_else(|| self.first()))
    }
}

impl<K: Nullable, V: Nullable, A: Serde> Operator for SlidingAggregate<K, V, A> {
    fn process(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        let (Some(key), true) = (row.key::<K>(ctx)?.value(), row.value::<V>(ctx)?.value().is_some()) else {
            ctx.dropped("a record to be aggregated has a null key or value");
            return Ok(());
        };
        self.stream_time = ctx.time_after(self.stream_time, row.timestamp);
        let closed = ctx.lateness_time(self.stream_time).saturating_sub(self.windows.grace);
        if row.timestamp.saturating_add(self.windows.difference) < closed {
            ctx.dropped("its windows have closed");
            return ctx.late::<K, V>(row);
        }
        if row.timestamp < closed {
            ctx.count_late(row.timestamp);
        }
        let key = Windowed { key: key.clone(), window: TimeWindow { start: 0, end: 0 } };
        let mut adding = Adding { ctx, row, key, closed };
        if row.timestamp < self.windows.difference {
            self.add_early(&mut adding)?;
        } else {
            self.add(&mut adding)?;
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
        self.store
            .close(
                ctx,
                time.saturating_sub(self.windows.grace).saturating_sub(self.windows.difference).saturating_sub(1),
            )
            .map(drop)
    }
}

/// Aggregates records with keys `K` and values `V` into `store`.
pub(crate) fn sliding_aggregate<K: Nullable, V: Nullable, A: Serde>(
    windows: SlidingWindows,
    store: StoreId,
    fold: Fold<K::NonNull, V, A>,
    emit: EmitStrategy,
    old: Arc<OldValues>,
) -> Make<dyn Operator> {
    Arc::new(move || {
        Box::new(SlidingAggregate::<K, V, A> {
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
