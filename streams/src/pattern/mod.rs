//! Complex event processing: finds sequences among the records of each key. [`Pattern`] documents the rules.

mod machine;
mod matched;
mod operator;
mod queue;
mod state;

pub use matched::Match;

pub(crate) use operator::{Select, detect};

use crate::{error::TopologyError, window::millis};
use std::{fmt, ops::RangeInclusive, sync::Arc, time::Duration};

type Condition<V> = Arc<dyn Fn(&V, &Match<V>) -> bool + Send + Sync>;

/// How a step's record follows the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    /// Directly.
    Strict,
    /// With any other records in between.
    Relaxed,
}

struct Step<V> {
    name: Arc<str>,
    condition: Condition<V>,
    link: Link,
    /// Whether the step's record must not occur.
    is_absence: bool,
    min_count: u32,
    max_count: u32,
    /// Whether records of a repeated step must follow each other directly.
    is_consecutive: bool,
    until: Option<Condition<V>>,
}

/// Which of a key's partial matches are discarded when a match completes, like Flink's `AfterMatchSkipStrategy`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum AfterMatch {
    /// Discards no partial match, so all matches are found.
    NoSkip,
    /// Discards partial matches that began at or before the match's first record, so at most one match starts at each
    /// record.
    SkipToNext,
    /// Discards partial matches that began at or before the match's last record, so no record is in two matches.
    #[default]
    SkipPastLastEvent,
    /// Discards partial matches that began before the first record of the step with this name.
    SkipToFirst(String),
    /// Discards partial matches that began before the last record of the step with this name.
    SkipToLast(String),
}

/// A sequence to be found among the records of each key, by [`crate::KStream::detect`].
///
/// ```
/// # use levada_streams::{Json, Pattern, StreamsBuilder, TopologyTestDriver};
/// # use std::time::Duration;
/// // Two payments under a euro, then one of 500 or more, within ten minutes, on the same card.
/// let testing_a_stolen_card = Pattern::begin("probe", |cents: &i64, _| *cents < 100)
///     .times(2)
///     .followed_by("large", |cents, seen| *cents >= 50_000 && *cents > 10 * seen.last("probe").copied().unwrap_or(0))
///     .within(Duration::from_secs(600));
///
/// let builder = StreamsBuilder::new();
/// let payments = builder.stream::<String, i64>("payments");
/// payments.detect(testing_a_stolen_card, "card-patterns", |_, found| *found.last("large").unwrap_or(&0)).to("alerts");
/// # let driver = TopologyTestDriver::new(builder.build()?)?;
/// # let input = driver.input_topic::<String, i64>("payments");
/// # for (cents, time) in [(50, 0), (4_000, 1_000), (90, 2_000), (60_000, 3_000)] { input.pipe("card", cents, time)?; }
/// # assert_eq!(driver.output_topic::<String, i64>("alerts").read_key_values()?, [("card".to_owned(), 60_000)]);
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
///
/// # Order
/// - Records are matched in timestamp order. Each record waits until stream time minus [`Pattern::with_grace`] has
///   reached its timestamp. Downstream of a repartition topic, stream time is the watermark. Records with equal
///   timestamps keep their arrival order.
/// - With a grace period, a record that arrives after the grace period has passed is late, and is dropped.
/// - Without a grace period, an out-of-order record is matched at once. It neither continues nor ends a partial match
///   that has a later record. If the pattern ends with an absence, such a record can't start a match in two cases: its
///   `within` period has passed, or a later record of its key has been processed, which may have been the forbidden
///   record.
///
/// # What matches
/// - Each record that matches the first step starts a partial match. `next` requires its record directly after the
///   previous one; `followed_by` skips records that don't match, and takes the first that does.
/// - `not_next` and `not_followed_by` end a partial match when a record matches their condition. `not_next` checks one
///   record, and `not_followed_by` checks all records until the next step. As the last step, `not_followed_by` waits
///   until the `within` period has passed.
/// - `within` counts from the first record. A record exactly that much later still belongs to the match.
/// - By default no record is in two matches. A repeated step accepts records until one matches the next step; a record
///   that matches both steps goes to the next step. If the last step is repeated, the match ends with the fewest
///   records.
/// - [`AfterMatch::SkipToNext`] chooses the same lengths as the default. With the other strategies, each possible
///   length of a repeated or optional step is a separate partial match, so a long run of records needs a higher
///   [`Pattern::with_max_partial_matches`].
pub struct Pattern<V> {
    steps: Vec<Step<V>>,
    within: Option<i64>,
    grace: Option<i64>,
    after_match: AfterMatch,
    max_partial: usize,
    mistake: Option<TopologyError>,
}

/// The default limit of partial matches per key, beyond which the oldest is dropped.
const MAX_PARTIAL: usize = 1_000;

impl<V> Pattern<V> {
    /// The first step. A condition receives the value and the partial match so far.
    pub fn begin(name: &str, condition: impl Fn(&V, &Match<V>) -> bool + Send + Sync + 'static) -> Self {
        let empty = Self {
            steps: Vec::new(),
            within: None,
            grace: None,
            after_match: AfterMatch::default(),
            max_partial: MAX_PARTIAL,
            mistake: None,
        };
        empty.step(name, Arc::new(condition), Link::Relaxed, false)
    }

    fn step(mut self, name: &str, condition: Condition<V>, link: Link, is_absence: bool) -> Self {
        let (name, count) = (name.into(), 1);
        self.steps.push(Step {
            name,
            condition,
            link,
            is_absence,
            min_count: count,
            max_count: count,
            is_consecutive: false,
            until: None,
        });
        self
    }

    /// The next record must match.
    pub fn next(self, name: &str, condition: impl Fn(&V, &Match<V>) -> bool + Send + Sync + 'static) -> Self {
        self.step(name, Arc::new(condition), Link::Strict, false)
    }

    /// A later record must match; other records may occur in between.
    pub fn followed_by(self, name: &str, condition: impl Fn(&V, &Match<V>) -> bool + Send + Sync + 'static) -> Self {
        self.step(name, Arc::new(condition), Link::Relaxed, false)
    }

    /// The next record must not match.
    pub fn not_next(self, name: &str, condition: impl Fn(&V, &Match<V>) -> bool + Send + Sync + 'static) -> Self {
        self.step(name, Arc::new(condition), Link::Strict, true)
    }

    /// No record may match until the next step's record, or until the time of `within` has passed.
    pub fn not_followed_by(
        self,
        name: &str,
        condition: impl Fn(&V, &Match<V>) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.step(name, Arc::new(condition), Link::Relaxed, true)
    }

    /// Repeats the last step: `3` times, or `2..=5` times.
    pub fn times(mut self, count: impl Into<Times>) -> Self {
        let Times(range) = count.into();
        if let Some(step) = self.steps.last_mut() {
            (step.min_count, step.max_count) = (*range.start(), *range.end());
            if step.is_absence || range.is_empty() || *range.end() == 0 {
                self.mistake = Some(TopologyError::Unsupported(format!(
                    "the step `{}` of a pattern can't be repeated {range:?} times",
                    step.name
                )));
            }
        }
        self
    }

    /// Repeats the last step any number of times, at least once.
    pub fn one_or_more(self) -> Self {
        self.times(1..=u32::MAX)
    }

    /// Records of the last step, which is repeated, must follow each other directly.
    pub fn consecutive(mut self) -> Self {
        if let Some(step) = self.steps.last_mut() {
            step.is_consecutive = true;
        }
        self
    }

    /// The whole sequence must fit into this time.
    pub fn within(mut self, time: Duration) -> Self {
        self.within = Some(millis(time));
        self
    }

    /// Ends the repetition of the last step once a record matches `condition`. That record may belong to the next step.
    pub fn until(mut self, condition: impl Fn(&V, &Match<V>) -> bool + Send + Sync + 'static) -> Self {
        if let Some(step) = self.steps.last_mut() {
            step.until = Some(Arc::new(condition));
        }
        self
    }

    /// Waits this long in stream time for out-of-order records, and drops those that are later still. Matches are delayed by as much.
    pub fn with_grace(mut self, grace: Duration) -> Self {
        self.grace = Some(millis(grace));
        self
    }

    /// Finds all matches, also those that share records: [`AfterMatch::NoSkip`].
    pub fn overlapping(self) -> Self {
        self.after_match(AfterMatch::NoSkip)
    }

    /// Chooses which partial matches a match discards.
    pub fn after_match(mut self, strategy: AfterMatch) -> Self {
        self.after_match = strategy;
        self
    }

    /// How many partial matches a key can have before the oldest is dropped; 1000 unless set.
    pub fn with_max_partial_matches(mut self, max_count: usize) -> Self {
        self.max_partial = max_count.max(1);
        self
    }

    pub(crate) fn check(&self) -> Result<(), TopologyError> {
        if let Some(mistake) = &self.mistake {
            return Err(mistake.clone());
        }
        let problem = |text: &str| Err(TopologyError::Unsupported(format!("a pattern {text}")));
        if self.steps.first().is_some_and(|step| step.is_absence || step.min_count == 0) {
            return problem("can't begin with a step that may be missing");
        }
        if let Some(step) = self.steps.iter().find(|step| step.until.is_some() && step.max_count <= 1) {
            return problem(&format!(
                "has `until` on the step `{}`, which is not repeated: add `times` or `one_or_more`",
                step.name
            ));
        }
        if let AfterMatch::SkipToFirst(name) | AfterMatch::SkipToLast(name) = &self.after_match
            && !self.steps.iter().any(|step| *step.name == **name && !step.is_absence)
        {
            return problem(&format!("can't skip to `{name}`: name a step that takes records"));
        }
        let last = self.steps.last();
        if last.is_some_and(|step| step.is_absence && (self.within.is_none() || step.link == Link::Strict)) {
            return problem(
                "that ends with an absence needs `not_followed_by` and `within`, to know when the wait is over",
            );
        }
        Ok(())
    }

    /// For how long the latest timestamp of a key is kept, in ms, so that an out-of-order record can't start a false match.
    fn keeps_latest_for(&self) -> Option<i64> {
        self.within.filter(|_| self.grace.is_none() && self.ends_by_time())
    }

    /// Whether matches end by time, not with a record.
    fn ends_by_time(&self) -> bool {
        self.steps.last().is_some_and(|step| step.is_absence)
    }
}

/// How often a step is repeated.
#[derive(Clone, Debug)]
pub struct Times(RangeInclusive<u32>);

impl From<u32> for Times {
    fn from(count: u32) -> Self {
        Self(count..=count)
    }
}

impl From<RangeInclusive<u32>> for Times {
    fn from(range: RangeInclusive<u32>) -> Self {
        Self(range)
    }
}

impl<V> fmt::Debug for Pattern<V> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_list().entries(self.steps.iter().map(|step| &step.name)).finish()
    }
}
