//! What the REST listener serves while the node starts. That can take long: a node waits for the majority of its cluster.
//!
//! The health probes respond at once, so that an orchestrator does not restart a node that is only waiting. So do the metrics and the
//! cluster's health, which show why it waits. Other requests wait for the start.

use super::{
    Report,
    auth::{self, RestUsers, Role},
    error::RestError,
    health,
    router::add_headers,
    worker::metrics_response,
};
use axum::{
    Json, Router,
    extract::Request,
    http::{Method, StatusCode},
    response::{IntoResponse, Response},
};
use levada_env::time::{self, Duration};
use std::sync::Arc;
use tokio::sync::watch;
use tower::ServiceExt;

/// What the listener uses until the start is complete.
pub struct StartupState {
    /// What the start is waiting for.
    pub progress: watch::Receiver<String>,
    /// How long a request waits for the start.
    pub timeout: Duration,
    /// Writes the metrics of the parts that run already.
    pub metrics: Report<String>,
    /// Returns the cluster's problems.
    pub cluster_health: Report<serde_json::Value>,
    /// The users and their roles; `None` allows all requests.
    pub users: Option<Arc<RestUsers>>,
    /// Headers added to the reports.
    pub headers: Arc<Vec<(String, String)>>,
}

/// Switches the listener from the health probes to the full API.
pub struct Startup {
    api: watch::Sender<Option<Router>>,
}

impl Startup {
    /// Returns the switch and the router to serve.
    pub fn new(state: StartupState) -> (Self, Router) {
        let ((api, switched), state) = (watch::channel(None), Arc::new(state));
        let handler = move |request: Request| respond(request, switched.clone(), state.clone());
        (Self { api }, Router::new().fallback(handler))
    }

    /// Serves `api` from now on.
    pub fn finish(self, api: Router) {
        self.api.send_replace(Some(api));
    }
}

async fn respond(request: Request, mut api: watch::Receiver<Option<Router>>, state: Arc<StartupState>) -> Response {
    let reason = || format!("Worker is still starting up: {}.", *state.progress.borrow());
    let (is_starting, is_get) = (api.borrow().is_none(), request.method() == Method::GET);
    if is_starting {
        match request.uri().path() {
            "/health/live" => return health::alive(),
            "/health" | "/health/ready" => return health::starting(&reason()),
            "/metrics" | "/v1/cluster/health" if is_get => {
                return add_headers(report(request, &state).await, &state.headers);
            }
            _ => drop(time::timeout(state.timeout, api.changed()).await),
        }
    }
    let api = api.borrow().clone();
    match api {
        Some(api) => api.oneshot(request).await.into_response(),
        None => RestError::new(StatusCode::SERVICE_UNAVAILABLE, reason()).into_response(),
    }
}

/// Serves the metrics or the cluster's health, to the same users as after the start.
async fn report(mut request: Request, state: &StartupState) -> Response {
    if let Some(users) = &state.users
        && let Err(rejection) = auth::authorize(users, Role::Read, &mut request).await
    {
        return rejection;
    }
    let wants_metrics = request.uri().path() == "/metrics";
    if wants_metrics {
        metrics_response((state.metrics)().await)
    } else {
        Json((state.cluster_health)().await).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::{
        body::{self, Body},
        extract::Path,
        routing::get,
    };

    async fn call(router: Router, path: &str) -> (u16, String) {
        let response = router.oneshot(Request::builder().uri(path).body(Body::empty()).unwrap()).await.unwrap();
        let status = response.status().as_u16();
        (status, String::from_utf8(body::to_bytes(response.into_body(), 1000).await.unwrap().to_vec()).unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn probes_respond_during_the_start_and_other_requests_wait_for_it() {
        let progress = watch::Sender::new("no majority".to_owned());
        let (startup, router) = Startup::new(StartupState {
            progress: progress.subscribe(),
            timeout: Duration::from_secs(60),
            metrics: Arc::new(|| Box::pin(async { "up 1".to_owned() })),
            cluster_health: Arc::new(|| Box::pin(async { serde_json::json!([]) })),
            users: None,
            headers: Arc::default(),
        });
        assert_eq!(call(router.clone(), "/metrics").await, (200, "up 1".to_owned()));
        assert_eq!(call(router.clone(), "/v1/cluster/health").await, (200, "[]".to_owned()));
        assert_eq!(call(router.clone(), "/health/live").await.0, 200);
        for path in ["/health/ready", "/connectors/a"] {
            let (status, text) = call(router.clone(), path).await;
            assert!(status == 503 && text.contains("no majority"), "{path}: {status} {text}");
        }
        let waiting = tokio::spawn(call(router.clone(), "/connectors/a"));
        tokio::task::yield_now().await;
        startup.finish(Router::new().route("/connectors/{name}", get(async |Path(name): Path<String>| name)));
        assert_eq!(waiting.await.unwrap(), (200, "a".to_owned()));
        assert_eq!(call(router, "/health/live").await.0, 404, "the API serves the probes from now on");
    }
}
