//! Previews of a scripted source and sink over an in-memory log.

use super::{Node, PreviewError, Request, Slots, offline, slots::SLOTS};
use crate::{
    plugin::{Factory, Plugin, Registry},
    schemas::{SchemaRegistry, for_converters},
    task::AbandonedThreads,
    testing::{MemoryBus, eventually},
    validate::Converters,
    worker::{PluginCalls, WorkerOptions},
};
use levada_bus::{Bus, BusAdmin, NewTopic, WriteRecord};
use levada_connector_api::{
    Config, ConfigDef, ConnectorContext, ConnectorError, ConnectorInfo, ConnectorKind, PlannedWrite, PreviewLimits,
    Result, Schema, SchemaType, SinkConnector, SinkRecord, SinkTask, SourceConnector, SourceRecord, SourceTask, Value,
};
use levada_env::time::Duration;
use serde_json::{Value as Json, json};
use std::sync::Arc;

/// Its key `script` selects what its preview does.
struct Scripted(Arc<tokio::sync::RwLock<()>>);

impl SourceConnector for Scripted {
    fn info(&self) -> ConnectorInfo {
        ConnectorInfo::new("Source", ConnectorKind::Source, "1", ConfigDef::default())
    }

    fn start(&mut self, _: ConnectorContext, _: Config) -> Result<()> {
        unreachable!("a preview starts nothing")
    }

    fn task_configs(&self, _: usize) -> Result<Vec<Config>> {
        unreachable!("a preview starts nothing")
    }

    fn task(&self) -> Box<dyn SourceTask> {
        unreachable!("a preview starts nothing")
    }

    fn preview(&self, config: &Config, _: &PreviewLimits) -> Result<Option<Vec<SourceRecord>>> {
        let record = |text: &str| SourceRecord {
            value_schema: Some(Arc::new(Schema::new(SchemaType::String))),
            ..SourceRecord::new("t", Value::string(text))
        };
        match config.get("script").map_or("", String::as_str) {
            "panic" => panic!("scripted"),
            "hang" => drop(self.0.blocking_read()),
            "fail" => return Err(ConnectorError::fatal(format!("wrong password {}", config["db.password"]))),
            "large" => return Ok(Some(vec![record(&"x".repeat(1 << 20)); 5])),
            "many" => return Ok(Some(vec![record("a"); 50])),
            _ => {}
        }
        Ok(None)
    }
}

impl SinkConnector for Scripted {
    fn info(&self) -> ConnectorInfo {
        ConnectorInfo::new("Sink", ConnectorKind::Sink, "1", ConfigDef::default())
    }

    fn start(&mut self, _: ConnectorContext, _: Config) -> Result<()> {
        unreachable!("a preview starts nothing")
    }

    fn task_configs(&self, _: usize) -> Result<Vec<Config>> {
        unreachable!("a preview starts nothing")
    }

    fn task(&self) -> Box<dyn SinkTask> {
        unreachable!("a preview starts nothing")
    }

    fn preview(&self, _: &Config, records: &[SinkRecord], _: &PreviewLimits) -> Result<Option<Vec<PlannedWrite>>> {
        let write =
            |(index, record): (usize, &SinkRecord)| PlannedWrite::new(vec![index], record.offset.to_string(), "");
        Ok(Some(records.iter().enumerate().map(write).collect()))
    }
}

struct AnyConverter;

impl Converters for AnyConverter {
    fn converter(&self, _: &str) -> Option<ConfigDef> {
        Some(ConfigDef::default())
    }

    fn list(&self) -> Vec<(String, &'static str)> {
        Vec::new()
    }

    fn header_converter(&self, _: &str) -> Option<ConfigDef> {
        Some(ConfigDef::default())
    }
}

struct Fixture {
    bus: Arc<MemoryBus>,
    gate: Arc<tokio::sync::RwLock<()>>,
    slots: Slots,
    abandoned: Arc<AbandonedThreads>,
    timeout: Duration,
}

impl Fixture {
    fn new() -> Self {
        let (abandoned, timeout) = (Arc::new(AbandonedThreads::new(1)), Duration::from_secs(60));
        Self { bus: MemoryBus::new(), gate: Arc::default(), slots: Slots::default(), abandoned, timeout }
    }

    async fn preview(&self, class: &str, keys: &[(&str, &str)], input: Option<Json>) -> Result<Json, PreviewError> {
        let gate = Arc::clone(&self.gate);
        let create = move || Scripted(Arc::clone(&gate));
        let mut plugins = Registry::default();
        for (info, factory) in [
            (SourceConnector::info(&create()), Factory::source(create.clone())),
            (SinkConnector::info(&create()), Factory::sink(create.clone())),
        ] {
            plugins.add(Plugin::built_in(info, factory));
        }
        let schemas = Arc::new(SchemaRegistry::new(self.bus.clone(), 1));
        let node = Node {
            source_state: Config::new(),
            is_stored: false,
            plugins: Arc::new(plugins),
            converters: Arc::new(AnyConverter),
            options: Arc::new(WorkerOptions::default()),
            bus: self.bus.clone(),
            schemas: for_converters(schemas, tokio::runtime::Handle::current()),
        };
        let common = [
            ("name", "p"),
            ("connector.class", class),
            ("key.converter", "StringConverter"),
            ("value.converter", "JsonConverter"),
            ("value.converter.schemas.enable", "false"),
        ];
        let config = common.iter().chain(keys).map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned())));
        let input = input.map(|input| input.as_array().unwrap().clone());
        let request = Request { config: config.collect(), limit: None, input };
        let calls = PluginCalls::new(Arc::clone(&self.abandoned), self.timeout);
        Ok(json!(self.slots.run(&calls, node, request).await?))
    }
}

/// Drops tombstones, then casts `n`.
const CHAIN: [(&str, &str); 7] = [
    ("transforms", "drop,cast"),
    ("transforms.drop.type", "org.apache.kafka.connect.transforms.Filter"),
    ("transforms.drop.predicate", "null"),
    ("predicates", "null"),
    ("predicates.null.type", "RecordIsTombstone"),
    ("transforms.cast.type", "Cast$Value"),
    ("transforms.cast.spec", "n:int64"),
];

fn column(list: &Json, name: &str) -> Json {
    list.as_array().unwrap().iter().map(|item| item[name].clone()).collect()
}

fn run_offline(keys: &[(&str, &str)], input: Json) -> Result<Json, PreviewError> {
    let config = keys.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    offline(&config, input.as_array().unwrap())
}

#[test]
fn reports_the_outcome_of_each_transform() {
    let input = json!([{"value": {"n": "1"}}, {"value": {"n": 2}}, {"value": null}, {"value": {"n": "x"}}]);
    let preview = run_offline(&CHAIN, input).unwrap();
    let records = preview["records"].as_array().unwrap();
    let outcomes: Json = records.iter().map(|record| column(&record["steps"], "outcome")).collect();
    assert_eq!(outcomes, json!([["skipped", "changed"], ["skipped", "unchanged"], ["dropped"], ["skipped", "failed"]]));
    assert_eq!(records[0]["output"]["value"], json!({"n": 1}));
    assert!(records[3]["error"].is_string() && records[3]["output"].is_null() && records[2]["error"].is_null());
}

#[test]
fn a_sample_in_an_envelope_has_a_schema() {
    let schema =
        json!({"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}});
    let preview = run_offline(&[], json!([{"value": {"schema": schema, "payload": "BNI="}}])).unwrap();
    assert_eq!(preview["records"][0]["input"]["value"].to_string(), "12.34");
}

#[test]
fn rejects_invalid_samples_and_chains() {
    for (keys, input, expected) in [
        (&[][..], json!([{"value": 1}, {"id": 1}]), "input record 2: \"value\" is missing"),
        (&[], json!([{"value": 1, "vaule": 1}]), "unknown field `vaule`"),
        (&[], json!([{"value": 1, "partition": -1}]), "\"partition\" must be"),
        (&[("transforms", "a"), ("transforms.a.type", "None")], json!([]), "transforms.a.type"),
    ] {
        let error = run_offline(keys, input).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn a_sink_reads_its_topics_and_creates_none() {
    let fixture = Fixture::new();
    fixture.bus.create_topic(NewTopic { name: "t".to_owned(), ..NewTopic::default() }).await.unwrap();
    let record =
        |value: Option<&'static str>| WriteRecord { partition: None, key: "k".into(), value: value.map(Into::into) };
    fixture.bus.write("t", [None, Some("{oops"), Some(r#"{"n":"7"}"#)].map(record).into()).await.unwrap();
    let preview = fixture.preview("Sink", &[&CHAIN[..], &[("topics", "t,none")]].concat(), None).await.unwrap();
    assert_eq!(preview["notes"], json!(["topic none does not exist"]));
    assert_eq!(preview["records"][1]["input"]["value"], "{oops");
    assert!(preview["records"][1]["error"].as_str().unwrap().starts_with("value.converter: "));
    assert_eq!(preview["writes"], json!([{"records": [2], "target": "2", "detail": "", "error": null}]));
    assert_eq!(fixture.bus.topics(), ["t"]);
    let error = fixture.preview("Sink", &[("topics", "connect-configs")], None).await.unwrap_err();
    assert!(error.to_string().contains("no sink may read it"), "{error}");
}

#[tokio::test]
async fn a_source_that_cannot_preview_says_so_and_takes_samples() {
    let fixture = Fixture::new();
    let preview = fixture.preview("Source", &[], None).await.unwrap();
    assert!(preview["notes"][0].as_str().unwrap().starts_with("Source cannot preview"), "{preview}");
    let input = json!([{"topic": "a", "key": "k", "value": [1]}, {"topic": "connect-offsets", "value": 1}]);
    let preview = fixture.preview("Source", &[], Some(input)).await.unwrap();
    assert_eq!(
        preview["writes"],
        json!([{"records": [0], "target": "a", "detail": "key: k\nvalue: [1]", "error": null}])
    );
    assert!(preview["records"][1]["error"].as_str().unwrap().contains("reserved"));
}

#[tokio::test]
async fn registers_no_schema() {
    let fixture = Fixture::new();
    for class in ["AvroConverter", "JsonSchemaConverter", "ProtobufConverter"] {
        let schema = json!({"type": "struct", "name": "a.B", "fields": [{"field": "n", "type": "int32"}]});
        let input = json!([{"value": {"schema": schema, "payload": {"n": 1}}}]);
        let preview = fixture.preview("Source", &[("value.converter", class)], Some(input)).await.unwrap();
        assert_eq!(column(&preview["writes"], "records"), json!([[0]]), "{preview}");
    }
    assert!(fixture.bus.topics().is_empty());
}

#[tokio::test]
async fn stops_at_the_limits() {
    let fixture = Fixture::new();
    let preview = fixture.preview("Source", &[("script", "many")], None).await.unwrap();
    assert_eq!((preview["records"].as_array().unwrap().len(), &preview["truncated"]), (10, &json!(false)));
    let preview = fixture.preview("Source", &[("script", "large")], None).await.unwrap();
    assert_eq!((preview["records"].as_array().unwrap().len(), &preview["truncated"]), (1, &json!(true)));
}

#[tokio::test]
async fn hides_secrets_in_records_writes_and_errors() {
    let (fixture, secret) = (Fixture::new(), "8472615093");
    let input = json!([{
        "topic": secret, "key": secret, "value": {secret: [8472615093_i64]}, "headers": [{"key": secret, "value": secret}],
    }]);
    let keys = [&CHAIN[..], &[("db.password", secret), ("script", "fail")]].concat();
    let shown = fixture.preview("Source", &keys, Some(input)).await.unwrap().to_string();
    assert!(shown.contains("[hidden]") && !shown.contains(secret), "{shown}");
    let error = fixture.preview("Source", &keys, None).await.unwrap_err();
    assert_eq!(error, PreviewError::Failed("wrong password [hidden]".to_owned()));
}

#[tokio::test]
async fn a_panic_or_a_hang_fails_only_the_preview() {
    let mut fixture = Fixture::new();
    let error = fixture.preview("Source", &[("script", "panic")], None).await.unwrap_err();
    assert_eq!(error, PreviewError::Failed("preview panicked: scripted".to_owned()));
    let closed = Arc::clone(&fixture.gate).write_owned().await;
    fixture.timeout = Duration::from_millis(10);
    for _ in 0..SLOTS {
        let error = fixture.preview("Source", &[("script", "hang")], None).await.unwrap_err();
        assert!(error.to_string().contains("did not return"), "{error}");
    }
    assert_eq!(fixture.preview("Source", &[], None).await, Err(PreviewError::Busy));
    assert_eq!(fixture.abandoned.count(), 0);
    drop(closed);
    eventually(|| Arc::strong_count(&fixture.gate) == 1).await;
    fixture.timeout = Duration::from_secs(60);
    assert!(fixture.preview("Source", &[], None).await.is_ok());
}
