//! A stream of records, and its stateless operators.

use super::{BranchedKStream, KGroupedStream, NodeRef, Produced};
use crate::{
    error::{ProcessError, TopologyError},
    operator::{
        sink::{TopicOf, sink},
        stateless::{pass_through, stateless},
    },
    serde::Nullable,
    task::{Context, EventUse, Row},
    topology::{Body, SinkTopic},
    window::millis,
};
use std::{cell::RefCell, fmt, marker::PhantomData, rc::Rc, sync::Arc, time::Duration};

/// A stream of records with keys `K` and values `V`. Each operator returns a new handle, and a handle can have any
/// number of operators.
///
/// Where keys or values may be null, `K` or `V` is an `Option`.
pub struct KStream<K, V> {
    pub(super) place: NodeRef,
    /// Whether keys have changed since the records were read: equal keys may lie in different partitions.
    pub(super) is_rekeyed: bool,
    /// The repartitioned stream that an earlier join created, which the next unnamed join reuses.
    pub(super) repartitioned: Rc<RefCell<Option<NodeRef>>>,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K, V> Clone for KStream<K, V> {
    fn clone(&self) -> Self {
        Self {
            place: self.place.clone(),
            is_rekeyed: self.is_rekeyed,
            repartitioned: self.repartitioned.clone(),
            types: PhantomData,
        }
    }
}

impl<K: 'static, V: 'static> KStream<K, V> {
    pub(super) fn new(place: NodeRef, is_rekeyed: bool) -> Self {
        Self { place, is_rekeyed, repartitioned: Rc::default(), types: PhantomData }
    }

    /// Names the next operator, like Kafka Streams' `Named`. For a join or a grouping it also names the topics.
    pub fn named(&self, name: &str) -> Self {
        Self { place: self.place.named(name), ..self.clone() }
    }

    /// Sets the grace period of the next join with a versioned table, like Kafka Streams' `Joined.withGracePeriod`.
    /// Records are buffered until stream time is `grace` ahead of them, so that late table updates apply.
    pub fn with_grace_period(&self, grace: Duration) -> Self {
        Self { place: NodeRef { next_grace: Some(millis(grace)), ..self.place.clone() }, ..self.clone() }
    }

    /// Sets the topic for late records. Windowed aggregates, stream joins and patterns downstream of this call write
    /// their late records to `topic`, with the key and value that reached the operator. Without a topic, late records
    /// are only logged and counted.
    pub fn late_records_to(&self, topic: &str) -> Self {
        Self::new(NodeRef { late_topic: Some(topic.into()), ..self.place.clone() }, self.is_rekeyed)
    }

    fn stateless<K2: 'static, V2: 'static>(
        &self,
        prefix: &str,
        is_rekeyed: bool,
        work: impl Fn(Context<'_>, Row<'_>) -> Result<(), ProcessError> + Send + Sync + 'static,
    ) -> KStream<K2, V2> {
        KStream::new(self.place.add(prefix, stateless(work)), is_rekeyed)
    }

    /// Keeps the records that `predicate` accepts.
    pub fn filter(&self, predicate: impl Fn(&K, &V) -> bool + Send + Sync + 'static) -> Self {
        self.stateless("KSTREAM-FILTER-", self.is_rekeyed, move |ctx, row| {
            if predicate(row.key(ctx)?, row.value(ctx)?) { ctx.forward(row) } else { Ok(()) }
        })
    }

    /// Keeps the records that `predicate` does not accept.
    pub fn filter_not(&self, predicate: impl Fn(&K, &V) -> bool + Send + Sync + 'static) -> Self {
        self.filter(move |key, value| !predicate(key, value))
    }

    /// Maps each record to a new key and value.
    pub fn map<K2: 'static, V2: 'static>(
        &self,
        mapper: impl Fn(&K, &V) -> (K2, V2) + Send + Sync + 'static,
    ) -> KStream<K2, V2> {
        self.stateless("KSTREAM-MAP-", true, move |ctx, row| {
            let (key, value) = mapper(row.key(ctx)?, row.value(ctx)?);
            ctx.forward(row.with_key(&key).with_value(&value))
        })
    }

    /// Changes the value. The key stays, so that no repartitioning is needed.
    pub fn map_values<R: 'static>(&self, mapper: impl Fn(&V) -> R + Send + Sync + 'static) -> KStream<K, R> {
        self.map_values_with_key(move |_, value| mapper(value))
    }

    /// Like [`Self::map_values`], with access to the key.
    pub fn map_values_with_key<R: 'static>(
        &self,
        mapper: impl Fn(&K, &V) -> R + Send + Sync + 'static,
    ) -> KStream<K, R> {
        self.stateless("KSTREAM-MAPVALUES-", self.is_rekeyed, move |ctx, row| {
            let value = mapper(row.key(ctx)?, row.value(ctx)?);
            ctx.forward(row.with_value(&value))
        })
    }

    /// Maps the value with a function that may fail. `processing.exception.handler` decides what a failure does.
    pub fn try_map_values<R: 'static, E: Into<Box<dyn std::error::Error + Send + Sync>>>(
        &self,
        mapper: impl Fn(&V) -> Result<R, E> + Send + Sync + 'static,
    ) -> KStream<K, R> {
        self.stateless("KSTREAM-MAPVALUES-", self.is_rekeyed, move |ctx, row| {
            let value = mapper(row.value(ctx)?).map_err(|error| ctx.user_error(error.into()))?;
            ctx.forward(row.with_value(&value))
        })
    }

    /// Maps each record to any number of records.
    pub fn flat_map<K2: 'static, V2: 'static, I: IntoIterator<Item = (K2, V2)>>(
        &self,
        mapper: impl Fn(&K, &V) -> I + Send + Sync + 'static,
    ) -> KStream<K2, V2> {
        self.stateless("KSTREAM-FLATMAP-", true, move |ctx, row| {
            let mut records = mapper(row.key(ctx)?, row.value(ctx)?).into_iter();
            records.try_for_each(|(key, value)| ctx.forward(row.with_key(&key).with_value(&value)))
        })
    }

    /// Maps each value to any number of values.
    pub fn flat_map_values<R: 'static, I: IntoIterator<Item = R>>(
        &self,
        mapper: impl Fn(&V) -> I + Send + Sync + 'static,
    ) -> KStream<K, R> {
        self.stateless("KSTREAM-FLATMAPVALUES-", self.is_rekeyed, move |ctx, row| {
            mapper(row.value(ctx)?).into_iter().try_for_each(|value| ctx.forward(row.with_value(&value)))
        })
    }

    /// Replaces the key of each record.
    pub fn select_key<K2: 'static>(&self, mapper: impl Fn(&K, &V) -> K2 + Send + Sync + 'static) -> KStream<K2, V> {
        self.stateless("KSTREAM-KEY-SELECT-", true, move |ctx, row| {
            let key = mapper(row.key(ctx)?, row.value(ctx)?);
            ctx.forward(row.with_key(&key))
        })
    }

    /// Calls `action` for each record, and forwards the record.
    pub fn peek(&self, action: impl Fn(&K, &V) + Send + Sync + 'static) -> Self {
        let peeked = self.stateless("KSTREAM-PEEK-", self.is_rekeyed, move |ctx, row| {
            action(row.key(ctx)?, row.value(ctx)?);
            ctx.forward(row)
        });
        peeked.place.uses_events(EventUse::Effect("`peek`"));
        peeked
    }

    /// Calls `action` for each record. This is a terminal operation.
    pub fn for_each(&self, action: impl Fn(&K, &V) + Send + Sync + 'static) {
        let place = self.place.add(
            "KSTREAM-FOREACH-",
            stateless(move |ctx, row| {
                action(row.key(ctx)?, row.value(ctx)?);
                Ok(())
            }),
        );
        place.uses_events(EventUse::Effect("`for_each`"));
    }

    /// Merges two streams. There is no ordering between them.
    pub fn merge(&self, other: &Self) -> Self {
        if !self.place.is_with(&other.place) {
            return self.clone();
        }
        let mut builder = self.place.builder();
        let name = builder.name(self.place.next_name.as_deref(), "KSTREAM-MERGE-");
        let node = builder.add(&name, Body::Processor { make: pass_through() }, &[self.place.node, other.place.node]);
        drop(builder);
        let sources = self.place.sources.union(&other.place.sources).copied().collect();
        let place = NodeRef { sources: Rc::new(sources), ..self.place.at(node, &name) };
        Self::new(place, self.is_rekeyed || other.is_rekeyed)
    }

    /// Splits the stream: each record goes to the first branch that accepts it.
    pub fn split(&self) -> BranchedKStream<K, V> {
        BranchedKStream::new(self)
    }
}

impl<K: Nullable, V: Nullable> KStream<K, V> {
    /// Writes the records to a topic. This is a terminal operation.
    pub fn to(&self, topic: impl Into<Produced<K, V>>) {
        let produced = topic.into();
        let topic = produced.topic.clone();
        if let Some(Ok(writer)) = &produced.changes
            && let Some(table) = writer.table(&produced.formats)
        {
            self.place.builder().change_topics.insert(topic.clone(), table);
        }

        match produced.into_sink() {
            Ok(make) => self.add_sink(SinkTopic::Topic(topic), make),
            Err(error) => {
                let message = format!("`Produced::cdc` can't derive the schema of `{topic}`: {error}");
                self.place.builder().fail(TopologyError::Unsupported(message));
            }
        }
    }

    /// Writes each record to the topic that `topic_of` names. The topics must exist.
    pub fn to_dynamic(&self, topic_of: impl Fn(&K, &V) -> String + Send + Sync + 'static) {
        let topic_of: TopicOf<K, V> = Arc::new(topic_of);
        self.add_sink(SinkTopic::Dynamic, sink::<K, V>(Some(topic_of), None));
    }

    fn add_sink(&self, topic: SinkTopic, make: crate::topology::Make<dyn crate::task::Operator>) {
        let mut builder = self.place.builder();
        let name = builder.name(self.place.next_name.as_deref(), "KSTREAM-SINK-");
        builder.add(&name, Body::Sink { topic, make }, &[self.place.node]);
    }

    /// Groups the records by their key, for an aggregate.
    pub fn group_by_key(&self) -> KGroupedStream<K, V> {
        KGroupedStream::new(self.clone(), self.place.next_name.as_deref())
    }

    /// Groups the records by a new key, through a repartition topic.
    pub fn group_by<K2: Nullable>(&self, key: impl Fn(&K, &V) -> K2 + Send + Sync + 'static) -> KGroupedStream<K2, V> {
        KGroupedStream::new(self.select_key(key), self.place.next_name.as_deref())
    }
}

impl<K, V> fmt::Debug for KStream<K, V> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "KStream({})", self.place.name)
    }
}
