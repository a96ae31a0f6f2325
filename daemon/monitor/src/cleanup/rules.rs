//! Decides which topics of dropped tables may be deleted (invariant 15). Pure.

use crate::monitor::GroupProgress;
use levada_connector_api::TopicPartition;
use levada_table_sync::{Review, TableRecord};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

/// The offsets that each partition of a topic has, by the partition's number.
pub type TopicRanges = BTreeMap<i32, Range<i64>>;

/// Topics after the source's transforms, each with its *origins*: the topics of its tables before them.
pub(super) type Topics = BTreeMap<String, BTreeSet<String>>;

/// Whether the end of a table has left nothing open that needs its record (invariant 17). `own` is the source's review.
///
/// An excluded table stays, because its record shows that its rows have to be hidden (invariant 16).
pub(super) fn has_ended(record: &TableRecord, own: &Review) -> bool {
    record.can_be_forgotten
        && !record.is_deselected()
        && !record.has_exposed_rows
        && record.open_changes(own).chain(record.holds(own)).next().is_none()
        && record.notices(own).all(|notice| notice.revision <= own.settled)
}

/// Whether a topic is named after a schema and a table, unlike those of transactions and of logical decoding messages.
pub(super) fn is_table_topic(topic: &str, prefix: &str, delimiter: &str) -> bool {
    let name = topic.strip_prefix(prefix).and_then(|rest| rest.strip_prefix(delimiter));
    name.is_some_and(|name| name.contains(delimiter))
}

/// The topics that no table feeds. `unrecorded` has those of tables that the source has forgotten, or has never stored.
/// `route` returns the topic of an origin.
pub(super) fn ended_topics(
    records: &[TableRecord],
    has_ended: impl Fn(&TableRecord) -> bool,
    unrecorded: Topics,
    mut route: impl FnMut(&str) -> String,
) -> Topics {
    let (ended, remaining): (Vec<_>, Vec<_>) = records.iter().partition(|record| record.is_gone && has_ended(record));

    let mut topics = unrecorded;
    for record in ended {
        topics.entry(route(&record.topic)).or_default().insert(record.topic.clone());
    }
    if topics.is_empty() {
        return topics;
    }

    // A claim may be older than the source's present transforms.
    let origins: BTreeSet<_> = remaining.iter().map(|record| &record.topic).collect();
    topics.retain(|_, own| own.iter().all(|origin| !origins.contains(origin)));
    for origin in origins {
        topics.remove(&route(origin));
    }
    topics
}

/// A configured sink, as one topic concerns it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SinkUse<'a> {
    pub group: &'a str,
    /// Whether it selects the topic, or may do so.
    pub selects: bool,
    /// Whether it lists the topic by name, or may do so. It would then report that the topic is missing.
    pub names: bool,
    /// Whether it has got records of the topic.
    pub has_read: bool,
    /// Whether it has a problem or an unfinished refill in the topic.
    pub has_open_work: bool,
}

/// What is known about an ended topic.
pub(super) struct Usage<'a> {
    pub topic: &'a str,
    /// `None` if it does not exist.
    pub ranges: Option<&'a TopicRanges>,
    /// Whether the source is known to have written it.
    pub is_own: bool,
    /// Whether another source has or wants it, or a table of this one waits for it.
    pub is_shared: bool,
    pub sinks: Vec<SinkUse<'a>>,
    /// All consumer groups.
    pub groups: &'a BTreeMap<String, GroupProgress>,
}

/// Why an ended topic stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// Someone else writes it, or may have created it.
    OtherWriter,
    /// Retention has not emptied it.
    Records,
    /// A sink names it, or has not finished it.
    Sink,
    /// A consumer group that is no sink's reads it.
    OtherGroup,
}

impl Usage<'_> {
    /// `None` if the topic may be deleted with all that belongs to it. For one that is already deleted, only the rest is left.
    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        if self.is_shared {
            return Some(Obstacle::OtherWriter);
        }
        if self.sinks.iter().any(|sink| sink.selects && sink.has_open_work) {
            return Some(Obstacle::Sink);
        }

        let ranges = self.ranges?;
        if !self.is_own {
            return Some(Obstacle::OtherWriter);
        }
        if ranges.values().any(|range| !range.is_empty()) {
            return Some(Obstacle::Records);
        }
        if self.sinks.iter().any(|sink| sink.selects && (sink.names || !self.is_finished_by(sink, ranges))) {
            return Some(Obstacle::Sink);
        }

        let is_sinks = |group: &str| self.sinks.iter().any(|sink| sink.group == group);
        let has_other = self.groups.iter().any(|(name, group)| group.topics.contains(self.topic) && !is_sinks(name));
        has_other.then_some(Obstacle::OtherGroup)
    }

    /// An offset before the end means that the sink still holds records, or has lost some and has to report that.
    fn is_finished_by(&self, sink: &SinkUse<'_>, ranges: &TopicRanges) -> bool {
        let offsets = self.groups.get(sink.group).map(|group| &group.offsets);

        ranges.iter().all(|(&partition, range)| {
            match offsets.and_then(|offsets| offsets.get(&TopicPartition { topic: self.topic.into(), partition })) {
                Some(committed) => *committed >= range.end,
                // A change log writes only the first partition. A sink that was added to an empty topic commits nothing.
                None => partition != 0 || !sink.has_read,
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(topic: &str, is_gone: bool) -> TableRecord {
        TableRecord { table: topic.to_owned(), topic: topic.to_owned(), is_gone, ..TableRecord::default() }
    }

    #[test]
    fn a_topic_has_ended_only_with_all_its_tables() {
        let records = [("dropped", true), ("again", true), ("again", false), ("held", true), ("kept", false)];
        let records = records.map(|(topic, is_gone)| record(topic, is_gone));
        let claim = |topic: &str, origin: &str| (topic.to_owned(), BTreeSet::from([origin.to_owned()]));

        let ended = |route: fn(&str) -> String| {
            let unrecorded = [claim("work", "work"), claim("rerouted", "kept")].into();
            ended_topics(&records, |record| record.topic != "held", unrecorded, route).into_keys().collect::<Vec<_>>()
        };

        assert_eq!(ended(str::to_owned), ["dropped", "work"]);
        assert_eq!(ended(|topic| topic.replace("kept", "dropped")), ["work"]);
    }

    #[test]
    fn the_topics_of_transactions_and_messages_belong_to_no_table() {
        assert!(is_table_topic("shop.public.orders", "shop", "."));

        for topic in ["shop.transaction", "shop.message", "shops.public.orders"] {
            assert!(!is_table_topic(topic, "shop", "."), "{topic}");
        }
    }

    #[test]
    fn a_table_with_an_open_report_has_not_ended() {
        use levada_table_sync::change::{Certainty, Change, ChangeSubject};

        let notice = Change { revision: 5, ..Change::new(Certainty::Notice, ChangeSubject::Gone, "") };
        let dropped = TableRecord { changes: vec![notice], can_be_forgotten: true, ..record("t", true) };

        assert!(has_ended(&dropped, &Review::settled(5)));
        assert!(!has_ended(&dropped, &Review::default()));
        assert!(!has_ended(&TableRecord { changes: Vec::new(), ..dropped }, &Review::settled(5)), "it is excluded");
    }

    fn group(offset: Option<i64>) -> GroupProgress {
        let offsets = offset.map(|offset| (TopicPartition { topic: "t".into(), partition: 0 }, offset));
        GroupProgress { topics: ["t".to_owned()].into(), offsets: offsets.into_iter().collect() }
    }

    /// The obstacle for a topic with these offsets, whose sink has `committed` one.
    fn obstacle(range: Option<Range<i64>>, committed: Option<i64>, edit: fn(&mut Usage<'_>)) -> Option<Obstacle> {
        let ranges = range.map(|range| TopicRanges::from([(0, range)]));
        let groups = [("connect-lake".to_owned(), group(committed))].into();
        let sink = SinkUse { group: "connect-lake", selects: true, has_read: true, ..SinkUse::default() };

        let mut usage = Usage {
            topic: "t",
            ranges: ranges.as_ref(),
            is_own: true,
            is_shared: false,
            sinks: vec![sink],
            groups: &groups,
        };
        edit(&mut usage);
        usage.obstacle()
    }

    #[test]
    fn only_an_empty_topic_that_all_sinks_have_finished_is_deleted() {
        assert_eq!(obstacle(Some(9..9), Some(9), |_| {}), None);
        assert_eq!(obstacle(Some(8..9), Some(9), |_| {}), Some(Obstacle::Records));
        assert_eq!(obstacle(Some(9..9), Some(8), |_| {}), Some(Obstacle::Sink));
        assert_eq!(obstacle(Some(9..9), None, |_| {}), Some(Obstacle::Sink));
        assert_eq!(obstacle(Some(9..9), None, |usage| usage.sinks[0].has_read = false), None);
        assert_eq!(obstacle(Some(9..9), Some(8), |usage| usage.sinks[0].selects = false), None);
    }

    #[test]
    fn a_topic_that_someone_else_uses_stays() {
        let finished = |edit| obstacle(Some(9..9), Some(9), edit);

        assert_eq!(finished(|usage| usage.sinks.clear()), Some(Obstacle::OtherGroup));
        assert_eq!(finished(|usage| usage.is_shared = true), Some(Obstacle::OtherWriter));
        assert_eq!(finished(|usage| usage.is_own = false), Some(Obstacle::OtherWriter));
        assert_eq!(finished(|usage| usage.sinks[0].names = true), Some(Obstacle::Sink));
        assert_eq!(finished(|usage| usage.sinks[0].has_open_work = true), Some(Obstacle::Sink));
    }

    #[test]
    fn the_steps_after_a_deletion_are_repeated_without_the_topic_and_its_claim() {
        assert_eq!(obstacle(None, None, |usage| usage.is_own = false), None);
        assert_eq!(obstacle(None, None, |usage| usage.is_shared = true), Some(Obstacle::OtherWriter));
    }
}
