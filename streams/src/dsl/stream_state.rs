//! Stateful operators of a stream: `to_table`, patterns and custom processors.

use super::{
    KStream, KTable, Materialized,
    repartition::{TopicNames, through_topic},
    view::{Before, OldValues, View},
};
use crate::{
    error::TopologyError,
    operator::{stateless::stateless, table_source::table_source},
    pattern::{Match, Pattern, Select, detect},
    processor::{Processor, custom},
    serde::Nullable,
    task::EventUse,
    topology::StoreKind,
};
use std::sync::Arc;

/// A result of [`KStream::detect_with_timeouts`].
enum Detected<R, T> {
    Match(R),
    TimedOut(T),
}

impl<K: Nullable, V: Nullable> KStream<K, V> {
    /// Treats each record as a table update. A null value deletes the row, and a record with a null key is skipped.
    pub fn to_table(&self, store: impl Into<Materialized>) -> KTable<K::NonNull, V::NonNull> {
        let store = store.into();
        let name = self.place.builder().name(self.place.next_name.as_deref(), "KSTREAM-TOTABLE-");
        let kind = store.table_kind();
        let mut spec = store.spec(store.table_name(self.place.shared(), "KSTREAM-TOTABLE-"), kind);
        spec.active = store.is_named();
        let input = if self.is_rekeyed {
            let names = TopicNames::next(&self.place, &name);
            through_topic::<K, V>(&self.place, &names, None, None)
        } else {
            self.place.clone()
        };
        let id = self.place.builder().add_store(spec);
        let old = OldValues::new(Before::Source(id));
        let place = input.add_named(&name, table_source::<K, V>(id, kind, old.clone()));
        place.connect([id]);
        if kind != StoreKind::KeyValue {
            place.uses_time([id], false);
        }
        KTable::new(place, View::of_table(id, kind), old, None)
    }

    /// Finds a sequence among the records of each key, and forwards the result of `select` for each match, with the
    /// timestamp of its last record. Partial matches are kept in `store`.
    pub fn detect<R: 'static>(
        &self,
        pattern: Pattern<V::NonNull>,
        store: impl Into<Materialized>,
        select: impl Fn(&K::NonNull, &Match<V::NonNull>) -> R + Send + Sync + 'static,
    ) -> KStream<K, R> {
        self.detected(pattern, store.into(), Arc::new(select), None)
    }

    /// [`KStream::detect`] with a second stream, which has the result of `timed_out` for each partial match that did
    /// not complete within [`Pattern::within`]. Its timestamp is the end of that period.
    pub fn detect_with_timeouts<R: 'static, T: 'static>(
        &self,
        pattern: Pattern<V::NonNull>,
        store: impl Into<Materialized>,
        select: impl Fn(&K::NonNull, &Match<V::NonNull>) -> R + Send + Sync + 'static,
        timed_out: impl Fn(&K::NonNull, &Match<V::NonNull>) -> T + Send + Sync + 'static,
    ) -> (KStream<K, R>, KStream<K, T>) {
        let select: Select<_, _, Detected<R, T>> = Arc::new(move |key, found| Detected::Match(select(key, found)));
        let timed_out: Select<_, _, _> = Arc::new(move |key, found| Detected::TimedOut(timed_out(key, found)));
        let both = self.detected(pattern, store.into(), select, Some(timed_out)).place;
        let matches = stateless(|ctx, row| match row.value::<Detected<R, T>>(ctx)? {
            Detected::Match(result) => ctx.forward(row.with_value(result)),
            Detected::TimedOut(_) => Ok(()),
        });
        let timeouts = stateless(|ctx, row| match row.value::<Detected<R, T>>(ctx)? {
            Detected::Match(_) => Ok(()),
            Detected::TimedOut(result) => ctx.forward(row.with_value(result)),
        });
        (
            KStream::new(both.add("KSTREAM-PATTERN-MATCHES-", matches), false),
            KStream::new(both.add("KSTREAM-PATTERN-TIMEOUTS-", timeouts), false),
        )
    }

    fn detected<R: 'static>(
        &self,
        pattern: Pattern<V::NonNull>,
        store: Materialized,
        select: Select<K::NonNull, V::NonNull, R>,
        timed_out: Option<Select<K::NonNull, V::NonNull, R>>,
    ) -> KStream<K, R> {
        const PREFIX: &str = "KSTREAM-PATTERN-";
        self.place.builder().check(pattern.check());
        let spec = store.spec(store.name(self.place.shared(), PREFIX), StoreKind::KeyValue);
        let name = self.place.builder().name(self.place.next_name.as_deref(), PREFIX);
        let input = self.for_join(self.place.next_name.as_deref()).place;
        let id = self.place.builder().add_store(spec);
        let place = input.add_named(&name, detect::<K, V, R>(pattern, id, select, timed_out));
        place.uses_time([], true);
        place.uses_events(EventUse::Windowed);
        place.connect([id]);
        KStream::new(place, false)
    }

    /// Passes the records to a custom processor, which `supplier` creates once for each task. `stores` names the state
    /// stores that it uses.
    pub fn process<K2: 'static, V2: 'static, P: Processor<K, V, K2, V2>>(
        &self,
        supplier: impl Fn() -> P + Send + Sync + 'static,
        stores: &[&str],
    ) -> KStream<K2, V2> {
        self.processed("KSTREAM-PROCESSOR-", true, supplier, stores)
    }

    /// Like [`Self::process`], for a processor that does not change keys, so that no repartitioning is needed after it.
    pub fn process_values<V2: 'static, P: Processor<K, V, K, V2>>(
        &self,
        supplier: impl Fn() -> P + Send + Sync + 'static,
        stores: &[&str],
    ) -> KStream<K, V2> {
        self.processed("KSTREAM-PROCESSVALUES-", self.is_rekeyed, supplier, stores)
    }

    fn processed<K2: 'static, V2: 'static, P: Processor<K, V, K2, V2>>(
        &self,
        prefix: &str,
        is_rekeyed: bool,
        supplier: impl Fn() -> P + Send + Sync + 'static,
        stores: &[&str],
    ) -> KStream<K2, V2> {
        let mut found = Vec::new();
        for store in stores {
            let mut builder = self.place.builder();
            match builder.store_named(store) {
                Some(id) => found.push(((*store).to_owned(), id)),
                None => builder.fail(TopologyError::UnknownStore { store: (*store).to_owned() }),
            }
        }
        let ids: Vec<_> = found.iter().map(|(_, id)| *id).collect();
        let place = self.place.add(prefix, custom::<K, V, K2, V2, P>(supplier, found));
        for id in &ids {
            place.builder().activate(*id);
        }
        place.uses_time(ids.clone(), true);
        place.uses_events(EventUse::Effect("a processor"));
        place.connect(ids);
        KStream::new(place, is_rekeyed)
    }
}
