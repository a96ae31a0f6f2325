//! The polling task: sends one request at a time, and emits each response's records followed by the next position.
//!
//! A slow request spans several polls, so that pauses, stops and commits stay prompt. The task does its own backoff,
//! because the server dictates the delays. The cause of a delay is reported as a problem.

use super::{
    config::{Dialect, Endpoint, Settings},
    error::BodyError,
    hints,
    identity::{self, UrlSecrets},
    paging::{Page, PageStep, Paging},
    position::{IncompleteWindow, Position},
    rate_limit::requested_wait,
    response::{self, Found, Row, Span},
    short_pages::ShortPages,
    window_pages::{self, WindowPages},
};
use levada_backoff::Backoff;
use levada_connector_api::{
    Checkpoint, Config, ConnectorError, Diagnostic, DiagnosticKind, Impact, Result, Severity, SourceBatch, SourceTask,
    SourceTaskContext,
};
use levada_formats::ValueSize;
use levada_http::{Auth, Call, CallError, HttpClient, HttpResponse, shown};
use reqwest::{
    StatusCode,
    header::{ETAG, HeaderMap, LAST_MODIFIED},
};
use std::{
    collections::HashSet,
    pin::Pin,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};
use tokio::{runtime::Runtime, time::timeout};

/// The interval between two checks for a stop.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum exponential backoff.
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// Memory of records after which a batch ends (invariant 9).
const BATCH_BYTES: usize = 8 * 1024 * 1024;
/// The approximate memory of a record besides its key and value.
const RECORD_OVERHEAD_BYTES: usize = 256;
/// The number of positions that are remembered to detect paging cycles. A feed may be endless.
const MAX_WALK: usize = 10_000;
/// The number of incomplete time windows that an offset holds (invariant 9). Beyond it, the oldest is dropped.
const MAX_INCOMPLETE: usize = 20;
/// A time window may have had records that were not read.
const INCOMPLETE_WINDOW: DiagnosticKind = DiagnosticKind::new("incomplete_window", Impact::MissingData);

/// Milliseconds since 1970.
pub(super) fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

/// The task.
pub(super) struct HttpSourceTask {
    dialect: Dialect,
    running: Option<Running>,
}

/// An endpoint and its read state.
struct Reader {
    endpoint: Endpoint,
    secrets: UrlSecrets,
    position: Position,
    /// The last position that was emitted as an offset.
    stored: Position,
    /// When the next request may be sent.
    due: Instant,
    /// The number of consecutive failures.
    failures: u32,
    /// The positions visited in the current pass through the pages, to detect cycles.
    walk: HashSet<(Option<String>, Option<String>)>,
    short_pages: ShortPages,
    window_pages: WindowPages,
    /// Why the endpoint yields no records.
    problem: Option<Diagnostic>,
    /// For each run of the task and each key, the first time window that may be incomplete. They are stored with the offset.
    incomplete: Vec<IncompleteWindow>,
    /// The keys for which this run has added a window.
    reported_keys: HashSet<&'static str>,
}

/// A request that awaits its response.
struct InFlightRequest {
    reader: usize,
    call: Call,
    now: i64,
    response: Pin<Box<dyn Future<Output = Result<HttpResponse, CallError>> + Send>>,
}

/// A response whose records are being handed over, a batch at a time.
struct PendingPage {
    topic: Arc<str>,
    /// The request URL, for error messages.
    url: String,
    body: String,
    rows: std::vec::IntoIter<Span>,
    /// The checkpoint to emit after the last record.
    checkpoint: Option<Checkpoint>,
}

impl PendingPage {
    fn next_batch(&mut self, settings: &Settings) -> Result<SourceBatch> {
        let (mut batch, mut bytes) = (SourceBatch::default(), 0);
        for span in self.rows.by_ref() {
            let record = settings.reading.record(&self.topic, settings.reading.row(&self.body, span));
            let record =
                record.map_err(|reason| ConnectorError::data(format!("the response of {}: {reason}", self.url)))?;
            bytes +=
                ValueSize::of(&record.key).memory() + ValueSize::of(&record.value).memory() + RECORD_OVERHEAD_BYTES;
            batch.records.push(record);
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        if self.rows.len() == 0 {
            let after = batch.records.len();
            batch.checkpoints.extend(self.checkpoint.take().map(|checkpoint| Checkpoint { after, ..checkpoint }));
        }
        Ok(batch)
    }
}

struct Running {
    runtime: Runtime,
    context: Arc<dyn SourceTaskContext>,
    settings: Settings,
    client: Arc<HttpClient>,
    readers: Vec<Reader>,
    in_flight: Option<InFlightRequest>,
    pending: Option<PendingPage>,
    last_request: Option<Instant>,
}

impl HttpSourceTask {
    /// Creates a task that is not started yet.
    pub(super) fn new(dialect: Dialect) -> Self {
        Self { dialect, running: None }
    }
}

impl SourceTask for HttpSourceTask {
    fn start(&mut self, context: Arc<dyn SourceTaskContext>, config: Config) -> Result<()> {
        let settings = Settings::read(self.dialect, &config, now_ms())?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime =
            runtime.map_err(|error| ConnectorError::retriable("cannot start the async runtime").caused_by(error))?;
        let written =
            |key: &str| context.unresolved_value(key).or_else(|| config.get(key).cloned()).unwrap_or_default();
        let written = ["url", "http.request.parameters", "entity.names"].map(written).join(" ");
        let reader = |endpoint: &Endpoint| {
            let configured = settings.request.url(&endpoint.variables, &Paging::Single).ok();
            let has_urls = settings.paging.has_urls();
            let secrets = UrlSecrets::new(configured.filter(|_| has_urls), written.clone());
            let (partition, stored) = identity::locate(&*context, &endpoint.partition, &secrets)?;
            let mut position = stored.unwrap_or_else(|| settings.start.clone());
            let incomplete = std::mem::take(&mut position.incomplete);
            Ok(Reader {
                endpoint: Endpoint { partition: Arc::new(partition), ..endpoint.clone() },
                secrets,
                stored: position.clone(),
                position,
                due: Instant::now(),
                failures: 0,
                walk: HashSet::new(),
                short_pages: ShortPages::default(),
                window_pages: WindowPages::default(),
                problem: None,
                incomplete,
                reported_keys: HashSet::new(),
            })
        };
        let readers = settings.endpoints.iter().map(reader).collect::<Result<_>>()?;
        let client = Arc::new(HttpClient::new(&settings.client)?);
        self.running = Some(Running {
            runtime,
            context,
            settings,
            client,
            readers,
            in_flight: None,
            pending: None,
            last_request: None,
        });
        Ok(())
    }

    fn poll(&mut self, max_wait: Duration) -> Result<SourceBatch> {
        self.running.as_mut().ok_or_else(|| ConnectorError::fatal("the task is not started"))?.poll(max_wait)
    }

    fn stop(&mut self) {
        self.running = None;
    }

    fn version(&self) -> String {
        crate::VERSION.to_owned()
    }
}

impl Running {
    fn poll(&mut self, max_wait: Duration) -> Result<SourceBatch> {
        let until = Instant::now() + max_wait;
        loop {
            if self.context.cancelled() {
                return Ok(SourceBatch::default());
            }
            if let Some(page) = &mut self.pending {
                let batch = page.next_batch(&self.settings)?;
                self.pending.take_if(|page| page.rows.len() == 0);
                if !batch.records.is_empty() || !batch.checkpoints.is_empty() {
                    return Ok(batch);
                }
            }
            let left = until.saturating_duration_since(Instant::now());
            let Some(in_flight) = &mut self.in_flight else {
                match self.send_request()? {
                    None => {}
                    Some(wait) if left.is_zero() || self.context.wait(wait.min(left)) => {
                        return Ok(SourceBatch::default());
                    }
                    Some(_) => {}
                }
                continue;
            };
            let waited =
                self.runtime.block_on(async { timeout(STOP_CHECK_INTERVAL.min(left), &mut in_flight.response).await });
            let Ok(result) = waited else {
                if left.is_zero() {
                    return Ok(SourceBatch::default());
                }
                continue;
            };
            let Some(in_flight) = self.in_flight.take() else { continue };
            self.pending = self.take(&in_flight, result)?;
        }
    }

    /// Sends the next request, or returns the time until it is due.
    fn send_request(&mut self) -> Result<Option<Duration>> {
        let now = Instant::now();
        let next = self.readers.iter().enumerate().min_by_key(|(_, reader)| reader.due);
        let Some((index, reader)) = next else { return Ok(Some(STOP_CHECK_INTERVAL)) };
        let spaced = self.last_request.map_or(now, |last| last + self.settings.spacing);
        let due = reader.due.max(spaced);
        if due > now {
            return Ok(Some(due - now));
        }
        let wall = now_ms();
        let (request, paging) = (&self.settings.request, &self.settings.paging);
        let call = request.call(&reader.endpoint.variables, paging, &reader.position, wall);
        let Some(call) = call.map_err(|error| ConnectorError::config(error.to_string()))? else {
            if let Some(reader) = self.readers.get_mut(index) {
                reader.due = now + self.settings.interval;
            }
            return Ok(None);
        };
        let (client, limit, sent) = (Arc::clone(&self.client), self.settings.max_bytes, call.clone());
        let response = Box::pin(async move { client.call(&sent, limit).await });
        self.last_request = Some(now);
        self.in_flight = Some(InFlightRequest { reader: index, call, now: wall, response });
        Ok(None)
    }

    fn take(
        &mut self,
        in_flight: &InFlightRequest,
        result: Result<HttpResponse, CallError>,
    ) -> Result<Option<PendingPage>> {
        let (settings, context) = (&self.settings, &self.context);
        let Some(reader) = self.readers.get_mut(in_flight.reader) else { return Ok(None) };
        let taken = reader.take(settings, &**context, &self.client, in_flight, result);
        let mut problems: Vec<_> = self.readers.iter().filter_map(|reader| reader.problem.clone()).collect();
        if self.readers.iter().any(|reader| reader.problem.is_none()) {
            // Other endpoints are still being read, so the task is at most degraded.
            for problem in &mut problems {
                problem.severity = problem.severity.min(Severity::Degraded);
            }
        }
        problems.extend(self.readers.iter().flat_map(|reader| &reader.incomplete).map(incomplete_report));
        self.context.set_diagnostics(problems);
        taken
    }
}

fn incomplete_report(IncompleteWindow { key, start, cause }: &IncompleteWindow) -> Diagnostic {
    let message = format!("the response for the time window at offset {start} {cause}");
    Diagnostic::note(message).with_kind(INCOMPLETE_WINDOW).with_key(key.clone()).with_occurrence(start.clone())
}

impl Reader {
    fn take(
        &mut self,
        settings: &Settings,
        context: &dyn SourceTaskContext,
        client: &HttpClient,
        in_flight: &InFlightRequest,
        result: Result<HttpResponse, CallError>,
    ) -> Result<Option<PendingPage>> {
        let now = Instant::now();
        let response = match result {
            Ok(response) => response,
            Err(CallError::Credentials(text)) => return Err(ConnectorError::config(text)),
            Err(CallError::NoResponse(text)) => return self.failed(settings, text, None),
        };
        let retry_after = requested_wait(&response, SystemTime::now());
        let status = response.status;
        let has_records =
            settings.process.as_ref().map_or(status.is_success(), |codes| codes.contains(status.as_u16()));
        if !has_records && status != StatusCode::NOT_MODIFIED {
            let response =
                HttpResponse { body: client.without_credentials(&in_flight.call, &response.body), ..response };
            let text = format!("{} responds with {}", shown(&in_flight.call.url), response.text());
            if settings.skip.contains(status.as_u16()) {
                self.due = now + retry_after.unwrap_or_default().max(settings.interval);
                return Ok(None);
            }
            if status.is_server_error() || matches!(status.as_u16(), 408 | 425 | 429) {
                return self.failed(settings, text, retry_after);
            }
            if !settings.ignore_errors {
                // The connector keeps its cursor for as long as it is idle, but many servers expire cursors.
                let fix = if settings.paging.has_urls() && settings.paging.page(&self.position).is_some() {
                    "; if the server does not know this page any more, stop the connector, DELETE its offsets, and \
                     resume it to read from the beginning"
                } else {
                    ""
                };
                return Err(ConnectorError::config(text + fix));
            }
            context.warn(&text);
            self.problem = Some(Diagnostic::stalled(text));
            self.due = now + retry_after.unwrap_or_default().max(settings.interval);
            return Ok(None);
        }
        if response.cut {
            let text =
                format!("the response of {} has more than {} bytes", shown(&in_flight.call.url), settings.max_bytes);
            return Err(ConnectorError::config(format!("{text}; set response.max.bytes, or request smaller pages")));
        }
        self.problem = None;
        let unreadable = |reason: BodyError| {
            ConnectorError::data(format!("the response of {}: {reason}", shown(&in_flight.call.url)))
        };
        let body = response::text(&response.headers, &response.body).map_err(unreadable)?;
        let (rows, step) = match self.read(settings, in_flight, &response, &body) {
            Err(error @ BodyError::ReportedError) => {
                return self.failed(settings, unreadable(error).to_string(), retry_after);
            }
            read => read.map_err(unreadable)?,
        };
        self.failures = 0;
        let last_time = rows.last().and_then(|last| settings.reading.time(last.json(&body)?)?.1);
        let wait = self.advance(settings, context, step, last_time);
        self.due = now + wait.max(retry_after.unwrap_or_default());
        let mut checkpoint = None;
        // While paging through empty pages, store no offset until the last page.
        if self.position != self.stored && (!rows.is_empty() || self.walk.is_empty()) {
            self.stored = self.position.clone();
            let offset =
                self.secrets.offset(&Position { incomplete: self.incomplete.clone(), ..self.position.clone() });
            let partition = Arc::clone(&self.endpoint.partition);
            checkpoint = Some(Checkpoint::new(0, partition, offset));
        }
        let (topic, url) = (Arc::clone(&self.endpoint.topic), shown(&in_flight.call.url));
        Ok(Some(PendingPage { topic, url, body: body.into_owned(), rows: rows.into_iter(), checkpoint }))
    }

    /// The new records of a response, and the position after it.
    fn read(
        &mut self,
        settings: &Settings,
        in_flight: &InFlightRequest,
        response: &HttpResponse,
        body: &str,
    ) -> Result<(Vec<Span>, PageStep), BodyError> {
        let unchanged = response.status == StatusCode::NOT_MODIFIED;
        let mut found = if unchanged {
            Found { root: None, rows: Vec::new(), missing: false }
        } else {
            settings.reading.rows(body)?
        };
        if found.missing {
            let text =
                format!("the response of {} has no records at the expected location", shown(&in_flight.call.url));
            self.problem = Some(Diagnostic::note(format!("{text}; check the JSON pointer")));
        }
        let is_window = matches!(settings.paging, Paging::Window(_));
        let digest = if is_window { window_pages::digest(body, &found.rows) } else { 0 };
        if self.window_pages.is_repeated(&self.position, digest) && !settings.paging.has_urls() {
            found.rows.clear();
        }
        let count = if unchanged { self.position.taken } else { found.rows.len() as u64 };
        // With `restart`, the next round reads every page again anyway.
        if !settings.restart
            && let Some(earlier) = self.short_pages.recheck(&settings.paging, &self.position, count)
        {
            self.walk.clear();
            let position = Position { seen: std::mem::take(&mut self.position.seen), ..earlier };
            return Ok((Vec::new(), PageStep { position, more: true }));
        }
        let mut rows = found.rows;
        if let Some(changes) = &settings.changes {
            rows = changes.select(body, rows, &self.position);
        }
        let json = |span: &Span| if let Row::Json(raw) = settings.reading.row(body, *span) { Some(raw) } else { None };
        let last = rows.last().and_then(json);
        let secret = match &settings.client.auth {
            Auth::Parameter(name, _) => Some(name.as_str()),
            _ => None,
        };
        let page = Page {
            url: &in_flight.call.url,
            headers: &response.headers,
            root: found.root,
            nested: settings.reading.list.parent().filter(|_| is_window).and_then(|parent| parent.find(found.root?)),
            count,
            last,
            now: in_flight.now,
            secret,
        };
        if let Paging::Window(window) = &settings.paging {
            let is_error = found.root.is_some_and(hints::is_error);
            if is_error && count == 0 {
                return Err(BodyError::ReportedError);
            }
            if let Some(position) = window.halved(&self.position, &page)? {
                self.walk.clear();
                return Ok((Vec::new(), PageStep { position, more: true }));
            }
            if let Some(pointer) =
                window.unread_page(&self.position, &page, self.window_pages.records_before(&self.position))
            {
                let cause = format!(
                    "names a further page at {pointer}, which was not read; check pagination.window.pages, \
                     pagination.window.pages.start, pagination.param and pagination.pointer. Then reset the \
                     offsets, which also repeats the records that were read"
                );
                self.report_incomplete("pagination.window.pages", &cause);
            } else if is_error {
                // The error may be permanent, or a part of the data, so a repetition might never end.
                self.report_incomplete("url", "reports an error, so its records may be incomplete");
            } else if found.missing {
                self.report_incomplete("record.pointer", "has no list at record.pointer, and was treated as empty");
            }
        }
        let mut step = settings.paging.advance(&self.position, &page, settings.restart)?;
        self.window_pages.note(&self.position, &step.position, count, digest);
        if step.position.at.is_none() {
            // The next pass through the pages begins at the configured start position.
            step.position.at.clone_from(&settings.start.at);
        }
        let mut seen = std::mem::take(&mut self.position.seen);
        rows.drain(..usize::try_from(self.position.taken).unwrap_or(usize::MAX).min(rows.len()));
        if let Some((pointer, kept)) = &settings.id {
            rows.retain(|row| json(row).and_then(|raw| pointer.text(raw)).is_none_or(|id| seen.is_new(&id, *kept)));
        }
        step.position.seen = seen;
        // The same request is repeated, so it can be conditional.
        if step.position.at == self.position.at
            && step.position.page == self.position.page
            && step.position.named == self.position.named
        {
            let text = |name, before: &Option<String>| {
                validator(&response.headers, name).or_else(|| before.clone().filter(|_| unchanged))
            };
            step.position.etag = text(ETAG, &self.position.etag);
            step.position.modified = text(LAST_MODIFIED, &self.position.modified);
        }
        Ok((rows, step))
    }

    fn report_incomplete(&mut self, key: &'static str, cause: &str) {
        if self.reported_keys.insert(key) {
            let start = self.position.at.clone().unwrap_or_default();
            self.incomplete.push(IncompleteWindow { key: key.to_owned(), start, cause: cause.to_owned() });
            self.incomplete.drain(..self.incomplete.len().saturating_sub(MAX_INCOMPLETE));
        }
    }

    /// Moves to the next position, and returns the delay before it is requested.
    fn advance(
        &mut self,
        settings: &Settings,
        context: &dyn SourceTaskContext,
        step: PageStep,
        last_time: Option<i64>,
    ) -> Duration {
        let PageStep { position, mut more } = step;
        if self.walk.len() >= MAX_WALK {
            self.walk.clear();
        }
        if more && !self.walk.insert((position.at.clone(), position.page.clone())) {
            context
                .warn("the pages lead back to one that was read already; the next one is requested after the interval");
            more = false;
        }
        if !more {
            self.walk.clear();
        }
        self.position = position;
        if more && settings.at_once {
            return Duration::ZERO;
        }
        let old = last_time.is_some_and(|time| {
            now_ms().saturating_sub(time) > i64::try_from(settings.interval.as_millis()).unwrap_or(i64::MAX)
        });
        if old { settings.catchup } else { settings.interval }
    }

    /// Schedules a retry, or fails when the retries are exhausted.
    fn failed(
        &mut self,
        settings: &Settings,
        text: String,
        retry_after: Option<Duration>,
    ) -> Result<Option<PendingPage>> {
        self.failures = self.failures.saturating_add(1);
        if let Some(max) = settings.tries.max.filter(|max| self.failures > *max) {
            let text = format!("{text}; tried {} times (max.retries={max})", self.failures);
            return Err(ConnectorError::retries_used_up(text.clone(), ConnectorError::retriable(text)));
        }
        let backoff = settings.tries.backoff;
        let grown = Backoff::new(backoff, MAX_BACKOFF.max(backoff)).delay(self.failures - 1);
        let wait = retry_after.unwrap_or(grown);
        tracing::warn!(error = %text, wait_ms = wait.as_millis() as u64, "a request failed; retrying");
        self.problem = Some(Diagnostic::stalled(format!("{text}; tried again after {} s", wait.as_secs())));
        self.due = Instant::now() + wait;
        Ok(None)
    }
}

fn validator(headers: &HeaderMap, name: reqwest::header::HeaderName) -> Option<String> {
    Some(headers.get(name)?.to_str().ok()?.to_owned())
}
