//! How the announcements, end markers and truncations of a change log pass its source's transforms (invariant 23).
//!
//! A *marker* is an announcement or an end marker. It has no value, so most transforms would drop or reject it. It
//! passes only the links that choose a topic by its name, and so arrives where the rows of its table do.

use crate::{
    Outcome, Transform, aliases,
    effects::{self, FieldChange, Passage, is_truncation},
    predicate::Predicate,
};
use levada_connector_api::{Config, Result, SourceRecord, Value};
use levada_table_format::records::announced_schema;
use std::sync::Arc;

type SourceTransform = Box<dyn Transform<SourceRecord>>;

/// Whether a record is an announcement or an end marker.
pub fn is_marker(record: &SourceRecord) -> bool {
    record.value.is_null() && announced_schema(&record.headers).is_some()
}

/// The way of markers through a chain that [passes marks](crate::passes_marks).
#[derive(Clone, Debug)]
pub struct MarkerPath(Vec<Link>);

#[derive(Clone, Debug)]
struct Link {
    passage: Passage,
    fields: FieldChange,
    /// Its predicate and whether that is negated, if it depends on the topic alone.
    topic_guard: Option<(Predicate, bool)>,
}

/// What a chain does to the rows of one table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The topic that they reach.
    pub topic: Arc<str>,
    /// The most that may happen to their fields.
    pub fields: FieldChange,
}

impl MarkerPath {
    /// `None` if a link of the connector's chain blocks the marks. Runs no plugin code.
    pub fn of(config: &Config) -> Option<Self> {
        let link = |(alias, effects): (&str, effects::Effects)| {
            let topic_guard = effects::guard(config, alias).filter(|(predicate, _)| predicate.reads_only_topic());
            let link = Link { passage: effects.passage, fields: effects.fields, topic_guard };
            (link.passage != Passage::Blocked).then_some(link)
        };

        let links = aliases(config, "transforms").into_iter().zip(effects::effects(config));
        links.map(link).collect::<Option<_>>().map(Self)
    }

    /// Makes the chain of the same configuration let markers and truncations pass.
    pub fn open(&self, chain: Vec<SourceTransform>) -> Vec<SourceTransform> {
        let open = |(inner, link): (SourceTransform, &Link)| -> SourceTransform {
            Box::new(Opened { inner, passage: link.passage })
        };
        chain.into_iter().zip(&self.0).map(open).collect()
    }

    /// Follows the table with this topic through `chain`. `None` if the chain drops or rejects all its records.
    pub fn follow(&self, chain: &mut [SourceTransform], topic: &str) -> Option<Destination> {
        let mut probe = SourceRecord::new(topic, Value::Null);
        let mut fields = FieldChange::None;

        for (transform, link) in chain.iter_mut().zip(&self.0) {
            if let Some((predicate, negate)) = &link.topic_guard
                && !predicate.selects(&probe, *negate).ok()?
            {
                continue;
            }

            fields = fields.max(link.fields);
            if link.passage == Passage::Followed {
                probe = transform.apply(probe).ok()??;
            }
        }
        Some(Destination { topic: probe.topic, fields })
    }
}

/// A link that lets markers and truncations pass.
struct Opened {
    inner: SourceTransform,
    passage: Passage,
}

impl Transform<SourceRecord> for Opened {
    fn apply(&mut self, record: SourceRecord) -> Result<Option<SourceRecord>> {
        Ok(match self.step(record)? {
            Outcome::Applied(record) | Outcome::Skipped(record) => Some(record),
            Outcome::Dropped => None,
        })
    }

    fn step(&mut self, record: SourceRecord) -> Result<Outcome<SourceRecord>> {
        if self.passage == Passage::Followed {
            return self.inner.step(record);
        }
        if is_marker(&record) {
            return Ok(Outcome::Skipped(record));
        }

        // A link that reads the key or the row fails on a truncation, which has neither. If that error were tolerated, the
        // end marker would publish the old rows together with the new ones. A truncation has no value to hide.
        if is_truncation(&record) {
            return Ok(self.inner.step(record.clone()).unwrap_or(Outcome::Skipped(record)));
        }
        self.inner.step(record)
    }

    fn class(&self) -> &str {
        self.inner.class()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{chain, effects::marked_truncation, passes_marks, testing::transform};
    use levada_connector_api::{Schema, SchemaType};
    use levada_table_format::records::{DeleteLimit, RefillMark};

    const PREDICATES: &str = "predicates.orders.type=TopicNameMatches predicates.orders.pattern=.*orders \
        predicates.null.type=RecordIsTombstone predicates.header.type=HasHeaderKey predicates.header.name=h \
        predicates.java.type=com.example.Predicate";
    const ROUTER: &str = "RegexRouter regex=shop.(.*) replacement=eu.$1";
    const TABLE_ROUTER: &str = "ByLogicalTableRouter topic.regex=shop.(.*) topic.replacement=eu.$1";

    /// Each link is a class and its keys.
    fn config(links: &[&str]) -> Config {
        let aliases: Vec<_> = (0..links.len()).map(|index| format!("t{index}")).collect();
        let keys = aliases.iter().zip(links).flat_map(|(alias, link)| {
            let keys = format!("type={link}");
            keys.split_whitespace().map(|key| format!("transforms.{alias}.{key}")).collect::<Vec<_>>()
        });

        let all = keys.chain(PREDICATES.split_whitespace().map(str::to_owned));
        let all = all.chain([format!("transforms={}", aliases.join(","))]);
        all.map(|pair| pair.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())).unwrap()).collect()
    }

    fn marker(topic: &str) -> SourceRecord {
        let schema = Arc::new(Schema::structure([("id", Arc::new(Schema::new(SchemaType::Int32)))]));
        SourceRecord {
            key: Value::structure(Arc::clone(&schema), vec![Value::Int32(0)]),
            key_schema: Some(schema),
            headers: RefillMark::End(DeleteLimit::UNLIMITED).headers(),
            ..SourceRecord::new(topic, Value::Null)
        }
    }

    fn through(links: &[&str], record: SourceRecord) -> Option<SourceRecord> {
        let config = config(links);
        let mut chain = MarkerPath::of(&config).unwrap().open(chain(&config).unwrap());
        chain.iter_mut().try_fold(record, |record, link| link.apply(record).unwrap())
    }

    #[test]
    fn ordinary_links_let_the_marker_and_the_marked_truncation_reach_the_same_topic() {
        for link in [
            "MaskField$Value fields=ts_ms",
            "ReplaceField$Value exclude=transaction",
            "InsertField$Value static.field=region static.value=eu",
            "HeaderFrom$Value fields=op headers=op operation=copy",
            "HeaderFrom$Key fields=id headers=id operation=copy",
            "InsertHeader header=origin value.literal=eu",
            "DropHeaders headers=origin",
            "Filter predicate=null",
            "ExtractNewRecordState keep.truncate.events=true",
            "io.confluent.connect.transforms.TombstoneHandler behavior=fail",
        ] {
            let links = [link, &format!("{ROUTER} predicate=orders")];

            let passed = through(&links, marker("shop.orders")).unwrap();
            assert_eq!(&*passed.topic, "eu.orders", "{link}");
            assert_eq!(passed.key, marker("").key, "{link}");
            assert_eq!(passed.headers, marker("").headers, "{link}");
            assert_eq!(&*through(&links, marker("shop.items")).unwrap().topic, "shop.items", "{link}");

            let truncation = SourceRecord { topic: "shop.orders".into(), ..marked_truncation() };
            let passed = through(&links, truncation).unwrap();
            assert_eq!(&*passed.topic, "eu.orders", "{link}");
            assert_eq!(RefillMark::of(&passed.headers), Some(RefillMark::Begin), "{link}");
        }
    }

    #[test]
    fn a_link_that_may_change_keys_route_by_value_or_lose_a_truncation_blocks_the_marks() {
        for link in [
            "com.example.Unknown",
            "InsertHeader header=a value.literal=b predicate=java",
            "ValueToKey fields=op",
            "ExtractField$Key field=id",
            "HeaderFrom$Key fields=id headers=id operation=move",
            TABLE_ROUTER,
            "EventRouter",
            "TimestampRouter",
            &format!("{ROUTER} predicate=header"),
            "ExtractNewRecordState keep.truncate.events=true route.by.field=kind",
            "ExtractNewRecordState",
            "CelFilter condition=true",
            "Filter predicate=header",
            "Filter predicate=null negate=true",
            "DropHeaders headers=__levada.reload",
            "ReplaceField$Value exclude=op",
            "SetSchemaMetadata$Value schema.name=other",
        ] {
            let config = config(&[ROUTER, link]);
            assert!(MarkerPath::of(&config).is_none(), "{link}");
            assert!(!passes_marks(&effects::effects(&config)), "{link}");
        }
    }

    #[test]
    fn a_marker_gets_the_key_schema_of_the_routed_rows() {
        let passed = through(&[&format!("{TABLE_ROUTER} key.enforce.uniqueness=false")], marker("shop.orders"));
        assert_eq!(passed.unwrap().key_schema.unwrap().name.as_deref(), Some("eu.orders.Key"));
    }

    #[test]
    fn only_the_links_that_select_a_topic_count_for_its_table() {
        let follow = |links: &[&str], topic: &str| {
            let config = config(links);
            let found = MarkerPath::of(&config).unwrap().follow(&mut chain(&config).unwrap(), topic)?;
            Some((found.topic.to_string(), found.fields))
        };

        let links = [ROUTER, "ReplaceField$Value renames=a:b predicate=orders"];
        assert_eq!(follow(&links, "shop.orders"), Some(("eu.orders".to_owned(), FieldChange::Names)));
        assert_eq!(follow(&links, "shop.items"), Some(("eu.items".to_owned(), FieldChange::None)));

        let filter = ["Filter predicate=orders"];
        assert_eq!(follow(&filter, "shop.orders"), None);
        assert!(through(&filter, marker("shop.orders")).is_none());
        assert!(through(&filter, marker("shop.items")).is_some());
    }

    #[test]
    fn flattening_transforms_turn_no_announcement_into_a_delete_or_a_row() {
        let mut announcement = marker("t");
        announcement.headers.extend(RefillMark::begin(DeleteLimit::UNLIMITED));

        for class in ["ChangeRows", "PlainEvents"] {
            assert!(transform(class, &[]).unwrap().apply(announcement.clone()).unwrap().is_none(), "{class}");
        }

        let keys = [("delete.tombstone.handling.mode", "rewrite-with-tombstone"), ("add.headers", "op")];
        let passed = transform("ExtractNewRecordState", &keys).unwrap().apply(announcement.clone()).unwrap().unwrap();
        assert!(passed.value.is_null());
        assert_eq!(passed.headers, announcement.headers);
    }
}
