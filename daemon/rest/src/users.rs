//! `/v1/users`, `/v1/role` and `/v1/acls`: the users of the Kafka listeners and of the REST API, with their permissions.

use super::{
    RestState,
    auth::{Caller, Role},
    body,
    error::RestError,
    extract::JsonBody,
    v1::{CallerRole, RestUser, UserList},
};
use crate::admin::Acl;
use axum::{Extension, Json, extract::State, http::StatusCode};
use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AclBody {
    principal: String,
    resource_type: String,
    resource_name: String,
    pattern_type: Option<String>,
    operation: String,
    permission: Option<String>,
    host: Option<String>,
}

/// `GET /v1/users`.
pub(crate) async fn list(State(rest): State<RestState>) -> Result<Json<UserList>, RestError> {
    let kafka_users = rest.admin.acls.scram_users().await?;
    let acls = rest.admin.acls.list().await?;
    let rest_users = rest.users.as_ref().map(|users| {
        users.all().into_iter().map(|user| RestUser { name: user.name, role: user.role.name().to_owned() }).collect()
    });
    Ok(Json(UserList { kafka_users, acls, rest_users }))
}

/// `GET /v1/role`. Without authentication, every caller is an admin.
pub(crate) async fn role(caller: Option<Extension<Caller>>) -> Json<CallerRole> {
    let (user, role) = caller.map(|Extension(caller)| (caller.name, caller.role)).unzip();
    Json(CallerRole { role: role.unwrap_or(Role::Admin).name(), user })
}

/// `POST /v1/acls`.
pub(crate) async fn create_acl(
    State(rest): State<RestState>,
    JsonBody(body): JsonBody,
) -> Result<StatusCode, RestError> {
    rest.admin.acls.create(parse_acl(body)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `DELETE /v1/acls`.
pub(crate) async fn delete_acl(
    State(rest): State<RestState>,
    JsonBody(body): JsonBody,
) -> Result<StatusCode, RestError> {
    rest.admin.acls.delete(parse_acl(body)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn parse_acl(body: Value) -> Result<Acl, RestError> {
    let AclBody { principal, resource_type, resource_name, pattern_type, operation, permission, host } =
        body::typed(body)?;
    Ok(Acl {
        principal,
        resource_type,
        resource_name,
        pattern_type: pattern_type.unwrap_or_else(|| "LITERAL".to_owned()),
        operation,
        permission: permission.unwrap_or_else(|| "ALLOW".to_owned()),
        host: host.unwrap_or_else(|| "*".to_owned()),
    })
}
