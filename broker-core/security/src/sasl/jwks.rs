//! The keys that verify tokens. They are read once from a file, or fetched periodically from a server.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use levada_env::disk::run;
use levada_env::time::{Duration, timeout};
use levada_env::{Env, Instant, IoClass};
use levada_tls::distrustful_client_config;
use parking_lot::Mutex;

use super::token::{Claims, Key, KeySetError, Token};
use levada_broker_config::security::{JwksClient, OauthConfig};

/// Maximum size of a JWKS document.
const MAX_DOCUMENT_BYTES: u64 = 1 << 20;

/// How long authentication waits for fresh keys when a cached key may have signed the token.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// A cached JSON Web Key Set. Cheap to clone.
#[derive(Clone)]
pub(super) struct Jwks {
    env: Env,
    config: Arc<OauthConfig>,
    client: Option<Arc<dyn JwksClient>>,
    known: Arc<Mutex<KeyCache>>,
    /// Held during a fetch, so that concurrent authentications share one request.
    fetching: Arc<tokio::sync::Mutex<()>>,
}

/// Why the keys cannot be fetched.
#[derive(Debug, thiserror::Error)]
enum FetchError {
    #[error("the broker is shutting down")]
    ShuttingDown,
    #[error("this broker has no HTTP client; use a file: URL")]
    NoHttpClient,
    #[error(transparent)]
    File(#[from] std::io::Error),
    #[error(transparent)]
    Tls(Box<dyn Error + Send + Sync>),
    #[error(transparent)]
    Download(Box<dyn Error + Send + Sync>),
    #[error(transparent)]
    KeySet(#[from] KeySetError),
}

#[derive(Default)]
struct KeyCache {
    keys: Arc<[Key]>,
    fetched: Option<Instant>,
    /// When the last attempt ended.
    tried: Option<Instant>,
}

impl Jwks {
    pub(super) fn new(env: Env, config: OauthConfig, client: Option<Arc<dyn JwksClient>>) -> Self {
        Self { env, config: Arc::new(config), client, known: Arc::default(), fetching: Arc::default() }
    }

    /// Verifies a token and returns its claims.
    pub(super) async fn check(&self, token: &str) -> Result<Claims, String> {
        let token = Token::parse(token)?;
        let keys = self.keys(&token).await;
        if keys.is_empty() {
            return Err(format!("the keys at {} cannot be read", self.config.jwks_url));
        }
        token.check(&keys, &self.config, self.env.clock.wall_ms())
    }

    /// Returns the keys, and refreshes them if they are stale or none can have signed the token. An unresponsive server
    /// blocks only the tokens whose key is unknown.
    async fn keys(&self, token: &Token) -> Arc<[Key]> {
        let now = self.env.clock.now();
        let (keys, fetched) = {
            let known = self.known.lock();
            (known.keys.clone(), known.fetched)
        };
        let is_file = self.config.jwks_url.starts_with("file:");
        let is_fresh = fetched.is_some_and(|at| is_file || now.duration_since(at) < self.config.refresh);
        let has_key = keys.iter().any(|key| token.may_be_signed_by(key));
        if is_fresh && (has_key || is_file) {
            return keys;
        }
        // A separate task, so that the fetch continues if this authentication stops waiting. Whatever its result, the
        // keys cached by then are used.
        let refreshed = tokio::spawn(self.clone().refresh(now));
        if has_key {
            let _ = timeout(REFRESH_TIMEOUT, refreshed).await;
        } else {
            let _ = refreshed.await;
        }
        self.known.lock().keys.clone()
    }

    /// Fetches the keys, unless an attempt ended after `requested` or shortly before it.
    async fn refresh(self, requested: Instant) {
        let _one_at_a_time = self.fetching.lock().await;
        let tried = self.known.lock().tried;
        if tried.is_some_and(|at| at > requested || requested.duration_since(at) < self.config.retry) {
            return;
        }
        let fetched = self.fetch().await;
        let (now, mut known) = (self.env.clock.now(), self.known.lock());
        known.tried = Some(now);
        match fetched {
            Ok(keys) => (known.keys, known.fetched) = (keys.into(), Some(now)),
            Err(cause) => tracing::error!(
                url = self.config.jwks_url,
                cause = cause.to_string(),
                "the OAUTHBEARER keys cannot be read"
            ),
        }
    }

    async fn fetch(&self) -> Result<Vec<Key>, FetchError> {
        let url = &self.config.jwks_url;
        let document = match url.strip_prefix("file:") {
            Some(path) => {
                let path = if path.starts_with("//") { path.trim_start_matches('/') } else { path };
                let path = if url.starts_with("file://") { format!("/{path}") } else { path.to_owned() };
                let disk = self.env.disk.clone();
                let read =
                    run(&*self.env.disk, IoClass::Read, move || disk.read_file(Path::new(&path), MAX_DOCUMENT_BYTES))
                        .await;
                read.map_err(|_| FetchError::ShuttingDown)??
            }
            None => {
                let client = self.client.as_ref().ok_or(FetchError::NoHttpClient)?;
                let tls = if url.starts_with("https:") {
                    self.config
                        .ssl
                        .client(&|path| self.env.disk.read_file(Path::new(path), MAX_DOCUMENT_BYTES))
                        .map_err(|error| FetchError::Tls(error.into()))?
                } else {
                    distrustful_client_config()
                };
                client.get(url, tls, MAX_DOCUMENT_BYTES as usize).await.map_err(FetchError::Download)?
            }
        };
        Ok(Key::parse_set(&document)?)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use levada_client::BoxFuture;
    use rustls::ClientConfig;
    use serde_json::json;

    use super::super::token::tests::{Signer, config};
    use super::*;
    use levada_broker_config::security::JwksDownload;

    const URL: &str = "http://127.0.0.1/keys?x=1";

    /// Returns its documents in order, and then never responds.
    #[derive(Debug, Default)]
    struct Server(Mutex<VecDeque<String>>);

    impl JwksClient for Server {
        fn get<'a>(&'a self, url: &'a str, _: ClientConfig, _: usize) -> BoxFuture<'a, JwksDownload> {
            assert_eq!(url, URL);
            match self.0.lock().pop_front() {
                Some(document) => Box::pin(async { Ok(document.into_bytes()) }),
                None => Box::pin(std::future::pending()),
            }
        }
    }

    fn claims() -> serde_json::Value {
        let now = Env::real().clock.wall_ms() / 1000;
        json!({"sub": "alice", "iss": "me", "aud": "levada", "iat": now, "exp": now + 600})
    }

    #[tokio::test]
    async fn keys_come_from_a_file() {
        let (dir, signer) = (tempfile::tempdir().unwrap(), Signer::new("a"));
        let path = dir.path().join("jwks.json");
        std::fs::write(&path, signer.jwks()).unwrap();
        for url in [format!("file:{}", path.display()), format!("file://{}", path.display())] {
            let jwks = Jwks::new(Env::real(), config(&url), None);
            assert_eq!(jwks.check(&signer.token(&claims())).await.unwrap().subject, "alice");
            assert!(jwks.check(&Signer::new("b").token(&claims())).await.is_err());
        }
        assert!(Jwks::new(Env::real(), config("file:/no/such"), None).check(&signer.token(&claims())).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn an_unresponsive_server_does_not_block_authentication_with_known_keys() {
        let (env, signer) = (Env::real(), Signer::new("a"));
        let mut config = config(URL);
        (config.refresh, config.retry) = (Duration::ZERO, Duration::ZERO);
        let jwks = Jwks::new(env.clone(), config, Some(Arc::new(Server::default())));
        let keys = Key::parse_set(signer.jwks().as_bytes()).unwrap().into();
        *jwks.known.lock() = KeyCache { keys, fetched: Some(env.clock.now()), tried: None };
        for _ in 0..3 {
            let token = signer.token(&claims());
            timeout(REFRESH_TIMEOUT * 2, jwks.check(&token)).await.unwrap().unwrap();
        }
    }

    #[tokio::test]
    async fn an_unknown_key_triggers_a_refresh() {
        let (first, second) = (Signer::new("a"), Signer::new("b"));
        let server = Arc::new(Server(Mutex::new([first.jwks(), second.jwks()].into())));
        let mut config = config(URL);
        config.retry = Duration::ZERO;
        let jwks = Jwks::new(Env::real(), config, Some(server.clone()));
        jwks.check(&first.token(&claims())).await.unwrap();
        jwks.check(&first.token(&claims())).await.unwrap();
        jwks.check(&second.token(&claims())).await.unwrap();
        assert!(server.0.lock().is_empty());
    }
}
