//! The REST API: Kafka Connect's paths with its bodies, status codes and messages, and Levada's own under `/v1`.
//!
//! `routes` declares every route. Handlers parse the request, call a handle and build the response; they decide nothing.
//! `error` maps errors to status codes. Connect's bodies are in `dto`, Levada's in [`v1`].

pub mod admin;
mod alerts;
pub mod auth;
mod backups;
mod body;
mod catalog;
mod config_history;
mod config_schema;
mod connectors;
mod csrf;
mod dead_letters;
mod definition;
mod diagnostics;
mod drafts;
mod dto;
mod entity_tag;
mod error;
mod extract;
mod findings;
mod forward;
mod groups;
mod health;
mod hosts;
mod monitoring;
mod pipelines;
mod plugins;
mod preview;
mod records;
mod registry;
mod resync;
mod router;
mod routes;
mod server;
mod snapshot;
mod startup;
mod tasks;
#[cfg(test)]
mod tests;
mod tls;
mod topics;
mod ui;
mod unauthenticated;
mod users;
pub mod v1;
mod verifications;
mod views;
mod worker;

pub use backups::Backups;
pub use dto::parse_config;
pub use error::RestError;
pub use extract::json_error;
pub use forward::Peers;
pub use health::LogHealth;
pub use hosts::AllowedHosts;
pub use pipelines::own_context;
pub use router::{registry_router, router};
pub use server::{Admission, RestServer, ServerOptions, ServerStop};
pub use startup::{Startup, StartupState};
pub use tls::RestTls;

use crate::admin::{AdminServices, LagHistory, UnsentCounts};
use levada_connect::{herder::HerderHandle, schemas::SchemaRegistry, validate::Converters};
use levada_env::time::Duration;
use levada_monitor::{catalog::Catalogs, control::Connectors, history::History, monitor::Monitor, repair::Repairs};
use levada_telemetry::LogControl;
use std::sync::Arc;

/// A route's handler with its type erased, so that the code around it is compiled once.
type Handler = fn(axum::extract::Request, RestState) -> levada_client::BoxFuture<'static, axum::response::Response>;

/// Produces the body of a response on each request.
pub type Report<T> = Arc<dyn Fn() -> levada_client::BoxFuture<'static, T> + Send + Sync>;

/// What the handlers use. Cheap to clone.
#[derive(Clone)]
pub struct RestState {
    /// The herder.
    pub herder: HerderHandle,
    /// The profiles, positions and health of its connectors.
    pub monitor: Arc<Monitor>,
    /// Saves and deletes them.
    pub connectors: Connectors,
    /// The repairs of changed tables.
    pub repairs: Repairs,
    /// The tables of the Iceberg sinks.
    pub catalogs: Arc<Catalogs>,
    /// The other workers of the group.
    pub peers: Arc<Peers>,
    /// The schema registry.
    pub schemas: Arc<SchemaRegistry>,
    /// Connector metrics of the last hour.
    pub history: Arc<History>,
    /// Topics, records, groups and nodes.
    pub admin: Arc<AdminServices>,
    /// Group lag of the last hour.
    pub lags: Arc<LagHistory>,
    /// Dead letter records that have not been resent.
    pub unsent: Arc<UnsentCounts>,
    /// What `/v1/pipelines` and `/v1/mirrors` need beyond the other routes.
    pub pipelines: Arc<levada_pipelines::PipelineState>,
    /// The alerts.
    pub alerts: Arc<levada_pipelines::alerts::Alerts>,
    /// Converters, for the list of plugins.
    pub converters: Arc<dyn Converters>,
    /// Log levels.
    pub logs: LogControl,
    /// Returns the problems of the node's log.
    pub log_health: Arc<dyn Fn() -> LogHealth + Send + Sync>,
    /// Writes the metrics page.
    pub metrics: Report<String>,
    /// Returns the broker's `ClusterHealth`, a type that this crate does not depend on.
    pub cluster_health: Report<serde_json::Value>,
    /// Checkpoints, if the node has a broker.
    pub backups: Option<Arc<dyn Backups>>,
    /// The node's settings with their sources, without secrets.
    pub settings: Arc<serde_json::Value>,
    /// Version of the daemon.
    pub version: String,
    /// Commit it was built from.
    pub commit: String,
    /// Id of the log's cluster.
    pub cluster_id: String,
    /// `http://HOST:PORT` for clients that send no Host header.
    pub advertised_url: String,
    /// `topic.tracking.enable`.
    pub topic_tracking: bool,
    /// `topic.tracking.allow.reset`.
    pub topic_reset: bool,
    /// The timeout of a request.
    pub timeout: Duration,
    /// Largest request body.
    pub max_body_bytes: usize,
    /// The users and their roles; `None` allows all requests.
    pub users: Option<Arc<auth::RestUsers>>,
    /// Headers added to every response.
    pub headers: Arc<Vec<(String, String)>>,
}
