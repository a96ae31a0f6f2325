//! Turns a sink's folders into its script, for the present, a moment (invariant 22) or the past (invariant 25).

use crate::{
    monitor::Monitor,
    pipeline::Chain,
    views::{Contents, Subject, TopicFolder, ViewScript},
};
use levada_bus::BoxFuture;
use levada_connect::{config_provider::Resolved, herder::HerderError, plugin::Factory, sink_task::SinkTaskOptions};
use levada_connector_api::{
    Config,
    inventory::{Pin, PinRequest, TopicEnd},
};
use levada_status::time::{MomentTable, Proof, SinkMoment, TablePeriods};
use levada_table_format::FileFormat;
use levada_views::{Extent, FolderFormat, LogQuery, Past};
use std::collections::BTreeMap;

/// The tables of one call to the sink. It may have to load each of them within `plugin.call.timeout.ms`.
const TABLES_PER_CALL: usize = 256;

/// The folders of a sink that DuckDB can read, with the definitions of their tables.
pub struct SinkViews {
    pub(super) location: String,
    pub(super) format: FolderFormat,
    pub(super) folders: Vec<TopicFolder>,
    pub(super) unites_schemas: bool,
}

impl SinkViews {
    /// With `unites_schemas`, the tables of one name also get a view of all schemas.
    pub fn uniting_schemas(self, unites_schemas: bool) -> Self {
        Self { unites_schemas, ..self }
    }

    /// Only the view of the table, or else of the topic, with this name.
    pub fn only(mut self, name: &str) -> Self {
        self.folders.retain(|folder| folder.table.as_ref().unwrap_or(&folder.topic) == name);
        self
    }

    /// The views that read whatever the sink has written.
    pub fn latest(self) -> ViewScript {
        self.script(Subject::Present)
    }

    /// The views of the versions of each row, or of the deleted rows too. `periods` are by topic.
    pub fn past(mut self, past: Past, periods: &BTreeMap<String, TablePeriods>) -> ViewScript {
        for folder in self.folders.iter_mut().filter(|folder| folder.path.is_some()) {
            let whole_since_ms = periods.get(&folder.topic).map_or(Ok(None), TablePeriods::whole_since_ms);

            match (changes_of(folder, self.format, past), whole_since_ms) {
                (Ok(table), Ok(since_ms)) => {
                    if let Some(since_ms) = since_ms {
                        table.begin_at(since_ms);
                    }
                    folder.past = Some(past);
                }
                (Err(reason), _) => folder.extent = Err(reason.to_owned()),
                (_, Err(reason)) => folder.extent = Err(reason.to_string()),
            }
        }
        self.script(Subject::Past(past))
    }

    /// The views of the rows at a time. `periods` are by topic, and must be newer than the definitions, so that they know of
    /// each migration in them.
    pub fn at(mut self, time_ms: i64, mut periods: BTreeMap<String, TablePeriods>) -> ViewScript {
        let as_of = |proof, nearest_ms| Past::AsOf { time_ms, proof, nearest_ms };

        let mut readable = Vec::new();
        for folder in self.folders.iter_mut().filter(|folder| folder.path.is_some()) {
            let mut own = periods.remove(&folder.topic).unwrap_or_default();

            match changes_of(folder, self.format, as_of(Proof::Recorded, None)) {
                Ok(table) => {
                    table.restrict(&mut own);
                    let doubt = table.doubt_at(time_ms);
                    readable.push((folder, own, doubt));
                }
                Err(reason) => folder.extent = Err(reason.to_owned()),
            }
        }

        let nearest_ms = TablePeriods::nearest(readable.iter().map(|(_, own, _)| own), time_ms);
        for (folder, own, doubt) in readable {
            match own.at(time_ms) {
                Ok(proof) => folder.past = Some(as_of(proof, nearest_ms)),
                Err(reason) => folder.extent = Err(doubt.unwrap_or_else(|| reason.to_string())),
            }
        }
        self.script(Subject::Past(as_of(Proof::Recorded, nearest_ms.filter(|nearest_ms| *nearest_ms != time_ms))))
    }

    fn script(self, subject: Subject<'_>) -> ViewScript {
        ViewScript::of(self.location, self.format, &self.folders, subject, self.unites_schemas)
    }

    /// The views that show a moment. It has to be newer than the definitions, so that it knows of each migration in them.
    pub fn pinned<'a>(
        mut self,
        monitor: &'a Monitor,
        moment: &'a SinkMoment,
    ) -> BoxFuture<'a, Result<ViewScript, HerderError>> {
        Box::pin(async move {
            let name = &moment.sink;
            let sink = monitor.profiles.current(name).await.ok_or_else(|| HerderError::connector_not_found(name))?;
            let chain = Chain::of(&sink);

            let tables: BTreeMap<_, _> = moment.tables.iter().filter_map(|it| Some((it.topic.as_ref()?, it))).collect();
            let mut in_step = Vec::new();
            for folder in self.folders.iter_mut().filter(|folder| folder.path.is_some()) {
                match topic_end(folder, tables.get(&folder.topic).copied(), &chain) {
                    Ok(end) => in_step.push((folder, end)),
                    Err(reason) => folder.extent = Err(reason.to_owned()),
                }
            }

            let committed = monitor.herder.bus.group_offsets(&SinkTaskOptions::group(name, &sink.stored)).await?;
            for chunk in in_step.chunks_mut(TABLES_PER_CALL) {
                let ends = chunk.iter().map(|(_, end)| end.clone()).collect();
                let request = PinRequest { ends, snapshot_ms: moment.snapshot_time_ms, committed: committed.clone() };

                let mut pins = read_pins(monitor, name, request).await?.into_iter();
                for (folder, _) in chunk {
                    apply(folder, pins.next());
                }
            }
            Ok(self.script(Subject::Moment(moment)))
        })
    }
}

/// The table whose changes a folder has, or why those cannot show the `past`.
fn changes_of(folder: &mut TopicFolder, format: FolderFormat, past: Past) -> Result<&mut LogQuery, &'static str> {
    match &mut folder.contents {
        _ if format == FolderFormat::Files(FileFormat::Json) => Err("its files are JSON, and not Parquet"),
        Contents::Changes(table) => table.obstacle(past).map_or(Ok(table), Err),
        Contents::Rows(_) | Contents::LastChanges(_) => {
            Err("its sink keeps only current rows; add a sink of files, or an Iceberg history")
        }
        Contents::Records | Contents::KeyedRows { .. } => Err("its records are not known to be the changes of a table"),
    }
}

/// Where a folder's topic ended at the moment, or why the folder cannot show that.
fn topic_end(folder: &TopicFolder, table: Option<&MomentTable>, chain: &Chain) -> Result<TopicEnd, &'static str> {
    let table = table.ok_or("it is not a table of the moment's source")?;
    if let Some(reason) = table.out_of_step {
        return Err(reason.explanation());
    }
    if folder.is_shared {
        return Err("its folder has the records of other topics too");
    }

    Ok(TopicEnd {
        topic: folder.topic.clone(),
        routed_topic: chain.route(&folder.topic).unwrap_or_else(|| folder.topic.clone()),
        topic_id: table.topic_id.clone(),
        end_offset: table.end_offset.ok_or("the moment has no offset for it")?,
    })
}

async fn read_pins(monitor: &Monitor, sink: &str, request: PinRequest) -> Result<Vec<Pin>, HerderError> {
    let read = move |factory: &Factory, config: &Config, resolved: &Resolved| {
        let Factory::Sink(create) = factory else { return Ok(None) };
        let mut pins = create()?.pins(config, &request)?;

        // Readers must not see the values of config providers (invariant 12).
        for pin in &mut pins {
            if let Pin::Files { last_file: Some(text), .. } | Pin::Unavailable(text) = pin {
                *text = resolved.masked(text);
            }
        }
        Ok(Some(pins))
    };
    Ok(monitor.herder.call_connector(sink, read).await?.unwrap_or_default())
}

/// A folder with a pin has data, so its view fails where it finds none.
fn apply(folder: &mut TopicFolder, pin: Option<Pin>) {
    folder.extent = match pin {
        Some(Pin::Empty) => Ok(Extent::Empty),
        Some(Pin::Files { end_position, last_file }) => {
            folder.has_data = true;
            folder.last_file = last_file;
            Ok(Extent::Pinned { snapshot_id: None, end_position: Some(end_position) })
        }
        Some(Pin::Snapshot { id, end_position }) => {
            folder.has_data = true;
            Ok(Extent::Pinned { snapshot_id: Some(id), end_position })
        }
        Some(Pin::Unavailable(reason)) => Err(reason),
        None => Err("the sink's plugin cannot select a moment".to_owned()),
    };
}
