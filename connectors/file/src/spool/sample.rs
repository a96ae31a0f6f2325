//! Gives the importer the waiting files, from which a new topic takes its types.

use super::{config::TaskSettings, directory::InputFile};
use levada_connector_importer::{Method, Sample, TopicColumns};
use std::time::Instant;

/// `None` unless the topic needs a sample, and several tables wait.
pub(super) fn start(settings: &TaskSettings, known: &TopicColumns) -> Option<Sample<InputFile>> {
    if !matches!(settings.method, Method::Detected(_)) || !known.needs_sample() {
        return None;
    }

    // The task's own scan reports a directory that cannot be read.
    let files = settings.directory.scan_all().ok()?;
    Sample::of(&settings.method, settings.limits, files.into_iter().map(|file| (file.name.clone(), file)))
}

/// Reads files until the deadline. Returns whether `known` has the sample's types.
pub(super) fn advance(sample: &mut Sample<InputFile>, known: &mut TopicColumns, deadline: Instant) -> bool {
    sample.advance(known, deadline, |file| file.open().ok())
}
