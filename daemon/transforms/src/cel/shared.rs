//! What all transforms with an expression share: its errors under their key, and the handling of tombstones.

use levada_connector_api::{ConfigEnum, ConnectorError, config::KeyError};
use levada_expressions::{Dialect, Expression, ExpressionError, Kind};

/// `null.handling.mode`: what happens to a tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum NullHandling {
    Keep,
    Drop,
    Evaluate,
}

/// Compiles the expression of a key.
pub(crate) fn compile(
    key: &str,
    source: &str,
    dialect: Dialect,
    expected: Option<Kind>,
) -> Result<Expression, KeyError> {
    Expression::compile(source, dialect, expected).map_err(|error| {
        let hint = match dialect {
            Dialect::Cel => "",
            Dialect::Groovy | Dialect::JavaScript => {
                ". Levada runs only scripts that mean the same in CEL, such as value.op == 'u' && value.before.id == 2; \
                 rewrite this one in CEL and set language=cel"
            }
        };
        KeyError::invalid(key, source, &format!("{error}{hint}"))
    })
}

/// The error of one record, which `errors.tolerance` can skip.
pub(crate) fn record_error(key: &str, error: &ExpressionError) -> ConnectorError {
    ConnectorError::data(format!("the expression in {key} failed at {error}"))
}
