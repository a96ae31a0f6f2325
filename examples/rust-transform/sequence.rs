//! A transform library: `example.Sequence` numbers the records of a task in a header.

use levada_connector_api::{
    Config, ConnectorConfig, Header, Result, Str, Value,
    transform::{Record, Transform, TransformInfo},
};

#[derive(ConnectorConfig)]
struct Keys {
    /// The name of the header.
    #[config(default = "sequence", non_empty)]
    header: String,
}

struct Sequence {
    header: Str,
    count: i64,
}

impl Transform for Sequence {
    fn info() -> TransformInfo {
        TransformInfo::new("example.Sequence", "1.0", Keys::config_def())
    }

    fn new(config: &Config) -> Result<Self> {
        Ok(Self { header: Keys::parse(config)?.header.into(), count: 0 })
    }

    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        self.count += 1;
        record.headers.push(Header { key: self.header.clone(), schema: None, value: Value::Int64(self.count) });
        Ok(Some(record))
    }
}

levada_connector_api::export_transforms!(Sequence);
