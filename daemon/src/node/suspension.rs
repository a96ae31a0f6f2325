//! Reports what a restored cluster waits for, until `levada backup resume`.

use levada_broker::{
    cluster::{Problem, ProblemKind},
    quorum::{
        MetadataImage,
        recovered::{self, Suspension},
    },
};
use levada_connect::{
    herder::{HerderError, View},
    store::TargetState,
};
use levada_connector_api::{Action, Fix, Preset, Remedy, ResyncTables, verify::LostPosition};
use levada_env::{
    Instant,
    time::{Duration, timeout},
};
use levada_monitor::{
    control::{Divergence, RestoreCheck},
    monitor::Monitor,
};
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::{Mutex, Semaphore, watch};

/// How long a report waits for the sources and targets. Slower checks continue for a later report.
const WAIT: Duration = Duration::from_secs(10);
/// How long a resume waits for the worker to join its group, if it has a report to store.
const JOIN_WAIT: Duration = Duration::from_secs(45);
/// A result is reused for this long, because the web UI polls the health.
const MAX_AGE: Duration = Duration::from_secs(30);
/// The connectors that are checked at a time.
const CONCURRENCY: usize = 4;
/// The topics that a problem names.
const NAMED: usize = 5;

type Outcome = Result<Divergence, HerderError>;
/// The outcome of a check and its time, once it has ended.
type Check = watch::Receiver<Option<(Outcome, Instant)>>;

/// The suspended connectors that no user has resumed or deleted, and whether each was paused.
pub(super) fn still_stopped(suspension: &Suspension, view: &View) -> BTreeMap<String, bool> {
    let mut connectors = suspension.connectors.clone();
    connectors.retain(|name, _| view.target_state(name) == Some(TargetState::Stopped));
    connectors
}

/// The `stopped` connectors that only a user may resume, because a lost change may have been a mask (invariant 16).
pub(super) fn lost_changes(suspension: &Suspension, stopped: &BTreeMap<String, bool>) -> impl Iterator<Item = Problem> {
    suspension.lost_changes.iter().filter(|(name, _)| stopped.contains_key(*name)).map(|(name, keys)| {
        let change = if keys.is_empty() { "deleted it".to_owned() } else { format!("changed {}", keys.join(", ")) };
        let resume = Action::levada("connectors resume", &[name], &[]);
        ProblemKind::Restored.with(
            format!("Connector {name} is outdated, and may send data that was hidden since: a later checkpoint shows that a user {change}."),
            format!("Repeat that change if it still applies. Then run `{resume}`, or delete the connector."),
        )
    })
}

/// Points to the checkpoints that this cluster has found before its first own one.
pub(super) fn predecessors(image: &MetadataImage) -> impl Iterator<Item = Problem> {
    recovered::predecessors(image).take(NAMED).map(|id| {
        ProblemKind::Restored.with(
            format!("This cluster began without the data of cluster {id}, whose checkpoints its key opens."),
            format!(
                "If the disks were lost, stop all nodes, move their data directories aside, and run `levada restore URL \
                 --cluster-id {id} --takeover`. To keep this cluster, run `levada backup resume`."
            ),
        )
    })
}

/// The reports of one node.
pub(super) struct Reports {
    monitor: Arc<Monitor>,
    checks: Mutex<BTreeMap<String, Check>>,
    permits: Arc<Semaphore>,
}

impl Reports {
    pub(super) fn new(monitor: Arc<Monitor>) -> Arc<Self> {
        Arc::new(Self { monitor, checks: Mutex::default(), permits: Arc::new(Semaphore::new(CONCURRENCY)) })
    }

    pub(super) async fn problems(&self, image: &MetadataImage) -> Vec<Problem> {
        let Some(suspension) = Suspension::of(image) else { return Vec::new() };
        if let Some(number) = recovered::rehearsal(image) {
            let message = format!(
                "This cluster is a rehearsal of checkpoint {number}. It runs no connector, and changes nothing in the \
                 object store."
            );
            let advice =
                "Delete its data directory when you are done. `levada restore --takeover` replaces the original.";
            return vec![ProblemKind::Restored.with(message, advice)];
        }
        let view = self.monitor.view();
        if !suspension.connectors.is_empty() {
            let _ = timeout(WAIT / 2, view.wait_ready()).await;
        }
        let stopped = still_stopped(&suspension, view);
        let mut problems = vec![summary(&suspension, stopped.len())];
        problems.extend(lost_changes(&suspension, &stopped));
        let mut by_risk: BTreeMap<Risk, Vec<String>> = BTreeMap::new();
        for (name, outcome) in self.check(&suspension, stopped.into_keys().collect()).await {
            let (is_sink, is_mirror) =
                (view.describe(&name).is_some_and(|it| it.kind == "sink"), view.is_mirror(&name));
            if !(is_sink || is_mirror || suspension.topics_ahead.is_empty()) {
                by_risk.entry(Risk::RepeatedRecords).or_default().push(name.clone());
            }
            let unknown = if is_sink { Risk::UnknownTarget } else { Risk::UnknownPosition };
            match outcome {
                Some(Ok(Divergence::None)) => {}
                Some(Ok(Divergence::PositionGone(lost))) => {
                    let preset = view.setting(&name, Preset::KEY).and_then(|preset| Preset::parse(&preset));
                    problems.push(position_gone(&name, &lost, preset));
                }
                Some(Ok(Divergence::TargetAhead { topics, is_keyed })) => {
                    let named: Vec<&str> = topics.iter().take(NAMED).map(|topic| &**topic).collect();
                    let more = if topics.len() > NAMED { ", ..." } else { "" };
                    let message = format!(
                        "The target of sink {name} is ahead: it has later records of {}{more}.",
                        named.join(", ")
                    );
                    problems.push(ProblemKind::Restored.with(message, target_advice(&name, is_mirror, is_keyed)));
                }
                Some(Ok(Divergence::Unknown)) => by_risk.entry(unknown).or_default().push(name),
                Some(Err(error)) => by_risk.entry(unknown).or_default().push(format!("{name} ({error})")),
                None => by_risk.entry(unknown).or_default().push(format!("{name} (its check is still running)")),
            }
        }
        problems.extend(by_risk.into_iter().map(|(risk, names)| risk.problem(&names.join(", "), &suspension)));
        problems
    }

    /// Stores what the reports of the `stopped` connectors say about repeated changes, because they end with the suspension.
    pub(super) async fn remember_repeats(
        &self,
        suspension: &Suspension,
        stopped: Vec<String>,
    ) -> Result<(), HerderError> {
        let outcomes = self.check(suspension, stopped).await.into_iter();
        let found = outcomes.map(|(name, outcome)| (name, outcome.and_then(Result::ok).unwrap_or(Divergence::Unknown)));
        let found = found.collect();

        timeout(JOIN_WAIT, RestoreCheck::report_repeats(&self.monitor, &found)).await.map_err(|_| HerderError::NotReady)
    }

    /// Starts the checks that are missing or outdated. The outcome is `None` for those that do not end in time.
    async fn check(&self, suspension: &Suspension, names: Vec<String>) -> Vec<(String, Option<Outcome>)> {
        let check =
            Arc::new(RestoreCheck { monitor: self.monitor.clone(), end_offsets: suspension.end_offsets.clone() });
        let mut known = self.checks.lock().await;
        known.retain(|name, it| {
            names.contains(name) && it.borrow().as_ref().is_none_or(|(_, at)| at.elapsed() < MAX_AGE)
        });
        for name in names {
            known.entry(name.clone()).or_insert_with(|| {
                let ((sender, receiver), check, permits) =
                    (watch::channel(None), Arc::clone(&check), Arc::clone(&self.permits));
                tokio::spawn(async move {
                    let _permit = permits.acquire().await;
                    sender.send_replace(Some((check.run(&name).await, Instant::now())));
                });
                receiver
            });
        }
        let (checks, began, mut outcomes) = (known.clone(), Instant::now(), Vec::new());
        drop(known);
        for (name, mut check) in checks {
            let _ = timeout(WAIT.saturating_sub(began.elapsed()), check.wait_for(Option::is_some)).await;
            outcomes.push((name, check.borrow().clone().map(|(outcome, _)| outcome)));
        }
        outcomes
    }
}

fn summary(suspension: &Suspension, stopped: usize) -> Problem {
    const REPEAT: &str = "any later change of retention, users, ACLs or connectors, above all of masks. Drop the replication \
                          slots of connectors that were created later. Then run `levada backup resume`.";
    if let Some(number) = suspension.later_checkpoint {
        let recover =
            if suspension.needs_recovery { "run `levada cluster recover` on one stopped node, and " } else { "" };
        return ProblemKind::Restored.with(
            format!(
                "The disks are behind checkpoint {number}, as after a restored backup or volume snapshot. That checkpoint \
                 is kept, and no other is written. Retention is suspended, and {stopped} connector(s) are stopped."
            ),
            format!(
                "To get the later data back, stop all nodes, and run `levada restore URL --checkpoint {number} --takeover` \
                 with an empty directory. To continue without it, {recover}repeat {REPEAT}"
            ),
        );
    }
    if suspension.is_copy {
        return ProblemKind::Restored.with(
            "This node was started from a copy of its files, which may be an old backup. Its retention is suspended.",
            format!("If it was only moved, run `levada backup resume`. Otherwise deleted records and keys are back: repeat those deletions, and {REPEAT}"),
        );
    }
    ProblemKind::Restored.with(
        format!("This cluster was restored or recovered. Its retention is suspended, and {stopped} connector(s) are stopped."),
        format!("Repeat {REPEAT}"),
    )
}

const MIRROR_ADVICE: &str =
    "A resumed mirror corrects its tables. Run `levada why` again for those that need `levada resync`.";
const APPEND_ADVICE: &str = "Keep the later rows or files: they may be the only copy of lost records. The sink skips no new \
    record, so it also writes those that a source sends again. With preset=changes, the query for the current rows stays right.";

fn position_gone(name: &str, lost: &LostPosition, preset: Option<Preset>) -> Problem {
    let settings: Vec<(&str, &str)> = lost.settings.iter().map(|(key, value)| (&**key, &**value)).collect();
    let then =
        format!("The gap then stays reported until you run `{}`.", Fix::resync(name, ResyncTables::Reported).action());
    let advice = if preset == Some(Preset::Mirror) {
        MIRROR_ADVICE.to_owned()
    } else if preset == Some(Preset::Changes) {
        "Once it is resumed, its tables are corrected if every consumer allows that. Run `levada why` again for those that \
         need `levada resync`."
            .to_owned()
    } else if settings.is_empty() {
        format!("It reads its tables again when it resumes. {then}")
    } else {
        format!("{}. {then}", Remedy::set("To let it read its tables again when it resumes, run", name, &settings))
    };
    ProblemKind::Restored.with(format!("The position of source {name} is gone: {}.", lost.reason), advice)
}

fn target_advice(name: &str, is_mirror: bool, is_keyed: bool) -> String {
    if is_mirror {
        MIRROR_ADVICE.to_owned()
    } else if is_keyed {
        let repair = Fix::repair(name, None).action();
        format!(
            "Records that a source sends again replace the rows with their key, and are duplicated if they have none. With a CDC source, run `{repair}` after the resume."
        )
    } else {
        APPEND_ADVICE.to_owned()
    }
}

/// What resuming a connector may do, where no check can decide that.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Risk {
    RepeatedRecords,
    UnknownPosition,
    UnknownTarget,
}

impl Risk {
    fn problem(self, names: &str, suspension: &Suspension) -> Problem {
        let topics = suspension.topics_ahead.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        let (message, advice) = match self {
            Self::RepeatedRecords => (
                format!(
                    "These topics may be ahead of the source offsets: {topics}. A source that writes them would repeat records: {names}."
                ),
                "Compare each topic's last record with its source, and correct the position with `levada offsets set`.",
            ),
            Self::UnknownPosition => (
                format!("The positions of these sources could not be checked: {names}."),
                "They send again what followed their restored offsets. Put back the files that were moved or deleted since.",
            ),
            Self::UnknownTarget => {
                (format!("The targets of these sinks could not be checked, and may be ahead: {names}."), APPEND_ADVICE)
            }
        };
        ProblemKind::Restored.with(message, advice)
    }
}
