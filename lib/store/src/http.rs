//! The HTTP client that every backend uses, and its request bodies.

use crate::{
    error::{Error, Result},
    runtime::Progress,
};
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use levada_connector_api::config::Secret;
use reqwest::{Client, ClientBuilder};
use rustls::ClientConfig;
use std::{
    collections::VecDeque,
    convert::Infallible,
    error::Error as StdError,
    iter,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll},
    time::Duration,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes of a request's body that are handed to the connection at a time.
const FRAME_BYTES: usize = 64 * 1024;

/// An HTTP proxy for requests to the store.
#[derive(Clone, Debug)]
pub struct Proxy {
    /// Its address.
    pub url: String,
    /// User and password.
    pub credentials: Option<(String, Secret)>,
}

impl Proxy {
    /// A proxy that gets credentials if there is a user.
    pub fn new(url: String, user: Option<String>, password: Option<Secret>) -> Self {
        Self { url, credentials: user.map(|user| (user, password.unwrap_or_default())) }
    }
}

/// Begins a client that uses the configured proxy only, and never the environment's.
pub fn through_proxy(proxy: Option<&Proxy>) -> Result<ClientBuilder> {
    let builder = Client::builder().no_proxy();
    let Some(Proxy { url, credentials }) = proxy else { return Ok(builder) };

    let proxy = reqwest::Proxy::all(url)
        .map_err(|cause| Error::config(format!("the proxy's URL can't be used: {}", root_cause(&cause))))?;
    Ok(builder.proxy(match credentials {
        Some((user, password)) => proxy.basic_auth(user, password.reveal()),
        None => proxy,
    }))
}

/// Finishes a client for a store or a token service. It follows no redirects, which would forward credentials.
pub fn http_client(builder: ClientBuilder, tls: ClientConfig) -> Result<Client> {
    builder
        .tls_backend_preconfigured(tls)
        .connect_timeout(CONNECT_TIMEOUT)
        .pool_idle_timeout(Duration::from_secs(20))
        .redirect(reqwest::redirect::Policy::none())
        .http1_only()
        // Objects are read as they are stored.
        .no_gzip()
        .build()
        .map_err(|cause| Error::config(format!("the store's client can't be created: {}", root_cause(&cause))))
}

/// The innermost cause. The outer ones are generic, or repeat the URL.
pub fn root_cause(error: &(dyn StdError + 'static)) -> String {
    let causes = iter::successors(Some(error), |&error| error.source());
    causes.last().map(ToString::to_string).unwrap_or_default()
}

/// A request's body that records in `progress` how much of it the connection has taken.
pub fn counted_body(pieces: impl IntoIterator<Item = Bytes>, progress: Arc<Progress>) -> reqwest::Body {
    let rest = pieces.into_iter().filter(|piece| !piece.is_empty()).collect();
    reqwest::Body::wrap(CountedBody { rest, progress })
}

struct CountedBody {
    /// No piece is empty.
    rest: VecDeque<Bytes>,
    progress: Arc<Progress>,
}

impl Body for CountedBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let Some(mut piece) = self.rest.pop_front() else { return Poll::Ready(None) };
        if piece.len() > FRAME_BYTES {
            self.rest.push_front(piece.split_off(FRAME_BYTES));
        }

        self.progress.sent.fetch_add(piece.len() as u64, Ordering::Relaxed);
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.iter().map(|piece| piece.len() as u64).sum())
    }
}
