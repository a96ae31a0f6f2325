//! Whether a chain treats the topic that a renamed table has kept like the topic of its new name. Runs no plugin code.
//!
//! A link that depends on the topic alone is run on both names. Any other one is judged by the words in its keys, so an
//! expression that only may read a name counts as a difference.

use crate::{
    Class, ConnectRecord, aliases, below,
    effects::{self, simple_name},
    find,
    predicate::Predicate,
};
use levada_connector_api::{Config, SourceRecord, Value};
use levada_java_compat::regex::JavaRegex;
use std::collections::BTreeSet;

/// Each router with a predicate on the records can double the routes (invariant 9).
const MAX_ROUTES: usize = 16;

/// The topic that a table has, and the one that its present name would have.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPair {
    /// The topic that the table has.
    pub kept: String,
    /// The topic of its present name.
    pub named: String,
}

/// Which topic of a [`TopicPair`] a key matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Matched {
    /// The key applies to the table, and would not under its present name.
    OnlyKept,
    /// The key is meant for the table's present name, and misses its records.
    OnlyNamed,
    /// The key may treat them differently in another way.
    Unknown,
}

impl Matched {
    /// `None` if both topics match, or neither.
    pub fn of(matches_kept: bool, matches_named: bool) -> Option<Self> {
        match (matches_kept, matches_named) {
            (true, false) => Some(Self::OnlyKept),
            (false, true) => Some(Self::OnlyNamed),
            _ => None,
        }
    }
}

/// A key that does not treat both topics alike.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Difference {
    /// The connector's key.
    pub key: String,
    /// Which topic it matches.
    pub matched: Matched,
    /// The topics as that key gets them.
    pub topics: TopicPair,
}

impl Difference {
    /// The difference that `key` makes between these `topics`.
    pub fn new(key: impl Into<String>, matched: Matched, topics: &TopicPair) -> Self {
        Self { key: key.into(), matched, topics: topics.clone() }
    }
}

/// The parts of its name that a rename changes in a table's events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RenamedParts {
    table: bool,
    /// In MySQL, that is the database.
    schema: bool,
}

impl RenamedParts {
    /// Takes the topics before transforms. Both parts count if the topics do not show which has changed.
    pub fn of(topics: &TopicPair, delimiter: &str) -> Self {
        let is_plain = |topic: &str| topic.matches(delimiter).count() == 2;

        match (topics.kept.rsplit_once(delimiter), topics.named.rsplit_once(delimiter)) {
            (Some(kept), Some(named)) if is_plain(&topics.kept) && is_plain(&topics.named) => {
                Self { table: kept.1 != named.1, schema: kept.0 != named.0 }
            }
            _ => Self { table: true, schema: true },
        }
    }

    /// The fields of an event's `source` that have other values afterwards.
    pub fn fields(self) -> impl Iterator<Item = &'static str> {
        let all = [("table", self.table), ("schema", self.schema), ("db", self.schema)];
        all.into_iter().filter_map(|(field, is_renamed)| is_renamed.then_some(field))
    }

    /// Whether an expression or a path may read one of those fields, also in a flattened event.
    pub fn are_read_by(self, text: &str) -> bool {
        let has_source = has_word(text, "source");
        self.fields().any(|field| (has_source && has_word(text, field)) || text.contains(&format!("__{field}")))
    }
}

/// How the chains so far treat a renamed table.
#[derive(Clone, Debug)]
pub struct RenameComparison {
    /// What the rename changes in the events.
    pub parts: RenamedParts,
    /// The topics that its records may have by now. Empty if the links drop them under both names.
    pub routes: BTreeSet<TopicPair>,
    /// The keys that treat the names differently.
    pub differences: Vec<Difference>,
    /// Whether a link has copied the table's name or topic to a place that any later field name may stand for.
    pub is_name_copied: bool,
}

/// Which records of a topic a link gets.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Share {
    All,
    Some,
    None,
}

impl RenameComparison {
    /// Begins with the topics before transforms.
    pub fn new(topics: TopicPair, delimiter: &str) -> Self {
        let parts = RenamedParts::of(&topics, delimiter);
        Self { parts, routes: [topics].into(), differences: Vec::new(), is_name_copied: false }
    }

    /// Follows the routes through a connector's chain. A link that makes a difference leaves them as they are.
    pub fn follow(&mut self, config: &Config) {
        for alias in aliases(config, "transforms") {
            for topics in std::mem::take(&mut self.routes) {
                match self.pass(config, alias, &topics) {
                    Ok(routes) if self.routes.len() + routes.len() <= MAX_ROUTES => self.routes.extend(routes),
                    Ok(_) => self.differences.push(Difference::new("transforms", Matched::Unknown, &topics)),
                    Err(difference) => {
                        self.differences.push(difference);
                        self.routes.insert(topics);
                    }
                }
            }
        }
    }

    /// The topics that records may have after one link.
    fn pass(&mut self, config: &Config, alias: &str, topics: &TopicPair) -> Result<Vec<TopicPair>, Difference> {
        let prefix = format!("transforms.{alias}.");
        let own = below(config, &prefix);

        let share = self.share(config, alias, topics)?;
        if share == Share::None {
            return Ok(vec![topics.clone()]);
        }

        let class = own.get("type").and_then(|name| find(name.trim()));
        let class = class.ok_or_else(|| Difference::new(format!("{prefix}type"), Matched::Unknown, topics))?;
        let routed = self.apply(&class, &own, topics);
        let routed = routed.map_err(|(key, matched)| Difference::new(format!("{prefix}{key}"), matched, topics))?;

        Ok(routed.into_iter().chain((share == Share::Some).then(|| topics.clone())).collect())
    }

    /// Applies the predicate of a link.
    fn share(&self, config: &Config, alias: &str, topics: &TopicPair) -> Result<Share, Difference> {
        let name = config.get(&format!("transforms.{alias}.predicate")).map_or("", |name| name.trim());
        if name.is_empty() {
            return Ok(Share::All);
        }

        let difference = |key: &str, matched| Difference::new(format!("predicates.{name}.{key}"), matched, topics);
        let (predicate, negate) = effects::guard(config, alias).ok_or_else(|| difference("type", Matched::Unknown))?;
        let condition = config.get(&format!("predicates.{name}.condition")).map_or("", String::as_str);

        let key = match &predicate {
            Predicate::TopicNameMatches(_) => "pattern",
            Predicate::Cel(..) if reads_only_topic(condition) => "condition",
            Predicate::Cel(..) if self.may_read_name(condition) => {
                return Err(difference("condition", Matched::Unknown));
            }
            _ => return Ok(Share::Some),
        };

        let test = |topic: &str| predicate.test(&probe(topic)).map_err(|_| difference(key, Matched::Unknown));
        let matches_kept = test(&topics.kept)?;
        match Matched::of(matches_kept, test(&topics.named)?) {
            None => Ok(if matches_kept == negate { Share::None } else { Share::All }),
            Some(matched) if predicate.reads_only_topic() => Err(difference(key, matched)),
            // An expression may be true for all topics except the one that it names.
            Some(_) => Err(difference(key, Matched::Unknown)),
        }
    }

    /// The topics after a built-in class with its `own` keys, or `None` if it drops the records. The error has one of those keys.
    fn apply(
        &mut self,
        class: &Class,
        own: &Config,
        topics: &TopicPair,
    ) -> Result<Option<TopicPair>, (&'static str, Matched)> {
        let value = |key: &str| own.get(key).map_or("", |value| value.trim());
        let unchanged = Ok(Some(topics.clone()));
        let name = simple_name(class);

        // A router, and Debezium's classes with scripts, select their topics themselves.
        let scope = if name == "RegexRouter" { "regex" } else { "topic.regex" };
        if !value(scope).is_empty() {
            let pattern = JavaRegex::new(value(scope)).map_err(|_| (scope, Matched::Unknown))?;
            let [kept, named] = [&topics.kept, &topics.named].map(|topic| pattern.matches(topic).unwrap_or(false));

            match Matched::of(kept, named) {
                Some(matched) => return Err((scope, matched)),
                None if !kept => return unchanged,
                None => {}
            }
        }

        let expression_key = match name {
            "RegexRouter" | "ByLogicalTableRouter" | "TimestampRouter" => {
                return run(class, own, topics).map_err(|matched| ("type", matched));
            }
            "Filter" if class.name.starts_with("org.apache.") => return Ok(None),
            "Filter" if class.name.starts_with("io.confluent.") => "filter.condition",
            "Filter" | "CelFilter" => "condition",
            "CelRoute" => "topic",
            "ContentBasedRouter" => "topic.expression",
            _ => return if self.depends_on_name(name, own) { Err(("type", Matched::Unknown)) } else { unchanged },
        };

        let expression = value(expression_key);
        let is_script = expression_key != "filter.condition";
        if is_script && reads_only_topic(expression) {
            // An expression can choose between unrelated topics.
            let is_alike = |routed: &TopicPair| {
                routed.kept == routed.named || routed.kept.replace(&topics.kept, &topics.named) == routed.named
            };
            let routed = run(class, own, topics).ok().filter(|routed| routed.as_ref().is_none_or(is_alike));
            return routed.ok_or((expression_key, Matched::Unknown));
        }

        if self.may_read_name(expression) { Err((expression_key, Matched::Unknown)) } else { unchanged }
    }

    /// Whether a class without a single expression may decide by the name. Also notes whether it copies that.
    fn depends_on_name(&mut self, class: &str, own: &Config) -> bool {
        let value = |key: &str| own.get(key).map_or("", |value| value.trim());
        let settings = || own.iter().filter(|(key, _)| *key != "type" && *key != "predicate").map(|(_, value)| value);

        let adds = |key: &str| self.parts.fields().any(|field| has_word(value(key), field));
        let copies = adds("add.fields")
            || adds("add.headers")
            || !value("topic.field").is_empty()
            || matches!(class, "DebeziumTransform" | "KafkaMetadataTransform")
            || settings().any(|text| self.parts.are_read_by(text));

        let decides = matches!(class, "CelSet" | "EventRouter" | "ExtractTopic" | "FilterByFieldValue");
        let route = value("route.by.field");
        let depends = (decides && settings().any(|text| self.may_read_name(text)))
            || (!route.is_empty() && (copies || self.may_read_name(route)));

        self.is_name_copied |= copies;
        depends
    }

    fn may_read_name(&self, text: &str) -> bool {
        self.is_name_copied || has_word(text, "topic") || self.parts.are_read_by(text)
    }
}

fn has_word(text: &str, word: &str) -> bool {
    text.split(|c: char| !c.is_ascii_alphanumeric()).any(|own| own == word)
}

/// Whether the topic is the only variable of an expression.
fn reads_only_topic(expression: &str) -> bool {
    let others = ["key", "value", "header", "headers", "partition", "timestamp"];
    has_word(expression, "topic") && !others.iter().any(|variable| has_word(expression, variable))
}

/// A record that is no tombstone.
fn probe(topic: &str) -> SourceRecord {
    let mut record = SourceRecord::new(topic, Value::string("row"));
    record.set_timestamp(Some(0));
    record
}

/// Runs a class on both topics. `None` if it drops both.
fn run(class: &Class, own: &Config, topics: &TopicPair) -> Result<Option<TopicPair>, Matched> {
    let mut transform = class.source(own).map_err(|_| Matched::Unknown)?;
    let [kept, named] = [&topics.kept, &topics.named].map(|topic| transform.apply(probe(topic)));

    match (kept, named) {
        (Ok(Some(kept)), Ok(Some(named))) => {
            Ok(Some(TopicPair { kept: kept.topic.to_string(), named: named.topic.to_string() }))
        }
        (Ok(None), Ok(None)) => Ok(None),
        _ => Err(Matched::Unknown),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEPT: &str = "shop.public.invoices";
    const RENAMED: &str = "shop.public.bills";
    const MOVED: &str = "shop.hr.invoices";

    const PREDICATES: &str = "predicates.hr.type=TopicNameMatches predicates.hr.pattern=.*[.]hr[.].* \
        predicates.bare.type=TopicNameMatches predicates.bare.pattern=bills \
        predicates.cel.type=CelPredicate predicates.cel.condition=topic.startsWith('shop.public.') \
        predicates.null.type=RecordIsTombstone predicates.java.type=com.example.Predicate";
    const STRIP: &str = "RegexRouter regex=shop[.].*[.](.*) replacement=$1";

    /// Each link is a class and its keys.
    fn compare(links: &[&str], named: &str) -> RenameComparison {
        let mut pairs: Vec<_> = PREDICATES.split_whitespace().map(str::to_owned).collect();
        for (index, link) in links.iter().enumerate() {
            pairs.extend(format!("type={link}").split_whitespace().map(|key| format!("transforms.{index}.{key}")));
        }
        let aliases: Vec<_> = (0..links.len()).map(|index| index.to_string()).collect();
        pairs.push(format!("transforms={}", aliases.join(",")));

        let config = pairs.iter().map(|pair| pair.split_once('=').unwrap());
        let mut comparison = RenameComparison::new(TopicPair { kept: KEPT.into(), named: named.into() }, ".");
        comparison.follow(&config.map(|(key, value)| (key.to_owned(), value.to_owned())).collect());
        comparison
    }

    fn differences(links: &[&str], named: &str) -> Vec<(String, Matched)> {
        compare(links, named).differences.into_iter().map(|found| (found.key, found.matched)).collect()
    }

    #[test]
    fn ordinary_links_treat_both_names_alike() {
        for link in [
            "ChangeRows keyless.old.rows=true",
            "MaskField$Value fields=ssn predicate=hr",
            "MaskField$Value fields=ssn predicate=cel",
            "com.example.Unknown predicate=hr",
            "CelFilter condition=value.after.total>0",
            "CelFilter condition=value.source.schema=='public'",
            "CelRoute topic='eu.'+topic",
            "ExtractNewRecordState add.fields=op,table",
            "TimestampRouter",
            STRIP,
        ] {
            assert_eq!(differences(&[link], RENAMED), [], "{link}");
        }
    }

    #[test]
    fn a_pattern_that_matches_one_name_is_a_difference_also_after_a_router() {
        let found = |key: &str, matched| [(key.to_owned(), matched)];
        let public = "RegexRouter regex=shop.public.(.*) replacement=$1";

        assert_eq!(differences(&[public], MOVED), found("transforms.0.regex", Matched::OnlyKept));
        assert_eq!(differences(&["Filter predicate=hr"], MOVED), found("predicates.hr.pattern", Matched::OnlyNamed));
        assert_eq!(differences(&["Filter predicate=cel"], MOVED), found("predicates.cel.condition", Matched::Unknown));

        for router in [STRIP, &format!("{STRIP} predicate=null negate=true")] {
            let links = [router, "MaskField$Value fields=ssn predicate=bare"];
            assert_eq!(differences(&links, RENAMED), found("predicates.bare.pattern", Matched::OnlyNamed));
        }
    }

    #[test]
    fn a_link_that_may_decide_by_the_name_is_a_difference() {
        for links in [
            &["com.example.Unknown"][..],
            &["MaskField$Value fields=ssn predicate=java"],
            &["CelFilter condition=value.source.table!='bills'"],
            &["CelFilter condition=topic!='shop.public.bills'"],
            &["CelFilter condition=topic==value.after.kind"],
            &["CelRoute topic=topic.endsWith('bills')?'a':'b'"],
            &["io.confluent.connect.transforms.ExtractTopic$Value field=__table"],
            &["ExtractNewRecordState add.fields=table:origin", "CelFilter condition=value.__origin!='bills'"],
        ] {
            let matched: Vec<_> = differences(links, RENAMED).into_iter().map(|(_, matched)| matched).collect();
            assert_eq!(matched, [Matched::Unknown], "{links:?}");
        }
    }

    #[test]
    fn the_routes_are_those_of_the_records() {
        let routed = TopicPair { kept: "invoices".to_owned(), named: "bills".to_owned() };

        assert_eq!(compare(&[STRIP], RENAMED).routes, [routed].into());
        assert!(compare(&["Filter predicate=hr negate=true"], RENAMED).routes.is_empty());
    }
}
