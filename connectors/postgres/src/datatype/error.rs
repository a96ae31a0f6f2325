//! The error for a value that cannot be decoded.

/// A value is not valid for its type. The error never contains the value, which may be sensitive.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the value is not {expected}")]
pub(crate) struct DecodeError {
    expected: &'static str,
}

impl DecodeError {
    /// The value is not a valid `expected`.
    pub(crate) fn new(expected: &'static str) -> Self {
        Self { expected }
    }
}
