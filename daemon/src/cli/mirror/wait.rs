//! `levada mirror --wait`: shows each table's progress until the first copy is written, and then verifies it.

use crate::cli::{
    CliError,
    output::{Format, say},
    remote::{Rest, RestFailure, block_on, decode},
    verify,
};
use levada_connector_api::Action;
use levada_env::{
    Instant,
    time::{self, Duration},
};
use levada_rest::v1::{Mirror, MirrorPlan, TableState, TableStatus};
use levada_verify::{Report, Request, State, Verdict};
use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;

const POLL: Duration = Duration::from_millis(300);
/// A table's numbers are printed at most this often. A new state is printed at once.
const LINE_INTERVAL: Duration = Duration::from_secs(5);
/// How long a connector or table may be stopped before the wait ends. It may be starting, or about to retry.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// The same for a stalled connector, whose target may only be slow or restarting.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// The verification waits for the sink to write the whole copy, which its default limit may not allow.
const VERIFICATION_TIMEOUT_MS: u64 = 30 * 86_400_000;
/// A run is inconclusive if it meets a migration, or a topic that the sink has not found yet.
const VERIFICATION_ATTEMPTS: u32 = 3;

/// An interrupt leaves the mirror and the verification running.
pub(super) fn run(rest: &Rest, plan: &MirrorPlan, format: Format) -> Result<(), CliError> {
    let watcher = Watcher { rest, plan, printed: BTreeMap::new(), stopped_at: None, health: String::new() };
    let (data, report) = block_on(Box::pin(watcher.run()))?;
    verify::conclude(data, report, false, format)
}

struct Watcher<'a> {
    rest: &'a Rest,
    plan: &'a MirrorPlan,
    /// The last line about each table, its state, and when it was printed.
    printed: BTreeMap<String, (String, TableState, Instant)>,
    stopped_at: Option<Instant>,
    /// The last health. Its causes are printed when it changes.
    health: String,
}

impl Watcher<'_> {
    async fn run(mut self) -> Result<(Json, Report), CliError> {
        while !is_read(self.plan, &self.poll().await?) {}
        say("verifying");
        for _ in 1..VERIFICATION_ATTEMPTS {
            let (data, report) = self.verify().await?;
            if report.verdict != Some(Verdict::Inconclusive) || report.state == State::Cancelled {
                return Ok((data, report));
            }
        }
        self.verify().await
    }

    async fn verify(&mut self) -> Result<(Json, Report), CliError> {
        let name = &self.plan.name;
        let (source, sink) = (Some(format!("{name}-source")), format!("{name}-sink"));
        let path = ["v1", "connectors", &sink, "verifications"];
        let request = json!(Request { source, timeout_ms: Some(VERIFICATION_TIMEOUT_MS), ..Request::default() });
        let mut data = loop {
            match self.rest.call(Method::POST, &path, &[], Some(&request)).await {
                // Another verification is running.
                Err(RestFailure::Rejected { status: StatusCode::CONFLICT, .. }) => drop(self.poll().await?),
                started => break started?,
            }
        };
        loop {
            let report: Report = decode(&data)?;
            if report.state != State::Running {
                return Ok((data, report));
            }
            if let Err(error) = self.poll().await {
                // The run would wait for the stopped table. The first error is the one to report.
                let _ = self.rest.call(Method::DELETE, &path, &[("id", &report.id)], None).await;
                return Err(error);
            }
            let Some(next) = self.rest.find_run(&path, &report.id).await? else {
                let reason = Some("the sink's worker has restarted or changed".to_owned());
                let lost = Report { reason, verdict: Some(Verdict::Inconclusive), ..Report::default() };
                return Ok((json!(lost), lost));
            };
            data = next;
        }
    }

    /// Prints what has changed. Fails if the mirror does not advance without the user.
    async fn poll(&mut self) -> Result<Mirror, CliError> {
        time::sleep(POLL).await;
        let mirror: Mirror = decode(&self.rest.get(&["v1", "mirrors", &self.plan.name]).await?)?;
        mirror.tables.iter().for_each(|table| self.show(table));
        let is_stopped = !matches!(mirror.health.as_str(), "HEALTHY" | "STARTING" | "DEGRADED")
            || mirror.tables.iter().any(|table| table.state == TableState::Stopped)
            || lacks_table(self.plan, &mirror);
        self.stopped_at = is_stopped.then(|| self.stopped_at.unwrap_or_else(Instant::now));
        let timeout = if mirror.health == "STALLED" { STALL_TIMEOUT } else { STOP_TIMEOUT };
        if self.stopped_at.is_none_or(|since| since.elapsed() < timeout) {
            if mirror.health != self.health {
                mirror.causes.iter().for_each(|cause| say(cause));
                self.health.clone_from(&mirror.health);
            }
            return Ok(mirror);
        }
        let Mirror { name, health, causes, .. } = mirror;
        let removal = Action::levada("mirror", &[], &["--remove", &name]);
        let fix = format!("`levada why` shows the fix; the mirror stays until `{removal}`");
        Err(CliError::runtime([vec![format!("mirror {name} is {health}")], causes, vec![fix]].concat().join("\n")))
    }

    fn show(&mut self, table: &TableStatus) {
        let estimate = self.plan.tables.iter().find(|planned| planned.table == table.table);
        let read = table.rows_read.map(|read| {
            format!(", {read} of about {} rows read", estimate.map_or(0, |planned| planned.estimated_rows).max(read))
        });
        let lag = table.lag.filter(|lag| *lag > 0).map(|lag| format!(", {lag} records to write"));
        let line =
            format!("{}: {}{}{}", table.table, table.state.name(), read.unwrap_or_default(), lag.unwrap_or_default());
        let is_known = |(last, state, at): &(String, TableState, Instant)| {
            *last == line || (*state == table.state && at.elapsed() < LINE_INTERVAL)
        };
        if !self.printed.get(&table.table).is_some_and(is_known) {
            say(&line);
            self.printed.insert(table.table.clone(), (line, table.state, Instant::now()));
        }
    }
}

/// Whether the source has read all tables, and the sink has found their topics.
fn is_read(plan: &MirrorPlan, mirror: &Mirror) -> bool {
    let is_pending =
        |table: &TableStatus| matches!(table.state, TableState::Waiting | TableState::Copying | TableState::Stopped);
    mirror.phase == "streaming"
        && !mirror.tables.is_empty()
        && !mirror.tables.iter().any(is_pending)
        && !lacks_table(plan, mirror)
}

/// Whether a cause concerns a selected table that the source does not report, such as one that it may not publish.
fn lacks_table(plan: &MirrorPlan, mirror: &Mirror) -> bool {
    let is_named = |table: &str| mirror.problems.iter().any(|cause| cause.diagnostic.table.as_deref() == Some(table));
    let is_reported = |table: &str| mirror.tables.iter().any(|reported| reported.table == table);
    plan.tables.iter().any(|planned| is_named(&planned.table) && !is_reported(&planned.table))
}
