//! Separates the errors that say something about a table or a key from those that only interrupt a run. Pure.

use levada_connector_api::{ConnectorError, ErrorKind};

/// Whether a later run may succeed. The error of a plugin process that has ended is fatal, because its check cannot be
/// used again, but its cause is retriable.
pub(crate) fn is_transient(error: &ConnectorError) -> bool {
    let cause = error.source.as_ref().and_then(|cause| cause.downcast_ref::<ConnectorError>());
    error.kind == ErrorKind::Retriable || cause.is_some_and(|cause| cause.kind == ErrorKind::Retriable)
}

/// Turns a lasting error into a configuration error, which makes a table not verifiable.
pub(crate) fn unverifiable_unless_transient(error: ConnectorError) -> ConnectorError {
    if is_transient(&error) { error } else { ConnectorError::config(error.message) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_plugin_process_does_not_make_a_table_unverifiable() {
        let killed = ConnectorError::retries_used_up("it was killed", ConnectorError::retriable("start it again"));
        assert!(is_transient(&killed));

        for (error, expected) in [
            (killed, ErrorKind::Fatal),
            (ConnectorError::retriable("the connection was lost"), ErrorKind::Retriable),
            (ConnectorError::data("a file is not valid Parquet"), ErrorKind::Config),
            (ConnectorError::fatal("a file is missing").caused_by(ConnectorError::data("gone")), ErrorKind::Config),
        ] {
            assert_eq!(unverifiable_unless_transient(error).kind, expected);
        }
    }
}
