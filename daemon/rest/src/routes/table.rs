//! Every route: method, path, handler, required access, forwarding.
//!
//! The methods of a path are adjacent. `GET` also serves `HEAD`. `openapi.yaml` describes [`API`].

use super::route::{Route, resources, routes};
use crate::{
    alerts, backups, catalog, config_history, connectors, dead_letters, definition, diagnostics, drafts, findings,
    groups, health, monitoring, pipelines, plugins, preview, records, registry, resync, snapshot, tasks, topics, ui,
    users, v1::RouteEntry, verifications, views, worker,
};
use axum::{Json, http::header, response::IntoResponse};

/// Kafka Connect's API, and Levada's own under `/v1`.
pub(crate) static API: &[Route] = routes! {
    GET    "/" => worker::root, Read, Local;
    GET    "/health" => health::ready, Public, Local;
    GET    "/health/live" => health::live, Public, Local;
    GET    "/health/ready" => health::ready, Public, Local;
    GET    "/metrics" => worker::metrics, Read, Local;
    GET    "/connectors" => connectors::list, Read, CatchUp;
    POST   "/connectors" => connectors::create, Admin, FirstWorker;
    GET    "/connectors/{connector}" => connectors::get, Read, CatchUp;
    DELETE "/connectors/{connector}" => connectors::delete, Admin, Owner;
    GET    "/connectors/{connector}/config" => connectors::config, Read, CatchUp;
    PUT    "/connectors/{connector}/config" => connectors::put_config, Admin, Owner;
    PATCH  "/connectors/{connector}/config" => connectors::patch_config, Admin, Owner;
    GET    "/connectors/{connector}/status" => connectors::status, Read, CatchUp;
    GET    "/connectors/{connector}/tasks" => tasks::list, Read, CatchUp;
    GET    "/connectors/{connector}/tasks/{task}/status" => tasks::status, Read, CatchUp;
    POST   "/connectors/{connector}/tasks/{task}/restart" => tasks::restart, Operate, Task;
    GET    "/connectors/{connector}/topics" => connectors::topics, Read, CatchUp;
    PUT    "/connectors/{connector}/topics/reset" => connectors::reset_topics, Admin, Owner;
    POST   "/connectors/{connector}/restart" => connectors::restart, Operate, Restart;
    PUT    "/connectors/{connector}/pause" => connectors::pause, Operate, Owner;
    PUT    "/connectors/{connector}/resume" => connectors::resume, Operate, Owner;
    PUT    "/connectors/{connector}/stop" => connectors::stop, Operate, Owner;
    GET    "/connectors/{connector}/offsets" => tasks::offsets, Read, CatchUp;
    PATCH  "/connectors/{connector}/offsets" => tasks::alter_offsets, Admin, OwnerOnly;
    DELETE "/connectors/{connector}/offsets" => tasks::reset_offsets, Admin, OwnerOnly;
    GET    "/connector-plugins" => plugins::list, Read, Local;
    GET    "/connector-plugins/{plugin}/config" => plugins::config, Read, Local;
    // Validation connects to the servers that the configuration names, so it needs the same role as creating a connector.
    PUT    "/connector-plugins/{plugin}/config/validate" => plugins::check, Admin, Local, ReadOnly;
    GET    "/admin/loggers" => worker::loggers, Read, Local;
    GET    "/admin/loggers/{logger}" => worker::logger, Read, Local;
    PUT    "/admin/loggers/{logger}" => worker::set_logger, Admin, Local;
    GET    "/openapi.yaml" => openapi, Read, Local;
    GET    "/v1/routes" => list, Read, Local;
    POST   "/v1/preview" => preview::preview, Admin, Local, ReadOnly;
    POST   "/v1/drafts/describe" => drafts::describe, Admin, Local, ReadOnly;
    POST   "/v1/drafts/pipeline" => drafts::pipeline, Admin, Local, ReadOnly;
    POST   "/v1/drafts/preparation" => drafts::preparation, Admin, Local, ReadOnly;
    POST   "/v1/drafts/secrets" => drafts::secrets, Read, Local, ReadOnly;
    POST   "/v1/drafts/tables" => drafts::tables, Admin, Local, ReadOnly;
    GET    "/v1/plugins" => plugins::origins, Read, Local;
    POST   "/v1/plugins/reload" => plugins::reload, Admin, Local;
    GET    "/v1/plugins/{plugin}/schema" => plugins::schema, Read, Local;
    PUT    "/v1/connector-plugins/{plugin}/config/validate" => plugins::findings, Admin, Local, ReadOnly;
    GET    "/v1/connectors" => monitoring::connectors, Read, Overview;
    GET    "/v1/connectors/{connector}/health" => worker::connector_health, Read, Owner;
    GET    "/v1/connectors/{connector}/findings" => connectors::findings, Read, Owner;
    PUT    "/v1/connectors/{connector}/dismissals/{finding}" => findings::dismiss, Operate, Owner;
    DELETE "/v1/connectors/{connector}/dismissals/{finding}" => findings::restore, Operate, Owner;
    DELETE "/v1/connectors/{connector}/lost-records" => connectors::acknowledge_lost_records, Operate, Owner;
    GET    "/v1/connectors/{connector}/progress" => worker::progress, Read, Owner;
    GET    "/v1/connectors/{connector}/events" => worker::events, Read, Owner;
    GET    "/v1/connectors/{connector}/history" => config_history::list, Read, CatchUp;
    POST   "/v1/connectors/{connector}/rollback" => config_history::roll_back, Admin, Owner;
    GET    "/v1/connectors/{connector}/definition" => definition::get, Read, CatchUp;
    GET    "/v1/connectors/{connector}/leftovers" => pipelines::leftovers::of_connector, Read, CatchUp;
    // Needs the admin role, because a comparison could confirm a guessed password.
    POST   "/v1/connectors/{connector}/compare" => definition::compare, Admin, CatchUp, ReadOnly;
    POST   "/v1/connectors/{connector}/reveals" => definition::reveals, Read, CatchUp, ReadOnly;
    // Needs the admin role, because a snapshot's filters are SQL.
    POST   "/v1/connectors/{connector}/snapshot" => snapshot::execute, Admin, OwnerOnly;
    POST   "/v1/connectors/{connector}/snapshot/{action}" => snapshot::action, Operate, OwnerOnly;
    GET    "/v1/connectors/{connector}/files" => resync::files, Read, Owner;
    GET    "/v1/connectors/{connector}/sql" => views::of_sink, Read, Owner;
    GET    "/v1/connectors/{connector}/moment" => views::moment, Read, Owner;
    GET    "/v1/connectors/{connector}/complete-periods" => views::periods, Read, Owner;
    GET    "/v1/connectors/{connector}/freshness" => resync::freshness, Read, Owner;
    GET    "/v1/connectors/{connector}/table-changes" => resync::changes, Read, Owner;
    POST   "/v1/connectors/{connector}/table-changes/dismiss" => resync::dismiss, Operate, OwnerOnly;
    GET    "/v1/connectors/{connector}/resync" => resync::get, Admin, OwnerOnly;
    POST   "/v1/connectors/{connector}/resync" => resync::start, Admin, OwnerOnly;
    DELETE "/v1/connectors/{connector}/resync" => resync::cancel, Admin, OwnerOnly;
    // Even reading needs the admin role, because a report has the keys of rows.
    GET    "/v1/connectors/{connector}/verifications" => verifications::get, Admin, OwnerOnly;
    POST   "/v1/connectors/{connector}/verifications" => verifications::start, Admin, OwnerOnly;
    DELETE "/v1/connectors/{connector}/verifications" => verifications::cancel, Admin, OwnerOnly;
    GET    "/v1/connectors/{connector}/metrics" => monitoring::metrics, Read, Owner;
    GET    "/v1/connectors/{connector}/logs" => monitoring::logs, Read, Owner;
    GET    "/v1/connectors/{connector}/dead-letters" => dead_letters::list, Read, Owner;
    GET    "/v1/connectors/{connector}/dead-letters/resend" => dead_letters::progress, Read, Owner;
    POST   "/v1/connectors/{connector}/dead-letters/resend" => dead_letters::resend, Admin, Owner;
    DELETE "/v1/connectors/{connector}/dead-letters/resend" => dead_letters::stop, Admin, Owner;
    GET    "/v1/leftovers" => pipelines::leftovers::list, Read, CatchUp;
    DELETE "/v1/leftovers/{connector}" => pipelines::leftovers::forget, Admin, CatchUp;
    GET    "/v1/pipelines" => pipelines::routes::list, Read, CatchUp;
    GET    "/v1/pipelines/{pipeline}" => pipelines::routes::get, Read, CatchUp;
    PATCH  "/v1/pipelines/{pipeline}" => pipelines::routes::edit, Admin, FirstWorker;
    DELETE "/v1/pipelines/{pipeline}" => pipelines::routes::remove, Admin, FirstWorker;
    PUT    "/v1/pipelines/{pipeline}/pause" => pipelines::routes::pause, Operate, CatchUp;
    PUT    "/v1/pipelines/{pipeline}/resume" => pipelines::routes::resume, Operate, CatchUp;
    // Needs the operate role, because it connects to the database.
    GET    "/v1/pipelines/{pipeline}/settings" => pipelines::routes::settings, Operate, CatchUp;
    GET    "/v1/pipelines/{pipeline}/removal" => pipelines::routes::removal, Admin, CatchUp;
    GET    "/v1/pipelines/{pipeline}/repair" => pipelines::routes::get_repair, Admin, FirstWorker;
    POST   "/v1/pipelines/{pipeline}/repair" => pipelines::routes::start_repair, Admin, FirstWorker;
    GET    "/v1/pipelines/{pipeline}/sql" => views::of_pipeline, Read, CatchUp;
    GET    "/v1/mirrors" => pipelines::mirrors::list, Read, CatchUp;
    POST   "/v1/mirrors" => pipelines::mirrors::create, Admin, FirstWorker;
    GET    "/v1/mirrors/{mirror}" => pipelines::mirrors::get, Read, CatchUp;
    PATCH  "/v1/mirrors/{mirror}" => pipelines::mirrors::edit, Admin, FirstWorker;
    DELETE "/v1/mirrors/{mirror}" => pipelines::mirrors::remove, Admin, FirstWorker;
    PUT    "/v1/mirrors/{mirror}/pause" => pipelines::mirrors::pause, Operate, CatchUp;
    PUT    "/v1/mirrors/{mirror}/resume" => pipelines::mirrors::resume, Operate, CatchUp;
    GET    "/v1/mirrors/{mirror}/settings" => pipelines::mirrors::settings, Read, CatchUp;
    GET    "/v1/mirrors/{mirror}/migrations" => pipelines::mirrors::migrations, Read, CatchUp;
    // Needs the operate role, because it connects to the database.
    GET    "/v1/mirrors/{mirror}/source" => pipelines::mirrors::source, Operate, CatchUp;
    GET    "/v1/mirrors/{mirror}/cutover" => pipelines::mirrors::cutover_plan, Admin, CatchUp;
    POST   "/v1/mirrors/{mirror}/cutover" => pipelines::mirrors::cut_over, Admin, FirstWorker;
    POST   "/v1/mirrors/{mirror}/cutover/check" => pipelines::mirrors::check_cutover, Admin, FirstWorker;
    GET    "/v1/topics" => topics::list, Read, Local;
    POST   "/v1/topics" => topics::create, Admin, Local;
    GET    "/v1/topics/{topic}" => topics::get, Read, Local;
    PATCH  "/v1/topics/{topic}" => topics::change, Admin, Local;
    DELETE "/v1/topics/{topic}" => topics::delete, Admin, Local;
    GET    "/v1/topics/{topic}/records" => records::page, Read, Local;
    POST   "/v1/topics/{topic}/records" => records::produce, Admin, Local;
    GET    "/v1/groups" => groups::list, Read, Local;
    GET    "/v1/groups/{group}" => groups::get, Read, Local;
    DELETE "/v1/groups/{group}" => groups::delete, Admin, Local;
    PATCH  "/v1/groups/{group}/offsets" => groups::move_offsets, Admin, Local;
    GET    "/v1/cluster" => groups::cluster, Read, Local;
    GET    "/v1/cluster/health" => health::cluster, Read, Local;
    GET    "/v1/cluster/status" => groups::cluster_status, Read, Local;
    GET    "/v1/alerts" => alerts::status, Read, Local;
    POST   "/v1/alerts/test" => alerts::test, Operate, Local;
    GET    "/v1/backups" => backups::list, Read, Local;
    POST   "/v1/backups" => backups::create, Operate, Local;
    POST   "/v1/backups/resume" => backups::resume, Admin, CatchUp;
    GET    "/v1/diagnostics" => diagnostics::get, Admin, Local;
    GET    "/v1/users" => users::list, Admin, Local;
    GET    "/v1/role" => users::role, Read, Local;
    POST   "/v1/acls" => users::create_acl, Admin, Local;
    DELETE "/v1/acls" => users::delete_acl, Admin, Local;
};

/// The web UI's files.
pub(crate) static UI: &[Route] = routes! {
    GET    "/ui" => ui::redirect, Read, Local;
    GET    "/ui/" => ui::index, Read, Local;
    GET    "/ui/{file}" => ui::asset, Read, Local;
};

/// The Iceberg REST catalog. Apache Iceberg's OpenAPI document describes it, apart from the metadata files.
pub(crate) static CATALOG: &[Route] = routes! {
    GET    "/iceberg/v1/config" => catalog::config, Read, Warehouse;
    GET    "/iceberg/v1/{prefix}/namespaces" => catalog::namespaces, Read, Warehouse;
    GET    "/iceberg/v1/{prefix}/namespaces/{namespace}" => catalog::namespace, Read, Warehouse;
    GET    "/iceberg/v1/{prefix}/namespaces/{namespace}/tables" => catalog::tables, Read, Warehouse;
    GET    "/iceberg/v1/{prefix}/namespaces/{namespace}/tables/{table}" => catalog::table, Read, Warehouse;
    GET    "/iceberg/v1/{prefix}/namespaces/{namespace}/tables/{table}/metadata/{file}" => catalog::file, Read, Warehouse;
};

/// The schema registry: under `/registry` on the REST listener, and at the root of its own listener.
pub(crate) static REGISTRY: &[Route] = routes! {
    GET    "/" => registry::schemas::root, Read, Local;
    GET    "/schemas" => registry::schemas::list, Read, Local;
    GET    "/schemas/types" => registry::schemas::types, Read, Local;
    GET    "/schemas/ids/{id}" => registry::schemas::by_id, Read, Local;
    GET    "/schemas/ids/{id}/schema" => registry::schemas::text_by_id, Read, Local;
    GET    "/schemas/ids/{id}/subjects" => registry::schemas::subjects_by_id, Read, Local;
    GET    "/schemas/ids/{id}/versions" => registry::schemas::versions_by_id, Read, Local;
    GET    "/schemas/guids/{guid}" => registry::schemas::by_guid, Read, Local;
    GET    "/contexts" => registry::schemas::contexts, Read, Local;
    GET    "/subjects" => registry::subjects::list, Read, Local;
    // Looks up a schema without changing anything; serializers call it.
    POST   "/subjects/{subject}" => registry::subjects::look_up, Read, Local;
    DELETE "/subjects/{subject}" => registry::subjects::delete, Admin, Local;
    GET    "/subjects/{subject}/metadata" => registry::subjects::metadata, Read, Local;
    GET    "/subjects/{subject}/versions" => registry::subjects::versions, Read, Local;
    POST   "/subjects/{subject}/versions" => registry::subjects::register, Operate, Local;
    GET    "/subjects/{subject}/versions/{version}" => registry::subjects::version, Read, Local;
    DELETE "/subjects/{subject}/versions/{version}" => registry::subjects::delete_version, Admin, Local;
    GET    "/subjects/{subject}/versions/{version}/schema" => registry::subjects::version_text, Read, Local;
    GET    "/subjects/{subject}/versions/{version}/referencedby" => registry::subjects::referenced_by, Read, Local;
    // Compatibility checks change nothing.
    POST   "/compatibility/subjects/{subject}/versions" => registry::subjects::check, Read, Local;
    POST   "/compatibility/subjects/{subject}/versions/{version}" => registry::subjects::check, Read, Local;
    GET    "/config" => registry::settings::config, Read, Local;
    PUT    "/config" => registry::settings::put_config, Admin, Local;
    DELETE "/config" => registry::settings::delete_config, Admin, Local;
    GET    "/config/{subject}" => registry::settings::config, Read, Local;
    PUT    "/config/{subject}" => registry::settings::put_config, Admin, Local;
    DELETE "/config/{subject}" => registry::settings::delete_config, Admin, Local;
    GET    "/mode" => registry::settings::mode, Read, Local;
    PUT    "/mode" => registry::settings::put_mode, Admin, Local;
    GET    "/mode/{subject}" => registry::settings::mode, Read, Local;
    PUT    "/mode/{subject}" => registry::settings::put_mode, Admin, Local;
    DELETE "/mode/{subject}" => registry::settings::delete_mode, Admin, Local;
    GET    "/v1/metadata/id" => registry::schemas::cluster, Read, Local;
    GET    "/v1/metadata/version" => registry::schemas::version, Read, Local;
};

/// `GET /v1/routes`.
async fn list() -> Json<Vec<RouteEntry>> {
    let entries =
        resources(API).map(|resource| RouteEntry { path: resource.path(), methods: resource.methods().collect() });
    Json(entries.collect())
}

/// `GET /openapi.yaml`.
async fn openapi() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/yaml")], include_str!("../../../../openapi.yaml"))
}
