//! How a task's topics feed its lanes, and when those begin and end.

use crate::{
    assignment::{Assignment, Owned},
    config::Mode,
    error::{Failure, Rejection},
    event::{Action, Event},
    gone_tables,
    lane::{Lane, Lanes},
    route::Router,
    table::{Services, Writer},
    written_tables,
};
use levada_connector_api::ConnectorError;
use levada_table_format::calls::TableId;
use std::{ops::Bound, sync::Arc};

/// The relation between the topics and the lanes of one task.
pub(super) enum Feed {
    /// Each record is routed, and a lane's key is the name of its table.
    Routed(Router),
    /// Each assigned topic has a lane, whose table follows its source's name.
    Mirrored,
    /// Each topic of a change log gets a lane once its table's name is known.
    Logged,
}

impl Feed {
    pub(super) fn new(services: &Services) -> Self {
        match services.settings.keys.mode() {
            Mode::Plain => Self::Routed(Router::default()),
            Mode::Mirror => Self::Mirrored,
            Mode::History | Mode::Current => Self::Logged,
        }
    }

    /// Whether a lane's key is its topic.
    pub(super) fn is_by_topic(&self) -> bool {
        !matches!(self, Self::Routed(_))
    }

    pub(super) fn is_logged(&self) -> bool {
        matches!(self, Self::Logged)
    }

    /// Whether the configuration names all tables.
    pub(super) fn is_fixed(&self, services: &Services) -> bool {
        !services.settings.keys.dynamic && !matches!(self, Self::Mirrored)
    }

    /// The range of the lanes that a topic may feed.
    pub(super) fn keys_of<'a>(&self, topic: &'a str) -> (Bound<&'a str>, Bound<&'a str>) {
        let bound = if self.is_by_topic() { Bound::Included(topic) } else { Bound::Unbounded };
        (bound, bound)
    }

    /// How the worker knows the table of a lane.
    pub(super) fn table_id(&self, key: &str) -> TableId {
        if self.is_by_topic() { TableId::Topic(key.to_owned()) } else { TableId::Name(key.to_owned()) }
    }

    /// The lanes of the tables that the configuration names. Any other lane is added with its topic or its first record.
    pub(super) fn configured_lanes(&self, services: &Services) -> Result<Lanes, ConnectorError> {
        let mut lanes = Lanes::new();
        if self.is_by_topic() {
            return Ok(lanes);
        }

        for name in &services.settings.keys.tables {
            let writer = Writer::plain(name, services).map_err(|reason| ConnectorError::config(reason.to_string()))?;
            lanes.insert(Arc::from(name.as_str()), Lane::new(writer));
        }
        Ok(lanes)
    }

    /// Adds the lane that a new partition needs even without a record.
    pub(super) fn assign(&self, lanes: &mut Lanes, owned: &Owned, services: &Services) {
        let topic = &owned.partition.topic;

        // The topic's previous owner may have created or renamed its table. The runtime commits an offset before that.
        if self.is_by_topic() && owned.start.is_some() {
            services.directory.lock().outdate(topic);
        }

        match self {
            Self::Routed(_) => {}
            Self::Mirrored => {
                lanes.entry(Arc::clone(topic)).or_insert_with(|| Lane::new(Writer::mirroring(owned, services)));
            }
            // The history of an idle table may have been dropped or restored, or be in another warehouse. It may also have
            // the records that have expired before this sink began, or lack those that a user has made it skip.
            Self::Logged => {
                if services.settings.knows_histories
                    && (owned.is_trimmed || owned.start.is_some())
                    && !gone_tables::is_finished(owned, &services.settings)
                    && let Ok(writer) = Writer::of_changes(topic, topic, services)
                {
                    lanes.entry(Arc::clone(topic)).or_insert_with(|| Lane::new(writer)).needs_check = true;
                }
            }
        }
    }

    /// Removes the lane that ends with the last partition of a topic.
    pub(super) fn revoke(&self, lanes: &mut Lanes, topic: &str, services: &Services, assignment: &Assignment) {
        if matches!(self, Self::Mirrored)
            && assignment.of_topic(Some(topic)).is_empty()
            && let Some(Writer::Mirror(mirror)) = lanes.remove(topic).map(|lane| lane.writer)
        {
            mirror.retire(services);
        }
    }

    /// The keys of the lanes that an event goes to.
    #[inline]
    pub(super) fn route<'a>(
        &'a mut self,
        event: &Event<'a>,
        services: &'a Services,
    ) -> Result<&'a [Arc<str>], Rejection> {
        match self {
            Self::Routed(router) => router.route(&services.settings.routing, event),
            Self::Mirrored | Self::Logged => Ok(std::slice::from_ref(event.record.original_topic())),
        }
    }
}

/// The table of a change log's topic whose first record is `event`.
pub(super) fn writer_of_changes(
    event: &Event<'_>,
    owned: Option<&Owned>,
    services: &Services,
) -> Result<Writer, Failure> {
    let named = Writer::of_changes(event.record.original_topic(), event.record.topic(), services)?;

    match owned.filter(|_| event.action == Action::Announce && !services.settings.knows_histories) {
        Some(owned) => Ok(written_tables::of_end_marker(named, owned, services)?.with_guessed_name()),
        None => Ok(named),
    }
}
