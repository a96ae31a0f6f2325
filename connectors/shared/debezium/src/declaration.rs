//! What a CDC source declares to the worker's pipeline checks.

use crate::{
    config::{CaptureConfig, EventsConfig},
    naming::Naming,
};
use levada_connector_api::{CapturedDatabase, Config, ConnectorConfig, Declaration, Preset};

/// The database with this `name` on a source's server.
pub fn database(config: &Config, default_port: u16, name: Option<&str>) -> Option<CapturedDatabase> {
    let port = config.get("database.port").map_or(Some(default_port), |port| port.trim().parse().ok());
    Some(CapturedDatabase::new(config.get("database.hostname")?.trim(), port, name))
}

/// The declaration of a source whose `namespace` is called `schema` or `database`.
pub fn declare(config: &Config, namespace: &str) -> Declaration {
    let mut declared = Declaration::default()
        .with_offset_keys(&["topic.prefix", "database.server.name"])
        .with_input_keys(&["database.hostname", "database.port"]);
    declared.password_key = Some("database.password".to_owned());
    declared.can_verify = Some(true);

    let lists = ["column", "table", namespace].map(|of| ["include", "exclude"].map(|rule| format!("{of}.{rule}.list")));
    // Each key family masks values or filters rows.
    let masks = CaptureConfig::config_def().keys.into_iter().filter(|key| key.is_family()).map(|key| key.name);
    declared.hiding_keys = lists.into_iter().flatten().chain(masks).collect();
    declared
        .hiding_keys
        .extend(["column.blacklist", "column.whitelist", "table.blacklist", "table.whitelist"].map(str::to_owned));
    let (Ok(capture), Ok(events)) = (CaptureConfig::parse(config), EventsConfig::parse(config)) else {
        return declared;
    };
    let naming = Naming::new(&capture, &events);
    declared.cdc_prefix = Some(capture.topic_prefix.clone());
    declared.topic_prefixes.push(format!("{}{}", capture.topic_prefix, capture.topic_delimiter));
    let included = config.get("table.include.list").map(|list| list.replace("\\.", ".")).unwrap_or_default();
    let is_literal = |name: &str| name.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '-'));
    let tables = included.split(',').filter_map(|pattern| pattern.trim().split_once('.'));
    let tables = tables.filter(|(schema, table)| is_literal(schema) && is_literal(table));
    declared.topics.extend(tables.map(|(schema, table)| naming.table(schema, table).to_string()));
    declared.topics.extend(events.transaction_metadata.then(|| naming.transactions().to_string()));
    declared.topics.extend((!events.heartbeat_interval.is_zero()).then(|| naming.heartbeats().to_string()));

    let signals = config.get("signal.data.collection").and_then(|table| table.trim().split_once('.'));
    declared.topic_delimiter = Some(capture.topic_delimiter.clone());
    declared.shared_topics = vec![naming.transactions().to_string(), naming.heartbeats().to_string()];
    declared.shared_topics.extend(signals.map(|(schema, table)| naming.table(schema, table).to_string()));

    declared.writes_keys = true;
    declared.writes_delete_events = !events.skipped.iter().any(|operation| operation == "d");
    declared.writes_tombstones = declared.writes_delete_events && events.tombstones_on_delete;
    declared.monitors_advice = true;
    let is = |key: &str, value: &str| config.get(key).is_some_and(|given| given.trim().eq_ignore_ascii_case(value));
    declared.rows.skips_rows = events.skipped.iter().any(|operation| operation == "c")
        || is("snapshot.mode", "no_data")
        || is("snapshot.mode", "never");
    declared.rows.skips_deletes = !declared.writes_delete_events;
    declared.rows.skips_truncations = events.skipped.iter().any(|operation| operation == "t");
    declared.rows.truncates_before_snapshot =
        !declared.rows.skips_truncations && is("snapshot.new.tables", "reload") && !Preset::Mirror.is_selected(config);
    declared.rows.marks_refills = declared.rows.truncates_before_snapshot && Preset::Changes.is_selected(config);
    declared.rows.snapshots_after_gap = is("snapshot.mode", "when_needed") || is("snapshot.mode", "always");

    if events.skipped.iter().any(|operation| operation != "none") {
        declared.change_log_needs.push(("skipped.operations".to_owned(), "none".to_owned()));
    }
    if !is("snapshot.new.tables", "reload") {
        declared.change_log_needs.push(("snapshot.new.tables".to_owned(), "reload".to_owned()));
    }
    declared
}
