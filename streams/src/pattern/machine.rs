//! Takes partial matches one record further. Pure.

use super::{Link, Match, Pattern, Step};
use std::sync::Arc;

/// A partial match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Partial<V> {
    /// The step that the last record belongs to.
    pub step: usize,
    /// How many records that step has.
    pub count: u32,
    /// Whether the record directly behind the last one has been looked at.
    pub has_passed: bool,
    pub found: Match<V>,
}

/// What becomes of a partial match.
enum Fate {
    Stays,
    Ends,
    Matches,
}

impl<V: Clone> Pattern<V> {
    pub(super) fn names(&self) -> Arc<[Arc<str>]> {
        self.steps.iter().map(|step| step.name.clone()).collect()
    }

    /// Shows a record to the partial matches of its key, and gives the matches that it completes.
    pub(super) fn advance(
        &self,
        partial: &mut Vec<Partial<V>>,
        names: &Arc<[Arc<str>]>,
        value: &V,
        time: i64,
    ) -> Vec<Match<V>> {
        let mut matches = Vec::new();
        let mut index = 0;
        while let Some(one) = partial.get_mut(index) {
            match self.step_on(one, value, time) {
                Fate::Stays => index += 1,
                Fate::Ends => drop(partial.remove(index)),
                Fate::Matches => {
                    matches.push(partial.remove(index).found);
                    if !self.is_overlapping {
                        partial.clear();
                        return matches;
                    }
                }
            }
        }
        let Some(first) = self.steps.first() else { return matches };
        let empty = Match { names: names.clone(), records: Vec::new(), start: time, end: time };
        if (first.condition)(value, &empty) {
            let mut one = Partial { step: 0, count: 0, has_passed: false, found: empty };
            if matches!(self.take(&mut one, 0, value, time), Fate::Matches) {
                matches.push(one.found);
                if !self.is_overlapping {
                    partial.clear();
                }
            } else {
                partial.push(one);
                let excess = partial.len().saturating_sub(self.max_partial);
                partial.drain(..excess);
            }
        }
        matches
    }

    /// Takes out the partial matches whose time is over at `now`; those that only had to wait for it are matches.
    pub(super) fn expire(&self, partial: &mut Vec<Partial<V>>, now: i64) -> Vec<Match<V>> {
        let Some(within) = self.within else { return Vec::new() };
        let mut matches: Vec<Match<V>> = Vec::new();
        partial.retain(|one| {
            // Partial matches are in the order of their first records. A match of one record shares none with those behind it.
            let may_share = |found: &Match<V>| found.records.len() > 1 && one.found.start <= found.end;
            if !self.is_overlapping && matches.iter().any(may_share) {
                return false;
            }
            if now <= one.found.start.saturating_add(within) {
                return true;
            }
            if self.only_waits(one) {
                matches.push(one.found.clone());
            }
            false
        });
        matches
    }

    /// Whether all records are there, and only an absence is still to be proved.
    pub(super) fn only_waits(&self, one: &Partial<V>) -> bool {
        let is_full = self.steps.get(one.step).is_some_and(|step| one.count >= step.least);
        is_full
            && self.ends_by_time()
            && self.steps.iter().skip(one.step + 1).all(|step| step.is_absence || step.least == 0)
    }

    fn take(&self, one: &mut Partial<V>, step: usize, value: &V, time: i64) -> Fate {
        one.count = if one.step == step { one.count + 1 } else { 1 };
        one.step = step;
        one.has_passed = false;
        one.found.records.push((step as u16, value.clone()));
        one.found.end = time;
        let is_full = self.steps.get(step).is_some_and(|step| one.count >= step.least);
        // Steps behind that need nothing don't keep a match open; an absence does.
        let is_last = self.steps.iter().skip(step + 1).all(|step| !step.is_absence && step.least == 0);
        if is_full && is_last { Fate::Matches } else { Fate::Stays }
    }

    fn step_on(&self, one: &mut Partial<V>, value: &V, time: i64) -> Fate {
        if self.within.is_some_and(|within| time > one.found.start.saturating_add(within)) {
            return if self.only_waits(one) { Fate::Matches } else { Fate::Ends };
        }
        if time < one.found.end {
            return Fate::Stays;
        }
        let Some(current) = self.steps.get(one.step) else { return Fate::Ends };
        let fits = |step: &Step<V>, one: &Partial<V>| (step.condition)(value, &one.found);
        // Whether a later record can still take the match further, if this one does not.
        let mut can_wait = one.count < current.most && !current.is_consecutive;
        if one.count >= current.least {
            can_wait |= self.only_waits(one);
            for (at, step) in self.steps.iter().enumerate().skip(one.step + 1) {
                let is_looked_at = step.link == Link::Relaxed || !one.has_passed;
                if is_looked_at && fits(step, one) {
                    return if step.is_absence { Fate::Ends } else { self.take(one, at, value, time) };
                }
                if step.is_absence {
                    continue;
                }
                can_wait |= step.link == Link::Relaxed;
                if step.least > 0 {
                    break;
                }
            }
        }
        let is_interrupted = current.is_consecutive && one.has_passed;
        if one.count < current.most && !is_interrupted && fits(current, one) {
            return self.take(one, one.step, value, time);
        }
        one.has_passed = true;
        if can_wait { Fate::Stays } else { Fate::Ends }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Feeds letters, one a second, and gives the matches as words.
    fn find(pattern: &Pattern<char>, letters: &str) -> Vec<String> {
        let (mut partial, names, mut found) = (Vec::new(), pattern.names(), Vec::new());
        let word = |one: Match<char>| one.values().collect::<String>();
        for (time, letter) in (0..).step_by(1000).zip(letters.chars()) {
            found.extend(pattern.expire(&mut partial, time).into_iter().map(word));
            found.extend(pattern.advance(&mut partial, &names, &letter, time).into_iter().map(word));
        }
        found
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
    fn a_strict_step_ends_no_match_that_can_go_on_in_another_way() {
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
            let (mut partial, names) = (Vec::new(), pattern.names());
            for (time, letter) in (0..).step_by(1000).zip(letters.chars()) {
                pattern.advance(&mut partial, &names, &letter, time);
            }
            assert_eq!(pattern.expire(&mut partial, 60_000).len(), wanted, "{letters}");
        }
    }

    #[test]
    fn matches_share_records_only_when_asked() {
        let pattern = || Pattern::begin("a", is('a')).followed_by("b", is('b'));
        assert_eq!(find(&pattern(), "aab"), ["ab"]);
        assert_eq!(find(&pattern().overlapping(), "aab"), ["ab", "ab"]);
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
        let (mut partial, names) = (Vec::new(), pattern.names());
        for time in 0..5 {
            pattern.advance(&mut partial, &names, &'a', time);
        }
        assert_eq!(partial.iter().map(|one| one.found.start).collect::<Vec<_>>(), [3, 4]);
    }
}
