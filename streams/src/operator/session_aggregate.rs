//! Aggregates in sessions.

use super::aggregate::Fold;
use crate::{
    error::ProcessError,
    headers::Headers,
    operator::view::OldValues,
    serde::{Nullable, Serde},
    task::{Context, Operator, Row, Sessions},
    topology::{Make, StoreId},
    window::{EmitStrategy, SessionWindow, SessionWindows, Windowed},
};
use std::{marker::PhantomData, sync::Arc};

/// Combines the results of two sessions that a record has merged.
pub(crate) type Merge<K, A> = Arc<dyn Fn(&K, Option<A>, A) -> Option<A> + Send + Sync>;

struct SessionAggregate<K: Nullable, V, A> {
    windows: SessionWindows,
    store: Sessions<K::NonNull, A>,
    fold: Fold<K::NonNull, V, A>,
    merge: Merge<K::NonNull, A>,
    emit: EmitStrategy,
    sends_old: bool,
    stream_time: i64,
    types: PhantomData<fn() -> K>,
}

impl<K: Nullable, V: Nullable, A: Serde> SessionAggregate<K, V, A> {
    /// Emits a change of a session. As in Kafka Streams, its timestamp is the session's end, and it has no headers.
    #[expect(clippy::ref_option, reason = "changes of tables are sent as `&Option`")]
    fn send(
        &self,
        ctx: Context<'_>,
        key: &Windowed<K::NonNull, SessionWindow>,
        new: &Option<A>,
        old: &Option<A>,
    ) -> Result<(), ProcessError> {
        if self.emit == EmitStrategy::OnWindowClose {
            return Ok(());
        }
        let row = Row::new(key, new, key.window.end, Context::no_headers());
        ctx.forward(row.with_change(new, self.sends_old.then_some(old)))
    }

    /// Returns the time before which sessions have closed, at stream time `time`.
    fn closed_at(&self, time: i64) -> i64 {
        time.saturating_sub(self.windows.grace).saturating_sub(self.windows.gap)
    }

    fn close(&self, ctx: Context<'_>, headers: &Headers) -> Result<(), ProcessError> {
        let closed = self.closed_at(self.stream_time);
        if self.emit == EmitStrategy::OnWindowClose && closed > 0 {
            for (key, window, value) in self.store.close(ctx, closed - 1)? {
                let (key, value) = (Windowed { key, window }, Some(value));
                ctx.forward(Row::new(&key, &value, window.end, headers).with_change(&value, Some(&None)))?;
            }
        }
        self.store.expire(ctx)
    }

    fn add(&self, ctx: Context<'_>, row: Row<'_>, key: &K::NonNull, closed: i64) -> Result<(), ProcessError> {
        let (time, gap) = (row.timestamp, self.windows.gap);
        let own = SessionWindow { start: time, end: time };
        // The store may still hold a session that the watermark has closed.
        let open_from = if ctx.watermark().is_some() { self.closed_at(self.stream_time) } else { i64::MIN };
        let near = self.store.find(ctx, key, time.saturating_sub(gap).max(open_from), time.saturating_add(gap))?;
        let merged = near.iter().fold(own, |merged, (session, _)| merged.merge(*session));
        if merged.end < closed {
            ctx.dropped("its session has closed");
            return ctx.late::<K, V>(row);
        }
        let mut result = (self.fold.initial)();
        for (_, value) in &near {
            result = (self.merge)(key, result, value.clone());
        }
        // Aggregate before changing the store, so that the sessions survive if the aggregator panics and the record is
        // skipped.
        let result = (self.fold.step)(key, row.value::<V>(ctx)?, result);
        let mut windowed = Windowed { key: key.clone(), window: own };
        if merged != own {
            for (session, value) in near {
                self.store.put(ctx, key, session, None, session.end)?;
                windowed.window = session;
                self.send(ctx, &windowed, &None, &Some(value))?;
            }
        }
        self.store.put(ctx, key, merged, result.as_ref(), time)?;
        windowed.window = merged;
        self.send(ctx, &windowed, &result, &None)
    }
}

impl<K: Nullable, V: Nullable, A: Serde> Operator for SessionAggregate<K, V, A> {
    fn process(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        let Some(key) = row.key::<K>(ctx)?.value() else {
            ctx.dropped("a record to be aggregated has a null key");
            return Ok(());
        };
        self.stream_time = ctx.time_after(self.stream_time, row.timestamp);
        self.add(ctx, row, key, self.closed_at(ctx.lateness_time(self.stream_time)))?;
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
            .close(ctx, time.saturating_sub(self.windows.grace).saturating_sub(self.windows.gap).saturating_sub(1))
            .map(drop)
    }
}

/// Aggregates records with keys `K` and values `V` into `store`.
pub(crate) fn session_aggregate<K: Nullable, V: Nullable, A: Serde>(
    windows: SessionWindows,
    store: StoreId,
    fold: Fold<K::NonNull, V, A>,
    merge: Merge<K::NonNull, A>,
    emit: EmitStrategy,
    old: Arc<OldValues>,
) -> Make<dyn Operator> {
    Arc::new(move || {
        Box::new(SessionAggregate::<K, V, A> {
            windows,
            store: Sessions::at(store),
            fold: fold.clone(),
            merge: merge.clone(),
            emit,
            sends_old: old.are_sent(),
            stream_time: -1,
            types: PhantomData,
        })
    })
}
