//! Confluent's transforms, as its documentation describes them.

use crate::testing::{record, transform};
use levada_connector_api::{Header, Result, SourceRecord, Value};
use serde_json::json;

fn apply(class: &str, keys: &[(&str, &str)], record: SourceRecord) -> Result<Option<SourceRecord>> {
    transform(&format!("io.confluent.connect.transforms.{class}"), keys)?.apply(record)
}

fn order() -> SourceRecord {
    record(
        &json!({"n": 5, "s": "Plaza 1", "none": null, "key": {"nested": "a"}, "items": [{"q": 1}, {"q": 2.5}], "a b": true}),
    )
}

fn tombstone() -> SourceRecord {
    SourceRecord::new("in", Value::Null)
}

#[test]
fn filter_evaluates_json_paths() {
    for (condition, expected) in [
        ("$[?(@.n > 4)]", true),
        ("$.[?(@.n >= 5.5)]", false),
        ("$[?(@.n == '5' && @['a b'] == true)]", true),
        (r#"$.key[?(@.nested == "b" || @.nested == "a")]"#, true),
        ("$[?(@.s =~ /.*plaza.*/i)]", true),
        ("$[?(@.s =~ /Plaza/)]", false),
        ("$[?(@.n in [1, 5] && @.key.nested nin ['x'])]", true),
        ("$[?(!(@.n < 3) && (@.none == null))]", true),
        ("$.items[?(@.q > 2)]", true),
        ("$.items[?(@.q > $.n)]", false),
        ("$[?(@.items[1].q == 2.50)]", true),
        ("$[?(@.key)]", true),
        ("$[?(@.nope)]", false),
        ("$[?(@.nope > 1 || @.nope == null || @.s > 1)]", false),
        ("$[?(@.nope != 1)]", true),
        ("$.key.nested", true),
    ] {
        for (kind, kept) in [("include", expected), ("exclude", !expected)] {
            let output = apply("Filter$Value", &[("filter.condition", condition), ("filter.type", kind)], order());
            assert_eq!(output.unwrap().is_some(), kept, "{condition} {kind}");
        }
    }
}

#[test]
fn filter_handles_a_missing_path_as_configured() {
    for input in [order, tombstone] {
        let kept = |behavior| {
            let keys = [
                ("filter.condition", "$.nope[?(@.a)]"),
                ("filter.type", "exclude"),
                ("missing.or.null.behavior", behavior),
            ];
            apply("Filter$Value", &keys, input()).ok().map(|output| output.is_some())
        };
        assert_eq!(["fail", "include", "exclude"].map(kept), [None, Some(true), Some(false)]);
    }
}

#[test]
fn filter_rejects_what_it_cannot_evaluate() {
    let deep = format!("$[?({}@.a)]", "!(".repeat(2000));
    for condition in
        ["", "n > 1", "$..a", "$.a[*]", "$[?(@.a size 1)]", "$[?(@.a == 'x)]", "$[?(@.a =~ /(/)]", "$.é[", &deep]
    {
        let error = apply("Filter$Value", &[("filter.condition", condition), ("filter.type", "include")], order());
        assert!(error.unwrap_err().message.contains("filter.condition: line 1, column"), "{condition:.40}");
    }
}

#[test]
fn extract_topic_reads_fields_paths_and_headers() {
    let topic = |class, keys: &[_]| {
        let mut input = SourceRecord { key: Value::string("by-key"), ..order() };
        input.headers.push(Header { key: "h".into(), schema: None, value: Value::string("by-header") });
        apply(class, keys, input).ok().map(|output| output.unwrap().topic.to_string())
    };
    assert_eq!(topic("ExtractTopic$Key", &[]).unwrap(), "by-key");
    assert_eq!(topic("ExtractTopic$Value", &[("field", "n")]).unwrap(), "5");
    assert_eq!(
        topic("ExtractTopic$Value", &[("field", r#"$["key"].nested"#), ("field.format", "JSON_PATH")]).unwrap(),
        "a"
    );
    assert_eq!(topic("ExtractTopic$Header", &[("field", "h")]).unwrap(), "by-header");
    assert_eq!(topic("ExtractTopic$Value", &[("field", "none"), ("skip.missing.or.null", "true")]).unwrap(), "in");
    for field in ["none", "s", "items"] {
        assert_eq!(topic("ExtractTopic$Value", &[("field", field)]), None, "{field}");
    }
}

#[test]
fn drop_treats_the_schema_as_configured() {
    let optional = |behavior| {
        let input = record(&json!({"schema": {"type": "int32"}, "payload": 24}));
        let output = apply("Drop$Value", &[("schema.behavior", behavior)], input).ok()?.unwrap();
        assert!(output.value.is_null());
        Some(output.value_schema.map(|schema| schema.optional))
    };
    let expected = [Some(None), Some(Some(false)), None, Some(Some(true))];
    assert_eq!(["nullify", "retain", "validate", "force_optional"].map(optional), expected);
}

#[test]
fn tombstone_handler_drops_or_fails() {
    assert!(apply("TombstoneHandler", &[], tombstone()).unwrap().is_none());
    assert!(apply("TombstoneHandler", &[("behavior", "fail")], tombstone()).is_err());
    assert!(apply("TombstoneHandler", &[("behavior", "fail")], order()).unwrap().is_some());
}
