//! `ExtractChangedRecordState`: lists the changed and the unchanged columns of an update in headers.

use super::envelope::{envelope, nested};
use crate::{
    ConnectRecord, Part, Plugin,
    unavailable::{self, Placeholder},
};
use levada_connector_api::{ConnectorConfig, Header, Result, Schema, SchemaType, Struct, Value, config::KeyError};
use std::sync::Arc;

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// The header that lists the columns whose values changed.
    #[config(key = "header.changed.name")]
    changed: Option<String>,
    /// The header that lists the columns whose values did not change.
    #[config(key = "header.unchanged.name")]
    unchanged: Option<String>,
}

/// Headers without their values, each with whether it lists the changed columns.
pub(super) struct ExtractChangedRecordState(Vec<(Header, bool)>, Arc<Placeholder>);

impl Plugin for ExtractChangedRecordState {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        let header = |(name, changed): (Option<String>, bool)| {
            let name = name.filter(|name| !name.is_empty())?;
            let schema = Schema::array(Arc::new(Schema::new(SchemaType::String).optional())).optional().named(&name);
            Some((Header { key: name.into(), schema: Some(Arc::new(schema)), value: Value::Null }, changed))
        };
        Ok(Self(
            [(config.changed, true), (config.unchanged, false)].into_iter().filter_map(header).collect(),
            Arc::default(),
        ))
    }

    fn set_placeholder(&mut self, placeholder: &Arc<Placeholder>) {
        self.1 = Arc::clone(placeholder);
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        for (header, changed) in &self.0 {
            let Some(event) = envelope(&record) else { break };
            let rows = nested(event, "before").zip(nested(event, "after"));
            let listed = unavailable::listed(&record);
            let is_unavailable = |name: &str, value: &Value| self.1.is(value) || listed.contains(&name);
            let names =
                rows.map(|(before, after)| columns(before, after, *changed, is_unavailable)).unwrap_or_default();
            record.headers_mut().push(Header { value: Value::Array(names), ..header.clone() });
        }
        Ok(Some(record))
    }
}

/// A value is unavailable only because it did not change.
fn columns(
    before: &Struct,
    after: &Struct,
    changed: bool,
    is_unavailable: impl Fn(&str, &Value) -> bool,
) -> Vec<Value> {
    let same_layout = Arc::ptr_eq(&before.schema, &after.schema);
    let mut names = Vec::new();
    for (index, (field, new)) in after.schema.fields.iter().zip(&after.values).enumerate() {
        let index = if same_layout { Some(index) } else { before.schema.field(&field.name).map(|(index, _)| index) };
        let old = index.and_then(|index| before.values.get(index));
        if (old.is_none_or(|old| differs(old, new)) && !is_unavailable(&field.name, new)) == changed {
            names.push(Value::string(field.name.as_str()));
        }
    }
    names
}

/// As in Java, NaN equals itself.
fn differs(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::Float32(old), Value::Float32(new)) => old.to_bits() != new.to_bits(),
        (Value::Float64(old), Value::Float64(new)) => old.to_bits() != new.to_bits(),
        _ => old != new,
    }
}
