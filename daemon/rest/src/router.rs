//! Builds the routers from the route table, and runs each request through the timeout, the CSRF check, authorization and
//! forwarding.
//!
//! axum only matches paths. These steps are plain functions rather than tower layers, so that they are compiled once.

use super::{
    RestState, auth, backups, catalog, csrf,
    error::RestError,
    forward::{self, Destination, Forwarding},
    pipelines::OwnRoutes,
    registry,
    routes::{self, Resource, resources},
};
use axum::{
    Extension, Router,
    extract::{DefaultBodyLimit, Request, State},
    http::{HeaderName, HeaderValue, Method, StatusCode, header},
    response::{IntoResponse, Response},
    routing::any,
};
use levada_connect::request_timeout;
use percent_encoding::percent_decode_str;

/// Where the schema registry is on the REST listener.
const REGISTRY_PREFIX: &str = "/registry";

/// The result of matching a request's path.
#[derive(Clone, Copy)]
enum Target {
    Resource(Resource),
    /// No such path; the function builds the listener's 404 response.
    Unknown(fn() -> Response),
}

/// The router of the REST listener.
pub fn router(state: RestState) -> Router {
    let own = [routes::API, routes::UI, routes::CATALOG].into_iter().flat_map(resources);
    let own = own.map(|resource| (resource.path().to_owned(), resource));
    let registry = resources(routes::REGISTRY)
        .map(|resource| (format!("{REGISTRY_PREFIX}{}", resource.path().trim_end_matches('/')), resource));
    let router = build(own.chain(registry).collect(), || RestError::http(StatusCode::NOT_FOUND).into_response(), state);

    router.clone().layer(Extension(OwnRoutes(router)))
}

/// The router of the schema registry's own listener.
pub fn registry_router(state: RestState) -> Router {
    let mounted = resources(routes::REGISTRY).map(|resource| (resource.path().to_owned(), resource));
    build(mounted.collect(), registry::not_found, state)
}

fn build(mounted: Vec<(String, Resource)>, not_found: fn() -> Response, state: RestState) -> Router {
    let handler = |target: Target| move |State(rest): State<RestState>, request: Request| serve(rest, target, request);
    let mut router = Router::new().fallback(handler(Target::Unknown(not_found)));
    for (path, resource) in mounted {
        router = router.route(&path, any(handler(Target::Resource(resource))));
    }
    router.layer(DefaultBodyLimit::max(state.max_body_bytes)).with_state(state)
}

/// Applies the timeout and adds the response headers.
async fn serve(rest: RestState, target: Target, request: Request) -> Response {
    let allow = match target {
        Target::Resource(resource) if resource.route(request.method()).is_none() => resource.allow().parse().ok(),
        _ => None,
    };
    let catalog_call =
        catalog::has_path(request.uri().path()).then(|| (request.method().clone(), request.uri().clone()));

    let response = request_timeout::run(rest.timeout, Box::pin(dispatch(&rest, target, request))).await;
    let mut response = response.unwrap_or_else(|| RestError::timeout().into_response());
    if let Some((method, uri)) = catalog_call {
        response = catalog::in_specified_form(&method, &uri, response).await;
    }

    let headers = response.headers_mut();
    if let Some(allow) = allow {
        headers.insert(header::ALLOW, allow);
    }
    add_headers(response, &rest.headers)
}

/// Adds the `configured` headers, and those that every response has.
pub(crate) fn add_headers(mut response: Response, configured: &[(String, String)]) -> Response {
    let headers = response.headers_mut();
    for (name, value) in configured {
        let (Ok(name), Ok(value)) = (name.parse::<HeaderName>(), value.parse::<HeaderValue>()) else { continue };
        headers.insert(name, value);
    }
    // Responses contain user-chosen names of connectors and topics, so browsers must not sniff them as documents.
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

async fn dispatch(rest: &RestState, target: Target, request: Request) -> Response {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let (resource, access) = match target {
        Target::Resource(resource) => (Some(resource), resource.access(&method)),
        Target::Unknown(_) => (None, routes::access_to_unknown_path(&method)),
    };
    let route = resource.and_then(|resource| resource.route(&method));
    if route.is_some_and(|route| route.forwarding != Forwarding::Local) {
        rest.herder.view().wait_ready().await;
    }
    if let Err(error) = csrf::check(rest, &method, request.headers()) {
        return error.into_response();
    }
    let parameter = |name: &str| resource?.parameter(name, uri.path());
    let connector = parameter("{connector}").map(|name| percent_decode_str(name).decode_utf8_lossy().into_owned());
    let (connector, task) = (connector.as_deref(), parameter("{task}"));
    let query = uri.query().unwrap_or_default();
    let destination = route.and_then(|route| route.forwarding.destination(&method, connector, task, query));
    let local_sink = parameter("{prefix}").and_then(catalog::sink_of).filter(|sink| rest.catalogs.is_local(sink));
    let destination = destination.or(local_sink.map(Destination::Owner));
    let respond = |request: Request| async move {
        match (route, target) {
            (Some(route), _) => match backups::check_rehearsal(rest, &route.method, route.path) {
                Ok(()) => {
                    let hides_salts = auth::salts::are_hidden(request.extensions().get(), route.path);
                    let response = forward::relay(rest, destination, route.handler, request).await;
                    if hides_salts { auth::salts::hide(response).await } else { response }
                }
                Err(error) => error.into_response(),
            },
            (None, Target::Unknown(not_found)) => not_found(),
            (None, Target::Resource(_)) if method == Method::OPTIONS => StatusCode::OK.into_response(),
            (None, Target::Resource(_)) => RestError::http(StatusCode::METHOD_NOT_ALLOWED).into_response(),
        }
    };
    auth::guard(rest, access, route.is_some_and(|route| route.is_change()), connector, request, respond).await
}
