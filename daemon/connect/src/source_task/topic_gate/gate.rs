//! Decides for each record whether it may enter its topic.

use super::{
    requests::{Requests, Route},
    takeover,
    waiting::{self, Admission},
};
use crate::{
    source_task::{SourceTaskOptions, claims, context::Context, upcoming::Upcoming},
    task::TaskFailure,
};
use levada_connector_api::Checkpoint;
use levada_env::time::Duration;
use levada_table_sync::TableRecord;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

/// The most routes that are remembered (invariant 9).
const MAX_ROUTES: usize = 100_000;
/// The pause before each request for a vacated topic, in which a deleted source sends its last records.
const HANDOVER_PAUSE: Duration = Duration::from_secs(1);

/// The gate of one task.
pub(in crate::source_task) struct TopicGate {
    requests: Arc<Requests>,
    /// The requested routes, and whether each is known to be open. An open route stays so until its table is gone.
    routes: HashMap<Route, bool>,
    /// The route of the last record that has passed.
    last: Option<Route>,
}

impl TopicGate {
    /// `None` unless the task is one of Levada's CDC sources.
    pub(in crate::source_task) fn start(context: &Arc<Context>, options: &SourceTaskOptions) -> Option<Self> {
        let runtime = &context.shared.runtime;
        let requests = Arc::new(Requests {
            table_topics: options.table_topics.clone()?,
            claims: runtime.knowledge.topic_claims()?,
            context: Arc::clone(context),
            closed: parking_lot::Mutex::default(),
            writer: options.writer.clone()?,
            displaced: parking_lot::Mutex::default(),
            recent_tables: parking_lot::Mutex::default(),
            has_pending: tokio::sync::Notify::new(),
            turn: tokio::sync::Mutex::default(),
        });

        runtime.tokio.spawn(takeover::follow(Arc::clone(&requests)));
        Some(Self { requests, routes: HashMap::new(), last: None })
    }

    /// Whether a record that the task has addressed to `origin` may enter `topic`. `None` if the task must stop first.
    #[inline]
    pub(in crate::source_task) fn admits(
        &mut self,
        origin: &Arc<str>,
        topic: &Arc<str>,
        upcoming: Upcoming<'_>,
    ) -> Result<Option<bool>, TaskFailure> {
        if self.last.as_ref().is_some_and(|last| Arc::ptr_eq(&last.0, origin) && Arc::ptr_eq(&last.1, topic)) {
            return Ok(Some(true));
        }
        self.look_up((Arc::clone(origin), Arc::clone(topic)), upcoming)
    }

    /// Whether no other table of this source has claimed `topic`, apart from the one that is addressed to `origin`.
    pub(in crate::source_task) fn is_sole_origin(&self, origin: &str, topic: &str) -> bool {
        let claim = self.requests.claims.get(&self.requests.context.shared.id.connector, topic);
        claim.is_none_or(|claim| claim.origins.iter().all(|other| other == origin))
    }

    /// Makes the next record for each of these topics claim it again.
    pub(in crate::source_task) fn forget_topics(&mut self, topics: &BTreeSet<String>) {
        self.routes.retain(|(_, topic), _| !topics.contains(&**topic));
        self.last = None;
    }

    /// Notes the tables that a poll lists, so that a renamed one does not wait for its former name.
    pub(in crate::source_task) fn note_checkpoints(&self, checkpoints: &[Checkpoint]) {
        let Requests { writer, recent_tables, table_topics, .. } = &*self.requests;
        if writer.separates_tables {
            let records = checkpoints.iter().filter_map(|one| TableRecord::parse(&one.partition, &one.offset));
            recent_tables.lock().note(&table_topics.prefix, records);
        }
    }

    /// Stores that a change is discarded, before its offset can be committed. Returns `false` if the task must stop first.
    pub(in crate::source_task) fn note_discarded(&self, origin: &str, topic: &str) -> Result<bool, TaskFailure> {
        let requests = &self.requests;
        let shared = &requests.context.shared;
        if let Some(table) = requests.claims.waiting_table(&shared.id.connector, origin).filter(|it| !it.is_unread) {
            let note = || waiting::note_discarded(requests, origin);
            return Ok(table.lacks_changes || claims::retried(shared, "claim of a topic", note)?.is_some());
        }

        if requests.claims.get(&shared.id.connector, topic).is_some_and(|claim| claim.lacks_changes) {
            return Ok(true);
        }

        Ok(claims::retried(shared, "claim of a topic", || requests.note_discarded(topic))?.is_some())
    }

    fn look_up(&mut self, route: Route, upcoming: Upcoming<'_>) -> Result<Option<bool>, TaskFailure> {
        let known = self.routes.get(&route).copied();
        if known != Some(true) && self.requests.table_topics.contains(&route.0) {
            if known.is_none() {
                let Some(has_topic) = self.admit_table(&route)? else { return Ok(None) };
                if !has_topic {
                    return Ok(Some(false));
                }
                if !self.request(&route, upcoming)? {
                    return Ok(None);
                }
            }

            if !self.await_handover(&route, upcoming)? {
                return Ok(None);
            }

            let is_open = !self.requests.closed.lock().contains(&*route.1);
            if !is_open {
                // The table may have been dropped and created again.
                self.requests.has_pending.notify_one();
                return Ok(Some(false));
            }
            self.routes.insert(route.clone(), true);
        }

        self.last = Some(route);
        Ok(Some(true))
    }

    /// Whether no other table of this source has the topic. `None` if the task must stop first.
    fn admit_table(&mut self, route: &Route) -> Result<Option<bool>, TaskFailure> {
        let requests = &self.requests;
        if requests.displaced.lock().contains(route) {
            return Ok(Some(false));
        }

        let has_sent = |origin: &str| self.routes.contains_key(&(Arc::from(origin), Arc::clone(&route.1)));
        let admit = || waiting::admit(requests, route, &has_sent);
        let admission = claims::retried(&requests.context.shared, "claim of a topic", admit)?;

        // A former table that returns has to ask again.
        if admission == Some(Admission::Succeeds) {
            self.routes.retain(|(_, topic), _| *topic != route.1);
            self.last = None;
        }
        Ok(admission.map(|admission| admission != Admission::Waits))
    }

    /// Holds a record back while its topic passes to this source, because no other source sends that change any more.
    /// Returns `false` if the task must stop first.
    fn await_handover(&mut self, route: &Route, upcoming: Upcoming<'_>) -> Result<bool, TaskFailure> {
        let requests = Arc::clone(&self.requests);
        let shared = &requests.context.shared;

        while requests.claims.is_vacated(&shared.id.connector, &route.1) {
            self.routes.remove(route);
            if shared.wait_stop(HANDOVER_PAUSE) || !self.request(route, upcoming)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Requests a route, and in the same write the new ones of the upcoming records. Returns `false` if the task must
    /// stop first.
    fn request(&mut self, route: &Route, upcoming: Upcoming<'_>) -> Result<bool, TaskFailure> {
        let requests = &self.requests;
        let further = upcoming.topics().filter(|topic| requests.table_topics.contains(topic));
        let mut routes: Vec<Route> = further.map(|topic| (topic.into(), topic.into())).chain([route.clone()]).collect();
        routes.retain(|route| !self.routes.contains_key(route));

        let mut wanted = BTreeMap::<_, BTreeSet<_>>::new();
        for (origin, topic) in &routes {
            wanted.entry(topic.to_string()).or_default().insert(origin.to_string());
        }
        if claims::retried(&requests.context.shared, "claim of a topic", || requests.request(&wanted))?.is_none() {
            return Ok(false);
        }

        if self.routes.len() >= MAX_ROUTES {
            self.routes.clear();
        }
        self.routes.extend(routes.into_iter().map(|route| (route, false)));
        Ok(true)
    }
}
