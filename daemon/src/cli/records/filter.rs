//! `consume --filter`: a CEL condition over records, with the variables of `CelFilter`.

use super::decode::Field;
use crate::cli::{CliError, output::say};
use levada_converters::display::Selection;
use levada_kafka_wire::records::Record;
use levada_rest::admin::RecordFilter;
use levada_telemetry::plural::counted;

/// A compiled condition. It reports the records that it could not evaluate, which do not match.
pub(super) struct Filter {
    condition: RecordFilter,
    failures: u64,
}

impl Filter {
    pub(super) fn compile(expression: &str) -> Result<Self, CliError> {
        let condition =
            RecordFilter::compile(expression).map_err(|error| CliError::config(format!("--filter: {error}")))?;
        Ok(Self { condition, failures: 0 })
    }

    pub(super) fn matches(
        &mut self,
        topic: &str,
        partition: i32,
        record: &Record,
        key: Option<&Field<'_, '_>>,
        value: Option<&Field<'_, '_>>,
    ) -> bool {
        let key_operand = |selection: &Selection| key.map(|key| key.operand(selection));
        let value_operand = |selection: &Selection| value.map(|value| value.operand(selection));

        self.condition.matches(topic, partition, record, key_operand, value_operand).unwrap_or_else(|error| {
            // A tombstone has no fields. In any other record, a missing one may be a typo.
            if let Some(value) = value {
                if self.failures == 0 {
                    let is_string = value.operand(&Selection::All).is_string();
                    let hint = if is_string { "; the value is not a JSON object, see --values-as" } else { "" };
                    say(&format!("--filter skips {topic}/{partition}@{}: {error}{hint}", record.offset));
                }
                self.failures += 1;
            }
            false
        })
    }

    /// Reports how many records were skipped, if there were more than the first, which was already reported.
    pub(super) fn finish(self) {
        if self.failures > 1 {
            say(&format!("--filter could not be evaluated for {}", counted(self.failures, "record", "records")));
        }
    }
}
