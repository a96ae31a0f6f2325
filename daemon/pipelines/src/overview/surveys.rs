//! Serves overviews from the last survey of each pipeline, and takes a new one when that is outdated.

use super::survey::Survey;
use crate::{
    context::Context,
    control::Health,
    error::Pending,
    members::Members,
    pipeline,
    revision::{self, Versioned},
    status,
    v1::{Pipeline, TableSelection},
};
use levada_bus::BoxFuture;
use levada_env::{Instant, time::Duration};
use levada_monitor::{control::FailingView, health::HealthState, views::TableView};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// How long a survey serves for each of its tables. One table takes about 50 µs, so surveys take 1 % of a core.
const LIFE_PER_TABLE: Duration = Duration::from_millis(5);

/// What shows, without a look at the tables, that they may have changed their states.
#[derive(PartialEq)]
struct Signs {
    revision: String,
    connectors: Vec<ConnectorSigns>,
}

#[derive(PartialEq)]
struct ConnectorSigns {
    state: HealthState,
    problem_ids: Vec<String>,
    verified_ms: Option<i64>,
    has_progress: bool,
}

impl Signs {
    fn of(members: &Members, healths: &[Health]) -> Self {
        let signs = |health: &Health| ConnectorSigns {
            state: health.state,
            problem_ids: health.problems.iter().map(|problem| problem.id.clone()).collect(),
            verified_ms: health.verification.as_ref().map(|last| last.finished_ms),
            has_progress: health.progress.is_some(),
        };
        Self { revision: revision::of(members), connectors: healths.iter().map(signs).collect() }
    }
}

struct Kept {
    survey: Survey,
    signs: Signs,
    taken_at: Instant,
}

impl Kept {
    fn is_expired(&self) -> bool {
        self.taken_at.elapsed() >= LIFE_PER_TABLE * self.survey.size() as u32
    }
}

/// The last survey of each pipeline that somebody polls on this worker.
#[derive(Default)]
pub(crate) struct Surveys(Mutex<BTreeMap<String, Arc<Kept>>>);

impl Surveys {
    fn current(&self, pipeline: &str, signs: &Signs) -> Option<Arc<Kept>> {
        self.0.lock().get(pipeline).filter(|kept| kept.signs == *signs && !kept.is_expired()).cloned()
    }

    fn keep(&self, pipeline: &str, kept: Kept) {
        let mut all = self.0.lock();
        all.retain(|_, kept| !kept.is_expired());
        all.insert(pipeline.to_owned(), Arc::new(kept));
    }
}

/// The overview of one pipeline.
pub fn get<'a>(cx: &'a Context, name: &'a str, selection: &'a TableSelection) -> Pending<'a, Versioned<Pipeline>> {
    Box::pin(async move {
        let members = Members::find(cx, name)?;
        let overview = overview(cx, &members, selection, &mut None).await;
        Ok(revision::versioned(&members, overview))
    })
}

/// The overviews of all pipelines.
pub fn list<'a>(cx: &'a Context, selection: &'a TableSelection) -> BoxFuture<'a, Vec<Pipeline>> {
    Box::pin(async move {
        let mut topics = None;

        let mut overviews = Vec::new();
        for members in Members::all(cx) {
            overviews.push(overview(cx, &members, selection, &mut topics).await);
        }
        overviews
    })
}

/// `topics` keeps the names of all topics, once a survey has needed them.
async fn overview(
    cx: &Context,
    members: &Members,
    selection: &TableSelection,
    topics: &mut Option<BTreeSet<String>>,
) -> Pipeline {
    let healths = status::healths(cx, members).await;
    let signs = Signs::of(members, &healths);

    if let Some(kept) = cx.state.surveys.current(&members.name, &signs) {
        let mut overview = kept.survey.overview(selection, kept.taken_at.elapsed().as_millis() as u64);
        status::set_healths(&mut overview, &healths, None);
        update_lags(&mut overview, &healths);
        return overview;
    }

    // The healths report a cluster that is unavailable.
    let topics = match topics {
        Some(topics) => topics,
        None => topics.insert(cx.log.topics().await.unwrap_or_default()),
    };
    let taken_at = Instant::now();
    let full = Box::pin(pipeline::with_notes(cx, members, topics)).await;

    // Another health shows that a read has failed, or that the signs are already outdated.
    let is_consistent = full.health == HealthState::worst(healths.iter().map(|health| health.state)).name();

    let failing_views = failing_views(cx, &full);
    let survey = Survey::new(full, &cx.monitor.reports(&members.source_name()), &failing_views);
    let overview = survey.overview(selection, 0);
    if is_consistent {
        cx.state.surveys.keep(&members.name, Kept { survey, signs, taken_at });
    }
    overview
}

/// The lag of a sink that reads no other pipeline needs no survey.
fn update_lags(overview: &mut Pipeline, healths: &[Health]) {
    for sink in overview.sinks.iter_mut().filter(|sink| sink.shared_with.is_empty()) {
        sink.lag = healths.iter().find(|health| health.name == sink.name).and_then(|health| health.lag);
    }
    overview.lag = overview.sinks.iter().filter_map(|sink| sink.lag).max();
}

/// The tables whose views fail in any sink, each with the reason.
fn failing_views(cx: &Context, pipeline: &Pipeline) -> BTreeMap<String, String> {
    let views = pipeline.tables.iter().map(|table| TableView {
        name: table.table.clone(),
        topic: table.topic.clone().unwrap_or_default(),
        table: Some(table.table.clone()),
        ..TableView::default()
    });
    let views: Vec<_> = views.collect();

    let failing = pipeline.sinks.iter().flat_map(|sink| FailingView::among(&cx.monitor, &sink.name, &views));
    failing.map(|view| (view.name, view.reason)).collect()
}
