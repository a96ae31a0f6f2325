//! The web UI: its files are in the binary, and everything it shows comes through the REST interface.
//!
//! The router serves them under `/ui/`. They are plain HTML, CSS and JavaScript modules with no build step, and the
//! content security policy blocks all other origins.

use axum::{
    extract::Path,
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Redirect, Response},
};

/// The path of the web UI.
pub(crate) const ADDRESS: &str = "/ui/";
/// The same path as seen from `/` or `/ui`. A redirect to it stays below the prefix that a proxy adds.
pub(crate) const RELATIVE_ADDRESS: &str = "ui/";

/// Allows only same-origin resources, and no inline script or style, so that user data cannot be executed.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'";

const HTML: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

macro_rules! files {
    ($($name:literal: $kind:expr,)*) => {
        /// Name, content type and content.
        const FILES: &[(&str, &str, &str)] = &[$(($name, $kind, include_str!(concat!("assets/", $name)))),*];
    };
}

files! {
    "index.html": HTML,
    "page.css": "text/css; charset=utf-8",
    "icon.svg": "image/svg+xml",
    "acls.js": SCRIPT,
    "add-target.js": SCRIPT,
    "advice.js": SCRIPT,
    "alerts.js": SCRIPT,
    "api.js": SCRIPT,
    "attach.js": SCRIPT,
    "catalog.js": SCRIPT,
    "chart.js": SCRIPT,
    "cluster.js": SCRIPT,
    "commands.js": SCRIPT,
    "completeness.js": SCRIPT,
    "config-history.js": SCRIPT,
    "config-json.js": SCRIPT,
    "config-keys.js": SCRIPT,
    "config.js": SCRIPT,
    "connector-row.js": SCRIPT,
    "connector.js": SCRIPT,
    "connectors.js": SCRIPT,
    "delete-limit.js": SCRIPT,
    "diff.js": SCRIPT,
    "dom.js": SCRIPT,
    "draft.js": SCRIPT,
    "flow-topics.js": SCRIPT,
    "flow.js": SCRIPT,
    "group.js": SCRIPT,
    "groups.js": SCRIPT,
    "health.js": SCRIPT,
    "json.js": SCRIPT,
    "letter-edit.js": SCRIPT,
    "letters.js": SCRIPT,
    "live.js": SCRIPT,
    "main.js": SCRIPT,
    "mirror-form.js": SCRIPT,
    "mirror.js": SCRIPT,
    "new-connector.js": SCRIPT,
    "new-mirror.js": SCRIPT,
    "outage.js": SCRIPT,
    "pager.js": SCRIPT,
    "pipeline-applications.js": SCRIPT,
    "pipeline-charts.js": SCRIPT,
    "pipeline-dialogs.js": SCRIPT,
    "pipeline-edit.js": SCRIPT,
    "pipeline-repair.js": SCRIPT,
    "pipeline-stages.js": SCRIPT,
    "pipeline-tables.js": SCRIPT,
    "pipeline-verify.js": SCRIPT,
    "pipeline.js": SCRIPT,
    "pipelines.js": SCRIPT,
    "preview.js": SCRIPT,
    "problem-buttons.js": SCRIPT,
    "problem-card.js": SCRIPT,
    "problems.js": SCRIPT,
    "record-export.js": SCRIPT,
    "records.js": SCRIPT,
    "remedies.js": SCRIPT,
    "resync.js": SCRIPT,
    "saved-input.js": SCRIPT,
    "schema-edit.js": SCRIPT,
    "schemas.js": SCRIPT,
    "setting.js": SCRIPT,
    "sheet.js": SCRIPT,
    "sink-files.js": SCRIPT,
    "snapshot.js": SCRIPT,
    "table-columns.js": SCRIPT,
    "table-picker.js": SCRIPT,
    "topic-produce.js": SCRIPT,
    "topic-records.js": SCRIPT,
    "topic-use.js": SCRIPT,
    "topic.js": SCRIPT,
    "topics.js": SCRIPT,
    "users.js": SCRIPT,
    "verification.js": SCRIPT,
    "views.js": SCRIPT,
    "wizard-create.js": SCRIPT,
    "wizard-end.js": SCRIPT,
    "wizard-history.js": SCRIPT,
    "wizard-jobs.js": SCRIPT,
    "wizard-review.js": SCRIPT,
    "wizard-script.js": SCRIPT,
    "wizard-steps.js": SCRIPT,
    "wizard-tables.js": SCRIPT,
    "wizard.js": SCRIPT,
}

/// `GET /ui`.
pub(crate) async fn redirect() -> Redirect {
    Redirect::permanent(RELATIVE_ADDRESS)
}

/// `GET /ui/`.
pub(crate) async fn index(headers: HeaderMap) -> Response {
    file("index.html", &headers)
}

/// `GET /ui/{file}`.
pub(crate) async fn asset(Path(name): Path<String>, headers: HeaderMap) -> Response {
    file(&name, &headers)
}

/// Whether a request for `/` comes from a browser. Tools accept JSON or any type.
pub(crate) fn is_wanted(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    accept.is_some_and(|accept| accept.contains("application/xhtml+xml"))
}

fn file(name: &str, headers: &HeaderMap) -> Response {
    let Some((_, kind, content)) = FILES.iter().find(|(known, ..)| *known == name) else {
        return (StatusCode::NOT_FOUND, "Not found.").into_response();
    };
    // Browsers revalidate on every load, so that all files change together after an upgrade.
    let tag = format!("\"{:016x}\"", const_fnv1a_hash::fnv1a_hash_str_64(content));
    let is_known = headers.get(header::IF_NONE_MATCH).is_some_and(|known| known.as_bytes() == tag.as_bytes());
    let about = [
        (header::ETAG, tag.as_str()),
        (header::CACHE_CONTROL, "no-cache"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    if is_known {
        return (StatusCode::NOT_MODIFIED, about).into_response();
    }
    (about, [(header::CONTENT_TYPE, *kind)], *content).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_module_that_is_imported_is_served() {
        for (name, _, content) in FILES {
            for part in content.split("\"./").skip(1) {
                let wanted = part.split('"').next().unwrap();
                assert!(FILES.iter().any(|(known, ..)| *known == wanted), "{name} imports {wanted}");
            }
            for forbidden in
                ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval(", "http://", "https://"]
            {
                let known = forbidden == "http://"
                    && content.replace("http://www.w3.org/2000/svg", "").find(forbidden).is_none();
                assert!(known || !content.contains(forbidden), "{name} contains {forbidden}");
            }
        }
    }

    #[test]
    fn a_cached_file_is_not_resent() {
        let first = file("main.js", &HeaderMap::new());
        assert_eq!(
            (first.status(), &first.headers()[header::CONTENT_TYPE]),
            (StatusCode::OK, &SCRIPT.parse().unwrap())
        );
        let known: HeaderMap = [(header::IF_NONE_MATCH, first.headers()[header::ETAG].clone())].into_iter().collect();
        assert_eq!(file("main.js", &known).status(), StatusCode::NOT_MODIFIED);
        assert_eq!(file("../mod.rs", &known).status(), StatusCode::NOT_FOUND);
    }
}
