//! Compatibility levels, and the problems that make a schema incompatible.

use std::fmt;

/// Maximum problems that one comparison reports (invariant 9).
pub(crate) const MAX_PROBLEMS: usize = 100;
const TOO_COMPLEX: &str = "SCHEMA_TOO_COMPLEX";

/// The compatibility that a new schema must have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Level {
    /// No check is made.
    None,
    /// The new schema can read data written with the latest version.
    #[default]
    Backward,
    /// The new schema can read data written with any earlier version.
    BackwardTransitive,
    /// The latest version can read data written with the new schema.
    Forward,
    /// All earlier versions can read data written with the new schema.
    ForwardTransitive,
    /// Backward and forward compatible with the latest version.
    Full,
    /// Backward and forward compatible with all versions.
    FullTransitive,
}

impl Level {
    const ALL: [(Self, &'static str); 7] = [
        (Self::None, "NONE"),
        (Self::Backward, "BACKWARD"),
        (Self::BackwardTransitive, "BACKWARD_TRANSITIVE"),
        (Self::Forward, "FORWARD"),
        (Self::ForwardTransitive, "FORWARD_TRANSITIVE"),
        (Self::Full, "FULL"),
        (Self::FullTransitive, "FULL_TRANSITIVE"),
    ];

    /// The name in requests.
    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|(level, _)| *level == self).map_or("NONE", |(_, name)| name)
    }

    /// The level of that name, in any case.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, known)| known.eq_ignore_ascii_case(name)).map(|(level, _)| *level)
    }

    /// Whether all versions are compared, rather than only the latest.
    pub(crate) fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }

    pub(crate) fn reads_old(self) -> bool {
        matches!(self, Self::Backward | Self::BackwardTransitive | Self::Full | Self::FullTransitive)
    }

    pub(crate) fn is_read_by_old(self) -> bool {
        matches!(self, Self::Forward | Self::ForwardTransitive | Self::Full | Self::FullTransitive)
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// One reason why a schema can't read the data of another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    /// Confluent's name of the kind.
    pub kind: &'static str,
    /// The location in the reader's schema.
    pub path: String,
    /// A description for users.
    pub text: String,
    /// Whether the old schema is the reader. `text` always calls the reader the new schema.
    pub by_old: bool,
}

impl Problem {
    pub(crate) fn new(kind: &'static str, path: &str, text: impl Into<String>) -> Self {
        Self { kind, path: path.to_owned(), text: text.into(), by_old: false }
    }

    /// The comparison has reached its limit of depth or steps.
    pub(crate) fn too_complex(path: &str) -> Self {
        Self::new(TOO_COMPLEX, path, "the schemas are too large to compare: set the subject's compatibility to NONE")
    }

    pub(crate) fn is_too_complex(&self) -> bool {
        self.kind == TOO_COMPLEX
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, path, text, .. } = self;
        let reader = if self.by_old { "when the old schema reads new data, " } else { "" };
        write!(f, "{{errorType:'{kind}', description:'{reader}at path '{path}' {text}'}}")
    }
}
