//! A stream grouped by key, and its aggregates.

use super::{
    KStream, KTable, Materialized, NodeRef, SessionWindowedKStream, TimeWindowedKStream,
    repartition::{TopicNames, through_topic},
    view::{Before, OldValues, View},
};
use crate::{
    operator::aggregate::{Fold, Step, aggregate},
    serde::{Nullable, Serde},
    task::{EventUse, Operator},
    topology::{Make, StoreKind, StoreSpec},
    window::{SessionWindows, SlidingWindows, TimeWindows},
};
use std::{cell::RefCell, fmt, rc::Rc, sync::Arc};

/// Records grouped by key. Aggregating them produces a [`KTable`]; records with a null key or value are skipped.
pub struct KGroupedStream<K, V> {
    pub(super) stream: KStream<K, V>,
    /// The user's name for the repartition topic, if one is needed.
    pub(super) name: Option<Rc<str>>,
    /// The source node of the repartition topic, which the aggregations of one named group share.
    repartitioned: Rc<RefCell<Option<NodeRef>>>,
}

impl<K, V> Clone for KGroupedStream<K, V> {
    fn clone(&self) -> Self {
        Self { stream: self.stream.clone(), name: self.name.clone(), repartitioned: self.repartitioned.clone() }
    }
}

/// Prefix of stores and operators that fold.
pub(super) const AGGREGATE: &str = "KSTREAM-AGGREGATE-";
/// Prefix of stores and operators that reduce.
pub(super) const REDUCE: &str = "KSTREAM-REDUCE-";

impl<K: Nullable, V: Nullable> KGroupedStream<K, V> {
    pub(super) fn new(stream: KStream<K, V>, name: Option<&str>) -> Self {
        Self { stream, name: name.map(Rc::from), repartitioned: Rc::default() }
    }

    /// Counts the records of each key.
    pub fn count(&self, store: impl Into<Materialized>) -> KTable<K::NonNull, i64> {
        self.fold(store.into(), AGGREGATE, counting())
    }

    /// Combines the values of each key into one. The first value is used unchanged.
    pub fn reduce(
        &self,
        reducer: impl Fn(V::NonNull, &V::NonNull) -> V::NonNull + Send + Sync + 'static,
        store: impl Into<Materialized>,
    ) -> KTable<K::NonNull, V::NonNull> {
        self.fold(store.into(), REDUCE, reducing::<K::NonNull, V>(reducer))
    }

    /// Folds the values of each key, beginning with `initial`. An aggregator may return `Option`: `None` deletes the result.
    pub fn aggregate<A: Serde, R: Into<Option<A>>>(
        &self,
        initial: impl Fn() -> A + Send + Sync + 'static,
        aggregator: impl Fn(&K::NonNull, &V, A) -> R + Send + Sync + 'static,
        store: impl Into<Materialized>,
    ) -> KTable<K::NonNull, A> {
        self.fold(store.into(), AGGREGATE, folding(initial, aggregator))
    }

    fn fold<A: Serde>(&self, store: Materialized, prefix: &str, fold: Fold<K::NonNull, V, A>) -> KTable<K::NonNull, A> {
        let spec = store.spec(store.name(self.stream.place.shared(), prefix), StoreKind::KeyValue);
        let old = OldValues::new(Before::Own);
        let (place, store) = self.add(spec, prefix, |store| aggregate::<K, V, A>(store, fold, old.clone()));
        KTable::new(place, View::of_store(store), old, None)
    }

    /// Adds an aggregation with its store, after a repartition topic if the keys have changed.
    pub(super) fn add(
        &self,
        spec: StoreSpec,
        prefix: &str,
        make: impl FnOnce(usize) -> Make<dyn Operator>,
    ) -> (NodeRef, usize) {
        let name = self.stream.place.builder().number(prefix);
        let input = self.input(&spec.name);
        let kind = spec.kind;
        let store = input.builder().add_store(spec);
        let place = input.add_named(&name, make(store));
        if let StoreKind::Window { emits_on_close, .. } | StoreKind::Session { emits_on_close, .. } = kind {
            place.uses_time([store], emits_on_close);
        }
        place.connect([store]);
        place.uses_events(EventUse::of_aggregate(kind));
        (place, store)
    }

    /// The records, partitioned by their keys.
    pub(super) fn input(&self, store: &str) -> NodeRef {
        if !self.stream.is_rekeyed {
            return self.stream.place.clone();
        }
        let names = TopicNames::next(&self.stream.place, self.name.as_deref().unwrap_or(store));
        if let (Some(_), Some(known)) = (&self.name, &*self.repartitioned.borrow()) {
            return known.clone();
        }
        let place = through_topic::<K, V>(&self.stream.place, &names, None, None);
        *self.repartitioned.borrow_mut() = Some(place.clone());
        place
    }

    /// Aggregates in tumbling or hopping windows.
    pub fn windowed_by(&self, windows: TimeWindows) -> TimeWindowedKStream<K, V> {
        TimeWindowedKStream::new(self.clone(), windows.into())
    }

    /// Aggregates in sliding windows.
    pub fn windowed_by_sliding(&self, windows: SlidingWindows) -> TimeWindowedKStream<K, V> {
        TimeWindowedKStream::new(self.clone(), windows.into())
    }

    /// Aggregates in sessions.
    pub fn windowed_by_session(&self, windows: SessionWindows) -> SessionWindowedKStream<K, V> {
        SessionWindowedKStream::new(self.clone(), windows)
    }
}

pub(super) fn counting<K, V>() -> Fold<K, V, i64> {
    Fold { initial: Arc::new(|| Some(0)), step: Arc::new(|_, _, count| Some(count.unwrap_or(0) + 1)) }
}

pub(super) fn reducing<K, V: Nullable>(
    reducer: impl Fn(V::NonNull, &V::NonNull) -> V::NonNull + Send + Sync + 'static,
) -> Fold<K, V, V::NonNull> {
    let step = move |_: &K, value: &V, before: Option<V::NonNull>| match (before, value.value()) {
        (Some(before), Some(value)) => Some(reducer(before, value)),
        (before, value) => before.or_else(|| value.cloned()),
    };
    Fold { initial: Arc::new(|| None), step: Arc::new(step) }
}

pub(super) fn folding<K, V, A: 'static, R: Into<Option<A>>>(
    initial: impl Fn() -> A + Send + Sync + 'static,
    aggregator: impl Fn(&K, &V, A) -> R + Send + Sync + 'static,
) -> Fold<K, V, A> {
    Fold { initial: Arc::new(move || Some(initial())), step: stepping(aggregator) }
}

pub(super) fn stepping<K, V, A: 'static, R: Into<Option<A>>>(
    aggregator: impl Fn(&K, &V, A) -> R + Send + Sync + 'static,
) -> Step<K, V, A> {
    Arc::new(move |key, value, before| aggregator(key, value, before?).into())
}

impl<K, V> fmt::Debug for KGroupedStream<K, V> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "KGroupedStream({})", self.stream.place.name)
    }
}
