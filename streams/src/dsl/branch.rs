//! `split`: divides one stream into branches.

use super::KStream;
use crate::{
    operator::stateless::{pass_through, stateless},
    task::Operator,
    topology::Make,
};
use std::sync::{Arc, Mutex, PoisonError};

type Predicate<K, V> = Arc<dyn Fn(&K, &V) -> bool + Send + Sync>;

/// A stream that is being split. The predicates are evaluated in the order in which the branches were added.
///
/// ```
/// # let builder = levada_streams::StreamsBuilder::new();
/// let payments = builder.stream::<String, i64>("payments");
/// let mut split = payments.split();
/// let large = split.branch(|_, cents| *cents >= 100_000);
/// let others = split.default_branch();
/// # let _ = (large, others);
/// ```
pub struct BranchedKStream<K, V> {
    splitter: KStream<K, V>,
    predicates: Arc<Mutex<Vec<Predicate<K, V>>>>,
    next_name: Option<String>,
}

impl<K: 'static, V: 'static> BranchedKStream<K, V> {
    pub(super) fn new(stream: &KStream<K, V>) -> Self {
        let predicates = Arc::default();
        let place = stream.place.add("KSTREAM-BRANCH-", splitter(&predicates));
        Self { splitter: KStream::new(place, stream.is_rekeyed), predicates, next_name: None }
    }

    /// Names the next branch. Its node gets the splitter's name with this suffix.
    pub fn named(&mut self, name: &str) -> &mut Self {
        self.next_name = Some(name.to_owned());
        self
    }

    /// The records that match `predicate` and no earlier branch.
    pub fn branch(&mut self, predicate: impl Fn(&K, &V) -> bool + Send + Sync + 'static) -> KStream<K, V> {
        let mut predicates = self.predicates.lock().unwrap_or_else(PoisonError::into_inner);
        predicates.push(Arc::new(predicate));
        let number = predicates.len();
        drop(predicates);
        self.add(number)
    }

    /// The records that match no branch. Without a default branch they are dropped.
    pub fn default_branch(mut self) -> KStream<K, V> {
        self.add(0)
    }

    fn add(&mut self, number: usize) -> KStream<K, V> {
        let place = &self.splitter.place;
        let suffix = self.next_name.take().unwrap_or_else(|| number.to_string());
        // Uses up a number as Kafka Streams does, so that later operators get the same names.
        place.builder().number("");
        KStream::new(place.add_named(&format!("{}{suffix}", place.name), pass_through()), self.splitter.is_rekeyed)
    }
}

/// Forwards a record to the child at the index of the first matching predicate. The default branch is the last child.
fn splitter<K: 'static, V: 'static>(predicates: &Arc<Mutex<Vec<Predicate<K, V>>>>) -> Make<dyn Operator> {
    let predicates = predicates.clone();
    Arc::new(move || {
        let predicates = predicates.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let make = stateless(move |ctx, row| {
            let (key, value) = (row.key::<K>(ctx)?, row.value::<V>(ctx)?);
            let accepting = predicates.iter().position(|predicate| predicate(key, value));
            ctx.forward_to(accepting.unwrap_or(predicates.len()), row)
        });
        make()
    })
}

impl<K, V> std::fmt::Debug for BranchedKStream<K, V> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "BranchedKStream({})", self.splitter.place.name)
    }
}
