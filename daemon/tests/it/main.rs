//! Integration tests of a node, from its configuration to its REST responses, and of its parts with the broker.

mod admin;
mod bus;
mod chain;
mod cli;
mod dead_letters;
mod guards;
mod health;
mod http;
#[cfg(all(
    feature = "azure",
    feature = "gcs",
    feature = "http",
    feature = "iceberg",
    feature = "mysql",
    feature = "postgres"
))]
mod key_reference;
#[cfg(all(feature = "iceberg", feature = "mysql", feature = "postgres", feature = "sql"))]
mod mirror_urls;
mod movable_tasks;
mod node;
mod placements;
mod plugin_reload;
mod plugins;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "postgres")]
#[path = "../../../connectors/postgres/tests/it/server.rs"]
#[expect(dead_code, reason = "the connector's own tests use all of it")]
mod postgres_server;
#[cfg(feature = "rdkafka")]
mod rdkafka_bus;
mod signals;
mod sink_flow_control;
mod source_callbacks;
