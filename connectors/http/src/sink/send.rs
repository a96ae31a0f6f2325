//! Sends the requests of a lane, one after the other.

use super::{
    body,
    config::Settings,
    failure::Verdict,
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

/// Bytes of an answer that are read.
const ANSWER_BYTES: usize = 64 * 1024;
/// After so long a batch goes back to the runtime, which puts it again: no call may take for ever, and rebalances and
/// pauses are seen between calls.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
/// Longest text of an `Idempotency-Key` that names its records one by one.
const LONGEST_KEY: usize = 200;

/// Why a lane has stopped.
pub(super) enum End {
    /// All is sent, or another lane has failed.
    Done,
    /// These records are bad; the others behind them can go on once they are reported.
    Bad(Vec<(usize, ConnectorError)>),
    /// The next request waits.
    Later(Instant, String),
    /// The task can't go on.
    Failed(ConnectorError),
}

/// Sends requests for a task.
pub(super) struct Sender {
    /// Settings.
    pub settings: Settings,
    client: HttpClient,
}

impl Sender {
    /// Without a connection yet.
    pub(super) fn new(settings: Settings) -> Result<Self> {
        let client = HttpClient::new(&settings.client)?;
        Ok(Self { settings, client })
    }

    /// Sends until the lane is empty or can't go on, and begins no request after `until`. `failed` stops all lanes behind
    /// their running requests. Final responses go to `outcomes` if there is a reporter.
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
                let text =
                    format!("{url} is slow: a batch takes longer than {} s; raise max.in.flight", PATIENCE.as_secs());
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
            let limit = if reports { reporter::MAX_RESPONSE_BYTES } else { ANSWER_BYTES };
            let answered = Box::pin(self.client.call(&call, limit)).await;
            let response = answered.as_ref().ok().filter(|_| reports).cloned();
            let report = |request: &Request, is_success| {
                let Some(response) = response else { return };
                let response =
                    HttpResponse { body: self.client.without_credentials(&call, &response.body), ..response };
                let (records, url) = (request.records.clone(), shown(&call.url));
                outcomes.borrow_mut().push(Outcome { records, url, response, is_success });
            };
            // What is gone needs no deletion: the request may have come before, and a crash followed.
            let gone = |status: u16| request.method == Method::DELETE && matches!(status, 404 | 410);
            if matches!(&answered, Ok(answer) if answer.status.is_success() || gone(answer.status.as_u16())) {
                report(request, true);
                queue.pop_front();
                continue;
            }
            match self.unsuccessful(request, answered) {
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
            // Names of topics are plain.
            if let Ok(value) = HeaderValue::from_str(&idempotency_key(given)) {
                headers.insert("idempotency-key", value);
            }
        }
        Ok(Call { method: request.method.clone(), url: request.url.clone(), headers, body })
    }

    /// What becomes of a request without success; none when it is to be split.
    fn unsuccessful(&self, request: &mut Request, answered: Result<HttpResponse, CallError>) -> Result<Option<End>> {
        let (status, asked, text) = match &answered {
            Ok(answer) => {
                let text = format!("{} responds with {}", shown(&request.url), answer.text());
                (Some(answer.status.as_u16()), answer.retry_after(SystemTime::now()), text)
            }
            Err(CallError::NoAnswer(text)) => (None, None, text.clone()),
            Err(CallError::Credentials(text)) => return Err(ConnectorError::config(text.clone())),
        };
        let retries = &self.settings.retries;
        match retries.judge(status, request.failures, request.records.len(), request.part) {
            Verdict::Split => Ok(None),
            Verdict::Retry => {
                request.failures += 1;
                let wait = retries.wait(request.failures, asked, random());
                Ok(Some(later(request, wait, text)))
            }
            Verdict::UsedUp => {
                let tries = request.failures + 1;
                let text = format!("{text}; tried {tries} times (max.retries={})", retries.max);
                if let Some(wait) = retries.redeliver {
                    request.failures = 0;
                    return Ok(Some(later(request, asked.unwrap_or_default().max(wait), text)));
                }
                Err(ConnectorError::retries_used_up(text.clone(), ConnectorError::retriable(text)))
            }
            Verdict::Credentials => Err(ConnectorError::config(format!("{text}; check the connector's credentials"))),
            Verdict::Refused => {
                let mend = match status {
                    Some(300..=399) => "; set the new URL, or redirect.follow=true for 307 and 308",
                    _ => "",
                };
                let refused = |index: &usize| (*index, ConnectorError::data(format!("{text}{mend}")));
                Ok(Some(End::Bad(request.records.iter().map(refused).collect())))
            }
        }
    }
}

fn later(request: &mut Request, wait: Duration, text: String) -> End {
    let at = Instant::now() + wait;
    request.not_before = Some(at);
    End::Later(at, text)
}

/// Puts the halves of the first request in its place.
fn split(queue: &mut VecDeque<Request>) {
    let Some(mut first) = queue.pop_front() else { return };
    let second = first.records.split_off(first.records.len() / 2);
    (first.failures, first.not_before, first.part) = (0, None, true);
    queue.push_front(Request { records: second, ..first.clone() });
    queue.push_front(first);
}

/// From 0 to 1.
fn random() -> f64 {
    let mut bytes = [0; 4];
    let filled = ring::rand::SecureRandom::fill(&ring::rand::SystemRandom::new(), &mut bytes);
    if filled.is_ok() { f64::from(u32::from_le_bytes(bytes)) / f64::from(u32::MAX) } else { 1.0 }
}

/// The places of the records, each run of offsets as `TOPIC-PARTITION-FIRST` or `TOPIC-PARTITION-FIRST-LAST`; a hash of
/// that where it is long.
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
    if key.len() <= LONGEST_KEY {
        return key;
    }
    let hash = ring::digest::digest(&ring::digest::SHA256, key.as_bytes());
    hex::encode(hash.as_ref())
}
