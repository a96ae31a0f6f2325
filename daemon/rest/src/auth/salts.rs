//! Hides the salts in keys such as `column.mask.hash.SHA-256.with.salt.SALT` from users below `admin` (invariant 12).
//!
//! Those users can read the hashes in the topics, and could test guesses with the salt. An admin still sees it, because a
//! key's name cannot be compared or written back without it.

use super::Role;
use crate::error::RestError;
use axum::{
    body::{Body, to_bytes},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use serde_json::Value;
use std::mem;

const BEFORE_SALT: &str = ".with.salt.";
/// What stands for the salt in the definition of such keys.
const ANY_SALT: &str = "(.+)";

/// Whether a user must not see the salts in the responses of the route with this path.
pub(crate) fn are_hidden(role: Option<&Role>, route: &str) -> bool {
    role.is_some_and(|role| *role < Role::Admin) && route.trim_start_matches("/v1").starts_with("/connectors")
}

/// Whether a key is one whose salt was hidden.
pub(super) fn is_masked(key: &str) -> bool {
    key.split_once(BEFORE_SALT).is_some_and(|(_, salt)| salt.starts_with("[hidden"))
}

/// The response without salts. It may come from another worker, so its text is searched.
pub(crate) async fn hide(response: Response) -> Response {
    let (mut parts, body) = response.into_parts();
    let Ok(bytes) = to_bytes(body, usize::MAX).await else {
        return RestError::http(StatusCode::INTERNAL_SERVER_ERROR).into_response();
    };

    let has_salt = String::from_utf8_lossy(&bytes).contains(BEFORE_SALT);
    let Some(mut document) = has_salt.then(|| serde_json::from_slice::<Value>(&bytes).ok()).flatten() else {
        return Response::from_parts(parts, Body::from(bytes));
    };

    hide_in(&mut document, &mut Vec::new());
    parts.headers.remove(header::CONTENT_LENGTH);
    Response::from_parts(parts, Body::from(document.to_string()))
}

fn hide_in(value: &mut Value, salts: &mut Vec<String>) {
    match value {
        Value::String(text) => mask(text, salts),
        Value::Array(items) => items.iter_mut().for_each(|item| hide_in(item, salts)),
        Value::Object(members) => {
            for (mut key, mut member) in mem::take(members) {
                mask(&mut key, salts);
                hide_in(&mut member, salts);
                members.insert(key, member);
            }
        }
        _ => {}
    }
}

/// Replaces a salt with its number in `salts`, so that different keys stay different.
fn mask(text: &mut String, salts: &mut Vec<String>) {
    let Some((start, salt)) = text.split_once(BEFORE_SALT).filter(|(_, salt)| !salt.starts_with(ANY_SALT)) else {
        return;
    };

    let index = salts.iter().position(|known| known == salt).unwrap_or(salts.len());
    if index == salts.len() {
        salts.push(salt.to_owned());
    }
    *text = format!("{start}{BEFORE_SALT}[hidden {}]", index + 1);
}
