//! The routes of the registry, and the URL and body of a request to each.

use serde_json::Value as Json;
use url::Url;

/// The media type of requests and responses.
pub const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// An operation of the registry.
#[derive(Clone, Copy, Debug)]
pub enum Route<'a> {
    /// Registers a schema under a subject, unless the subject already has it.
    Register(&'a str, &'a Json),
    /// Finds the version of a subject that has a schema.
    LookUp(&'a str, &'a Json),
    /// Fetches a version of a subject: a number, or `latest`.
    Version(&'a str, &'a str),
    /// Fetches the schema with an id.
    ById(i64),
    /// Lists the subjects and versions that have the schema with an id.
    VersionsOfId(i64),
    /// Fetches the schema with a GUID.
    ByGuid(&'a str),
    /// Fetches a subject's own compatibility level.
    Level(&'a str),
    /// Sets a subject's compatibility level. This is the only `PUT`.
    SetLevel(&'a str, &'a Json),
}

/// A `GET` if it has no body. Otherwise it is a `POST`, unless its route says otherwise.
#[derive(Clone, Debug)]
pub struct Request {
    /// The URL, with any credentials that the base URL has.
    pub url: Url,
    /// The body, of type [`MEDIA_TYPE`].
    pub body: Option<String>,
}

impl Request {
    /// A request to the registry at `base`.
    pub fn new(base: &Url, route: Route<'_>, query: &[(&str, &str)]) -> Self {
        let (path, body): (&[&str], _) = match route {
            Route::Register(subject, schema) => (&["subjects", subject, "versions"], Some(schema)),
            Route::LookUp(subject, schema) => (&["subjects", subject], Some(schema)),
            Route::Version(subject, version) => (&["subjects", subject, "versions", version], None),
            Route::ById(id) => (&["schemas", "ids", &id.to_string()], None),
            Route::VersionsOfId(id) => (&["schemas", "ids", &id.to_string(), "versions"], None),
            Route::ByGuid(guid) => (&["schemas", "guids", guid], None),
            Route::Level(subject) => (&["config", subject], None),
            Route::SetLevel(subject, level) => (&["config", subject], Some(level)),
        };
        let mut url = base.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        Self { url, body: body.map(Json::to_string) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_an_escaped_path_to_the_base_url() {
        let base = Url::parse("http://localhost:8083/registry/").unwrap();
        let request = Request::new(&base, Route::Register("a/b", &Json::Null), &[("normalize", "true")]);
        assert_eq!(request.url.as_str(), "http://localhost:8083/registry/subjects/a%2Fb/versions?normalize=true");
        assert_eq!(request.body.as_deref(), Some("null"));
        let request = Request::new(&base, Route::VersionsOfId(7), &[]);
        assert_eq!(
            (request.url.path(), request.url.query(), request.body),
            ("/registry/schemas/ids/7/versions", None, None)
        );
    }
}
