//! `/v1/connectors/{connector}/history` and `/rollback`: earlier configurations, and storing one of them again.

use crate::{
    RestState, auth, body,
    connectors::not_found,
    dto,
    error::RestError,
    extract::{JsonBody, Params},
    v1::{ConfigHistory, ConfigVersion},
};
use axum::{Json, extract::State};
use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RollbackBody {
    version: i64,
}

async fn versions(rest: &RestState, name: &str) -> Result<Vec<ConfigVersion>, RestError> {
    if !rest.herder.view().contains(name) {
        return Err(not_found(name));
    }
    Ok(rest.admin.config_history(name).await?)
}

/// `GET /v1/connectors/{connector}/history`.
pub(crate) async fn list(State(rest): State<RestState>, params: Params) -> Result<Json<ConfigHistory>, RestError> {
    let name = params.get(0);
    let redact = |entry: ConfigVersion| ConfigVersion { config: auth::shown(&rest, entry.config), ..entry };
    let versions = versions(&rest, name).await?.into_iter().map(redact).collect();
    Ok(Json(ConfigHistory { name: name.to_owned(), versions }))
}

/// `POST /v1/connectors/{connector}/rollback`. A client cannot do this with `PUT`, because it does not see the version's secrets.
pub(crate) async fn roll_back(
    State(rest): State<RestState>,
    params: Params,
    JsonBody(body): JsonBody,
) -> Result<Json<Value>, RestError> {
    let RollbackBody { version } = body::typed(body)?;
    let name = params.get(0);
    let Some(entry) = versions(&rest, name).await?.into_iter().find(|entry| entry.version == version) else {
        return Err(RestError::not_found(format!("Connector {name} has no version {version}; see its history")));
    };
    let config = entry.config.into_iter().map(|(key, value)| (key, Some(value))).collect();
    let (_, info) = rest.herder.put_config(name, &config).await?;
    Ok(Json(dto::connector(&rest.shown(info))))
}
