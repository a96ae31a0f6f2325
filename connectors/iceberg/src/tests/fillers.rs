//! Deletes from PostgreSQL whose id column is outside the primary key.

use super::fixture::{TABLE, Warehouse, change, plain, write};
use levada_connector_api::{Schema, SchemaType, SinkRecord, Value, testkit::GroupOffsets};
use serde_json::{Value as Json, json};
use std::sync::Arc;

/// The delete of row 2, with schemas. The default of `region` is `eu`, unless the converter has dropped the defaults.
fn with_schemas(has_defaults: bool, region: &str, text: &str) -> SinkRecord {
    let string = |default: Option<&str>| {
        let default = default.filter(|_| has_defaults).map(Value::string);
        Arc::new(Schema { default, ..Schema::new(SchemaType::String) })
    };
    let id = Arc::new(Schema::new(SchemaType::Int32));
    let row =
        Arc::new(Schema::structure([("id", id), ("region", string(Some("eu"))), ("text", string(None))]).optional());
    let source = Arc::new(Schema::structure([("connector", string(None)), ("snapshot", string(Some("false")))]));
    let values = vec![
        Value::structure(Arc::clone(&row), vec![Value::Int32(2), Value::string(region), Value::string(text)]),
        Value::Null,
        Value::structure(Arc::clone(&source), vec![Value::string("postgresql"), Value::string("false")]),
        Value::string("d"),
    ];
    let fields = [("before", Arc::clone(&row)), ("after", row), ("source", source), ("op", string(None))];
    let envelope = Arc::new(Schema::structure(fields).named("t.Envelope"));
    let value = Value::structure(Arc::clone(&envelope), values);
    SinkRecord { value, value_schema: Some(envelope), ..change("d", 2, "", "", 0) }
}

fn with_scalar_key(key: &str, region: Json) -> SinkRecord {
    plain(json!(key), json!({ "before": { "region": region }, "source": { "connector": "postgresql" }, "op": "d" }))
}

#[test]
fn a_delete_removes_its_own_row_or_is_rejected() {
    for (case, delete, is_applied) in [
        ("a real value", with_schemas(true, "us", ""), true),
        ("the default", with_schemas(true, "eu", ""), false),
        ("a default that the converter has dropped", with_schemas(false, "eu", ""), false),
        ("a zero beside a column of the replica identity", with_schemas(true, "", "indexed"), false),
        ("a key that is the id", with_scalar_key("us", json!("us")), true),
        ("another column's key and a zero", with_scalar_key("eu", json!("")), false),
        ("another column's key and null", with_scalar_key("eu", json!(null)), false),
    ] {
        let warehouse = Warehouse::new();
        let mut run = warehouse.start(&[("iceberg.tables.default-id-columns", "region")], &GroupOffsets::new());
        run.context.tolerate_errors();
        write(
            &mut run,
            vec![change("c", 0, "", "a", 0), change("c", 1, "eu", "b", 0), change("c", 2, "us", "c", 0), delete],
        );
        let rows = ["0||a", "1|eu|b", "2|us|c"];
        assert_eq!(warehouse.rows(TABLE), rows[..3 - usize::from(is_applied)], "{case}");
        assert_eq!(run.context.reported().is_empty(), is_applied, "{case}");
    }
}

/// The flattened delete of row 2, with a schema. `default` is that of `region`.
fn flattened(default: Option<&str>, region: &str) -> SinkRecord {
    let string =
        |default: Option<&str>| Schema { default: default.map(Value::string), ..Schema::new(SchemaType::String) };
    let fields = [("id", Schema::new(SchemaType::Int32)), ("region", string(default)), ("__op", string(None))];
    let schema = Arc::new(Schema::structure(fields.map(|(name, schema)| (name, Arc::new(schema)))));
    let value = Value::structure(Arc::clone(&schema), vec![Value::Int32(2), Value::string(region), Value::string("d")]);
    SinkRecord { value, value_schema: Some(schema), ..change("d", 2, "", "", 0) }
}

#[test]
fn a_flattened_delete_removes_its_own_row_or_is_rejected() {
    let row =
        |id: i32, region: &str, op: &str| plain(json!({ "id": id }), json!({ "id": id, "region": region, "__op": op }));
    for (case, delete, is_full, is_applied) in [
        ("a default without a schema", row(2, "eu", "d"), "false", false),
        ("a default that the converter has dropped", flattened(None, "eu"), "false", false),
        ("the default", flattened(Some("eu"), "eu"), "false", false),
        ("a value that is not the default", flattened(Some("eu"), "us"), "false", true),
        ("a declared full image", row(2, "us", "d"), "true", true),
    ] {
        let warehouse = Warehouse::new();
        let keys = [
            ("iceberg.tables.default-id-columns", "region"),
            ("iceberg.tables.cdc-field", "__op"),
            ("iceberg.tables.full-before-image", is_full),
        ];
        let mut run = warehouse.start(&keys, &GroupOffsets::new());
        run.context.tolerate_errors();
        write(&mut run, vec![row(1, "eu", "c"), row(2, "us", "c"), delete]);
        assert_eq!(warehouse.rows(TABLE), ["1|eu|c", "2|us|c"][..2 - usize::from(is_applied)], "{case}");
        let names_the_fix =
            |(_, reason): &(_, String)| reason.contains("`region`") && reason.contains("full-before-image=true");
        assert_eq!(run.context.reported().iter().any(names_the_fix), !is_applied, "{case}");
    }
}
