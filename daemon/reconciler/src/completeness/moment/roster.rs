//! Chooses a sink's cut, and judges each of its tables at that cut.

use super::{
    fit::{Fit, Rows, TableFit, Wait},
    floors::Floor,
};
use levada_status::{
    standing::Reason,
    time::{MomentTable, SinkMoment},
};
use levada_table_sync::consistency::{self, Cut, Moment, Step};
use std::collections::{BTreeMap, BTreeSet};

/// An existing topic of a sink.
#[derive(Clone, Debug, Default)]
pub struct TopicState {
    /// Its id, if that is known.
    pub id: Option<String>,
    /// The offset below which the sink's target has its records.
    pub committed: i64,
    /// Whether it has ever had a record.
    pub has_records: bool,
}

#[derive(Clone, Debug)]
struct Member {
    table: String,
    /// The lowest end offset at which a cut has all its rows, or why none has.
    floor: Result<i64, Reason>,
    rows: Rows,
    /// The floor of `rows`.
    row_floor: Result<Floor, Reason>,
    /// What a cut after the chosen one says against `rows`.
    later_doubt: Option<Reason>,
}

/// The tables of one source in one sink, at the time of a request.
#[derive(Clone, Debug, Default)]
pub struct Roster {
    source: String,
    sink: String,
    /// The tables that have a topic of their own, by that topic.
    members: BTreeMap<String, Member>,
    /// The other tables.
    outsiders: Vec<(String, Reason)>,
    /// The names that a table has taken which is yet to be published, by their topics.
    successors: BTreeMap<String, String>,
    /// The names of the tables that have never had an event.
    unwritten: BTreeSet<String>,
    topics: BTreeMap<String, TopicState>,
    /// Whether the source has written a cut after the chosen one.
    pub has_later_cut: bool,
}

impl Roster {
    /// `topics` has to be older than the facts of the tables, so that these know of any gap below its offsets.
    pub(crate) fn new(source: &str, sink: &str, topics: BTreeMap<String, TopicState>) -> Self {
        Self { source: source.to_owned(), sink: sink.to_owned(), topics, ..Self::default() }
    }

    /// Adds a table, with the `topics` that may have its rows.
    pub(crate) fn add(
        &mut self,
        table: &str,
        topics: &[String],
        floor: Result<i64, Reason>,
        rows: Rows,
        row_floor: Result<Floor, Reason>,
    ) {
        match topics {
            [topic] if !self.members.contains_key(topic) => {
                let member = Member { table: table.to_owned(), floor, rows, row_floor, later_doubt: None };
                self.members.insert(topic.clone(), member);
            }
            _ => self.outsiders.push((table.to_owned(), floor.err().unwrap_or(Reason::Unverified))),
        }
    }

    /// Adds a name whose table was swapped for one that the source is about to publish.
    pub(crate) fn add_successor(&mut self, table: &str, topic: &str) {
        if !self.members.contains_key(topic) {
            self.successors.insert(topic.to_owned(), table.to_owned());
        }
    }

    /// Notes that a table has never had an event.
    pub(crate) fn note_unwritten(&mut self, table: &str) {
        self.unwritten.insert(table.to_owned());
    }

    /// Whether the sink's offsets cover the next cut. A table that is out of step, or that is still writing its way to its
    /// floor, holds up no other.
    pub fn accepts(&self, step: Step<'_>) -> bool {
        step.is_covered(|topic, id, end_offset| {
            let Some((member, state)) = self.members.get(topic).zip(self.topics.get(topic)) else { return true };

            let is_former_topic = id.zip(state.id.as_ref()).is_some_and(|(listed, own)| listed != own);
            let has_caught_up = member.floor.is_ok_and(|floor| floor <= state.committed);
            is_former_topic || !has_caught_up || end_offset <= state.committed
        })
    }

    /// Notes the topics that a cut after the chosen one calls out of step. Their rows were sent again, perhaps because the
    /// earlier ones were wrong, and that may have begun and ended between two samples.
    pub fn note_later_doubts(&mut self, doubts: Vec<(String, consistency::Reason)>) {
        for (topic, reason) in doubts {
            if let Some(member) = self.members.get_mut(&topic) {
                member.floor = member.floor.and(Err(reason.into()));
                if lags_in_catalog(reason) {
                    member.later_doubt.get_or_insert(reason.into());
                }
            }
        }
    }

    /// The moment at `cut`. A sink of current tables has `reported` it.
    pub fn moment(&self, cut: &Cut, reported: Option<&Moment>) -> SinkMoment {
        let mut tables = Vec::new();
        for (topic, member) in &self.members {
            let table = match self.end_offset(topic, member, cut, reported) {
                Ok(end) => MomentTable { table: member.table.clone(), end_offset: Some(end), ..MomentTable::default() },
                Err(reason) => MomentTable::out_of_step(&member.table, reason),
            };
            tables.push(MomentTable {
                is_unwritten: table.end_offset.is_some_and(|end| end == 0 || self.unwritten.contains(&member.table)),
                topic: Some(topic.clone()),
                topic_id: self.topics.get(topic).and_then(|state| state.id.clone()),
                newer_columns: cut.tables.get(topic).map(|listed| listed.exceptions.clone()).unwrap_or_default(),
                ..table
            });
        }

        tables.extend(self.outsiders.iter().map(|(table, reason)| MomentTable::out_of_step(table, *reason)));
        tables.sort_by(|one, other| one.table.cmp(&other.table));

        let snapshot_time_ms = reported.map(|moment| moment.snapshot_time_ms);
        SinkMoment {
            sink: self.sink.clone(),
            source: self.source.clone(),
            position: cut.position.clone(),
            database_time_ms: cut.time_ms,
            snapshot_time_ms,
            timestamp: snapshot_time_ms.map(SinkMoment::literal),
            tables,
        }
    }

    /// How well each table with a topic shows the moment that a sink of current tables has `reported` at `cut`.
    pub fn fits(&self, cut: &Cut, reported: &Moment) -> Vec<TableFit> {
        let of_member = |(topic, member): (&String, &Member)| {
            let listed = cut.tables.get(topic).and_then(|listed| listed.reason);
            let doubt = listed.filter(|reason| lags_in_catalog(*reason)).map(Reason::from).or(member.later_doubt);
            let end_offset = doubt.map_or_else(|| self.written_end_offset(topic, cut, Some(reported)), Err);

            let fit = match member.rows.fit(member.row_floor.as_ref().map_err(|reason| *reason), end_offset) {
                Fit::Whole if listed == Some(consistency::Reason::Cascade) => Fit::Cascading,
                fit => fit,
            };
            TableFit { table: member.table.clone(), topic: topic.clone(), fit }
        };

        let of_successor = |(topic, table): (&String, &String)| {
            let fit = if self.outsiders.iter().any(|(outsider, _)| outsider == table) {
                Fit::Lagging(Reason::NotCaptured, Wait::User)
            } else {
                Fit::Lagging(Reason::Waiting, Wait::Repair)
            };
            TableFit { table: table.clone(), topic: topic.clone(), fit }
        };
        self.members.iter().map(of_member).chain(self.successors.iter().map(of_successor)).collect()
    }

    /// The end of a table's topic at `cut`, if its target shows the table as it was then.
    fn end_offset(&self, topic: &str, member: &Member, cut: &Cut, reported: Option<&Moment>) -> Result<i64, Reason> {
        if let Some(listed) = cut.tables.get(topic).and_then(|listed| listed.reason) {
            // A cut still calls a table unread when its read has failed.
            let stop = member.floor.err().filter(|reason| reason.stops_table());
            return Err(stop.unwrap_or(listed.into()));
        }

        let floor = member.floor?;
        let end_offset = self.written_end_offset(topic, cut, reported)?;
        if end_offset < floor { Err(Reason::CatchingUp) } else { Ok(end_offset) }
    }

    /// The end of a topic at `cut`, if the sink's target has its records up to there.
    fn written_end_offset(&self, topic: &str, cut: &Cut, reported: Option<&Moment>) -> Result<i64, Reason> {
        if let Some(reason) = reported.and_then(|moment| moment.left_out.get(topic)) {
            return Err((*reason).into());
        }

        // A cut does not list a table that its source has yet to find. A sink of current tables holds none of its records back.
        let state = self.topics.get(topic);
        let end_offset = if cut.offsets.contains_key(topic) {
            cut.end_offset(topic, state.and_then(|state| state.id.as_ref())).ok_or(Reason::CatchingUp)?
        } else if reported.is_some() && state.is_some_and(|state| state.has_records) {
            return Err(Reason::CatchingUp);
        } else {
            0
        };

        // A task reports its moment before it commits the group's offsets.
        let is_written =
            end_offset == 0 || state.is_some_and(|state| reported.is_some() || end_offset <= state.committed);
        if is_written { Ok(end_offset) } else { Err(Reason::CatchingUp) }
    }
}

/// Whether what a cut says about a table keeps the catalog from serving it.
fn lags_in_catalog(reason: consistency::Reason) -> bool {
    reason.unsettles_topic() && reason != consistency::Reason::Cascade
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::completeness::moment::Level;
    use levada_table_sync::consistency::{Chain, LeftOut};
    use serde_json::json;

    type Outcome = Result<i64, Reason>;

    /// Cuts 1 to 3 end both topics at 10, 20 and 30. The source reads `b` at the second if it `is_read`.
    fn chain(is_read: bool) -> Chain {
        let mut chain = Chain::default();
        for sequence in 1..=3 {
            let reason = (is_read && sequence == 2).then_some("copying");
            let cut = json!({
                "sequence": sequence,
                "is_full": sequence == 1,
                "offsets": {"a": sequence * 10, "b": sequence * 10},
                "topic_ids": {"a": "first", "b": "first"},
                "tables": {"b": {"reason": reason}},
            });
            chain.push(sequence, 0, cut.to_string().as_bytes());
        }
        chain
    }

    /// The sink has committed all of `a`, and `b` up to `committed`.
    fn roster(floor: Outcome, committed: i64, id: &str) -> Roster {
        let state = |id: &str, committed| TopicState { id: Some(id.to_owned()), committed, has_records: true };
        let topics = [("a".to_owned(), state("first", 31)), ("b".to_owned(), state(id, committed))];

        let mut roster = Roster::new("shop", "lake", topics.into());
        for (name, floor) in [("a", Ok(0)), ("b", floor)] {
            let row_floor = floor.map(|end_offset| Floor::new(Level { end_offset, ..Level::default() }));
            roster.add(name, &[name.to_owned()], floor, Rows::default(), row_floor);
        }
        roster
    }

    fn outcomes(roster: &Roster, mut chain: Chain, reported: Option<&Moment>) -> Vec<Outcome> {
        chain.advance(|step| roster.accepts(step));

        let tables = roster.moment(chain.reached().unwrap(), reported).tables;
        tables.into_iter().map(|table| table.end_offset.ok_or_else(|| table.out_of_step.unwrap())).collect()
    }

    #[test]
    fn the_slowest_table_in_step_decides_the_cut_and_no_other_holds_it_back() {
        for (floor, committed, id, expected) in [
            (Ok(0), 25, "first", [Ok(20), Ok(20)]),
            (Ok(22), 25, "first", [Ok(20), Err(Reason::CatchingUp)]),
            (Ok(28), 25, "first", [Ok(30), Err(Reason::CatchingUp)]),
            (Err(Reason::Stopped), 5, "first", [Ok(30), Err(Reason::Stopped)]),
            (Ok(0), 5, "second", [Ok(30), Err(Reason::CatchingUp)]),
        ] {
            assert_eq!(outcomes(&roster(floor, committed, id), chain(false), None), expected, "{floor:?} {id}");
        }
    }

    #[test]
    fn an_unwritten_table_is_named_although_its_topic_has_records() {
        let mut roster = roster(Ok(0), 31, "first");
        roster.note_unwritten("b");

        let mut chain = chain(false);
        chain.advance(|step| roster.accepts(step));

        let tables = roster.moment(chain.reached().unwrap(), None).tables;
        assert_eq!(tables.iter().map(|table| table.is_unwritten).collect::<Vec<_>>(), [false, true]);
    }

    #[test]
    fn the_source_and_the_sink_can_each_name_a_table() {
        assert_eq!(outcomes(&roster(Ok(0), 15, "first"), chain(true), None), [Ok(20), Err(Reason::Snapshot)]);

        let mut sound = roster(Ok(0), 31, "first");
        let reported = Moment { left_out: [("b".to_owned(), LeftOut::Stopped)].into(), ..Moment::default() };
        assert_eq!(outcomes(&sound, chain(false), Some(&reported)), [Ok(30), Err(Reason::Stopped)]);

        sound.note_later_doubts([("b".to_owned(), consistency::Reason::Resynchronizing)].into());
        assert_eq!(outcomes(&sound, chain(false), None), [Ok(30), Err(Reason::Repair)]);
    }

    #[test]
    fn a_current_table_with_records_is_out_of_step_at_a_cut_that_does_not_list_it() {
        let cut: Cut = serde_json::from_value(json!({"offsets": {"a": 30}})).unwrap();
        let of_b = |reported: Option<&Moment>| roster(Ok(0), 31, "first").moment(&cut, reported).tables[1].out_of_step;

        assert_eq!(of_b(Some(&Moment::default())), Some(Reason::CatchingUp));
        assert_eq!(of_b(None), None, "a view leaves the later records out");
    }

    #[test]
    fn the_catalog_serves_a_table_whose_rows_are_resent_or_cascade_but_no_replaced_one() {
        use consistency::Reason::{Cascade, Copying, Resynchronizing};

        let fit = |listed: Option<consistency::Reason>, later: &[consistency::Reason]| {
            let cut = json!({"offsets": {"a": 30, "b": 30}, "tables": {"b": {"reason": listed}}});
            let mut roster = roster(Ok(0), 31, "first");

            roster.note_later_doubts(later.iter().map(|reason| ("b".to_owned(), *reason)).collect());
            roster.fits(&serde_json::from_value(cut).unwrap(), &Moment::default()).remove(1).fit
        };

        assert_eq!(fit(Some(Resynchronizing), &[Resynchronizing, Cascade]), Fit::Whole);
        assert_eq!(fit(Some(Cascade), &[]), Fit::Cascading);
        assert_eq!(fit(Some(Copying), &[]), Fit::Lagging(Reason::Snapshot, Wait::Moment));
        assert_eq!(fit(None, &[Copying, Resynchronizing]), Fit::Lagging(Reason::Snapshot, Wait::Moment));
    }
}
