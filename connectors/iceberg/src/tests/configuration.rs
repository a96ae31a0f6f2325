//! Validation, advice, routing and the preview.

use super::fixture::{TABLE, Warehouse, change, plain, put, tombstone, write};
use crate::connector::IcebergSink;
use levada_connector_api::{ErrorKind, PreviewLimits, SinkConnector, testkit::GroupOffsets};
use levada_iceberg::Type;
use serde_json::json;
use std::time::Duration;

#[test]
fn validation_names_the_key_and_the_fix() {
    let (warehouse, definition) = (Warehouse::new(), IcebergSink::default().info().config_def);
    warehouse.create(TABLE, &[("n", true, Type::Long)], &[]);
    let cases = [
        ("iceberg.tables", "", "name at least one table"),
        ("iceberg.tables", "db.t,db.t", "twice"),
        ("iceberg.tables.route-field", "kind", "iceberg.table.db.t.route-regex"),
        ("iceberg.tables.dynamic-enabled", "true", "remove one of them"),
        ("iceberg.tables.name-template", "db.${topic}", "dynamic-enabled=true"),
        ("iceberg.table.db.t.partition-by", "week(n)", "bucket(c,N)"),
        ("iceberg.tables.default-id-columns", "id", "id column `id`"),
        ("iceberg.tables.auto-create-props.format-version", "4", "2 or 3"),
        ("iceberg.tables.write-props.write.parquet.compression-codec", "rar", "compression-codec"),
        ("iceberg.catalog.type", "hive", "rest"),
    ];
    for (key, value, fix) in cases {
        let errors = definition.check(&warehouse.config(&[(key, value)])).unwrap_err().to_string();
        assert!(errors.contains(fix), "{key}: {errors}");
    }
}

#[test]
fn advice_lists_what_has_no_effect_and_secrets_are_hidden() {
    let (warehouse, definition) = (Warehouse::new(), IcebergSink::default().info().config_def);
    assert_eq!(definition.advice(&warehouse.config(&[])), []);
    let secrets = [
        "iceberg.catalog.credential",
        "iceberg.catalog.header.X-Key",
        "iceberg.catalog.gcs.oauth2.token",
        "iceberg.kafka.sasl.jaas.config",
    ];
    let shown = definition.redacted(&warehouse.config(&secrets.map(|key| (key, "hush"))));
    assert!(shown.values().all(|value| value != "hush") && shown["iceberg.catalog.type"] == "hadoop");
    let keys = [
        ("iceberg.control.topic", "c"),
        ("iceberg.table.t.id-columns", "id"),
        ("iceberg.tables.auto-create-enabled", "false"),
    ];
    let advice: Vec<_> = definition.advice(&warehouse.config(&keys)).into_iter().map(|found| found.key).collect();
    assert_eq!(advice, ["iceberg.control.topic", "iceberg.table.t.id-columns", "iceberg.tables"]);
}

#[test]
fn records_are_routed_by_pattern_and_reported_without_a_route() {
    let warehouse = Warehouse::new();
    let keys = [
        ("iceberg.tables", "db.t,db.all"),
        ("iceberg.tables.route-field", "region"),
        ("iceberg.table.db.t.route-regex", "e."),
        ("iceberg.table.db.all.route-regex", "eu|us"),
    ];
    let mut run = warehouse.start(&keys, &GroupOffsets::new());
    run.context.tolerate_errors();
    let inserts = ["eu", "us", "eur", "eu"].into_iter().zip(1..).map(|(region, id)| change("c", id, region, "x", 0));
    write(&mut run, inserts.chain([change("d", 4, "eu", "", 0), tombstone(4), tombstone(1)]).collect());
    assert_eq!(warehouse.rows(TABLE), ["1|eu|x"]);
    assert_eq!(warehouse.rows("db.all"), ["1|eu|x", "2|us|x"]);
    let reported: Vec<_> = run.context.reported().into_iter().map(|(record, _)| record.offset).collect();
    assert_eq!(reported, [2, 6]);
}

#[test]
fn a_missing_table_rejects_dynamic_records_and_delays_static_ones() {
    let (warehouse, existing) = (Warehouse::new(), ("iceberg.tables.auto-create-enabled", "false"));
    let records = || ["DB.T", "db.missing", "../x"].map(|to| plain(json!(null), json!({ "to": to }))).into();
    let error = put(&mut warehouse.start(&[existing], &GroupOffsets::new()), records()).unwrap_err();
    assert!(error.kind == ErrorKind::Retriable && error.message.contains("auto-create-enabled"), "{error}");
    warehouse.create(TABLE, &[("to", true, Type::String)], &[]);
    let keys = [
        existing,
        ("iceberg.tables", ""),
        ("iceberg.tables.dynamic-enabled", "true"),
        ("iceberg.tables.route-field", "to"),
    ];
    let mut run = warehouse.start(&keys, &GroupOffsets::new());
    run.context.tolerate_errors();
    write(&mut run, records());
    assert_eq!((warehouse.rows(TABLE), run.context.reported().len()), (vec!["DB.T".to_owned()], 2));
}

#[test]
fn the_preview_describes_the_table_and_writes_nothing() {
    let warehouse = Warehouse::new();
    let records = [
        change("c", 1, "eu", "x", 0),
        change("u", 1, "eu", "y", 0),
        change("d", 1, "", "", 0),
        plain(json!(null), json!(1)),
    ];
    let (config, limits) = (warehouse.config(&[]), PreviewLimits::new(10, 1000, Duration::from_secs(60)));
    let writes = IcebergSink::default().preview(&config, &records, &limits).unwrap().unwrap();
    assert_eq!(writes.iter().map(|write| &write.records[..]).collect::<Vec<_>>(), [&[0, 1][..], &[2], &[3]]);
    assert!(writes[0].detail.contains("  id int NOT NULL,") && writes[0].detail.ends_with("UPSERT the row by id"));
    assert!(writes[2].error.is_some() && warehouse.table(TABLE).is_none());
}

#[test]
fn the_example_routes_each_source_table_to_its_own() {
    let example: serde_json::Value =
        serde_json::from_str(include_str!("../../../../examples/iceberg/mirror.json")).unwrap();
    let keys =
        example["config"].as_object().unwrap().iter().map(|(key, value)| (key.as_str(), value.as_str().unwrap()));
    let keys: Vec<_> = keys.filter(|(key, _)| !key.ends_with(".warehouse")).chain([("iceberg.tables", "")]).collect();
    let event = |table: &str| {
        plain(json!({ "id": 1 }), json!({ "op": "r", "after": { "id": 1 }, "source": { "table": table } }))
    };
    let warehouse = Warehouse::new();
    let mut run = warehouse.start(&keys, &GroupOffsets::new());
    run.context.cancel();
    write(&mut run, vec![event("orders"), event("items"), event("orders")]);
    assert_eq!([warehouse.rows("shop.orders"), warehouse.rows("shop.items")], [["1"], ["1"]]);
}
