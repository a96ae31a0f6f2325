//! Notes the topics that a change of a source's rules affects.

use crate::{
    facts::RunState,
    monitor::{observe::pipeline_checks::write_notes, state::Monitor},
    pipeline::{Chain, Profile},
};
use levada_connect::{
    config_provider::partial::resolved,
    hiding::{RULE_KEY_PREFIXES, Relatives, RuleChange, SentColumn, rule_keys},
};
use levada_connector_api::Config;
use levada_env::time::{self, Duration};
use levada_table_sync::{Table, TableRecord, history::History, row_filter::Condition};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// How long a save waits for the source's offsets, and for the list of topics.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Is among a source's last rules once its history was examined with the [`Relatives`] of its tables. Offsets that an
/// earlier release has stored lack them until the source scans its catalog again.
const WITH_RELATIVES: &str = "with.relatives";

/// A table that a source has sent.
struct SentTable {
    name: String,
    /// Its topics after the transforms.
    topics: Vec<String>,
    columns: Option<Vec<SentColumn>>,
    relatives: Relatives,
    /// The rows that it sends so far.
    rows: Condition,
    /// The names under which row filters have matched it. It keeps their filters after a rename.
    filtered_as: BTreeSet<String>,
    can_resend: bool,
}

impl SentTable {
    fn newly_hidden(&self, change: &RuleChange) -> BTreeSet<String> {
        let mut hidden = change.newly_hidden(&self.name, self.columns.as_deref(), &self.relatives);

        // A former name passes on its filters, as a parent does.
        let mut relatives = self.relatives.clone();
        relatives.parents.extend(self.filtered_as.iter().cloned());
        hidden.extend(change.newly_hidden_rows(&self.name, &relatives, &self.rows));
        hidden
    }
}

/// The part of an offset in which a source remembers the row filters of a table.
#[derive(Deserialize)]
struct FilteredTable {
    /// Its namespace and its present name.
    name: (String, String),
    filter: MatchedNames,
}

#[derive(Deserialize)]
struct MatchedNames {
    names: BTreeSet<String>,
}

/// What a change of a source's rules means for its topics.
pub(crate) struct LateRules {
    source: String,
    /// Its keys with rules, after the change.
    rules: Config,
    change: RuleChange,
    tables: Vec<SentTable>,
}

impl LateRules {
    /// Compares a configuration with the stored one. It must precede the save, after which the source's offsets show its
    /// tables under the new rules. `None` unless it changes the rules of a CDC source.
    pub(crate) async fn of_save(monitor: &Monitor, source: &Profile) -> Option<Self> {
        let view = monitor.view();

        // A new connector may continue at the offsets of a deleted one.
        let before = view.config_of(&source.name).ok().or_else(|| view.status_records.last_rules.get(&source.name));
        let mut late = Self::between(monitor, source, &before.unwrap_or_default(), &source.stored).await?;

        // Only a source that runs can still create a topic under its former rules.
        if !view.contains(&source.name) || monitor.facts(&source.name).run == RunState::Stopped {
            late.keep_existing_topics(monitor).await;
        }
        Some(late)
    }

    async fn between(monitor: &Monitor, source: &Profile, before: &Config, after: &Config) -> Option<Self> {
        if source.declaration.cdc_prefix.is_none() || source.cluster.is_some() {
            return None;
        }

        let before = rule_keys(before);
        let rules = rule_keys(after);
        if before == rules {
            return None;
        }

        let before = with_values(monitor, before).await;
        let after = with_values(monitor, rules.clone()).await;

        let has_schemas = source.declaration.database.as_ref().is_none_or(|database| database.name.is_some());
        let change = RuleChange::new(&before, &after, has_schemas);
        Some(Self { source: source.name.clone(), rules, change, tables: sent_tables(monitor, source).await })
    }

    /// Stores the status records, after the save has succeeded.
    pub(crate) async fn store(self, monitor: &Monitor) {
        let status_records = &monitor.view().status_records;

        let mut by_topic = status_records.old_values.all();
        by_topic.retain(|_, old| old.source == self.source);
        for old in by_topic.values_mut() {
            old.hidden.retain(|name| !self.change.ends(name));
        }

        let mut changed_topics = BTreeSet::new();
        let mut remaining = Vec::new();
        for table in &self.tables {
            let hidden = table.newly_hidden(&self.change);
            if table.can_resend && !hidden.contains(&table.name) {
                remaining.push(table);
            }

            for topic in table.topics.iter().filter(|_| !hidden.is_empty()) {
                let known = || status_records.old_values.get(topic).unwrap_or_default();
                let old = by_topic.entry(topic.clone()).or_insert_with(known);

                old.source.clone_from(&self.source);
                old.hidden.extend(hidden.iter().cloned());
                old.end_offsets = None;
                old.topic_id = None;
                old.tables.remove(&table.name);
                changed_topics.insert(topic);
            }
        }

        // A later target also skips the records of the other tables that a router sends to the topic.
        for table in remaining {
            for topic in table.topics.iter().filter(|topic| changed_topics.contains(topic)) {
                by_topic.entry(topic.clone()).or_default().tables.insert(table.name.clone());
            }
        }

        let mut rules = self.rules;
        let examined = status_records.last_rules.get(&self.source).unwrap_or_default();
        rules.extend(examined.into_iter().filter(|(key, _)| key == WITH_RELATIVES));

        let mut records = Vec::from_iter(status_records.last_rules.change(&self.source, Some(rules)));
        for (topic, old) in by_topic {
            records.extend(status_records.old_values.change(&topic, Some(old).filter(|old| !old.hidden.is_empty())));
        }
        write_notes(monitor.view(), &self.source, records).await;
    }

    /// Keeps the topics that exist, or all of them if that is unknown.
    async fn keep_existing_topics(&mut self, monitor: &Monitor) {
        if self.tables.is_empty() {
            return;
        }
        let Ok(Ok(existing)) = time::timeout(LOOKUP_TIMEOUT, monitor.herder.bus.list_topics()).await else { return };

        let existing = BTreeSet::from_iter(existing);
        for table in &mut self.tables {
            table.topics.retain(|topic| existing.contains(topic));
        }
    }

    /// Keeps the topics that can still have records from before this time.
    async fn keep_topics_from(&mut self, monitor: &Monitor, changed_ms: i64) {
        let view = monitor.view();
        let age_ms = view.events.clock.wall_ms().saturating_sub(changed_ms);

        for table in &mut self.tables {
            if table.newly_hidden(&self.change).is_empty() {
                continue;
            }

            for topic in std::mem::take(&mut table.topics) {
                let is_older = view.topic_discovered_ms(&self.source, &topic).is_none_or(|at| at < changed_ms);

                if is_older && longest_retention_ms(monitor, &topic).await.is_none_or(|ms| age_ms < ms) {
                    table.topics.push(topic);
                }
            }
        }
    }
}

/// Notes the rules that were added to a source under an earlier release, as far as its history of configurations goes.
pub(super) async fn examine_history(monitor: &Monitor, name: &str) {
    let view = monitor.view();
    let last_rules = &view.status_records.last_rules;
    if last_rules.get(name).is_some() || !view.workload().share(name).has_instance() {
        return;
    }
    let Some(source) = monitor.profiles.get(name).filter(|it| it.declaration.cdc_prefix.is_some()) else { return };

    let versions = view.config_versions(name).unwrap_or_default();
    for (before, after) in versions.iter().zip(versions.iter().skip(1)) {
        let late = LateRules::between(monitor, &source, &before.config, &after.config).await;
        let Some(mut late) = late else { continue };

        for table in &mut late.tables {
            // Its offsets already show the masks.
            table.columns.iter_mut().flatten().for_each(|column| column.is_masked = false);
        }
        late.keep_topics_from(monitor, after.timestamp).await;
        late.store(monitor).await;
    }

    let rules = rule_keys(&source.stored);
    if last_rules.get(name).is_none() && (versions.len() > 1 || !rules.is_empty()) {
        view.status_records.share(last_rules, name, Some(rules)).await;
    }
}

/// Notes, once, what the rules of a source's history hide in its tables through their relatives.
pub(super) async fn examine_relatives(monitor: &Monitor, name: &str) {
    let view = monitor.view();
    let status_records = &view.status_records;
    let is_due = status_records.last_rules.get(name).is_some_and(|rules| !rules.contains_key(WITH_RELATIVES));
    if !is_due || !view.workload().share(name).has_instance() {
        return;
    }
    let Some(source) = monitor.profiles.get(name) else { return };

    let mut has_relatives = false;
    let versions = view.config_versions(name).unwrap_or_default();
    for (before, after) in versions.iter().zip(versions.iter().skip(1)) {
        // A rule that has ended since then needs no status record.
        let Some(mut late) = LateRules::between(monitor, &source, &before.config, &source.stored).await else {
            continue;
        };

        late.tables.retain(|table| table.relatives != Relatives::default());
        if late.tables.is_empty() {
            return;
        }
        has_relatives = true;

        for table in &mut late.tables {
            table.columns.iter_mut().flatten().for_each(|column| column.is_masked = false);

            let hidden = table.newly_hidden(&late.change);
            table
                .topics
                .retain(|topic| status_records.old_values.get(topic).is_none_or(|old| !hidden.is_subset(&old.hidden)));
        }
        late.keep_topics_from(monitor, after.timestamp).await;
        late.store(monitor).await;
    }

    if let Some(mut rules) = status_records.last_rules.get(name).filter(|_| has_relatives) {
        rules.insert(WITH_RELATIVES.to_owned(), true.to_string());
        status_records.share(&status_records.last_rules, name, Some(rules)).await;
    }
}

/// Resolves the placeholders of rules, if that is possible.
async fn with_values(monitor: &Monitor, rules: Config) -> Config {
    resolved(rules.clone(), RULE_KEY_PREFIXES, &monitor.herder.options.providers).await.unwrap_or(rules)
}

/// The tables in a source's offsets, and those that only its topics name. Debezium's own connectors store none.
async fn sent_tables(monitor: &Monitor, source: &Profile) -> Vec<SentTable> {
    let used = monitor.view().topics(&source.name);
    let chain = Chain::of(source);
    let routed = |topic: &str| chain.route(topic).map_or_else(|| used.clone(), |topic| vec![topic]);
    let offsets = time::timeout(LOOKUP_TIMEOUT, monitor.herder.offset_store.all(&source.name)).await;
    let offsets = offsets.ok().and_then(Result::ok).unwrap_or_default();

    let mut matched_names: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (_, offset) in &offsets {
        let Ok(FilteredTable { name: (namespace, table), filter }) = FilteredTable::deserialize(offset) else {
            continue;
        };
        matched_names.entry(format!("{namespace}.{table}")).or_default().extend(filter.names);
    }

    let mut tables = Vec::new();
    for (partition, offset) in offsets {
        // A rename leaves an empty offset under the former name.
        let Some((_, name)) = TableRecord::key(&partition).filter(|_| !offset.is_empty()) else { continue };
        let Ok(history) = History::deserialize(&offset) else { continue };
        let relatives = history.identity.as_ref().map(relatives_of).unwrap_or_default();
        let filter = history.identity.as_ref().and_then(|table| table.row_filter.as_ref());
        let rows = filter.map(|filter| filter.condition.clone()).unwrap_or_default();
        let filtered_as = matched_names.get(&name).cloned().unwrap_or_default();

        // A rule for its present name also hides what it has sent under a former one. The present topic comes last,
        // because a router may have given it the same name.
        for (former, highest) in &history.former_topics {
            let columns = sent_columns(&history, *highest);
            let relatives = relatives.clone();
            tables.push(SentTable {
                name: name.clone(),
                topics: routed(former),
                columns,
                relatives,
                rows: Condition::default(),
                filtered_as: filtered_as.clone(),
                can_resend: false,
            });
        }

        let columns = sent_columns(&history, i32::MAX);
        tables.push(SentTable {
            name,
            topics: routed(&history.topic),
            columns,
            relatives,
            rows,
            filtered_as,
            can_resend: !history.is_gone,
        });
    }

    let declared = &source.declaration;
    let known: BTreeSet<_> = tables.iter().flat_map(|table| &table.topics).chain(&declared.shared_topics).collect();
    let others: Vec<_> = used.iter().filter(|topic| !known.contains(topic)).collect();
    if let Some((prefix, delimiter)) = declared.cdc_prefix.as_ref().zip(declared.topic_delimiter.as_ref()) {
        for topic in others {
            let Some(name) = topic.strip_prefix(&format!("{prefix}{delimiter}")) else { continue };

            let name = name.replacen(delimiter, ".", 1);
            tables.push(SentTable {
                name,
                topics: vec![topic.clone()],
                columns: None,
                relatives: Relatives::default(),
                rows: Condition::default(),
                filtered_as: BTreeSet::new(),
                can_resend: false,
            });
        }
    }
    tables
}

fn relatives_of(table: &Table) -> Relatives {
    Relatives { parents: table.parents.clone(), partitioning: table.partitioning.clone() }
}

/// The columns up to the number `highest`, and the names that they may have had.
fn sent_columns(history: &History, highest: i32) -> Option<Vec<SentColumn>> {
    let table = history.identity.as_ref()?;
    let has_mask = |number: i32| table.rules.as_ref().is_some_and(|rules| rules.masks.contains_key(&number));

    let mut columns = Vec::new();
    for column in table.columns.iter().filter(|column| column.number <= highest) {
        let is_masked = column.mask.is_some() || has_mask(column.number);
        columns.push(SentColumn { name: column.name.clone(), is_masked });
    }

    let others = history.former.iter().chain(&history.announced);
    columns.extend(others.map(|name| SentColumn { name: name.clone(), is_masked: false }));
    Some(columns)
}

/// How long a topic can keep a record, as retention deletes whole segments. `None` if no limit is known.
async fn longest_retention_ms(monitor: &Monitor, topic: &str) -> Option<i64> {
    let keys = ["cleanup.policy", "retention.ms", "segment.ms"];
    let found = monitor.herder.bus.describe_topic(topic, &keys).await.ok()??;
    let value = |key: &str| found.configs.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str());
    if !value("cleanup.policy")?.contains("delete") {
        return None;
    }

    let millis = |key: &str| value(key)?.parse::<i64>().ok().filter(|ms| *ms >= 0);
    Some(millis("retention.ms")?.saturating_add(millis("segment.ms")?))
}
