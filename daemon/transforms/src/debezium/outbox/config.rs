//! The keys of the outbox `EventRouter`.

use super::expand::{EmptyArrays, Nulls};
use crate::debezium::names::NameAdjustment;
use levada_connector_api::{ConfigEnum, ConnectorConfig, config::KeyError};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(super) enum OnUpdate {
    Warn,
    Error,
    Fatal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
enum OnMissing {
    Error,
    Ignore,
}

#[derive(Debug, ConnectorConfig)]
pub(in crate::debezium) struct Config {
    /// The column with the event's ID, which becomes the header `id`.
    #[config(key = "table.field.event.id", default = "id")]
    pub(super) id: String,
    /// The column that becomes the record key.
    #[config(key = "table.field.event.key", default = "aggregateid")]
    pub(super) key: String,
    /// The column that becomes the record value.
    #[config(key = "table.field.event.payload", default = "payload")]
    pub(super) payload: String,
    /// A timestamp column that becomes the record timestamp. By default, it is the time at which the change was captured.
    #[config(key = "table.field.event.timestamp")]
    pub(super) timestamp: Option<String>,
    /// An integer column that becomes the version of the value's schema, if columns are placed in the envelope.
    #[config(key = "table.field.event.schema.version", importance = "low")]
    pub(super) schema_version: Option<String>,
    /// Has no effect, as in Debezium. Use table.fields.additional.placement to emit the event's type.
    #[config(key = "table.field.event.type", default = "type", importance = "low")]
    _type: String,
    /// More columns to emit, each as `COLUMN:PLACE[:ALIAS]`, where the place is `header`, `envelope` or `partition`.
    #[config(key = "table.fields.additional.placement", default = "")]
    placements: Vec<String>,
    /// Whether it is an error if a column listed in `table.fields.additional.placement` does not exist.
    #[config(key = "table.field.additional.missing", default = "error", importance = "low")]
    on_missing: OnMissing,
    /// The older form of table.field.additional.missing: false means ignore.
    #[config(key = "table.fields.additional.error.on.missing", default = "true", importance = "low")]
    error_on_missing: bool,
    /// Whether a payload that is a JSON object or array becomes structured data. Otherwise it stays a string.
    #[config(key = "table.expand.json.payload", default = "false")]
    pub(super) expand: bool,
    /// Whether null members of an expanded payload are omitted, or kept as optional bytes.
    #[config(key = "table.json.payload.null.behavior", default = "ignore", importance = "low")]
    pub(super) nulls: Nulls,
    /// Whether empty arrays of an expanded payload are omitted, or kept as arrays of strings.
    #[config(key = "table.json.payload.empty.array.behavior", default = "ignore", importance = "low")]
    pub(super) empty_arrays: EmptyArrays,
    /// How the field names of an expanded payload are adjusted for Avro.
    #[config(key = "field.name.adjustment.mode", default = "none", importance = "low")]
    pub(super) field_names: NameAdjustment,
    /// How to handle an update of the outbox table: `warn` and `error` drop the event and log it at that level, and
    /// `fatal` fails.
    #[config(key = "table.op.invalid.behavior", default = "warn")]
    pub(super) on_update: OnUpdate,
    /// The column that determines the topic.
    #[config(key = "route.by.field", default = "aggregatetype", importance = "high")]
    pub(super) route: String,
    /// A regular expression that is applied to the value of the `route.by.field` column. A value that does not match is
    /// used as the topic name unchanged.
    #[config(key = "route.topic.regex", default = "(?<routedByValue>.*)")]
    pub(super) regex: String,
    /// The destination topic name, which may refer to capture groups of `route.topic.regex`.
    #[config(key = "route.topic.replacement", default = "outbox.event.${routedByValue}", importance = "high")]
    pub(super) replacement: String,
    /// Whether a null or blank payload becomes a tombstone.
    #[config(key = "route.tombstone.on.empty.payload", default = "false")]
    pub(super) tombstone_on_empty: bool,
    /// Has no effect: Levada creates no tracing spans.
    #[config(key = "tracing.span.context.field", default = "tracingspancontext", importance = "low")]
    _span_field: String,
    /// Has no effect.
    #[config(key = "tracing.operation.name", default = "debezium-read", importance = "low")]
    _span_name: String,
    /// Has no effect.
    #[config(key = "tracing.with.context.field.only", default = "false", importance = "low")]
    _span_required: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Header,
    Envelope,
    Partition,
}

/// An item of `table.fields.additional.placement`.
pub(super) struct Placement {
    pub(super) column: String,
    pub(super) place: Place,
    pub(super) alias: String,
}

impl Config {
    pub(super) fn ignores_missing(&self) -> bool {
        self.on_missing == OnMissing::Ignore || !self.error_on_missing
    }

    pub(super) fn placements(&self) -> Result<Vec<Placement>, KeyError> {
        let parse = |item: &str| {
            let parts: Vec<_> = item.split(':').map(str::trim).collect();
            let ([column @ alias, place] | [column, place, alias]) = parts[..] else { return None };
            let place = match place.to_ascii_lowercase().as_str() {
                "header" => Place::Header,
                "envelope" => Place::Envelope,
                "partition" => Place::Partition,
                _ => return None,
            };
            (!parts.contains(&"")).then(|| Placement { column: column.to_owned(), place, alias: alias.to_owned() })
        };
        let reason = "write COLUMN:PLACE or COLUMN:PLACE:ALIAS, where PLACE is header, envelope or partition";
        let invalid = |item: &str| KeyError::invalid("table.fields.additional.placement", item, reason);
        self.placements.iter().map(|item| parse(item).ok_or_else(|| invalid(item))).collect()
    }
}
