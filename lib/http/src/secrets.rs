//! Recognizes the secrets in a request, and hides them in text that may repeat it (invariant 12). Pure.

use crate::Call;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use levada_connector_api::config::HIDDEN;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::Value as Json;

/// Hiding shorter secrets would garble every message.
const MIN_HIDDEN_BYTES: usize = 4;
/// Only a body up to this size is searched, and for this many secrets.
const MAX_BODY_BYTES: usize = 64 * 1024;
const MAX_SECRETS: usize = 256;

const URL_ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Whether a parameter, header or field of this name holds a credential. `sort_key` and `project_key` do not.
pub fn is_credential_name(name: &str) -> bool {
    let name: String = name.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect();
    let key_of = ["api", "access", "secret", "auth", "app", "private", "subscription", "license", "client", "consumer"];
    let endings = ["token", "secret", "password", "passwd", "signature", "credential", "credentials", "authorization"];
    ["sig", "pwd", "pass", "auth", "jwt", "appid", "cookie"].contains(&name.as_str())
        || endings.iter().any(|ending| name.ends_with(ending))
        || name.strip_suffix("key").is_some_and(|of| of.is_empty() || key_of.iter().any(|kind| of.ends_with(kind)))
}

/// Whether a path segment or a value looks random: a secret, or the id of a resource.
pub fn looks_like_token(text: &str) -> bool {
    let count = |class: fn(&u8) -> bool| text.bytes().filter(class).count();
    let (digits, lower, upper) =
        (count(u8::is_ascii_digit), count(u8::is_ascii_lowercase), count(u8::is_ascii_uppercase));
    text.len() >= 16
        && !text.contains([' ', '{', '}'])
        && ((digits >= 2 && lower + upper >= 3) || (lower >= 5 && upper >= 5))
}

/// The credentials in a request's URL, headers and body. With `tokens`, also includes values that merely look like a
/// token.
pub(crate) fn of_request(call: &Call, tokens: bool) -> Vec<String> {
    let is_secret = |name: &str, value: &str| is_credential_name(name) || (tokens && looks_like_token(value));
    let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let (url, mut found) = (&call.url, Vec::new());
    if !url.username().is_empty() || url.password().is_some() {
        let (user, password) = (decoded(url.username()), decoded(url.password().unwrap_or_default()));
        found.push(STANDARD.encode(format!("{user}:{password}")));
        // Without a password, the user name is the API key.
        found.push(if password.is_empty() { user } else { password });
    }
    found.extend(
        url.path().split('/').filter(|segment| is_secret("", segment)).flat_map(|raw| [raw.to_owned(), decoded(raw)]),
    );
    let body = std::str::from_utf8(&call.body).ok().filter(|body| body.len() <= MAX_BODY_BYTES).unwrap_or_default();
    let json = serde_json::from_str::<Json>(body).ok();
    let form = if json.is_none() { body } else { "" };
    for (name, raw) in [url.query().unwrap_or_default(), form]
        .iter()
        .flat_map(|text| text.split('&'))
        .filter_map(|pair| pair.split_once('='))
    {
        if is_secret(name, raw) {
            found.extend([raw.to_owned(), decoded(raw), decoded(&raw.replace('+', " "))]);
        }
    }
    for (name, value) in &call.headers {
        let value = value.to_str().unwrap_or_default();
        if name != "idempotency-key" && name != "content-type" && is_secret(name.as_str(), value) {
            found.extend(of_header(value));
        }
    }
    let mut open: Vec<&Json> = json.iter().collect();
    while let Some(value) = open.pop() {
        match value {
            Json::Array(items) => open.extend(items),
            Json::Object(fields) => {
                // In a body, `key` is usually data.
                let named = fields.iter().filter(|(name, _)| *name != "key" && is_credential_name(name));
                found.extend(named.filter_map(|(_, value)| value.as_str().map(str::to_owned)));
                open.extend(fields.values());
            }
            _ => {}
        }
    }
    found.truncate(MAX_SECRETS);
    found
}

/// A header's value and its parts: a server may repeat the token or the password alone.
pub(crate) fn of_header(value: &str) -> Vec<String> {
    let token = value.split_once(' ').map(|(_, token)| token.to_owned());
    let login = token.as_ref().and_then(|token| String::from_utf8(STANDARD.decode(token).ok()?).ok());
    let password = login.and_then(|login| Some(login.split_once(':')?.1.to_owned()));
    password.into_iter().chain(token).chain([value.to_owned()]).collect()
}

/// `text` without the secrets, also where they are encoded for a URL or for JSON.
pub(crate) fn hide<'a>(text: String, secrets: impl Iterator<Item = &'a String>) -> String {
    let mut forms = Vec::new();
    for secret in secrets.filter(|secret| secret.len() >= MIN_HIDDEN_BYTES) {
        let in_url = utf8_percent_encode(secret, URL_ENCODED).to_string();
        let quoted = Json::from(secret.as_str()).to_string();
        let in_json = &quoted[1..quoted.len() - 1];
        forms.extend([
            in_url.replace("%20", "+"),
            in_url,
            in_json.replace('/', "\\/"),
            in_json.to_owned(),
            secret.clone(),
        ]);
    }
    // One secret may be a part of another.
    forms.sort_by_key(|form| std::cmp::Reverse(form.len()));
    forms.iter().fold(text, |text, form| if text.contains(form) { text.replace(form, HIDDEN) } else { text })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn echoed_parts_of_a_request_are_hidden() {
        let call = Call {
            method: reqwest::Method::POST,
            url: "https://u:pass%2Fword@h/hooks/T0a1B2c3D4e5F6g7H8?sig=a%2Bb%2Fc&sort_key=name".parse().unwrap(),
            headers: [("x-api-key".try_into().unwrap(), "hush-header".parse().unwrap())].into_iter().collect(),
            body: r#"{"login":[{"password":"hush-body"}],"key":"order-7"}"#.into(),
        };
        let echo = r"pass\/word dTpwYXNzL3dvcmQ= T0a1B2c3D4e5F6g7H8 a+b/c a%2Bb%2Fc hush-header hush-body name order-7";
        let hidden = hide(echo.to_owned(), of_request(&call, true).iter());
        assert_eq!(hidden, format!("{}name order-7", "[hidden] ".repeat(7)));
        assert_eq!(crate::shown(&call.url), "https://h/hooks/[hidden]");
    }
}
