//! Decides which source has a topic, and whether a source still needs one. Pure.

use super::writer::Writer;
use crate::{
    kinds::TOPIC_TAKEN,
    store::{ClaimState, TopicClaim},
};
use levada_connector_api::Diagnostic;
use levada_connector_mirror::reconciler::TableRecord;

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

impl Usage {
    pub(crate) fn of(claim: &TopicClaim, writer: &Writer, tables: &[TableRecord], now_ms: i64) -> Self {
        if !writer.may_write(&claim.topic) {
            return Self::Ended;
        }

        let mut is_known = false;
        let mut is_dropped = false;
        let mut names = Vec::new();
        for table in tables {
            let was_origin = claim.origins.contains(&table.topic) || table.topic == claim.topic;
            let is_origin = writer.routers.route(&table.topic).map_or(was_origin, |topic| topic == claim.topic);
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
            Self::Captured(names)
        } else if is_dropped {
            Self::Dropped
        } else {
            Self::Ended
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
