//! Fetches signals from the worker and from the file, and removes them once they are followed.

use super::signal_file::{SignalFile, SignalLines};
use crate::{
    error::{Error, Result},
    reading::{machine::Channel, settings::Settings},
};
use levada_connector_api::TaskSignal;

/// The channels of a task.
pub struct Channels<'a> {
    settings: &'a Settings,
    file: SignalFile,
    /// The lines that were fetched and are not removed yet.
    fetched: Option<SignalLines>,
}

impl<'a> Channels<'a> {
    /// As the configuration says.
    pub fn new(settings: &'a Settings) -> Self {
        let file = SignalFile::new(&settings.config.snapshot.signal_file, &settings.config.capture.topic_prefix);
        Self { settings, file, fetched: None }
    }

    /// The signals of a channel; `None` if it has nothing to remove.
    pub fn fetch(&mut self, channel: Channel) -> Option<Vec<TaskSignal>> {
        let Settings { config, context, inbox, .. } = self.settings;
        if channel == Channel::Worker {
            return Some(inbox.fetch(&**context)).filter(|signals| !signals.is_empty());
        }
        self.fetched = self.file.look().unwrap_or_else(|error| {
            let path = &config.snapshot.signal_file;
            context.warn(&format!("signal.file={path} can't be moved aside and read: {error}"));
            None
        });
        let signal = |(line, number): (&String, usize)| TaskSignal {
            id: format!("line {number}"),
            text: line.clone(),
            next: None,
        };
        Some(self.fetched.as_ref()?.lines.iter().zip(1..).map(signal).collect())
    }

    /// Removes the fetched signals from their channel.
    pub fn forget(&mut self, channel: Channel) -> Result<()> {
        if channel == Channel::Worker {
            self.settings.inbox.clear();
            return Ok(());
        }
        let Some(lines) = self.fetched.take() else { return Ok(()) };
        self.file.done(&lines).map_err(|error| {
            let path = &self.settings.config.snapshot.signal_file;
            Error::Setup(format!("signal.file={path}: what was read and renamed can't be removed: {error}"))
        })
    }
}
