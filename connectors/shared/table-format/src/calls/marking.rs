//! What a change log's source may write besides its events. Only the worker knows the transforms and the other workers.

use levada_connector_api::declare_extensions;
use serde::{Deserialize, Serialize};

declare_extensions! {
    /// Asks the worker what the source task may write now. The result changes when the last older worker has left the group.
    pub ReadMarking = "marking" {} -> Marking;
}

/// The records and marks that reach the topics of a source's rows. Each value allows what the earlier ones do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Marking {
    /// None, because its transforms change keys or route by value. A truncation then takes effect at once.
    Nothing,
    /// The marks of a refill and its end marker. The sinks of an older worker would misread an announcement.
    Refills,
    /// Announcements too.
    #[default]
    Announcements,
}
