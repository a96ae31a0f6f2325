//! Decides which tables of which source a report concerns.
//!
//! A source knows a table by its qualified name, a sink by its topic or by its name in the target. A [`Subject`] says which
//! of these a report has, and a [`TableIndex`] resolves it for one source and one sink.

use super::report::{Report, Subject};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::OnceLock,
};

/// How one source feeds one sink.
#[derive(Clone, Debug, Default)]
pub struct Feed {
    /// The source connector.
    pub source: String,
    /// The topics that the sink has read, and the source has not written.
    pub foreign_topics: BTreeSet<String>,
    /// The sink's pattern for the names of its tables, if it has one.
    pub name_format: Option<String>,
}

/// The tables of one source, by each name under which it or one of its sinks may report them.
#[derive(Debug, Default)]
pub struct TableIndex {
    feed: Feed,
    listed: Vec<(String, Vec<String>)>,
    /// Most indexes are replaced before a report needs them.
    names: OnceLock<Names>,
}

#[derive(Debug, Default)]
struct Names {
    foreign_topics: BTreeSet<String>,
    tables: BTreeSet<String>,
    by_topic: BTreeMap<String, Vec<String>>,
    by_target_name: BTreeMap<String, Vec<String>>,
}

impl Names {
    fn of(feed: &Feed, tables: &[(String, Vec<String>)]) -> Self {
        let schemas: BTreeSet<_> = tables.iter().filter_map(|(table, _)| table.split('.').next()).collect();
        let is_one_schema = schemas.len() == 1;

        let mut index = Self { foreign_topics: feed.foreign_topics.clone(), ..Self::default() };
        for (table, topics) in tables {
            for name in target_names(table, topics, is_one_schema, feed.name_format.as_deref()) {
                index.by_target_name.entry(name).or_default().push(table.clone());
            }
            for topic in topics {
                // A user may have reset the source's list of the topics that it has written.
                index.foreign_topics.remove(topic);
                index.by_topic.entry(topic.clone()).or_default().push(table.clone());
            }
            index.tables.insert(table.clone());
        }
        index
    }
}

impl TableIndex {
    /// Each of the `tables` comes with the topics that may have its rows.
    pub fn new(feed: Feed, tables: Vec<(String, Vec<String>)>) -> Self {
        Self { feed, listed: tables, names: OnceLock::new() }
    }

    fn names(&self) -> &Names {
        self.names.get_or_init(|| Names::of(&self.feed, &self.listed))
    }

    /// The reports that concern each table, in their order.
    pub fn assign<'a>(&self, reports: impl IntoIterator<Item = &'a Report>) -> BTreeMap<&str, Vec<&'a Report>> {
        let mut assigned = BTreeMap::<_, Vec<_>>::new();

        for report in reports {
            let mut tables = BTreeSet::<&String>::new();
            for subject in &report.subjects {
                match self.resolve(subject) {
                    Some(found) => tables.extend(found),
                    // A fault that cannot be placed may be in any table (invariant 11).
                    None if report.condition.is_some() => tables.extend(&self.names().tables),
                    None => {}
                }
            }

            for table in tables {
                assigned.entry(table.as_str()).or_default().push(report);
            }
        }
        assigned
    }

    /// The tables that a target may store under this name.
    pub fn stored_as(&self, name: &str) -> &[String] {
        self.names().by_target_name.get(name).map_or(&[], Vec::as_slice)
    }

    /// The tables that a subject names. `None` if it is not known which they are.
    fn resolve(&self, subject: &Subject) -> Option<Vec<&String>> {
        match subject {
            Subject::Table { source, .. } if *source != self.feed.source => Some(Vec::new()),
            Subject::Table { name, .. } => Some(Vec::from_iter(self.names().tables.get(name))),
            Subject::Topic(topic) => Some(self.names().by_topic.get(topic).into_iter().flatten().collect()),
            Subject::Target { name, sources } => self.resolve_target(name, sources),
            Subject::AllTables => None,
        }
    }

    fn resolve_target(&self, name: &str, sources: &[String]) -> Option<Vec<&String>> {
        // Files have the name of their topic, and two sources can have tables with the same name.
        if self.names().foreign_topics.contains(name) {
            return Some(Vec::new());
        }
        if !sources.is_empty() {
            let named: Vec<_> = sources.iter().filter_map(|table| self.names().tables.get(table)).collect();

            // The names may be older than a rename.
            let of_topic = || self.names().by_topic.get(name).into_iter().flatten().collect();
            return Some(if named.is_empty() { of_topic() } else { named });
        }

        // If the sink has another source, an unknown name is probably that one's.
        let tables = self.stored_as(name);
        if tables.is_empty() && self.names().foreign_topics.is_empty() {
            return None;
        }
        Some(tables.iter().collect())
    }
}

/// The names that a target can give the copy of a table.
fn target_names(table: &str, topics: &[String], is_one_schema: bool, format: Option<&str>) -> BTreeSet<String> {
    let mut names = BTreeSet::from([table.to_owned()]);
    if let [topic] = topics {
        names.extend([topic.clone(), topic.replace('.', "_")]);
    }

    let Some((schema, name)) = table.split_once('.') else { return names };
    if let Some(format) = format {
        names.insert(format.trim().replace("${source.schema}", schema).replace("${source.table}", name));
        return names;
    }

    names.insert(format!("{schema}_{name}"));

    // The bare name is unambiguous in the default schema, or in the only one.
    if schema == "public" || is_one_schema {
        names.insert(name.to_owned());
    }
    names
}

/// Replaces the characters that a topic's name cannot have, as a CDC source does.
fn as_topic_name(name: &str) -> String {
    name.replace(|c: char| !(c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')), "_")
}

/// The topic that a CDC source gives a table before transforms. It is for a table that has no record with its topic.
pub fn usual_topic(prefix: &str, delimiter: &str, table: &str) -> String {
    as_topic_name(&format!("{prefix}{delimiter}{}", table.replacen('.', delimiter, 1)))
}

/// Whether some prefix and delimiter make `topic` the [usual one](usual_topic) of a table.
pub fn is_usual_topic(topic: &str, table: &str) -> bool {
    let table = as_topic_name(table);
    let Some((schema, name)) = table.split_once('.') else { return false };

    let around_schema = topic.strip_suffix(name).and_then(|rest| rest.rsplit_once(schema));
    around_schema.is_some_and(|(prefix, delimiter)| !delimiter.is_empty() && prefix.ends_with(delimiter))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::problem::ProblemKind;
    use levada_connector_api::TableCondition;

    /// The tables of the source `shop` that a damage with this subject concerns.
    fn damaged(subject: Subject, foreign_topics: &[&str], name_format: Option<&str>) -> String {
        let feed = Feed {
            source: "shop".to_owned(),
            foreign_topics: foreign_topics.iter().map(ToString::to_string).collect(),
            name_format: name_format.map(str::to_owned),
        };
        let tables = ["public.a", "sales.a"].map(|table| (table.to_owned(), vec![format!("shop.{table}")]));
        let report = Report {
            subjects: vec![subject],
            condition: Some(TableCondition::Damaged),
            ..Report::of_connector(ProblemKind::Reported.with(String::new()))
        };

        let index = TableIndex::new(feed, tables.into());
        index.assign([&report]).into_keys().collect::<Vec<_>>().join(" ")
    }

    fn target(name: &str, sources: &[&str]) -> Subject {
        Subject::Target { name: name.to_owned(), sources: sources.iter().map(ToString::to_string).collect() }
    }

    #[test]
    fn each_name_of_a_table_leads_to_it() {
        assert_eq!(damaged(Subject::Topic("shop.sales.a".to_owned()), &[], None), "sales.a");
        assert_eq!(damaged(target("a", &[]), &[], None), "public.a");
        assert_eq!(damaged(target("sales_a", &[]), &[], None), "sales.a");
        assert_eq!(damaged(target("a_sales", &[]), &[], Some("${source.table}_${source.schema}")), "sales.a");
        assert_eq!(damaged(target("a", &["sales.a"]), &[], None), "sales.a");
    }

    #[test]
    fn damage_in_an_unknown_table_concerns_all_tables() {
        assert_eq!(damaged(target("unknown", &[]), &[], None), "public.a sales.a");
        assert_eq!(damaged(Subject::AllTables, &["crm.public.a"], None), "public.a sales.a");
    }

    #[test]
    fn the_tables_of_another_source_concern_none() {
        let of_crm = Subject::Table { source: "crm".to_owned(), name: "public.a".to_owned() };

        for subject in [of_crm, target("crm.public.a", &["public.a"]), target("unknown", &[])] {
            assert_eq!(damaged(subject, &["crm.public.a"], None), "");
        }
    }

    #[test]
    fn a_usual_topic_has_any_delimiter() {
        assert_eq!(usual_topic("shop", "__", "public.a b"), "shop__public__a_b");

        for delimiter in [".", "_", "--"] {
            let topic = usual_topic("shop", delimiter, "public.a");
            assert!(is_usual_topic(&topic, "public.a"));
            assert!(!is_usual_topic(&topic, "ublic.a"));
        }
    }
}
