//! A connector as a file defines it.

use levada_connect::{store::TargetState, validate::RawConfig};
use levada_connector_api::config::HIDDEN;
use std::io;

/// A connector as a file defines it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Definition {
    pub(crate) name: String,
    /// Includes the key `name`.
    pub(crate) config: RawConfig,
    /// The desired state, which every apply enforces.
    pub(crate) state: Option<TargetState>,
    /// The state to create the connector in, if there is no `state`.
    pub(crate) initial_state: Option<TargetState>,
    /// The file, for messages.
    pub(crate) origin: String,
}

/// Why definitions could not be loaded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    #[error("{origin} could not be read: {source}")]
    Unreadable { origin: String, source: io::Error },
    #[error("{origin}: {reason}")]
    Invalid { origin: String, reason: String },
    #[error("the connector {name} is defined in both {first} and {second}; remove one")]
    Duplicate { name: String, first: String, second: String },
    #[error(
        "{origin}: {key} is {HIDDEN}, which keeps the stored value, but {name} has none; set the value, or a placeholder such as ${{env:NAME}}"
    )]
    NoStoredSecret { origin: String, name: String, key: String },
}

impl LoadError {
    pub(super) fn invalid(origin: &str, reason: impl Into<String>) -> Self {
        Self::Invalid { origin: origin.to_owned(), reason: reason.into() }
    }
}

impl Definition {
    /// The configuration with each `[hidden]` replaced by the value in `stored`, so that the marker never becomes a password.
    pub(crate) fn with_stored_secrets(&self, stored: Option<&RawConfig>) -> Result<RawConfig, LoadError> {
        let mut config = self.config.clone();
        for (key, value) in config.iter_mut().filter(|(_, value)| value.as_deref() == Some(HIDDEN)) {
            *value = stored.and_then(|stored| stored.get(key).cloned()).flatten();
            if value.is_none() {
                let (origin, name) = (self.origin.clone(), self.name.clone());
                return Err(LoadError::NoStoredSecret { origin, name, key: key.clone() });
            }
        }
        Ok(config)
    }
}

/// The name of a state in files and messages.
pub(crate) fn state_name(state: TargetState) -> &'static str {
    match state {
        TargetState::Started => "running",
        TargetState::Paused => "paused",
        TargetState::Stopped => "stopped",
    }
}

/// The reverse of [`state_name`], in any case.
pub(crate) fn parse_state(name: &str) -> Option<TargetState> {
    let states = [TargetState::Started, TargetState::Paused, TargetState::Stopped];
    states.into_iter().find(|state| state_name(*state).eq_ignore_ascii_case(name.trim()))
}
