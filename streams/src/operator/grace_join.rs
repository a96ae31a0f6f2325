//! Stream-table joins with a grace period: records are buffered, so that late updates of the versioned table still
//! apply.

use crate::{
    error::{Failure, ProcessError},
    serde::{Nullable, SerdeError, window_end, with_window_end},
    store::Update,
    task::{Context, Operator, Raw, Row},
    topology::{Make, StoreId},
};
use std::{marker::PhantomData, sync::Arc};

/// Joins one record.
type Join = Arc<dyn Fn(Context<'_>, Row<'_>) -> Result<(), ProcessError> + Send + Sync>;

struct GraceJoin<K, V> {
    join: Join,
    grace: i64,
    buffer: StoreId,
    /// The largest timestamp of a buffered record, in ms.
    stream_time: i64,
    /// A sequence number that orders records with equal timestamps and keys by arrival. It continues after a restart.
    next: i64,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K: Nullable, V: Nullable> GraceJoin<K, V> {
    /// Joins the records whose grace period has passed.
    fn release(&self, ctx: Context<'_>) -> Result<(), ProcessError> {
        let until = self.stream_time.saturating_sub(self.grace);
        while let Some(held) = ctx.write_store(self.buffer, |store, _| store.buffer_mut()?.release(until))? {
            let unreadable = |cause: SerdeError| Failure::Store { store: ctx.name().clone(), cause: cause.to_string() };
            let key = held.key.split_last_chunk::<8>().map(|(key, _)| key);
            let raw = Raw {
                key,
                value: held.update.new.as_deref(),
                timestamp: held.update.timestamp,
                headers: &held.update.headers,
            };
            let key = with_window_end(K::from_record(key).map_err(unreadable)?, held.update.window_end);
            let value = V::from_record(held.update.new.as_deref()).map_err(unreadable)?;
            ctx.buffered(raw, || {
                (self.join)(ctx, Row::new(&key, &value, held.update.timestamp, &held.update.headers))
            })?;
        }
        Ok(())
    }

    fn hold(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        self.next = (self.next + 1).max(ctx.now() << 16);
        let (mut key, mut value) = (Vec::new(), Vec::new());
        row.key::<K>(ctx)?.to_record(&mut key).map_err(|cause| ctx.serialize_error(cause))?;
        key.extend_from_slice(&self.next.to_be_bytes());
        row.value::<V>(ctx)?.to_record(&mut value).map_err(|cause| ctx.serialize_error(cause))?;
        let window_end = window_end(row.key::<K>(ctx)?);
        let update =
            Update { new: Some(value), old: None, timestamp: row.timestamp, headers: row.headers.clone(), window_end };
        ctx.write_store(self.buffer, |store, _| store.buffer_mut()?.hold(row.timestamp, &key, update))
    }
}

impl<K: Nullable, V: Nullable> Operator for GraceJoin<K, V> {
    fn process(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        let can_wait = row.key::<K>(ctx)?.value().is_some() && row.value::<V>(ctx)?.value().is_some();
        if !can_wait || row.timestamp < self.stream_time.saturating_sub(self.grace) {
            return (self.join)(ctx, row);
        }
        self.hold(ctx, row)?;
        self.stream_time = ctx.time_after(self.stream_time, row.timestamp);
        self.release(ctx)
    }

    fn advance(&mut self, ctx: Context<'_>) -> Result<bool, ProcessError> {
        self.stream_time = ctx.advanced_time(self.stream_time);
        self.release(ctx).map(|()| true)
    }
}

/// Buffers records with keys `K` and values `V` in `buffer` until stream time is `grace` ms ahead of them, and then
/// calls `join`.
pub(crate) fn grace_join<K: Nullable, V: Nullable>(
    join: impl Fn(Context<'_>, Row<'_>) -> Result<(), ProcessError> + Send + Sync + 'static,
    grace: i64,
    buffer: StoreId,
) -> Make<dyn Operator> {
    let join: Join = Arc::new(join);
    Arc::new(move || {
        let join = join.clone();
        Box::new(GraceJoin::<K, V> { join, grace, buffer, stream_time: -1, next: 0, types: PhantomData })
    })
}
