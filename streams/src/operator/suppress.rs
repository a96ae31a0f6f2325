//! Buffers table updates until they are due or the buffer is full.

use crate::{
    error::{Failure, ProcessError},
    serde::{Serde, window_end, with_window_end},
    store::{Held, StoreError, Update},
    task::{Context, Operator, Row},
    topology::{Make, StoreId},
    window::{Suppressed, WhenFull},
};
use std::marker::PhantomData;

struct Suppress<K, V> {
    settings: Suppressed<K>,
    /// In ms.
    wait: i64,
    store: StoreId,
    stream_time: i64,
    types: PhantomData<fn() -> V>,
}

impl<K: Serde, V: Serde> Suppress<K, V> {
    fn emit(&self, ctx: Context<'_>, held: &Held) -> Result<(), ProcessError> {
        let read = |bytes: &Option<Vec<u8>>| bytes.as_deref().map(V::decode).transpose();
        let parts = || Ok::<_, StoreError>((K::decode(&held.key)?, read(&held.update.new)?, read(&held.update.old)?));
        let (key, new, old) = ctx.read_store(self.store, |_| parts())?;
        // Rows that earlier versions wrote have no window end. If the buffer waits for windows to close, such a row's
        // buffer time is its window end.
        let key = with_window_end(key, held.update.window_end.or(self.settings.wait.is_none().then_some(held.time)));
        if new.is_none() && self.settings.drop_tombstones {
            return Ok(());
        }
        ctx.forward(Row::new(&key, &new, held.update.timestamp, &held.update.headers).with_change(&new, Some(&old)))
    }

    fn emit_until(&self, ctx: Context<'_>, until: i64) -> Result<bool, ProcessError> {
        let held = ctx.write_store(self.store, |store, _| store.buffer_mut()?.release(until))?;
        held.map_or(Ok(false), |held| self.emit(ctx, &held).map(|()| true))
    }

    fn is_over(&self, ctx: Context<'_>) -> Result<Option<(usize, usize)>, ProcessError> {
        let (records, bytes) = ctx.read_store(self.store, |store| Ok(store.buffer()?.size()))?;
        let buffer = self.settings.buffer;
        Ok((records > buffer.records || bytes > buffer.bytes).then_some((records, bytes)))
    }
}

impl<K: Serde, V: Serde> Operator for Suppress<K, V> {
    fn process(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        let key = row.key::<K>(ctx)?;
        self.stream_time = ctx.time_after(self.stream_time, row.timestamp);
        let (time, window_end) = ((self.settings.waits_from)(key, row.timestamp), window_end(key));
        ctx.serialized(key, |key| {
            ctx.serialized_option(row.value::<Option<V>>(ctx)?.as_ref(), |new| {
                ctx.serialized_option(row.old::<V>(ctx)?.as_ref(), |old| {
                    let (new, old) = (new.map(<[u8]>::to_vec), old.map(<[u8]>::to_vec));
                    let update =
                        Update { new, old, timestamp: row.timestamp, headers: row.headers.clone(), window_end };
                    ctx.write_store(self.store, |store, _| store.buffer_mut()?.hold(time, key, update))
                })
            })
        })?;
        while self.emit_until(ctx, self.stream_time.saturating_sub(self.wait))? {}
        while let Some((records, bytes)) = self.is_over(ctx)? {
            if self.settings.buffer.when_full == WhenFull::Stop {
                return Err(Failure::BufferFull { node: ctx.name().clone(), records, bytes }.into());
            }
            if !self.emit_until(ctx, i64::MAX)? {
                break;
            }
        }
        Ok(())
    }

    fn advance(&mut self, ctx: Context<'_>) -> Result<bool, ProcessError> {
        self.stream_time = ctx.advanced_time(self.stream_time);
        while self.emit_until(ctx, self.stream_time.saturating_sub(self.wait))? {}
        Ok(true)
    }
}

/// Buffers updates for `wait` ms after the start time that `settings` defines.
pub(crate) fn suppress<K: Serde, V: Serde>(settings: Suppressed<K>, wait: i64, store: StoreId) -> Make<dyn Operator> {
    std::sync::Arc::new(move || {
        let settings = settings.clone();
        Box::new(Suppress::<K, V> { settings, wait, store, stream_time: -1, types: PhantomData })
    })
}
