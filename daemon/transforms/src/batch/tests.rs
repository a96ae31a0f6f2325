//! Chains that mix built-in classes with those of plugins.

use crate::{Chained, Outcome as StepOutcome, Transform, chain_with_plugins, testing::config};
use levada_connector_api::{
    Bytes, Config, ConfigDef, Result, SinkRecord, SourceRecord, TimestampType, Value,
    abi::stage::{BatchRecord, Outcome, RawStage, StageClass, StageInfo, StageKind, StageRequest, write_outcomes},
};
use std::sync::Arc;

/// As a predicate it is true of the topic `yes`. As a transform it moves a record, and tries to change its position.
struct Plugin(StageKind);

impl RawStage for Plugin {
    fn apply(&mut self, batch: &[u8]) -> Result<Bytes> {
        let outcome = |record: SinkRecord| match self.0 {
            StageKind::Predicate if &*record.topic == "yes" => Outcome::Unchanged,
            StageKind::Predicate => Outcome::Dropped,
            _ => Outcome::Changed(SinkRecord {
                topic: "moved".into(),
                partition: 9,
                offset: 9,
                original_topic: None,
                ..record
            }),
        };
        let records = SinkRecord::read_batch(Bytes::copy_from_slice(batch))?;
        write_outcomes(records.into_iter().map(outcome).collect()).map(Bytes::from)
    }
}

/// Every name is a plugin's class.
fn chain<R: Chained>(keys: &[(&str, &str)]) -> Vec<Box<dyn Transform<R>>> {
    let find = |kind, name: &str| {
        let (class, version) = (name.to_owned(), String::new());
        let info = StageInfo { kind, class, aliases: Vec::new(), version, config_def: ConfigDef::default() };
        let open = |_: &Config, request: &StageRequest| -> Result<Box<dyn RawStage>> {
            assert!(request.config.keys().all(|key| key == "own"), "{:?}", request.config);
            Ok(Box::new(Plugin(request.kind)))
        };
        Some(StageClass { info, open: Arc::new(open) })
    };
    chain_with_plugins(&config(keys), &find).unwrap()
}

fn sink_record(topic: &str) -> SinkRecord {
    SinkRecord {
        topic: topic.into(),
        partition: 1,
        offset: 2,
        key_schema: None,
        key: Value::Null,
        value_schema: None,
        value: Value::Int8(1),
        timestamp: 3,
        timestamp_type: TimestampType::CreateTime,
        headers: Vec::new().into(),
        original_topic: None,
    }
}

#[test]
fn built_in_classes_win_and_keep_the_per_record_path() {
    let mut links = chain::<SourceRecord>(&[
        ("transforms", "a"),
        ("transforms.a.type", "Filter"),
        ("transforms.a.predicate", "p"),
        ("predicates.p.type", "RecordIsTombstone"),
    ]);
    assert!(links[0].as_batch_link().is_none());
}

#[test]
fn a_plugin_cannot_change_the_position_of_a_sink_record() {
    let mut links =
        chain::<SinkRecord>(&[("transforms", "a"), ("transforms.a.type", "x.Move"), ("transforms.a.own", "1")]);
    let routed = SinkRecord { original_topic: Some("first".into()), ..sink_record("second") };
    for (input, original) in [(sink_record("in"), "in"), (routed, "first")] {
        let moved = links[0].apply(input).unwrap().unwrap();
        assert_eq!(
            (&*moved.topic, &**moved.original_topic(), moved.partition, moved.offset),
            ("moved", original, 1, 2)
        );
    }
}

#[test]
fn either_kind_of_predicate_guards_either_kind_of_transform() {
    for (transform, predicate) in [("x.Move", "x.IsYes"), ("x.Move", "TopicNameMatches"), ("Filter", "x.IsYes")] {
        for (negate, topic, is_selected) in
            [("false", "yes", true), ("false", "no", false), ("true", "yes", false), ("true", "no", true)]
        {
            let own = if predicate == "x.IsYes" { "predicates.p.own" } else { "predicates.p.pattern" };
            let mut links = chain::<SinkRecord>(&[
                ("transforms", "a"),
                ("transforms.a.type", transform),
                ("transforms.a.predicate", "p"),
                ("transforms.a.negate", negate),
                ("predicates.p.type", predicate),
                (own, "yes"),
            ]);
            assert!(links[0].as_batch_link().is_some());
            let is_skipped = matches!(links[0].step(sink_record(topic)).unwrap(), StepOutcome::Skipped(_));
            assert_eq!(is_skipped, !is_selected, "{transform} {predicate} {negate} {topic}");
        }
    }
}
