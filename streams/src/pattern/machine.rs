//! The pure state machine that advances a key's partial matches by one record.

use super::{
    AfterMatch, Link, Match, Pattern, Step,
    matched::{Records, Run},
};
use std::sync::Arc;

/// A partial match.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Partial {
    /// The step that the last record belongs to.
    pub step: usize,
    /// How many records that step has.
    pub count: u32,
    /// Whether the record directly after this partial match's last record has already been seen.
    pub has_passed: bool,
    /// Steps that can't accept the next record, because `until` has ended them or another partial match has taken that
    /// branch.
    pub closed: Vec<u16>,
    pub runs: Vec<Run>,
    /// Timestamps of its first and last record, in ms.
    pub start: i64,
    pub end: i64,
}

impl Partial {
    fn first_id(&self) -> u64 {
        self.runs.first().map_or(0, |run| run.first)
    }

    fn is_closed(&self, step: usize) -> bool {
        self.closed.contains(&(step as u16))
    }

    /// This partial match with one more record, for `step`.
    fn with(&self, step: usize, id: u64, time: i64) -> Self {
        let mut runs = self.runs.clone();
        match runs.last_mut() {
            Some(run) if usize::from(run.step) == step && run.last + 1 == id => run.last = id,
            _ => runs.push(Run { step: step as u16, first: id, last: id }),
        }
        let count = if self.step == step { self.count + 1 } else { 1 };
        Self { step, count, has_passed: false, closed: Vec::new(), runs, start: self.start, end: time }
    }
}

/// The partial matches of one key, in the order of their first records, and the records that they share.
#[derive(Debug)]
pub(super) struct Partials<V> {
    pub list: Vec<Partial>,
    pub records: Records<V>,
    pub next_id: u64,
}

impl<V: Clone> Partials<V> {
    pub(super) fn new(next_id: u64) -> Self {
        Self { list: Vec::new(), records: Records::default(), next_id }
    }

    pub(super) fn view(&self, names: &Arc<[Arc<str>]>, one: &Partial) -> Match<V> {
        Match {
            names: names.clone(),
            records: self.records.clone(),
            runs: one.runs.clone(),
            start: one.start,
            end: one.end,
        }
    }

    /// Removes the records that no partial match refers to, and returns their ids.
    pub(super) fn remove_unused(&mut self) -> Vec<u64> {
        let mut runs: Vec<_> = self.list.iter().flat_map(|one| &one.runs).map(|run| (run.first, run.last)).collect();
        runs.sort_unstable();
        let (mut unused, mut from) = (Vec::new(), 0);
        for (first, last) in runs {
            if from < first {
                unused.extend(self.records.range(from..first).map(|(id, _)| *id));
            }
            from = from.max(last + 1);
        }
        unused.extend(self.records.range(from..).map(|(id, _)| *id));
        for id in &unused {
            Arc::make_mut(&mut self.records).remove(id);
        }
        unused
    }
}

/// The effects of a record or of the passing of time.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub matches: Vec<Partial>,
    pub timed_out: Vec<Partial>,
    /// Partial matches that were dropped because the key has too many.
    pub evicted: usize,
    /// Whether the record matches the first step but was not allowed to start a match.
    pub is_rejected: bool,
}

/// The outcome for one partial match.
enum Fate {
    Stays,
    TimesOut,
    /// It is a match, and may grow into a longer one.
    Matches {
        continues: bool,
    },
}

/// The partial matches that a completed match discards: those that began before a given record id, and no later than a
/// given time.
struct Cut {
    before: u64,
    until: i64,
}

impl Cut {
    fn discards(&self, one: &Partial) -> bool {
        one.first_id() < self.before && one.start <= self.until
    }
}

impl<V> Step<V> {
    fn is_ended_by(&self, value: &V, seen: &Match<V>) -> bool {
        self.until.as_ref().is_some_and(|until| until(value, seen))
    }

    fn fits(&self, value: &V, seen: &Match<V>) -> bool {
        (self.condition)(value, seen) && !self.is_ended_by(value, seen)
    }
}

impl<V: Clone> Pattern<V> {
    pub(super) fn names(&self) -> Arc<[Arc<str>]> {
        self.steps.iter().map(|step| step.name.clone()).collect()
    }

    /// Applies a record to the partial matches of its key. It starts a new one only if `may_start` is set.
    pub(super) fn advance(
        &self,
        partials: &mut Partials<V>,
        names: &Arc<[Arc<str>]>,
        (value, time): (&V, i64),
        may_start: bool,
    ) -> Outcome {
        let mut outcome = self.expire(partials, time);
        let (id, mut next) = (partials.next_id, Vec::new());
        for one in std::mem::take(&mut partials.list) {
            let seen = partials.view(names, &one);
            self.step_on(one, &seen, (id, value, time), &mut next);
        }
        let empty = Partial { start: time, end: time, ..Partial::default() };
        if self.steps.first().is_some_and(|first| first.fits(value, &partials.view(names, &empty))) {
            outcome.is_rejected = !may_start;
            next.extend(may_start.then(|| self.with_fate(empty.with(0, id, time))));
        }
        if next.iter().any(|(one, _)| one.runs.last().is_some_and(|run| run.last == id)) {
            Arc::make_mut(&mut partials.records).insert(id, value.clone());
            partials.next_id += 1;
        }
        partials.list = self.settle(next, &mut outcome);
        outcome.evicted = partials.list.len().saturating_sub(self.max_partial);
        partials.list.drain(..outcome.evicted);
        outcome
    }

    /// Removes the partial matches whose time limit has passed at `now`. A partial match that was only waiting for the
    /// time limit becomes a match.
    pub(super) fn expire(&self, partials: &mut Partials<V>, now: i64) -> Outcome {
        let mut outcome = Outcome::default();
        let Some(within) = self.within else { return outcome };
        let fates = std::mem::take(&mut partials.list).into_iter().filter_map(|one| {
            if now <= one.start.saturating_add(within) {
                Some((one, Fate::Stays))
            } else if self.only_waits(&one) {
                Some((one, Fate::Matches { continues: false }))
            } else {
                // A complete partial match was already reported as a match, so it does not time out.
                (!self.is_complete(&one)).then_some((one, Fate::TimesOut))
            }
        });
        partials.list = self.settle(fates, &mut outcome);
        outcome
    }

    /// Applies the after-match strategy, and returns the partial matches that remain.
    fn settle(&self, fates: impl IntoIterator<Item = (Partial, Fate)>, outcome: &mut Outcome) -> Vec<Partial> {
        let (mut kept, mut cuts) = (Vec::new(), Vec::<Cut>::new());
        for (one, fate) in fates {
            if cuts.iter().any(|cut| cut.discards(&one)) {
                continue;
            }
            match fate {
                Fate::Stays => kept.push(one),
                Fate::TimesOut => outcome.timed_out.push(one),
                Fate::Matches { continues } => {
                    kept.extend(continues.then(|| one.clone()));
                    if let Some(cut) = self.cut(&one) {
                        kept.retain(|other| !cut.discards(other));
                        cuts.push(cut);
                    }
                    outcome.matches.push(one);
                }
            }
        }
        kept
    }

    fn cut(&self, found: &Partial) -> Option<Cut> {
        let is_of =
            |run: &Run, name: &str| self.steps.get(usize::from(run.step)).is_some_and(|step| &*step.name == name);
        let before = match &self.after_match {
            AfterMatch::NoSkip => return None,
            AfterMatch::SkipToNext => found.first_id() + 1,
            AfterMatch::SkipPastLastEvent => found.runs.last()?.last + 1,
            AfterMatch::SkipToFirst(step) => found.runs.iter().find(|run| is_of(run, step))?.first,
            AfterMatch::SkipToLast(step) => found.runs.iter().rfind(|run| is_of(run, step))?.last,
        };
        Some(Cut { before, until: found.end })
    }

    fn is_full(&self, one: &Partial) -> bool {
        self.steps.get(one.step).is_some_and(|step| one.count >= step.min_count)
    }

    /// Whether all records have matched, and only an absence remains to be confirmed.
    fn only_waits(&self, one: &Partial) -> bool {
        self.is_full(one)
            && self.ends_by_time()
            && self.steps.iter().skip(one.step + 1).all(|step| step.is_absence || step.min_count == 0)
    }

    /// Whether the partial match is complete. Trailing optional steps do not prevent completion, but a trailing absence
    /// does.
    fn is_complete(&self, one: &Partial) -> bool {
        self.is_full(one) && self.steps.iter().skip(one.step + 1).all(|step| !step.is_absence && step.min_count == 0)
    }

    /// The outcome for a partial match that has just accepted a record.
    fn with_fate(&self, one: Partial) -> (Partial, Fate) {
        let continues =
            one.step + 1 < self.steps.len() || self.steps.get(one.step).is_some_and(|step| one.count < step.max_count);
        let fate = if self.is_complete(&one) { Fate::Matches { continues } } else { Fate::Stays };
        (one, fate)
    }

    /// Adds the successors of `one` to `next`. There are up to three: the record joins a later step, joins the current
    /// step, or is skipped. If matches may not share records, only the first possible successor is added.
    fn step_on(
        &self,
        mut one: Partial,
        seen: &Match<V>,
        (id, value, time): (u64, &V, i64),
        next: &mut Vec<(Partial, Fate)>,
    ) {
        if time < one.end {
            return next.push((one, Fate::Stays));
        }
        let Some(current) = self.steps.get(one.step) else { return };
        let branches = !matches!(self.after_match, AfterMatch::SkipPastLastEvent | AfterMatch::SkipToNext);
        // Whether a later record can still continue the match if the current record is skipped.
        let mut can_wait = self.only_waits(&one);
        if one.count >= current.min_count {
            for (at, step) in self.steps.iter().enumerate().skip(one.step + 1) {
                let is_open = (step.link == Link::Relaxed || !one.has_passed) && !one.is_closed(at);
                if is_open && step.fits(value, seen) {
                    if step.is_absence {
                        return;
                    }
                    next.push(self.with_fate(one.with(at, id, time)));
                    if !branches {
                        return;
                    }
                    one.closed.push(at as u16);
                }
                if !step.is_absence {
                    can_wait |= step.link == Link::Relaxed && !one.is_closed(at);
                    if step.min_count > 0 {
                        break;
                    }
                }
            }
        }
        let is_interrupted = current.is_consecutive && one.has_passed;
        if one.count < current.max_count && !is_interrupted && !one.is_closed(one.step) {
            if current.is_ended_by(value, seen) {
                one.closed.push(one.step as u16);
            } else if (current.condition)(value, seen) {
                next.push(self.with_fate(one.with(one.step, id, time)));
                if !branches {
                    return;
                }
                one.closed.push(one.step as u16);
            } else {
                can_wait |= !current.is_consecutive;
            }
        }
        one.has_passed = true;
        if can_wait {
            next.push((one, Fate::Stays));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Feeds one character per second, and returns the matches as strings.
    fn find(pattern: &Pattern<char>, letters: &str) -> Vec<String> {
        let (mut partials, names, mut found) = (Partials::new(0), pattern.names(), Vec::new());
        for (time, letter) in (0..).step_by(1000).zip(letters.chars()) {
            let matches = pattern.advance(&mut partials, &names, (&letter, time), true).matches;
            found.extend(matches.iter().map(|one| partials.view(&names, one).values().collect::<String>()));
            partials.remove_unused();
        }
        found
    }

    /// A step that matches any of these characters.
    fn any(letters: &'static str) -> impl Fn(&char, &Match<char>) -> bool + Send + Sync + 'static {
        move |letter, _| letters.contains(*letter)
    }

    fn is(wanted: char) -> impl Fn(&char, &Match<char>) -> bool + Send + Sync + 'static {
        move |letter, _| *letter == wanted
    }

    #[test]
    fn strict_steps_are_neighbours_and_relaxed_ones_need_not_be() {
        let strict = Pattern::begin("a", is('a')).next("b", is('b'));
        assert_eq!(find(&strict, "axbab"), ["ab"]);
        let relaxed = Pattern::begin("a", is('a')).followed_by("b", is('b'));
        assert_eq!(find(&relaxed, "axbaxxb"), ["ab", "ab"]);
    }

    #[test]
    fn a_step_is_repeated_until_the_next_one_fits() {
        let three = Pattern::begin("a", is('a')).times(3).next("b", is('b'));
        assert_eq!(find(&three, "aabaaab"), ["aaab"]);
        let any = Pattern::begin("a", is('a')).one_or_more().followed_by("b", is('b'));
        assert_eq!(find(&any, "axaab"), ["aaab"]);
        let consecutive = Pattern::begin("a", is('a')).times(2).consecutive().followed_by("b", is('b'));
        assert_eq!(find(&consecutive, "axaxbaab"), ["aab"]);
        let optional = Pattern::begin("a", is('a')).next("b", is('b')).times(0..=1).next("c", is('c'));
        assert_eq!(find(&optional, "acabcabbc"), ["ac", "abc"]);
    }

    #[test]
    fn a_consecutive_step_ends_at_the_first_other_record() {
        let run = Pattern::begin("a", is('a')).one_or_more().consecutive().followed_by("b", is('b'));
        assert_eq!(find(&run, "aaxab"), ["aab"]);
    }

    #[test]
    fn a_strict_step_keeps_matches_that_can_continue_otherwise() {
        let begin = || Pattern::begin("s", is('s'));
        let repeated = begin().followed_by("a", is('a')).one_or_more().next("b", is('b'));
        assert_eq!([find(&repeated, "saxab"), find(&repeated, "saxb")], [vec!["saab"], vec![]]);
        let strict_or_not = begin().next("a", is('a')).times(0..=1).followed_by("b", is('b'));
        assert_eq!(find(&strict_or_not, "sxab"), ["sb"]);
        let relaxed_or_not = begin().followed_by("a", is('a')).times(0..=1).next("b", is('b'));
        assert_eq!([find(&relaxed_or_not, "sxab"), find(&relaxed_or_not, "sxb")], [vec!["sab"], vec![]]);
    }

    #[test]
    fn absences_give_the_same_matches_whether_time_creeps_or_jumps() {
        let unpaid = |start: Pattern<char>| start.not_followed_by("paid", is('p')).within(Duration::from_secs(5));
        let order = || Pattern::begin("order", is('o'));
        for (pattern, letters, wanted) in
            [(unpaid(order()), "oo", 2), (unpaid(order().followed_by("bill", is('b'))), "oobob", 2)]
        {
            assert_eq!(find(&pattern, &format!("{letters}xxxxxxx")).len(), wanted, "{letters}");
            let (mut partial, names) = (Partials::new(0), pattern.names());
            for (time, letter) in (0..).step_by(1000).zip(letters.chars()) {
                pattern.advance(&mut partial, &names, (&letter, time), true);
            }
            assert_eq!(pattern.expire(&mut partial, 60_000).matches.len(), wanted, "{letters}");
        }
    }

    #[test]
    fn matches_share_records_only_when_asked() {
        let pattern = || Pattern::begin("a", is('a')).followed_by("b", is('b'));
        assert_eq!(find(&pattern(), "aab"), ["ab"]);
        assert_eq!(find(&pattern().overlapping(), "aab"), ["ab", "ab"]);
    }

    #[test]
    fn overlapping_finds_every_length_of_a_repeated_step() {
        let last = || Pattern::begin("a", is('a')).followed_by("b", any("123")).one_or_more();
        assert_eq!(find(&last().overlapping(), "a123"), ["a1", "a12", "a123"]);
        assert_eq!(find(&last().followed_by("c", is('c')).overlapping(), "a123c"), ["a123c", "a12c", "a1c"]);
        let optional = Pattern::begin("a", is('a')).followed_by("b", is('b')).times(0..=1).followed_by("c", is('c'));
        assert_eq!(find(&optional.overlapping(), "abc"), ["abc", "ac"]);
    }

    #[test]
    fn skip_strategies_discard_partial_matches_that_began_too_early() {
        let (first, last) = (|| AfterMatch::SkipToFirst("b".into()), || AfterMatch::SkipToLast("b".into()));
        let repeated_first = || Pattern::begin("b", any("123")).one_or_more().next("c", is('c'));
        let repeated_last = || Pattern::begin("a", is('a')).followed_by("b", any("123")).one_or_more();
        for (strategy, first_wanted, last_wanted) in [
            (AfterMatch::NoSkip, vec!["123c", "23c", "3c"], vec!["a1", "a12", "a123"]),
            (AfterMatch::SkipToNext, vec!["123c", "23c", "3c"], vec!["a1"]),
            (AfterMatch::SkipPastLastEvent, vec!["123c"], vec!["a1"]),
            (first(), vec!["123c", "23c", "3c"], vec!["a1"]),
            (last(), vec!["123c", "3c"], vec!["a1"]),
        ] {
            assert_eq!(find(&repeated_first().after_match(strategy.clone()), "123c"), first_wanted, "{strategy:?}");
            assert_eq!(find(&repeated_last().after_match(strategy.clone()), "a123"), last_wanted, "{strategy:?}");
        }
        assert!(repeated_last().after_match(AfterMatch::SkipToFirst("x".into())).check().is_err());
    }

    #[test]
    fn until_ends_a_repeated_step() {
        let run = || Pattern::begin("a", is('a')).followed_by("b", any("123x")).one_or_more().until(is('x'));
        assert_eq!(find(&run().overlapping(), "a12x3"), ["a1", "a12"]);
        assert_eq!(find(&run().followed_by("c", is('c')), "a12x3c"), ["a12c"]);
        assert_eq!(find(&run().followed_by("x", is('x')), "a12x3"), ["a12x"]);
        assert!(Pattern::begin("a", is('a')).until(is('x')).check().is_err());
    }

    #[test]
    fn an_absence_ends_what_it_forbids() {
        let between = Pattern::begin("a", is('a')).not_followed_by("x", is('x')).followed_by("b", is('b'));
        assert_eq!(find(&between, "axbayb"), ["ab"]);
        let directly = Pattern::begin("a", is('a')).not_next("x", is('x')).followed_by("b", is('b'));
        assert_eq!(find(&directly, "axbayxb"), ["ab"]);
    }

    #[test]
    fn an_absence_at_the_end_is_proved_by_time() {
        let unpaid = Pattern::begin("order", is('o')).not_followed_by("paid", is('p')).within(Duration::from_secs(3));
        assert_eq!(find(&unpaid, "oxpxxxxx"), [""; 0]);
        assert_eq!(find(&unpaid, "oxxxx"), ["o"]);
        assert!(Pattern::begin("a", is('a')).not_followed_by("b", is('b')).check().is_err());
    }

    #[test]
    fn a_sequence_must_fit_into_its_time() {
        let quick = Pattern::begin("a", is('a')).followed_by("b", is('b')).within(Duration::from_secs(2));
        assert_eq!(find(&quick, "axbaxxb"), ["ab"]);
    }

    #[test]
    fn conditions_see_what_matched_before() {
        let rising = Pattern::begin("low", |_: &char, _| true)
            .next("higher", |letter, seen| seen.values().last().is_some_and(|last| letter > last))
            .times(3);
        assert_eq!(find(&rising, "cabdfa"), ["abdf"]);
    }

    #[test]
    fn partial_matches_are_limited() {
        let pattern = Pattern::begin("a", is('a')).followed_by("b", is('b')).with_max_partial_matches(2);
        let (mut partial, names) = (Partials::new(0), pattern.names());
        for time in 0..5 {
            pattern.advance(&mut partial, &names, (&'a', time), true);
        }
        assert_eq!(partial.list.iter().map(|one| one.start).collect::<Vec<_>>(), [3, 4]);
        assert_eq!(partial.remove_unused(), [0, 1, 2]);
    }
}
