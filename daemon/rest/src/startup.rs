//! What the REST listener serves while the node starts. That can take long: a node waits for the majority of its cluster.
//!
//! The health probes respond at once, so that an orchestrator does not restart a node that is only waiting. Other requests wait for the
//! start.

use super::{error::RestError, health};
use axum::{
    Router,
    extract::Request,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use levada_env::time::{self, Duration};
use tokio::sync::watch;
use tower::ServiceExt;

/// Switches the listener from the health probes to the full API.
pub struct Startup {
    api: watch::Sender<Option<Router>>,
}

impl Startup {
    /// Returns the switch and the router to serve. `progress` describes what startup is waiting for. A request waits up
    /// to `timeout` for startup.
    pub fn new(progress: watch::Receiver<String>, timeout: Duration) -> (Self, Router) {
        let (api, switched) = watch::channel(None);
        let handler = move |request: Request| respond(request, switched.clone(), progress.clone(), timeout);
        (Self { api }, Router::new().fallback(handler))
    }

    /// Serves `api` from now on.
    pub fn finish(self, api: Router) {
        self.api.send_replace(Some(api));
    }
}

async fn respond(
    request: Request,
    mut api: watch::Receiver<Option<Router>>,
    progress: watch::Receiver<String>,
    timeout: Duration,
) -> Response {
    let reason = || format!("Worker is still starting up: {}.", *progress.borrow());
    let is_starting = api.borrow().is_none();
    if is_starting {
        match request.uri().path() {
            "/health/live" => return health::alive(),
            "/health" | "/health/ready" => return health::starting(&reason()),
            _ => drop(time::timeout(timeout, api.changed()).await),
        }
    }
    let api = api.borrow().clone();
    match api {
        Some(api) => api.oneshot(request).await.into_response(),
        None => RestError::new(StatusCode::SERVICE_UNAVAILABLE, reason()).into_response(),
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
        let (startup, router) = Startup::new(progress.subscribe(), Duration::from_secs(60));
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
