//! Waits until a sink has everything that its source has committed, and finds out whether more is coming.

use crate::{
    control::Control,
    host::{Host, Source},
    log::Log,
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
    let (log, sources) = (Log { host, control }, [Arc::new(Mutex::new(source))]);
    let first = log.barrier(&sources)?;
    control.sleep(QUIET)?;
    let (last, mut busy_topics) = (log.barrier(&sources)?, BTreeSet::new());
    // An end offset also moves with a transaction's marker.
    log.read(&first, &last, |fetched| {
        busy_topics.extend((!fetched.records.is_empty()).then(|| fetched.partition.topic.to_string()));
        Ok(())
    })?;
    let end_offsets = last.into_iter().map(|(partition, end)| (partition.topic.to_string(), end)).collect();
    Ok(Drained { end_offsets, busy_topics })
}
