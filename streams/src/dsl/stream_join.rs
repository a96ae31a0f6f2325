//! Joins of a stream with another one, with a table, and with a global table.

use super::{GlobalKTable, KStream, KTable, Materialized, NodeRef, view::View};
use crate::{
    error::TopologyError,
    operator::{
        grace_join::grace_join,
        stateless::{pass_through, stateless},
        stream_join::{Joiner, SideSettings, join_side, remember},
        stream_table_join::stream_table_join,
    },
    serde::{Nullable, Serde},
    store::JoinSide,
    task::EventUse,
    topology::{Body, StoreKind, StoreSpec, Timed},
    window::JoinWindows,
};
use std::{borrow::Cow, collections::BTreeMap, sync::Arc, time::Duration};

/// How far a stream record may lag behind the watermark and still join the version of a connector's table row that was
/// current at the record's timestamp.
const JOIN_HISTORY: Duration = Duration::from_secs(24 * 60 * 60);

/// The join type: which unmatched records have a result.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Inner,
    Left,
    Outer,
}

impl<K: Nullable, V: Nullable> KStream<K, V> {
    /// Inner join: pairs the records that have equal keys and lie within the join window.
    pub fn join<W: Nullable, R: 'static>(
        &self,
        other: &KStream<K, W>,
        joiner: impl Fn(&V::NonNull, &W::NonNull) -> R + Send + Sync + 'static,
        windows: JoinWindows,
    ) -> KStream<K, R> {
        self.join_by(other, Kind::Inner, Arc::new(move |left, right| Some(joiner(left?, right?))), windows)
    }

    /// Like [`Self::join`], but also emits the records of this stream that are unmatched when their window closes.
    pub fn left_join<W: Nullable, R: 'static>(
        &self,
        other: &KStream<K, W>,
        joiner: impl Fn(&V::NonNull, Option<&W::NonNull>) -> R + Send + Sync + 'static,
        windows: JoinWindows,
    ) -> KStream<K, R> {
        self.join_by(other, Kind::Left, Arc::new(move |left, right| Some(joiner(left?, right))), windows)
    }

    /// Like [`Self::join`], but also emits the unmatched records of both streams.
    pub fn outer_join<W: Nullable, R: 'static>(
        &self,
        other: &KStream<K, W>,
        joiner: impl Fn(Option<&V::NonNull>, Option<&W::NonNull>) -> R + Send + Sync + 'static,
        windows: JoinWindows,
    ) -> KStream<K, R> {
        self.join_by(other, Kind::Outer, Arc::new(move |left, right| Some(joiner(left, right))), windows)
    }

    fn join_by<W: Nullable, R: 'static>(
        &self,
        other: &KStream<K, W>,
        kind: Kind,
        join: Joiner<V::NonNull, W::NonNull, R>,
        windows: JoinWindows,
    ) -> KStream<K, R> {
        self.place.is_with(&other.place);
        self.place.builder().check(windows.check());
        let named = self.place.next_name.clone();
        let side_name = |side: &str| named.as_deref().map(|name| format!("{name}{side}"));
        let left = self.for_join(side_name("-left").as_deref());
        let right = other.for_join(side_name("-right").as_deref());
        let sources = left.place.copartitioned_with(&right.place);
        let names = JoinNames::next(&left.place, named.as_deref(), kind);

        let window_store = |name: &str| {
            let (retention, size) = (windows.retention(), windows.size());
            let kind = StoreKind::Window { retention, duplicates: true, emits_on_close: false, size };
            left.place.builder().add_store(join_store(format!("{name}-store"), kind))
        };
        let (left_store, right_store) = (window_store(&names.left_store), window_store(&names.right_store));
        let unmatched = (kind != Kind::Inner)
            .then(|| left.place.builder().add_store(join_store(names.shared_store.clone(), StoreKind::Unmatched)));
        let left_kept = left.place.add_named(&names.left_window, remember::<K, V>(left_store));
        let right_kept = right.place.add_named(&names.right_window, remember::<K, W>(right_store));
        left_kept.uses_events(EventUse::Windowed);
        right_kept.uses_events(EventUse::Windowed);
        left_kept.connect([left_store]);
        right_kept.connect([right_store]);

        let other_join = join.clone();
        let turned: Joiner<W::NonNull, V::NonNull, R> = Arc::new(move |right, left| other_join(left, right));
        let both_outer = kind == Kind::Outer;
        let left_side = SideSettings {
            side: JoinSide::Left,
            windows,
            other: right_store,
            unmatched,
            is_outer: kind != Kind::Inner,
            both_outer,
            join,
        };
        let right_side = SideSettings {
            side: JoinSide::Right,
            windows: windows.mirrored(),
            other: left_store,
            unmatched,
            is_outer: both_outer,
            both_outer,
            join: turned,
        };
        let left_join = left_kept.add_named(&names.left_join, join_side::<K, V, W::NonNull, R>(left_side));
        let right_join = right_kept.add_named(&names.right_join, join_side::<K, W, V::NonNull, R>(right_side));
        left_join.connect([right_store].into_iter().chain(unmatched));
        right_join.connect([left_store].into_iter().chain(unmatched));

        let mut builder = left.place.builder();
        builder.add_timed(Timed {
            nodes: vec![left_join.node, right_join.node],
            stores: [left_store, right_store].into_iter().chain(unmatched).collect(),
            delays: unmatched.is_some(),
            ..Timed::default()
        });
        let merge = Body::Processor { make: pass_through() };
        let merge = builder.add(&names.merge, merge, &[left_join.node, right_join.node]);
        if kind != Kind::Inner {
            builder.takes_null_keys(merge);
        }
        drop(builder);
        KStream::new(NodeRef { sources, ..left.place.at(merge, &names.merge) }, false)
    }

    /// Inner join: pairs each record with the table's current value for its key.
    pub fn join_table<T: Serde, R: 'static>(
        &self,
        table: &KTable<K::NonNull, T>,
        joiner: impl Fn(&V::NonNull, &T) -> R + Send + Sync + 'static,
    ) -> KStream<K, R> {
        self.with_table(table, false, move |value, row| Some(joiner(value, row?)))
    }

    /// Left join: emits every record, with the table's value if there is one.
    pub fn left_join_table<T: Serde, R: 'static>(
        &self,
        table: &KTable<K::NonNull, T>,
        joiner: impl Fn(&V::NonNull, Option<&T>) -> R + Send + Sync + 'static,
    ) -> KStream<K, R> {
        self.with_table(table, true, move |value, row| Some(joiner(value, row)))
    }

    fn with_table<T: Serde, R: 'static>(
        &self,
        table: &KTable<K::NonNull, T>,
        is_left: bool,
        join: impl Fn(&V::NonNull, Option<&T>) -> Option<R> + Send + Sync + 'static,
    ) -> KStream<K, R> {
        self.place.is_with(&table.place);
        let named = self.place.next_name.clone();
        // Table rows that pass through a repartition topic must be applied before stream records with later timestamps.
        let awaits_table =
            table.place.sources.iter().any(|source| self.place.builder().repartitioned_tables.contains(source));
        // The table may change while a stream record is buffered. So the join keeps its own history of the table,
        // unless the table is already versioned.
        let history = (awaits_table && table.view.get_at.is_none()).then(|| {
            let store = named.as_deref().map(|name| Materialized::named(&format!("{name}-history")));
            table.to_stream().to_table(store.unwrap_or_default().with_history(JOIN_HISTORY))
        });
        let table = history.as_ref().unwrap_or(table);
        let stream = self.for_join(named.as_deref());
        let sources = stream.place.copartitioned_with(&table.place);
        let view = table.look_up();
        let stores = view.stores.clone();
        let is_versioned = view.get_at.is_some();
        let join = stream_table_join::<K, V, _, _, _>(view, |key, _| key.value().map(Cow::Borrowed), is_left, join);
        let prefix = if is_left { "KSTREAM-LEFTJOIN-" } else { "KSTREAM-JOIN-" };
        let name = self.place.builder().name(named.as_deref(), prefix);
        let place = if let Some(grace) = self.place.next_grace.or(awaits_table.then_some(0)) {
            if !is_versioned {
                let mistake =
                    format!("`{name}` can't buffer records: the table needs a history (`Materialized::with_history`)");
                self.place.builder().fail(TopologyError::Unsupported(mistake));
            }
            let spec = Materialized::default().spec(format!("{name}-Buffer").into(), StoreKind::Buffer);
            let buffer = self.place.builder().add_store(spec);
            let place = stream.place.add_named(&name, grace_join::<K, V>(join, grace, buffer));
            place.connect([buffer]);
            let readers = awaits_table.then_some(table.place.node).into_iter().collect();
            place.builder().add_timed(Timed { nodes: vec![place.node], readers, delays: true, ..Timed::default() });
            place
        } else {
            stream.place.add_named(&name, stateless(join))
        };
        if is_left {
            place.builder().takes_null_keys(place.node);
        }
        if is_versioned {
            // The table's history must still cover the timestamps of stream records that have not arrived yet.
            let readers = vec![place.node, table.place.node];
            place.builder().add_timed(Timed { readers, stores: stores.clone(), ..Timed::default() });
        }
        place.connect(stores);
        KStream::new(NodeRef { sources, ..place }, false)
    }

    /// Inner join: pairs each record with the global table's row for the key that `key` returns.
    pub fn join_global<KG: Serde, G: Serde, R: 'static>(
        &self,
        table: &GlobalKTable<KG, G>,
        key: impl Fn(&K, &V::NonNull) -> Option<KG> + Send + Sync + 'static,
        joiner: impl Fn(&V::NonNull, &G) -> R + Send + Sync + 'static,
    ) -> KStream<K, R> {
        self.with_global(table.look_up(), key, false, move |value, row| Some(joiner(value, row?)))
    }

    /// Left join: emits every record, with the global table's value if there is one.
    pub fn left_join_global<KG: Serde, G: Serde, R: 'static>(
        &self,
        table: &GlobalKTable<KG, G>,
        key: impl Fn(&K, &V::NonNull) -> Option<KG> + Send + Sync + 'static,
        joiner: impl Fn(&V::NonNull, Option<&G>) -> R + Send + Sync + 'static,
    ) -> KStream<K, R> {
        self.with_global(table.look_up(), key, true, move |value, row| Some(joiner(value, row)))
    }

    fn with_global<KG: Serde, G: Serde, R: 'static>(
        &self,
        view: View<KG, G>,
        key: impl Fn(&K, &V::NonNull) -> Option<KG> + Send + Sync + 'static,
        is_left: bool,
        join: impl Fn(&V::NonNull, Option<&G>) -> Option<R> + Send + Sync + 'static,
    ) -> KStream<K, R> {
        let join =
            stream_table_join::<K, V, _, _, _>(view, move |own, value| key(own, value).map(Cow::Owned), is_left, join);
        // As in Kafka Streams, inner and left joins both have this prefix.
        let name = self.place.builder().name(self.place.next_name.as_deref(), "KSTREAM-LEFTJOIN-");
        let place = self.place.add_named(&name, stateless(join));
        if is_left {
            place.builder().takes_null_keys(place.node);
        }
        KStream::new(place, self.is_rekeyed)
    }
}

/// Names of a join's nodes and stores, in the order in which Kafka Streams numbers them.
struct JoinNames {
    left_window: String,
    right_window: String,
    left_join: String,
    right_join: String,
    merge: String,
    left_store: String,
    right_store: String,
    shared_store: String,
}

impl JoinNames {
    fn next(place: &NodeRef, named: Option<&str>, kind: Kind) -> Self {
        let mut builder = place.builder();
        let (left_prefix, left_suffix) = match kind {
            Kind::Outer => ("KSTREAM-OUTERTHIS-", "-outer-this-join"),
            _ => ("KSTREAM-JOINTHIS-", "-this-join"),
        };
        let (right_prefix, right_suffix) = match kind {
            Kind::Inner => ("KSTREAM-JOINOTHER-", "-other-join"),
            _ => ("KSTREAM-OUTEROTHER-", "-outer-other-join"),
        };
        let left_window = builder.name_part(named, "-this-windowed", "KSTREAM-WINDOWED-");
        let right_window = builder.name_part(named, "-other-windowed", "KSTREAM-WINDOWED-");
        let (left_number, right_number) = (builder.number(left_prefix), builder.number(right_prefix));
        let merge = builder.name_part(named, "-merge", "KSTREAM-MERGE-");
        let chosen =
            |suffix: &str, number: &str| named.map_or_else(|| number.to_owned(), |name| format!("{name}{suffix}"));
        let shared = match named {
            Some(name) if kind == Kind::Outer => format!("{name}-outer-shared-join-store"),
            Some(name) => format!("{name}-left-shared-join-store"),
            None => left_number.replace(left_prefix, "KSTREAM-OUTERSHARED-") + "-store",
        };
        Self {
            left_join: chosen(left_suffix, &left_number),
            right_join: chosen(right_suffix, &right_number),
            left_store: chosen(left_suffix, &left_number),
            right_store: chosen(right_suffix, &right_number),
            shared_store: shared,
            left_window,
            right_window,
            merge,
        }
    }
}

fn join_store(name: String, kind: StoreKind) -> StoreSpec {
    StoreSpec {
        name: name.into(),
        kind,
        logged: true,
        persistent: None,
        topic_configs: BTreeMap::new(),
        global_topic: None,
        active: true,
    }
}
