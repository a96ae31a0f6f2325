//! Ends the rounds of current tables at the cuts of their source, and reports the moments that result (invariant 19).
//!
//! Before a round, the worker finds the newest cut that the task has consumed. Each table then commits only its records
//! below that cut. If all tables have exactly those afterwards, the [`Timeline`](crate::table::Timeline) gives the moment
//! its time. Any other round commits as it would without cuts, and leaves the previous moment valid.
//!
//! Several tasks agree on their cuts without a message. Each divides the clock into *steps* of one commit interval, and ends a
//! round at the last cut that was written before a step began. It reports the [`Span`] of times that select this cut in its
//! own tables, and the worker intersects those.

use crate::{
    assignment::{Assignment, Owned, Slot},
    config::Mode,
    lane::{Lane, Lanes},
    table::{Services, now_ms},
};
use levada_connector_api::extension::Extension;
use levada_table_sync::consistency::{
    CheckMoments, ConsumedCut, FindCut, LeftOut, Moment, NoMoment, OtherMoments, ReadOtherMoments, ReportMoment, Span,
};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// The longest pauses between two searches without a round: while the moment is outdated, and while it is not.
const SHORT_PAUSE: Duration = Duration::from_secs(1);
const LONG_PAUSE: Duration = Duration::from_secs(5);
/// The worker's reports of shorter steps would seldom meet.
const SHORTEST_STEP: Duration = Duration::from_secs(1);
/// A source that has written no cut in this time is inside a large transaction, or cannot write any.
const LONGEST_CUT_PAUSE: Duration = Duration::from_secs(6);
/// A step begins this late, so that the transactions of the cuts before it have been committed.
const STEP_DELAY_MS: i64 = 500;
/// The spans in a report. The other tasks' reports may be some rounds older.
const MAX_SPANS: usize = 4;

/// Why a task commits its working tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// The commit interval has passed.
    Interval,
    /// One of several tasks has consumed the cut of a new step.
    Step,
    /// The buffer is full, so most of it has to go.
    FullBuffer,
    /// Someone waits for all records, or the task is about to lose them.
    Demand,
}

/// The state of one task's moments.
#[derive(Default)]
pub(crate) struct Moments {
    /// The cut of the running round.
    cut: Option<ConsumedCut>,
    reported: Option<Result<Moment, NoMoment>>,
    searched_at: Option<Instant>,
    /// Whether the last search has found a cut for one of several tasks.
    is_stepping: bool,
    last_step: Option<Step>,
}

/// A step whose round has begun.
#[derive(Clone, Copy)]
struct Step {
    start_ms: i64,
    /// The number of its cut, if records beyond that were left waiting, and since when records have waited for the next.
    holding: Option<(i64, Instant)>,
}

impl Moments {
    /// The time after which records are committed in any case. The round of a step usually comes first.
    pub(crate) fn longest_wait(&self, services: &Services) -> Duration {
        if !self.is_stepping {
            return services.settings.keys.commit_interval;
        }
        step_length(services).max(LONGEST_CUT_PAUSE).saturating_mul(3)
    }

    /// The round that a new step needs. If no record lies before its cut, the moment moves there without one.
    pub(crate) fn step(&mut self, lanes: &Lanes, services: &Services, assignment: &Assignment) -> Option<Occasion> {
        let start_ms = step_start_ms(services);
        if !self.is_stepping || self.last_step.is_some_and(|last| last.start_ms == start_ms) {
            return None;
        }
        let cut = self.search(lanes, services, assignment).filter(|cut| !cut.is_behind)?;

        let working = || lanes.values().filter(|lane| lane.outage.is_none());
        let buffered: usize = working().map(|lane| lane.writer.buffered_records()).sum();
        let beyond = |(lane, end): (&Lane, i64)| lane.writer.buffered_records() - records_below(lane, end);
        let held: usize = members(&cut, lanes).map(beyond).sum();

        let earlier = self.last_step.and_then(|last| last.holding).filter(|(own, _)| *own == cut.mark.sequence);
        let holding = (held > 0).then(|| earlier.unwrap_or_else(|| (cut.mark.sequence, Instant::now())));
        self.last_step = Some(Step { start_ms, holding });

        if holding.is_some_and(|(_, since)| since.elapsed() >= LONGEST_CUT_PAUSE) {
            return Some(Occasion::Interval);
        }
        if buffered > held {
            return Some(Occasion::Step);
        }

        self.report_if_reached(cut, lanes, services, assignment);
        None
    }

    /// Whether a task without buffered records should search for a cut. That of its last records may have come after their
    /// round, and a table can rejoin without a record.
    pub(crate) fn is_search_due(&self, services: &Services) -> bool {
        let is_possible = matches!(self.reported, None | Some(Ok(_) | Err(NoMoment::Waiting)));
        let is_outdated = is_possible && !services.timeline.ends_with_moment();
        let pause = if is_outdated { SHORT_PAUSE } else { LONG_PAUSE };

        let pause = pause.min(services.settings.keys.commit_interval.saturating_mul(5));
        self.searched_at.is_none_or(|at| at.elapsed() >= pause)
    }

    /// Finds the cut of a round, and returns whether the tables now keep their later records out of it.
    pub(crate) fn begin(
        &mut self,
        occasion: Occasion,
        lanes: &mut Lanes,
        services: &Services,
        assignment: &Assignment,
    ) -> bool {
        self.cut = self.search(lanes, services, assignment);
        let Some(cut) = self.cut.as_ref().filter(|cut| !is_passed(cut, lanes, assignment)) else { return false };

        let mut below = 0;
        let mut beyond = 0;
        for (lane, end) in members(cut, lanes) {
            let count = records_below(lane, end);
            below += count;
            beyond += lane.writer.buffered_records() - count;
        }

        // Without progress, the records of a large transaction would wait for its end, and without a limit.
        let is_limited = beyond > 0
            && match occasion {
                Occasion::Interval => below > 0,
                Occasion::Step => true,
                Occasion::FullBuffer => beyond * 4 <= lanes.values().map(|lane| lane.writer.buffered_records()).sum(),
                Occasion::Demand => false,
            };
        if is_limited {
            for (topic, lane) in lanes {
                if let Some(table) = lane.writer.current_mut() {
                    table.end_at(cut.ends.get(&**topic).copied());
                }
            }
        }
        is_limited
    }

    /// Moves the moment to the newest cut, if the tables end there as they are.
    pub(crate) fn advance_without_commit(&mut self, lanes: &Lanes, services: &Services, assignment: &Assignment) {
        if let Some(cut) = self.search(lanes, services, assignment) {
            self.report_if_reached(cut, lanes, services, assignment);
        }
    }

    fn search(&mut self, lanes: &Lanes, services: &Services, assignment: &Assignment) -> Option<ConsumedCut> {
        if services.settings.keys.mode() != Mode::Current {
            return None;
        }
        self.searched_at = Some(Instant::now());
        self.is_stepping = false;

        let others = follow_others(services);

        if let Some(obstacle) = ask(CheckMoments {}, services)? {
            services.timeline.void_moment();
            self.report(Err(obstacle), services);
            return None;
        }
        if services.timeline.moment_ms().is_none() {
            services.timeline.seal();
            if self.reported != Some(Err(NoMoment::TooManyLeftOut)) {
                self.report(Err(NoMoment::Waiting), services);
            }
        }

        let before_ms = others.latest_of_tasks_ms.map(|_| step_start_ms(services));
        let mut request = FindCut { positions: BTreeMap::new(), left_out: BTreeMap::new(), before_ms };

        // A partition that was added to a table's topic stays empty, and must not stand for that topic.
        let is_used = |owned: &Owned| owned.partition.partition == 0 || owned.read_end_offset() > 0;
        for (_, owned) in assignment.iter().filter(|(_, owned)| is_used(owned)) {
            let topic = &*owned.partition.topic;
            request.positions.insert(topic.to_owned(), owned.read_end_offset());
            request.left_out.extend(exclusion(owned, lanes.get(topic)).map(|reason| (topic.to_owned(), reason)));
        }

        let cut = ask(request, services)??;
        self.is_stepping = cut.share.is_some();
        Some(cut)
    }

    /// Reports the moment of a round that has ended at its cut.
    pub(crate) fn end(&mut self, has_succeeded: bool, lanes: &mut Lanes, services: &Services, assignment: &Assignment) {
        let Some(cut) = self.cut.take() else { return };
        for table in lanes.values_mut().filter_map(|lane| lane.writer.current_mut()) {
            table.end_at(None);
        }

        if has_succeeded {
            self.report_if_reached(cut, lanes, services, assignment);
        }
    }

    /// A table that has just failed leaves the previous moment in place, and is left out of the next.
    fn report_if_reached(&mut self, cut: ConsumedCut, lanes: &Lanes, services: &Services, assignment: &Assignment) {
        let is_reached = members(&cut, lanes).all(|(lane, end)| lane.outage.is_none() && records_below(lane, end) == 0);
        if !is_reached || is_passed(&cut, lanes, assignment) {
            return;
        }
        if cut.left_out.len() > Moment::MAX_LEFT_OUT {
            services.timeline.void_moment();
            return self.report(Err(NoMoment::TooManyLeftOut), services);
        }

        let is_seen = |owned: &Owned| {
            let has_no_table = owned.table_offsets.is_empty() || owned.announced.gone.is_some();
            has_no_table || lanes.get(&owned.partition.topic).is_some_and(|lane| lane.writer.exists())
        };

        // An earlier time says nothing about a table that was another task's, or that was left out.
        let mut spans = self.spans(0, services);
        let is_same_group = matches!(&self.reported, Some(Ok(last)) if last.left_out == cut.left_out)
            && spans.last().map(|last| last.share) == cut.share;
        if !is_same_group {
            spans.clear();
            services.timeline.void_moment();
        }

        let snapshot_time_ms = services.timeline.begin_moment(assignment.iter().all(|(_, owned)| is_seen(owned)));
        if let Some(share) = cut.share {
            let until_ms = services.timeline.extend_moment(0).unwrap_or(snapshot_time_ms);
            spans.pop_if(|last| last.cut.sequence == cut.mark.sequence);
            spans.push(Span { cut: cut.mark.clone(), share, from_ms: snapshot_time_ms, until_ms });
            spans.drain(..spans.len().saturating_sub(MAX_SPANS));
        }

        let moment = Moment { snapshot_time_ms, cut: cut.mark, left_out: cut.left_out, is_superseded: false, spans };
        self.report(Ok(moment), services);
    }

    /// The reported spans. Those of the last moment reach `wanted_ms`, unless rows were committed before then.
    fn spans(&self, wanted_ms: i64, services: &Services) -> Vec<Span> {
        let Some(Ok(moment)) = &self.reported else { return Vec::new() };
        if moment.spans.is_empty() {
            return Vec::new();
        }
        let Some(until_ms) = services.timeline.extend_moment(wanted_ms) else { return Vec::new() };

        let mut spans = moment.spans.clone();
        for span in spans.iter_mut().filter(|span| span.from_ms == moment.snapshot_time_ms) {
            span.until_ms = until_ms;
        }
        spans
    }

    /// Brings the report up to date, or withdraws a moment that has become void. A table that `was_rolled_back` may have
    /// lost its rows before that time.
    pub(crate) fn check(&mut self, was_rolled_back: bool, services: &Services) {
        if was_rolled_back {
            services.timeline.void_moment();
        }
        let Some(Ok(moment)) = &self.reported else { return };
        if services.timeline.moment_ms().is_none() {
            return self.report(Err(NoMoment::Waiting), services);
        }

        let others = follow_others(services);

        let spans = self.spans(others.latest_of_tasks_ms.unwrap_or(0), services);
        let moment = Moment { is_superseded: services.timeline.is_superseded(), spans, ..moment.clone() };
        self.report(Ok(moment), services);
    }

    fn report(&mut self, moment: Result<Moment, NoMoment>, services: &Services) {
        if self.reported.as_ref() != Some(&moment) {
            self.reported = Some(moment.clone());
            ask(ReportMoment { moment }, services);
        }
    }
}

fn step_length(services: &Services) -> Duration {
    services.settings.keys.commit_interval.max(SHORTEST_STEP)
}

/// When the present step has begun.
fn step_start_ms(services: &Services) -> i64 {
    let length_ms = i64::try_from(step_length(services).as_millis()).unwrap_or(i64::MAX);
    (now_ms() - STEP_DELAY_MS) / length_ms * length_ms
}

/// Reads the sink's other moments, and has the tables keep what the catalog serves of them (invariant 24).
fn follow_others(services: &Services) -> OtherMoments {
    let others = ask(ReadOtherMoments {}, services).unwrap_or_default();

    services.timeline.note_served(&others);
    services.catalog.keep_versions_since(others.kept_ms);
    others
}

/// `None` if the worker lacks the call.
fn ask<Request: Extension>(request: Request, services: &Services) -> Option<Request::Response> {
    request.call(|name, request| services.context.extension(name, request)).ok()?
}

/// Why the table of a partition cannot end at any cut now.
fn exclusion(owned: &Owned, lane: Option<&Lane>) -> Option<LeftOut> {
    match lane {
        // A source with cuts writes topics of one partition.
        _ if owned.partition.partition > 0 => Some(LeftOut::OtherSource),
        Some(lane) if lane.outage.is_some() => Some(LeftOut::Stopped),
        Some(lane) if lane.writer.current().is_some_and(|table| !table.is_on_main_branch()) => Some(LeftOut::OnBranch),
        Some(lane) if lane.writer.withholds_rows() => Some(LeftOut::CatchingUp),
        Some(lane) if lane.is_skipping() || owned.next < owned.replay_end => Some(LeftOut::CatchingUp),
        _ => None,
    }
}

fn records_below(lane: &Lane, end_offset: i64) -> usize {
    lane.writer.current().map_or(0, |table| table.records_below(end_offset))
}

/// The tables that end at a cut, each with its end offset.
fn members<'a>(cut: &'a ConsumedCut, lanes: &'a Lanes) -> impl Iterator<Item = (&'a Lane, i64)> {
    cut.ends.iter().filter_map(|(topic, end)| Some((lanes.get(topic.as_str())?, *end)))
}

/// Whether a table has applied a record beyond a cut, as in a forced commit.
fn is_passed(cut: &ConsumedCut, lanes: &Lanes, assignment: &Assignment) -> bool {
    let applied = |slot: Slot, owned: &Owned| match lanes.get(&owned.partition.topic) {
        Some(lane) if lane.writer.exists() => lane.writer.current()?.applied_end_offset(slot),
        _ => owned.table_offsets.values().max().copied(),
    };
    assignment
        .iter()
        .any(|(slot, owned)| cut.ends.get(&*owned.partition.topic).is_some_and(|end| applied(slot, owned) > Some(*end)))
}
