//! A sink that keeps each row of a CDC source's tables in a JSON file. It describes itself, so the CLI and the web UI show
//! its address and offer a verification.

use levada_connector_api::{
    Config, ConnectorConfig, ConnectorContext, ConnectorError, ConnectorInfo, ConnectorKind, Declaration, Result,
    SinkConnector, SinkRecord, SinkTask, SinkTaskContext, TopicPartition,
    serde_json::{self, Value as Json},
    verify::{Cell, Column, Effect, Kind, Layout, Row, TargetCheck},
};
use std::{
    fs::{self, File},
    io::Write,
    path::PathBuf,
    sync::Arc,
};

#[derive(ConnectorConfig)]
struct Keys {
    /// Directory that gets a folder for each topic.
    #[config(group = "Local files")]
    root: String,
}

#[derive(Default)]
pub(crate) struct Connector(Config);

impl SinkConnector for Connector {
    fn info(&self) -> ConnectorInfo {
        ConnectorInfo::new("example.Rows", ConnectorKind::Sink, env!("CARGO_PKG_VERSION"), Keys::config_def())
    }

    fn declare(&self, config: &Config) -> Declaration {
        let root = config.get("root");
        let mut declared =
            Declaration::default().with_local_path(root).with_address(root.map(|root| format!("rows:{root}")));
        declared.can_verify = Some(true);
        declared.rows.upserts_events = true;
        declared
    }

    fn verifier(&self, config: &Config) -> Result<Option<Box<dyn TargetCheck>>> {
        Ok(Some(Box::new(Files { root: Keys::parse(config)?.root.into() })))
    }

    fn start(&mut self, _context: ConnectorContext, config: Config) -> Result<()> {
        Keys::parse(&config)?;
        self.0 = config;
        Ok(())
    }

    fn task_configs(&self, _max_tasks: usize) -> Result<Vec<Config>> {
        Ok(vec![self.0.clone()])
    }

    fn task(&self) -> Box<dyn SinkTask> {
        Box::new(Files::default())
    }
}

/// The key of a change event, and the row after it, which is null for a delete. `None` for a tombstone.
fn change(record: &SinkRecord) -> Result<Option<(i64, Json)>> {
    if record.value.is_null() {
        return Ok(None);
    }

    let id = record.key.to_serde_json(record.key_schema.as_deref())["id"].as_i64();
    let after = record.value.to_serde_json(record.value_schema.as_deref()).get("after").cloned();
    id.zip(after)
        .map(Some)
        .ok_or_else(|| ConnectorError::fatal("expected a change event whose key is an integer named id"))
}

#[derive(Default)]
struct Files {
    root: PathBuf,
}

impl SinkTask for Files {
    fn start(&mut self, _context: Arc<dyn SinkTaskContext>, config: Config) -> Result<()> {
        self.root = Keys::parse(&config)?.root.into();
        Ok(())
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        for record in records {
            let Some((id, after)) = change(record)? else { continue };
            let folder = self.root.join(&*record.topic);
            fs::create_dir_all(&folder)?;

            // A verification may be reading, so a file is replaced whole, and that of a deleted row stays with a null.
            let partial = self.root.join(".partial");
            let mut file = File::create(&partial)?;
            file.write_all(after.to_string().as_bytes())?;
            file.sync_data()?;
            fs::rename(partial, folder.join(format!("{id}.json")))?;
            File::open(folder)?.sync_all()?;
        }
        Ok(())
    }

    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        Ok(consumed.iter().map(|(partition, offset)| (partition.clone(), *offset, String::new())).collect())
    }
}

impl TargetCheck for Files {
    fn project(&mut self, records: &[SinkRecord]) -> Result<Vec<(usize, Effect)>> {
        let mut effects = Vec::new();
        for (index, record) in records.iter().enumerate() {
            let Some((id, after)) = change(record)? else { continue };
            let columns = vec![Column::new("id", Kind::Number), Column::new("document", Kind::Json)];
            let layout = Arc::new(Layout::new(&*record.topic, columns, 1));

            let effect = if after.is_null() {
                Effect::Delete(layout, row(&[&id.into()]))
            } else {
                Effect::Write(layout, row(&[&id.into(), &after]))
            };
            effects.push((index, effect));
        }
        Ok(effects)
    }

    fn scan(&mut self, layout: &Layout, _page_rows: usize, each: &mut dyn FnMut(&Row) -> Result<()>) -> Result<()> {
        let folder = self.root.join(&layout.table);
        if !folder.exists() {
            return Ok(());
        }

        for entry in fs::read_dir(folder)? {
            let document: Json = serde_json::from_slice(&fs::read(entry?.path())?)?;
            if !document.is_null() {
                each(&row(&[&document["id"], &document]))?;
            }
        }
        Ok(())
    }
}

fn row(values: &[&Json]) -> Row {
    let mut row = Row::default();
    for value in values {
        row.push(Cell::Text(value.to_string().as_bytes()));
    }
    row
}
