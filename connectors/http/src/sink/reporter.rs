//! Confluent's reporter: one record in a result or error topic for each record that was sent. Pure.

use bytes::Bytes;
use levada_connector_api::{ConnectorError, OutputRecord, OutputTopic, RawHeader, SinkRecord, Str};
use levada_http::HttpResponse;

/// Bytes of a response that are reported. As a JSON string they still fit a topic with the default limit.
pub(super) const MAX_RESPONSE_BYTES: usize = 128 * 1024;
/// Bytes of a payload or a response in a header.
const MAX_HEADER_BYTES: usize = 32 * 1024;

/// The final response to a request, without secrets.
#[derive(Debug)]
pub(super) struct Outcome {
    /// Indexes of the request's records in their batch.
    pub records: Vec<usize>,
    pub url: String,
    pub response: HttpResponse,
    pub is_success: bool,
}

/// A topic, and how its keys and values are written.
#[derive(Clone, Debug)]
pub(crate) struct ReportTopic {
    pub topic: OutputTopic,
    pub json_key: bool,
    pub json_value: bool,
}

/// The topics that outcomes are reported to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reporter {
    pub results: Option<ReportTopic>,
    pub errors: Option<ReportTopic>,
    /// Whether the value of an error record is the response's body instead of a description.
    pub errors_as_response: bool,
}

/// Reports that the log has not acknowledged yet.
#[derive(Debug, Default)]
pub(super) struct Reports {
    pub results: Vec<OutputRecord>,
    pub errors: Vec<OutputRecord>,
}

impl Reporter {
    pub(super) fn is_enabled(&self) -> bool {
        self.results.is_some() || self.errors.is_some()
    }

    /// Adds the reports for successful requests and for `rejected` records, of which some may have a response.
    pub(super) fn add(
        &self,
        reports: &mut Reports,
        records: &[SinkRecord],
        outcomes: &[Outcome],
        rejected: &[(usize, ConnectorError)],
    ) {
        if let Some(topic) = &self.results {
            for outcome in outcomes.iter().filter(|outcome| outcome.is_success) {
                let value = encode(&String::from_utf8_lossy(&outcome.response.body), topic.json_value);
                let sent = outcome.records.iter().filter_map(|index| records.get(*index));
                reports.results.extend(sent.map(|record| topic.report(record, value.clone(), Some(outcome))));
            }
        }
        let Some(topic) = &self.errors else { return };
        for (index, error) in rejected {
            let Some(record) = records.get(*index) else { continue };
            let outcome = outcomes.iter().find(|outcome| !outcome.is_success && outcome.records.contains(index));
            let body = outcome.map(|outcome| String::from_utf8_lossy(&outcome.response.body));
            let text = body.as_deref().filter(|_| self.errors_as_response).unwrap_or(&error.message);
            let mut report = topic.report(record, encode(text, topic.json_value), outcome);
            report.headers.push(header("error_message", &error.message));
            report.headers.push(header("payload", &record.value.to_text(record.value_schema.as_deref())));
            report.headers.extend(body.map(|body| header("response_content", &body)));
            reports.errors.push(report);
        }
    }
}

impl ReportTopic {
    fn report(&self, record: &SinkRecord, value: Bytes, outcome: Option<&Outcome>) -> OutputRecord {
        let mut headers = vec![
            header("input_record_offset", &record.offset.to_string()),
            header("input_record_timestamp", &record.timestamp.to_string()),
            header("input_record_partition", &record.partition.to_string()),
            header("input_record_topic", record.original_topic()),
        ];
        if let Some(Outcome { url, response, .. }) = outcome {
            headers.push(header("status_code", response.status.as_str()));
            headers.push(header("reason_phrase", response.status.canonical_reason().unwrap_or_default()));
            headers.push(header("url", url));
            headers.extend(response.cut.then(|| header("response_truncated", "true")));
        }
        let key =
            (!record.key.is_null()).then(|| encode(&record.key.to_text(record.key_schema.as_deref()), self.json_key));
        OutputRecord { key, value: Some(value), headers }
    }
}

fn encode(text: &str, as_json: bool) -> Bytes {
    if as_json { serde_json::Value::from(text).to_string().into() } else { Bytes::copy_from_slice(text.as_bytes()) }
}

fn header(name: &'static str, value: &str) -> RawHeader {
    let end = (0..=value.len().min(MAX_HEADER_BYTES)).rfind(|at| value.is_char_boundary(*at)).unwrap_or(0);
    RawHeader { key: Str::from_static(name), value: Some(Bytes::copy_from_slice(&value.as_bytes()[..end])) }
}
