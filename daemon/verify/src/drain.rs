//! Waits until a sink has everything that its source has committed, and finds out whether more is coming.

use crate::{
    control::Control,
    feed::SharedSource,
    host::{Host, Source},
    log::{AtStop, Log, Offsets},
};
use levada_connector_api::Result;
use levada_env::time::Duration;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// How long a source has to be without a change.
const QUIET: Duration = Duration::from_secs(1);

/// The result of [`drain`].
#[derive(Debug, Default)]
pub struct Drained {
    /// The end offset of each topic. The sink has committed all earlier records.
    pub end_offsets: BTreeMap<String, i64>,
    /// The topics that got records after the sink had first caught up.
    pub busy_topics: BTreeSet<String>,
}

/// Passes two barriers, with a pause in between. It blocks.
pub fn drain(host: &dyn Host, source: Source, control: &Control) -> Result<Drained> {
    let log = Log { host, control };
    let source = Arc::new(Mutex::new(source));
    let first = complete_barrier(log, &source)?;
    control.sleep(QUIET)?;
    let last = complete_barrier(log, &source)?;

    let mut busy_topics = BTreeSet::new();
    // An end offset also moves with a transaction's marker.
    log.read(&first, &last, |fetched| {
        busy_topics.extend((!fetched.records.is_empty()).then(|| fetched.partition.topic.to_string()));
        Ok(())
    })?;
    let end_offsets = last.into_iter().map(|(partition, end)| (partition.topic.to_string(), end)).collect();
    Ok(Drained { end_offsets, busy_topics })
}

/// A barrier that also covers the rows which foreign keys have changed. A source may send those after their transaction.
fn complete_barrier(log: Log<'_>, source: &SharedSource) -> Result<Offsets> {
    log.await_source(source)?;

    let Source { name, check, .. } = &*source.lock();
    log.control.set_phase(format!("waiting for {name} to follow cascading foreign keys"));
    let is_complete = || {
        let is_pending = check.has_pending_cascades(&log.host.source_offsets(name)?);
        check.take_error().map(|()| !is_pending)
    };
    log.wait(name, || log.host.demand_commit(name), is_complete)?;

    log.await_sink(AtStop::Fail)
}
