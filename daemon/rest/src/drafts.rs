//! `/v1/drafts`: what a form needs to know about a configuration that is not stored yet.

use crate::{
    RestState, auth, body, dto,
    error::RestError,
    extract::{JsonBody, Query},
    v1::{DraftDescription, DraftPipeline, DraftPreparation, DraftSecrets, TableChoice},
};
use axum::{Json, extract::State};
use levada_connect::validate::{FindingList, RawConfig, without_nulls};
use levada_monitor::control::{Draft, NewPipeline};
use levada_pipelines::Preparation;
use serde_json::Value;

type Result<T, E = RestError> = std::result::Result<T, E>;

fn config_of(rest: &RestState, body: Value) -> Result<RawConfig> {
    let config = dto::parse_config(body)?;
    let name = config.get("name").cloned().flatten().unwrap_or_default();
    auth::reveal(rest, &name, config)
}

/// `POST /v1/drafts/describe`.
pub(crate) async fn describe(
    State(rest): State<RestState>,
    JsonBody(body): JsonBody,
) -> Result<Json<DraftDescription>> {
    let config = config_of(&rest, body)?;
    let draft = Draft::of(&rest.monitor, &config).await?;

    // The defaults do not name the plugins that they belong to.
    let mut defaults = without_nulls(&config);
    defaults.extend(draft.defaults);
    let mut defaults = auth::without_secrets(&rest, defaults);
    defaults.retain(|key, _| config.get(key).is_none_or(Option::is_none));

    Ok(Json(DraftDescription {
        defaults,
        profile: draft.profile,
        fitting_preset: draft.fitting_preset,
        labelled_keys: draft.labelled_keys,
        secret_keys: auth::secret_keys(&rest, &config),
        findings: auth::redact_findings(&rest, &config, draft.findings).findings,
    }))
}

/// `POST /v1/drafts/pipeline`.
pub(crate) async fn pipeline(State(rest): State<RestState>, JsonBody(body): JsonBody) -> Result<Json<FindingList>> {
    let DraftPipeline { name, source, sink } = body::typed(body)?;
    let end = |config: Option<Value>| config.map(|config| config_of(&rest, config)).transpose();

    let pipeline = NewPipeline { name, source: end(source)?, sink: end(sink)? };
    Ok(Json(pipeline.check(&rest.monitor).await?))
}

/// `POST /v1/drafts/preparation`. It connects to nothing, and reads no stored configuration.
pub(crate) async fn preparation(
    State(rest): State<RestState>,
    query: Query,
    JsonBody(body): JsonBody,
) -> Result<Json<DraftPreparation>> {
    let config = without_nulls(&dto::parse_config(body)?);
    let request = Preparation {
        role: query.first("role").map(str::to_owned),
        functions: query.flag("functions", false),
        schemas: query.all("schema").map(str::to_owned).collect(),
        schema_patterns: query.all("schema_pattern").map(str::to_owned).collect(),
        event_trigger: query.flag("event_trigger", false),
    };

    let sql = rest.pipelines.databases(&rest.herder).preparation(&config, &request);
    Ok(Json(DraftPreparation { sql: sql.map_err(|error| RestError::bad_request(error.message))? }))
}

/// `POST /v1/drafts/secrets`. It reads no stored configuration, and runs no plugin.
pub(crate) async fn secrets(State(rest): State<RestState>, JsonBody(body): JsonBody) -> Result<Json<DraftSecrets>> {
    Ok(Json(DraftSecrets { secret_keys: auth::secret_keys(&rest, &dto::parse_config(body)?) }))
}

/// `POST /v1/drafts/tables`.
pub(crate) async fn tables(State(rest): State<RestState>, JsonBody(body): JsonBody) -> Result<Json<Vec<TableChoice>>> {
    let config = without_nulls(&config_of(&rest, body)?);
    let database = rest.pipelines.databases(&rest.herder).source(&config).map_err(|_| {
        RestError::bad_request(
            "Only one of Levada's CDC sources lists tables; check connector.class and database.hostname",
        )
    })?;

    let survey = rest.herder.inspect(&config, move |config| database.survey(config)).await;
    let survey = survey.map_err(|error| RestError::bad_request(error.to_string()))?;

    Ok(Json(survey.tables.iter().map(TableChoice::from).collect()))
}
