//! Gathers what the reconciler needs to find a sink's moment (invariant 22). Only the source's owner has the evidence.

use super::{error::RepairError, facts, host::RepairHost, standings};
use crate::{catalog, facts::RunState, monitor::sink_consumer};
use levada_bus::{Bus, BusError, ConsumerOptions};
use levada_connect::{
    config_provider::partial::resolved, cut_reader::CutReader, herder::HerderError, store::TargetState,
};
use levada_connector_api::Preset;
use levada_reconciler::{Roster, TableFit, TopicState};
use levada_status::time::{MomentError, SinkMoment};
use levada_table_sync::consistency::{
    Cut, Membership, Moment, NoMoment, Step,
    config::{self as consistency, SOURCE_KEY},
};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The source whose commits a sink's moment follows: the `wanted` one, or the only one that writes cuts.
pub(super) async fn source_of(host: &RepairHost, sink: &str, wanted: Option<&str>) -> Result<String, MomentError> {
    let profiles = &host.monitor.profiles;
    if !host.profile(sink).await.is_some_and(|profile| profile.is_change_log(None)) {
        return Err(MomentError::NoChangeLog);
    }

    let mut sources = wanted.map_or_else(|| profiles.known_sources(sink), |source| vec![source.to_owned()]);
    sources.retain(|source| profiles.reports_freshness(source) && !host.view().is_mirror(source));

    let mut with_cuts = Vec::new();
    for source in &sources {
        let Some(topic) = cut_topic(host, source).await? else { continue };
        if is_shared(host, source, &topic) {
            return Err(MomentError::SeveralSources);
        }
        with_cuts.push(source);
    }

    let lacks_access = |name: &str| host.monitor.reported_moment(name) == Some(Err(NoMoment::NoAccess));
    match (with_cuts.as_slice(), sources.first()) {
        ([source], _) if lacks_access(source) || lacks_access(sink) => Err(MomentError::NoAccess),
        ([source], _) => Ok((*source).clone()),
        ([], Some(source)) => Err(MomentError::NoKey(source.clone())),
        ([], None) => Err(MomentError::NoSource),
        _ => Err(MomentError::SeveralSources),
    }
}

/// Whether another source writes its cuts to the same topic, which then describes neither.
fn is_shared(host: &RepairHost, source: &str, topic: &str) -> bool {
    let view = host.view();
    let writes_it = |name: &String| {
        view.with_config(name, consistency::cut_topic_of_source).flatten().is_some_and(|other| other == topic)
            && view.target_state(name) != Some(TargetState::Stopped)
    };
    view.names().iter().filter(|name| *name != source).any(writes_it)
}

/// The topic of a source's cuts, if it writes any. Fails while its plugin or a config provider does not respond.
async fn cut_topic(host: &RepairHost, source: &str) -> Result<Option<String>, MomentError> {
    const PREFIX: &str = "prefix";

    let profile = host.profile(source).await.filter(|profile| profile.is_declared).ok_or(MomentError::Waiting)?;
    let Some(prefix) = profile.declaration.cdc_prefix.clone() else { return Ok(None) };

    // The declared prefix may have a placeholder, as may the keys.
    let mut config = host.view().effective_config(source).ok_or(MomentError::Waiting)?;
    config.insert(PREFIX.to_owned(), prefix);

    let keys = [PREFIX, Preset::KEY, SOURCE_KEY];
    let config = resolved(config, &keys, &host.monitor.herder.options.providers).await.ok_or(MomentError::Waiting)?;
    if !consistency::writes_cuts(&config) && !consistency::is_source_default(&config) {
        return Ok(None);
    }
    Ok(config.get(PREFIX).map(|prefix| consistency::cut_topic(prefix.trim())))
}

/// The newest moment of a sink's tables of `source`.
pub(super) async fn find(host: &RepairHost, source: &str, sink: &str) -> Result<SinkMoment, RepairError> {
    let (roster, cut, reported) = gather(host, source, sink, || reported(host, sink)).await?;
    Ok(roster.moment(&cut, reported.as_ref()))
}

/// The captured tables at one moment.
pub(super) struct Fits {
    pub tables: Vec<TableFit>,
    /// The tables that the moment's cut lists, by topic.
    pub in_cut: BTreeMap<String, Membership>,
    /// Whether the moment is also the source's present state, as in an idle database.
    pub is_present: bool,
}

/// How well the tables fit the moment that a sink of current tables has `reported`.
pub(super) async fn fits(host: &RepairHost, source: &str, sink: &str, reported: &Moment) -> Result<Fits, RepairError> {
    let (roster, cut, _) = gather(host, source, sink, || Ok(Some(reported.clone()))).await?;
    let tables = roster.fits(&cut, reported);

    // The source stores a new or changed table before the cut that follows it.
    let is_present = !roster.has_later_cut && tables.iter().all(|table| table.fit.is_servable());
    Ok(Fits { tables, in_cut: cut.tables, is_present })
}

/// The tables as they stand now, with the moment that a sink of current tables has `reported` and its cut, or else with the
/// newest cut.
async fn gather(
    host: &RepairHost,
    source: &str,
    sink: &str,
    reported: impl FnOnce() -> Result<Option<Moment>, MomentError>,
) -> Result<(Roster, Cut, Option<Moment>), RepairError> {
    let none = |reason| RepairError::NoMoment { sink: sink.to_owned(), reason };
    let waiting = || none(MomentError::Waiting);

    source_of(host, sink, Some(source)).await.map_err(none)?;
    if matches!(host.monitor.facts(sink).run, RunState::Stopped | RunState::Failed) {
        return Err(none(MomentError::Halted));
    }

    let topic = cut_topic(host, source).await.map_err(none)?.ok_or_else(waiting)?;
    let (consumer, own_bus) = sink_consumer(&host.monitor, sink).await.ok_or_else(waiting)?;
    let bus = own_bus.as_deref().unwrap_or(&*host.monitor.herder.bus);

    // The facts are read last, so that they know of everything that has happened up to the moment.
    let reported = reported().map_err(none)?;
    let topics = topic_states(bus, &consumer).await.map_err(HerderError::from)?;
    let mut roster = roster(host, source, sink, topics).await.ok_or_else(waiting)?;

    let reader = CutReader::new(&topic, &consumer);
    let cut = choose_cut(bus, reader, &mut roster, reported.as_ref()).await.map_err(HerderError::from)?;
    Ok((roster, cut.ok_or_else(waiting)?, reported))
}

/// The moment of a sink of current tables. Other change logs keep earlier changes, so their offsets suffice.
pub(super) fn reported(host: &RepairHost, sink: &str) -> Result<Option<Moment>, MomentError> {
    if !host.monitor.profiles.row_handling(sink).keeps_current_rows {
        return Ok(None);
    }

    match host.monitor.reported_moment(sink) {
        // The tables keep their last moment until a new task has reached another.
        None | Some(Err(NoMoment::Waiting)) => {
            let served = catalog::served_moments(&host.monitor, sink).ok_or(MomentError::Waiting)?;
            Ok(Some(Moment { is_superseded: true, ..served.last }))
        }
        Some(reported) => Ok(Some(reported?)),
    }
}

async fn topic_states(bus: &dyn Bus, consumer: &ConsumerOptions) -> Result<BTreeMap<String, TopicState>, BusError> {
    let mut topics = BTreeMap::new();
    for position in bus.group_positions(consumer).await?.partitions {
        // A cut has the end of only one partition.
        if position.partition.partition == 0 {
            let committed = position.committed.unwrap_or(position.first);
            let state = TopicState { id: None, committed, has_records: position.end > position.first };
            topics.insert(position.partition.topic.to_string(), state);
        }
    }

    let names: Vec<_> = topics.keys().cloned().collect();
    for (topic, id) in bus.topic_ids(&names).await? {
        topics.entry(topic).and_modify(|state| state.id = Some(id));
    }
    Ok(topics)
}

/// `None` until this worker has observed the sink.
async fn roster(host: &RepairHost, source: &str, sink: &str, topics: BTreeMap<String, TopicState>) -> Option<Roster> {
    let unread = standings::unread_tables(host, source);
    let pipeline = facts::gather_readers(host, source, &[sink.to_owned()]).await;

    host.ages().evidence.lock().get(source)?.get(sink)?.roster(&pipeline, sink, &unread, topics)
}

/// Finds the cut, and tells the roster what the later ones say.
async fn choose_cut(
    bus: &dyn Bus,
    mut reader: CutReader,
    roster: &mut Roster,
    reported: Option<&Moment>,
) -> Result<Option<Cut>, BusError> {
    let wanted = reported.map(|moment| moment.cut.sequence);
    let accepts = |step: Step<'_>| wanted.map_or_else(|| roster.accepts(step), |last| step.next.sequence <= last);

    let cut = reader.newest(bus, accepts).await?;
    let Some(cut) = cut.filter(|cut| wanted.is_none_or(|sequence| sequence == cut.sequence)).cloned() else {
        return Ok(None);
    };

    let doubts = Mutex::new(Vec::new());
    let note_doubts = |step: Step<'_>| {
        let doubted = step.next.tables.iter().filter_map(|(topic, table)| Some((topic.clone(), table.reason?)));
        doubts.lock().extend(doubted);
        true
    };
    let newest = reader.newest(bus, note_doubts).await?;

    roster.has_later_cut = newest.is_some_and(|newest| newest.sequence > cut.sequence);
    roster.note_later_doubts(doubts.into_inner());
    Ok(Some(cut))
}
