//! The processor API: custom operators with stores and timers.

mod stores;

pub use stores::{KeyValueStore, SessionStore, StoreBuilder, WindowStore};

use crate::{
    error::{Failure, ProcessError},
    headers::Headers,
    serde::Serde,
    task::{Context, Operator, PunctuationType, Row},
    topology::{Make, StoreId},
    window::millis,
};
use std::{marker::PhantomData, sync::Arc, time::Duration};

/// An error of the application's own code.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A record as processors see it.
#[derive(Debug)]
pub struct Record<'a, K, V> {
    /// Key.
    pub key: &'a K,
    /// Value.
    pub value: &'a V,
    /// In ms since 1970.
    pub timestamp: i64,
    /// Headers.
    pub headers: &'a Headers,
}

impl<K, V> Clone for Record<'_, K, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K, V> Copy for Record<'_, K, V> {}

static NO_HEADERS: Headers = Headers::new();

impl<'a, K, V> Record<'a, K, V> {
    /// A record without headers; the timestamp is in ms since 1970.
    pub fn new(key: &'a K, value: &'a V, timestamp: i64) -> Self {
        Self { key, value, timestamp, headers: &NO_HEADERS }
    }

    /// The record with another key.
    pub fn with_key<K2>(self, key: &'a K2) -> Record<'a, K2, V> {
        Record { key, value: self.value, timestamp: self.timestamp, headers: self.headers }
    }

    /// The record with another value.
    pub fn with_value<V2>(self, value: &'a V2) -> Record<'a, K, V2> {
        Record { key: self.key, value, timestamp: self.timestamp, headers: self.headers }
    }

    /// The record with another timestamp, in ms.
    pub fn with_timestamp(self, timestamp: i64) -> Self {
        Self { timestamp, ..self }
    }

    /// The record with other headers.
    pub fn with_headers(self, headers: &'a Headers) -> Self {
        Self { headers, ..self }
    }
}

/// A timer that a processor has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Timer(usize);

/// A custom operator that receives keys `K` and values `V`, and forwards keys `K2` and values `V2`. Each task has its
/// own instance.
///
/// An error or a panic fails the task, unless `processing.exception.handler` is set to skip the record.
///
/// ```
/// use levada_streams::{BoxError, Processor, ProcessorContext, Record, StoreBuilder, StreamsBuilder};
///
/// /// Forwards a value only when it differs from the one before.
/// struct Changes;
///
/// impl Processor<String, String, String, String> for Changes {
///     fn process(
///         &mut self,
///         ctx: ProcessorContext<'_, String, String>,
///         record: Record<'_, String, String>,
///     ) -> Result<(), BoxError> {
///         let last = ctx.key_value_store::<String, String>("last")?;
///         if last.get(record.key)?.as_ref() != Some(record.value) {
///             last.put(record.key, record.value, record.timestamp)?;
///             ctx.forward(record)?;
///         }
///         Ok(())
///     }
/// }
///
/// let builder = StreamsBuilder::new();
/// builder.add_state_store(StoreBuilder::key_value("last"));
/// builder.stream::<String, String>("readings").process_values(|| Changes, &["last"]).to("changes");
/// # builder.build()?;
/// # Ok::<_, levada_streams::TopologyError>(())
/// ```
pub trait Processor<K, V, K2, V2>: Send + 'static {
    /// Called once, before the first record.
    fn init(&mut self, ctx: ProcessorContext<'_, K2, V2>) -> Result<(), BoxError> {
        let _ = ctx;
        Ok(())
    }

    /// Called for each record.
    fn process(&mut self, ctx: ProcessorContext<'_, K2, V2>, record: Record<'_, K, V>) -> Result<(), BoxError>;

    /// Called when a timer is due; `time` is in ms on the timer's clock. Missed ticks are combined into one call.
    fn punctuate(&mut self, ctx: ProcessorContext<'_, K2, V2>, timer: Timer, time: i64) -> Result<(), BoxError> {
        let _ = (ctx, timer, time);
        Ok(())
    }
}

/// A processor's access to its task: forwarding, stores, timers and time.
#[derive(Debug)]
pub struct ProcessorContext<'t, K, V> {
    ctx: Ctx<'t>,
    stores: &'t [(String, StoreId)],
    types: PhantomData<fn(K, V)>,
}

/// [`Context`] with an opaque `Debug`.
#[derive(Clone, Copy)]
struct Ctx<'t>(Context<'t>);

impl std::fmt::Debug for Ctx<'_> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(self.0.name())
    }
}

impl<K, V> Clone for ProcessorContext<'_, K, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K, V> Copy for ProcessorContext<'_, K, V> {}

impl<'t, K: 'static, V: 'static> ProcessorContext<'t, K, V> {
    /// Forwards a record to all child operators.
    pub fn forward(&self, record: Record<'_, K, V>) -> Result<(), ProcessError> {
        self.ctx.0.forward(Row::new(record.key, record.value, record.timestamp, record.headers))
    }

    /// Forwards a record only to the child with this name.
    pub fn forward_to(&self, child: &str, record: Record<'_, K, V>) -> Result<(), BoxError> {
        let number = self.ctx.0.child_named(child).ok_or_else(|| format!("there is no operator `{child}` below"))?;
        Ok(self.ctx.0.forward_to(number, Row::new(record.key, record.value, record.timestamp, record.headers))?)
    }

    /// Starts a timer. A stream time timer fires with the first record, and then at multiples of `interval` since 1970.
    pub fn schedule(&self, interval: Duration, clock: PunctuationType) -> Timer {
        Timer(self.ctx.0.schedule(millis(interval), clock))
    }

    /// Stops a timer.
    pub fn cancel(&self, timer: Timer) {
        self.ctx.0.cancel(timer.0);
    }

    /// The largest timestamp that the task has seen, or its watermark downstream of a repartition topic. In ms;
    /// initially -1.
    pub fn current_stream_time(&self) -> i64 {
        self.ctx.0.timer_time()
    }

    /// The wall-clock time in ms since 1970; in a test driver, the driver's time.
    pub fn current_system_time(&self) -> i64 {
        self.ctx.0.now()
    }

    /// Topic, partition and offset of the record that is being processed; `None` in a timer's call.
    pub fn record_metadata(&self) -> Option<(Arc<str>, i32, i64)> {
        self.ctx.0.origin().map(|origin| (origin.topic, origin.partition, origin.offset))
    }

    fn store(&self, name: &str) -> Result<StoreId, BoxError> {
        let found = self.stores.iter().find(|(known, _)| known == name);
        let unknown = || format!("the store `{name}` is not connected: name it in the call of `process`").into();
        found.map(|(_, id)| *id).ok_or_else(unknown)
    }

    /// A connected key-value store, with the types that its rows were written with.
    pub fn key_value_store<SK: Serde, SV: Serde>(&self, name: &str) -> Result<KeyValueStore<'t, SK, SV>, BoxError> {
        Ok(KeyValueStore::new(self.ctx.0, self.store(name)?))
    }

    /// A connected window store.
    pub fn window_store<SK: Serde, SV: Serde>(&self, name: &str) -> Result<WindowStore<'t, SK, SV>, BoxError> {
        Ok(WindowStore::new(self.ctx.0, self.store(name)?))
    }

    /// A connected session store.
    pub fn session_store<SK: Serde, SV: Serde>(&self, name: &str) -> Result<SessionStore<'t, SK, SV>, BoxError> {
        Ok(SessionStore::new(self.ctx.0, self.store(name)?))
    }
}

/// The input and output types of a processor.
type Types<K, V, K2, V2> = PhantomData<fn(K, V) -> (K2, V2)>;

struct Custom<P, K, V, K2, V2> {
    processor: P,
    stores: Arc<[(String, StoreId)]>,
    types: Types<K, V, K2, V2>,
}

impl<P, K: 'static, V: 'static, K2: 'static, V2: 'static> Custom<P, K, V, K2, V2> {
    fn call(
        &mut self,
        ctx: Context<'_>,
        call: impl FnOnce(&mut P, ProcessorContext<'_, K2, V2>) -> Result<(), BoxError>,
    ) -> Result<(), ProcessError> {
        let context = ProcessorContext { ctx: Ctx(ctx), stores: &self.stores, types: PhantomData };
        call(&mut self.processor, context).map_err(|error| match error.downcast::<ProcessError>() {
            // A downstream operator or a store has failed.
            Ok(error) => *error,
            Err(cause) => Failure::User { node: ctx.name().clone(), cause }.into(),
        })
    }
}

impl<P, K, V, K2, V2> Operator for Custom<P, K, V, K2, V2>
where
    K: 'static,
    V: 'static,
    K2: 'static,
    V2: 'static,
    P: Processor<K, V, K2, V2>,
{
    fn init(&mut self, ctx: Context<'_>) -> Result<(), ProcessError> {
        self.call(ctx, |processor, context| processor.init(context))
    }

    fn process(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        let (key, value) = (row.key::<K>(ctx)?, row.value::<V>(ctx)?);
        let record = Record { key, value, timestamp: row.timestamp, headers: row.headers };
        self.call(ctx, |processor, context| processor.process(context, record))
    }

    fn punctuate(&mut self, ctx: Context<'_>, timer: usize, time: i64) -> Result<(), ProcessError> {
        self.call(ctx, |processor, context| processor.punctuate(context, Timer(timer), time))
    }
}

/// An operator that wraps the processors that `supplier` creates.
pub(crate) fn custom<K: 'static, V: 'static, K2: 'static, V2: 'static, P: Processor<K, V, K2, V2>>(
    supplier: impl Fn() -> P + Send + Sync + 'static,
    stores: Vec<(String, StoreId)>,
) -> Make<dyn Operator> {
    let stores: Arc<[_]> = stores.into();
    Arc::new(move || {
        Box::new(Custom::<P, K, V, K2, V2> { processor: supplier(), stores: stores.clone(), types: PhantomData })
    })
}
