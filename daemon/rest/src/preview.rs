//! `POST /v1/preview`: what a configuration would produce or write.

use super::{RestState, auth, body, connectors::with_name, dto, error::RestError, extract::JsonBody};
use axum::{Json, extract::State};
use levada_connect::{
    preview::{Preview, Request},
    schemas::for_converters,
};
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body {
    name: Option<String>,
    config: Value,
    limit: Option<usize>,
    input: Option<Vec<Value>>,
}

/// `POST /v1/preview`.
pub(crate) async fn preview(
    State(rest): State<RestState>,
    JsonBody(body): JsonBody,
) -> Result<Json<Preview>, RestError> {
    let Body { name, config, limit, input } = body::typed(body)?;
    let mut config = dto::parse_config(config)?;
    // A form that is still being filled in has an empty name.
    config.retain(|key, value| key != "name" || value.as_deref().is_some_and(|name| !name.trim().is_empty()));
    let name = name.map(|name| name.trim().to_owned()).filter(|name| !name.is_empty());
    let name = name.or_else(|| config.get("name").cloned().flatten()).unwrap_or_else(|| "preview".to_owned());
    let config = auth::reveal(&rest, &name, with_name(config, &name)?)?;
    let schemas = for_converters(Arc::clone(&rest.schemas), tokio::runtime::Handle::current());
    Ok(Json(rest.herder.preview(Request { config, limit, input }, schemas).await?))
}
