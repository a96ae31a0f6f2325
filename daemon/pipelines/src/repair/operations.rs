//! Requests one operation of a repair through the routes that users call, and waits for its end.

use super::{items::tables_of, restart};
use crate::{
    context::Context,
    error::{ErrorKind, PipelineError},
    members::Members,
    v1::{RepairAction, RepairItem},
};
use levada_env::time::{self, Duration};
use levada_reconciler::ResyncRequest;
use levada_verify::{Request, State, TableReport, Verdict};

pub(super) const POLL: Duration = Duration::from_millis(300);

/// How an operation has ended.
pub(super) enum Outcome {
    /// It has run, with these failures.
    Ended(Vec<String>),
    /// It could not begin yet, for this reason. Usually another one is running.
    Postponed(String),
    /// A user has cancelled it.
    Cancelled,
}

impl Outcome {
    fn failed(error: &PipelineError) -> Self {
        Self::Ended(vec![error.message().to_owned()])
    }

    pub(super) fn rejected(error: &PipelineError) -> Self {
        if error.kind() == ErrorKind::Conflict {
            Self::Postponed(error.message().to_owned())
        } else {
            Self::failed(error)
        }
    }
}

/// Runs the items of one action on one connector.
pub(super) async fn run(cx: &Context, members: &Members, items: &[RepairItem], max_deletes: Option<u64>) -> Outcome {
    let Some(RepairItem { action, connector, .. }) = items.first() else { return Outcome::Ended(Vec::new()) };
    let tables = tables_of(items);

    match action {
        RepairAction::Restart => restart::run(cx, connector, tables).await,
        RepairAction::Resync => {
            let request = ResyncRequest { tables, max_deletes, cautious: true, ..ResyncRequest::default() };
            resync(cx, connector, &request).await
        }
        RepairAction::RepairByKey => {
            // The plan knows nothing of another pipeline's tables, so they must not be repaired.
            let is_shared = members.sinks.iter().any(|sink| sink.name == *connector && !sink.shared_with.is_empty());
            let source = is_shared.then(|| members.source_name());

            let request = Request { tables, source, repair: true, max_deletes, ..Request::default() };
            repair_by_key(cx, connector, &request).await
        }
    }
}

async fn resync(cx: &Context, source: &str, request: &ResyncRequest) -> Outcome {
    let mut run = match cx.control.resync(source, request).await {
        Ok(run) => run,
        Err(error) => return Outcome::rejected(&error),
    };

    while run.state == State::Running {
        time::sleep(POLL).await;
        run = match cx.control.resync_of(source, &run.id).await {
            Ok(run) => run,
            Err(error) => return Outcome::failed(&error),
        };
    }

    if run.state == State::Cancelled {
        return Outcome::Cancelled;
    }
    if let Some(reason) = run.reason {
        return Outcome::Ended(vec![reason]);
    }

    let mut failures = Vec::new();
    for table in run.tables.iter().filter(|table| !table.is_done) {
        let of_sinks =
            table.sinks.iter().filter_map(|own| Some(format!("in sink {}, {}", own.sink, own.reason.as_ref()?)));
        let reasons: Vec<_> = table.reason.iter().cloned().chain(of_sinks).collect();
        failures.push(format!("{}: {}", table.table, reasons.join("; ")));
    }
    Outcome::Ended(failures)
}

async fn repair_by_key(cx: &Context, sink: &str, request: &Request) -> Outcome {
    let mut run = match cx.control.verify(sink, request).await {
        Ok(run) => run,
        Err(error) => return Outcome::rejected(&error),
    };

    while run.state == State::Running {
        time::sleep(POLL).await;
        run = match cx.control.verification(sink, &run.id).await {
            Ok(run) => run,
            Err(error) => return Outcome::failed(&error),
        };
    }

    if run.state == State::Cancelled {
        return Outcome::Cancelled;
    }

    // A sink may have tables that can never be compared. If one of them is a problem, its report remains.
    let unequal = run.tables.iter().filter(|table| ![Verdict::Equal, Verdict::NotVerifiable].contains(&table.verdict));
    Outcome::Ended(run.reason.iter().cloned().chain(unequal.map(failure)).collect())
}

fn failure(table: &TableReport) -> String {
    let reason = table.repair.as_ref().and_then(|repair| repair.reason.as_deref()).or(table.reason.as_deref());
    format!("{}: {}", table.table, reason.unwrap_or("it still differs"))
}
