//! The monitor's loop. It reports how much WAL the slot retains, and applies the configured policy when that is too
//! much. It also checks the publication, finds new tables, and scans the catalog for changed ones.

use super::{keyless, liveness::Liveness, locks::Locks, new_tables::NewTables};
use crate::{
    catalog::{self, Publication, REVISION_LIFETIME, Revision, Slot, SlotState},
    cdc::{
        server::{Change, Enrollment, Published},
        settings::Settings,
        shared::Shared,
    },
    config::RetainedPolicy,
    doctor::{self, Facts, Finding, Severity},
    error::{Error, Result},
    filter::Filters,
    lsn::Lsn,
    net::{self, Credentials, Dialer, Sql},
};
use levada_connector_api::Diagnostic;
use levada_connector_cdc::Continuity;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The part of the task's problems that is about how the server is set up.
const SET_UP: &str = "set-up";
/// The longest finding that becomes a problem as it is. The runtime truncates longer ones, which would cut off their SQL.
const MAX_FINDING_BYTES: usize = 1900;
/// Time between two reports.
const REPORT_EVERY: Duration = Duration::from_secs(1);
/// The number of consecutive checks without progress after which a slot counts as stalled.
const STALL_CHECKS: u32 = 3;
/// How long to wait for the server to release a slot whose session has ended.
const SLOT_RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of a check of the retained WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RetentionAction {
    Nothing,
    Alert,
    End,
}

/// Enforces the limit on the WAL that the slot retains. Pure.
#[derive(Debug)]
struct Limit {
    max: i64,
    policy: RetainedPolicy,
    alerted: bool,
    confirmed: Option<Lsn>,
    stood: u32,
}

impl Limit {
    /// A slot that catches up after a long stop also exceeds the limit. It is left alone while it advances.
    fn check(&mut self, slot: &SlotState) -> RetentionAction {
        self.stood = if slot.confirmed == self.confirmed { self.stood + 1 } else { 0 };
        self.confirmed = slot.confirmed;
        if self.max == 0 || slot.retained <= self.max {
            self.alerted = false;
            return RetentionAction::Nothing;
        }
        if self.policy != RetainedPolicy::Alert && self.stood >= STALL_CHECKS {
            return RetentionAction::End;
        }
        let new = !self.alerted;
        self.alerted = true;
        if new { RetentionAction::Alert } else { RetentionAction::Nothing }
    }
}

/// Runs until the task has to fail, as when the slot retains too much, and returns that error.
pub(crate) async fn watch(settings: &Settings, shared: &Shared) -> Error {
    let config = &settings.config.streaming;
    let slot = Slot::new(config);
    let every = config.status_interval.clamp(REPORT_EVERY, Duration::from_secs(10));
    let mut limit =
        Limit { max: config.retained_max, policy: config.retained_policy, alerted: false, confirmed: None, stood: 0 };
    let max = u64::try_from(limit.max).ok().filter(|max| *max > 0);
    let (mut session, mut looked) = (None, None::<Instant>);
    let mut tables = Tables {
        additions: NewTables::new(settings),
        enrollment: Enrollment::new(settings),
        filters: settings.config.filters(),
        locks: Locks::default(),
        enrolled: None,
    };
    // The reader fails for the same reason, and reports the error.
    let Ok(mut silence) = Liveness::new(settings) else { return std::future::pending().await };
    loop {
        sleep(REPORT_EVERY).await;
        if looked.is_none_or(|looked| looked.elapsed() >= every) {
            looked = Some(Instant::now());
            settings.table_changes.request_scan();
            match silence.watched(check(settings, &slot, &mut session)).await {
                Ok(state) => {
                    let step = state.as_ref().map_or(RetentionAction::Nothing, |state| limit.check(state));
                    let kept = state.as_ref().map_or(0, |state| state.retained);
                    shared.progress.set_log(state.map(|state| super::slot_gauges::log_state(slot.name(), &state, max)));
                    let text = format!(
                        "replication slot {} keeps {kept} bytes of log on the server, more than \
                         slot.retained.max.bytes={}",
                        slot.name(),
                        limit.max
                    );
                    match step {
                        RetentionAction::Nothing => {}
                        RetentionAction::Alert => settings.context.warn(&text),
                        RetentionAction::End => return ended(&text, limit.policy),
                    }
                }
                Err(error) => {
                    // The reader reports an unavailable server. The monitor only retries.
                    tracing::debug!(%error, "the slot can't be inspected");
                    shared.progress.set_log(None);
                    session = None;
                }
            }
            if let Some((sql, version)) = &session {
                match silence.watched(tables.check(settings, shared, sql, *version)).await {
                    Ok(None) => {}
                    Ok(Some(gap)) => return settings.softened(gap),
                    Err(error) => {
                        tracing::debug!(%error, "the publication can't be inspected");
                        session = None;
                    }
                }
            }
        }
        // The reader takes the first scan, before it sets the publication.
        if let Some((sql, version)) = &session
            && settings.table_changes.is_scan_due()
            && shared.published().is_some()
            && let Err(error) = silence
                .watched(settings.table_changes.scan(sql, *version, Continuity::Streamed, &settings.problems))
                .await
        {
            tracing::debug!(%error, "the tables can't be scanned");
            session = None;
        }
        if let Some((sql, _)) = &session
            && let Err(error) = silence.ping(sql).await
        {
            tracing::debug!(%error, "the session that watches the slot is opened again");
            (session, looked) = (None, None);
        }
        settings.context.set_progress(shared.progress.progress());
    }
}

/// Checks the server's setup at a start, and reports all problems at once. A reader that starts `again` does not repeat
/// the warnings.
pub(crate) async fn examine(settings: &Settings, sql: &Sql, filters: &Filters, again: bool) -> Result<()> {
    let facts = Facts::load(sql, &settings.config, filters).await?;
    let masks = doctor::ineffective_masks(sql, &settings.config, &settings.raw, &facts).await?;
    settings
        .problems
        .set("masks", masks.iter().map(|mask| Diagnostic::note(format!("{}: {}", mask.key, mask.text))).collect());
    let findings = [doctor::evaluate(&settings.config, &facts), masks].concat();
    let warnings = findings.iter().filter(|finding| matches!(finding.severity, Severity::Warning | Severity::Missing));
    for finding in warnings.filter(|_| !again) {
        settings.context.warn(&format!("{}: {}", finding.key, finding.text));
    }
    report_set_up(settings, &findings);
    doctor::failure(&findings)
}

/// Reports the findings that cause missing changes as the task's problems.
fn report_set_up(settings: &Settings, findings: &[Finding]) {
    let missing = findings.iter().filter(|finding| finding.severity == Severity::Missing);
    let problem = |Finding { key, text, .. }: &Finding| {
        if text.len() <= MAX_FINDING_BYTES {
            return Diagnostic::degraded(format!("{key}: {text}"));
        }
        let cause: String = text.chars().take_while(|c| *c != ';').take(MAX_FINDING_BYTES / 2).collect();
        Diagnostic::degraded(format!("{key}: {cause}; `levada why` and `levada doctor` print the SQL that fixes this"))
    };
    settings.problems.set(SET_UP, missing.map(problem).collect());
}

/// What is known of the captured tables.
struct Tables {
    additions: NewTables,
    enrollment: Enrollment,
    filters: Filters,
    locks: Locks,
    /// The catalog's revision at the last check that left a mirror nothing to retry, and the time of that check.
    enrolled: Option<(Revision, Instant)>,
}

impl Tables {
    /// Checks the captured tables, and returns the task's error if changes are missing. A table is added to the
    /// publication only once it is known to be new. Adding back a table that was removed would silently skip its
    /// changes in between.
    async fn check(&mut self, settings: &Settings, shared: &Shared, sql: &Sql, version: u32) -> Result<Option<Error>> {
        let config = &settings.config;
        self.locks.check(&*settings.context, sql, &self.filters, config.snapshot.lock_timeout).await?;
        if settings.problems.any(SET_UP) {
            // Check the setup again, because the user may have fixed the reported problems.
            let facts = Facts::load(sql, config, &self.filters).await?;
            report_set_up(settings, &doctor::evaluate(config, &facts));
        }
        let revision = if config.preset.is_mirror() { Some(Revision::load(sql, version).await?) } else { None };
        let is_current =
            |(known, at): &(Revision, Instant)| Some(known) == revision.as_ref() && at.elapsed() < REVISION_LIFETIME;
        if self.enrolled.as_ref().is_some_and(is_current) {
            return Ok(None);
        }
        self.enrolled = None;
        let Some(before) = shared.published() else { return Ok(None) };
        let name = &config.streaming.publication_name;
        let now = Published::load(sql, name, &self.filters).await?;
        for change in now.compare(&before, sql, name, &self.filters).await? {
            match change {
                Change::Dropped(table) => settings.context.warn(&format!("captured table {table} was dropped")),
                Change::Renamed(table, name) => settings.context.warn(&format!(
                    "captured table {table} is {name} now, which table.include.list and the related keys do not \
                     select: its changes are no longer captured"
                )),
                Change::Gap(error) => return Ok(Some(error)),
            }
        }
        shared.set_published(now.clone());
        if let Some(revision) = revision {
            self.enrollment.enroll(settings, sql, version, &now).await?;
            self.enrolled = self.enrollment.is_complete().then(|| (revision, Instant::now()));
            return Ok(None);
        }
        if self.additions.follows(&now) {
            let mut captured = Publication::new(&config.streaming).candidates(sql, version).await?;
            captured.retain(|(_, id)| self.filters.table(&id.schema, &id.name));
            self.additions.follow(settings, sql, &now, &captured).await?;
        }
        keyless::report(settings, sql, &now).await?;
        Ok(None)
    }
}

async fn check(settings: &Settings, slot: &Slot, session: &mut Option<(Sql, u32)>) -> Result<Option<SlotState>> {
    if session.is_none() {
        let sql = connect(settings).await?;
        let version = catalog::server_version(&sql).await?;
        *session = Some((sql, version));
    }
    match session {
        Some((sql, version)) => slot.state(sql, *version).await,
        None => Ok(None),
    }
}

async fn connect(settings: &Settings) -> Result<Sql> {
    let config = &settings.config;
    net::connect(config, &Dialer::new(&config.connection)?, &Credentials::of(&config.connection)).await
}

fn ended(text: &str, policy: RetainedPolicy) -> Error {
    if policy == RetainedPolicy::Drop {
        return Error::Gap(format!(
            "{text}, and did not follow: it was dropped, as slot.retained.policy says. Set snapshot.mode=when_needed and \
             restart the task to take a new snapshot"
        ));
    }
    Error::Gap(format!(
        "{text}, and does not follow: the task stopped, as slot.retained.policy says, and nothing is missing yet. \
         Find out why the records are not being written, then restart the task; or drop the slot to free the \
         server's disk"
    ))
}

/// Drops the slot if `slot.retained.policy` says so. The reader must have ended: a slot in use can't be dropped.
pub(crate) async fn conclude(settings: &Settings) -> Result<()> {
    let config = &settings.config.streaming;
    if config.retained_policy != RetainedPolicy::Drop {
        return Ok(());
    }
    drop_slot(settings).await
}

/// Drops the slot in a separate session, because the reader's may be in the middle of a query.
pub(crate) async fn drop_slot(settings: &Settings) -> Result<()> {
    let slot = Slot::new(&settings.config.streaming);
    let (sql, since) = (connect(settings).await?, Instant::now());
    loop {
        match slot.drop(&sql).await {
            Err(error) if error.code() == Some("55006") && since.elapsed() < SLOT_RELEASE_TIMEOUT => {
                sleep(Duration::from_millis(200)).await;
            }
            other => return other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot(retained: i64, confirmed: u64) -> SlotState {
        SlotState { active_pid: Some(1), retained, ..SlotState::at(confirmed) }
    }

    fn limit(max: i64, policy: RetainedPolicy) -> Limit {
        Limit { max, policy, alerted: false, confirmed: None, stood: 0 }
    }

    #[test]
    fn an_alert_comes_once_for_each_crossing() {
        let mut limit = limit(100, RetainedPolicy::Alert);
        let steps: Vec<_> = [50, 101, 200, 100, 101].map(|kept| limit.check(&slot(kept, 1))).into();
        assert_eq!(
            steps,
            [
                RetentionAction::Nothing,
                RetentionAction::Alert,
                RetentionAction::Nothing,
                RetentionAction::Nothing,
                RetentionAction::Alert
            ]
        );
        assert_eq!(super::Limit { max: 0, ..limit }.check(&slot(i64::MAX, 1)), RetentionAction::Nothing, "no limit");
    }

    #[test]
    fn an_advancing_slot_is_left_alone() {
        let mut limit = limit(100, RetainedPolicy::Drop);
        assert_eq!(limit.check(&slot(500, 1)), RetentionAction::Alert);
        for confirmed in 2..20 {
            assert_eq!(limit.check(&slot(500, confirmed)), RetentionAction::Nothing);
        }
        let steps: Vec<_> = (0..STALL_CHECKS).map(|_| limit.check(&slot(500, 19))).collect();
        assert_eq!(steps, [RetentionAction::Nothing, RetentionAction::Nothing, RetentionAction::End]);
    }
}
