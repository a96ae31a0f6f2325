//! What a history stores about the events that have had no announcement.

use crate::{change::earlier_files::EarlierFiles, table::identity::Table};
use levada_table_format::{is_default, records::EarlierEvents};
use serde::{Deserialize, Serialize};

/// What a history knows about its unannounced events. It is the stored format of releases up to 0.6.0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Unannounced {
    /// Whether some of them have another key or other types.
    #[serde(rename = "levada_redefined", skip_serializing_if = "is_default")]
    pub(crate) is_redefined: bool,
    /// Whether those are known to differ only in their types.
    #[serde(rename = "levada_only_retyped", skip_serializing_if = "is_default")]
    pub(super) is_only_retyped: bool,
    #[serde(rename = "earlier", skip_serializing_if = "is_default")]
    pub(super) files: EarlierFiles,
}

impl Unannounced {
    /// Notes that a query must skip the events before the last truncation.
    pub(super) fn redefine(&mut self, keeps_key: bool) {
        self.is_only_retyped = keeps_key && (self.is_only_retyped || !self.is_redefined);
        self.is_redefined = true;
    }
}

/// A table as its unannounced events have it, from its first change until that is announced. It is a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Previous {
    pub(super) table: Table,
    pub(super) earlier: EarlierEvents,
}
