//! The one place that translates Kafka errors to [`BusError`](crate::BusError).

use crate::BusError;
use levada_client::{ClientError, TransportError};
use levada_kafka_wire::ErrorCode;

/// Converts the client error of a failed `action` to a bus error.
pub(crate) fn bus_error(action: impl Into<String>, error: ClientError) -> BusError {
    let action = action.into();
    match error {
        error if error.is_fenced() => BusError::Fenced { cause: error.to_string() },
        ClientError::Revoked => BusError::Revoked,
        ClientError::UnknownTopic { topic } => BusError::UnknownTopic { topic },
        ClientError::UnknownPartition { topic, partition } => BusError::UnknownPartition { topic, partition },
        ClientError::RecordTooLarge { topic, size, limit } => BusError::RecordTooLarge { topic, size, limit },
        ClientError::Transport(TransportError::Closed) => BusError::Closed,
        ClientError::Timeout { after, .. } => BusError::Timeout { action, after },
        ClientError::Refused { code: ErrorCode::RebalanceInProgress, .. } => {
            BusError::Retriable { action, cause: "the group is rebalancing".to_owned() }
        }
        ClientError::Refused {
            code: code @ (ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration | ErrorCode::FencedInstanceId),
            subject,
            ..
        } => BusError::NotMember { subject, cause: code.name() },
        ClientError::Refused { code, message, .. } if !code.is_retriable() => {
            let detail = message.unwrap_or_else(|| code.message().to_owned());
            BusError::Rejected { action, code: code.name(), detail: format!(": {detail}") }
        }
        error @ ClientError::PastEnd { .. } => {
            let detail = format!(
                ": {error}; the topic was recreated or has lost records. To read what it has now, stop the \
                 connector, delete its offsets by DELETE /connectors/NAME/offsets (or set them by PATCH) and resume it"
            );
            BusError::Rejected { action, code: "OFFSET_OUT_OF_RANGE", detail }
        }
        error if error.is_retriable() => BusError::Retriable { action, cause: error.to_string() },
        error => BusError::Rejected { action, code: "ClientError", detail: format!(": {error}") },
    }
}

/// Converts the error of a producer that could not start.
pub(super) fn start_error(error: ClientError) -> BusError {
    let action = "start of the producer".to_owned();
    match error {
        // No transaction has begun yet, so the cluster lacks the protocol.
        ClientError::Transaction(_) | ClientError::Transport(TransportError::Unsupported { .. }) => {
            BusError::Rejected { action, code: ErrorCode::UnsupportedVersion.name(), detail: format!(": {error}") }
        }
        error => bus_error(action, error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_of_the_coordinator_does_not_rule_out_transactions() {
        let fault =
            ClientError::Refused { subject: "id".to_owned(), code: ErrorCode::UnknownServerError, message: None };
        assert!(!start_error(fault).rules_out_transactions());
        assert!(start_error(ClientError::Transaction("the cluster is too old")).rules_out_transactions());
    }

    #[test]
    fn distinguishes_a_lost_membership_from_a_rebalance() {
        let rejected = |code| ClientError::Refused { subject: "g".to_owned(), code, message: None };
        assert!(matches!(bus_error("commit", rejected(ErrorCode::UnknownMemberId)), BusError::NotMember { .. }));
        assert!(bus_error("commit", rejected(ErrorCode::RebalanceInProgress)).is_retriable());
        assert!(!bus_error("produce", rejected(ErrorCode::MessageTooLarge)).is_retriable());
    }
}
