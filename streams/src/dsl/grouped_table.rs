//! A regrouped table, and aggregations over its changes.

use super::{
    KTable, Materialized, NodeRef,
    view::{Before, OldValues, View},
};
use crate::{
    format::Formats,
    operator::{
        aggregate::Fold,
        change::Change,
        sink::sink,
        source::source,
        table_aggregate::{Subtract, table_aggregate},
    },
    serde::Serde,
    topology::{Body, SinkTopic, StoreKind, Topics},
};
use std::{cell::RefCell, collections::BTreeSet, fmt, marker::PhantomData, rc::Rc, sync::Arc};

/// Rows grouped by a new key. When a row changes, its old value is subtracted from its group and the new one is added.
pub struct KGroupedTable<K, V> {
    place: NodeRef,
    /// The user's name for the repartition topic.
    name: Option<Rc<str>>,
    /// The source node of the repartition topic, which the aggregations of one named group share.
    repartitioned: Rc<RefCell<Option<NodeRef>>>,
    types: PhantomData<fn() -> (K, V)>,
}

const AGGREGATE: &str = "KTABLE-AGGREGATE-";

impl<K: Serde, V: Serde> KGroupedTable<K, V> {
    pub(super) fn new(place: NodeRef, name: Option<&str>) -> Self {
        Self { place, name: name.map(Rc::from), repartitioned: Rc::default(), types: PhantomData }
    }

    /// Counts the rows of each group. A group that becomes empty keeps the count 0.
    pub fn count(&self, store: impl Into<Materialized>) -> KTable<K, i64> {
        let add = Fold { initial: Arc::new(|| Some(0)), step: Arc::new(|_: &K, _: &V, count| Some(count? + 1)) };
        self.fold(store.into(), AGGREGATE, add, Arc::new(|_, _, count| Some(count - 1)))
    }

    /// Combines the values of each group: `adder` adds a value, and `subtractor` removes one.
    pub fn reduce(
        &self,
        adder: impl Fn(V, &V) -> V + Send + Sync + 'static,
        subtractor: impl Fn(V, &V) -> V + Send + Sync + 'static,
        store: impl Into<Materialized>,
    ) -> KTable<K, V> {
        let step = move |_: &K, value: &V, before: Option<V>| {
            Some(before.map_or_else(|| value.clone(), |before| adder(before, value)))
        };
        let add = Fold { initial: Arc::new(|| None), step: Arc::new(step) };
        self.fold(
            store.into(),
            "KTABLE-REDUCE-",
            add,
            Arc::new(move |_, value, before| Some(subtractor(before, value))),
        )
    }

    /// Folds the values of each group, beginning with `initial`. `subtractor` may return `Option`: `None` deletes the result, and a new
    /// value begins with `initial` again.
    pub fn aggregate<A: Serde, R: Into<Option<A>>, S: Into<Option<A>>>(
        &self,
        initial: impl Fn() -> A + Send + Sync + 'static,
        adder: impl Fn(&K, &V, A) -> R + Send + Sync + 'static,
        subtractor: impl Fn(&K, &V, A) -> S + Send + Sync + 'static,
        store: impl Into<Materialized>,
    ) -> KTable<K, A> {
        let add = super::grouped_stream::folding(initial, adder);
        self.fold(
            store.into(),
            AGGREGATE,
            add,
            Arc::new(move |key, value, before| subtractor(key, value, before).into()),
        )
    }

    fn fold<A: Serde>(
        &self,
        store: Materialized,
        prefix: &str,
        add: Fold<K, V, A>,
        subtract: Subtract<K, V, A>,
    ) -> KTable<K, A> {
        // As in Kafka Streams, stores of `reduce` have the same name prefix as the others.
        let spec = store.spec(store.name(self.place.shared(), AGGREGATE), StoreKind::KeyValue);
        let [sink, source] = ["KSTREAM-SINK-", "KSTREAM-SOURCE-"].map(|kind| self.place.builder().number(kind));
        let name = self.place.builder().number(prefix);
        let input = self.through_topic(&spec.name, &sink, &source);
        let store = input.builder().add_store(spec);
        let old = OldValues::new(Before::Own);
        let place = input.add_named(&name, table_aggregate(store, add, subtract, old.clone()));
        place.connect([store]);
        KTable::new(place, View::of_store(store), old, None)
    }

    fn through_topic(&self, store: &str, sink_name: &str, source_name: &str) -> NodeRef {
        if let (Some(_), Some(known)) = (&self.name, &*self.repartitioned.borrow()) {
            return known.clone();
        }
        let topic = format!("{}-repartition", self.name.as_deref().unwrap_or(store));
        let mut builder = self.place.builder();
        builder.add_repartition_topic(&topic, None);
        let topic: Arc<str> = topic.into();
        let make = sink::<K, Change<V>>(None, None);
        builder.add(sink_name, Body::Sink { topic: SinkTopic::Topic(topic.clone()), make }, &[self.place.node]);
        let make = source::<K, Change<V>>(None, Formats::default());
        let node = builder.add(source_name, Body::Source { topics: Topics::List(vec![topic]), make }, &[]);
        builder.hashed_sources.insert(node);
        drop(builder);
        let place = NodeRef { sources: Rc::new(BTreeSet::from([node])), ..self.place.at(node, source_name) };
        *self.repartitioned.borrow_mut() = Some(place.clone());
        place
    }
}

impl<K, V> fmt::Debug for KGroupedTable<K, V> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "KGroupedTable({})", self.place.name)
    }
}
