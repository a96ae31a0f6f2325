//! Sends the requests of a lane, one after the other.

use super::{
    body,
    config::Settings,
    failure::FailureAction,
    plan::Request,
    reporter::{self, Outcome},
};
use levada_connector_api::{ConnectorError, Result, SinkRecord};
use levada_http::{Call, CallError, HttpClient, HttpResponse, shown};
use reqwest::{
    Method,
    header::{CONTENT_ENCODING, HeaderValue},
};
use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    fmt::Write as _,
    time::{Duration, Instant, SystemTime},
};

/// The maximum number of bytes that are read of a response.
const RESPONSE_EXCERPT_BYTES: usize = 64 * 1024;
/// After this long, a batch is returned to the runtime, which puts it again. No call may take forever, and rebalances
/// and pauses are handled between calls.
pub(super) const MAX_PUT_TIME: Duration = Duration::from_secs(60);
/// The maximum length of an `Idempotency-Key` that lists its records.
const MAX_KEY_BYTES: usize = 200;

/// Why a lane has stopped.
pub(super) enum End {
    /// Everything is sent, or another lane has failed.
    Done,
    /// These records are bad. The lane continues once they are reported.
    Bad(Vec<(usize, ConnectorError)>),
    /// The next request has to wait until this time.
    Later(Instant, String),
    /// The task has to fail.
    Failed(ConnectorError),
}

/// Sends requests for a task.
pub(super) struct Sender {
    /// Settings.
    pub settings: Settings,
    client: HttpClient,
}

impl Sender {
    /// Creates the client, which does not connect yet.
    pub(super) fn new(settings: Settings) -> Result<Self> {
        let client = HttpClient::new(&settings.client)?;
        Ok(Self { settings, client })
    }

    /// Sends until the lane is empty or blocked, and starts no request after `until`. `failed` stops all lanes once
    /// their in-flight requests finish. If there is a reporter, final responses go to `outcomes`.
    pub(crate) async fn lane(
        &self,
        queue: &mut VecDeque<Request>,
        records: &[SinkRecord],
        failed: &Cell<bool>,
        outcomes: &RefCell<Vec<Outcome>>,
        until: Instant,
    ) -> End {
        while let Some(request) = queue.front_mut() {
            if failed.get() {
                return End::Done;
            }
            if Instant::now() > until {
                let url = shown(&request.url);
                let text = format!(
                    "{url} is slow: a batch takes longer than {} s; raise max.in.flight",
                    MAX_PUT_TIME.as_secs()
                );
                return End::Later(Instant::now(), text);
            }
            if let Some(at) = request.not_before.filter(|at| *at > Instant::now()) {
                return End::Later(at, format!("{} is tried again", shown(&request.url)));
            }
            let call = match self.call(request, records) {
                Ok(call) => call,
                Err(End::Bad(bad)) => {
                    request.records.retain(|index| !bad.iter().any(|(of, _)| of == index));
                    if request.records.is_empty() {
                        queue.pop_front();
                    }
                    return End::Bad(bad);
                }
                Err(end) => return end,
            };
            let reports = self.settings.reporter.is_enabled();
            let limit = if reports { reporter::MAX_RESPONSE_BYTES } else { RESPONSE_EXCERPT_BYTES };
            let result = Box::pin(self.client.call(&call, limit)).await;
            let response = result.as_ref().ok().filter(|_| reports).cloned();
            let report = |request: &Request, is_success| {
                let Some(response) = response else { return };
                let response =
                    HttpResponse { body: self.client.without_credentials(&call, &response.body), ..response };
                let (records, url) = (request.records.clone(), shown(&call.url));
                outcomes.borrow_mut().push(Outcome { records, url, response, is_success });
            };
            // A DELETE of a missing resource counts as a success, because the request may already have been sent before
            // a crash.
            let gone = |status: u16| request.method == Method::DELETE && matches!(status, 404 | 410);
            if matches!(&result, Ok(response) if response.status.is_success() || gone(response.status.as_u16())) {
                report(request, true);
                queue.pop_front();
                continue;
            }
            match self.unsuccessful(request, result) {
                Ok(None) => split(queue),
                Ok(Some(end)) => {
                    if matches!(end, End::Bad(_)) {
                        report(request, false);
                        queue.pop_front();
                    }
                    return end;
                }
                Err(error) => {
                    failed.set(true);
                    return End::Failed(error);
                }
            }
        }
        End::Done
    }

    /// The request with its body; `End::Bad` names records that can't be written.
    pub(super) fn call(&self, request: &Request, records: &[SinkRecord]) -> Result<Call, End> {
        let (settings, mut headers) = (&self.settings, self.settings.headers.clone());
        let mut body = bytes::Bytes::new();
        if request.method != Method::DELETE {
            let given = request.records.iter().filter_map(|index| Some((*index, records.get(*index)?)));
            let written = body::write(settings, given).map_err(End::Failed)?;
            if !written.bad.is_empty() {
                return Err(End::Bad(written.bad));
            }
            body = written.bytes;
            if settings.gzip {
                headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            }
        }
        let repeatable = matches!(request.method, Method::PUT | Method::DELETE);
        if settings.idempotency_key && !repeatable {
            let given = request.records.iter().filter_map(|index| records.get(*index));
            // Topic names are always valid in a header.
            if let Ok(value) = HeaderValue::from_str(&idempotency_key(given)) {
                headers.insert("idempotency-key", value);
            }
        }
        Ok(Call { method: request.method.clone(), url: request.url.clone(), headers, body })
    }

    /// Handles a failed request. Returns `None` if it has to be split.
    fn unsuccessful(&self, request: &mut Request, result: Result<HttpResponse, CallError>) -> Result<Option<End>> {
        let (status, retry_after, text) = match &result {
            Ok(response) => {
                let text = format!("{} responds with {}", shown(&request.url), response.text());
                (Some(response.status.as_u16()), response.retry_after(SystemTime::now()), text)
            }
            Err(CallError::NoResponse(text)) => (None, None, text.clone()),
            Err(CallError::Credentials(text)) => return Err(ConnectorError::config(text.clone())),
        };
        let retries = &self.settings.retries;
        match retries.classify(status, request.failures, request.records.len(), request.part) {
            FailureAction::Split => Ok(None),
            FailureAction::Retry => {
                request.failures += 1;
                let wait = retries.wait(request.failures, retry_after, random());
                Ok(Some(later(request, wait, text)))
            }
            FailureAction::RetriesExhausted => {
                let tries = request.failures + 1;
                let text = format!("{text}; tried {tries} times (max.retries={})", retries.max);
                if let Some(wait) = retries.redeliver {
                    request.failures = 0;
                    return Ok(Some(later(request, retry_after.unwrap_or_default().max(wait), text)));
                }
                Err(ConnectorError::retries_used_up(text.clone(), ConnectorError::retriable(text)))
            }
            FailureAction::Credentials => {
                Err(ConnectorError::config(format!("{text}; check the connector's credentials")))
            }
            FailureAction::Rejected => {
                let fix = match status {
                    Some(300..=399) => "; set the new URL, or redirect.follow=true for 307 and 308",
                    _ => "",
                };
                let rejected = |index: &usize| (*index, ConnectorError::data(format!("{text}{fix}")));
                Ok(Some(End::Bad(request.records.iter().map(rejected).collect())))
            }
        }
    }
}

fn later(request: &mut Request, wait: Duration, text: String) -> End {
    let at = Instant::now() + wait;
    request.not_before = Some(at);
    End::Later(at, text)
}

/// Replaces the first request with its two halves.
fn split(queue: &mut VecDeque<Request>) {
    let Some(mut first) = queue.pop_front() else { return };
    let second = first.records.split_off(first.records.len() / 2);
    (first.failures, first.not_before, first.part) = (0, None, true);
    queue.push_front(Request { records: second, ..first.clone() });
    queue.push_front(first);
}

/// A random number between 0 and 1.
fn random() -> f64 {
    let mut bytes = [0; 4];
    let filled = ring::rand::SecureRandom::fill(&ring::rand::SystemRandom::new(), &mut bytes);
    if filled.is_ok() { f64::from(u32::from_le_bytes(bytes)) / f64::from(u32::MAX) } else { 1.0 }
}

/// Lists each run of offsets as `TOPIC-PARTITION-FIRST` or `TOPIC-PARTITION-FIRST-LAST`. A long list is replaced by its
/// hash.
fn idempotency_key<'a>(records: impl Iterator<Item = &'a SinkRecord>) -> String {
    let mut runs: Vec<(&str, i32, i64, i64)> = Vec::new();
    for record in records {
        let (topic, partition, offset) = (record.original_topic(), record.partition, record.offset);
        match runs.last_mut() {
            Some((of, number, _, last)) if **of == **topic && *number == partition && offset > *last => *last = offset,
            _ => runs.push((topic, partition, offset, offset)),
        }
    }
    let mut key = String::new();
    for (topic, partition, first, last) in runs {
        let between = if key.is_empty() { "" } else { "+" };
        // Writing to a String can't fail.
        let _ = write!(key, "{between}{topic}-{partition}-{first}");
        if last > first {
            let _ = write!(key, "-{last}");
        }
    }
    if key.len() <= MAX_KEY_BYTES {
        return key;
    }
    let hash = ring::digest::digest(&ring::digest::SHA256, key.as_bytes());
    hex::encode(hash.as_ref())
}
