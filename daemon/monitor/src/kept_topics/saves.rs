//! Rejects a save with a key that is meant for a table's present name, and so misses the topic that the table has kept.

use super::{
    requests::{delimiter, sink_keys, with_resolved_chain},
    rules, tables,
};
use crate::{monitor::Monitor, pipeline::Profile};
use levada_connect::{herder::HerderError, preset::PresetKind};
use levada_connector_api::{Action, Config, ConnectorKind};
use levada_table_sync::TableRecord;
use levada_transforms::{Difference, Matched, TopicPair};
use std::sync::Arc;

/// A key that matches only the topic of a table's present name.
#[derive(Debug, PartialEq, Eq)]
struct Miss {
    source: String,
    table: String,
    difference: Difference,
}

impl Miss {
    fn explain(&self) -> String {
        let Self { source, table, difference: Difference { key, topics, .. } } = self;
        let TopicPair { kept, named } = topics;

        format!(
            "{key} matches {named}, but the records of table {table} have the topic {kept}, because a rename does not \
             change a topic. Make the key match both names or neither. Or move the table to the topic of its name, if no \
             other table has that: `{}`",
            Action::levada("resync", &[source, table], &["--rename-topic"])
        )
    }
}

/// A connector that already misses a table in this way may still be changed.
pub(crate) async fn reject_missed_topic(monitor: &Monitor, saved: &Arc<Profile>) -> Result<(), HerderError> {
    let before = monitor.view().config_of(&saved.name).ok();

    for source in sources(monitor, saved) {
        let renamed = tables::captured(monitor, &source, |record| record.named_topic.is_some()).await;
        if renamed.is_empty() {
            continue;
        }

        let mut added = misses(monitor, &source, &renamed, saved.kind, &saved.stored).await;
        if let Some(before) = before.as_ref().filter(|_| !added.is_empty()) {
            let known = misses(monitor, &source, &renamed, saved.kind, before).await;
            added.retain(|miss| !known.contains(miss));
        }
        if let Some(miss) = added.first() {
            return Err(HerderError::BadRequest(miss.explain()));
        }
    }
    Ok(())
}

/// The sources of change logs whose tables the saved connector may write or read.
fn sources(monitor: &Monitor, saved: &Arc<Profile>) -> Vec<Arc<Profile>> {
    let mut sources = match saved.kind {
        ConnectorKind::Source if saved.stored.contains_key("transforms") => vec![Arc::clone(saved)],
        ConnectorKind::Source => Vec::new(),
        ConnectorKind::Sink => {
            monitor.profiles.topology().candidate_sources(saved).iter().map(|end| Arc::clone(&end.profile)).collect()
        }
    };

    sources.retain(|source| source.has_preset(PresetKind::Changes) && monitor.view().contains(&source.name));
    sources
}

/// The `renamed` tables that a `stored` configuration of `source` or of a sink misses. Empty if it cannot be resolved.
async fn misses(
    monitor: &Monitor,
    source: &Profile,
    renamed: &[TableRecord],
    kind: ConnectorKind,
    stored: &Config,
) -> Vec<Miss> {
    let (of_source, sink) = match kind {
        ConnectorKind::Source => (stored.clone(), None),
        ConnectorKind::Sink => (source.stored.clone(), Some(sink_keys(monitor, stored.clone()).await)),
    };
    let Some(of_source) = with_resolved_chain(monitor, of_source).await else { return Vec::new() };

    find(&source.name, &of_source, &delimiter(monitor, &source.name), sink.as_ref(), renamed)
}

/// The misses of a `sink`, or else those of the source itself.
fn find(
    source: &str,
    config: &Config,
    delimiter: &str,
    sink: Option<&rules::SinkKeys>,
    renamed: &[TableRecord],
) -> Vec<Miss> {
    let mut misses = Vec::new();

    for record in renamed {
        let Some(named) = record.named_topic.clone() else { continue };
        let written = rules::through_source(config, TopicPair { kept: record.topic.clone(), named }, delimiter);
        let differences = match sink {
            Some(sink) => rules::in_sink(&written, sink),
            None => written.differences,
        };

        for difference in differences.into_iter().filter(|difference| difference.matched == Matched::OnlyNamed) {
            misses.push(Miss { source: source.to_owned(), table: record.table.clone(), difference });
        }
    }
    misses
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explained(source: &str, sink: Option<&str>) -> Option<String> {
        let config = |keys: &str| -> Config {
            let pairs = keys.split_whitespace().map(|pair| pair.split_once('=').unwrap());
            pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
        };
        let sink = sink.map(|keys| rules::SinkKeys { selection: Some(config(keys)), config: Some(config(keys)) });
        let bills = TableRecord {
            table: "public.bills".to_owned(),
            topic: "shop.public.invoices".to_owned(),
            named_topic: Some("shop.public.bills".to_owned()),
            ..TableRecord::default()
        };

        find("shop", &config(source), ".", sink.as_ref(), &[bills]).first().map(Miss::explain)
    }

    #[test]
    fn only_a_selection_without_the_kept_topic_is_rejected() {
        let message = explained("", Some("topics=shop.public.bills")).unwrap();
        assert!(message.contains("public.bills have the topic shop.public.invoices"), "{message}");
        assert!(message.contains("levada resync shop public.bills --rename-topic"), "{message}");

        assert!(explained("", Some("topics.regex=.*bills")).is_some());
        for sink in ["topics=shop.public.invoices", "topics.regex=shop.*", "topics=other"] {
            assert_eq!(explained("", Some(sink)), None, "{sink}");
        }
    }

    #[test]
    fn a_mask_that_would_miss_the_table_is_rejected_in_its_own_connector() {
        let mask = "transforms=m transforms.m.type=MaskField$Value transforms.m.fields=iban transforms.m.predicate=p \
                    predicates.p.type=TopicNameMatches predicates.p.pattern=.*bills";

        assert!(explained(mask, None).unwrap().starts_with("predicates.p.pattern matches shop.public.bills"));
        assert!(explained("", Some(&format!("topics.regex=shop.* {mask}"))).is_some());
        assert_eq!(explained(mask, Some("topics.regex=shop.*")), None);
    }
}
