//! Asks the first task of a sink with `preset=changes` to create the tables that have no row yet.
//!
//! A made-up event of each table passes the preset's transform, so the task gets the schemas of a real one. A user's
//! transform may depend on values or have side effects, so a sink that has one gets no request.

use super::SinkTaskSpec;
use crate::task::{Overlapped, SharedTaskState};
use levada_connector_api::{Preset, Schema, SchemaType, SinkRecord, SinkTask, Value, extension::Extension};
use levada_env::Instant;
use levada_table_sync::{CreateEmptyTables, RowSchemas};
use levada_transforms::Transform;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The time between two checks for new tables.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a request that has created no table.
const RETRY: Duration = Duration::from_secs(15);

/// The state of a task that may take such requests.
pub(super) struct EmptyTables {
    /// The tables that need no further request, by topic, as their sources have described them.
    settled: BTreeMap<String, RowSchemas>,
    /// The tables that the last request has left. `None` before the first one, which shows whether the task takes any.
    unsettled: Option<BTreeMap<String, RowSchemas>>,
    check_at: Instant,
    retry_at: Instant,
}

impl EmptyTables {
    pub(super) fn of(spec: &SinkTaskSpec) -> Option<Self> {
        let has_only_preset = matches!(&spec.transforms[..], [only] if only.class().ends_with("ChangeRows"));
        if spec.options.preset != Some(Preset::Changes) || !has_only_preset || spec.id.task != 0 {
            return None;
        }

        let now = Instant::now();
        Some(Self { settled: BTreeMap::new(), unsettled: None, check_at: now, retry_at: now })
    }

    /// Makes a request if one is due. Returns false if the task takes none.
    pub(super) fn request<R: Send + 'static>(
        &mut self,
        shared: &SharedTaskState,
        spec: &mut SinkTaskSpec,
        task: &mut Overlapped<dyn SinkTask, R>,
    ) -> bool {
        let now = Instant::now();
        if now < self.check_at {
            return true;
        }
        self.check_at = now + CHECK_INTERVAL / 2;

        let mut wanted = shared.runtime.notes.empty_tables(&shared.id);
        self.settled.retain(|topic, settled| wanted.get(topic) == Some(settled));
        wanted.retain(|topic, _| !self.settled.contains_key(topic) && spec.options.consumer.selects(topic));

        // A table that is no longer wanted also needs a request, which ends its report.
        if self.unsettled.as_ref() == Some(&wanted) && (wanted.is_empty() || now < self.retry_at) {
            return true;
        }

        let Some(transform) = spec.transforms.first_mut() else { return false };
        let mut tables = BTreeMap::new();
        for (topic, schemas) in &wanted {
            tables.extend(transformed(&mut **transform, topic, schemas).map(|row| (topic.clone(), row)));
        }

        let request = CreateEmptyTables { tables };
        let done = match task.call("extension", |task| request.call(|name, request| task.extension(name, request))) {
            Ok(Some(done)) => done,
            Ok(None) => return false,
            Err(error) => {
                tracing::warn!(connector = %shared.id.connector, %error, "could not create empty tables; retrying");
                Vec::new()
            }
        };

        self.retry_at = if done.is_empty() { Instant::now() + RETRY } else { now };
        self.settled.extend(done.iter().filter_map(|topic| wanted.remove_entry(topic)));
        self.unsettled = Some(wanted);
        true
    }
}

/// The schemas of a table's rows after the transform. `None` if that rejects or drops its events.
fn transformed(transform: &mut dyn Transform<SinkRecord>, topic: &str, schemas: &RowSchemas) -> Option<RowSchemas> {
    let mut record = schemas.record(topic);
    let row = record.value_schema.take()?;

    let fields = [("before", Arc::clone(&row)), ("after", row), ("op", Arc::new(Schema::new(SchemaType::String)))];
    let envelope = Arc::new(Schema::structure(fields).named(format!("{topic}.Envelope")));
    record.value = Value::structure(Arc::clone(&envelope), vec![Value::Null, record.value, Value::string("r")]);
    record.value_schema = Some(envelope);

    let record = transform.apply(record).ok()??;
    Some(RowSchemas::new(record.value_schema.as_deref()?, record.key_schema.as_deref()))
}
