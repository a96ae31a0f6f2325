//! Repartition topics, which bring records with equal keys into one partition.

use super::{KStream, NodeRef};
use crate::{
    format::Formats,
    operator::{
        sink::{Partitioner, sink},
        source::source,
        stateless::stateless,
    },
    serde::Nullable,
    topology::{Body, SinkTopic, Topics},
};
use std::{
    collections::BTreeSet,
    fmt,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

const SUFFIX: &str = "-repartition";

/// Settings of [`KStream::repartition`]. A name is enough.
pub struct Repartitioned<K, V> {
    name: Option<String>,
    partitions: Option<i32>,
    partitioner: Option<Partitioner<K, V>>,
}

impl<K, V> Default for Repartitioned<K, V> {
    fn default() -> Self {
        Self { name: None, partitions: None, partitioner: None }
    }
}

impl<K, V> Repartitioned<K, V> {
    /// Names the topic after the application and this name.
    pub fn named(name: &str) -> Self {
        Self { name: Some(name.to_owned()), ..Self::default() }
    }

    /// Sets the number of partitions. The default is that of the input.
    pub fn with_number_of_partitions(self, partitions: i32) -> Self {
        Self { partitions: Some(partitions), ..self }
    }

    /// Chooses the partition by key and value; `None` selects the default partitioner.
    pub fn with_partitioner(self, partitioner: impl Fn(&K, &V) -> Option<i32> + Send + Sync + 'static) -> Self {
        Self { partitioner: Some(Arc::new(partitioner)), ..self }
    }
}

impl<K, V> From<&str> for Repartitioned<K, V> {
    fn from(name: &str) -> Self {
        Self::named(name)
    }
}

impl<K, V> fmt::Debug for Repartitioned<K, V> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Repartitioned").field("name", &self.name).finish_non_exhaustive()
    }
}

impl<K: Nullable, V: Nullable> KStream<K, V> {
    /// Writes the records to an internal topic and reads them back, partitioned by their current keys.
    pub fn repartition(&self, settings: impl Into<Repartitioned<K, V>>) -> Self {
        let settings = settings.into();
        let number = || self.place.builder().number("KSTREAM-REPARTITION-");
        let name = settings.name.clone().unwrap_or_else(number);
        let names = TopicNames::next(&self.place, &name);
        Self::new(through_topic::<K, V>(&self.place, &names, settings.partitions, settings.partitioner), false)
    }

    /// Prepares the stream for a join: repartitions it if its keys have changed. `name` is the user's name for the
    /// join.
    pub(super) fn for_join(&self, name: Option<&str>) -> Self {
        if !self.is_rekeyed {
            return self.clone();
        }
        let names = TopicNames::next(&self.place, name.unwrap_or(&self.place.name));
        let known = self.repartitioned.borrow().clone();
        let place = match (known, name) {
            (Some(known), None) => known,
            _ => through_topic::<K, V>(&self.place, &names, None, None),
        };
        *self.repartitioned.borrow_mut() = Some(place.clone());
        Self::new(place, false)
    }
}

/// The names of a repartition topic and its nodes.
pub(super) struct TopicNames {
    topic: String,
    sink: String,
    filter: String,
    source: String,
}

impl TopicNames {
    /// Always uses up three numbers, as Kafka Streams does, so that later operators get the same names.
    pub(super) fn next(place: &NodeRef, prefix: &str) -> Self {
        let mut builder = place.builder();
        let [sink, filter, source] =
            ["KSTREAM-SINK-", "KSTREAM-FILTER-", "KSTREAM-SOURCE-"].map(|kind| builder.number(kind));
        let topic = if prefix.ends_with(SUFFIX) { prefix.to_owned() } else { format!("{prefix}{SUFFIX}") };
        let digits = prefix.rsplit('-').next().unwrap_or_default();
        let numbered =
            prefix.starts_with("KSTREAM") && digits.len() == 10 && digits.bytes().all(|byte| byte.is_ascii_digit());
        if numbered {
            return Self { topic, sink, filter, source };
        }
        Self {
            sink: format!("{topic}-sink"),
            filter: format!("{topic}-filter"),
            source: format!("{topic}-source"),
            topic,
        }
    }
}

/// Adds a filter, a sink and a source. Records with a null key are dropped, unless a downstream left join has a result
/// for them.
pub(super) fn through_topic<K: Nullable, V: Nullable>(
    place: &NodeRef,
    names: &TopicNames,
    partitions: Option<i32>,
    partitioner: Option<Partitioner<K, V>>,
) -> NodeRef {
    let keeps_nulls = Arc::new(AtomicBool::new(false));
    let keeps = keeps_nulls.clone();
    let filter = place.add_named(
        &names.filter,
        stateless(move |ctx, row| {
            let kept = keeps.load(Relaxed) || row.key::<K>(ctx)?.value().is_some();
            if kept { ctx.forward(row) } else { Ok(()) }
        }),
    );
    let mut builder = place.builder();
    builder.add_repartition_topic(&names.topic, partitions);
    let topic: Arc<str> = names.topic.as_str().into();
    let is_hashed = partitioner.is_none();
    let make = sink::<K, V>(None, partitioner);
    let sink = builder.add(&names.sink, Body::Sink { topic: SinkTopic::Topic(topic.clone()), make }, &[filter.node]);
    let (topics, make) = (Topics::List(vec![topic]), source::<K, V>(None, Formats::default()));
    let source = builder.add(&names.source, Body::Source { topics, make }, &[]);
    builder.hashed_sources.extend(is_hashed.then_some(source));
    builder.bridge(sink, source, keeps_nulls);
    drop(builder);
    NodeRef { sources: Rc::new(BTreeSet::from([source])), ..place.at(source, &names.source) }
}
