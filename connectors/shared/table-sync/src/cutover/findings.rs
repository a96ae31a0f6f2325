//! What a comparison of two inventories returns.

use super::inventory::{Name, Object, ObjectKind, Position};
use levada_connector_api::Diagnostic;
use serde::{Deserialize, Serialize};

pub(super) const MISSING: &str = "the target lacks it";
pub(super) const EXTRA: &str = "only the target has it";
pub(super) const CHANGED: &str = "it is defined differently in the target";
pub(super) const RECREATE: &str = "to correct that, create the table again as in the source, with its rows";
pub(super) const MISNAMED: &str = "it has another name in the target";

/// A difference that a user can accept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Finding {
    /// The kind of the object.
    pub kind: ObjectKind,
    /// Its qualified name.
    pub object: String,
    /// How the target differs.
    pub message: String,
    /// The statements that correct the target, if they are known. Those that need a decision are comments.
    pub sql: Option<String>,
}

/// How to set a sequence of the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SequenceValue {
    /// As its counterpart in the source.
    Position(Name, Position),
    /// As its counterpart in the source, unless it has handed out later values, which rows outside the mirror may have.
    AtLeast(Name, Position),
    /// Past the values of this table's column, because it has no counterpart.
    PastColumn(Name, (Name, String)),
}

/// The result of [`super::compare`].
#[derive(Debug, Default)]
pub struct Comparison {
    /// The differences, in the order in which their statements have to run.
    pub findings: Vec<Finding>,
    /// The differences that fail no check.
    pub notes: Vec<Finding>,
    /// The sequences to set.
    pub values: Vec<SequenceValue>,
    /// What no user can accept.
    pub obstacles: Vec<Diagnostic>,
}

impl Finding {
    pub(super) fn new(object: &Object, message: impl Into<String>, sql: Option<String>) -> Self {
        Self { kind: object.kind, object: object.path(), message: message.into(), sql }
    }

    /// Turns its statements into comments, and says why.
    pub(super) fn withheld(mut self, reason: &str) -> Self {
        if let Some(sql) = &mut self.sql {
            // Either character ends a comment, and a name can have both.
            *sql = format!("-- {}", sql.replace('\n', "\n-- ").replace('\r', "\r-- "));
            self.message = format!("{}; {reason}", self.message);
        }
        self
    }
}

/// Completes the `start` of a statement that renames an object.
pub(super) fn rename_sql(start: &str, name: &str) -> String {
    format!("{start} \"{}\";", name.replace('"', "\"\""))
}
