//! One aggregate over several grouped streams.

use super::{
    KGroupedStream, KTable, Materialized, NodeRef, SessionWindowedCogroupedKStream, TimeWindowedCogroupedKStream,
    grouped_stream::stepping,
    view::{Before, OldValues, View},
};
use crate::{
    operator::{
        aggregate::{Fold, aggregate},
        session_aggregate::{Merge, session_aggregate},
        sliding_aggregate::sliding_aggregate,
        stateless::pass_through,
        window_aggregate::window_aggregate,
    },
    serde::{Nullable, Serde},
    task::{EventUse, Operator},
    topology::{Body, Make, StoreId, StoreKind, Timed},
    window::{EmitStrategy, SessionWindows, SlidingWindows, TimeWindows},
};
use std::{collections::BTreeSet, fmt, rc::Rc, sync::Arc};

/// Supplies the initial value of an aggregate.
type Initial<A> = Arc<dyn Fn() -> Option<A> + Send + Sync>;
/// Creates the operator of one stream.
type MakeOne<K, A> = Rc<dyn Fn(&Windowing<K, A>, &Initial<A>, StoreId, &Arc<OldValues>) -> Make<dyn Operator>>;

/// One of the streams.
struct Part<K, A> {
    /// Returns the stream partitioned by key, given the store's name.
    input: Rc<dyn Fn(&str) -> NodeRef>,
    make: MakeOne<K, A>,
}

impl<K, A> Clone for Part<K, A> {
    fn clone(&self) -> Self {
        Self { input: self.input.clone(), make: self.make.clone() }
    }
}

/// The windows of the aggregation.
pub(super) enum Windowing<K, A> {
    None,
    Time(TimeWindows),
    Sliding(SlidingWindows),
    Session(SessionWindows, Merge<K, A>),
}

/// Grouped streams that share one result for each key.
///
/// ```
/// # use levada_streams::{StreamsBuilder, TopologyTestDriver};
/// let builder = StreamsBuilder::new();
/// let paid = builder.stream::<String, i64>("payments").group_by_key();
/// let refunded = builder.stream::<String, i64>("refunds").group_by_key();
/// let balance = paid
///     .cogroup(|_, cents, balance: i64| balance + cents)
///     .cogroup(&refunded, |_, cents, balance| balance - cents)
///     .aggregate(|| 0, "balances");
/// balance.to_stream().to("balances");
/// # let driver = TopologyTestDriver::new(builder.build()?)?;
/// # driver.input_topic::<String, i64>("payments").pipe("a", 10, 0)?;
/// # driver.input_topic::<String, i64>("refunds").pipe("a", 3, 1)?;
/// # assert_eq!(driver.store_value::<String, i64>("balances", &"a".to_owned())?, Some(7));
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
pub struct CogroupedKStream<K, A> {
    parts: Vec<Part<K, A>>,
    place: NodeRef,
}

impl<K, A> Clone for CogroupedKStream<K, A> {
    fn clone(&self) -> Self {
        Self { parts: self.parts.clone(), place: self.place.clone() }
    }
}

impl<K: Nullable, V: Nullable> KGroupedStream<K, V> {
    /// Starts an aggregation over several streams, with the aggregator for this stream's records.
    pub fn cogroup<A: Serde, R: Into<Option<A>>>(
        &self,
        aggregator: impl Fn(&K::NonNull, &V, A) -> R + Send + Sync + 'static,
    ) -> CogroupedKStream<K::NonNull, A> {
        CogroupedKStream { parts: Vec::new(), place: self.stream.place.clone() }.cogroup(self, aggregator)
    }
}

impl<K: Serde, A: Serde> CogroupedKStream<K, A> {
    /// Adds a stream with its aggregator.
    pub fn cogroup<KN: Nullable<NonNull = K>, V: Nullable, R: Into<Option<A>>>(
        mut self,
        stream: &KGroupedStream<KN, V>,
        aggregator: impl Fn(&K, &V, A) -> R + Send + Sync + 'static,
    ) -> Self {
        self.place.is_with(&stream.stream.place);
        let step = stepping(aggregator);
        let make: MakeOne<K, A> = Rc::new(move |windowing, initial, store, old| {
            let (fold, old) = (Fold { initial: initial.clone(), step: step.clone() }, old.clone());
            let emit = EmitStrategy::OnWindowUpdate;
            match windowing {
                Windowing::None => aggregate::<KN, V, A>(store, fold, old),
                Windowing::Time(windows) => window_aggregate::<KN, V, A>(*windows, store, fold, emit, old),
                Windowing::Sliding(windows) => sliding_aggregate::<KN, V, A>(*windows, store, fold, emit, old),
                Windowing::Session(windows, merge) => {
                    session_aggregate::<KN, V, A>(*windows, store, fold, merge.clone(), emit, old)
                }
            }
        });
        let stream = stream.clone();
        self.parts.push(Part { input: Rc::new(move |store| stream.input(store)), make });
        self
    }

    /// Aggregates in tumbling or hopping windows.
    pub fn windowed_by(&self, windows: TimeWindows) -> TimeWindowedCogroupedKStream<K, A> {
        TimeWindowedCogroupedKStream::new(self.clone(), windows.into())
    }

    /// Aggregates in sliding windows.
    pub fn windowed_by_sliding(&self, windows: SlidingWindows) -> TimeWindowedCogroupedKStream<K, A> {
        TimeWindowedCogroupedKStream::new(self.clone(), windows.into())
    }

    /// Aggregates in session windows.
    pub fn windowed_by_session(&self, windows: SessionWindows) -> SessionWindowedCogroupedKStream<K, A> {
        SessionWindowedCogroupedKStream::new(self.clone(), windows)
    }

    /// Aggregates the streams, starting from `initial` for each key.
    pub fn aggregate(
        &self,
        initial: impl Fn() -> A + Send + Sync + 'static,
        store: impl Into<Materialized>,
    ) -> KTable<K, A> {
        let old = OldValues::new(Before::Own);
        let (place, id) = self.add(&store.into(), StoreKind::KeyValue, &Windowing::None, initial, &old);
        KTable::new(place, View::of_store(id), old, None)
    }

    /// Adds the operators, which share a store, and the node that merges their results.
    pub(super) fn add(
        &self,
        store: &Materialized,
        kind: StoreKind,
        windowing: &Windowing<K, A>,
        initial: impl Fn() -> A + Send + Sync + 'static,
        old: &Arc<OldValues>,
    ) -> (NodeRef, StoreId) {
        const PREFIX: &str = "COGROUPKSTREAM-AGGREGATE-";
        let spec = store.spec(store.name(self.place.shared(), PREFIX), kind);
        let inputs: Vec<_> = self.parts.iter().map(|part| (part.input)(&spec.name)).collect();
        let id = self.place.builder().add_store(spec);
        let initial: Initial<A> = Arc::new(move || Some(initial()));
        let nodes: Vec<_> = inputs
            .iter()
            .zip(&self.parts)
            .map(|(input, part)| {
                let name = self.place.builder().number(PREFIX);
                let place = input.add_named(&name, (part.make)(windowing, &initial, id, old));
                place.connect([id]);
                place.uses_events(EventUse::of_aggregate(kind));
                place.node
            })
            .collect();
        let sources: BTreeSet<_> = inputs.iter().flat_map(|input| input.sources.iter().copied()).collect();
        let mut builder = self.place.builder();
        builder.copartition(sources.iter().copied());
        if kind != StoreKind::KeyValue {
            builder.add_timed(Timed { nodes: nodes.clone(), stores: vec![id], ..Timed::default() });
        }
        let name = builder.number("COGROUPKSTREAM-MERGE-");
        let merge = builder.add(&name, Body::Processor { make: pass_through() }, &nodes);
        builder.cogroups.insert(id, merge);
        drop(builder);
        (NodeRef { sources: Rc::new(sources), ..self.place.at(merge, &name) }, id)
    }

    pub(super) fn place(&self) -> &NodeRef {
        &self.place
    }
}

impl<K, A> fmt::Debug for CogroupedKStream<K, A> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "CogroupedKStream({})", self.parts.len())
    }
}
