//! Decides which source has a topic, and whether a source still needs one. Pure.

use super::writer::Writer;
use crate::{
    kinds::{LOST_HISTORY, TOPIC_TAKEN},
    store::{ClaimState, TopicClaim},
};
use levada_connector_api::Diagnostic;
use levada_table_sync::TableRecord;
use std::collections::{BTreeMap, BTreeSet};

/// A table's first records can precede its entry in the offsets, but not by this long.
const SCAN_DELAY_MS: i64 = 600_000;

/// What a source's offsets say about a topic that it has claimed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Usage {
    /// These tables feed it. The list is empty while their names are unknown.
    Captured(Vec<String>),
    /// Its table is still selected, and a migration may create it again.
    Dropped,
    /// The source's configuration no longer leads there.
    Ended,
}

/// The tables of one source. They are indexed, because thousands of claims may be checked every second.
pub(crate) struct Usages<'a> {
    writer: &'a Writer,
    /// Each table, and its topic after transforms if that is known.
    tables: Vec<(&'a TableRecord, Option<String>)>,
    /// The positions in `tables`, by topic before and after transforms.
    by_topic: BTreeMap<String, Vec<usize>>,
}

impl<'a> Usages<'a> {
    pub(crate) fn new(writer: &'a Writer, tables: &'a [TableRecord]) -> Self {
        let tables: Vec<_> = tables.iter().map(|table| (table, writer.routers.route(&table.topic))).collect();

        let mut by_topic = BTreeMap::<String, Vec<usize>>::new();
        for (position, (table, routed)) in tables.iter().enumerate() {
            for topic in routed.iter().chain([&table.topic]) {
                by_topic.entry(topic.clone()).or_default().push(position);
            }
        }
        Self { writer, tables, by_topic }
    }

    pub(crate) fn of(&self, claim: &TopicClaim, now_ms: i64) -> Usage {
        let Self { writer, tables, by_topic } = self;
        if !writer.may_write(&claim.topic) {
            return Usage::Ended;
        }

        let topics = claim.origins.iter().chain([&claim.topic]);
        let positions: BTreeSet<usize> = topics.filter_map(|topic| by_topic.get(topic)).flatten().copied().collect();

        let mut is_known = false;
        let mut is_dropped = false;
        let mut names = Vec::new();
        for (table, routed) in positions.into_iter().filter_map(|position| tables.get(position)) {
            let was_origin = claim.origins.contains(&table.topic) || table.topic == claim.topic;
            let is_origin = routed.as_ref().map_or(was_origin, |topic| *topic == claim.topic);
            is_known |= was_origin || is_origin;

            if is_origin && writer.prefix.as_ref().is_none_or(|prefix| *prefix == table.server) {
                // Only a table that is still selected has a notice of its disappearance.
                is_dropped |= table.is_gone && table.has_changes();
                names.extend((!table.is_gone).then(|| table.table.clone()));
            }
        }

        // A reset of the offsets leaves no entry of a table that was removed from the selection.
        let is_traceable = !tables.is_empty() && (claim.is_stored() || writer.routers.keeps_topics());
        is_known |= is_traceable && now_ms.saturating_sub(claim.since_ms) > SCAN_DELAY_MS;

        if !names.is_empty() || !is_known {
            Usage::Captured(names)
        } else if is_dropped {
            Usage::Dropped
        } else {
            Usage::Ended
        }
    }
}

/// The source that has the topic instead of the one with the claim `own`. `rivals` are the claims that exclude it.
pub(super) fn holder<'a>(own: Option<&TopicClaim>, rivals: impl Iterator<Item = &'a TopicClaim>) -> Option<&'a str> {
    let own = own.filter(|own| own.state.has_topic());

    // Under an earlier release, both may have written. A source that has long been stopped must not displace a running
    // one then, so the topic goes to the first that claims it.
    let rivals = rivals.filter(|rival| rival.state.has_topic() && (own.is_none() || rival.is_stored()));
    let first = rivals.min_by_key(|rival| (rival.since_ms, &rival.source))?;

    let keeps_topic =
        own.is_some_and(|own| own.is_stored() && (own.since_ms, &own.source) < (first.since_ms, &first.source));
    (!keeps_topic).then_some(first.source.as_str())
}

/// The state that follows a source's request for a topic.
pub(super) fn next_state(before: Option<&ClaimState>, holder: Option<&str>) -> ClaimState {
    match (before, holder) {
        (_, Some(holder)) => ClaimState::Waiting(holder.to_owned()),
        // The pause lets the task of a deleted source send its last records before the truncation.
        (Some(ClaimState::Waiting(_)), None) => ClaimState::Released,
        (Some(ClaimState::Released | ClaimState::Unread), None) => ClaimState::Unread,
        (Some(ClaimState::Writing) | None, None) => ClaimState::Writing,
    }
}

/// The report on a table whose records were discarded (invariant 17).
pub(crate) fn report(claim: &TopicClaim, table: Option<&str>) -> Diagnostic {
    let topic = &claim.topic;
    let subject = table.map_or_else(|| "a table".to_owned(), |table| format!("table {table}"));

    let mut report = match &claim.state {
        ClaimState::Waiting(holder) => Diagnostic::degraded(format!(
            "{subject} is not sent, because source {holder} writes its topic {topic}, and one would replace the rows of \
             the other. Remove the table from one of them with table.include.list or table.exclude.list, or replace \
             this source by one with another topic.prefix. Once the topic is free, the table is read whole, and \
             replaces the rows of {holder}"
        ))
        .with_occurrence(holder),
        _ => Diagnostic::degraded(format!("{subject} has yet to be read whole, now that its topic {topic} is free")),
    };
    report.table = table.map(str::to_owned);
    report.with_kind(TOPIC_TAKEN).with_topic(topic)
}

/// What remains of that report after the takeover, if changes were among those records.
pub(crate) fn lost_changes(claim: &TopicClaim) -> Diagnostic {
    let topic = &claim.topic;
    let text = format!(
        "the history of topic {topic} may lack changes, because this source discarded some while another one had the \
         topic; reading the table again restores only its current rows"
    );
    Diagnostic::note(text).with_kind(LOST_HISTORY).with_topic(topic).with_occurrence(claim.since_ms.to_string())
}
